//! Runs `quorate user`, `role`, `token`, `issuer`, `auth` and `audit`.

pub(super) mod args;
pub(crate) mod import;

use std::io::IsTerminal;
use std::path::PathBuf;
use std::process::ExitCode;

use serde::Deserialize;
use serde_json::{Value, json};

use self::import::ImportTask;
use super::audit;
use super::client::{ApiClient, ConnectOptions};
use super::config::text_file;
use super::outcome::{CommandOutput, parse_response, run_command};
use super::output::{self, print_error, row, table};
use super::prompt::prompt_without_echo;
use super::session::Identity;
use crate::codec::date::iso8601;
use crate::codec::form::encoded;

/// The source of a password.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Password {
    OfFile(PathBuf),
    /// The server generates an API token that serves as the password.
    Generated,
    Asked,
}

/// The kind of records to list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AccessListing {
    Users,
    Roles,
    Tokens,
    Issuers,
    Refusals,
    Status,
}

/// A change of access control, with the messages for its outcomes.
#[derive(Debug)]
pub(crate) struct AccessChangeRequest {
    /// The request body, without the password.
    pub(crate) body: Value,
    pub(crate) password: Option<Password>,
    /// The confirmation, such as `created user "ci"`.
    pub(crate) success: String,
    /// The error if the server reports that there was nothing to remove.
    pub(crate) not_found: String,
}

/// An access control command.
#[derive(Debug)]
pub(crate) enum AccessTask {
    /// Lists records, or only the one that has the name or ID in `only`.
    Show {
        connect_options: ConnectOptions,
        is_json: bool,
        shown: AccessListing,
        only: Option<String>,
    },
    Change {
        connect_options: ConnectOptions,
        is_json: bool,
        change: AccessChangeRequest,
    },
    /// Creates a role that has no permissions.
    CreateRole {
        connect_options: ConnectOptions,
        is_json: bool,
        role: String,
    },
    /// Queries the audit log.
    Audit {
        connect_options: ConnectOptions,
        is_json: bool,
        query: String,
    },
    /// Imports the users, roles and permissions of a Nacos cluster.
    Import(ImportTask),
    /// Verifies the hash chains of the audit log.
    CheckAudit {
        connect_options: ConnectOptions,
        is_json: bool,
    },
}

pub(super) const PATH: &str = "/quorate/v1/access";

impl AccessTask {
    /// Runs the command, prints the result and returns the exit code.
    pub(crate) fn run(self) -> ExitCode {
        run_command(self.perform())
    }

    async fn perform(self) -> Result<CommandOutput, String> {
        let text = match self {
            Self::Show { connect_options, is_json, shown, only } => {
                list(&ApiClient::open(&connect_options)?, is_json, shown, only.as_deref()).await?
            }
            Self::Audit { connect_options, is_json, query } => {
                let path = format!("/quorate/v1/audit?{query}");
                let response =
                    parse_response(&ApiClient::open(&connect_options)?.get(&path).await?)?;
                if is_json { format!("{response:#}\n") } else { audit::format_records(&response) }
            }
            Self::Import(task) => task.perform().await?,
            Self::CheckAudit { connect_options, is_json } => {
                let response = parse_response(
                    &ApiClient::open(&connect_options)?.get("/quorate/v1/audit/check").await?,
                )?;
                let healthy = response["isWhole"] == true;
                if is_json {
                    return Ok(CommandOutput {
                        text: format!("{response:#}\n"),
                        is_success: healthy,
                    });
                }
                let text = audit::format_verification(&response);
                if !healthy {
                    return Err(text.trim_end().to_owned());
                }
                text
            }
            Self::Change { connect_options, is_json, change } => {
                apply(&ApiClient::open(&connect_options)?, is_json, change).await?
            }
            Self::CreateRole { connect_options, is_json, role } => {
                create_role(&ApiClient::open(&connect_options)?, is_json, &role).await?
            }
        };
        Ok(text.into())
    }
}

async fn list(
    server: &ApiClient,
    is_json: bool,
    shown: AccessListing,
    only: Option<&str>,
) -> Result<String, String> {
    let (noun, key, suffix) = match shown {
        AccessListing::Users => ("user", "name", ""),
        AccessListing::Roles => ("role", "name", ""),
        // Older releases ignore this parameter.
        AccessListing::Tokens => ("token", "id", "?uses=true"),
        AccessListing::Issuers => ("issuer", "name", ""),
        AccessListing::Refusals => ("refusal", "", "/refusals"),
        AccessListing::Status => ("", "", ""),
    };
    let response = parse_response(&server.get(&format!("{PATH}{suffix}")).await?)?;
    if let Some(count @ 1..) = response["silentNodes"].as_u64() {
        print_error(&format!(
            "warning: the list is incomplete: {count} of the nodes did not respond"
        ));
    }
    let Some(name) = only else {
        return Ok(if is_json { format!("{response:#}\n") } else { text_of(&response, shown) });
    };
    let field = format!("{noun}s");
    let record = response[&field].as_array().into_iter().flatten().find(|it| it[key] == name);
    let record =
        record.ok_or_else(|| format!("{noun} {name:?} not found: see `quorate {noun} list`"))?;
    Ok(if is_json { format!("{record:#}\n") } else { text_of(&json!({field: [record]}), shown) })
}

async fn apply(
    server: &ApiClient,
    is_json: bool,
    change: AccessChangeRequest,
) -> Result<String, String> {
    let AccessChangeRequest { mut body, password, success, not_found } = change;
    if let Some(password) = password.map(read_password).transpose()?.flatten()
        && let Some(fields) = body.as_object_mut()
    {
        fields.values_mut().for_each(|it| it["password"] = json!(password));
    }
    let response = parse_response(&server.post(PATH, &body).await?)?;
    if response["done"] == false {
        return Err(not_found);
    }
    let warnings = response["warnings"].as_array().into_iter().flatten();
    let mut warnings: Vec<_> = warnings.map(output::text).collect();
    warnings.extend(revocation_notice(&body));
    if let Some(resource) = body["grant"]["resource"].as_str() {
        warnings.extend(unknown_namespace(server, resource).await);
    }
    for warning in warnings {
        print_error(&format!("warning: {warning}"));
    }
    Ok(match response["secret"].as_str() {
        _ if is_json => format!("{response:#}\n"),
        // Scripts capture the token, so it is the only output.
        Some(secret) => format!("{secret}\n"),
        None => format!("{}\n{}", output::escape_control_chars(&success), redirect_uris(&body)),
    })
}

/// Creates an empty role with an import, the only operation of the API that can do so.
async fn create_role(server: &ApiClient, is_json: bool, role: &str) -> Result<String, String> {
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct ImportResponse {
        taken: Vec<String>,
        not_understood: Vec<String>,
    }
    let request = json!({"import": {"roles": [{"name": role}]}});
    let report: ImportResponse =
        serde_json::from_value(parse_response(&server.post(PATH, &request).await?)?)
            .map_err(|error| format!("unexpected response from {PATH}: {error}"))?;
    if let Some(reason) = report.not_understood.first() {
        return Err(format!("cannot create {reason}"));
    }
    if report.taken.is_empty() {
        return Err(format!("role {role:?} already exists"));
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
    // The grant has succeeded, so a failed lookup only omits the warning.
    let known = Identity::fetch(server).await.ok()?.namespaces;
    // The server already warns about an ID that differs only in letter case.
    (!known.keys().any(|id| id.eq_ignore_ascii_case(namespace))).then(|| {
        format!(
            "namespace {namespace:?} does not exist. Permissions use the namespace ID, not the \
             display name: see `quorate namespace list`"
        )
    })
}

/// Returns the warning about running clients after a change that revokes login tokens.
fn revocation_notice(change: &Value) -> Option<String> {
    const OLD_CLIENTS: &str = "Java clients older than 2.5 do not log in again after a 403. They recover at \
        their next scheduled login, within 10 minutes (within token_ttl if they last logged in to an earlier \
        release); restart them to recover sooner";
    match change["setDisabled"]["isDisabled"].as_bool() {
        Some(true) => Some(format!(
            "tokens from password logins are revoked, and `quorate user enable` does not restore them. \
             {OLD_CLIENTS}"
        )),
        Some(false) => Some(format!("clients of this user must log in again. {OLD_CLIENTS}")),
        None => None,
    }
}

/// Formats a Unix timestamp whose unit is `milliseconds` long.
fn date(value: &Value, milliseconds: u64) -> String {
    let at = value.as_u64().map(|it| it.saturating_mul(milliseconds));
    at.map_or_else(|| "-".to_owned(), iso8601)
}

/// Returns the instructions that follow the creation of an issuer for single sign-on.
fn redirect_uris(change: &Value) -> String {
    let issuer = &change["addIssuer"];
    if issuer["isForLogin"] != true {
        return String::new();
    }
    let name = encoded(issuer["name"].as_str().unwrap_or_default());
    format!(
        "Register these redirect URIs with the provider. Replace NODE with the address of your console:\n  \
         https://NODE/console/login\n  https://NODE/console/login/{name}\n"
    )
}

fn join_values(value: &Value) -> String {
    let all = value.as_array().into_iter().flatten().filter_map(Value::as_str);
    all.collect::<Vec<_>>().join(",")
}

fn text_of(response: &Value, shown: AccessListing) -> String {
    let all = |key: &str| response[key].as_array().cloned().unwrap_or_default();
    let yes_or_dash = |value: &Value| if value == true { "yes" } else { "-" };
    let mut rows = Vec::new();
    match shown {
        AccessListing::Users => {
            rows.push(row(["USER", "ADMIN", "DISABLED", "PASSWORD", "ROLES"]));
            rows.extend(all("users").iter().map(|it| {
                let (admin, disabled) =
                    (yes_or_dash(&it["isAdmin"]), yes_or_dash(&it["isDisabled"]));
                let name = output::text(&it["name"]);
                row([
                    &name,
                    admin,
                    disabled,
                    yes_or_dash(&it["hasPassword"]),
                    &join_values(&it["roles"]),
                ])
            }));
        }
        AccessListing::Roles => {
            rows.push(row(["ROLE", "RESOURCE", "ACTIONS"]));
            for role in all("roles") {
                let name = output::text(&role["name"]);
                let permissions = role["permissions"].as_array().cloned().unwrap_or_default();
                if permissions.is_empty() {
                    rows.push(row([&*name, "-", "-"]));
                }
                rows.extend(permissions.iter().map(|it| {
                    let note = if it["isUnderstood"] == true { "" } else { " (grants nothing)" };
                    let resource = format!("{}{note}", output::text(&it["resource"]));
                    row([&*name, &resource, &output::text(&it["action"])])
                }));
            }
        }
        AccessListing::Tokens => {
            rows.push(row(["ID", "USER", "ROLES", "EXPIRES", "LAST USED"]));
            rows.extend(all("tokens").iter().map(|it| {
                let roles =
                    if it["roles"].is_null() { "all".into() } else { join_values(&it["roles"]) };
                // A replaced password token has an expiry time during the overlap period.
                let expires = if it["isPassword"] == true && it["until"].is_null() {
                    "on password change".to_owned()
                } else {
                    date(&it["until"], 1000)
                };
                let (id, name) = (output::text(&it["id"]), output::text(&it["name"]));
                row([id, name, roles, expires, date(&it["used"], 1000)])
            }));
        }
        AccessListing::Issuers => {
            rows.push(row(["ISSUER", "URL", "AUDIENCE", "CLAIMS", "ROLES", "LOGIN"]));
            rows.extend(all("issuers").iter().map(|it| {
                let [name, url, audience] =
                    ["name", "url", "audience"].map(|key| output::text(&it[key]));
                let claims = it["claims"].as_object().into_iter().flatten();
                let claims = claims.map(|(name, want)| format!("{name}={}", output::text(want)));
                let claims = claims.collect::<Vec<_>>().join(",");
                let login = if it["isForLogin"] == true { "console" } else { "" };
                row([&*name, &url, &audience, &claims, &join_values(&it["roles"]), login])
            }));
        }
        AccessListing::Refusals => {
            let header =
                ["LAST", "USER", "ADDRESS", "CLIENT", "RESOURCE", "ACTION", "COUNT", "REASON"];
            rows.push(row(header));
            let keys = ["user", "address", "client", "resource", "action", "count", "reason"];
            rows.extend(all("refusals").iter().map(|it| {
                let text_or_dash = |key: &str| {
                    let text = output::text(&it[key]);
                    if text.is_empty() { "-".to_owned() } else { text }
                };
                let mut cells = vec![date(&it["lastMs"], 1)];
                cells.extend(keys.map(text_or_dash));
                cells
            }));
        }
        AccessListing::Status => {
            rows.push(row(["mode", response["mode"].as_str().unwrap_or("not set")]));
            rows.push(row(["effect", &*output::text(&response["here"])]));
            for key in ["users", "roles", "tokens"] {
                rows.push(row([key, &*all(key).len().to_string()]));
            }
        }
    }
    table(&rows)
}

/// Reads a new password. Returns `None` if the server is to generate one.
pub(super) fn read_password(password: Password) -> Result<Option<String>, String> {
    let text = match password {
        Password::Generated => return Ok(None),
        Password::OfFile(path) => text_file::read(&path, None)?,
        Password::Asked => {
            let first = prompt_without_echo("Password: ")?;
            if std::io::stdin().is_terminal() && prompt_without_echo("Confirm password: ")? != first
            {
                return Err("the passwords do not match".to_owned());
            }
            first
        }
    };
    Ok(Some(text.trim_end_matches(['\r', '\n']).to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listings_are_formatted_as_tables() {
        let response = json!({"mode": "enforce", "here": "enforced",
            "users": [{"name": "me", "isAdmin": true, "isDisabled": false, "hasPassword": true,
                "roles": ["a", "b"]}],
            "roles": [{"name": "a", "permissions": [
                {"resource": "dev:*:*", "action": "rw", "isUnderstood": true},
                {"resource": "x|y", "action": "r", "isUnderstood": false}]}],
            "tokens": [{"id": "1", "name": "me", "roles": null, "until": 1_798_761_600, "used": null},
                {"id": "2", "name": "ci", "roles": ["a"], "isPassword": true},
                {"id": "3", "name": "ci", "roles": ["a"], "isPassword": true, "until": 1_798_761_600}]});
        for (shown, want) in [
            (
                AccessListing::Users,
                "USER  ADMIN  DISABLED  PASSWORD  ROLES\nme    yes    -         yes       a,b\n",
            ),
            (
                AccessListing::Tokens,
                "ID  USER  ROLES  EXPIRES                        LAST USED\n\
                 1   me    all    2027-01-01T00:00:00.000+00:00  -\n\
                 2   ci    a      on password change             -\n\
                 3   ci    a      2027-01-01T00:00:00.000+00:00  -\n",
            ),
        ] {
            assert_eq!(text_of(&response, shown), want);
        }
        assert!(text_of(&response, AccessListing::Roles).contains("x|y (grants nothing)"));
        assert!(text_of(&response, AccessListing::Status).starts_with("mode    enforce\n"));
    }

    #[test]
    fn password_file_is_stripped_of_bom_and_line_ending() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("password");
        std::fs::write(&path, "\u{feff}se cret\r\n").unwrap();
        assert_eq!(read_password(Password::OfFile(path)), Ok(Some("se cret".to_owned())));
        assert_eq!(read_password(Password::Generated), Ok(None));
    }
}
