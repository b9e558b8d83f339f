//! `quorate role`: manages roles, their permissions and their users.

use anyhow::Result;
use clap::{Args, Subcommand};
use quorate::api::native_types::access::AccessChange;

use super::listing::{self, AccessListing, not_found};
use super::{ChangeMessages, apply, create_role, revocation};
use crate::cli::context::CommandContext;
use crate::cli::context::api_command::ApiCommand;

const RESOURCE_HELP: &str = "NAMESPACE:GROUP:TYPE/NAME, where TYPE is config, naming, lock or ai and * is \
    a wildcard; or cluster/AREA";
const ACTIONS_HELP: &str =
    "Any of r (read), w (write), a (administer), v (review) and m (masked read), such as rw";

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
                withdraw(ctx, AccessChange::Revoke { role, resource, action }, messages).await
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
                withdraw(ctx, AccessChange::Unbind { role, name: Some(user) }, messages).await
            }
            Self::Remove { role } => {
                let messages = ChangeMessages {
                    success: format!("deleted role {role:?}"),
                    not_found: not_found("role", &role),
                };
                withdraw(ctx, AccessChange::Unbind { role, name: None }, messages).await
            }
        }
    }
}

/// Names the pending rollouts that a change affects, and then sends it.
async fn withdraw(
    ctx: &CommandContext,
    change: AccessChange,
    messages: ChangeMessages,
) -> Result<String> {
    revocation::warn_about_rollouts(&ctx.server, &change).await;
    apply(ctx, change, messages).await
}
