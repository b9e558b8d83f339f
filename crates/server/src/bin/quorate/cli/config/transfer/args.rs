//! Arguments of `quorate apply`, `quorate config import` and `quorate config export`.

use std::path::PathBuf;

use clap::Args;

use super::{ApplyMode, ApplyTask, ExportTask, TransferTask};
use crate::cli::config::import_formats::{DefaultNames, FileFormat};
use crate::cli::data_args::{GroupFlag, NoteFlag};
use crate::cli::rollout::args::RolloutFlags;

/// The flags that `apply` and `import` share.
#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct TransferFlags {
    /// Show the changes without making them
    #[arg(long)]
    dry_run: bool,
    /// Encoding of files without a byte order mark, such as gbk or latin1 [default: utf-8]
    #[arg(long, value_name = "NAME")]
    encoding: Option<String>,
    /// Confirm that changed files of encrypted configurations are ciphertext for the stored data keys
    #[arg(long)]
    keep_data_keys: bool,
    #[command(flatten)]
    pub(in crate::cli) note: NoteFlag,
}

impl TransferFlags {
    fn task(
        self,
        path: PathBuf,
        names: DefaultNames,
        mode: ApplyMode,
        rollout: RolloutFlags,
    ) -> TransferTask {
        TransferTask::Apply(ApplyTask {
            path,
            encoding: self.encoding,
            names,
            mode,
            rollout,
            keeps_data_keys: self.keep_data_keys,
            is_dry_run: self.dry_run,
        })
    }
}

#[derive(Debug, Clone, Args)]
#[command(
    after_help = "The directory contains files at NAMESPACE/GROUP/DATA-ID, as `quorate config export` \
        writes them. A flat directory or a single file is applied to --namespace and --group, with \
        file names as data IDs. An optional about.toml in the directory sets the type, description, \
        tags and app of each file."
)]
pub(in crate::cli) struct ApplyArgs {
    /// Directory or file to apply
    #[arg(long = "folder", short = 'f', alias = "file")]
    path: PathBuf,
    /// Delete configurations that have no file, in the directory's namespaces or, for a flat
    /// directory, in --group
    #[arg(long)]
    prune: bool,
    #[command(flatten)]
    rollout: RolloutFlags,
    #[command(flatten)]
    pub(in crate::cli) common: TransferFlags,
}

impl ApplyArgs {
    pub(in crate::cli) fn task(self, group: &GroupFlag) -> TransferTask {
        let names = DefaultNames { prefix: String::new(), group: group.group.clone() };
        self.common.task(self.path, names, ApplyMode::Apply { prune: self.prune }, self.rollout)
    }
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
    path: PathBuf,
    /// Format of the file [default: detected]
    #[arg(long)]
    format: Option<FileFormat>,
    /// Import only keys below this prefix, and remove it
    #[arg(long, value_name = "PATH")]
    prefix: Option<String>,
    /// Replace existing configurations that differ
    #[arg(long)]
    overwrite: bool,
    /// List invalid entries and import the others
    #[arg(long)]
    skip_invalid: bool,
    #[command(flatten)]
    pub(in crate::cli) common: TransferFlags,
}

impl ImportArgs {
    pub(in crate::cli) fn task(self, group: &GroupFlag) -> TransferTask {
        let Self { path, format, prefix, overwrite, skip_invalid, common } = self;
        let names = DefaultNames { prefix: prefix.unwrap_or_default(), group: group.group.clone() };
        let mode = ApplyMode::Import { format, overwrite, skip_invalid };
        common.task(path, names, mode, RolloutFlags::default())
    }
}

#[derive(Debug, Clone, Args)]
#[command(after_help = "A ZIP archive holds one namespace. --group exports only that group.")]
pub(in crate::cli) struct ExportArgs {
    /// Directory, or a file ending in .zip; existing files are overwritten
    path: PathBuf,
    /// Export only configurations whose data ID or group contains this text
    text: Option<String>,
}

impl ExportArgs {
    pub(in crate::cli) fn task(self, group: &GroupFlag) -> TransferTask {
        TransferTask::Export(ExportTask {
            path: self.path,
            text: self.text,
            group: group.group.clone(),
        })
    }
}
