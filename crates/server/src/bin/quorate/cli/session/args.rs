//! Arguments of `quorate login`, `logout`, `whoami` and `version`.

use clap::Args;

use super::{SessionAction, SessionTask};
use crate::cli::connection_args::ClientFlags;

#[derive(Debug, Clone, Args)]
#[command(
    after_help = "The token is saved in ~/.config/quorate/logins.json and is sent only to the server \
        URL that you logged in to."
)]
pub(in crate::cli) struct LoginArgs {
    /// User name [default: --username, or a prompt]
    #[arg(conflicts_with = "username")]
    user: Option<String>,
    // A password is always read from standard input if that is not a terminal. Scripts pass this flag
    // to state their intent.
    /// Read the password from standard input
    #[arg(long)]
    password_stdin: bool,
}

#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct LogoutArgs {
    /// Delete the saved logins for all servers
    #[arg(long)]
    all: bool,
}

fn task(action: SessionAction, flags: &ClientFlags<'_>) -> SessionTask {
    SessionTask { connect_options: flags.connect_options(), is_json: flags.is_json, action }
}

impl LoginArgs {
    pub(in crate::cli) fn task(self, flags: &ClientFlags<'_>) -> SessionTask {
        let mut task = task(SessionAction::Login, flags);
        task.connect_options.username = self.user.or(task.connect_options.username);
        task
    }
}

impl LogoutArgs {
    pub(in crate::cli) fn task(self, flags: &ClientFlags<'_>) -> SessionTask {
        task(SessionAction::Logout { all: self.all }, flags)
    }
}

pub(in crate::cli) fn whoami((): (), flags: &ClientFlags<'_>) -> SessionTask {
    task(SessionAction::WhoAmI, flags)
}

pub(in crate::cli) fn version((): (), flags: &ClientFlags<'_>) -> SessionTask {
    let with_server = flags.connection.names_server();
    let connect_options =
        if with_server { flags.connect_options() } else { flags.explicit_connect_options() };
    SessionTask {
        connect_options,
        is_json: flags.is_json,
        action: SessionAction::Version { with_server },
    }
}
