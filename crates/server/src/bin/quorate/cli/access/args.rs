//! `quorate auth`, `user` and `role`.

pub(in crate::cli) mod tokens_and_issuers;

use std::time::Duration;

use anyhow::Result;
use clap::{Args, Subcommand};
use quorate::api::native_types::access::AccessChange;
use quorate::auth::records::AuthMode;
use quorate::settings::duration;

use super::listing::{self, AccessListing, not_found};
use super::revocation::{self, Revoked};
use super::{ChangeMessages, apply, create_role};
use crate::cli::context::CommandContext;
use crate::cli::context::api_command::ApiCommand;
use crate::terminal::password;

const RESOURCE_HELP: &str = "NAMESPACE:GROUP:TYPE/NAME, where TYPE is config, naming, lock or ai and * is \
    a wildcard; or cluster/AREA";
const ACTIONS_HELP: &str =
    "Any of r (read), w (write), a (administer), v (review) and m (masked read), such as rw";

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
        #[arg(long, alias = "anyway")]
        force: bool,
    },
    /// List the requests that were denied, or would be in enforce mode
    #[command(alias = "refusals")]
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
    /// Skip the confirmation prompt, which appears if the user has connected clients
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
                let password = password.read()?;
                let overlap_seconds = overlap.unwrap_or_default().as_secs();
                if overlap_seconds == 0 {
                    revocation::confirm(&ctx.server, &user, Revoked::Password, confirmation.yes)
                        .await?;
                }
                let body = AccessChange::SetPassword { name: user, password, overlap_seconds };
                apply(ctx, body, messages).await
            }
            Self::Disable { user, confirmation } => {
                let messages = user_messages("disabled", &user);
                revocation::confirm(&ctx.server, &user, Revoked::All, confirmation.yes).await?;
                let body = AccessChange::SetDisabled { name: user, is_disabled: true };
                apply(ctx, body, messages).await
            }
            Self::Enable { user } => {
                let messages = user_messages("enabled", &user);
                let body = AccessChange::SetDisabled { name: user, is_disabled: false };
                apply(ctx, body, messages).await
            }
            Self::Remove { user, confirmation } => {
                let messages = user_messages("deleted", &user);
                revocation::confirm(&ctx.server, &user, Revoked::All, confirmation.yes).await?;
                let body = AccessChange::RemoveUser { name: user };
                apply(ctx, body, messages).await
            }
            Self::GrantRole { user, role } => RoleCommand::Bind { role, user }.perform(ctx).await,
            Self::RevokeRole { user, role } => {
                RoleCommand::Unbind { role, user }.perform(ctx).await
            }
        }
    }
}

fn user_messages(verb: &str, user: &str) -> ChangeMessages {
    ChangeMessages { success: format!("{verb} user {user:?}"), not_found: not_found("user", user) }
}

#[derive(Debug, Clone, Subcommand)]
pub(in crate::cli) enum RoleCommand {
    /// List roles and their permissions
    #[command(visible_alias = "ls")]
    List,
    /// Show the permissions of a role
    #[command(visible_alias = "show")]
    Get {
        /// Role name
        role: String,
    },
    /// Create a role; with a permission, same as `role grant`
    #[command(visible_alias = "create")]
    Add {
        /// Role name
        role: String,
        #[arg(help = RESOURCE_HELP, requires = "action")]
        resource: Option<String>,
        #[arg(help = ACTIONS_HELP, value_name = "ACTIONS")]
        action: Option<String>,
    },
    /// Grant a permission to a role, creating the role if necessary
    Grant(PermissionArgs),
    /// Revoke actions on a resource from a role
    Revoke(PermissionArgs),
    /// Assign a role to a user
    Bind {
        /// Role name
        role: String,
        /// User name
        user: String,
    },
    /// Remove a role from a user
    Unbind {
        /// Role name
        role: String,
        /// User name
        user: String,
    },
    /// Delete a role and remove it from all users
    #[command(visible_aliases = ["rm", "delete"])]
    Remove {
        /// Role name
        role: String,
    },
}

#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct PermissionArgs {
    /// Role name
    role: String,
    #[arg(help = RESOURCE_HELP)]
    resource: String,
    #[arg(help = ACTIONS_HELP, value_name = "ACTIONS")]
    action: String,
}

impl ApiCommand for RoleCommand {
    type Output = String;

    async fn perform(self, ctx: &CommandContext) -> Result<String> {
        match self {
            Self::List => listing::list(ctx, AccessListing::Roles).await,
            Self::Get { role } => listing::get(ctx, AccessListing::Roles, &role).await,
            Self::Add { role, resource: Some(resource), action: Some(action) }
            | Self::Grant(PermissionArgs { role, resource, action }) => {
                let messages = ChangeMessages {
                    success: format!("granted {action} on {resource} to role {role:?}"),
                    not_found: not_found("role", &role),
                };
                apply(ctx, AccessChange::Grant { role, resource, action }, messages).await
            }
            Self::Add { role, .. } => create_role(ctx, &role).await,
            Self::Revoke(PermissionArgs { role, resource, action }) => {
                let messages = ChangeMessages {
                    success: format!("revoked {action} on {resource} from role {role:?}"),
                    not_found: format!(
                        "permission {action} on {resource} not found in role {role:?}: see \
                         `quorate role list`"
                    ),
                };
                apply(ctx, AccessChange::Revoke { role, resource, action }, messages).await
            }
            Self::Bind { role, user } => {
                let messages = ChangeMessages {
                    success: format!("assigned role {role:?} to user {user:?}"),
                    not_found: not_found("role", &role),
                };
                apply(ctx, AccessChange::Bind { role, name: user }, messages).await
            }
            Self::Unbind { role, user } => {
                let messages = ChangeMessages {
                    success: format!("removed role {role:?} from user {user:?}"),
                    not_found: format!(
                        "role {role:?} not found on user {user:?}: see `quorate user list`"
                    ),
                };
                apply(ctx, AccessChange::Unbind { role, name: Some(user) }, messages).await
            }
            Self::Remove { role } => {
                let messages = ChangeMessages {
                    success: format!("deleted role {role:?}"),
                    not_found: not_found("role", &role),
                };
                apply(ctx, AccessChange::Unbind { role, name: None }, messages).await
            }
        }
    }
}
