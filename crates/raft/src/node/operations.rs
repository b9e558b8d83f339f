//! The operations of the public handle: writes, consistent reads, membership changes, backups and
//! consistency checks. Each delegates to the component that implements it.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::command::{Command, Reply};
use quorate_core::time::{LogTime, MonotonicTime, Revision, WallClock};
use tokio::time::Instant;

use super::Node;
use super::alarms::{Alarm, AlarmKind};
use super::base_parts::NodeContext;
use crate::admin::backup::{Backup, BackupError, OpenBackup};
use crate::admin::hash_check::{self, HashComparison};
use crate::admin::streamed_backup::BackupState;
use crate::error::{ProposeError, QuotaUsage, ReadError};
use crate::membership::change_request::{MembershipChange, MembershipError};
use crate::write::quota::DataLimits;

impl Node {
    /// Replicates a command. Returns after a majority has it on disk and this node has applied it.
    ///
    /// # Errors
    /// [`ProposeError`] distinguishes "nothing was written" from "may have been written".
    pub async fn propose(
        &self,
        command: Command,
        deadline: Instant,
    ) -> Result<Reply, ProposeError> {
        self.inner.proposer.propose(command, deadline).await
    }

    /// Like [`Self::propose`], for the result of [`quorate_core::codec::encode_command`].
    ///
    /// # Errors
    /// As [`Self::propose`].
    pub async fn propose_encoded(
        &self,
        command: Bytes,
        deadline: Instant,
    ) -> Result<Reply, ProposeError> {
        self.inner.proposer.propose_encoded(command, deadline).await
    }

    /// Commits an entry that changes nothing, and returns the monotonic cluster time at it.
    ///
    /// Use this for a start time that is stored in a command. [`Self::monotonic_time`] can jump
    /// forward after a restart or an election, which would shorten a period measured from it.
    ///
    /// # Errors
    /// As [`Self::propose`].
    pub async fn commit_time(&self, deadline: Instant) -> Result<MonotonicTime, ProposeError> {
        self.propose(Command::RaiseLevel { level: 1 }, deadline).await?;
        Ok(self.store().with_state(|state| state.header().monotonic))
    }

    /// Checks a command against the data quota and this node's state, without proposing it.
    ///
    /// # Errors
    /// [`ProposeError::OverQuota`] if it does not fit.
    pub fn check_quota(&self, command: &Command) -> Result<(), ProposeError> {
        let NodeContext { peers, replica, .. } = &self.inner.context;
        let quota = &peers.local.quota;
        quota.check(&replica.store.snapshot(), command).map_err(|usage| quota.error(usage))
    }

    /// Returns the lowest value of each memory limit among the voters.
    #[must_use]
    pub fn data_limits(&self) -> DataLimits {
        self.inner.context.peers.local.quota.limits()
    }

    /// Returns a clause that names the voter that sets a limit. It starts with a comma, and is empty
    /// if all voters have the same limit.
    #[must_use]
    pub fn limit_source(&self, limit: fn(&DataLimits) -> u64) -> String {
        self.inner.context.peers.local.quota.limit_source(limit)
    }

    /// Replicates the tenants' levels in the data quota if this node leads and they have changed.
    ///
    /// # Errors
    /// As [`Self::propose`].
    pub async fn save_quota_levels(&self, deadline: Instant) -> Result<(), ProposeError> {
        let peers = &self.inner.context.peers;
        if self.is_leader()
            && let Some(command) = self.store().with_state(|it| peers.local.quota.level_update(it))
        {
            self.propose(command, deadline).await?;
        }
        Ok(())
    }

    /// Returns the data size on this node, and the cluster's quota.
    #[must_use]
    pub fn quota_usage(&self) -> QuotaUsage {
        let NodeContext { peers, replica, .. } = &self.inner.context;
        peers.local.quota.usage(&replica.store.snapshot())
    }

    /// Returns this node's data directory.
    #[must_use]
    pub fn data_dir(&self) -> PathBuf {
        self.inner.context.identity.data_dir()
    }

    /// Returns the cluster's current date: the wall-clock time that most members agree on.
    #[must_use]
    pub fn date(&self) -> LogTime {
        self.inner.context.replica.clock.date()
    }

    /// Returns a clock that reports [`Self::date`] without keeping this node alive.
    #[must_use]
    pub fn dates(&self) -> WallClock {
        self.inner.context.replica.clock.dates()
    }

    /// Waits until this node has applied every write that any node acknowledged before this call,
    /// so that a local read is linearizable. It uses Raft's ReadIndex protocol.
    ///
    /// # Errors
    /// [`ReadError`] if no leader confirms the read index, or this node does not catch up, before
    /// the deadline.
    pub async fn read_barrier(&self, deadline: Instant) -> Result<(), ReadError> {
        self.inner.reader.read_barrier(deadline).await
    }

    /// Waits until this node has applied a revision.
    ///
    /// # Errors
    /// [`ReadError::Behind`] at the deadline.
    pub async fn wait_revision(
        &self,
        revision: Revision,
        deadline: Instant,
    ) -> Result<(), ReadError> {
        self.inner.reader.wait_revision(revision, deadline).await
    }

    /// Executes a membership change or leadership transfer on the leader, and returns a description
    /// of the result.
    ///
    /// # Errors
    /// [`MembershipError`] if there is no leader, the change is rejected, or its outcome is
    /// unknown.
    pub async fn change_membership(
        &self,
        change: MembershipChange,
        deadline: Instant,
    ) -> Result<String, MembershipError> {
        self.inner.changer.submit(change, deadline).await
    }

    /// Returns whether this node is a leader that can write: a majority has recently acknowledged it,
    /// and the cluster has reached the floor of the feature levels. The leader's background tasks wait
    /// for this.
    #[must_use]
    pub fn is_leader(&self) -> bool {
        let NodeContext { leadership, replica, .. } = &self.inner.context;
        leadership.is_leader() && replica.has_floor_level()
    }

    /// Returns whether this node knows a leader. A leader without a majority does not count itself.
    #[must_use]
    pub fn has_leader(&self) -> bool {
        self.inner.readiness.has_leader()
    }

    /// Returns the cluster ID, or `None` until this node has bootstrapped or joined a cluster.
    #[must_use]
    pub fn cluster_id(&self) -> Option<u64> {
        self.inner.context.peers.cluster.get().copied()
    }

    /// Raises the alarm for stalled rollouts, or clears it if `alarm` is `None`.
    pub fn set_rollout_alarm(&self, alarm: Option<Alarm>) {
        self.inner.context.alarms.set(AlarmKind::Rollout, alarm, Duration::ZERO);
    }

    /// Raises the alarm for a shared resource, or clears it if `alarm` is `None`.
    pub fn set_capacity_alarm(&self, resource: &'static str, alarm: Option<Alarm>) {
        self.inner.context.alarms.set(AlarmKind::Capacity(resource), alarm, Duration::ZERO);
    }

    /// Raises the alarm for failing webhooks, or clears it if `alarm` is `None`.
    pub fn set_webhook_alarm(&self, alarm: Option<Alarm>) {
        self.inner.context.alarms.set(AlarmKind::Webhook, alarm, Duration::ZERO);
    }

    /// Returns whether clients may read and write on this node. False during an unresolved cluster
    /// ID conflict, while the node is leaving its cluster, and while it is fenced. Cheap enough for
    /// every request.
    #[must_use]
    pub fn may_serve(&self) -> bool {
        self.inner.readiness.may_serve()
    }

    /// Resolves a cluster ID conflict by keeping this node's data. Returns a description of the
    /// result.
    ///
    /// # Errors
    /// [`MembershipError::Rejected`] if the decision cannot be persisted.
    pub async fn keep_data(&self) -> Result<String, MembershipError> {
        self.inner.conflicts.keep_data().await
    }

    /// Makes this node join the cluster of the node at a peer address. If this node belongs to
    /// another cluster, it must be restarted ([`Node::restart_requested`]), which sets its data aside.
    /// Returns the cluster ID and a description of the result.
    ///
    /// # Errors
    /// [`MembershipError::Rejected`] with the reason why the node cannot join.
    pub async fn join(
        &self,
        address: &str,
        discard_data: bool,
    ) -> Result<(u64, String), MembershipError> {
        self.inner.conflicts.join(address, discard_data).await
    }

    /// Resolves when this node must be restarted on the same data directory.
    pub async fn restart_requested(&self) {
        self.inner.conflicts.restart_requested().await;
    }

    /// Writes a backup that includes every write acknowledged by any node before this call, and
    /// retains it for download.
    ///
    /// # Errors
    /// [`BackupError`] if the read barrier fails or the backup cannot be written.
    pub async fn begin_backup(&self, deadline: Instant) -> Result<Backup, BackupError> {
        self.read_barrier(deadline).await?;
        self.begin_stale_backup().await
    }

    /// Writes a backup of this node's applied state, and retains it for download. It needs no
    /// leader, so it may lack acknowledged writes. If the log is missing, it needs no disk either.
    ///
    /// # Errors
    /// [`BackupError`] if the backup cannot be written.
    pub async fn begin_stale_backup(&self) -> Result<Backup, BackupError> {
        let NodeContext { log, replica, .. } = &self.inner.context;
        if log.is_missing().await {
            let source = BackupState {
                state: replica.store.snapshot(),
                cluster_id: self.cluster_id().unwrap_or_default(),
                keys: replica.snapshots.keys().clone(),
            };
            return Ok(self.inner.streamed_backups.add(source).await?);
        }
        Ok(Arc::clone(&self.inner.backups).add().await?)
    }

    /// Like [`Self::begin_backup`], but opens the backup instead of retaining it for download.
    ///
    /// # Errors
    /// [`BackupError`] if the read barrier fails, or the backup cannot be written or verified.
    pub async fn open_backup(&self, deadline: Instant) -> Result<OpenBackup, BackupError> {
        self.read_barrier(deadline).await?;
        Ok(Arc::clone(&self.inner.backups).open().await?)
    }

    /// Raises the alarm for work that is suspended since a restore, or clears it.
    pub fn set_restore_alarm(&self, alarm: Option<Alarm>) {
        self.inner.context.alarms.set(AlarmKind::Restore, alarm, Duration::ZERO);
    }

    /// Raises the alarm for overdue scheduled backups, or clears it.
    pub fn set_backup_alarm(&self, alarm: Option<Alarm>) {
        self.inner.context.alarms.set(AlarmKind::Backup, alarm, Duration::ZERO);
    }

    /// Returns the time since this node was last in contact with a leader or, as the leader, with a
    /// majority. Returns `None` if there was no contact since this process started.
    #[must_use]
    pub fn leader_contact_age(&self) -> Option<Duration> {
        let leadership = &self.inner.context.leadership;
        leadership.has_had_contact().then(|| leadership.contact_age())
    }

    /// Reads a chunk of a backup, at most [`crate::admin::backup::MAX_CHUNK_BYTES`] long. Within
    /// that limit, a short chunk marks the end of the file.
    ///
    /// # Errors
    /// [`BackupError`] if the backup does not exist or cannot be read.
    pub async fn read_backup(
        &self,
        name: &str,
        offset: u64,
        length: usize,
    ) -> Result<Bytes, BackupError> {
        match self.inner.streamed_backups.get(name) {
            Some(streamed) => Ok(streamed.read(offset, length).await?),
            None => self.inner.backups.read(name, offset, length).await,
        }
    }

    /// Compares the state of all members at one revision. Concurrent writes do not affect the
    /// result.
    ///
    /// # Errors
    /// [`ProposeError`] if the checkpoint command, which makes each member record its hash, fails.
    pub async fn compare(&self, deadline: Instant) -> Result<HashComparison, ProposeError> {
        hash_check::compare(&self.inner.proposer, &self.inner.context, deadline).await
    }
}
