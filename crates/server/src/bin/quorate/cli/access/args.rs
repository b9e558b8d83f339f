//! Arguments of `quorate auth`, `user` and `role`.

pub(in crate::cli) mod tokens_and_issuers;

use std::time::Duration;

use clap::{Args, Subcommand};
use quorate::api::native_types::access::AccessChange;
use quorate::auth::records::AuthMode;
use quorate::settings::duration;

use super::listing::{AccessListing, not_found};
use super::{AccessAction, AccessChangeRequest, Password};

const RESOURCE_HELP: &str = "NAMESPACE:GROUP:TYPE/NAME, where TYPE is config, naming, lock or ai and * is \
    a wildcard; or cluster/AREA";
const ACTIONS_HELP: &str =
    "Any of r (read), w (write), a (administer), v (review) and m (masked read), such as rw";

const fn list(kind: AccessListing) -> AccessAction {
    AccessAction::Show { kind, only: None }
}

const fn get(kind: AccessListing, name: String) -> AccessAction {
    AccessAction::Show { kind, only: Some(name) }
}

fn change(body: AccessChange, success: String, not_found: String) -> AccessAction {
    AccessAction::Change(Box::new(AccessChangeRequest {
        body,
        password: None,
        is_confirmed: false,
        success,
        not_found,
    }))
}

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

impl From<AuthCommand> for AccessAction {
    fn from(command: AuthCommand) -> Self {
        let set_mode = |mode: AuthMode, anyway| {
            let success = format!("set the access control mode to {}", mode.as_str());
            change(AccessChange::Mode { mode, anyway }, success, String::new())
        };
        match command {
            AuthCommand::Status => list(AccessListing::Status),
            AuthCommand::Off => set_mode(AuthMode::Off, false),
            AuthCommand::Observe => set_mode(AuthMode::Observe, false),
            AuthCommand::Enforce { force } => set_mode(AuthMode::Enforce, force),
            AuthCommand::Denials => Self::Denials,
            AuthCommand::RotateKeys => {
                let success = "rotated the token signing key".to_owned();
                change(AccessChange::RotateKeys, success, String::new())
            }
        }
    }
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

impl From<PasswordFlags> for Password {
    fn from(flags: PasswordFlags) -> Self {
        match flags.password_file {
            Some(file) => Self::File(file.into()),
            None if flags.generate => Self::Generated,
            None => Self::Prompt,
        }
    }
}

impl From<UserCommand> for AccessAction {
    fn from(command: UserCommand) -> Self {
        let is_confirmed = match &command {
            UserCommand::Password { confirmation, .. }
            | UserCommand::Disable { confirmation, .. }
            | UserCommand::Remove { confirmation, .. } => confirmation.yes,
            _ => false,
        };
        let request = |verb: &str, user: &str, body, password: Option<PasswordFlags>| {
            Self::Change(Box::new(AccessChangeRequest {
                body,
                password: password.map(Into::into),
                is_confirmed,
                success: format!("{verb} user {user:?}"),
                not_found: not_found("user", user),
            }))
        };
        match command {
            UserCommand::List => list(AccessListing::Users),
            UserCommand::Get { user } => get(AccessListing::Users, user),
            UserCommand::Add { user, admin, password } => {
                let body =
                    AccessChange::AddUser { name: user.clone(), password: None, is_admin: admin };
                request("created", &user, body, Some(password))
            }
            UserCommand::Password { user, overlap, password, .. } => {
                let overlap_seconds = overlap.unwrap_or_default().as_secs();
                let body = AccessChange::SetPassword {
                    name: user.clone(),
                    password: None,
                    overlap_seconds,
                };
                request("changed the password of", &user, body, Some(password))
            }
            UserCommand::Disable { user, .. } => {
                let body = AccessChange::SetDisabled { name: user.clone(), is_disabled: true };
                request("disabled", &user, body, None)
            }
            UserCommand::Enable { user } => {
                let body = AccessChange::SetDisabled { name: user.clone(), is_disabled: false };
                request("enabled", &user, body, None)
            }
            UserCommand::Remove { user, .. } => {
                request("deleted", &user, AccessChange::RemoveUser { name: user.clone() }, None)
            }
            UserCommand::GrantRole { user, role } => RoleCommand::Bind { role, user }.into(),
            UserCommand::RevokeRole { user, role } => RoleCommand::Unbind { role, user }.into(),
        }
    }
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

impl From<RoleCommand> for AccessAction {
    fn from(command: RoleCommand) -> Self {
        match command {
            RoleCommand::List => list(AccessListing::Roles),
            RoleCommand::Get { role } => get(AccessListing::Roles, role),
            RoleCommand::Add { role, resource: Some(resource), action: Some(action) }
            | RoleCommand::Grant(PermissionArgs { role, resource, action }) => {
                let success = format!("granted {action} on {resource} to role {role:?}");
                let error = not_found("role", &role);
                change(AccessChange::Grant { role, resource, action }, success, error)
            }
            RoleCommand::Add { role, .. } => Self::CreateRole { role },
            RoleCommand::Revoke(PermissionArgs { role, resource, action }) => {
                let success = format!("revoked {action} on {resource} from role {role:?}");
                let error = format!(
                    "permission {action} on {resource} not found in role {role:?}: see `quorate \
                     role list`"
                );
                change(AccessChange::Revoke { role, resource, action }, success, error)
            }
            RoleCommand::Bind { role, user } => {
                let success = format!("assigned role {role:?} to user {user:?}");
                let error = not_found("role", &role);
                change(AccessChange::Bind { role, name: user }, success, error)
            }
            RoleCommand::Unbind { role, user } => {
                let success = format!("removed role {role:?} from user {user:?}");
                let error =
                    format!("role {role:?} not found on user {user:?}: see `quorate user list`");
                change(AccessChange::Unbind { role, name: Some(user) }, success, error)
            }
            RoleCommand::Remove { role } => {
                let (success, error) = (format!("deleted role {role:?}"), not_found("role", &role));
                change(AccessChange::Unbind { role, name: None }, success, error)
            }
        }
    }
}
