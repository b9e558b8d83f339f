//! Arguments of `quorate mcp`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use crate::cli::ai::registry::{RegistryWriteFlags, parse_version};
use crate::cli::args::data::{LimitFlag, NamespaceFlag};
use crate::terminal::text_file;

#[derive(Debug, Clone, Args)]
#[command(mut_arg("namespace", |flag| flag.help("Namespace ID [env: QUORATE_NAMESPACE] [default: public]")))]
pub(in crate::cli) struct McpArgs {
    #[command(flatten)]
    pub(in crate::cli) namespace: NamespaceFlag,
    /// Show secrets in the output of get, tools and diff
    #[arg(long, global = true)]
    pub(in crate::cli) reveal: bool,
    #[command(subcommand)]
    pub(in crate::cli) command: McpCommand,
}

#[derive(Debug, Clone, Subcommand)]
pub(crate) enum McpCommand {
    /// List MCP servers
    #[command(visible_alias = "ls")]
    List(McpListArgs),
    /// Show a version of an MCP server and its endpoints
    #[command(visible_alias = "show", alias = "describe")]
    Get(McpVersionArgs),
    /// List the versions of an MCP server
    Versions {
        /// Name of the MCP server
        name: String,
    },
    /// List the tools of a version
    Tools(McpVersionArgs),
    /// Publish a version, creating the MCP server if needed
    Publish(McpPublishArgs),
    /// Make a version the one that clients get by default
    #[command(visible_alias = "promote")]
    SetLatest {
        /// Name of the MCP server
        name: String,
        /// Version to make the latest
        #[arg(value_parser = parse_version)]
        version: String,
        #[command(flatten)]
        write: RegistryWriteFlags,
    },
    /// Enable a version of an MCP server, or one of its tools
    Enable(McpSwitchArgs),
    /// Disable a version of an MCP server, or one of its tools
    Disable(McpSwitchArgs),
    /// Delete an MCP server, or one of its versions
    #[command(visible_aliases = ["rm", "remove"], alias = "del")]
    #[command(after_help = "Prompts for confirmation if standard input is a terminal.")]
    Delete {
        /// Name of the MCP server
        name: String,
        /// Version to delete [default: all versions]
        #[arg(long, value_parser = parse_version)]
        version: Option<String>,
        /// Skip the confirmation prompt
        #[arg(long, short)]
        yes: bool,
        #[command(flatten)]
        write: RegistryWriteFlags,
    },
    /// Compare the tools of two versions, and mark breaking changes
    #[command(after_help = "Exit code: 0 if the comparison succeeded, 1 if --fail-on-breaking \
        found a change, 2 on error.")]
    Diff(McpDiffArgs),
}

#[derive(Debug, Clone, Args)]
pub(crate) struct McpListArgs {
    /// Text that the name must contain
    pub(super) text: Option<String>,
    #[command(flatten)]
    pub(super) limit: LimitFlag,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct McpVersionArgs {
    /// Name of the MCP server
    pub(super) name: String,
    /// Version [default: the latest]
    #[arg(long, value_parser = parse_version)]
    pub(super) version: Option<String>,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct McpSwitchArgs {
    #[command(flatten)]
    pub(super) server: McpVersionArgs,
    /// Change only this tool
    #[arg(long, value_name = "NAME")]
    pub(super) tool: Option<String>,
    #[command(flatten)]
    pub(super) write: RegistryWriteFlags,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct McpDiffArgs {
    /// Name of the MCP server
    pub(super) name: String,
    /// Old version [default: the latest]
    #[arg(long, value_name = "VERSION", value_parser = parse_version)]
    #[arg(required_unless_present = "to")]
    pub(super) from: Option<String>,
    /// New version [default: the latest]
    #[arg(long, value_name = "VERSION", value_parser = parse_version)]
    pub(super) to: Option<String>,
    /// Exit with 1 if a change is breaking or cannot be classified
    #[arg(long)]
    pub(super) fail_on_breaking: bool,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct McpPublishArgs {
    /// JSON file with the server specification, or the output of `quorate mcp get --json`; - reads standard input
    #[arg(default_value = "-")]
    pub(super) file: PathBuf,
    /// JSON file with the tools, such as the result of an MCP tools/list request
    #[arg(long, value_name = "FILE")]
    pub(super) tools: Option<PathBuf>,
    /// JSON file with the resources and resource templates
    #[arg(long, value_name = "FILE")]
    pub(super) resources: Option<PathBuf>,
    /// Version to publish [default: the version in the file]
    #[arg(long, value_parser = parse_version)]
    pub(super) version: Option<String>,
    /// Fixed address of a remote server, such as http://10.0.0.5:8000/mcp
    #[arg(long, value_name = "URL", conflicts_with = "service")]
    pub(super) url: Option<String>,
    /// Service whose healthy instances are the endpoints of a remote server
    #[arg(long, value_name = "[GROUP/]SERVICE")]
    pub(super) service: Option<String>,
    /// Make this version the latest; a server's first version always is
    #[arg(long)]
    pub(super) latest: bool,
    /// Replace the version if it exists
    #[arg(long)]
    pub(super) overwrite: bool,
    /// Encoding of the files, such as gbk [default: UTF-8, or UTF-16 with a byte order mark]
    #[arg(long, value_name = "NAME")]
    pub(super) encoding: Option<String>,
    #[command(flatten)]
    pub(super) write: RegistryWriteFlags,
}

impl McpPublishArgs {
    /// Returns the number of files that name standard input.
    pub(super) fn stdin_count(&self) -> usize {
        let files = [Some(&self.file), self.tools.as_ref(), self.resources.as_ref()];
        files.into_iter().flatten().filter(|path| text_file::is_stdin(path)).count()
    }
}
