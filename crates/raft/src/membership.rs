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

pub use self::change::{MembershipChange, MembershipError};
pub(crate) use self::decision::ConflictState;
pub(crate) use self::heard::PeerStatuses;
pub(crate) use self::introductions::{Handshakes, LocalNode};
pub(crate) use self::tend::ReconcileSettings;
pub use crate::release::{FEATURE_LEVEL, RELEASE};
