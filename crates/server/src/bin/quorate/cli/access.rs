//! Runs `quorate user`, `role`, `token`, `issuer`, `auth` and `audit`.

pub(super) mod args;
pub(crate) mod import;
mod listing;
mod revocation;

use std::io::IsTerminal;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Result, bail, ensure};
use quorate::api::native_types::access::{AccessChange, AccessChangeResult};
use quorate::codec::form::encoded;
use quorate::codec::text_encoding::stray_whitespace;
use quorate::domain::access::audit::{AuditPage, ClusterAuditCheck};
use quorate::domain::access::import::{AccessImport, ImportReport, NewRole};
use serde_json::json;

use self::import::ImportTask;
use self::listing::AccessListing;
use super::audit;
use super::connection_args::ClientFlags;
use super::session::Identity;
use crate::client::response::{Received, error_status};
use crate::client::{ApiClient, ConnectOptions};
use crate::terminal::exit_code::{CommandOutput, run_command};
use crate::terminal::output::{self, pretty_json, print_error};
use crate::terminal::prompt::prompt_without_echo;
use crate::terminal::text_file;

/// The source of a password.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Password {
    File(PathBuf),
    /// The server generates an API token that serves as the password.
    Generated,
    Prompt,
}

/// A change of access control, with the messages for its outcomes.
#[derive(Debug)]
pub(crate) struct AccessChangeRequest {
    /// The request body, without the password.
    pub(crate) body: AccessChange,
    pub(crate) password: Option<Password>,
    /// Whether to skip the confirmation prompt (`--yes`).
    pub(crate) is_confirmed: bool,
    /// The message to print on success, such as `created user "ci"`.
    pub(crate) success: String,
    /// The error if the server reports that there was nothing to remove, or no user for a token.
    pub(crate) not_found: String,
}

/// An access control command with its connection and output options.
#[derive(Debug)]
pub(crate) struct AccessTask {
    pub(super) connect_options: ConnectOptions,
    pub(super) is_json: bool,
    pub(super) action: AccessAction,
}

#[derive(Debug)]
pub(super) enum AccessAction {
    /// Lists records, or only the one that has the name or ID in `only`.
    Show {
        kind: AccessListing,
        only: Option<String>,
    },
    /// Lists the denied requests.
    Denials,
    Change(Box<AccessChangeRequest>),
    /// Creates a role that has no permissions.
    CreateRole {
        role: String,
    },
    /// Queries the audit log.
    Audit {
        query: String,
    },
    /// Imports the users, roles and permissions of a Nacos cluster.
    Import(ImportTask),
    /// Verifies the hash chains of the audit log.
    CheckAudit,
}

pub(super) const PATH: &str = "/quorate/v1/access";

impl AccessTask {
    pub(super) fn new(action: impl Into<AccessAction>, flags: &ClientFlags<'_>) -> Self {
        Self {
            connect_options: flags.connect_options(),
            is_json: flags.is_json,
            action: action.into(),
        }
    }

    /// Runs the command, prints the result and returns the exit code.
    pub(crate) fn run(self) -> ExitCode {
        run_command(self.perform())
    }

    async fn perform(self) -> Result<CommandOutput> {
        let Self { connect_options, is_json, action } = self;
        let open = || ApiClient::open(&connect_options);
        let text = match action {
            AccessAction::Show { kind, only } => {
                listing::list(&open()?, is_json, kind, only.as_deref()).await?
            }
            AccessAction::Denials => listing::denials(&open()?, is_json).await?,
            AccessAction::Audit { query } => {
                let page: Received<AuditPage> =
                    open()?.get_json(&format!("/quorate/v1/audit?{query}")).await?;
                if is_json { pretty_json(&page) } else { audit::format_records(&page) }
            }
            AccessAction::Import(task) => task.perform(&connect_options, is_json).await?,
            AccessAction::CheckAudit => {
                let check: Received<ClusterAuditCheck> =
                    open()?.get_json("/quorate/v1/audit/check").await?;
                if is_json {
                    return Ok(CommandOutput {
                        text: pretty_json(&check),
                        is_success: check.is_whole,
                    });
                }
                let text = audit::format_verification(&check);
                ensure!(check.is_whole, "{}", text.trim_end());
                text
            }
            AccessAction::Change(change) => apply(&open()?, is_json, *change).await?,
            AccessAction::CreateRole { role } => create_role(&open()?, is_json, &role).await?,
        };
        Ok(text.into())
    }
}

async fn apply(server: &ApiClient, is_json: bool, change: AccessChangeRequest) -> Result<String> {
    let AccessChangeRequest { mut body, password: source, is_confirmed, success, not_found } =
        change;
    if let AccessChange::AddUser { password, .. } | AccessChange::SetPassword { password, .. } =
        &mut body
    {
        *password = source.map(read_password).transpose()?.flatten();
    }
    revocation::confirm(server, &body, is_confirmed).await?;
    let result: Received<AccessChangeResult> = match server.post_json(PATH, &body).await {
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
    warnings.extend(revocation_notice(&body));
    if let AccessChange::Grant { resource, .. } = &body {
        warnings.extend(unknown_namespace(server, resource).await);
    }
    for warning in warnings {
        print_error(&format!("warning: {warning}"));
    }
    Ok(match &result.secret {
        _ if is_json => pretty_json(&result),
        // Scripts capture the token, so it is the only output.
        Some(secret) => format!("{secret}\n"),
        None => format!("{}\n{}", output::escape_control_chars(&success), redirect_uris(&body)),
    })
}

/// Creates a role without permissions. It sends an import request, because no other operation of
/// the API can create an empty role.
async fn create_role(server: &ApiClient, is_json: bool, role: &str) -> Result<String> {
    let roles = vec![NewRole { name: role.to_owned(), ..NewRole::default() }];
    let request = AccessChange::Import(AccessImport { roles, ..AccessImport::default() });
    let report: ImportReport = server.post_json(PATH, &request).await?;
    if let Some(reason) = report.not_understood.first() {
        bail!("cannot create {reason}");
    }
    if report.taken.is_empty() {
        bail!("role {role:?} already exists");
    }
    if is_json {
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

/// Reads a new password. Returns `None` if the server is to generate one.
pub(super) fn read_password(password: Password) -> Result<Option<String>> {
    let (text, source) = match password {
        Password::Generated => return Ok(None),
        Password::File(path) => (text_file::read_unicode(&path)?, text_file::label(&path)),
        Password::Prompt => {
            let first = prompt_without_echo("Password: ")?;
            if std::io::stdin().is_terminal() && prompt_without_echo("Confirm password: ")? != first
            {
                bail!("the passwords do not match");
            }
            (first, "the input".to_owned())
        }
    };
    let password = text.trim_end_matches(['\r', '\n']);
    if let Some(problem) = stray_whitespace(password) {
        print_error(&format!("warning: the password in {source} {problem}"));
    }
    Ok(Some(password.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn password_file_is_stripped_of_bom_and_line_ending() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("password");
        std::fs::write(&path, "\u{feff}se cret\r\n").unwrap();
        assert_eq!(read_password(Password::File(path)).unwrap().as_deref(), Some("se cret"));
        assert_eq!(read_password(Password::Generated).unwrap(), None);
    }
}
