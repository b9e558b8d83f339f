//! Arguments of `quorate user`, `role`, `token`, `issuer` and `auth`.

use std::time::Duration;

use clap::{Arg, ArgAction, ArgMatches, Command};
use serde_json::{Map, Value, json};

use super::{AccessChangeRequest, AccessListing, AccessTask, Password};
use crate::cli::args::{option, switch};
use crate::cli::client::args::{connect_options, server_flags};
use crate::cli::output::args::json_flag;
use crate::cli::session::args::password_stdin;
use crate::settings::duration;

const DEFAULT_TOKEN_LIFETIME: Duration = Duration::from_hours(90 * 24);

fn argument(key: &'static str, name: &'static str, help: &'static str) -> Arg {
    Arg::new(key).value_name(name).required(true).help(help)
}

fn user() -> Arg {
    argument("user", "USER", "User name")
}

fn role() -> Arg {
    argument("role", "ROLE", "Role name")
}

fn password_sources() -> [Arg; 3] {
    let file = "File that contains the password [default: prompt for it]";
    [
        switch("generate", "generate", "Generate an API token as the password and print it once"),
        option("password_file", "password-file", "FILE", file).conflicts_with("generate"),
        password_stdin().conflicts_with_all(["generate", "password_file"]),
    ]
}

fn permission() -> [Arg; 2] {
    [
        argument(
            "resource",
            "RESOURCE",
            "NAMESPACE:GROUP:TYPE/NAME, where TYPE is config, naming or lock and * is a wildcard; or \
             cluster/AREA",
        ),
        argument("action", "ACTIONS", "Any of r (read), w (write) and a (administer), such as rw"),
    ]
}

fn noun(name: &'static str, about: &'static str) -> Command {
    verb(name, about)
        .subcommand_required(true)
        .arg_required_else_help(true)
        .arg(json_flag())
        .args(server_flags())
}

/// Returns a command with the synonyms that its name has throughout the CLI.
fn verb(name: &'static str, about: &'static str) -> Command {
    let synonyms: &[&'static str] = match name {
        "list" => &["ls"],
        "get" => &["show"],
        "add" => &["create"],
        "remove" => &["rm", "delete"],
        _ => &[],
    };
    Command::new(name).about(about).visible_aliases(synonyms.iter().copied())
}

pub(in crate::cli) fn commands() -> [Command; 5] {
    [auth(), users(), roles(), tokens(), issuers()]
}

fn users() -> Command {
    let overlap = "Time for which the previous password stays valid [default: 0s]";
    noun("user", "Manage users").alias("users").subcommands([
        verb("list", "List users"),
        verb("get", "Show a user").arg(user()),
        verb("add", "Create a user")
            .arg(user())
            .arg(switch("admin", "admin", "Make the user an administrator, with all permissions"))
            .args(password_sources()),
        verb("password", "Change a user's password")
            .alias("passwd")
            .arg(user())
            .arg(option("overlap", "overlap", "DURATION", overlap).value_parser(duration))
            .args(password_sources()),
        verb("disable", "Block a user from logging in and from using its tokens").arg(user()),
        verb("enable", "Enable a disabled user").arg(user()),
        verb("remove", "Delete a user and its API tokens").arg(user()),
        verb("grant-role", "Assign a role to a user; same as `role bind`").args([user(), role()]),
        verb("revoke-role", "Remove a role from a user; same as `role unbind`")
            .args([user(), role()]),
    ])
}

fn roles() -> Command {
    let [resource, action] = permission().map(|argument| argument.required(false));
    noun("role", "Manage roles and their permissions (RBAC)").alias("roles").subcommands([
        verb("list", "List roles and their permissions"),
        verb("get", "Show the permissions of a role").arg(role()),
        verb("add", "Create a role; with a permission, same as `role grant`").args([
            role(),
            resource.requires("action"),
            action,
        ]),
        verb("grant", "Grant a permission to a role, creating the role if necessary")
            .arg(role())
            .args(permission()),
        verb("revoke", "Revoke actions on a resource from a role").arg(role()).args(permission()),
        verb("bind", "Assign a role to a user").args([role(), user()]),
        verb("unbind", "Remove a role from a user").args([role(), user()]),
        verb("remove", "Delete a role and remove it from all users").arg(role()),
    ])
}

fn tokens() -> Command {
    let id = || argument("id", "ID", "Token ID, as shown by `quorate token list`");
    let role = "Limit the token to this role of the user; repeatable [default: all of the user's \
                permissions]";
    let expires = "Lifetime of the token, at most 366d [default: 90d]";
    noun("token", "Manage API tokens").alias("tokens").subcommands([
        verb("list", "List API tokens"),
        verb("get", "Show the user, roles and expiry time of an API token").arg(id()),
        verb("add", "Create an API token for a user and print it once")
            .arg(user())
            .arg(option("role", "role", "ROLE", role).action(ArgAction::Append))
            .arg(option("expires", "expires", "DURATION", expires).value_parser(duration)),
        verb("revoke", "Revoke an API token").visible_aliases(["remove", "rm", "delete"]).arg(id()),
    ])
}

fn auth() -> Command {
    let anyway = "Enforce even if clients may be locked out";
    noun("auth", "Enable, disable or inspect access control").subcommands([
        verb("status", "Show the access control mode").aliases(["get", "show"]),
        verb("off", "Disable access control").visible_alias("disable"),
        verb("observe", "Allow all requests, but record those that enforce mode would deny"),
        verb(
            "enforce",
            "Enforce access control, unless observe mode shows that clients would be denied",
        )
        .visible_alias("enable")
        .alias("on")
        .arg(switch("anyway", "anyway", anyway).alias("force")),
        verb("refusals", "List the requests that were denied, or would be in enforce mode")
            .alias("denials"),
        verb("rotate-keys", "Rotate the token signing key; existing tokens stay valid"),
    ])
}

fn issuers() -> Command {
    let name = || argument("issuer", "NAME", "Name of the identity provider entry");
    let single = |key: &'static str, value, help| option(key, key, value, help);
    let repeated = |key, value, help| single(key, value, help).action(ArgAction::Append);
    let add = verb("add", "Map the users of an OIDC provider or LDAP directory to roles").args([
        name(),
        single(
            "url",
            "URL",
            "OIDC issuer URL (the iss claim), or `ldap` for the server in ldap_url",
        )
        .required(true),
        single(
            "audience",
            "TEXT",
            "Required audience (the aud claim); with --login, the client ID",
        ),
        repeated(
            "claim",
            "NAME=PATTERN",
            "Claim that must match, with * as a wildcard; repeatable",
        )
        .required(true)
        .value_parser(claim),
        repeated("role", "ROLE", "Role of the matching users; repeatable").required(true),
        switch("login", "login", "Offer this provider for single sign-on (SSO) in the console"),
        repeated(
            "scope",
            "SCOPE",
            "Additional scope to request, such as offline_access; repeatable",
        )
        .requires("login"),
        repeated(
            "auth-param",
            "NAME=VALUE",
            "Extra parameter of the authorization request, such as access_type=offline; repeatable",
        )
        .requires("login")
        .value_parser(auth_param),
    ]);
    noun("issuer", "Manage OIDC and LDAP identity providers").alias("issuers").subcommands([
        verb("list", "List identity providers"),
        verb("get", "Show an identity provider").arg(name()),
        add,
        verb("remove", "Delete an identity provider and stop accepting its tokens").arg(name()),
    ])
}

fn claim(text: &str) -> Result<(String, String), &'static str> {
    let parts =
        text.split_once('=').filter(|(name, pattern)| !name.is_empty() && !pattern.is_empty());
    let (name, pattern) = parts.ok_or("expected NAME=PATTERN")?;
    Ok((name.to_owned(), pattern.to_owned()))
}

fn auth_param(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

fn issuer(flags: &ArgMatches) -> Value {
    let text = |key: &str| flags.get_one::<String>(key);
    let claims = flags.get_many::<(String, String)>("claim").into_iter().flatten();
    let claims: Vec<_> = claims.collect();
    let roles: Vec<&String> = flags.get_many("role").into_iter().flatten().collect();
    let mut issuer = Map::new();
    let mut set = |key: &str, value: Value| issuer.insert(key.to_owned(), value);
    set("name", json!(text("issuer")));
    set("url", json!(text("url")));
    set("audience", json!(text("audience").map_or("", String::as_str)));
    set("claims", json!(claims));
    set("roles", json!(roles));
    // Older releases reject these fields, so they are sent only when used.
    if flags.get_flag("login") {
        set("isForLogin", json!(true));
    }
    if let Some(scopes) = flags.get_many::<String>("scope") {
        set("scopes", json!(scopes.collect::<Vec<_>>()));
    }
    if let Some(parameters) = flags.get_many::<(String, String)>("auth-param") {
        set("authParams", json!(parameters.collect::<Vec<_>>()));
    }
    issuer.into()
}

pub(in crate::cli) fn task(
    noun: &str,
    flags: &ArgMatches,
    environment: impl Fn(&str) -> Option<String>,
) -> AccessTask {
    let connection = connect_options(flags, environment);
    let is_json = flags.get_flag("json");
    // clap has checked that there is a subcommand.
    let (verb, flags) = flags.subcommand().unwrap_or(("list", flags));
    if (noun, verb) == ("role", "add") && !flags.contains_id("resource") {
        return AccessTask::CreateRole {
            connect_options: connection,
            is_json,
            role: text(flags, "role"),
        };
    }
    let change = match (noun, verb) {
        ("user", "grant-role") => role_change("bind", flags),
        ("user", "revoke-role") => role_change("unbind", flags),
        ("user", _) => user_change(verb, flags),
        ("role", _) => role_change(verb, flags),
        _ => other_change(noun, verb, flags),
    };
    if let Some(change) = change {
        return AccessTask::Change { connect_options: connection, is_json, change };
    }
    let (shown, key) = match (noun, verb) {
        ("user", _) => (AccessListing::Users, "user"),
        ("role", _) => (AccessListing::Roles, "role"),
        ("token", _) => (AccessListing::Tokens, "id"),
        ("issuer", _) => (AccessListing::Issuers, "issuer"),
        (_, "refusals") => (AccessListing::Refusals, ""),
        _ => (AccessListing::Status, ""),
    };
    AccessTask::Show {
        connect_options: connection,
        is_json,
        shown,
        only: (verb == "get").then(|| text(flags, key)),
    }
}

/// Returns the value of an argument, or an empty string if the command does not have it.
fn text(flags: &ArgMatches, key: &str) -> String {
    flags.try_get_one::<String>(key).ok().flatten().cloned().unwrap_or_default()
}

fn not_found(noun: &str, name: &str) -> String {
    format!("{noun} {name:?} not found: see `quorate {noun} list`")
}

fn user_change(verb: &str, flags: &ArgMatches) -> Option<AccessChangeRequest> {
    let name = text(flags, "user");
    let (body, action) = match verb {
        "add" => {
            (json!({"addUser": {"name": name, "isAdmin": flags.get_flag("admin")}}), "created")
        }
        "password" => {
            let overlap = flags.get_one::<Duration>("overlap").map_or(0, Duration::as_secs);
            let body = json!({"setPassword": {"name": name, "overlapSeconds": overlap}});
            (body, "changed the password of")
        }
        "disable" => (json!({"setDisabled": {"name": name, "isDisabled": true}}), "disabled"),
        "enable" => (json!({"setDisabled": {"name": name, "isDisabled": false}}), "enabled"),
        "remove" => (json!({"removeUser": {"name": name}}), "deleted"),
        _ => return None,
    };
    let password = matches!(verb, "add" | "password").then(|| {
        match flags.get_one::<String>("password_file") {
            Some(file) => Password::OfFile(file.into()),
            None if flags.get_flag("generate") => Password::Generated,
            None => Password::Asked,
        }
    });
    let success = format!("{action} user {name:?}");
    Some(AccessChangeRequest { body, password, success, not_found: not_found("user", &name) })
}

fn role_change(verb: &str, flags: &ArgMatches) -> Option<AccessChangeRequest> {
    let [role, user, resource, action] =
        ["role", "user", "resource", "action"].map(|key| text(flags, key));
    let permission = json!({"role": role, "resource": resource, "action": action});
    let binding = json!({"role": role, "name": user});
    let (body, success) = match verb {
        "add" | "grant" => (
            json!({"grant": permission}),
            format!("granted {action} on {resource} to role {role:?}"),
        ),
        "revoke" => (
            json!({"revoke": permission}),
            format!("revoked {action} on {resource} from role {role:?}"),
        ),
        "bind" => (json!({"bind": binding}), format!("assigned role {role:?} to user {user:?}")),
        "unbind" => {
            (json!({"unbind": binding}), format!("removed role {role:?} from user {user:?}"))
        }
        "remove" => (json!({"unbind": {"role": role}}), format!("deleted role {role:?}")),
        _ => return None,
    };
    let not_found = match verb {
        "revoke" => format!(
            "permission {action} on {resource} not found in role {role:?}: see `quorate role list`"
        ),
        "unbind" => format!("role {role:?} not found on user {user:?}: see `quorate user list`"),
        _ => not_found("role", &role),
    };
    Some(AccessChangeRequest { body, password: None, success, not_found })
}

/// Returns the change that a `token`, `issuer` or `auth` command requests, if any.
fn other_change(noun: &str, verb: &str, flags: &ArgMatches) -> Option<AccessChangeRequest> {
    let name = text(flags, if noun == "token" { "id" } else { "issuer" });
    let (body, success) = match (noun, verb) {
        ("token", "add") => {
            let roles: Option<Vec<&String>> = flags.get_many("role").map(Iterator::collect);
            let lifetime = flags.get_one("expires").copied().unwrap_or(DEFAULT_TOKEN_LIFETIME);
            let token =
                json!({"name": text(flags, "user"), "roles": roles, "seconds": lifetime.as_secs()});
            (json!({"addToken": token}), "created a token".to_owned())
        }
        ("token", "revoke") => {
            (json!({"revokeToken": {"id": name}}), format!("revoked token {name:?}"))
        }
        ("issuer", "add") => {
            (json!({"addIssuer": issuer(flags)}), format!("saved issuer {name:?}"))
        }
        ("issuer", "remove") => {
            (json!({"removeIssuer": {"name": name}}), format!("deleted issuer {name:?}"))
        }
        ("auth", "rotate-keys") => {
            (json!("rotateKeys"), "rotated the token signing key".to_owned())
        }
        ("auth", mode @ ("off" | "observe" | "enforce")) => {
            let anyway = mode == "enforce" && flags.get_flag("anyway");
            let body = json!({"mode": {"mode": mode, "anyway": anyway}});
            (body, format!("set the access control mode to {mode}"))
        }
        _ => return None,
    };
    Some(AccessChangeRequest { body, password: None, success, not_found: not_found(noun, &name) })
}
