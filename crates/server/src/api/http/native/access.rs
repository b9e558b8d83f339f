//! `/quorate/v1/access`: the JSON API behind `quorate user`, `role`, `token`, `issuer` and `auth`.
//!
//! - [`me`]: the caller's own permissions.
//! - [`session`], [`oidc_login`]: the console's logins.
//! - [`audit`]: the audit log.
//! - [`local_only`]: the restriction of administration while access control is not enforced.

pub(crate) mod audit;
pub(crate) mod local_only;
pub(crate) mod me;
pub(crate) mod oidc_login;
pub(crate) mod session;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyper::StatusCode;
use hyper::http::request::Parts;
use serde::Serialize;

use crate::api::http::native::pipeline::reply::{Json, NativeResult, bad_request, ok};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::http::response::error_code::{ApiErrorCode, WithErrorCode};
use crate::api::http::response::{EarlyResponse, malformed, missing};
use crate::api::native_types::access::{
    AccessChange, AccessChangeResult, AccessList, DenialList, IssuerSummary, PermissionSummary,
    RoleSummary, TokenSummary, UserSummary,
};
use crate::api::state::App;
use crate::audit::Actor;
use crate::auth::permissions::{is_unmatchable_ai, is_unmatchable_lock, is_valid_resource};
use crate::auth::records::{AuthMode, Issuer, Permission, Role};
use crate::auth::{AuthState, AuthUnavailable, DenialSummary, RECENT_MS};
use crate::codec::date::iso8601;
use crate::codec::form::{Form, FormParams};
use crate::codec::json_body;
use crate::domain::access::activity::{CREDENTIAL_USES, DENIALS};
use crate::domain::access::affected_clients::{self, AffectedClients};
use crate::domain::access::name_rules::ADMIN_ROLE;
use crate::domain::access::transaction::{AccessChangeError, AccessTransaction};
use crate::domain::access::users::AccessSelection;
use crate::domain::access::withdrawal::AccessWithdrawal;
use crate::domain::access::{import, issuers, mode, roles, typo_warnings, users};
use crate::domain::operation::peer_query::PeerResponses;
use crate::domain::rollout::affected::AffectedRollouts;
use crate::platform::clock;

/// Maximum memory for parsing a change. An import of a Nacos database has all of its users.
const IMPORT_MEMORY: usize = 64 << 20;

/// Maximum number of denials listed in an error message.
const MAX_LISTED_DENIALS: usize = 20;
const NOT_A_WITHDRAWAL: &str =
    "only removeUser, unbind, revoke, import and setDisabled with isDisabled=true have a preview";
const NO_SECRET: &str = "cannot enforce access control without a cluster secret, because nodes would reject each \
     other's tokens; set cluster_secret_file on every node first";

/// Lists the users, roles, tokens and OIDC providers.
pub(crate) async fn list(request: NativeRequest) -> NativeResult<Json<AccessList>> {
    let parameters = request.parameters()?;
    let with_uses = parameters.0.is("uses", "true");
    let names = (parameters.text("user")?, parameters.text("role")?, parameters.text("token")?);
    let selection = match names {
        (None, None, None) if parameters.0.is("issuers", "true") => AccessSelection::None,
        (None, None, None) => AccessSelection::All,
        (Some(name), None, None) => AccessSelection::User(name.into_owned()),
        (None, Some(name), None) => AccessSelection::Role(name.into_owned()),
        (None, None, Some(id)) => AccessSelection::Token(id.into_owned()),
        _ => return Err(bad_request("use only one of user, role and token")),
    };
    Ok(ok(&summarize(&request.app, &selection, with_uses).await))
}

/// Lists the requests that were denied or would be.
pub(crate) async fn list_denials(request: NativeRequest) -> NativeResult<Json<DenialList>> {
    let (denials, unreachable) = denials(&request.app).await;
    Ok(ok(&DenialList { refusals: denials, silent_nodes: unreachable }))
}

/// Counts the connected clients of a user.
pub(crate) async fn count_clients(request: NativeRequest) -> NativeResult<Json<AffectedClients>> {
    let user = user_parameter(&request.parts)?;
    if request.app.auth.auth_state() != AuthState::Enforcing {
        return Ok(ok(&AffectedClients::default()));
    }
    Ok(ok(&affected_clients::count(&request.app.node, user).await))
}

/// The result of a change, or the report of an import.
#[derive(Serialize)]
#[serde(untagged)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(inline))]
pub(crate) enum AccessOutcome {
    /// Entries that differ; overwritten only with replace.
    Changed(AccessChangeResult),
    Imported(import::ImportReport),
}

/// Applies one access control change.
pub(crate) async fn change(request: NativeRequest) -> NativeResult<Json<AccessOutcome>> {
    let result = match json_body::parse_within(request.body(), IMPORT_MEMORY) {
        Ok(change) => apply(&request.app, &request.actor(), change).await,
        Err(error) => Err(AccessChangeError::Invalid(error.to_string())),
    };
    result.map(|body| ok(&body)).map_err(|error| change_error(&request, error))
}

/// Lists the pending rollouts that a withdrawal of access would affect. It changes nothing.
#[expect(clippy::wildcard_enum_match_arm, reason = "any other change has no preview")]
pub(crate) async fn preview(request: NativeRequest) -> NativeResult<Json<AffectedRollouts>> {
    let invalid = |text: &str| {
        request.coded_page(StatusCode::BAD_REQUEST, ApiErrorCode::InvalidRequest, text)
    };
    let change = json_body::parse(request.body()).map_err(|error| invalid(&error.to_string()))?;
    let withdrawal = match change {
        AccessChange::RemoveUser { name } => AccessWithdrawal::RemoveUser(name),
        AccessChange::SetDisabled { name, is_disabled: true } => {
            AccessWithdrawal::DisableUser(name)
        }
        AccessChange::Unbind { role, name } => AccessWithdrawal::Unbind { role, user: name },
        AccessChange::Revoke { role, resource, action } => {
            AccessWithdrawal::Revoke { role, permission: Permission { resource, action } }
        }
        AccessChange::Import(import) => AccessWithdrawal::Import(import),
        _ => return Err(invalid(NOT_A_WITHDRAWAL)),
    };
    let affected = withdrawal.affected_rollouts(&request.app.node, request.caller().clone()).await;
    affected.map(|body| ok(&body)).map_err(|error| change_error(&request, error))
}

fn change_error(request: &NativeRequest, error: AccessChangeError) -> EarlyResponse {
    match error {
        AccessChangeError::Invalid(text) => {
            request.coded_page(StatusCode::CONFLICT, ApiErrorCode::InvalidRequest, &text)
        }
        AccessChangeError::Record(record) => {
            Box::new(request.error_page(StatusCode::CONFLICT, &record.message).with_record(&record))
        }
        AccessChangeError::Busy => AuthUnavailable.into(),
        AccessChangeError::Failed(failure) => request.failure_page(&failure),
    }
}

fn user_parameter(parts: &Parts) -> NativeResult<String> {
    let query = parts.uri.query().unwrap_or_default();
    let params = FormParams::parse(query, Form::None).map_err(malformed)?;
    let user = params.first("user").map_err(malformed)?.filter(|user| !user.is_empty());
    Ok(user.ok_or_else(|| missing("user", parts.uri.path()))?.into_owned())
}

/// Returns the last use of each credential across all reachable nodes.
async fn last_used(app: &App) -> BTreeMap<String, u64> {
    let responses = CREDENTIAL_USES.query_all(&app.node, ()).await.responses;
    let mut latest = BTreeMap::new();
    for (id, used) in responses.into_iter().flatten() {
        let existing = latest.entry(id.into_string()).or_insert(used);
        *existing = used.max(*existing);
    }
    latest
}

async fn summarize(app: &App, selection: &AccessSelection, with_uses: bool) -> AccessList {
    let last_used = if with_uses { last_used(app).await } else { BTreeMap::new() };
    let users::AccessRecords { mode, users, roles, tokens, orphaned_tokens } =
        users::list(&app.node, selection);
    let passwords = tokens.iter().filter(|(_, token)| token.is_password);
    let passwords: BTreeSet<&str> = passwords.map(|(_, token)| &*token.user).collect();
    let now = clock::unix_ms();
    let users: Vec<_> = users
        .iter()
        .map(|(name, user)| {
            let has_password = user.credentials.iter().any(|it| it.is_valid_at(now))
                || passwords.contains(&**name);
            UserSummary {
                name: name.clone(),
                is_admin: user.is_admin,
                is_disabled: user.is_disabled,
                roles: user.roles.clone(),
                has_password,
            }
        })
        .collect();
    let permission = |it: &Permission| PermissionSummary {
        resource: it.resource.clone(),
        action: it.action.clone(),
        is_understood: is_valid_resource(&it.resource),
    };
    let roles = roles
        .into_iter()
        .map(|(name, role)| RoleSummary {
            name,
            permissions: role.permissions.iter().map(permission).collect(),
        })
        .collect();
    let tokens = tokens
        .into_iter()
        .map(|(id, token)| TokenSummary {
            name: token.user,
            roles: token.roles,
            is_password: token.is_password,
            creator: token.creator,
            is_creator_removed: orphaned_tokens.contains(&id),
            until: app.auth.token_expiry(&id),
            used: with_uses.then(|| last_used.get(&id).copied()),
            id,
        })
        .collect();
    let issuers = issuers::list(&app.node)
        .into_iter()
        .map(|(name, issuer)| {
            let Issuer { url, audience, claims, roles, is_for_login, scopes, auth_params } = issuer;
            IssuerSummary { name, url, audience, claims, roles, is_for_login, scopes, auth_params }
        })
        .collect();
    let description = match app.auth.auth_state() {
        AuthState::Off => "access control is off",
        AuthState::Pending => "the access control mode is not set yet",
        AuthState::Observing => "denials are recorded but not enforced",
        AuthState::Enforcing => "access control is enforced",
    };
    AccessList { mode, here: description.to_owned(), users, roles, tokens, issuers }
}

/// Collects the denials from all reachable nodes, newest first. They include the requests that were
/// denied, and those that observe mode allowed but enforce mode would deny. Also returns the number
/// of nodes that did not respond.
async fn denials(app: &App) -> (Vec<DenialSummary>, usize) {
    let PeerResponses { responses, silent_nodes } = DENIALS.query_all(&app.node, ()).await;
    let mut all: Vec<DenialSummary> = responses.into_iter().flatten().collect();
    all.sort_by_key(|denial| std::cmp::Reverse(denial.last_ms));
    (all, silent_nodes)
}

async fn apply(
    app: &App,
    actor: &Actor,
    request: AccessChange,
) -> Result<AccessOutcome, AccessChangeError> {
    let transaction = app.access_transaction(actor);
    let mut secret = None;
    let mut warnings = Vec::new();
    // A removal sets this to false if its item did not exist, so that the client can report a
    // possible typo.
    let mut is_done = true;
    match request {
        AccessChange::Mode { mode, anyway } => {
            if mode == AuthMode::Enforce && !app.auth.has_shared_token_key() {
                return Err(AccessChangeError::Invalid(NO_SECRET.to_owned()));
            }
            if mode == AuthMode::Enforce && !anyway {
                check_safe_to_enforce(app).await?;
            }
            mode::set_mode(transaction, mode, false).await?;
        }
        AccessChange::AddUser { name, password, is_admin } => {
            users::create_user(transaction, &name, password.as_deref(), is_admin).await?;
            if password.is_none() {
                secret = Some(users::create_token(transaction, &name, None, None).await?);
            }
        }
        AccessChange::RemoveUser { name } => {
            let removed = users::remove_user(transaction, &name).await?;
            is_done = removed.is_some();
            warnings = removed.unwrap_or_default();
        }
        AccessChange::SetPassword { name, password, overlap_seconds } => {
            let password = password.as_deref();
            let overlap = Duration::from_secs(overlap_seconds);
            secret = users::set_password(transaction, &name, password, overlap).await?;
        }
        AccessChange::SetDisabled { name, is_disabled } => {
            warnings = users::set_disabled(transaction, &name, is_disabled).await?;
        }
        AccessChange::Bind { role, name } => {
            roles::bind(transaction, &role, &name).await?;
            warnings.extend(typo_warnings::for_bound_role(&app.node, &role));
        }
        AccessChange::Unbind { role, name } => {
            is_done = roles::unbind(transaction, &role, name.as_deref()).await?;
        }
        AccessChange::Grant { role, resource, action } => {
            warnings = grant(transaction, &role, &Permission { resource, action }).await?;
        }
        AccessChange::Revoke { role, resource, action } => {
            let revoked = Permission { resource, action };
            is_done = roles::revoke(transaction, &role, &revoked, Role::remove_actions).await?;
            warnings.extend(typo_warnings::for_revoke(&app.node, &role, &revoked));
        }
        AccessChange::AddToken { name, roles, seconds } => {
            let lifetime = Some(Duration::from_secs(seconds));
            warnings.extend(
                roles.as_ref().and_then(|it| typo_warnings::for_token(&app.node, &name, it)),
            );
            secret = Some(users::create_token(transaction, &name, roles, lifetime).await?);
        }
        AccessChange::RevokeToken { id } => is_done = users::revoke_token(transaction, &id).await?,
        AccessChange::RotateKeys => mode::rotate_keys(transaction).await?,
        AccessChange::AddIssuer {
            name,
            url,
            audience,
            claims,
            roles,
            is_for_login,
            scopes,
            auth_params,
        } => {
            let claims = unique(
                claims,
                "a claim can have only one pattern; add a second issuer for the other pattern",
            )?;
            let auth_params = unique(auth_params, "an authorization parameter is set twice")?;
            let issuer = Issuer { url, audience, claims, roles, is_for_login, scopes, auth_params };
            warnings = issuers::add(transaction, &name, &issuer).await?;
            warnings.extend(
                issuer.roles.iter().filter_map(|it| typo_warnings::for_bound_role(&app.node, it)),
            );
        }
        AccessChange::RemoveIssuer { name } => {
            is_done = issuers::remove(transaction, &name).await?
        }
        AccessChange::Import(request) => {
            return import::import(transaction, &request).await.map(AccessOutcome::Imported);
        }
    }
    Ok(AccessOutcome::Changed(AccessChangeResult { done: Some(is_done), secret, warnings }))
}

/// Collects pairs into a map, or fails with `message` if a name occurs twice.
fn unique(
    params: Vec<(String, String)>,
    message: &str,
) -> Result<BTreeMap<String, String>, AccessChangeError> {
    let count = params.len();
    let map: BTreeMap<_, _> = params.into_iter().collect();
    if map.len() == count { Ok(map) } else { Err(AccessChangeError::Invalid(message.to_owned())) }
}

/// Validates and grants a permission. Returns warnings about likely typos in it.
async fn grant(
    transaction: AccessTransaction<'_>,
    role: &str,
    permission: &Permission,
) -> Result<Vec<String>, AccessChangeError> {
    if role == ADMIN_ROLE {
        return Err(AccessChangeError::Invalid(format!(
            "role {ADMIN_ROLE} is reserved for administrators, who have every permission; use \
             another name"
        )));
    }
    let resource = &permission.resource;
    if is_unmatchable_ai(resource) {
        return Err(AccessChangeError::Invalid(format!(
            "resource {resource} can never match an MCP server or agent: their group is always \
             DEFAULT_GROUP; use NAMESPACE:*:ai/NAME"
        )));
    }
    // A lock resource that can match no lock is also invalid, but is left to `roles::grant`, which
    // has a more specific message.
    if !is_valid_resource(resource) && !is_unmatchable_lock(resource) {
        return Err(AccessChangeError::Invalid(format!(
            "invalid resource {resource}: expected NAMESPACE:GROUP:TYPE/NAME, where TYPE is \
             config, naming, lock or ai and * matches any characters, or cluster/AREA"
        )));
    }
    roles::grant(transaction, role, permission).await?;
    Ok(typo_warnings::for_grant(transaction.node, role, permission))
}

/// Fails if enforcing access control now could lock out administrators or clients.
async fn check_safe_to_enforce(app: &App) -> Result<(), AccessChangeError> {
    if !users::has_admin(&app.node) {
        let text =
            "no administrator exists; create one first with `quorate user add nacos --admin`";
        return Err(AccessChangeError::Invalid(text.to_owned()));
    }
    let auth_state = app.auth.auth_state();
    if auth_state == AuthState::Enforcing {
        return Ok(());
    }
    let rejection =
        |reason: &str| Err(AccessChangeError::Invalid(format!("{reason}, or pass --force")));
    if auth_state == AuthState::Off {
        return rejection(
            "enforcing now may lock out clients; run `quorate auth observe` for a while first to \
             find them",
        );
    }
    let now = clock::unix_ms();
    let (all, unreachable) = denials(app).await;
    if unreachable > 0 {
        return rejection(
            "a node did not report the requests that it would have denied; retry when it is \
             reachable",
        );
    }
    let is_recent = |denial: &&DenialSummary| now.saturating_sub(denial.last_ms) < RECENT_MS;
    let recent: Vec<&DenialSummary> = all.iter().filter(is_recent).collect();
    if recent.is_empty() {
        return Ok(());
    }
    let mut text = "these requests from the last 24 hours would have been denied:".to_owned();
    for DenialSummary { user, address, client, resource, action, last_ms, .. } in
        recent.iter().take(MAX_LISTED_DENIALS)
    {
        let actor = [&**user, address, client].join(" ");
        let last = iso8601(*last_ms);
        text.push_str(&format!("\n  {}: {action} {resource}, last at {last}", actor.trim()));
    }
    if let Some(more) = recent.len().checked_sub(MAX_LISTED_DENIALS).filter(|more| *more > 0) {
        text.push_str(&format!("\n  and {more} more; see `quorate auth denials`"));
    }
    Err(AccessChangeError::Invalid(format!(
        "{text}\ngrant the missing permissions, then pass --force (these records remain for 24 \
         hours)"
    )))
}

#[cfg(test)]
pub(crate) mod docs {
    use super::*;
    use crate::api::http::native::openapi::prelude::*;

    pub(crate) fn list() -> OperationSpec {
        OperationSpec::new(
            Tag::Access,
            "listAccess",
            "List users, roles, API tokens and identity providers",
        )
        .param(Param::flag("uses", "Also ask all nodes when each token was last used"))
        .param(Param::text(
            "user",
            "Of the users, roles and tokens, list only this user and its tokens",
        ))
        .param(Param::text("role", "Instead of user: list only this role"))
        .param(Param::text("token", "Instead of user: list only the token with this ID"))
        .param(Param::flag("issuers", "Instead of user: list only the identity providers"))
        .response(200, "The access control records, without secrets")
    }

    pub(crate) fn list_denials() -> OperationSpec {
        OperationSpec::new(
            Tag::Access,
            "listDenials",
            "List the requests that were denied, or would be in enforce mode",
        )
        .response(200, "The denials of all nodes, newest first")
    }

    pub(crate) fn count_clients() -> OperationSpec {
        OperationSpec::new(
            Tag::Access,
            "countAffectedClients",
            "Count the connected clients and the instances that revoking a user's credentials \
             would affect",
        )
        .param(Param::text("user", "The name of a local user.").required())
        .response(200, "The counts of all nodes that responded within 1.5 s")
    }

    pub(crate) fn preview() -> OperationSpec {
        OperationSpec::new(
            Tag::Access,
            "previewAccessChange",
            "List the pending rollouts that removeUser, setDisabled, unbind, revoke or import \
             would affect, without making the change",
        )
        .body::<AccessChange>()
        .response(200, "The rollouts that would no longer start, or would lose an approval")
        .response(409, "The change is invalid")
    }

    pub(crate) fn change() -> OperationSpec {
        OperationSpec::new(Tag::Access, "changeAccess", "Make one access control change")
            .body::<AccessChange>()
            .response(200, "The result, or the report of an import")
            .response(409, "The change is invalid")
    }
}
