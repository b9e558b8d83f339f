//! Denied requests.
//!
//! - [`denied`], [`reason`]: the error of a denial, and its explanation.
//! - [`summary`], [`clients`]: recent denials, and the keys that each client was denied.

pub(super) mod clients;
pub(super) mod denied;
pub(super) mod reason;
pub(super) mod summary;
