//! Arguments of `quorate config diff`.

use std::path::PathBuf;

use clap::{ArgGroup, Args};

use crate::cli::config::args::content::EncodingFlag;
use crate::cli::config::promote::args::NamespacePair;

#[derive(Debug, Clone, Args)]
#[command(
    after_help = "Without NAME, --from and --to compare two whole namespaces. \
        Exit code: 0 if there are no differences, 1 if there are, 2 on error.",
    group = ArgGroup::new("with").args(["other", "file", "revision", "to"]),
    mut_arg("from", |flag| flag.conflicts_with_all(["other", "file", "revision"]))
)]
pub(in crate::cli) struct DiffArgs {
    /// Configuration, as [[NAMESPACE/]GROUP/]DATA-ID
    #[arg(required_unless_present = "from")]
    pub(in crate::cli::config) name: Option<String>,
    /// Configuration to compare with
    pub(in crate::cli::config) other: Option<String>,
    #[command(flatten)]
    pub(in crate::cli::config) namespaces: NamespacePair,
    /// Compare with this file; - is standard input
    #[arg(long, short)]
    pub(in crate::cli::config) file: Option<PathBuf>,
    /// Compare with the content at this revision
    #[arg(long, value_name = "N")]
    pub(in crate::cli::config) revision: Option<u64>,
    #[command(flatten)]
    pub(in crate::cli::config) encoding: EncodingFlag,
}
