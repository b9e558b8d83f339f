//! Parsers and formatters for the encodings that clients use. They do not depend on the rest of the
//! server.

pub(crate) mod base64;
pub(crate) mod date;
pub(crate) mod digits;
pub(crate) mod fields;
pub(crate) mod flag;
pub(crate) mod lines;
pub(crate) mod pairs;
pub(crate) mod pattern;
