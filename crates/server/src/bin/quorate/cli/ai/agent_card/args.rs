//! Arguments of `quorate agent-card`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use crate::cli::ai::registry::{RegistryWriteFlags, parse_version};
use crate::cli::args::data::{LimitFlag, NamespaceFlag};

#[derive(Debug, Clone, Args)]
#[command(mut_arg("namespace", |flag| flag.help("Namespace ID [env: QUORATE_NAMESPACE] [default: public]")))]
pub(in crate::cli) struct AgentCardArgs {
    #[command(flatten)]
    pub(in crate::cli) namespace: NamespaceFlag,
    /// Show secrets in the output of get
    #[arg(long, global = true)]
    pub(in crate::cli) reveal: bool,
    #[command(subcommand)]
    pub(in crate::cli) command: AgentCardCommand,
}

#[derive(Debug, Clone, Subcommand)]
pub(crate) enum AgentCardCommand {
    /// List agents
    #[command(visible_alias = "ls")]
    List(AgentListArgs),
    /// Print an agent's card as clients receive it
    #[command(visible_alias = "show", alias = "describe")]
    Get {
        /// Name of the agent
        name: String,
        /// Version [default: the latest]
        #[arg(long, value_parser = parse_version)]
        version: Option<String>,
        /// Print the published addresses instead of the live endpoints
        #[arg(long)]
        stored: bool,
    },
    /// List the versions of an agent
    Versions {
        /// Name of the agent
        name: String,
    },
    /// Publish a card of A2A 0.3 or 1.0, creating the agent if needed
    Publish(AgentPublishArgs),
    /// Delete an agent, or one of its versions
    #[command(visible_aliases = ["rm", "remove"], alias = "del")]
    #[command(after_help = "Prompts for confirmation if standard input is a terminal.")]
    Delete(AgentDeleteArgs),
}

#[derive(Debug, Clone, Args)]
pub(crate) struct AgentListArgs {
    /// Text that the name must contain
    pub(super) text: Option<String>,
    #[command(flatten)]
    pub(super) limit: LimitFlag,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct AgentPublishArgs {
    /// JSON file with the card, which names the agent and the version; - reads standard input
    #[arg(default_value = "-")]
    pub(super) file: PathBuf,
    /// Source of the addresses that clients get: the card's URLs, or live endpoints [default: the
    /// file's registrationType, else the agent's, else url]
    #[arg(long = "type", value_name = "TYPE", value_parser = ["url", "service"], ignore_case = true)]
    pub(super) registration_type: Option<String>,
    /// Make this version the latest; an agent's first version always is
    #[arg(long)]
    pub(super) latest: bool,
    /// Replace the version if it exists
    #[arg(long)]
    pub(super) overwrite: bool,
    /// Encoding of the file, such as gbk [default: UTF-8, or UTF-16 with a byte order mark]
    #[arg(long, value_name = "NAME")]
    pub(super) encoding: Option<String>,
    #[command(flatten)]
    pub(super) write: RegistryWriteFlags,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct AgentDeleteArgs {
    /// Name of the agent
    pub(super) name: String,
    /// Version to delete [default: all versions]
    #[arg(long, value_parser = parse_version)]
    pub(super) version: Option<String>,
    /// Skip the confirmation prompt
    #[arg(long, short)]
    pub(super) yes: bool,
    #[command(flatten)]
    pub(super) write: RegistryWriteFlags,
}
