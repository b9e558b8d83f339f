//! `--json` and `-o/--output`.

use clap::error::ErrorKind;
use clap::{Arg, Args, ValueEnum};

/// The position of the output flags in `--help`: after a command's own flags.
pub(in crate::cli) const OUTPUT_ORDER: usize = 100;

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum OutputFormat {
    Json,
    #[value(alias = "text")]
    Table,
}

/// The flags that select the output format.
#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct OutputArgs {
    /// Print JSON; same as --output json
    #[arg(long, global = true)]
    json: bool,
    /// Output format [default: table]
    #[arg(long, short, value_name = "FORMAT", global = true, display_order = OUTPUT_ORDER + 2)]
    output: Option<OutputFormat>,
}

impl OutputArgs {
    /// Returns true if either flag selects JSON, and fails if the flags contradict each other.
    pub(in crate::cli) fn is_json(&self) -> Result<bool, clap::Error> {
        if self.json && self.output == Some(OutputFormat::Table) {
            let message = "--json cannot be used with --output table";
            return Err(clap::Error::raw(ErrorKind::ArgumentConflict, message));
        }
        Ok(self.json || self.output == Some(OutputFormat::Json))
    }
}

/// Gives `--json` a help text for one command, and lists it after that command's own flags.
pub(in crate::cli) fn json_help(help: &'static str) -> impl FnOnce(Arg) -> Arg {
    move |json| json.help(help).display_order(OUTPUT_ORDER)
}
