//! `quorate user`, `role`, `token`, `issuer` and `auth` on the command line.

use std::time::Duration;

use clap::{Arg, ArgAction, ArgMatches, Command};
use serde_json::{Map, Value, json};

use super::arguments::switch;
use super::cluster::{reach, server_flags};
use crate::administer::access::{AccessListing, AccessTask, Password};
use crate::config::duration;
use crate::text::pairs::encoded;

fn argument(key: &'static str, name: &'static str, help: &'static str) -> Arg {
    Arg::new(key).value_name(name).required(true).help(help)
}

fn user() -> Arg {
    argument("user", "USER", "Its name")
}

fn role() -> Arg {
    argument("role", "ROLE", "The role")
}

fn passwords(command: Command) -> Command {
    let generate = switch(
        "generate",
        "generate",
        "Make an API token, which is shown once and is the password: the best for machines",
    );
    let file = Arg::new("password_file")
        .long("password-file")
        .value_name("FILE")
        .conflicts_with("generate")
        .help("File with the password; without it you are asked");
    command.arg(generate).arg(file)
}

fn permission(command: Command) -> Command {
    command
        .arg(role())
        .arg(argument(
            "resource",
            "RESOURCE",
            "NAMESPACE:GROUP:config/NAME, with naming or lock for config and * for any characters; \
             or cluster/AREA",
        ))
        .arg(argument("action", "ACTIONS", "r, w and a: read, write, administer"))
}

fn group(name: &'static str, about: &'static str) -> Command {
    Command::new(name)
        .about(about)
        .subcommand_required(true)
        .arg_required_else_help(true)
        .args(server_flags())
        .arg(switch("json", "json", "JSON instead of a table").global(true))
}

/// `quorate audit`
pub(super) fn audit() -> Command {
    let text = |key: &'static str, name: &'static str, help: &'static str| {
        Arg::new(key).long(key).value_name(name).help(help)
    };
    Command::new("audit")
        .about("Shows who did what, at all nodes")
        .args(server_flags())
        .arg(switch("json", "json", "JSON instead of a table").global(true))
        .arg(text("since", "DURATION", "How far back [default: 24h]").value_parser(duration))
        .arg(text("user", "USER", "What this one did"))
        .arg(switch("refused", "refused", "What was refused, or will be when rights count"))
        .subcommand(
            Command::new("verify").about("Exits 1 when something of it was changed or taken out"),
        )
}

pub(super) fn audit_task(
    flags: &ArgMatches,
    environment: impl Fn(&str) -> Option<String>,
) -> AccessTask {
    let (reach, is_json) = (reach(flags, environment), flags.get_flag("json"));
    if flags.subcommand().is_some() {
        return AccessTask::CheckAudit { reach, is_json };
    }
    let since = flags.get_one::<Duration>("since").map_or(24 * 60 * 60, Duration::as_secs);
    let user = flags.get_one::<String>("user").map(|user| format!("&user={}", encoded(user)));
    let refused = if flags.get_flag("refused") { "&refused=true" } else { "" };
    let query = format!("since={since}s{}{refused}", user.unwrap_or_default());
    AccessTask::Audit { reach, is_json, query }
}

pub(super) fn commands() -> [Command; 5] {
    let sub = |name: &'static str, about: &'static str| Command::new(name).about(about);
    let users = group("user", "Shows and changes who can log in")
        .subcommand(sub("list", "Shows the users").visible_alias("ls"))
        .subcommand(passwords(sub("add", "Makes a user").arg(user()).arg(switch(
            "admin",
            "admin",
            "It may do anything",
        ))))
        .subcommand(passwords(
            sub("password", "Gives a user another password").arg(user()).arg(
                Arg::new("overlap")
                    .long("overlap")
                    .value_name("DURATION")
                    .value_parser(duration)
                    .help("How long the old one counts on [default: 0s]"),
            ),
        ))
        .subcommand(sub("disable", "Keeps a user out").arg(user()))
        .subcommand(sub("enable", "Lets it in again").arg(user()))
        .subcommand(sub("remove", "Removes a user and its tokens").visible_alias("rm").arg(user()));
    let roles = group("role", "Shows and changes what users may do")
        .subcommand(sub("list", "Shows the roles").visible_alias("ls"))
        .subcommand(permission(sub("grant", "Lets those who have a role do something")))
        .subcommand(permission(sub("revoke", "Takes that back")))
        .subcommand(sub("bind", "Gives a role to a user").arg(role()).arg(user()))
        .subcommand(sub("unbind", "Takes it back").arg(role()).arg(user()))
        .subcommand(sub("remove", "Removes a role").visible_alias("rm").arg(role()));
    let tokens = group("token", "Shows and changes tokens for machines")
        .subcommand(sub("list", "Shows them").visible_alias("ls"))
        .subcommand(
            sub("add", "Makes one, which is shown once")
                .arg(user())
                .arg(
                    Arg::new("role")
                        .long("role")
                        .value_name("ROLE")
                        .action(ArgAction::Append)
                        .help("Some of the user's roles [default: all that it may]"),
                )
                .arg(
                    Arg::new("expires")
                        .long("expires")
                        .value_name("DURATION")
                        .value_parser(duration)
                        .help("How long it counts, up to 8784h [default: 2160h]"),
                ),
        )
        .subcommand(sub("revoke", "Ends one").arg(argument("id", "ID", "Its id")));
    let modes =
        group("auth", "Shows and changes whether rights count")
            .subcommand(sub("status", "Shows it"))
            .subcommand(sub("off", "Lets everybody do anything"))
            .subcommand(sub("observe", "The same, and notes who would be refused"))
            .subcommand(
                sub("enforce", "Lets rights count; not while somebody would be cut off")
                    .arg(switch("anyway", "anyway", "Although somebody will be")),
            )
            .subcommand(sub("refusals", "Shows who was or would be refused, at all nodes"))
            .subcommand(sub("rotate-keys", "Signs tokens with another key; the old ones count on"));
    [users, roles, tokens, issuers(), modes]
}

fn issuers() -> Command {
    let name = || argument("issuer", "NAME", "What it is called here");
    let option = |key: &'static str, value: &'static str, help: &'static str| {
        Arg::new(key).long(key).value_name(value).required(true).help(help)
    };
    let sub = |name: &'static str, about: &'static str| Command::new(name).about(about);
    group("issuer", "Shows and changes whose tokens are taken beside the cluster's own")
        .subcommand(sub("list", "Shows them").visible_alias("ls"))
        .subcommand(
            sub("add", "Takes tokens that an issuer of OpenID Connect has signed")
                .arg(name())
                .arg(option(
                    "url",
                    "URL",
                    "Where it is: the claim iss of its tokens; or ldap: the directory of ldap_url",
                ))
                .arg(
                    option("audience", "TEXT", "For whom tokens must be made: their claim aud")
                        .required(false),
                )
                .arg(
                    option(
                        "claim",
                        "NAME=PATTERN",
                        "What a token must say, with * for any characters",
                    )
                    .action(ArgAction::Append)
                    .value_parser(claim),
                )
                .arg(
                    option("role", "ROLE", "What whoever has such a token may do")
                        .action(ArgAction::Append),
                )
                .arg(switch(
                    "login",
                    "login",
                    "People log in there by browser, too: the console is its client TEXT",
                ))
                .arg(
                    option(
                        "scope",
                        "SCOPE",
                        "What else it is asked for when they do, such as offline_access",
                    )
                    .required(false)
                    .requires("login")
                    .action(ArgAction::Append),
                )
                .arg(
                    option(
                        "auth-param",
                        "NAME=VALUE",
                        "Extra parameter of the authorization request, such as access_type=offline",
                    )
                    .required(false)
                    .requires("login")
                    .action(ArgAction::Append)
                    .value_parser(auth_param),
                ),
        )
        .subcommand(sub("remove", "Takes its tokens no longer").visible_alias("rm").arg(name()))
}

fn claim(text: &str) -> Result<(String, String), String> {
    let parts =
        text.split_once('=').filter(|(name, pattern)| !name.is_empty() && !pattern.is_empty());
    let (name, pattern) = parts.ok_or("write NAME=PATTERN")?;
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
    let mut say = |key: &str, value: Value| issuer.insert(key.to_owned(), value);
    say("name", json!(text("issuer")));
    say("url", json!(text("url")));
    say("audience", json!(text("audience").map_or("", String::as_str)));
    say("claims", json!(claims));
    say("roles", json!(roles));
    // Nodes of an earlier release do not know it.
    if flags.get_flag("login") {
        say("isForLogin", json!(true));
    }
    if let Some(scopes) = flags.get_many::<String>("scope") {
        say("scopes", json!(scopes.collect::<Vec<_>>()));
    }
    if let Some(parameters) = flags.get_many::<(String, String)>("auth-param") {
        say("authParams", json!(parameters.collect::<Vec<_>>()));
    }
    issuer.into()
}

pub(super) fn task(
    group: &str,
    flags: &ArgMatches,
    environment: impl Fn(&str) -> Option<String>,
) -> AccessTask {
    let reach = reach(flags, environment);
    let is_json = flags.get_flag("json");
    // clap has checked that one of them is there, with what it needs.
    let (name, flags) = flags.subcommand().unwrap_or(("list", flags));
    let text = |key: &str| flags.get_one::<String>(key).cloned().unwrap_or_default();
    let seconds = |key: &str, default: Duration| {
        flags.get_one::<Duration>(key).copied().unwrap_or(default).as_secs()
    };
    let password = || match flags.get_one::<String>("password_file") {
        Some(file) => Password::OfFile(file.into()),
        None if flags.get_flag("generate") => Password::Generated,
        None => Password::Asked,
    };
    let permission =
        || json!({"role": text("role"), "resource": text("resource"), "action": text("action")});
    let (change, password): (Value, Option<Password>) = match (group, name) {
        ("user", "add") => {
            let user = json!({"name": text("user"), "isAdmin": flags.get_flag("admin")});
            (json!({"addUser": user}), Some(password()))
        }
        ("user", "password") => {
            let overlap = seconds("overlap", Duration::ZERO);
            let wanted = json!({"name": text("user"), "overlapSeconds": overlap});
            (json!({"setPassword": wanted}), Some(password()))
        }
        ("user", "disable" | "enable") => {
            let wanted = json!({"name": text("user"), "isDisabled": name == "disable"});
            (json!({"setDisabled": wanted}), None)
        }
        ("user", "remove") => (json!({"removeUser": {"name": text("user")}}), None),
        ("role", "grant") => (json!({"grant": permission()}), None),
        ("role", "revoke") => (json!({"revoke": permission()}), None),
        ("role", "bind") => (json!({"bind": {"role": text("role"), "name": text("user")}}), None),
        ("role", "unbind") => {
            (json!({"unbind": {"role": text("role"), "name": text("user")}}), None)
        }
        ("role", "remove") => (json!({"unbind": {"role": text("role")}}), None),
        ("token", "add") => {
            let roles: Option<Vec<String>> =
                flags.get_many("role").map(|roles| roles.cloned().collect());
            let seconds = seconds("expires", Duration::from_hours(90 * 24));
            let wanted = json!({"name": text("user"), "roles": roles, "seconds": seconds});
            (json!({"addToken": wanted}), None)
        }
        ("token", "revoke") => (json!({"revokeToken": {"id": text("id")}}), None),
        ("issuer", "add") => (json!({"addIssuer": issuer(flags)}), None),
        ("issuer", "remove") => (json!({"removeIssuer": {"name": text("issuer")}}), None),
        ("auth", "rotate-keys") => (json!("rotateKeys"), None),
        ("auth", mode @ ("off" | "observe" | "enforce")) => {
            let is_anyway = mode == "enforce" && flags.get_flag("anyway");
            (json!({"mode": {"mode": mode, "anyway": is_anyway}}), None)
        }
        (group, name) => {
            let shown = match (group, name) {
                ("user", _) => AccessListing::Users,
                ("role", _) => AccessListing::Roles,
                ("token", _) => AccessListing::Tokens,
                ("issuer", _) => AccessListing::Issuers,
                (_, "refusals") => AccessListing::Refusals,
                _ => AccessListing::Status,
            };
            return AccessTask::Show { reach, is_json, shown };
        }
    };
    AccessTask::Change { reach, is_json, change, password }
}
