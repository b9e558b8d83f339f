//! The write path.
//!
//! - [`propose`]: submits a command and waits for its result.
//! - [`pending`]: tracks this node's proposals until they are applied.
//! - [`forward`]: sends proposals from a follower to the leader.
//! - [`batch`]: queues proposals on the leader and appends them in batches.
//! - [`quota`]: rejects proposals that would take the data over its quota.

pub(crate) mod batch;
pub(crate) mod forward;
pub(crate) mod pending;
pub(crate) mod propose;
pub(crate) mod quota;
