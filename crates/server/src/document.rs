//! The document model: reads config content as an application does. Only this module knows the
//! formats. The reference is how Spring Boot and Spring Cloud Alibaba load them.
//!
//! - [`format`] chooses the format, and [`readers`] calls its reader: [`yaml`], [`properties`],
//!   [`json`], [`toml`] or [`xml`]. Each enforces its cost limits.
//! - A reader walks the text once, and reports to a [`reading`], which collects [`findings`] in
//!   content of any size. For smaller content, it can also build a [`tree`].
//! - [`flat`] lists a tree's scalars, [`outline`] its positions, and [`keys`] the values that apply
//!   in each of its [`profiles`].
//! - [`merge`] copies keys between texts with [`edit`], and verifies the result. [`lookup`] reads
//!   and sets one key. [`padding`] changes the text but no value. [`three_way`] merges two edits.
//! - [`key_name`] is the only parser and matcher of a key's name, with the spellings that
//!   [`key_path`] defines. [`locate`] finds a key in a text, and [`replace`] changes a value.

mod edit;
pub mod error;
pub(crate) mod findings;
pub(crate) mod flat;
pub mod format;
pub(crate) mod fuzz;
mod json;
pub(crate) mod key_name;
pub(crate) mod key_path;
pub(crate) mod keys;
pub(crate) mod locate;
pub mod lookup;
pub(crate) mod merge;
mod outline;
pub mod padding;
pub mod pitfall;
mod profile_check;
pub(crate) mod profiles;
mod properties;
pub(crate) mod readers;
mod reading;
pub(crate) mod replace;
#[cfg(test)]
mod tests;
pub(crate) mod text;
pub(crate) mod three_way;
pub(crate) mod toml;
pub(crate) mod tree;
mod value;
mod xml;
mod yaml;
