//! `quorate user`, `role`, `token`, `issuer` and `auth`: who may do what, asked and changed at a running node.

use std::io::{BufRead, IsTerminal, Write};
use std::path::PathBuf;
use std::process::ExitCode;

use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
use serde_json::{Value, json};

use super::client::{Reach, Remote};
use super::data::saved;
use super::import::ImportTask;
use super::show::{self, complain, row, table};
use super::{audit, finish, good};
use crate::text::date::iso8601;
use crate::text::pairs::encoded;

/// Where a password comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Password {
    OfFile(PathBuf),
    /// The server makes an API token.
    Generated,
    Asked,
}

/// What is shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AccessListing {
    Users,
    Roles,
    Tokens,
    Issuers,
    Refusals,
    Status,
}

/// What to do, at which node.
#[derive(Debug)]
pub(crate) enum AccessTask {
    Show {
        reach: Reach,
        is_json: bool,
        shown: AccessListing,
    },
    Change {
        reach: Reach,
        is_json: bool,
        change: Value,
        password: Option<Password>,
    },
    /// Who did what.
    Audit {
        reach: Reach,
        is_json: bool,
        query: String,
    },
    /// Takes over who may do what in a Nacos cluster.
    Import(ImportTask),
    /// Whether the log of it is whole.
    CheckAudit {
        reach: Reach,
        is_json: bool,
    },
}

pub(super) const PATH: &str = "/quorate/v1/access";

impl AccessTask {
    /// Asks, prints, and makes the answer an exit code: 0 done, 1 not.
    pub(crate) fn run(self) -> ExitCode {
        finish(self.perform())
    }

    async fn perform(self) -> Result<String, String> {
        match self {
            Self::Show { reach, is_json, shown } => {
                let path = match shown {
                    AccessListing::Refusals => format!("{PATH}/refusals"),
                    // Nodes of earlier releases pass over the question.
                    AccessListing::Tokens => format!("{PATH}?uses=true"),
                    AccessListing::Users
                    | AccessListing::Roles
                    | AccessListing::Issuers
                    | AccessListing::Status => PATH.to_owned(),
                };
                let answer = good(&Remote::open(&reach)?.get(&path).await?)?;
                if let Some(silent @ 1..) = answer["silentNodes"].as_u64() {
                    complain(&format!("{silent} nodes did not answer: theirs are not among these"));
                }
                Ok(if is_json { format!("{answer:#}\n") } else { text_of(&answer, shown) })
            }
            Self::Audit { reach, is_json, query } => {
                let path = format!("/quorate/v1/audit?{query}");
                let answer = good(&Remote::open(&reach)?.get(&path).await?)?;
                Ok(if is_json { format!("{answer:#}\n") } else { audit::listed(&answer) })
            }
            Self::Import(task) => task.perform().await,
            Self::CheckAudit { reach, is_json } => {
                let answer = good(&Remote::open(&reach)?.get("/quorate/v1/audit/check").await?)?;
                let text = if is_json { format!("{answer:#}\n") } else { audit::checked(&answer) };
                if answer["isWhole"] == true { Ok(text) } else { Err(text.trim_end().to_owned()) }
            }
            Self::Change { reach, is_json, mut change, password } => {
                let server = Remote::open(&reach)?;
                if let Some(password) = password.map(read_password).transpose()?.flatten()
                    && let Some(wanted) = change.as_object_mut()
                {
                    wanted.values_mut().for_each(|it| it["password"] = json!(password));
                }
                let answer = good(&server.post(PATH, &change).await?)?;
                if answer["done"] == false {
                    return Err("there is no such thing to take away: see what there is with list"
                        .to_owned());
                }
                for warning in answer["warnings"].as_array().into_iter().flatten() {
                    complain(&show::text(warning));
                }
                if let Some(notice) = revocation_notice(&change) {
                    complain(&notice);
                }
                Ok(match answer["secret"].as_str() {
                    _ if is_json => format!("{answer:#}\n"),
                    Some(secret) => format!("{secret}\n"),
                    None => done(&change),
                })
            }
        }
    }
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

/// A time that is so many milliseconds since 1970 as many times.
fn date(value: &Value, milliseconds: u64) -> String {
    let at = value.as_u64().map(|it| it.saturating_mul(milliseconds));
    at.map_or_else(|| "-".to_owned(), iso8601)
}

/// What is said of a change without a secret.
fn done(change: &Value) -> String {
    let issuer = &change["addIssuer"];
    if issuer["isForLogin"] != true {
        return "done\n".to_owned();
    }
    let name = encoded(issuer["name"].as_str().unwrap_or_default());
    format!(
        "done; now let that issuer send people back to these two, with your console's address for NODE:\n  \
         https://NODE/console/login\n  https://NODE/console/login/{name}\n"
    )
}

fn joined(value: &Value) -> String {
    let all = value.as_array().into_iter().flatten().filter_map(Value::as_str);
    all.collect::<Vec<_>>().join(",")
}

fn text_of(answer: &Value, shown: AccessListing) -> String {
    let all = |key: &str| answer[key].as_array().cloned().unwrap_or_default();
    let yes = |value: &Value| if value == true { "yes" } else { "-" };
    let mut rows = Vec::new();
    match shown {
        AccessListing::Users => {
            rows.push(row(["USER", "ADMIN", "DISABLED", "PASSWORD", "ROLES"]));
            rows.extend(all("users").iter().map(|it| {
                let (admin, disabled) = (yes(&it["isAdmin"]), yes(&it["isDisabled"]));
                let name = show::text(&it["name"]);
                row([&name, admin, disabled, yes(&it["hasPassword"]), &joined(&it["roles"])])
            }));
        }
        AccessListing::Roles => {
            rows.push(row(["ROLE", "RESOURCE", "ACTIONS"]));
            for role in all("roles") {
                let name = show::text(&role["name"]);
                let permissions = role["permissions"].as_array().cloned().unwrap_or_default();
                if permissions.is_empty() {
                    rows.push(row([&*name, "-", "-"]));
                }
                rows.extend(permissions.iter().map(|it| {
                    let note = if it["isUnderstood"] == true { "" } else { " (grants nothing)" };
                    let resource = format!("{}{note}", show::text(&it["resource"]));
                    row([&*name, &resource, &show::text(&it["action"])])
                }));
            }
        }
        AccessListing::Tokens => {
            rows.push(row(["ID", "USER", "ROLES", "ENDS", "USED"]));
            rows.extend(all("tokens").iter().map(|it| {
                let roles = if it["roles"].is_null() { "all".into() } else { joined(&it["roles"]) };
                // One that was replaced may count on for a while.
                let ends = if it["isPassword"] == true && it["until"].is_null() {
                    "with the password".to_owned()
                } else {
                    date(&it["until"], 1000)
                };
                let (id, name) = (show::text(&it["id"]), show::text(&it["name"]));
                row([id, name, roles, ends, date(&it["used"], 1000)])
            }));
        }
        AccessListing::Issuers => {
            rows.push(row(["ISSUER", "URL", "AUDIENCE", "CLAIMS", "ROLES", "LOGIN"]));
            rows.extend(all("issuers").iter().map(|it| {
                let [name, url, audience] =
                    ["name", "url", "audience"].map(|key| show::text(&it[key]));
                let claims = it["claims"].as_object().into_iter().flatten();
                let claims = claims.map(|(name, want)| format!("{name}={}", show::text(want)));
                let claims = claims.collect::<Vec<_>>().join(",");
                let login = if it["isForLogin"] == true { "by browser" } else { "" };
                row([&*name, &url, &audience, &claims, &joined(&it["roles"]), login])
            }));
        }
        AccessListing::Refusals => {
            let header =
                ["LAST", "USER", "ADDRESS", "CLIENT", "RESOURCE", "ACTION", "COUNT", "REASON"];
            rows.push(row(header));
            let keys = ["user", "address", "client", "resource", "action", "count", "reason"];
            rows.extend(all("refusals").iter().map(|it| {
                let filled = |key: &str| {
                    let text = show::text(&it[key]);
                    if text.is_empty() { "-".to_owned() } else { text }
                };
                let mut cells = vec![date(&it["lastMs"], 1)];
                cells.extend(keys.map(filled));
                cells
            }));
        }
        AccessListing::Status => {
            rows.push(row(["mode", answer["mode"].as_str().unwrap_or("not chosen")]));
            rows.push(row(["here", &*show::text(&answer["here"])]));
            for key in ["users", "roles", "tokens"] {
                rows.push(row([key, &*all(key).len().to_string()]));
            }
        }
    }
    table(&rows)
}

/// `None`: the server is to make one.
pub(super) fn read_password(password: Password) -> Result<Option<String>, String> {
    let text = match password {
        Password::Generated => return Ok(None),
        Password::OfFile(path) => saved::read(&path, None)?,
        Password::Asked => {
            let first = ask("Password: ")?;
            if std::io::stdin().is_terminal() && ask("The same again: ")? != first {
                return Err("the two are not the same".to_owned());
            }
            first
        }
    };
    Ok(Some(text.trim_end_matches(['\r', '\n']).to_owned()))
}

/// Reads a line, which a terminal does not show.
pub(super) fn ask(prompt: &str) -> Result<String, String> {
    let input = std::io::stdin();
    let before = if input.is_terminal() { tcgetattr(&input).ok() } else { None };
    if let Some(before) = &before {
        drop(write!(std::io::stderr(), "{prompt}"));
        let mut silent = before.clone();
        silent.local_modes.remove(LocalModes::ECHO);
        // Where that fails the password is seen, and taken.
        tcsetattr(&input, OptionalActions::Now, &silent).unwrap_or_default();
    }
    let mut line = String::new();
    let read = input.lock().read_line(&mut line);
    if let Some(before) = &before {
        tcsetattr(&input, OptionalActions::Now, before).unwrap_or_default();
        drop(writeln!(std::io::stderr()));
    }
    match read {
        Ok(0) => Err("there is no password: type it, or send it to standard input".to_owned()),
        Ok(_) => Ok(line),
        Err(error) => Err(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_are_shown_as_tables() {
        let answer = json!({"mode": "enforce", "here": "rights count",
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
                "ID  USER  ROLES  ENDS                           USED\n\
                 1   me    all    2027-01-01T00:00:00.000+00:00  -\n\
                 2   ci    a      with the password              -\n\
                 3   ci    a      2027-01-01T00:00:00.000+00:00  -\n",
            ),
        ] {
            assert_eq!(text_of(&answer, shown), want);
        }
        assert!(text_of(&answer, AccessListing::Roles).contains("x|y (grants nothing)"));
        assert!(text_of(&answer, AccessListing::Status).starts_with("mode    enforce\n"));
    }

    #[test]
    fn passwords_of_files_lose_what_editors_add() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("password");
        std::fs::write(&path, "\u{feff}se cret\r\n").unwrap();
        assert_eq!(read_password(Password::OfFile(path)), Ok(Some("se cret".to_owned())));
        assert_eq!(read_password(Password::Generated), Ok(None));
    }
}
