//! Arguments that name a configuration and the file that holds its content.

use std::path::PathBuf;

use clap::{Arg, ArgMatches, value_parser};

use super::ContentSource;
use crate::cli::args::option;
use crate::cli::data_args::optional_text;

pub(super) fn config_name() -> Arg {
    Arg::new("name")
        .value_name("NAME")
        .required(true)
        .help("Configuration, as [[NAMESPACE/]GROUP/]DATA-ID")
}

pub(super) fn encoding() -> Arg {
    option(
        "encoding",
        "encoding",
        "NAME",
        "Encoding of a file without a byte order mark, such as gbk or latin1 [default: utf-8]",
    )
}

pub(super) fn file_flag(help: &'static str) -> Arg {
    option("file", "file", "FILE", help).short('f').value_parser(value_parser!(PathBuf))
}

/// Returns the arguments that select the content to publish. [`source`] reads them.
pub(super) fn source_arguments() -> [Arg; 3] {
    [
        Arg::new("path")
            .value_name("FILE")
            .value_parser(value_parser!(PathBuf))
            .help("File with the content [default: standard input]"),
        file_flag("Same as the FILE argument; - is standard input").conflicts_with("path"),
        encoding(),
    ]
}

/// Returns the content source selected by [`source_arguments`].
pub(super) fn source(flags: &ArgMatches) -> ContentSource {
    let file = flags.get_one::<PathBuf>("file").or_else(|| flags.get_one("path"));
    ContentSource {
        file: file.cloned().unwrap_or_else(|| "-".into()),
        encoding: optional_text(flags, "encoding"),
    }
}
