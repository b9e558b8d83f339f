//! Arguments of `quorate config`.

use std::path::{Path, PathBuf};

use clap::{ArgGroup, Args, Subcommand};
use quorate::codec::time::duration_ms;
use quorate_core::content::ContentType;

use super::content_args::{ConfigNameArg, EncodingFlag, OptionalConfigNameArg, SourceArgs};
use super::gray::args::GrayArgs;
use super::keys::is_assignment;
use super::promote::args::{CopyConfigArgs, NamespacePair, PromoteKeysArgs};
use super::publishing::PublishTask;
use super::restore::args::ConfigRestoreArgs;
use super::rollback::{RollbackSelector, RollbackTask};
use super::transfer::args::{ExportArgs, ImportArgs};
use super::{ConfigTask, ContentSource, DiffTarget};
use crate::cli::data_args::{GroupFlag, LimitFlag, NoteFlag, parameter};
use crate::cli::rollout::args::RolloutFlags;
use crate::client::config_metadata::FileMetadata;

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
        /// List the configurations and their use without deleting them
        #[arg(long, conflicts_with = "RolloutFlags")]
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
        #[command(flatten)]
        note: NoteFlag,
    },
    /// Show the last change, or compare with a file, revision or other configuration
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
        /// List only deleted configurations
        #[arg(long, alias = "deleted")]
        removed: bool,
        #[command(flatten)]
        limit: LimitFlag,
    },
    // `revert` and `rollback` were one command, so each still accepts the other's hidden flag.
    /// Undo one change, or all changes of one revision
    #[command(
        alias = "undo",
        override_usage = "\
            quorate config revert [OPTIONS] NAME          (undo the last change)\n       \
            quorate config revert [OPTIONS] --revision N  (undo the changes made by N)\n       \
            quorate config revert [OPTIONS] --id ID       (undo one history entry)",
        after_help = "Lists the affected configurations, and asks for confirmation if standard input \
            is a terminal. With --revision or --id, only configurations in the selected namespace \
            (-n) and group (-g) are changed. To return to a version, use `config rollback`.",
        mut_arg("to_revision", |flag| flag.hide(true)),
        mut_arg("id", |flag| flag.help("ID of the history entry to undo"))
    )]
    Revert(RollbackArgs),
    /// Return a configuration to an earlier version
    #[command(
        override_usage = "\
            quorate config rollback [OPTIONS] NAME                  (the previous version)\n       \
            quorate config rollback [OPTIONS] NAME --to-revision N  (the version at N)\n       \
            quorate config rollback [OPTIONS] --id ID --force       (the version in a history entry)",
        after_help = "Asks for confirmation if standard input is a terminal. Without --to-revision, \
            a NAME whose last change created it is deleted. To undo the changes of a revision, use \
            `config revert`.",
        mut_arg("revision", |flag| flag.hide(true))
    )]
    Rollback(RollbackArgs),
    /// Restore the configurations of a namespace to an earlier time or revision
    Restore(Box<ConfigRestoreArgs>),
    /// Manage gray (canary) releases
    #[command(aliases = ["canary", "beta"])]
    Gray(GrayArgs),
    /// Search the content and data IDs of configurations
    Search {
        /// Text to find (case-insensitive)
        text: String,
        #[command(flatten)]
        limit: LimitFlag,
    },
    /// List the clients that listen to a configuration
    Listeners(ConfigNameArg),
    /// Show when a configuration was last read, and by which clients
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

impl ConfigCommand {
    /// Returns the `--note` flag, if the command changes configurations.
    pub(in crate::cli) const fn note(&self) -> Option<&NoteFlag> {
        match self {
            Self::Publish(args) | Self::Create(args) | Self::Set { args, .. } => Some(&args.note),
            Self::Delete { note, .. } | Self::Edit { note, .. } => Some(note),
            Self::Revert(args) | Self::Rollback(args) => Some(&args.note),
            Self::Restore(args) => Some(&args.note),
            Self::Promote(args) => Some(&args.common.note),
            Self::Copy(args) => Some(&args.common.note),
            Self::Gray(args) => args.note(),
            Self::Import(args) => Some(&args.common.note),
            Self::List(_)
            | Self::Get { .. }
            | Self::View { .. }
            | Self::Diff(_)
            | Self::History { .. }
            | Self::Search { .. }
            | Self::Listeners(_)
            | Self::Readers { .. }
            | Self::Watch(_)
            | Self::Export(_) => None,
        }
    }
}

#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct ConfigListArgs {
    /// Text that the data ID or group must contain
    text: Option<String>,
    /// Content types to list, separated by commas
    #[arg(long = "type")]
    types: Option<String>,
    /// Sort order: name, time or user [default: name]
    #[arg(long, value_name = "BY")]
    sort: Option<String>,
    /// List only configurations without a client read or listener in this period, such as 30d
    #[arg(long, value_name = "PERIOD", value_parser = period)]
    unused: Option<String>,
    #[command(flatten)]
    limit: LimitFlag,
}

fn period(text: &str) -> Result<String, &'static str> {
    let is_valid = duration_ms(text).is_some_and(|ms| ms > 0);
    is_valid.then(|| text.to_owned()).ok_or("expected a period such as 30d or 12h")
}

impl ConfigListArgs {
    pub(in crate::cli) fn task(self, group: &GroupFlag) -> ConfigTask {
        let types = self
            .types
            .map(|types| types.split(',').map(content_type).collect::<Vec<_>>().join(","));
        let query = [
            parameter("name", self.text),
            parameter("group", group.group.clone()),
            parameter("sort", self.sort),
            parameter("type", types),
        ];
        ConfigTask::List { query: query.concat(), unused: self.unused, limit: self.limit.rows }
    }
}

#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct PublishArgs {
    /// Configuration, as [[NAMESPACE/]GROUP/]DATA-ID [default with -f: the file name]
    #[arg(required_unless_present = "file")]
    name: Option<String>,
    #[command(flatten)]
    source: SourceArgs,
    /// Content type: text, properties, yaml, json, xml, toml or html [default: the current type, or
    /// the extension of the data ID]
    #[arg(long = "type", value_name = "TYPE")]
    content_type: Option<String>,
    /// Description of the configuration
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    /// Tags, separated by commas
    #[arg(long)]
    tags: Option<String>,
    /// Application that owns the configuration
    #[arg(long, value_name = "NAME")]
    app: Option<String>,
    /// Data key of content that is already encrypted, or '' to store plaintext without a key
    #[arg(long, value_name = "KEY")]
    data_key: Option<String>,
    #[command(flatten)]
    rollout: RolloutFlags,
    /// Show the diff without publishing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    note: NoteFlag,
}

/// Maps a file extension that is used as a content type, such as `yml`, to the type's name.
fn content_type(name: &str) -> String {
    ContentType::parse_alias(name).map_or(name, |it| it.as_str()).to_owned()
}

/// Returns the data ID that a file implies. Standard input and process substitutions imply none.
fn implied_data_id(file: &Path) -> Option<String> {
    let is_stream = file == Path::new("-")
        || ["/dev/stdin", "/dev/fd", "/proc/self/fd"].iter().any(|it| file.starts_with(it));
    file.file_name().filter(|_| !is_stream).map(|name| name.to_string_lossy().into_owned())
}

pub(in crate::cli) fn publish_task(args: PublishArgs, group: &GroupFlag) -> PublishTask {
    let source = ContentSource::from(args.source);
    let name = args.name.or_else(|| implied_data_id(&source.file));
    PublishTask {
        name: name.map(|name| group.qualify(&name)),
        source,
        metadata: FileMetadata {
            content_type: args.content_type.as_deref().map(content_type),
            description: args.description,
            tags: args.tags,
            app: args.app,
            encrypted_data_key: args.data_key,
            ..FileMetadata::default()
        },
        must_be_new: false,
        assignments: Vec::new(),
        rollout: args.rollout,
        is_dry_run: args.dry_run,
    }
}

/// Builds `config set`, whose first assignment arrives as the argument FILE.
pub(in crate::cli) fn set_task(
    args: PublishArgs,
    more: Vec<String>,
    group: &GroupFlag,
) -> PublishTask {
    let first = args.source.path.as_deref().filter(|it| is_assignment(it) || !more.is_empty());
    let assignments = first.map(|it| it.display().to_string()).into_iter().chain(more).collect();
    PublishTask { assignments, ..publish_task(args, group) }
}

#[derive(Debug, Clone, Args)]
#[command(
    after_help = "Exit code: 0 if there are no differences, 1 if there are, 2 on error.",
    group = ArgGroup::new("with").args(["other", "file", "revision", "to"]),
    mut_arg("from", |flag| flag.conflicts_with_all(["other", "file", "revision"]))
)]
pub(in crate::cli) struct DiffArgs {
    #[command(flatten)]
    config: ConfigNameArg,
    /// Configuration to compare with
    other: Option<String>,
    #[command(flatten)]
    namespaces: NamespacePair,
    /// Compare with this file; - is standard input
    #[arg(long, short)]
    file: Option<PathBuf>,
    /// Compare with the content at this revision
    #[arg(long, value_name = "N")]
    revision: Option<u64>,
    #[command(flatten)]
    encoding: EncodingFlag,
}

impl DiffArgs {
    pub(in crate::cli) fn task(self, group: &GroupFlag) -> ConfigTask {
        let target = match (self.other, self.file, self.revision) {
            (Some(name), ..) => DiffTarget::Config(group.qualify(&name)),
            (_, Some(file), _) => {
                DiffTarget::File(ContentSource { file, encoding: self.encoding.encoding })
            }
            (.., Some(revision)) => DiffTarget::Revision(revision),
            (None, None, None) => DiffTarget::Last,
        };
        ConfigTask::Diff { name: self.config.qualified(group), target, namespaces: self.namespaces }
    }
}

#[derive(Debug, Clone, Args)]
#[command(group = ArgGroup::new("target").args(["name", "id", "revision", "redeliver"]).required(true))]
pub(in crate::cli) struct RollbackArgs {
    #[command(flatten)]
    config: OptionalConfigNameArg,
    /// Return to the version of NAME that `config get --revision N` prints
    #[arg(long, value_name = "N", requires = "name", conflicts_with_all = ["id", "revision"])]
    to_revision: Option<u64>,
    /// Undo the changes made by revision N, deleting the configurations it created
    #[arg(long, value_name = "N")]
    revision: Option<u64>,
    /// ID of a history entry
    #[arg(long)]
    id: Option<u64>,
    /// Send the content that revision N restored again, with a newline appended, for clients whose
    /// refresh had failed
    #[arg(long, value_name = "N", conflicts_with_all = ["force", "dry_run", "to_revision"])]
    redeliver: Option<u64>,
    /// Overwrite later changes. With --id, restore the content stored in the entry
    #[arg(long)]
    force: bool,
    /// List the changes without making them
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    note: NoteFlag,
}

pub(in crate::cli) fn rollback_task(args: &RollbackArgs, group: &GroupFlag) -> RollbackTask {
    let name = args.config.qualified(group).unwrap_or_default();
    let target = match (args.id, args.revision, args.to_revision) {
        (Some(id), ..) => RollbackSelector::Entry(id),
        (_, Some(revision), _) => RollbackSelector::Revision(revision),
        (.., Some(revision)) => RollbackSelector::Version { name, revision },
        (None, None, None) => RollbackSelector::LastChange(name),
    };
    RollbackTask {
        target,
        group: group.selected(),
        redeliver: args.redeliver,
        is_forced: args.force,
        is_dry_run: args.dry_run,
        is_confirmed: args.yes,
    }
}
