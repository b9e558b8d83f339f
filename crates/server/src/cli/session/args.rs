//! Arguments of `quorate login`, `logout`, `whoami` and `version`.

use clap::{Arg, ArgMatches, Command};

use super::{SessionAction, SessionTask};
use crate::cli::args::switch;
use crate::cli::client::args::{connect_options, explicit_connect_options, server_flags};
use crate::cli::output::args::json_flag;

pub(in crate::cli) fn commands() -> [Command; 4] {
    [
        Command::new("login")
            .about("Log in with a password and save the token for later commands")
            .after_help(
                "The token is saved in ~/.config/quorate/logins.json and is sent only to the server \
                 URL that you logged in to.",
            )
            .arg(
                Arg::new("user")
                    .value_name("USER")
                    .conflicts_with("username")
                    .help("User name [default: --username, or a prompt]"),
            )
            .arg(password_stdin()),
        Command::new("logout")
            .about("Delete the saved login for a server")
            .arg(switch("all", "all", "Delete the saved logins for all servers")),
        Command::new("whoami").about("Show the current user and a summary of its permissions"),
        Command::new("version")
            .about("Print the CLI version, and with --server or --profile the server version"),
    ]
    .map(|command| command.arg(json_flag()).args(server_flags()))
}

/// Returns `--password-stdin`. Nothing reads it, because a password is always taken from standard
/// input if that is not a terminal; scripts pass it out of habit and to state their intent.
pub(in crate::cli) fn password_stdin() -> Arg {
    switch("password_stdin", "password-stdin", "Read the password from standard input")
}

pub(in crate::cli) fn task(
    name: &str,
    flags: &ArgMatches,
    environment: impl Fn(&str) -> Option<String>,
) -> SessionTask {
    let action = match name {
        "login" => SessionAction::Login,
        "logout" => SessionAction::Logout { all: flags.get_flag("all") },
        "whoami" => SessionAction::WhoAmI,
        _ => SessionAction::Version {
            with_server: flags.contains_id("server") || flags.contains_id("profile"),
        },
    };
    let is_offline = matches!(action, SessionAction::Version { with_server: false });
    let mut connection = if is_offline {
        explicit_connect_options(flags, environment)
    } else {
        connect_options(flags, environment)
    };
    if let Ok(Some(user)) = flags.try_get_one::<String>("user") {
        connection.username = Some(user.clone());
    }
    SessionTask { connect_options: connection, is_json: flags.get_flag("json"), action }
}
