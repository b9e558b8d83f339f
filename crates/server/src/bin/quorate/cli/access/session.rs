//! `quorate login`, `logout`, `whoami` and `version`.

pub(in crate::cli) mod args;

use std::collections::BTreeMap;
use std::io::{IsTerminal as _, Write as _};
use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context as _, bail};
use quorate::codec::date::iso8601;
use quorate::platform::clock;
use serde_json::json;

use self::args::{LoginArgs, LogoutArgs};
use crate::cli::args::connection::ClientFlags;
use crate::cli::operations::cluster::status;
use crate::client::denial::CredentialKind;
use crate::client::endpoints::ServerEndpoints;
use crate::client::identity::Identity;
use crate::client::saved_logins::{self, SavedLogin};
use crate::client::{ApiClient, ConnectOptions};
use crate::terminal::exit_code::run_command;
use crate::terminal::output::{escape_control_chars, print_error, row, table, yes_or_no};

impl LoginArgs {
    pub(in crate::cli) fn run(self, flags: &ClientFlags<'_>) -> ExitCode {
        run_command(log_in(self, flags))
    }
}

impl LogoutArgs {
    pub(in crate::cli) fn run(self, flags: &ClientFlags<'_>) -> ExitCode {
        run_command(async { log_out(self.all, flags) })
    }
}

fn logins_file(connect_options: &ConnectOptions) -> anyhow::Result<&Path> {
    let file = connect_options.logins_file.as_deref();
    file.context("cannot locate the saved logins: set HOME or XDG_CONFIG_HOME")
}

async fn log_in(args: LoginArgs, flags: &ClientFlags<'_>) -> anyhow::Result<String> {
    let connect_options = flags.connect_options();
    let file = logins_file(&connect_options)?;
    let servers = ServerEndpoints::parse(&connect_options.server)?.urls();
    let urls = servers.join(",");
    let user =
        args.user.or_else(|| connect_options.username.clone()).map_or_else(prompt_user, Ok)?;
    let as_user = ConnectOptions { username: Some(user.clone()), ..connect_options.clone() };
    let server = ApiClient::open(&as_user)?;
    let Some(issued) = server.request_token().await? else {
        bail!(
            "login failed for user {user:?}: incorrect user name or password. {urls} does not \
             enforce access control, so commands work without a login"
        );
    };
    let login = SavedLogin { servers, user: user.clone(), token: issued.access_token };
    saved_logins::save(file, login)?;
    if connect_options.token.is_some() || connect_options.token_file.is_some() {
        print_error(
            "warning: a token from a flag, the environment or the profile takes precedence over \
             this login",
        );
    }
    let expires_ms = clock::unix_ms().saturating_add(issued.token_ttl.saturating_mul(1000));
    if flags.is_json {
        let result = json!({"server": urls, "user": user, "expiresMs": expires_ms});
        return Ok(format!("{result:#}\n"));
    }
    Ok(format!("logged in to {urls} as {user:?} until {}\n", iso8601(expires_ms)))
}

fn log_out(all: bool, flags: &ClientFlags<'_>) -> anyhow::Result<String> {
    let connect_options = flags.connect_options();
    let servers = ServerEndpoints::parse(&connect_options.server)?.urls();
    let deleted = saved_logins::delete(logins_file(&connect_options)?, |login| {
        all || login.overlaps(&servers)
    })?;
    let deleted: Vec<_> = deleted.iter().map(|login| login.servers.join(",")).collect();
    Ok(if flags.is_json {
        format!("{:#}\n", json!({"loggedOut": deleted}))
    } else if !deleted.is_empty() {
        deleted
            .iter()
            .map(|server| format!("logged out of {}\n", escape_control_chars(server)))
            .collect()
    } else if all {
        "not logged in to any server\n".to_owned()
    } else {
        format!("not logged in to {}\n", servers.join(","))
    })
}

pub(in crate::cli) async fn whoami(flags: &ClientFlags<'_>) -> anyhow::Result<String> {
    let connect_options = flags.connect_options();
    let server = ApiClient::open(&connect_options)?;
    let identity = Identity::fetch(&server).await?;
    if flags.is_json {
        return Ok(serde_json::to_string_pretty(&identity)? + "\n");
    }
    let permitted = |actions: &BTreeMap<String, String>| {
        let actions = actions.iter().filter(|(_, letters)| !letters.is_empty());
        let list: Vec<_> = actions.map(|(name, letters)| format!("{name} ({letters})")).collect();
        if list.is_empty() { "-".to_owned() } else { list.join(", ") }
    };
    let credential = match server.credential() {
        CredentialKind::None => "none",
        CredentialKind::Password(_) => "password",
        CredentialKind::SavedLogin(_) => "saved login",
        CredentialKind::Token => "token",
        CredentialKind::OperatorKey(_) => "operator key",
        CredentialKind::ClusterSecret => "cluster secret",
    };
    Ok(table(&[
        row(["user", if identity.user.is_empty() { "anonymous" } else { &identity.user }]),
        row(["server", &ServerEndpoints::parse(&connect_options.server)?.urls().join(",")]),
        row(["credential", credential]),
        row(["access control", &identity.mode]),
        row(["administrator", yes_or_no(identity.is_admin)]),
        row(["namespaces", &permitted(&identity.namespaces)]),
        row(["cluster areas", &permitted(&identity.areas)]),
    ]))
}

pub(in crate::cli) async fn version(flags: &ClientFlags<'_>) -> anyhow::Result<String> {
    const CLIENT: &str = env!("CARGO_PKG_VERSION");
    let mut server_version = None;
    if flags.connection.names_server() {
        let server = ApiClient::open(&flags.connect_options())?;
        server_version = Some(escape_control_chars(&status(&server).await?.release));
    }
    Ok(match server_version {
        _ if flags.is_json => {
            format!("{:#}\n", json!({"client": CLIENT, "server": server_version}))
        }
        Some(version) => format!("quorate {CLIENT}\nserver {version}\n"),
        None => format!("quorate {CLIENT}\n"),
    })
}

fn prompt_user() -> anyhow::Result<String> {
    if !std::io::stdin().is_terminal() {
        bail!("no user name was given: run `quorate login USER`");
    }
    write!(std::io::stderr(), "User name: ")?;
    let mut line = String::new();
    std::io::stdin().read_line(&mut line).context("cannot read the user name")?;
    Ok(line.trim().to_owned())
}
