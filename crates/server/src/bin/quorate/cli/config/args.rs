//! Arguments of `quorate config`.

pub(in crate::cli) mod content;

use clap::{Args, Subcommand};
use quorate::codec::time::duration_ms;
use quorate_core::content::ContentType;

use self::content::{ConfigNameArg, OptionalConfigNameArg, SourceArgs};
use super::diff::args::DiffArgs;
use super::gray::args::GrayArgs;
use super::promote::args::{CopyConfigArgs, PromoteKeysArgs};
use super::replace::args::ReplaceArgs;
use super::restore::args::ConfigRestoreArgs;
use super::rollback::args::RollbackArgs;
use super::transfer::args::{ExportArgs, ImportArgs};
use crate::cli::args::data::{LimitFlag, NoteFlag};
use crate::cli::safe_changes::rollout::args::{ApprovalFlag, RolloutFlags};

#[derive(Debug, Clone, Subcommand)]
pub(in crate::cli) enum ConfigCommand {
    /// List configurations
    #[command(visible_alias = "ls")]
    List(ConfigListArgs),
    /// Print the content of a configuration
    #[command(visible_alias = "show", alias = "cat")]
    Get {
        #[command(flatten)]
        config: ConfigNameArg,
        /// Print the content as it was at this revision
        #[arg(long, value_name = "N")]
        revision: Option<u64>,
        /// Print only the value of this key, such as db.url, or db.url@prod for a Spring profile
        #[arg(long, value_name = "PATH")]
        key: Option<String>,
    },
    /// Print a configuration with its secrets masked
    View {
        #[command(flatten)]
        config: ConfigNameArg,
        /// Print the version that the history entry with this ID stores
        #[arg(long)]
        id: Option<u64>,
    },
    /// Create or replace a configuration from a file or standard input
    #[command(visible_alias = "put")]
    Publish(PublishArgs),
    /// Change or add keys, and keep the configuration's comments and layout
    #[command(
        override_usage = "quorate config set [OPTIONS] NAME PATH=VALUE...",
        after_help = "With a file or standard input instead of PATH=VALUE, this is `config publish`."
    )]
    Set {
        #[command(flatten)]
        args: PublishArgs,
        /// Key and its new value, such as db.pool=8, or db.pool@prod=8 for a Spring profile
        #[arg(value_name = "PATH=VALUE")]
        assignments: Vec<String>,
    },
    /// Change one value, such as a password, wherever a namespace defines it
    Replace(Box<ReplaceArgs>),
    /// Create a configuration; fail if it already exists
    #[command(visible_alias = "add")]
    Create(PublishArgs),
    /// Delete one or more configurations atomically
    #[command(visible_aliases = ["rm", "remove"], alias = "del")]
    Delete {
        /// Configuration, as [[NAMESPACE/]GROUP/]DATA-ID
        #[arg(value_name = "NAME", required = true)]
        names: Vec<String>,
        /// Accepted for consistency with other commands; this one never asks for confirmation
        #[arg(long, short)]
        yes: bool,
        /// Delete despite the effect on a pending rollout
        #[arg(long)]
        force: bool,
        /// List the configurations and their use without deleting them
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        rollout: RolloutFlags,
        #[command(flatten)]
        note: NoteFlag,
    },
    /// Edit a configuration in $VISUAL or $EDITOR and publish it
    Edit {
        #[command(flatten)]
        config: ConfigNameArg,
        /// Publish without asking for confirmation
        #[arg(long, short)]
        yes: bool,
        /// Publish despite a recognized mistake, such as a new syntax error or merge conflict markers
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        approval: ApprovalFlag,
        #[command(flatten)]
        note: NoteFlag,
    },
    /// Show the last change, or compare with a file, revision, configuration or namespace
    Diff(DiffArgs),
    /// Promote selected keys to another namespace, which keeps its other values and its comments
    #[command(override_usage = "\
        quorate config promote [OPTIONS] NAME [--from NAMESPACE] --to NAMESPACE\n       \
        quorate config promote [OPTIONS] NAME TARGET")]
    Promote(Box<PromoteKeysArgs>),
    /// Copy a whole configuration to another namespace or name
    #[command(visible_aliases = ["cp", "clone"])]
    #[command(override_usage = "\
        quorate config copy [OPTIONS] NAME [--from NAMESPACE] --to NAMESPACE\n       \
        quorate config copy [OPTIONS] NAME TARGET")]
    Copy(Box<CopyConfigArgs>),
    /// List the change history, newest first
    History {
        #[command(flatten)]
        config: OptionalConfigNameArg,
        /// List the values of this key, such as db.url, or db.url@prod for a Spring profile
        #[arg(long, value_name = "PATH", requires = "name", conflicts_with = "removed")]
        key: Option<String>,
        /// List only deleted configurations
        #[arg(long, alias = "deleted")]
        removed: bool,
        #[command(flatten)]
        limit: LimitFlag,
    },
    /// Undo a change, or return a configuration to an earlier version
    #[command(
        alias = "undo",
        override_usage = "\
            quorate config revert [OPTIONS] NAME                  (undo the last change)\n       \
            quorate config revert [OPTIONS] NAME --to-revision N  (return to the version at N)\n       \
            quorate config revert [OPTIONS] --revision N          (undo the changes made by N)\n       \
            quorate config revert [OPTIONS] --rollout-id ID       (undo a completed rollout)\n       \
            quorate config revert [OPTIONS] --id ID               (undo one history entry)",
        after_help = "Lists the affected configurations, and asks for confirmation if standard input \
            is a terminal. With --revision or --id, only configurations in the selected namespace \
            (-n) and group (-g) are changed. Undoing all changes of a rollout needs no approval for \
            72 hours."
    )]
    Revert(RollbackArgs),
    /// Restore the configurations of a namespace to an earlier time or revision
    Restore(Box<ConfigRestoreArgs>),
    /// Manage gray (canary) releases
    #[command(aliases = ["canary", "beta"])]
    Gray(GrayArgs),
    /// Search the content and data IDs of configurations
    Search {
        /// Text to find (case-insensitive), or a key in any spelling, such as db.pool.max-size
        text: String,
        #[command(flatten)]
        limit: LimitFlag,
    },
    /// List the running clients that have a configuration, and whether each is current
    Listeners(ConfigNameArg),
    /// Show the past use of a configuration, including by clients that have stopped. For the
    /// versions that running clients have, use `config listeners`
    #[command(alias = "usage")]
    Readers {
        #[command(flatten)]
        config: ConfigNameArg,
        #[command(flatten)]
        limit: LimitFlag,
    },
    /// Print each change to a configuration until interrupted
    Watch(ConfigNameArg),
    /// Import configurations from a directory, a ZIP archive or a key-value export
    Import(ImportArgs),
    /// Export configurations to a directory or a ZIP archive
    Export(ExportArgs),
}

#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct ConfigListArgs {
    /// Text that the data ID or group must contain
    pub(super) text: Option<String>,
    /// Content types to list, separated by commas
    #[arg(long = "type")]
    pub(super) types: Option<String>,
    /// Sort order: name, time or user [default: name]
    #[arg(long, value_name = "BY")]
    pub(super) sort: Option<String>,
    /// List only configurations without a client read or listener in this period, such as 30d
    #[arg(long, value_name = "PERIOD", value_parser = period)]
    pub(super) unused: Option<String>,
    /// With --unused, list them even if the usage records do not cover the whole period
    #[arg(long, requires = "unused")]
    pub(super) force: bool,
    #[command(flatten)]
    pub(super) limit: LimitFlag,
}

fn period(text: &str) -> Result<String, &'static str> {
    let is_valid = duration_ms(text).is_some_and(|ms| ms > 0);
    is_valid.then(|| text.to_owned()).ok_or("expected a period such as 30d or 12h")
}

#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct PublishArgs {
    /// Configuration, as [[NAMESPACE/]GROUP/]DATA-ID [default with -f: the file name]
    #[arg(required_unless_present = "file")]
    pub(super) name: Option<String>,
    #[command(flatten)]
    pub(super) source: SourceArgs,
    /// Content type: text, properties, yaml, json, xml, toml or html [default: the current type, or
    /// the extension of the data ID]
    #[arg(long = "type", value_name = "TYPE")]
    pub(super) content_type: Option<String>,
    /// Description of the configuration
    #[arg(long, value_name = "TEXT")]
    pub(super) description: Option<String>,
    /// Tags, separated by commas
    #[arg(long)]
    pub(super) tags: Option<String>,
    /// Application that owns the configuration
    #[arg(long, value_name = "NAME")]
    pub(super) app: Option<String>,
    /// Data key of content that is already encrypted, or '' to store plaintext without a key
    #[arg(long, value_name = "KEY")]
    pub(super) data_key: Option<String>,
    #[command(flatten)]
    pub(super) rollout: RolloutFlags,
    /// Publish despite a recognized mistake, such as a new syntax error or merge conflict markers
    #[arg(long)]
    pub(super) force: bool,
    /// Show the diff without publishing
    #[arg(long)]
    pub(super) dry_run: bool,
    #[command(flatten)]
    pub(super) note: NoteFlag,
}

/// Maps a file extension that is used as a content type, such as `yml`, to the type's name.
pub(super) fn content_type(name: &str) -> String {
    ContentType::parse_alias(name).map_or(name, |it| it.as_str()).to_owned()
}
