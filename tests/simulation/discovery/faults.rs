//! Injects the faults and the routine operations of a scenario.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_raft::membership::MembershipChange;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::checker::Checker;
use super::client_network::{ClientNetwork, NodeAccess};
use super::frontend::Frontend;
use super::provider::EventLog;
use super::scenario::{Episode, FaultKind};
use crate::disk::CrashMode;
use crate::nemesis::members::administer;
use crate::nemesis::set_blocks;
use crate::trace::trace;

/// The time after which a stopping process exits anyway.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(9);
/// The interval at which the operator repeats a removal.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// The nodes, as the faults of a run see them.
#[derive(Clone)]
pub(super) struct Cluster {
    pub(super) network: Arc<ClientNetwork>,
    pub(super) checker: Arc<Mutex<Checker>>,
    pub(super) events: EventLog,
    /// The number of faults that keep each node down.
    pub(super) kills: Arc<Mutex<Vec<u32>>>,
}

impl Cluster {
    /// Starts the client-facing tasks of a node that has started.
    pub(super) fn serve(&self, index: usize) {
        let world = &self.network.world;
        let Some(running) = world.running(index) else { return };
        let node = running.node;
        let host = world.host(index);
        let frontend = Frontend::new(index, running.incarnation, Arc::clone(&self.events));
        let frontend = Arc::new(frontend);
        drop(host.run(Arc::clone(&frontend.http).run(node.clone())));
        let network = Arc::clone(&self.network);
        let reaches_clients = move || !network.has_vanished(index);
        drop(host.run(Arc::clone(&frontend).check_connections(node.clone(), reaches_clients)));
        self.network.listen(frontend);
        // The server pushes the first change of a service at once, so every list can be received.
        let checker = Arc::clone(&self.checker);
        drop(host.run(async move {
            loop {
                node.naming().changed().await;
                checker.lock().check();
            }
        }));
    }

    pub(super) async fn inject(self, Episode { kind, node, period }: Episode, start: Instant) {
        let world = &self.network.world;
        let end = start + period.end;
        sleep_until(start + period.start).await;
        trace!(world, "fault {kind:?} n{node} begins");
        match kind {
            FaultKind::Kill | FaultKind::Terminate => self.restart(kind, node, end).await,
            FaultKind::ReplaceMember => self.replace_member(node, end).await,
            FaultKind::Pause => self.pause(node, end).await,
            FaultKind::StalledDisk => {
                let disk = &world.simulated_host(node).disk;
                let stalled_until = disk.lock().faults.stalled_until.max(Some(end));
                disk.lock().faults.stalled_until = stalled_until;
                sleep_until(end).await;
            }
            FaultKind::Partition | FaultKind::Vanish => {
                let set = |by| {
                    set_blocks(world, |from, to| (from == node) != (to == node), by);
                    let by = if kind == FaultKind::Vanish { by } else { 0 };
                    self.change_access(node, |it| it.vanished += by);
                };
                set(1);
                sleep_until(end).await;
                set(-1);
            }
            FaultKind::Unreachable => {
                self.change_access(node, |it| it.blocked += 1);
                sleep_until(end).await;
                self.change_access(node, |it| it.blocked -= 1);
            }
            FaultKind::Reject => {
                self.change_access(node, |it| it.overloads += 1);
                sleep_until(end).await;
                self.change_access(node, |it| it.overloads -= 1);
            }
            FaultKind::MoveClients => {
                self.network.frontend(node).iter().for_each(|it| it.ask_clients_to_move());
            }
        }
        trace!(world, "fault {kind:?} n{node} is over");
    }

    fn change_access(&self, node: usize, change: impl FnOnce(&mut NodeAccess)) {
        self.network.change_access(node, change);
        self.checker.lock().check();
    }

    async fn restart(&self, kind: FaultKind, node: usize, end: Instant) {
        let world = &self.network.world;
        self.kills.lock()[node] += 1;
        if kind == FaultKind::Terminate {
            self.shut_down(node).await;
        }
        world.crash(node, CrashMode::ProcessKill).await;
        self.checker.lock().check();
        sleep_until(end).await;
        self.kills.lock()[node] -= 1;
        if self.kills.lock()[node] == 0 {
            world.restart(node).await;
            self.serve(node);
        }
    }

    /// Takes the steps of `daemon::shutdown`.
    async fn shut_down(&self, index: usize) {
        let world = &self.network.world;
        let Some(node) = world.running(index).map(|it| it.node) else { return };
        let cluster = self.clone();
        world.mark_stopping(index);
        let steps = world.host(index).run(async move {
            node.transfer_leadership().await;
            node.save_instances().await;
            cluster.network.frontend(index).iter().for_each(|it| it.shut_down());
            cluster.change_access(index, |it| it.is_leaving = true);
            node.stop().await;
        });
        drop(timeout(SHUTDOWN_TIMEOUT, steps.expect("a simulated host")).await);
    }

    /// Removes a running voter, which then exits. A node with an empty disk joins at its address.
    async fn replace_member(&self, index: usize, end: Instant) {
        let world = &self.network.world;
        let other = (index + 1) % world.plan.environment.voters;
        let Some(node) = world.running(index).map(|it| it.node) else { return };
        world.mark_stopping(index);
        self.change_access(index, |it| it.is_leaving = true);
        let id = node.id();
        while world.running(other).is_none_or(|it| it.node.members().iter().any(|it| it.0 == id)) {
            let change = MembershipChange::Remove { ids: BTreeSet::from([id]) };
            let result = administer(world, other, change).await;
            trace!(world, "removing n{index}: {result:?}");
            sleep(RETRY_DELAY).await;
        }
        drop(timeout(SHUTDOWN_TIMEOUT, node.failed()).await);
        drop(node);
        self.shut_down(index).await;
        world.lose_disk(index).await;
        self.checker.lock().check();
        sleep_until(end).await;
        world.restart(index).await;
        self.serve(index);
    }

    async fn pause(&self, node: usize, end: Instant) {
        let world = &self.network.world;
        let set = |is_paused| {
            world.simulated_host(node).set_paused(is_paused);
            world.sync_paused_nodes();
            self.checker.lock().check();
        };
        if world.is_up(node) {
            set(true);
            sleep_until(end).await;
            set(false);
        }
    }
}
