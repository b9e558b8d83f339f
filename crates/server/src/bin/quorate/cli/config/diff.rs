//! `quorate config diff` and `config view`, and the masking of the contents that the CLI compares.

pub(super) mod args;
pub(in crate::cli) mod masked_diff;
pub(super) mod namespaces;
