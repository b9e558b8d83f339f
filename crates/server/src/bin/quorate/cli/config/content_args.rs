//! Arguments that name a configuration and the file that holds its content.

use std::path::PathBuf;

use clap::Args;

use super::ContentSource;
use crate::cli::data_args::GroupFlag;

#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct ConfigNameArg {
    /// Configuration, as [[NAMESPACE/]GROUP/]DATA-ID
    name: String,
}

impl ConfigNameArg {
    /// Returns the name with `--group` applied.
    pub(in crate::cli) fn qualified(&self, group: &GroupFlag) -> String {
        group.qualify(&self.name)
    }
}

#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct OptionalConfigNameArg {
    /// Configuration, as [[NAMESPACE/]GROUP/]DATA-ID
    name: Option<String>,
}

impl OptionalConfigNameArg {
    /// Returns the name with `--group` applied.
    pub(in crate::cli) fn qualified(&self, group: &GroupFlag) -> Option<String> {
        self.name.as_deref().map(|name| group.qualify(name))
    }
}

#[derive(Debug, Clone, Args)]
pub(super) struct EncodingFlag {
    /// Encoding of a file without a byte order mark, such as gbk or latin1 [default: utf-8]
    #[arg(long, value_name = "NAME")]
    pub(super) encoding: Option<String>,
}

/// The arguments that select the content to publish.
#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct SourceArgs {
    /// File with the content [default: standard input]
    #[arg(value_name = "FILE")]
    pub(super) path: Option<PathBuf>,
    /// Same as the FILE argument; - is standard input
    #[arg(long, short, conflicts_with = "path")]
    file: Option<PathBuf>,
    #[command(flatten)]
    encoding: EncodingFlag,
}

impl From<SourceArgs> for ContentSource {
    fn from(args: SourceArgs) -> Self {
        let file = args.file.or(args.path).unwrap_or_else(|| "-".into());
        Self { file, encoding: args.encoding.encoding }
    }
}
