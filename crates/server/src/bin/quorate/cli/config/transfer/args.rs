//! Arguments of `quorate apply`, `quorate config import` and `quorate config export`.

use std::path::PathBuf;

use clap::Args;

use super::import_formats::FileFormat;
use crate::cli::args::data::{NamespaceFlag, NoteFlag, parse_group};
use crate::cli::args::output::OUTPUT_ORDER;
use crate::cli::safe_changes::rollout::args::{ApprovalFlag, RolloutFlags};

/// The flags that `apply` and `import` share.
#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct TransferFlags {
    /// Show the changes without making them
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Publish despite a recognized mistake, such as a new syntax error or merge conflict markers; for
    /// apply, also overwrite changes that were made on the server
    #[arg(long)]
    pub(super) force: bool,
    /// Encoding of files without a byte order mark, such as gbk or latin1 [default: utf-8]
    #[arg(long, value_name = "NAME")]
    pub(super) encoding: Option<String>,
    /// Confirm that changed files of encrypted configurations are ciphertext for the stored data keys
    #[arg(long)]
    pub(super) keep_data_keys: bool,
    #[command(flatten)]
    pub(in crate::cli) note: NoteFlag,
}

#[derive(Debug, Clone, Args)]
#[command(
    after_help = "The directory contains files at NAMESPACE/GROUP/DATA-ID, as `quorate config export` \
        writes them. A flat directory or a single file is applied to --namespace and --group, with \
        file names as data IDs. An optional about.toml in the directory sets the type, description, \
        tags and app of each file, and lists the configurations to leave alone as patterns in its \
        [unmanaged] section. The mappings and metadata that Dubbo publishes are never overwritten or \
        deleted.\n\n\
        The cluster records what apply has written. The command fails instead of \
        overwriting, deleting or recreating a configuration that has changed on the server since then, \
        or that has no record. A single file outside a tree overwrites its configuration."
)]
pub(in crate::cli) struct ApplyArgs {
    /// Directory or file to apply
    #[arg(long = "folder", short = 'f', alias = "file")]
    pub(super) path: PathBuf,
    /// Delete configurations that have no file, in the directory's namespaces, and in --group if
    /// that is set
    #[arg(long)]
    pub(super) prune: bool,
    /// Directory that was last applied, to use instead of the cluster's records
    #[arg(long, value_name = "DIR")]
    pub(super) base: Option<PathBuf>,
    /// With --dry-run, exit with 1 if the server differs from the files, and with 2 on an error
    #[arg(long, requires = "dry_run", conflicts_with = "abort_rollouts")]
    pub(super) exit_code: bool,
    #[command(flatten)]
    pub(super) namespace: NamespaceFlag,
    /// Group of a flat directory or a file; for a tree, a group to apply (repeatable) [default:
    /// DEFAULT_GROUP; for a tree, all groups]
    #[arg(long, short, value_name = "NAME", value_parser = parse_group)]
    #[arg(display_order = OUTPUT_ORDER + 1)]
    pub(super) group: Vec<String>,
    /// Show secrets in the diffs; audited if the namespace has masking rules
    #[arg(long, display_order = OUTPUT_ORDER + 2)]
    pub(super) reveal: bool,
    #[command(flatten)]
    pub(super) rollout: RolloutFlags,
    #[command(flatten)]
    pub(in crate::cli) common: TransferFlags,
}

#[derive(Debug, Clone, Args)]
#[command(
    after_help = "PATH is a directory as for `quorate apply`, a Nacos ZIP archive, an Apollo export, \
        the output of `consul kv export` or `etcdctl get -w json`, or a Java properties file.\n\n\
        Each key of a key-value export becomes one configuration in --namespace. The part before the \
        first / is the group, and later slashes become dots. To store a whole file as one \
        configuration, use `quorate config publish`."
)]
pub(in crate::cli) struct ImportArgs {
    /// Directory or file to import
    pub(super) path: PathBuf,
    /// Format of the file [default: detected]
    #[arg(long)]
    pub(super) format: Option<FileFormat>,
    /// Import only keys below this prefix, and remove it
    #[arg(long, value_name = "PATH")]
    pub(super) prefix: Option<String>,
    /// Replace existing configurations that differ
    #[arg(long)]
    pub(super) overwrite: bool,
    /// List invalid entries and import the others
    #[arg(long)]
    pub(super) skip_invalid: bool,
    #[command(flatten)]
    pub(super) approval: ApprovalFlag,
    #[command(flatten)]
    pub(in crate::cli) common: TransferFlags,
}

#[derive(Debug, Clone, Args)]
#[command(
    after_help = "A ZIP archive holds one namespace. --group exports only that group. In a Git work \
        tree, writing a literal secret requires --reveal."
)]
pub(in crate::cli) struct ExportArgs {
    /// Directory, a file ending in .zip, or - for a ZIP archive on standard output
    pub(super) path: PathBuf,
    /// Export only configurations whose data ID or group contains this text
    pub(super) text: Option<String>,
    /// Overwrite local edits in the directory
    #[arg(long)]
    pub(super) force: bool,
}
