//! Cluster membership: bootstrap, joining, handshakes and membership changes.
//!
//! Only the leader makes changes, one at a time under a lock. Each change is conditional on the log
//! ID of the membership that it was based on, which detects a concurrent change by another leader.
//!
//! - `bootstrap`, `join`: create a cluster, or join one.
//! - `change_request`, `change`, `reconcile`: change the members.
//! - `feature_level`, `level_reports`, `level_raiser`: decide and raise the feature level.
//! - `handshake`, `incarnations`, `conflict`: identify peers, and detect copied data directories
//!   and nodes of other clusters.
//! - `handshake_schedule`, `handshake_results`, `alarm_monitor`, `disk_space`: track the state of
//!   the other nodes.
//! - `progress`, `voter_health`: the leader's view of the other members.
//! - `current_leader`, `transfer`, `leader_eligibility`: track the leader, and transfer leadership.

pub(crate) mod alarm_monitor;
pub(crate) mod bootstrap;
pub(crate) mod change;
pub(crate) mod change_request;
mod codec;
pub(crate) mod conflict;
pub(crate) mod current_leader;
pub(crate) mod disk_space;
pub(crate) mod feature_level;
pub(crate) mod format;
pub(crate) mod handshake;
pub(crate) mod handshake_results;
pub(crate) mod handshake_schedule;
pub(crate) mod incarnations;
pub(crate) mod join;
pub(crate) mod leader_eligibility;
pub(crate) mod level_raiser;
pub(crate) mod level_reports;
mod progress;
pub(crate) mod reconcile;
pub(crate) mod transfer;
pub(crate) mod voter_health;

pub use self::change_request::{MembershipChange, MembershipError};
pub use self::feature_level::{UpgradeError, UpgradeStatus};
pub use crate::node::version::{
    FEATURE_LEVEL, FLOOR_LEVEL, OLDEST_SUPPORTED_RELEASE, RELEASE, is_supported_release,
};
