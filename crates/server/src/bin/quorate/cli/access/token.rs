//! `quorate token`: manages API tokens.

use std::time::Duration;

use anyhow::Result;
use clap::Subcommand;
use quorate::api::native_types::access::AccessChange;
use quorate::codec::shell;
use quorate::settings::duration;

use super::listing::{self, AccessListing, not_found};
use super::{ChangeMessages, apply};
use crate::cli::context::CommandContext;
use crate::cli::context::api_command::ApiCommand;

#[derive(Debug, Clone, Subcommand)]
pub(in crate::cli) enum TokenCommand {
    /// List API tokens
    #[command(visible_alias = "ls")]
    List {
        /// Show only the tokens that this user created, even if the user has been removed
        #[arg(long, value_name = "USER")]
        creator: Option<String>,
    },
    /// Show the user, roles and expiry time of an API token
    #[command(visible_alias = "show")]
    Get {
        /// Token ID, as shown by `quorate token list`
        id: String,
    },
    /// Create an API token for a user and print it once
    #[command(visible_alias = "create")]
    Add {
        /// Existing user whose permissions the token has
        user: String,
        /// Limit the token to this role of the user; repeatable [default: all of the user's
        /// permissions]
        #[arg(long = "role", value_name = "ROLE")]
        roles: Option<Vec<String>>,
        /// Lifetime of the token, at most 366d [default: 90d]
        #[arg(long, value_name = "DURATION", value_parser = duration)]
        #[arg(default_value = "90d", hide_default_value = true)]
        expires: Duration,
    },
    /// Revoke an API token
    #[command(visible_aliases = ["remove", "rm", "delete"])]
    Revoke {
        /// Token ID, as shown by `quorate token list`
        id: String,
    },
}

/// Returns the error for an unknown user, whose name was probably meant as the token's name.
fn no_token_user(user: &str) -> String {
    format!(
        "{}. A token belongs to a user and has no name of its own. To create the user with a token, \
         run `quorate user add {} --generate`",
        not_found("user", user),
        shell::quote(user)
    )
}

impl ApiCommand for TokenCommand {
    type Output = String;

    async fn perform(self, ctx: &CommandContext) -> Result<String> {
        match self {
            Self::List { creator: None } => listing::list(ctx, AccessListing::Tokens).await,
            Self::List { creator: Some(user) } => listing::list_tokens_by(ctx, &user).await,
            Self::Get { id } => listing::get(ctx, AccessListing::Tokens, &id).await,
            Self::Add { user, roles, expires } => {
                let messages = ChangeMessages {
                    success: "created a token".to_owned(),
                    not_found: no_token_user(&user),
                };
                let roles = roles.map(FromIterator::from_iter);
                let body = AccessChange::AddToken { name: user, roles, seconds: expires.as_secs() };
                apply(ctx, body, messages).await
            }
            Self::Revoke { id } => {
                let messages = ChangeMessages {
                    success: format!("revoked token {id:?}"),
                    not_found: not_found("token", &id),
                };
                apply(ctx, AccessChange::RevokeToken { id }, messages).await
            }
        }
    }
}
