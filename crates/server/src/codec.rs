//! Parsers and formatters. They do not depend on the rest of the server.
//!
//! - [`form`], [`lenient_json`], [`boolean`]: request parameters.
//! - [`json_body`]: the bodies of the native API, and their errors.
//! - [`base64`], [`date`], [`time`], [`text_encoding`]: Base64, date formats, time parsing and text files.
//! - [`bounded_json`], [`yaml_cost`], [`yaml_limits`]: memory and nesting limits for parsing.
//! - [`excerpt`], [`json_size`]: size limits for error messages and responses.
//! - [`glob`], [`line_column`]: wildcard patterns and positions in text.
//! - [`archive`], [`properties`]: Nacos's ZIP archives and Java properties files.
//! - [`sql`], [`json_export`]: dumps of Nacos's database, and exports of Apollo, Consul and etcd.
//! - [`escapes`]: the search for a value that is written with escape sequences.
//! - [`shell`]: quoting for suggested commands.

pub mod archive;
pub mod base64;
pub(crate) mod boolean;
pub mod bounded_json;
pub mod date;
pub(crate) mod escapes;
pub mod excerpt;
pub(crate) mod fast_hash;
pub mod form;
pub mod glob;
#[cfg(test)]
pub(crate) mod golden;
pub mod hex_and_address;
pub(crate) mod json_body;
pub mod json_export;
#[cfg(test)]
pub(crate) mod json_schema;
pub(crate) mod json_size;
pub(crate) mod lenient_json;
pub(crate) mod line_column;
pub mod name_filter;
pub mod properties;
pub mod sql;
pub mod text_encoding;
pub mod time;
pub(crate) mod yaml_cost;
pub(crate) mod yaml_limits;

pub use quorate_core::shell;
