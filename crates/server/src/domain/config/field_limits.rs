//! The limits of a config's metadata. Lengths are in UTF-16 code units, as Nacos counts them.

pub(crate) const MAX_APP_UNITS: usize = 128;
pub(crate) const MAX_DESCRIPTION_UNITS: usize = 128;
pub(crate) const MAX_USE_UNITS: usize = 32;
pub(crate) const MAX_EFFECT_UNITS: usize = 32;
pub(crate) const MAX_SCHEMA_UNITS: usize = 32_768;
pub(crate) const MAX_DATA_KEY_UNITS: usize = 1024;
pub(super) const MAX_TAGS: usize = 5;
pub(super) const MAX_TAG_UNITS: usize = 64;
/// Maximum length of all tags together, including the commas.
pub(super) const MAX_ALL_TAGS_UNITS: usize = 1024;
