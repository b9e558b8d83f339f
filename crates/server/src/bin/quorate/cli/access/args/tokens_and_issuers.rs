//! `quorate token` and `issuer`.

use std::time::Duration;

use anyhow::Result;
use clap::{Args, Subcommand};
use quorate::api::native_types::access::AccessChange;
use quorate::codec::shell;
use quorate::settings::duration;

use crate::cli::access::listing::{self, AccessListing, not_found};
use crate::cli::access::{ChangeMessages, apply};
use crate::cli::context::CommandContext;
use crate::cli::context::api_command::ApiCommand;

#[derive(Debug, Clone, Subcommand)]
pub(in crate::cli) enum TokenCommand {
    /// List API tokens
    #[command(visible_alias = "ls")]
    List,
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
            Self::List => listing::list(ctx, AccessListing::Tokens).await,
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

#[derive(Debug, Clone, Subcommand)]
pub(in crate::cli) enum IssuerCommand {
    /// List identity providers
    #[command(visible_alias = "ls")]
    List,
    /// Show an identity provider
    #[command(visible_alias = "show")]
    Get {
        /// Name of the identity provider entry
        name: String,
    },
    /// Map the users of an OIDC provider or LDAP directory to roles
    #[command(visible_alias = "create")]
    Add(IssuerArgs),
    /// Delete an identity provider and stop accepting its tokens
    #[command(visible_aliases = ["rm", "delete"])]
    Remove {
        /// Name of the identity provider entry
        name: String,
    },
}

#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct IssuerArgs {
    /// Name of the identity provider entry
    name: String,
    /// OIDC issuer URL (the iss claim), or `ldap` for the server in ldap_url
    #[arg(long)]
    url: String,
    /// Required audience (the aud claim); with --login, the client ID
    #[arg(long, value_name = "TEXT")]
    audience: Option<String>,
    /// Claim that must match, with * as a wildcard; repeatable
    #[arg(long = "claim", value_name = "NAME=PATTERN", required = true, value_parser = claim)]
    claims: Vec<(String, String)>,
    /// Role of the matching users; repeatable
    #[arg(long = "role", value_name = "ROLE", required = true)]
    roles: Vec<String>,
    /// Offer this provider for single sign-on (SSO) in the console
    #[arg(long)]
    login: bool,
    /// Additional scope to request, such as offline_access; repeatable
    #[arg(long = "scope", value_name = "SCOPE", requires = "login")]
    scopes: Vec<String>,
    /// Extra parameter of the authorization request, such as access_type=offline; repeatable
    #[arg(long = "auth-param", value_name = "NAME=VALUE", requires = "login", value_parser = auth_param)]
    auth_params: Vec<(String, String)>,
}

fn claim(text: &str) -> Result<(String, String), &'static str> {
    let parts =
        text.split_once('=').filter(|(name, pattern)| !name.is_empty() && !pattern.is_empty());
    let (name, pattern) = parts.ok_or("expected NAME=PATTERN")?;
    Ok((name.to_owned(), pattern.to_owned()))
}

fn auth_param(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

impl ApiCommand for IssuerCommand {
    type Output = String;

    async fn perform(self, ctx: &CommandContext) -> Result<String> {
        match self {
            Self::List => listing::list(ctx, AccessListing::Issuers).await,
            Self::Get { name } => listing::get(ctx, AccessListing::Issuers, &name).await,
            Self::Add(args) => {
                let messages = ChangeMessages {
                    success: format!("saved issuer {:?}", args.name),
                    not_found: not_found("issuer", &args.name),
                };
                let body = AccessChange::AddIssuer {
                    name: args.name,
                    url: args.url,
                    audience: args.audience.unwrap_or_default(),
                    claims: args.claims,
                    roles: args.roles.into_iter().collect(),
                    is_for_login: args.login,
                    scopes: args.scopes.into_iter().collect(),
                    auth_params: args.auth_params,
                };
                apply(ctx, body, messages).await
            }
            Self::Remove { name } => {
                let messages = ChangeMessages {
                    success: format!("deleted issuer {name:?}"),
                    not_found: not_found("issuer", &name),
                };
                apply(ctx, AccessChange::RemoveIssuer { name }, messages).await
            }
        }
    }
}
