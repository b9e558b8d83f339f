//! The settings that a node starts with. The server crate reads and validates them.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_core::time::WallClock;

use super::history_retention::HistoryRetention;
use crate::encryption::keyring::Keyring;
use crate::host::Host;
use crate::peer::certificates::Certificates;
use crate::peer::gate::ReadEnforcement;
use crate::types::Member;
pub use crate::write::quota::DataLimits;

/// The startup settings of a node.
#[derive(Debug, Clone)]
pub struct NodeSettings {
    /// The directory for all persistent data.
    pub data_dir: PathBuf,
    /// The addresses that this node advertises. A nonempty `peers` must include this node's peer
    /// address.
    pub local_member: Member,
    /// The peer addresses of the initial members, including this node. Empty for a single node.
    pub peers: Vec<String>,
    /// Whether the node only joins an existing cluster and never bootstraps one.
    pub join_only: bool,
    /// Whether a node that has state is ready while it has no leader.
    pub ready_without_leader: bool,
    /// The start of a CLI command that addresses this node when run on its host, such as `quorate
    /// cluster`. Alarms use it to suggest commands.
    pub command: String,
    /// Whether an empty node automatically replaces the voter at its address that lost its disk.
    pub auto_replace: bool,
    /// Time for which a voter must be unreachable before it is replaced automatically.
    pub auto_replace_after: Duration,
    /// Whether to keep the leader from raising the feature level of an existing cluster.
    pub hold_feature_level: bool,
    /// History retention limits.
    pub history: HistoryRetention,
    /// This node's data limits. The lowest among the voters apply.
    pub data_limits: DataLimits,
    /// The cluster secrets. Every peer call is checked against all of them, and this node presents
    /// the first.
    pub secrets: Vec<String>,
    /// Reads whether access control is enforced. If it is, a single node without a cluster secret
    /// accepts no peers.
    pub read_enforcement: ReadEnforcement,
    /// Node certificates for the TLS handshake, used in addition to or instead of the cluster
    /// secret.
    pub certificates: Option<Certificates>,
    /// The keys for encryption at rest.
    pub keyring: Arc<Keyring>,
    /// Interval between the leader's heartbeats.
    pub heartbeat: Duration,
    /// Minimum election timeout.
    pub election_min: Duration,
    /// Maximum election timeout.
    pub election_max: Duration,
    /// Log growth in bytes that triggers a snapshot.
    pub snapshot_threshold_bytes: u64,
    /// Time since the last snapshot that triggers a new one, if entries were applied.
    pub snapshot_interval: Duration,
    /// Bytes of log retained after a snapshot, so that lagging followers can catch up without one.
    pub log_keep_bytes: u64,
    /// Size of one log segment.
    pub segment_bytes: u32,
    /// The wall clock.
    pub wall_clock: WallClock,
    /// Threshold, in percent of a service's instances, above which the ephemeral instances of an
    /// unreachable node are retained longer.
    pub orphan_protect_percent: usize,
    /// The operating system, or a simulation of it.
    pub host: Host,
}
