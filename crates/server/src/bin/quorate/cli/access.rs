//! The commands for access control. This file sends their changes.
//!
//! - [`auth`], [`user`], [`role`], [`token`], [`issuer`], [`audit`]: the commands of these names.
//! - [`session`]: `quorate login`, `logout`, `whoami` and `version`.
//! - [`command`], [`import`], [`teams`]: `quorate access`, with `import` and `apply`.
//! - [`listing`], [`revocation`]: print records, and report what a withdrawal of access affects.

pub(super) mod audit;
pub(super) mod auth;
pub(super) mod command;
mod import;
pub(super) mod issuer;
mod listing;
mod revocation;
pub(super) mod role;
pub(super) mod session;
mod teams;
pub(super) mod token;
pub(super) mod user;

use anyhow::{Result, bail, ensure};
use quorate::api::native_types::access::{AccessChange, AccessChangeResult};
use quorate::codec::form::encoded;
use quorate::domain::access::import::{AccessImport, ImportReport, NewRole};
use serde_json::json;

use super::context::CommandContext;
use super::safe_changes::submit::rejection::with_connection;
use crate::client::ApiClient;
use crate::client::identity::Identity;
use crate::client::response::{Received, error_status};
use crate::terminal::output::{self, pretty_json, print_error};

const PATH: &str = "/quorate/v1/access";

/// The messages for the outcomes of a change.
struct ChangeMessages {
    /// The message to print on success, such as `created user "ci"`.
    success: String,
    /// The error if the server reports that there was nothing to remove, or no user for a token.
    not_found: String,
}

async fn send(server: &ApiClient, change: &AccessChange) -> Result<Received<AccessChangeResult>> {
    server.post_json(PATH, change).await
}

/// Sends a change of access control, and prints its warnings.
async fn apply(
    ctx: &CommandContext,
    body: AccessChange,
    messages: ChangeMessages,
) -> Result<String> {
    let ChangeMessages { success, not_found } = messages;
    let server = &ctx.server;
    let result = match send(server, &body).await {
        Err(error)
            if matches!(body, AccessChange::AddToken { .. })
                && error_status(&error) == Some(409)
                && error.to_string().contains("not found") =>
        {
            bail!(not_found)
        }
        result => result?,
    };
    ensure!(result.done != Some(false), not_found);
    let mut warnings = result.warnings.clone();
    if matches!(body, AccessChange::RemoveUser { .. } | AccessChange::SetDisabled { .. }) {
        for warning in &mut warnings {
            *warning = with_connection(warning, &ctx.connection_words);
        }
    }
    warnings.extend(revocation_notice(&body));
    if let AccessChange::Grant { role, .. }
    | AccessChange::Revoke { role, .. }
    | AccessChange::Bind { role, .. }
    | AccessChange::Unbind { role, .. } = &body
    {
        teams::warn_if_owned(role);
    }
    if let AccessChange::Grant { resource, .. } = &body {
        warnings.extend(unknown_namespace(server, resource).await);
    }
    for warning in warnings {
        print_error(&format!("warning: {warning}"));
    }
    Ok(match &result.secret {
        _ if ctx.is_json => pretty_json(&result),
        // Scripts capture the token, so it is the only output.
        Some(secret) => format!("{secret}\n"),
        None => format!("{}\n{}", output::escape_control_chars(&success), redirect_uris(&body)),
    })
}

/// Creates the users and roles that do not exist, in one write. Fails if one of them is invalid.
async fn create(server: &ApiClient, records: AccessImport) -> Result<ImportReport> {
    let report: ImportReport = server.post_json(PATH, &AccessChange::Import(records)).await?;
    if let Some(reason) = report.not_understood.first() {
        bail!("cannot create {reason}");
    }
    Ok(report)
}

/// Creates a role without permissions. It sends an import request, because no other operation of
/// the API can create an empty role.
async fn create_role(ctx: &CommandContext, role: &str) -> Result<String> {
    let roles = vec![NewRole { name: role.to_owned(), ..NewRole::default() }];
    let report = create(&ctx.server, AccessImport { roles, ..AccessImport::default() }).await?;
    if report.taken.is_empty() {
        bail!("role {role:?} already exists");
    }
    teams::warn_if_owned(role);
    if ctx.is_json {
        return Ok(format!("{:#}\n", json!({"done": true})));
    }
    Ok(format!("created role {role:?}; add permissions with `quorate role grant`\n"))
}

/// Returns a warning if a permission's resource names a namespace that does not exist.
async fn unknown_namespace(server: &ApiClient, resource: &str) -> Option<String> {
    let (namespace, _) = resource.trim().split_once(':')?;
    if namespace.is_empty() || namespace.contains('*') {
        return None;
    }
    // The permission is already granted, so ignore a failed lookup and omit the warning.
    let known = Identity::fetch(server).await.ok()?.namespaces;
    // Compare without regard to case, because the server already warns about an ID that differs
    // only in case.
    (!known.keys().any(|id| id.eq_ignore_ascii_case(namespace))).then(|| {
        format!(
            "namespace {namespace:?} does not exist. Permissions use the namespace ID, not the \
             display name: see `quorate namespace list`"
        )
    })
}

/// Returns the warning about running clients after a change that revokes login tokens.
fn revocation_notice(change: &AccessChange) -> Option<String> {
    const OLD_CLIENTS: &str = "Go and Python clients, and Java clients older than 2.5, do not log in again \
        after a 403. They recover at their next scheduled login, within token_ttl (Java: 10 minutes); restart \
        them to recover sooner";
    let AccessChange::SetDisabled { is_disabled, .. } = change else { return None };
    Some(if *is_disabled {
        format!(
            "tokens from password logins are revoked, and `quorate user enable` does not restore them. \
             {OLD_CLIENTS}"
        )
    } else {
        format!("clients of this user must log in again. {OLD_CLIENTS}")
    })
}

/// Returns the redirect URIs to register with the OIDC provider if `change` adds an issuer for
/// single sign-on, and "" otherwise.
fn redirect_uris(change: &AccessChange) -> String {
    let AccessChange::AddIssuer { name, is_for_login: true, .. } = change else {
        return String::new();
    };
    let name = encoded(name);
    format!(
        "Register these redirect URIs with the provider. Replace NODE with the address of your console:\n  \
         https://NODE/console/login\n  https://NODE/console/login/{name}\n"
    )
}
