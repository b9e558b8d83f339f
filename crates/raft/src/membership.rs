//! Cluster membership: bootstrap, joining, handshakes and membership changes.
//!
//! Only the leader makes changes, one at a time under a lock. Each change is conditional on the log
//! ID of the membership that it was based on, which detects a concurrent change by another leader.
//!
//! - `bootstrap`, `join`, `change`, `reconcile`: create a cluster and change its members.
//! - `handshake`, `incarnations`, `conflict`: identify peers, and detect copies and other clusters.
//! - `monitor`, `peer_status`, `disk_space`: track the state of the other nodes.
//! - `leader`, `leader_eligibility`: track the leader, and transfer leadership when necessary.

mod bootstrap;
mod change;
mod codec;
mod conflict;
pub(crate) mod disk_space;
pub(crate) mod format;
mod handshake;
pub(crate) mod incarnations;
mod join;
pub(crate) mod leader;
pub(crate) mod leader_eligibility;
mod monitor;
mod peer_status;
mod reconcile;

pub use self::change::{MembershipChange, MembershipError};
pub(crate) use self::conflict::state::ConflictState;
pub(crate) use self::handshake::state::{Handshakes, LocalNode};
pub(crate) use self::peer_status::PeerStatuses;
pub(crate) use self::reconcile::ReconcileSettings;
pub use crate::node::version::{FEATURE_LEVEL, RELEASE};
