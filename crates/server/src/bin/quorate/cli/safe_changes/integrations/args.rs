//! Arguments of `quorate endpoint`, `quorate webhook` and `quorate watch`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use quorate::domain::integrations::chat::WebhookFormat;
use quorate::domain::integrations::records::{NAME_RULE, is_valid_name};

#[derive(Debug, Clone, Subcommand)]
pub(crate) enum EndpointCommand {
    /// List endpoints
    #[command(visible_alias = "ls")]
    List,
    /// Create or replace an endpoint
    #[command(visible_alias = "add", alias = "create")]
    Set {
        /// Endpoint name, which rollout gates and webhooks refer to
        #[arg(value_parser = parse_name)]
        name: String,
        /// URL to call (http:// or https://); the masked URL from `endpoint ls` keeps the stored one
        url: String,
        /// Namespaces that may use the endpoint; * matches any characters
        #[arg(long, value_name = "PATTERN")]
        namespaces: String,
        /// File with the value of the Authorization header, or - for standard input
        #[arg(long, value_name = "FILE")]
        authorization_file: Option<PathBuf>,
        /// Keep the stored Authorization header; the URL must be unchanged
        #[arg(long, conflicts_with = "authorization_file")]
        keep_authorization: bool,
        #[command(flatten)]
        headers: ExtraHeaderFlags,
        /// Remove the stored headers that are neither supplied nor kept
        #[arg(long)]
        force: bool,
    },
    /// Delete an endpoint that no webhook uses
    #[command(visible_aliases = ["rm", "remove"], alias = "del")]
    Delete(NameArg),
}

#[derive(Debug, Clone, Subcommand)]
pub(crate) enum WebhookCommand {
    /// List webhooks with their lag and last error
    #[command(visible_alias = "ls")]
    List,
    /// Create a webhook or chat notification, or replace its endpoint and filters
    #[command(visible_alias = "add", alias = "create")]
    Set {
        #[command(flatten)]
        webhook: NameArg,
        /// Name of the endpoint that receives the events
        #[arg(long, value_name = "NAME", required_unless_present = "url")]
        endpoint: Option<String>,
        /// URL that receives the events; creates an endpoint with the webhook's name and namespaces
        #[arg(long, conflicts_with = "endpoint")]
        url: Option<String>,
        /// Request format; chat formats default to approval requests, emergency changes, rollout
        /// problems, and service outages and recoveries [default: the current format, or
        /// standard]
        #[arg(long, value_enum)]
        format: Option<WebhookFormat>,
        #[command(flatten)]
        filter: EventFilterFlags,
        #[command(flatten)]
        secret: SigningSecretFlag,
    },
    /// Send a test event; exit with 1 if the receiver does not accept it
    Test(NameArg),
    /// Replace the signing secret; standard requests carry both signatures for 24 hours
    Rotate {
        #[command(flatten)]
        webhook: NameArg,
        #[command(flatten)]
        secret: SigningSecretFlag,
    },
    /// Resume a webhook after a permanent error or a restore, or retry a failing one now
    Resume(NameArg),
    /// Discard the next undelivered event
    Skip {
        #[command(flatten)]
        webhook: NameArg,
        /// Discard all undelivered events
        #[arg(long)]
        all: bool,
    },
    /// Delete a webhook
    #[command(visible_aliases = ["rm", "remove"], alias = "del")]
    Delete(NameArg),
}

#[derive(Debug, Clone, Args)]
pub(crate) struct NameArg {
    /// Name of the endpoint or webhook
    #[arg(value_parser = parse_name)]
    pub(super) name: String,
}

/// Checks a name before it becomes part of a URL path, in which `..` or `/` would select another
/// route.
fn parse_name(name: &str) -> Result<String, &'static str> {
    if is_valid_name(name) { Ok(name.to_owned()) } else { Err(NAME_RULE) }
}

#[derive(Debug, Clone, Args)]
pub(crate) struct ExtraHeaderFlags {
    /// Extra request header, such as 'X-Scope-OrgID: prod'; can be repeated
    #[arg(long, value_name = "HEADER")]
    pub(super) header: Vec<String>,
    /// File with one extra header per line, or - for standard input; use it for secret values
    #[arg(long, value_name = "FILE")]
    pub(super) headers_file: Option<PathBuf>,
    /// Keep the stored extra headers; the URL must be unchanged
    #[arg(long, conflicts_with_all = ["header", "headers_file"])]
    pub(super) keep_headers: bool,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct SigningSecretFlag {
    /// File with the signing secret (whsec_..., or that of a DingTalk or Feishu bot), or - for
    /// standard input [default: generate one for the standard format]
    #[arg(long, value_name = "FILE")]
    pub(super) secret_file: Option<PathBuf>,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct EventFilterFlags {
    /// Event types, such as config.changed,rollout.* [default: all]
    #[arg(long, value_name = "TYPE,...", value_delimiter = ',')]
    pub(super) types: Vec<String>,
    /// Namespace ID; * matches any characters [default: all]
    #[arg(long, short, value_name = "PATTERN")]
    pub(super) namespace: Option<String>,
    /// Group; * matches any characters [default: all]
    #[arg(long, short, value_name = "PATTERN")]
    pub(super) group: Option<String>,
    /// Data ID; * matches any characters [default: all]
    #[arg(long, value_name = "PATTERN")]
    pub(super) data_id: Option<String>,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct WatchArgs {
    /// Event ID or revision to start after [default: the current revision]
    #[arg(long, value_name = "ID")]
    pub(super) after: Option<String>,
    #[command(flatten)]
    pub(super) filter: EventFilterFlags,
}
