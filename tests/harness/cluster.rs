//! A test cluster: starts nodes and waits for leader election and convergence.

use std::collections::BTreeMap;

use quorate_raft::membership::FEATURE_LEVEL;
use tokio::sync::{Semaphore, SemaphorePermit};

use super::address::{free_addresses, free_nodes};
use super::client::Client;
use super::command::cluster_status;
use super::node::{DEFAULT_KEY_FILE, Node, Options, signal};
use super::raft_state::{RaftState, Role};
use super::wait::{READY_TIMEOUT, wait_until};

/// Limits the number of concurrent nodes in one test process. Twelve fit on two cores, because they
/// mostly wait for elections and timeouts.
static NODE_PERMITS: Semaphore = Semaphore::const_new(12);

/// Nodes configured as each other's peers. They may be running or stopped.
#[derive(Debug)]
pub(crate) struct Cluster {
    nodes: Vec<Node>,
    /// This cluster's share of [`NODE_PERMITS`]. A test's second cluster has none, because
    /// tests that hold one permit and wait for another could deadlock.
    _permit: Option<SemaphorePermit<'static>>,
}

impl Cluster {
    /// Starts a cluster of `count` nodes and waits until it is ready.
    pub(crate) async fn start(count: usize) -> Self {
        Self::start_with(count, &Options::default()).await
    }

    pub(crate) async fn start_with(count: usize, options: &Options) -> Self {
        let mut cluster = Self::prepare(count, options).await;
        cluster.start_all();
        cluster.wait_ready().await;
        cluster
    }

    /// Creates `count` nodes without starting them.
    pub(crate) async fn prepare(count: usize, options: &Options) -> Self {
        let permit = reserve(count).await;
        let addresses = free_nodes(count);
        let peers: Vec<_> = addresses.iter().map(|own| own[0]).collect();
        let nodes = addresses.into_iter().map(|own| Node::new(own, &peers, options)).collect();
        Self { nodes, _permit: Some(permit) }
    }

    /// Starts a single node without `--peers` and waits until it is ready.
    pub(crate) async fn start_standalone(options: &Options) -> Self {
        let mut cluster = Self::prepare_standalone(options).await;
        cluster.start_all();
        cluster.wait_ready().await;
        cluster
    }

    /// Creates a single node without `--peers`, and does not start it.
    pub(crate) async fn prepare_standalone(options: &Options) -> Self {
        let permit = reserve(1).await;
        Self { nodes: standalone_node(options), _permit: Some(permit) }
    }

    /// Creates a second, single-node cluster in the same test, and does not start it.
    pub(crate) fn prepare_second(&self, options: &Options) -> Self {
        Self { nodes: standalone_node(options), _permit: None }
    }

    /// Adds a `--join-only` node without starting it, and returns its index.
    pub(crate) fn add_node(&mut self, options: &Options) -> usize {
        let own = free_nodes(1)[0];
        let peers: Vec<_> = self.nodes.iter().map(|node| node.peer_address()).collect();
        self.nodes.push(Node::new(own, &peers, &options.clone().switch("--join-only")));
        self.nodes.len() - 1
    }

    pub(crate) fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    pub(crate) fn node(&mut self, at: usize) -> &mut Node {
        &mut self.nodes[at]
    }

    pub(crate) fn client(&self, at: usize) -> &Client {
        self.nodes[at].client()
    }

    /// Returns a client for each node, including stopped nodes.
    pub(crate) fn clients(&self) -> Vec<Client> {
        self.nodes.iter().map(|node| node.client().clone()).collect()
    }

    /// Starts every stopped node.
    pub(crate) fn start_all(&mut self) {
        for node in self.nodes.iter_mut().filter(|node| !node.is_running()) {
            node.start();
        }
    }

    pub(crate) fn kill_all(&mut self) {
        // Pause all nodes first, so that none reacts to another's failure.
        if self.running().next().is_some() {
            signal("STOP", self.running());
        }
        self.nodes.iter_mut().for_each(Node::kill);
    }

    /// Waits until every running node is ready.
    pub(crate) async fn wait_ready(&self) {
        for node in self.running() {
            node.wait_ready().await;
        }
    }

    /// Waits until the cluster reaches this release's feature level. Raising the level is the last
    /// write that a new cluster makes on its own, so later revisions come from the test.
    pub(crate) async fn wait_for_feature_level(&self) {
        wait_until("the feature level of this release", READY_TIMEOUT, async || {
            (cluster_status(self.client(0)).await["featureLevel"] == FEATURE_LEVEL).then_some(())
        })
        .await;
        if DEFAULT_KEY_FILE.is_some() {
            wait_until("the first encryption key", READY_TIMEOUT, async || {
                let enabled = self.client(0).metric("quorate_encryption_enabled").await.ok()?;
                (enabled > 0.0).then_some(())
            })
            .await;
        }
    }

    /// Waits until the running nodes agree that one of them is the leader, and returns its index.
    pub(crate) async fn leader(&self) -> usize {
        wait_until("one leader that all running nodes follow", READY_TIMEOUT, async || {
            let states = self.states().await?;
            let leader = states.first()?.leader.clone()?;
            let term = states.first()?.term;
            let agreed = states
                .iter()
                .all(|state| state.term == term && state.leader.as_ref() == Some(&leader));
            let at = self.nodes.iter().position(|node| node.peer() == leader)?;
            let is_leader = self.nodes[at].is_running()
                && self.client(at).state().await.is_ok_and(|state| state.role == Role::Leader);
            (agreed && is_leader).then_some(at)
        })
        .await
    }

    /// Returns the indexes of the running followers.
    pub(crate) async fn followers(&self) -> Vec<usize> {
        let leader = self.leader().await;
        let running = |at: &usize| self.nodes[*at].is_running();
        (0..self.nodes.len()).filter(|at| *at != leader).filter(running).collect()
    }

    /// Waits until all running nodes have applied the same revision. Panics if two nodes at the
    /// same revision have different state hashes.
    pub(crate) async fn wait_converged(&self) -> RaftState {
        wait_until("one revision on all running nodes", READY_TIMEOUT, async || {
            let states = self.states().await?;
            let mut hashes = BTreeMap::new();
            for state in &states {
                let first = hashes.entry(state.revision).or_insert(state);
                assert_eq!(first.state_hash, state.state_hash, "{first:#?}\n{state:#?}");
            }
            (hashes.len() == 1).then(|| states.first().cloned()).flatten()
        })
        .await
    }

    /// Returns the states of the running nodes, or `None` if one does not respond.
    pub(crate) async fn states(&self) -> Option<Vec<RaftState>> {
        let mut states = Vec::new();
        for node in self.running() {
            states.push(node.client().state().await.ok()?);
        }
        Some(states)
    }

    fn running(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| node.is_running())
    }
}

async fn reserve(nodes: usize) -> SemaphorePermit<'static> {
    NODE_PERMITS.acquire_many(nodes.try_into().expect("a few nodes")).await.expect("never closed")
}

fn standalone_node(options: &Options) -> Vec<Node> {
    let own = free_addresses(3).try_into().expect("three");
    vec![Node::new(own, &[], options)]
}
