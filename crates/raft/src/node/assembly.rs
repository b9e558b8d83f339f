//! Creates the components of a node, connects them and starts their background tasks.
//!
//! Each component owns its state, and holds only the components that it calls. They form layers, in
//! the order in which [`NodeState::new`] creates them. None refers back to the node.

use std::fmt;
use std::sync::Arc;

use tokio::runtime::Handle;

use super::base_parts::NodeContext;
use super::catch_up::CatchUp;
use super::compaction::Maintenance;
use super::compaction::discarded_files::delete_discarded_files;
use super::compaction::snapshotter::Snapshotter;
use super::history_retention::HistoryTrimmer;
use super::identity_watch::IdentityWatch;
use super::notifications::Notifications;
use super::readiness::Readiness;
use super::settings::NodeSettings;
use super::staleness::{PeerView, StalenessMonitor};
use super::startup::election::EarlyElection;
use crate::admin::backup::BackupDir;
use crate::admin::streamed_backup::StreamedBackups;
use crate::encryption::rewriter::{Rewriter, RewriterParts};
use crate::encryption::rotation::KeyRotator;
use crate::ephemeral::sync::InstanceSync;
use crate::integrity::hash_monitor::HashMonitor;
use crate::integrity::kept_stores;
use crate::integrity::log_repair::LogRepair;
use crate::membership::alarm_monitor::MemberMonitor;
use crate::membership::bootstrap::Bootstrapper;
use crate::membership::change::MembershipChanger;
use crate::membership::conflict::ConflictDetector;
use crate::membership::conflict::resolve::ConflictResolver;
use crate::membership::handshake::Handshaker;
use crate::membership::handshake_schedule::MemberProber;
use crate::membership::join::JoinHandler;
use crate::membership::leader_eligibility::EligibilityMonitor;
use crate::membership::level_raiser::LevelRaiser;
use crate::membership::reconcile::Reconciler;
use crate::membership::transfer::LeaderTransfer;
use crate::membership::voter_health::Voters;
use crate::peer::Network;
use crate::peer::heartbeat::HeartbeatSender;
use crate::peer::latency_monitor::LatencyProber;
use crate::peer::query::QueryHandlerSlot;
use crate::peer::service::{PeerHandlers, PeerService};
use crate::peer::snapshot::install::SnapshotInstaller;
use crate::peer::snapshot::receiver::SnapshotReceiver;
use crate::read::ConsistentReader;
use crate::read::read_index::ReadIndex;
use crate::write::propose::Proposer;

/// The components of a node, to which its public handle, `Node`, delegates.
pub(super) struct NodeState {
    pub(super) notifications: Arc<Notifications>,
    pub(super) readiness: Arc<Readiness>,
    pub(super) transfer: Arc<LeaderTransfer>,
    pub(super) proposer: Arc<Proposer>,
    pub(super) handshaker: Arc<Handshaker>,
    pub(super) reader: ConsistentReader,
    pub(super) changer: Arc<MembershipChanger>,
    pub(super) conflicts: ConflictResolver,
    pub(super) instances: Arc<InstanceSync>,
    pub(super) queries: Arc<QueryHandlerSlot>,
    pub(super) snapshotter: Arc<Snapshotter>,
    pub(super) backups: Arc<BackupDir>,
    pub(super) streamed_backups: Arc<StreamedBackups>,
    pub(super) rotator: Arc<KeyRotator>,
    pub(super) peer_service: Arc<PeerService>,
    /// Dropped last, because it holds the lock on the data directory.
    pub(super) context: NodeContext,
}

impl fmt::Debug for NodeState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node")
            .field("id", &self.context.peers.id)
            .field("me", &self.context.peers.local.member)
            .finish_non_exhaustive()
    }
}

impl NodeState {
    /// Creates the node's components, and starts maintenance on `raft_runtime` and notifications on
    /// `api_runtime`. Also returns the tasks to start once this node accepts peer calls.
    ///
    /// Changing the order in which tasks start changes the run that each simulation seed produces.
    pub(super) async fn new(
        context: NodeContext,
        network: Network,
        notifications: Notifications,
        settings: &NodeSettings,
        raft_runtime: &Handle,
        api_runtime: &Handle,
    ) -> (Self, ClusterTasks) {
        let readiness = Arc::new(Readiness::new(&context, settings.ready_without_leader));
        let instances = Arc::new(InstanceSync::new(&context, settings));
        let handshaker = Arc::new(Handshaker::new(&context, &readiness, &instances.wait));
        let voters = Arc::new(Voters::new(&context, &network.peer_space));
        let transfer = Arc::new(LeaderTransfer::new(&context, &voters, &handshaker));
        let proposer = Arc::new(Proposer::new(&context, &voters, raft_runtime));
        let read_index = Arc::new(ReadIndex::new(&context));
        let changer = Arc::new(MembershipChanger::new(&context, &handshaker, &transfer, &proposer));
        let queries = Arc::new(QueryHandlerSlot::default());
        let snapshotter = Arc::new(Snapshotter::new(&context, &network.snapshot_transfers));
        let receiver = Arc::new(SnapshotReceiver::new(&context.replica.snapshots));
        let handlers = PeerHandlers {
            handshaker: Arc::clone(&handshaker),
            joins: JoinHandler::new(&context, &handshaker, &changer),
            changer: Arc::clone(&changer),
            proposer: Arc::clone(&proposer),
            read_index: Arc::clone(&read_index),
            installer: Arc::new(SnapshotInstaller::new(&context, &receiver)),
            instances: Arc::clone(&instances),
            queries: Arc::clone(&queries),
        };
        let peers = Arc::new(PeerView::new(&context, &instances));
        let cluster_tasks = ClusterTasks {
            heartbeats: HeartbeatSender::new(&context, &network.control),
            hashes: HashMonitor::new(&context, &transfer),
            latency: LatencyProber::new(&context, &network.control),
            eligibility: EligibilityMonitor::new(&context, &voters, &transfer),
            catch_up: CatchUp::new(&context, &readiness, &read_index, &peers, &settings.data_dir)
                .await,
            staleness: StalenessMonitor::new(&context, &readiness, &peers),
            bootstrapper: Bootstrapper::new(&context, &handshaker),
            prober: MemberProber::new(&context, &handshaker),
            conflicts: ConflictDetector::new(&context, &readiness, &handshaker),
        };
        cluster_tasks.conflicts.await_peers().await;

        let tasks = context.tasks.on(raft_runtime);
        let transfers = &network.snapshot_transfers;
        let maintenance = Maintenance::new(&context, &snapshotter, transfers, &receiver, settings);
        tasks.essential("log compaction", maintenance.run());
        let reader = ConsistentReader::new(&context, &read_index);
        let levels = LevelRaiser::new(&context, &handshaker, &proposer, reader.clone());
        let reconciler = Reconciler::new(&context, &handshaker, &changer, levels, settings);
        tasks.restartable("membership reconciliation", Arc::new(reconciler), Reconciler::run);
        let trimmer = HistoryTrimmer::new(&context, &proposer, &readiness);
        let retention = settings.history;
        tasks.restartable("history retention", trimmer, move |it| it.run(retention));
        tasks.restartable(
            "snapshot check",
            Arc::clone(&snapshotter),
            Snapshotter::repair_snapshots,
        );
        let dirs = ["", "snapshot", "backup", "sled"].map(|name| settings.data_dir.join(name));
        tasks.restartable("file deletion", (context.clone(), dirs), |(context, dirs)| {
            delete_discarded_files(context.log, context.tasks, dirs.into())
        });
        let streamed_backups = Arc::new(StreamedBackups::default());
        if !settings.host.is_simulated() {
            let watch = IdentityWatch::new(&context, &settings.data_dir);
            tasks.restartable("identity file check", watch, IdentityWatch::run);
            tasks.restartable(
                "backup expiry",
                Arc::clone(&streamed_backups),
                StreamedBackups::expire,
            );
        }
        let rotator = Arc::new(KeyRotator::new(&context, &handshaker, &proposer));
        // A simulation without keys omits this task, so that its seeds keep their runs.
        if !settings.host.is_simulated() || settings.keyring.first_key().is_some() {
            let rotator = Arc::clone(&rotator);
            let snapshotter = Arc::clone(&snapshotter);
            let parts =
                RewriterParts { rotator, snapshotter, transfers: Arc::clone(transfers), receiver };
            let state = (context.clone(), parts, settings.data_dir.clone());
            tasks.restartable("re-encryption", state, |(context, parts, data_dir)| {
                Rewriter::new(&context, parts, data_dir).run()
            });
        }

        let state = Self {
            notifications: Arc::new(notifications),
            readiness,
            transfer,
            proposer,
            handshaker: Arc::clone(&handshaker),
            reader,
            conflicts: ConflictResolver::new(&context, &handshaker, &changer),
            changer,
            instances,
            queries,
            snapshotter,
            backups: Arc::new(BackupDir::new(&context, settings.data_dir.join("backup"))),
            streamed_backups,
            rotator,
            peer_service: Arc::new(PeerService::new(&context, handlers)),
            context,
        };
        state.spawn_notifications(api_runtime, peers);
        (state, cluster_tasks)
    }

    /// Runs change notifications, long-poll deadlines and instance sync on the runtime of the API
    /// handlers, whose tasks they wake.
    fn spawn_notifications(&self, runtime: &Handle, peers: Arc<PeerView>) {
        let tasks = self.context.tasks.on(runtime);
        let replica = Arc::clone(&self.context.replica);
        tasks.essential("notifications", Arc::clone(&self.notifications).dispatch(replica));
        let polls = Arc::clone(self.notifications.polls());
        tasks.essential("long-poll deadlines", async move { polls.run_deadlines().await });
        let instances = Arc::clone(&self.instances);
        let readiness = Arc::clone(&self.readiness);
        let availability = move || peers.availability(&readiness);
        tasks.restartable("instance expiry", Arc::clone(&instances), move |it| {
            it.run(availability.clone())
        });
        tasks.restartable("instance cache", instances, InstanceSync::save_periodically);
    }
}

/// The tasks that make this node an active member of its cluster.
pub(super) struct ClusterTasks {
    heartbeats: HeartbeatSender,
    hashes: HashMonitor,
    latency: LatencyProber,
    eligibility: EligibilityMonitor,
    catch_up: CatchUp,
    staleness: StalenessMonitor,
    bootstrapper: Bootstrapper,
    prober: MemberProber,
    conflicts: ConflictDetector,
}

impl ClusterTasks {
    pub(super) fn spawn(self, context: &NodeContext, runtime: &Handle) {
        let tasks = context.tasks.on(runtime);
        let leadership = Arc::clone(&context.leadership);
        tasks.essential("leader tracking", leadership.track(Arc::clone(&context.tasks)));
        tasks.essential("heartbeats", self.heartbeats.run());
        tasks.restartable("latency probes", Arc::new(self.latency), LatencyProber::run);
        tasks.essential("early election", EarlyElection::new(context).run());
        tasks.essential("leader eligibility", self.eligibility.run());
        tasks.essential("log repair", LogRepair::new(context).run());
        tasks.restartable("state hash comparison", self.hashes, HashMonitor::run);
        tasks.essential("catch-up", self.catch_up.run());
        tasks.essential("staleness", self.staleness.run());
        tasks.essential("bootstrap", self.bootstrapper.run());
        tasks.essential("handshakes", self.prober.run(self.conflicts));
        tasks.restartable("member alarms", MemberMonitor::new(context), MemberMonitor::run);
        // A simulation has no on-disk store.
        if !context.tasks.host().is_simulated() {
            tasks.restartable("old store cleanup", context.clone(), kept_stores::watch);
        }
    }
}
