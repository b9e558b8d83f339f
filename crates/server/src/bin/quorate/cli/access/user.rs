//! `quorate user`: manages users and their passwords.

use std::time::Duration;

use anyhow::{Result, bail};
use clap::{Args, Subcommand};
use quorate::api::native_types::access::AccessChange;
use quorate::codec::form::encoded;
use quorate::settings::duration;
use serde_json::json;

use super::listing::{self, AccessListing, not_found};
use super::revocation;
use super::role::RoleCommand;
use super::{ChangeMessages, apply};
use crate::cli::context::CommandContext;
use crate::cli::context::api_command::ApiCommand;
use crate::client::identity::Identity;
use crate::client::response::check_response;
use crate::terminal::output::{escape_control_chars, print_error};
use crate::terminal::password;

#[derive(Debug, Clone, Subcommand)]
pub(in crate::cli) enum UserCommand {
    /// List users
    #[command(visible_alias = "ls")]
    List,
    /// Show a user
    #[command(visible_alias = "show")]
    Get {
        /// User name
        user: String,
    },
    /// Create a user
    #[command(visible_alias = "create")]
    Add {
        /// User name
        user: String,
        /// Make the user an administrator, with all permissions
        #[arg(long)]
        admin: bool,
        #[command(flatten)]
        password: PasswordFlags,
    },
    /// Change a user's password
    #[command(alias = "passwd")]
    Password {
        /// User name
        user: String,
        /// Time for which the previous password stays valid; omit it for a leaked password [default: 0s]
        #[arg(long, value_name = "DURATION", value_parser = duration)]
        overlap: Option<Duration>,
        #[command(flatten)]
        password: PasswordFlags,
        #[command(flatten)]
        confirmation: ConfirmationFlag,
    },
    /// Block a user from logging in and from using its tokens
    Disable {
        /// User name
        user: String,
        #[command(flatten)]
        confirmation: ConfirmationFlag,
    },
    /// Enable a disabled user
    Enable {
        /// User name
        user: String,
    },
    /// Delete a user and its API tokens
    #[command(visible_aliases = ["rm", "delete"])]
    Remove {
        /// User name
        user: String,
        #[command(flatten)]
        confirmation: ConfirmationFlag,
    },
    /// Assign a role to a user; same as `role bind`
    GrantRole {
        /// User name
        user: String,
        /// Role name
        role: String,
    },
    /// Remove a role from a user; same as `role unbind`
    RevokeRole {
        /// User name
        user: String,
        /// Role name
        role: String,
    },
}

/// The flag of the commands that revoke a user's credentials.
#[derive(Debug, Clone, Copy, Args)]
pub(in crate::cli) struct ConfirmationFlag {
    /// Skip the confirmation prompt, which appears if the change affects connected clients or pending rollouts
    #[arg(short, long)]
    yes: bool,
}

/// The flags that select the source of a new password.
#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct PasswordFlags {
    /// Generate an API token as the password and print it once
    #[arg(long)]
    generate: bool,
    /// File that contains the password [default: prompt for it]
    #[arg(long, value_name = "FILE", conflicts_with = "generate")]
    password_file: Option<String>,
    // The prompt reads standard input anyway. Scripts pass this flag to state their intent.
    /// Read the password from standard input
    #[arg(long, conflicts_with_all = ["generate", "password_file"])]
    password_stdin: bool,
}

impl PasswordFlags {
    /// Reads the new password. Returns `None` if the server is to generate one.
    fn read(&self) -> Result<Option<String>> {
        match &self.password_file {
            Some(file) => password::read_file(file.as_ref()).map(Some),
            None if self.generate => Ok(None),
            None => password::prompt_new().map(Some),
        }
    }
}

impl ApiCommand for UserCommand {
    type Output = String;

    async fn perform(self, ctx: &CommandContext) -> Result<String> {
        match self {
            Self::List => listing::list(ctx, AccessListing::Users).await,
            Self::Get { user } => listing::get(ctx, AccessListing::Users, &user).await,
            Self::Add { user, admin, password } => {
                let messages = user_messages("created", &user);
                let password = password.read()?;
                let body = AccessChange::AddUser { name: user, password, is_admin: admin };
                apply(ctx, body, messages).await
            }
            Self::Password { user, overlap, password, confirmation } => {
                let messages = user_messages("changed the password of", &user);
                let overlap_seconds = overlap.unwrap_or_default().as_secs();
                if is_self_service(ctx, &user).await {
                    change_own_password(ctx, &user, &password, overlap_seconds).await?;
                    let text = format!("{}\n", escape_control_chars(&messages.success));
                    return Ok(ctx.format_result(&json!({"done": true, "secret": null}), text));
                }
                let password = password.read()?;
                let body =
                    AccessChange::SetPassword { name: user.clone(), password, overlap_seconds };
                if overlap_seconds == 0 {
                    revocation::confirm(&ctx.server, &user, &body, confirmation.yes).await?;
                }
                apply(ctx, body, messages).await
            }
            Self::Disable { user, confirmation } => {
                let messages = user_messages("disabled", &user);
                let body = AccessChange::SetDisabled { name: user.clone(), is_disabled: true };
                revocation::confirm(&ctx.server, &user, &body, confirmation.yes).await?;
                apply(ctx, body, messages).await
            }
            Self::Enable { user } => {
                let messages = user_messages("enabled", &user);
                let body = AccessChange::SetDisabled { name: user, is_disabled: false };
                apply(ctx, body, messages).await
            }
            Self::Remove { user, confirmation } => {
                let messages = user_messages("deleted", &user);
                let body = AccessChange::RemoveUser { name: user.clone() };
                revocation::confirm(&ctx.server, &user, &body, confirmation.yes).await?;
                apply(ctx, body, messages).await
            }
            Self::GrantRole { user, role } => RoleCommand::Bind { role, user }.perform(ctx).await,
            Self::RevokeRole { user, role } => {
                RoleCommand::Unbind { role, user }.perform(ctx).await
            }
        }
    }
}

/// Returns whether the caller is `user`, and lacks the administrator's access to the native route.
async fn is_self_service(ctx: &CommandContext, user: &str) -> bool {
    // After an error, the change fails in the same way, and reports it.
    let caller = Identity::fetch(&ctx.server).await;
    caller.is_ok_and(|it| it.mode == "enforce" && !it.is_admin && it.user == user)
}

/// Changes the caller's password on the Nacos route, which needs no administrator.
async fn change_own_password(
    ctx: &CommandContext,
    user: &str,
    flags: &PasswordFlags,
    overlap_seconds: u64,
) -> Result<()> {
    if overlap_seconds > 0 {
        bail!("--overlap needs an administrator; omit it to replace your password at once");
    }
    let Some(password) = flags.read()? else {
        bail!("--generate needs an administrator; omit it to type your new password");
    };
    let form = format!("username={}&newPassword={}", encoded(user), encoded(&password));
    check_response(&ctx.server.put_form("/v3/auth/user", form).await?)?;
    print_error("note: your earlier logins have ended; run `quorate login` with the new password");
    Ok(())
}

fn user_messages(verb: &str, user: &str) -> ChangeMessages {
    ChangeMessages { success: format!("{verb} user {user:?}"), not_found: not_found("user", user) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generate_flag_reads_no_password() {
        let flags = PasswordFlags { generate: true, password_file: None, password_stdin: false };
        assert_eq!(flags.read().unwrap(), None);
    }
}
