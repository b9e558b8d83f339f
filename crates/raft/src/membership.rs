//! Cluster membership: bootstrap, joining, handshakes and membership changes.
//!
//! Only the leader makes changes, one at a time under a lock. Each change is conditional on the log
//! ID of the membership that it was based on, which detects a concurrent change by another leader.

mod change;
mod codec;
mod decide;
mod decision;
mod founding;
mod heard;
mod hello;
mod introductions;
mod join;
mod tend;
mod watch;

pub use self::change::{Change, MembershipError};
pub(crate) use self::decision::Decision;
pub(crate) use self::heard::Hearing;
pub(crate) use self::introductions::{Introductions, Myself};
pub(crate) use self::tend::Tending;
pub use crate::release::{FEATURE_LEVEL, RELEASE};
