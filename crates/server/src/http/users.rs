//! Nacos's v1 and v3 routes for users, roles and permissions.

use std::borrow::Cow;
use std::time::Duration;

use bytes::Bytes;
use hyper::StatusCode;
use hyper::body::Body;
use hyper::http::request::Parts;
use serde_json::{Value, json};

use super::client::Client;
use super::envelope::{Code, Dialect, PageRow, Trouble, bare, rest, result, success};
use super::response::{Response, caused, malformed};
use super::{body, caller};
use crate::access::records::{Permission, Role};
use crate::access::tokens::random_text;
use crate::app::App;
use crate::operations::Page;
use crate::operations::access::{self, ADMIN_ROLE, AccessRecords, EditError, FIRST};
use crate::text::pairs::Pairs;
use crate::text::pattern::covers;

/// The user, role and permission operations.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum UsersOperation {
    Create,
    Remove,
    SetPassword,
    List,
    Names,
    /// Creates the first administrator.
    First,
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
    pub(crate) dialect: Dialect,
    pub(crate) operation: UsersOperation,
}

impl From<EditError> for Trouble {
    fn from(unfit: EditError) -> Self {
        match unfit {
            EditError::Refused(text) => {
                Self::Written(Box::new(caused(StatusCode::BAD_REQUEST, &text)))
            }
            EditError::Busy => Self::Written(crate::access::Busy.into()),
            EditError::Failed(failure) => Self::Failed(failure),
        }
    }
}

/// Returns whether the caller may administer access control while it is not enforced: the caller
/// has the permission, or the request is local.
pub(super) fn may_here(client: &Client, head: &Parts) -> bool {
    client.caller.is_proven()
        || caller::is_local(&head.headers, client.peer) && caller::names_this_machine(&head.headers)
}

fn forbidden(reason: &str, dialect: Dialect) -> Response {
    let error = Trouble::Known(StatusCode::FORBIDDEN, Code::DENIED, reason.to_owned());
    super::denial::with_reason(error.write(dialect), reason)
}

/// Handles a user, role or permission request.
pub(crate) async fn answer<B>(
    app: App,
    client: Client,
    asked: UsersRoute,
    head: Parts,
    body: B,
) -> Response
where
    B: Body<Data = Bytes> + Unpin,
{
    let UsersRoute { dialect, operation } = asked;
    let path = head.uri.path();
    if operation != UsersOperation::First && !client.caller.is_judged() && !may_here(&client, &head)
    {
        return forbidden(super::client::ONLY_HERE, dialect);
    }
    let whole = match body::read(&app, body, path).await {
        Ok(whole) => whole,
        Err(refused) => return *refused,
    };
    let done = run(&app, &client, asked, &head, &whole.bytes).await;
    done.unwrap_or_else(|trouble| trouble.write(dialect))
}

async fn run(
    app: &App,
    client: &Client,
    UsersRoute { dialect, operation }: UsersRoute,
    head: &Parts,
    body: &[u8],
) -> Result<Response, Trouble> {
    let form = body::form(&head.headers, body);
    let pairs = Pairs::parse(head.uri.query().unwrap_or_default(), form).map_err(malformed)?;
    let optional = |name| {
        let text = pairs.first(name).map_err(malformed)?.unwrap_or_default();
        Ok::<String, Trouble>(text.trim().to_owned())
    };
    let required = |name| {
        let text = pairs.first(name).map_err(malformed)?.map(Cow::into_owned);
        Ok::<String, Trouble>(text.ok_or_else(|| super::response::missing(name, head.uri.path()))?)
    };
    let permission = || {
        Ok::<_, Trouble>(Permission {
            resource: required("resource")?,
            action: required("action")?,
        })
    };
    // v1 uses the list path to check whether a permission exists, too.
    let is_question = operation == UsersOperation::Permissions
        && dialect == Dialect::V1
        && optional("search")?.is_empty()
        && !optional("resource")?.is_empty();
    let operation = if is_question { UsersOperation::HasPermission } else { operation };
    let (node, actor) = (&app.node, caller::actor(app, client, &head.headers));
    let edit = app.edit(&actor);
    let text = match operation {
        UsersOperation::Create => {
            let (name, password) = (required("username")?, required("password")?);
            access::create_user(edit, &name, Some(&password), false).await?;
            "create user ok!".to_owned()
        }
        UsersOperation::Remove => {
            access::remove_user(edit, &required("username")?).await?;
            "delete user ok!".to_owned()
        }
        UsersOperation::SetPassword => {
            let (name, password) = (required("username")?, required("newPassword")?);
            client.caller.may_speak_for(&name)?;
            access::set_password(edit, &name, Some(&password), Duration::ZERO).await?;
            "update user ok!".to_owned()
        }
        UsersOperation::First => return first(app, client, dialect, head, &pairs).await,
        UsersOperation::Bind => {
            access::bind(edit, &required("role")?, &required("username")?).await?;
            "add role ok!".to_owned()
        }
        UsersOperation::Unbind => {
            let (role, name) = (required("role")?, optional("username")?);
            let user = Some(&*name).filter(|name| !name.is_empty());
            access::unbind(edit, &role, user).await?;
            format!("delete role of user {name} ok!")
        }
        UsersOperation::Grant => {
            access::grant(edit, &required("role")?, &permission()?).await?;
            "add permission ok!".to_owned()
        }
        UsersOperation::Revoke => {
            access::revoke(edit, &required("role")?, &permission()?, Role::remove).await?;
            "delete permission ok!".to_owned()
        }
        UsersOperation::HasPermission => {
            let (role, wanted) = (required("role")?, permission()?);
            let all = access::list(node).roles;
            let held = all.iter().find(|(name, _)| *name == role);
            let is_it = |it: &Permission| {
                it.resource == wanted.resource && (it.action == wanted.action || it.action == "rw")
            };
            return Ok(success(held.is_some_and(|(_, it)| it.permissions.iter().any(is_it))));
        }
        UsersOperation::List
        | UsersOperation::Names
        | UsersOperation::Roles
        | UsersOperation::RoleNames
        | UsersOperation::Permissions => return listed(node, dialect, operation, &pairs),
    };
    Ok(if dialect == Dialect::V1 { rest(200, None, text) } else { success(text) })
}

/// Creates the first administrator. The request must be local, and if the node listens on a
/// non-loopback address it must carry the operator key.
async fn first(
    app: &App,
    client: &Client,
    dialect: Dialect,
    head: &Parts,
    pairs: &Pairs<'_>,
) -> Result<Response, Trouble> {
    let is_allowed = client.caller.is_admin()
        || !client.caller.is_judged() && !app.access.is_reachable() && may_here(client, head);
    if !is_allowed {
        let text = "to create the first administrator, run `quorate user add nacos --admin` on a node's \
             host";
        return Ok(forbidden(text, dialect));
    }
    let given = pairs.first("password").map_err(malformed)?.filter(|text| !text.trim().is_empty());
    let password = match given {
        Some(password) => password.into_owned(),
        None => random_text(16).map_err(Trouble::invalid)?,
    };
    let actor = caller::actor(app, client, &head.headers);
    let is_made = access::create_first(app.edit(&actor), &password).await?;
    let made = json!({"username": FIRST, "password": password});
    Ok(match (dialect, is_made) {
        (Dialect::V1, true) => bare(made),
        (Dialect::V1, false) => rest(409, None, "have admin user cannot use it"),
        (_, true) => success(made),
        (_, false) => {
            result(StatusCode::OK, Code(409, "have admin user cannot use it."), Value::Null)
        }
    })
}

/// Lists the matching rows. Name searches return all matches; the other lists are paged.
fn listed(
    node: &quorate_raft::node::Node,
    dialect: Dialect,
    operation: UsersOperation,
    pairs: &Pairs<'_>,
) -> Result<Response, Trouble> {
    let text = |name| {
        let text = pairs.first(name).map_err(malformed)?.unwrap_or_default();
        Ok::<String, Trouble>(text.trim().to_owned())
    };
    let (name, role, is_blur) = (text("username")?, text("role")?, text("search")? == "blur");
    let fits = |wanted: &str, value: &str| {
        wanted.is_empty() || wanted == value || is_blur && covers(wanted, value)
    };
    let all = access::list(node);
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
                .flat_map(|(role, held)| held.permissions.iter().map(move |it| row(role, it)))
                .collect()
        }
        UsersOperation::List
        | UsersOperation::Create
        | UsersOperation::Remove
        | UsersOperation::SetPassword
        | UsersOperation::First
        | UsersOperation::Bind
        | UsersOperation::Unbind
        | UsersOperation::Grant
        | UsersOperation::Revoke
        | UsersOperation::HasPermission => {
            let users = all.users.iter().map(|(user, _)| user).filter(|user| fits(&name, user));
            // Nacos returns the password hashes here.
            users.map(|user| json!({"username": user, "password": "******"})).collect()
        }
    };
    if matches!(operation, UsersOperation::Names | UsersOperation::RoleNames) {
        return Ok(if dialect == Dialect::V1 { bare(rows) } else { success(rows) });
    }
    let number = |name, default| {
        let text = text(name)?;
        let number = if text.is_empty() { Ok(default) } else { text.parse::<usize>() };
        let wrong = || {
            let text = "pageNo and pageSize must be greater than zero";
            Trouble::Written(Box::new(caused(StatusCode::BAD_REQUEST, text)))
        };
        number.ok().filter(|number| *number > 0).ok_or_else(wrong)
    };
    let page = Page::of(rows, number("pageNo", 1)?, number("pageSize", 100)?);
    let page = PageRow::of(page, |row| row);
    Ok(if dialect == Dialect::V1 { bare(page) } else { success(page) })
}

/// Returns all pairs of role and user, including the administrator role.
fn roles(all: &AccessRecords) -> impl Iterator<Item = (&str, &str)> {
    all.users.iter().flat_map(|(name, user)| {
        let admin = user.is_admin.then_some(ADMIN_ROLE);
        admin.into_iter().chain(user.roles.iter().map(String::as_str)).map(|role| (role, &**name))
    })
}
