//! Arguments that name a configuration and the file that holds its content.

use std::path::{Path, PathBuf};

use anyhow::Result;
use clap::Args;

use crate::cli::context::CommandContext;
use crate::client::resource_name::ResourceName;
use crate::terminal::text_file;

#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct ConfigNameArg {
    /// Configuration, as [[NAMESPACE/]GROUP/]DATA-ID
    pub(in crate::cli::config) name: String,
}

impl ConfigNameArg {
    /// Parses the name, applying `--namespace` and `--group`.
    pub(in crate::cli) fn resolve(&self, ctx: &CommandContext) -> Result<ResourceName> {
        ctx.name(&self.name)
    }
}

#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct OptionalConfigNameArg {
    /// Configuration, as [[NAMESPACE/]GROUP/]DATA-ID
    pub(in crate::cli::config) name: Option<String>,
}

impl OptionalConfigNameArg {
    /// Parses the name, applying `--namespace` and `--group`.
    pub(in crate::cli) fn resolve(&self, ctx: &CommandContext) -> Result<Option<ResourceName>> {
        self.name.as_deref().map(|name| ctx.name(name)).transpose()
    }
}

#[derive(Debug, Clone, Args)]
pub(in crate::cli::config) struct EncodingFlag {
    /// Encoding of a file without a byte order mark, such as gbk or latin1 [default: utf-8]
    #[arg(long, value_name = "NAME")]
    pub(in crate::cli::config) encoding: Option<String>,
}

/// The arguments that select the content to publish.
#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct SourceArgs {
    /// File with the content [default: standard input]
    #[arg(value_name = "FILE")]
    pub(in crate::cli::config) path: Option<PathBuf>,
    /// Same as the FILE argument; - is standard input
    #[arg(long, short, conflicts_with = "path")]
    file: Option<PathBuf>,
    #[command(flatten)]
    encoding: EncodingFlag,
}

impl SourceArgs {
    /// Returns the file with the content. `-` is standard input.
    pub(in crate::cli::config) fn file(&self) -> &Path {
        self.file.as_deref().or(self.path.as_deref()).unwrap_or(Path::new("-"))
    }

    pub(in crate::cli::config) fn is_stdin(&self) -> bool {
        text_file::is_stdin(self.file())
    }

    pub(in crate::cli::config) fn read(&self) -> Result<String> {
        text_file::read_content(self.file(), self.encoding.encoding.as_deref())
    }
}
