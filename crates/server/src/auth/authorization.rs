//! The checks of what a caller may do.
//!
//! - [`caller`], [`authorized`]: the caller of a request, and the keys that it has authorized.
//! - [`account`]: the current permissions of a user who is not making a request.
//! - [`ai`]: permissions on MCP servers, agents and their endpoints.
//! - [`masked_read`]: the permission to read configs with their secrets masked.
//! - [`proposal`]: the permission to request a rollout.
//! - [`reviewer`]: the two-person rule.
//! - [`scope`]: whether a caller may read every config of a namespace or group.

mod account;
pub(super) mod ai;
pub(super) mod authorized;
pub(super) mod caller;
pub(super) mod masked_read;
mod proposal;
pub(crate) mod reviewer;
mod scope;
