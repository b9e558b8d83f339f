//! Arguments of `quorate config gray`.

use clap::{ArgGroup, Args, Subcommand};
use quorate::api::params;
use quorate_core::model::label_expression::LabelExpression;

use super::ReleaseSelector;
use crate::cli::args::data::{LimitFlag, NoteFlag};
use crate::cli::config::args::content::{ConfigNameArg, OptionalConfigNameArg, SourceArgs};

/// The arguments of `gray`, which inherits the global flags of `config`.
#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct GrayArgs {
    #[command(subcommand)]
    pub(in crate::cli) command: GrayCommand,
}

#[derive(Debug, Clone, Subcommand)]
pub(in crate::cli) enum GrayCommand {
    /// Publish content to selected clients only, or replace that release
    #[command(visible_aliases = ["create", "add"], alias = "publish")]
    #[command(group = ArgGroup::new("clients").args(["ips", "tag", "labels"]).required(true))]
    Start {
        #[command(flatten)]
        config: ConfigNameArg,
        #[command(flatten)]
        source: SourceArgs,
        /// Release to the clients at these IP addresses
        #[arg(long, alias = "ip", value_name = "IP,...", value_delimiter = ',', value_parser = parse_ip)]
        ips: Vec<String>,
        /// Release to the clients that send this tag
        #[arg(long, value_parser = parse_tag)]
        tag: Option<String>,
        /// Release to the gRPC clients whose connection labels match, as in 'zone=a,b&&canary=yes'
        #[arg(long, value_name = "EXPRESSION")]
        labels: Option<LabelExpression>,
        /// Data key of content that is already encrypted, or '' to store plaintext without a key
        #[arg(long, value_name = "KEY")]
        data_key: Option<String>,
        /// Start the release even if the content or its name has a mistake, such as a syntax error
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        note: NoteFlag,
    },
    /// List gray releases
    #[command(visible_alias = "ls")]
    List {
        #[command(flatten)]
        config: OptionalConfigNameArg,
        #[command(flatten)]
        limit: LimitFlag,
    },
    /// Print the content of a gray release
    #[command(visible_alias = "show")]
    Get(ReleaseArgs),
    /// Publish a gray release to all clients, then stop it
    Promote(GrayPromoteArgs),
    /// Stop a gray release and return its clients to the regular version
    #[command(visible_aliases = ["delete", "rm", "remove"])]
    Stop {
        #[command(flatten)]
        release: ReleaseArgs,
        #[command(flatten)]
        note: NoteFlag,
    },
}

/// The arguments of `gray promote`.
#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct GrayPromoteArgs {
    #[command(flatten)]
    pub(super) release: ReleaseArgs,
    /// Show the diff without promoting
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Promote even if the regular version has changed since the release started, or the content has a
    /// mistake such as a syntax error. Each of them becomes a warning
    #[arg(long)]
    pub(super) force: bool,
    #[command(flatten)]
    note: NoteFlag,
}

/// The arguments that select one gray release.
#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct ReleaseArgs {
    #[command(flatten)]
    pub(super) config: ConfigNameArg,
    /// Select the release for this tag [default: the release by IP address]
    #[arg(long, value_parser = parse_tag)]
    tag: Option<String>,
    /// Select the release for this label expression
    #[arg(long, value_name = "EXPRESSION", conflicts_with = "tag")]
    labels: Option<LabelExpression>,
}

impl ReleaseArgs {
    pub(super) fn selector(&self) -> ReleaseSelector {
        let labels = self.labels.clone().map(ReleaseSelector::Labels);
        self.tag.clone().map(ReleaseSelector::Tag).or(labels).unwrap_or(ReleaseSelector::Beta)
    }
}

/// Validates an IP address, and keeps its spelling.
fn parse_ip(text: &str) -> Result<String, &'static str> {
    quorate_core::ip::parse(text).map(|_| text.trim().to_owned()).ok_or("invalid IP address syntax")
}

/// Validates a tag. The server ignores a blank tag and would change the regular version instead.
fn parse_tag(text: &str) -> Result<String, &'static str> {
    let tag = text.trim();
    if tag.is_empty() || params::tag(tag).is_err() {
        return Err("a tag has 1 to 16 letters, digits or the characters _ - . :");
    }
    Ok(tag.to_owned())
}

impl GrayCommand {
    /// Returns the `--note` flag, if the command changes a release.
    pub(in crate::cli::config) const fn note(&self) -> Option<&NoteFlag> {
        match self {
            Self::Start { note, .. }
            | Self::Promote(GrayPromoteArgs { note, .. })
            | Self::Stop { note, .. } => Some(note),
            Self::List { .. } | Self::Get(_) => None,
        }
    }

    /// Returns true if the command reads content from standard input.
    pub(in crate::cli::config) fn reads_input(&self) -> bool {
        matches!(self, Self::Start { source, .. } if source.is_stdin())
    }
}
