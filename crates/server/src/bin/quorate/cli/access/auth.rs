//! `quorate auth`: shows and sets the access control mode.

use anyhow::Result;
use clap::Subcommand;
use quorate::api::native_types::access::AccessChange;
use quorate::auth::records::AuthMode;

use super::listing::{self, AccessListing};
use super::{ChangeMessages, apply};
use crate::cli::context::CommandContext;
use crate::cli::context::api_command::ApiCommand;

#[derive(Debug, Clone, Subcommand)]
pub(in crate::cli) enum AuthCommand {
    /// Show the access control mode
    #[command(aliases = ["get", "show"])]
    Status,
    /// Disable access control
    #[command(visible_alias = "disable")]
    Off,
    /// Allow all requests, but record those that enforce mode would deny
    Observe,
    /// Enforce access control, unless observe mode shows that clients would be denied
    #[command(visible_alias = "enable", alias = "on")]
    Enforce {
        /// Enforce even if clients may be locked out
        #[arg(long)]
        force: bool,
    },
    /// List the requests that were denied, or would be in enforce mode
    Denials,
    /// Rotate the token signing key; existing tokens stay valid
    RotateKeys,
}

impl ApiCommand for AuthCommand {
    type Output = String;

    async fn perform(self, ctx: &CommandContext) -> Result<String> {
        match self {
            Self::Status => listing::list(ctx, AccessListing::Status).await,
            Self::Off => set_mode(ctx, AuthMode::Off, false).await,
            Self::Observe => set_mode(ctx, AuthMode::Observe, false).await,
            Self::Enforce { force } => set_mode(ctx, AuthMode::Enforce, force).await,
            Self::Denials => listing::denials(ctx).await,
            Self::RotateKeys => {
                let success = "rotated the token signing key".to_owned();
                let messages = ChangeMessages { success, not_found: String::new() };
                apply(ctx, AccessChange::RotateKeys, messages).await
            }
        }
    }
}

async fn set_mode(ctx: &CommandContext, mode: AuthMode, is_forced: bool) -> Result<String> {
    let success = format!("set the access control mode to {}", mode.as_str());
    let messages = ChangeMessages { success, not_found: String::new() };
    apply(ctx, AccessChange::Mode { mode, anyway: is_forced }, messages).await
}
