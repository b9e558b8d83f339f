//! Runs openraft's storage test suite on the log, with a stub state machine.

use futures_util::{Stream, StreamExt};
use openraft::OptionalSend;
use openraft::StorageError;
use openraft::alias::{SnapshotMetaOf, SnapshotOf};
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft::testing::log::{StoreBuilder, Suite};

use super::*;
use crate::types::StoredMembership;

#[derive(Debug, Clone, Default)]
struct StubStateMachine {
    applied: Option<LogId>,
    membership: StoredMembership,
    snapshot: Arc<Mutex<Option<SnapshotMetaOf<TypeConfig>>>>,
}

impl RaftSnapshotBuilder<TypeConfig> for StubStateMachine {
    type SnapshotData = ();

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<TypeConfig, ()>> {
        let meta = SnapshotMetaOf::<TypeConfig> {
            last_log_id: self.applied,
            last_membership: self.membership.clone(),
        };
        *self.snapshot.lock() = Some(meta.clone());
        Ok(SnapshotOf::<TypeConfig, ()> { meta, snapshot: () })
    }
}

impl RaftStateMachine<TypeConfig> for StubStateMachine {
    type SnapshotData = ();
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        while let Some(item) = entries.next().await {
            let (entry, _) = item?;
            self.applied = Some(entry.log_id);
            if let EntryPayload::Membership(members) = entry.payload {
                self.membership = StoredMembership::new(Some(entry.log_id), members);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMetaOf<TypeConfig>,
        (): (),
    ) -> io::Result<()> {
        self.applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        *self.snapshot.lock() = Some(meta.clone());
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<TypeConfig, ()>>> {
        let meta = self.snapshot.lock().clone();
        Ok(meta.map(|meta| SnapshotOf::<TypeConfig, ()> { meta, snapshot: () }))
    }
}

/// Creates a log with these options for each test of openraft's suite.
struct LogBuilder(LogOptions);

impl StoreBuilder<TypeConfig, LogStore, StubStateMachine, TempDir> for LogBuilder {
    async fn build(
        &self,
    ) -> Result<(TempDir, LogStore, StubStateMachine), StorageError<TypeConfig>> {
        let log = TestLog::new(self.0.clone()).await;
        Ok((log.dir, log.store, StubStateMachine::default()))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn openraft_suite() {
    Suite::test_all(LogBuilder(LogOptions { segment_bytes: 1 << 20, ..LogOptions::default() }))
        .await
        .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn openraft_suite_from_disk() {
    let options = LogOptions { segment_bytes: 512, cache_bytes: 0, ..small() };
    Suite::test_all(LogBuilder(options)).await.unwrap();
}
