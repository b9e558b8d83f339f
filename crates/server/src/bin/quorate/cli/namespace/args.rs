//! Arguments of `quorate namespace`.

use clap::Subcommand;

use super::freeze::FreezeArgs;
use super::unfreeze::UnfreezeArgs;

#[derive(Debug, Clone, Subcommand)]
pub(crate) enum NamespaceCommand {
    /// List namespaces
    #[command(visible_alias = "ls")]
    List,
    /// Show a namespace, and whether it is frozen
    #[command(visible_alias = "show", alias = "describe")]
    Get {
        /// Namespace ID
        id: String,
    },
    /// Create a namespace
    #[command(visible_alias = "add")]
    Create {
        /// Namespace ID, which clients and -n use
        id: String,
        /// Display name [default: the ID]
        #[arg(long, value_name = "TEXT")]
        name: Option<String>,
        /// Description of the namespace
        #[arg(long, value_name = "TEXT")]
        description: Option<String>,
    },
    /// Change the display name of a namespace; its ID stays the same
    Rename {
        /// Namespace ID
        id: String,
        /// New display name
        #[arg(value_name = "TEXT")]
        name: String,
    },
    /// Block configuration changes in a namespace for a period
    Freeze(FreezeArgs),
    /// End the freeze of a namespace early
    Unfreeze(UnfreezeArgs),
    /// Delete a namespace
    #[command(visible_aliases = ["rm", "remove"], alias = "del")]
    Delete {
        /// Namespace ID
        id: String,
        /// Delete the namespace even if it has configurations; they remain readable
        #[arg(long)]
        force: bool,
    },
}
