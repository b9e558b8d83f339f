//! The settings of a simulated node.

use std::sync::Arc;
use std::time::Duration;

use quorate_core::time::WallClock;
use quorate_raft::encryption::keyring::{EncryptionKey, Keyring};
use quorate_raft::node::history_retention::HistoryRetention;
use quorate_raft::node::settings::NodeSettings;
use quorate_raft::peer::gate::AuthEnforcement;
use quorate_raft::types::Member;

use super::{EPOCH_MS, World, address, http_address};
use crate::plan::{ENCRYPTION_KEYS, key_id};

/// Size of a log segment. It is small, so that segments roll and snapshots are taken and sent many
/// times in a run.
const SEGMENT_BYTES: u32 = 16 << 10;
const SNAPSHOT_EVERY_BYTES: u64 = 12 << 10;
const LOG_KEEP_BYTES: u64 = 6 << 10;

impl World {
    /// Returns the keyring of a node that is starting.
    fn keyring(&self, index: usize) -> Arc<Keyring> {
        let keys = if self.plan.is_encrypted { 0..ENCRYPTION_KEYS } else { 0..0 };
        let keys = keys.map(|number| EncryptionKey::new(key_id(number), [number; 32]));
        Keyring::new(keys.collect(), self.host(index))
    }

    pub(super) fn config(self: &Arc<Self>, index: usize) -> NodeSettings {
        let world = Arc::downgrade(self);
        let now = move || world.upgrade().map_or(EPOCH_MS, |world| world.now_ms(index));
        let voters = self.plan.environment.voters;
        let discovery = self.plan.discovery.as_ref();
        let factor = discovery.map_or(1, |it| it.raft_timeout_factor);
        let http = discovery.map(|_| http_address(index)).unwrap_or_default();
        NodeSettings {
            data_dir: self.slots[index].data_dir.clone(),
            local_member: Member { peer: address(index), http, ..Member::default() },
            peers: (0..voters).filter(|_| index < voters).map(address).collect(),
            join_only: index >= voters,
            ready_without_leader: discovery.is_some() && index >= voters,
            command: "quorate cluster".to_owned(),
            hold_feature_level: false,
            auto_replace: false,
            auto_replace_after: Duration::from_secs(30),
            history: HistoryRetention::default(),
            secrets: vec!["secret".to_owned()],
            read_enforcement: |_, _| AuthEnforcement::Off,
            certificates: None,
            keyring: self.keyring(index),
            heartbeat: Duration::from_millis(100) * factor,
            election_min: Duration::from_millis(400) * factor,
            election_max: Duration::from_millis(800) * factor,
            snapshot_threshold_bytes: SNAPSHOT_EVERY_BYTES,
            snapshot_interval: Duration::from_secs(3600),
            log_keep_bytes: LOG_KEEP_BYTES,
            segment_bytes: SEGMENT_BYTES,
            wall_clock: WallClock::new(now),
            orphan_protect_percent: discovery.map_or(50, |it| it.held_back_percent),
            data_limits: Default::default(),
            host: self.host(index),
        }
    }
}
