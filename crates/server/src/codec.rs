//! Parsers and formatters. They do not depend on the rest of the server.
//!
//! - [`form`], [`lenient_json`], [`boolean`]: request parameters.
//! - [`base64`], [`date`], [`time`], [`text_encoding`]: Base64, date formats, time parsing and text files.
//! - [`bounded_json`], [`yaml_cost`]: memory limits for parsing.
//! - [`excerpt`], [`json_size`]: size limits for error messages and responses.
//! - [`glob`], [`line_column`]: wildcard patterns and positions in text.
//! - [`archive`], [`properties`]: Nacos's ZIP archives and Java properties files.
//! - [`sql`], [`json_export`]: dumps of Nacos's database, and exports of Apollo, Consul and etcd.
//! - [`shell`]: quoting for suggested commands.
//! - [`config_keys`]: the keys that a change adds to a config.

pub(crate) mod archive;
pub(crate) mod base64;
pub(crate) mod boolean;
pub(crate) mod bounded_json;
pub(crate) mod config_keys;
pub(crate) mod date;
pub(crate) mod excerpt;
pub(crate) mod fast_hash;
pub(crate) mod form;
pub(crate) mod glob;
#[cfg(test)]
pub(crate) mod golden;
pub(crate) mod hex_and_address;
pub(crate) mod json_export;
pub(crate) mod json_size;
pub(crate) mod lenient_json;
pub(crate) mod line_column;
pub(crate) mod name_filter;
pub(crate) mod properties;
pub(crate) mod shell;
pub(crate) mod sql;
pub(crate) mod text_encoding;
pub(crate) mod time;
pub(crate) mod yaml_cost;
