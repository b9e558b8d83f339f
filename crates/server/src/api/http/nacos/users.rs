//! Nacos's v1 and v3 routes for users, roles and permissions.

use std::borrow::Cow;
use std::time::Duration;

use bytes::Bytes;
use hyper::StatusCode;
use hyper::body::Body;
use hyper::http::request::Parts;
use serde_json::{Value, json};

use super::envelope::{ApiError, ApiVersion, PageBody, ResultCode, bare, rest, result, success};
use crate::api::http::request::sender::Client;
use crate::api::http::request::{body, client_address};
use crate::api::http::response::error_code::WithErrorCode;
use crate::api::http::response::{Response, malformed, with_cause};
use crate::api::state::App;
use crate::auth::credentials::tokens::random_string;
use crate::auth::records::{Permission, Role};
use crate::codec::form::FormParams;
use crate::codec::glob::matches;
use crate::domain::access::name_rules::ADMIN_ROLE;
use crate::domain::access::roles;
use crate::domain::access::transaction::AccessChangeError;
use crate::domain::access::users::{self, AccessRecords, FIRST_ADMIN};
use crate::domain::operation::paging::Page;

/// The user, role and permission operations.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum UsersOperation {
    Create,
    Remove,
    SetPassword,
    List,
    Names,
    /// Creates the first administrator.
    CreateFirstAdmin,
    Bind,
    Unbind,
    Roles,
    RoleNames,
    Grant,
    Revoke,
    Permissions,
    HasPermission,
}

/// An operation and its API version: `V1`, or `Admin` for v3.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct UsersRoute {
    pub(crate) version: ApiVersion,
    pub(crate) operation: UsersOperation,
}

impl From<AccessChangeError> for ApiError {
    fn from(error: AccessChangeError) -> Self {
        match error {
            AccessChangeError::Invalid(text) => {
                Self::Rendered(Box::new(with_cause(StatusCode::BAD_REQUEST, &text)))
            }
            AccessChangeError::Record(record) => {
                let response = with_cause(StatusCode::BAD_REQUEST, &record.message);
                Self::Rendered(Box::new(response.with_record(&record)))
            }
            AccessChangeError::Busy => Self::Rendered(crate::auth::AuthUnavailable.into()),
            AccessChangeError::Failed(failure) => Self::Failed(failure),
        }
    }
}

/// Returns whether the caller may administer access control while it is not enforced: the caller
/// has the permission, or the request is local.
pub(in crate::api::http) fn is_permitted_or_local(client: &Client, parts: &Parts) -> bool {
    client.caller.has_permission() || client_address::is_local(&parts.headers, client.peer)
}

fn forbidden(reason: &str, version: ApiVersion) -> Response {
    let error = ApiError::Status(StatusCode::FORBIDDEN, ResultCode::DENIED, reason.to_owned());
    crate::api::http::response::denial::with_reason(error.render(version), reason)
}

/// Handles a user, role or permission request.
pub(crate) async fn handle<B>(
    app: App,
    client: Client,
    route: UsersRoute,
    parts: Parts,
    body: B,
) -> Response
where
    B: Body<Data = Bytes> + Unpin,
{
    let UsersRoute { version, operation } = route;
    let path = parts.uri.path();
    if operation != UsersOperation::CreateFirstAdmin
        && !client.caller.is_enforced()
        && !is_permitted_or_local(&client, &parts)
    {
        return forbidden(crate::api::http::request::sender::LOCAL_ONLY, version);
    }
    let buffered = match body::read(&app, body, path).await {
        Ok(buffered) => buffered,
        Err(rejection) => return *rejection,
    };
    let result = run(&app, &client, route, &parts, &buffered.bytes).await;
    result.unwrap_or_else(|error| error.render(version))
}

async fn run(
    app: &App,
    client: &Client,
    UsersRoute { version, operation }: UsersRoute,
    parts: &Parts,
    body: &[u8],
) -> Result<Response, ApiError> {
    let form = body::form(&parts.headers, body);
    let params =
        FormParams::parse(parts.uri.query().unwrap_or_default(), form).map_err(malformed)?;
    let optional = |name| {
        let text = params.first(name).map_err(malformed)?.unwrap_or_default();
        Ok::<String, ApiError>(text.trim().to_owned())
    };
    let required = |name| {
        let text = params.first(name).map_err(malformed)?.map(Cow::into_owned);
        Ok::<String, ApiError>(
            text.ok_or_else(|| crate::api::http::response::missing(name, parts.uri.path()))?,
        )
    };
    let permission = || {
        Ok::<_, ApiError>(Permission {
            resource: required("resource")?,
            action: required("action")?,
        })
    };
    // In v1, a list request with `resource` but without `search` checks whether a permission exists.
    let is_existence_check = operation == UsersOperation::Permissions
        && version == ApiVersion::V1
        && optional("search")?.is_empty()
        && !optional("resource")?.is_empty();
    let operation = if is_existence_check { UsersOperation::HasPermission } else { operation };
    let node = &app.node;
    let actor = client_address::actor(app, client, &parts.headers);
    let transaction = app.access_transaction(&actor);
    let text = match operation {
        UsersOperation::Create => {
            let name = required("username")?;
            let password = required("password")?;
            users::create_user(transaction, &name, Some(&password), false).await?;
            "create user ok!".to_owned()
        }
        UsersOperation::Remove => {
            users::remove_user(transaction, &required("username")?).await?;
            "delete user ok!".to_owned()
        }
        UsersOperation::SetPassword => {
            let name = required("username")?;
            let password = required("newPassword")?;
            client.caller.authorize_account_change(&name)?;
            users::set_password(transaction, &name, Some(&password), Duration::ZERO).await?;
            "update user ok!".to_owned()
        }
        UsersOperation::CreateFirstAdmin => {
            return create_first_admin(app, client, version, parts, &params).await;
        }
        UsersOperation::Bind => {
            roles::bind(transaction, &required("role")?, &required("username")?).await?;
            "add role ok!".to_owned()
        }
        UsersOperation::Unbind => {
            let role = required("role")?;
            let name = optional("username")?;
            let user = Some(&*name).filter(|name| !name.is_empty());
            roles::unbind(transaction, &role, user).await?;
            format!("delete role of user {name} ok!")
        }
        UsersOperation::Grant => {
            roles::grant(transaction, &required("role")?, &permission()?).await?;
            "add permission ok!".to_owned()
        }
        UsersOperation::Revoke => {
            roles::revoke(transaction, &required("role")?, &permission()?, Role::remove).await?;
            "delete permission ok!".to_owned()
        }
        UsersOperation::HasPermission => {
            let role = required("role")?;
            let requested = permission()?;
            let all = users::list(node, &users::AccessSelection::All).roles;
            let existing = all.iter().find(|(name, _)| *name == role);
            let is_it = |it: &Permission| {
                it.resource == requested.resource
                    && (it.action == requested.action || it.action == "rw")
            };
            return Ok(success(existing.is_some_and(|(_, it)| it.permissions.iter().any(is_it))));
        }
        UsersOperation::List
        | UsersOperation::Names
        | UsersOperation::Roles
        | UsersOperation::RoleNames
        | UsersOperation::Permissions => return listed(node, version, operation, &params),
    };
    Ok(if version == ApiVersion::V1 { rest(200, None, text) } else { success(text) })
}

/// Creates the first administrator. The request must be local, and if the node listens on a
/// non-loopback address it must carry the operator key. Once an administrator exists, every caller
/// gets Nacos's conflict response, because setup scripts repeat this request without credentials.
async fn create_first_admin(
    app: &App,
    client: &Client,
    version: ApiVersion,
    parts: &Parts,
    params: &FormParams<'_>,
) -> Result<Response, ApiError> {
    if users::has_admin(&app.node) {
        return Ok(admin_exists(version));
    }
    let is_allowed = client.caller.is_admin()
        || !client.caller.is_enforced()
            && !app.auth.is_exposed()
            && is_permitted_or_local(client, parts);
    if !is_allowed {
        let text = "to create the first administrator, run `quorate user add nacos --admin` on a node's \
             host, or set first_password_file";
        return Ok(forbidden(text, version));
    }
    let given = params.first("password").map_err(malformed)?.filter(|text| !text.trim().is_empty());
    let password = match given {
        Some(password) => password.into_owned(),
        None => random_string(16).map_err(AccessChangeError::from)?,
    };
    let actor = client_address::actor(app, client, &parts.headers);
    let is_created = users::create_first_admin(app.access_transaction(&actor), &password).await?;
    let created = json!({"username": FIRST_ADMIN, "password": password});
    Ok(match (version, is_created) {
        (ApiVersion::V1, true) => bare(created),
        (_, true) => success(created),
        (_, false) => admin_exists(version),
    })
}

fn admin_exists(version: ApiVersion) -> Response {
    if version == ApiVersion::V1 {
        rest(409, None, "have admin user cannot use it")
    } else {
        result(StatusCode::OK, ResultCode(409, "have admin user cannot use it."), Value::Null)
    }
}

/// Lists the matching users, roles or permissions. A name search returns all matches; the other
/// operations return one page.
fn listed(
    node: &quorate_raft::node::Node,
    version: ApiVersion,
    operation: UsersOperation,
    params: &FormParams<'_>,
) -> Result<Response, ApiError> {
    let text = |name| {
        let text = params.first(name).map_err(malformed)?.unwrap_or_default();
        Ok::<String, ApiError>(text.trim().to_owned())
    };
    let name = text("username")?;
    let role = text("role")?;
    let is_blur = text("search")? == "blur";
    let fits = |requested: &str, value: &str| {
        requested.is_empty() || requested == value || is_blur && matches(requested, value)
    };
    let all = users::list(node, &users::AccessSelection::All);
    let rows: Vec<Value> = match operation {
        UsersOperation::Names => {
            let names = all.users.into_iter().map(|(user, _)| user);
            names.filter(|user| user.contains(&name)).map(Value::from).collect()
        }
        UsersOperation::RoleNames => {
            let names = all.roles.into_iter().map(|(known, _)| known);
            names.filter(|known| known.contains(&role)).map(Value::from).collect()
        }
        UsersOperation::Roles => roles(&all)
            .filter(|(known, user)| fits(&role, known) && fits(&name, user))
            .map(|(role, username)| json!({"role": role, "username": username}))
            .collect(),
        UsersOperation::Permissions => {
            let of_role = all.roles.iter().filter(|(known, _)| fits(&role, known));
            let row = |role: &String, Permission { resource, action }: &Permission| json!({"role": role, "resource": resource, "action": action});
            of_role
                .flat_map(|(role, existing)| {
                    existing.permissions.iter().map(move |it| row(role, it))
                })
                .collect()
        }
        UsersOperation::List
        | UsersOperation::Create
        | UsersOperation::Remove
        | UsersOperation::SetPassword
        | UsersOperation::CreateFirstAdmin
        | UsersOperation::Bind
        | UsersOperation::Unbind
        | UsersOperation::Grant
        | UsersOperation::Revoke
        | UsersOperation::HasPermission => {
            let users = all.users.iter().map(|(user, _)| user).filter(|user| fits(&name, user));
            // Mask the password field, in which Nacos returns the password hash.
            users.map(|user| json!({"username": user, "password": "******"})).collect()
        }
    };
    if matches!(operation, UsersOperation::Names | UsersOperation::RoleNames) {
        return Ok(if version == ApiVersion::V1 { bare(rows) } else { success(rows) });
    }
    let number = |name, default| {
        let text = text(name)?;
        let number = if text.is_empty() { Ok(default) } else { text.parse::<usize>() };
        let invalid = || {
            let text = "pageNo and pageSize must be greater than zero";
            ApiError::Rendered(Box::new(with_cause(StatusCode::BAD_REQUEST, text)))
        };
        number.ok().filter(|number| *number > 0).ok_or_else(invalid)
    };
    let page = Page::select(rows, number("pageNo", 1)?, number("pageSize", 100)?);
    let page = PageBody::new(page, |row| row);
    Ok(if version == ApiVersion::V1 { bare(page) } else { success(page) })
}

/// Returns all pairs of role and user, including the administrator role.
fn roles(all: &AccessRecords) -> impl Iterator<Item = (&str, &str)> {
    all.users.iter().flat_map(|(name, user)| {
        let admin = user.is_admin.then_some(ADMIN_ROLE);
        admin.into_iter().chain(user.roles.iter().map(String::as_str)).map(|role| (role, &**name))
    })
}
