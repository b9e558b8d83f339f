//! Arguments of `quorate login` and `logout`.

use clap::Args;

#[derive(Debug, Clone, Args)]
#[command(
    after_help = "The token is saved in ~/.config/quorate/logins.json and is sent only to the server \
        URL that you logged in to."
)]
pub(in crate::cli) struct LoginArgs {
    /// User name [default: --username, or a prompt]
    #[arg(conflicts_with = "username")]
    pub(super) user: Option<String>,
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
    pub(super) all: bool,
}
