//! Parsers and formatters. They do not depend on the rest of the server.
//!
//! - [`form`], [`lenient_json`], [`boolean`]: request parameters.
//! - [`base64`], [`date`], [`format`](mod@format), [`encoding`]: Base64, dates, numbers and text files.
//! - [`glob`], [`position`]: wildcard patterns and positions in text.
//! - [`archive`]: Nacos's ZIP archives.

pub(crate) mod archive;
pub(crate) mod base64;
pub(crate) mod boolean;
pub(crate) mod date;
pub(crate) mod encoding;
pub(crate) mod form;
pub(crate) mod format;
pub(crate) mod glob;
#[cfg(test)]
pub(crate) mod golden;
pub(crate) mod lenient_json;
pub(crate) mod name_filter;
pub(crate) mod position;
