//! `quorate issuer`: manages OIDC and LDAP identity providers.

use anyhow::Result;
use clap::{Args, Subcommand};
use quorate::api::native_types::access::AccessChange;

use super::listing::{self, AccessListing, not_found};
use super::{ChangeMessages, apply};
use crate::cli::args::data::split_assignment;
use crate::cli::context::CommandContext;
use crate::cli::context::api_command::ApiCommand;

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
        split_assignment(text).filter(|(name, pattern)| !name.is_empty() && !pattern.is_empty());
    let (name, pattern) = parts.ok_or("expected NAME=PATTERN")?;
    Ok((name.to_owned(), pattern.to_owned()))
}

fn auth_param(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = split_assignment(text).ok_or("expected NAME=VALUE")?;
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
