//! The network between the clients and the nodes, with a Kubernetes Service in front of the voters.
//! A client sees only what a socket shows: a response, a refusal, a reset or a timeout.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_raft::node::Node;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::frontend::Frontend;
use crate::random::Random;
use crate::trace::trace;
use crate::world::World;

const LATENCY: Duration = Duration::from_millis(1);
/// The interval at which a packet to or from a vanished host is sent again.
pub(super) const RETRANSMISSION: Duration = Duration::from_millis(200);
/// The readiness probe of deploy/kubernetes/quorate.yaml.
const PROBE_PERIOD: Duration = Duration::from_secs(5);
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
const PROBE_FAILURES: u32 = 3;

/// An address in a client's server list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Address {
    Node(usize),
    /// Routes each new connection to a random ready voter, and refuses it if there is none.
    Service,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SocketError {
    Refused,
    Reset,
    TimedOut,
}

#[derive(Debug, Clone, Default)]
pub(super) struct NodeAccess {
    frontend: Option<Arc<Frontend>>,
    /// The number of faults that hide the host from the clients and the readiness probe.
    pub(super) vanished: i32,
    /// The number of faults that hide it only from the clients.
    pub(super) blocked: i32,
    /// The number of faults that make the node reject naming requests.
    pub(super) overloads: i32,
    /// Whether the process is shutting down, or is being removed from the cluster.
    pub(super) is_leaving: bool,
    is_endpoint: bool,
}

pub(super) struct ClientNetwork {
    pub(super) world: Arc<World>,
    nodes: Mutex<Vec<NodeAccess>>,
    random: Mutex<Random>,
}

impl ClientNetwork {
    pub(super) fn new(world: &Arc<World>) -> Self {
        Self {
            world: Arc::clone(world),
            nodes: Mutex::new(vec![NodeAccess::default(); world.nodes()]),
            random: Mutex::new(world.random("service")),
        }
    }

    /// Opens the client ports of a node that has started.
    pub(super) fn listen(&self, frontend: Arc<Frontend>) {
        self.change_access(frontend.node, |it| {
            it.frontend = Some(frontend);
            it.is_leaving = false;
        });
    }

    pub(super) fn change_access(&self, node: usize, change: impl FnOnce(&mut NodeAccess)) {
        change(&mut self.nodes.lock()[node]);
    }

    pub(super) fn frontend(&self, node: usize) -> Option<Arc<Frontend>> {
        self.nodes.lock()[node].frontend.clone()
    }

    /// Returns whether the clients cannot reach a host.
    pub(super) fn has_vanished(&self, node: usize) -> bool {
        let access = &self.nodes.lock()[node];
        access.vanished > 0 || access.blocked > 0
    }

    pub(super) fn is_overloaded(&self, node: usize) -> bool {
        self.nodes.lock()[node].overloads > 0
    }

    pub(super) fn is_leaving(&self, node: usize) -> bool {
        self.nodes.lock()[node].is_leaving
    }

    /// Returns the node of a process that still has its client ports.
    pub(super) fn process(&self, frontend: &Frontend) -> Option<Node> {
        let running = self.world.running(frontend.node).filter(|_| !frontend.has_shut_down())?;
        (running.incarnation == frontend.incarnation).then_some(running.node)
    }

    async fn wait_for_host(&self, node: usize) {
        sleep(LATENCY).await;
        while self.has_vanished(node) {
            sleep(RETRANSMISSION).await;
        }
    }

    /// Opens a TCP connection. The host of a paused process accepts it too.
    pub(super) async fn connect(
        &self,
        address: Address,
        limit: Duration,
    ) -> Result<Arc<Frontend>, SocketError> {
        sleep(LATENCY).await;
        let node = match address {
            Address::Node(node) => node,
            Address::Service => self.pick_endpoint().ok_or(SocketError::Refused)?,
        };
        timeout(limit, self.wait_for_host(node)).await.map_err(|_| SocketError::TimedOut)?;
        self.frontend(node).filter(|it| self.process(it).is_some()).ok_or(SocketError::Refused)
    }

    fn pick_endpoint(&self) -> Option<usize> {
        let nodes = self.nodes.lock();
        let endpoints: Vec<_> = (0..nodes.len()).filter(|it| nodes[*it].is_endpoint).collect();
        (!endpoints.is_empty()).then(|| *self.random.lock().pick(&endpoints))
    }

    /// Sends a request over an open connection. A paused process handles it when it resumes, even if
    /// the returned future has been dropped.
    pub(super) fn send<T, F>(
        self: &Arc<Self>,
        frontend: &Arc<Frontend>,
        handle: F,
    ) -> impl Future<Output = Result<T, SocketError>> + use<T, F>
    where
        T: Send + 'static,
        F: FnOnce(&Frontend, &Node) -> T + Send + 'static,
    {
        let network = Arc::clone(self);
        let frontend = Arc::clone(frontend);
        let exchange = self.world.spawn(async move {
            let index = frontend.node;
            network.wait_for_host(index).await;
            let node = network.process(&frontend)?;
            let handled = network.world.host(index).run(async move { handle(&frontend, &node) });
            let response = handled.expect("a simulated host").await.ok();
            network.wait_for_host(index).await;
            response
        });
        async move { exchange.await.ok().flatten().ok_or(SocketError::Reset) }
    }

    /// Like [`Self::send`], with the client's timeout.
    pub(super) async fn request<T: Send + 'static>(
        self: &Arc<Self>,
        frontend: &Arc<Frontend>,
        limit: Duration,
        handle: impl FnOnce(&Frontend, &Node) -> T + Send + 'static,
    ) -> Result<T, SocketError> {
        timeout(limit, self.send(frontend, handle)).await.unwrap_or(Err(SocketError::TimedOut))
    }

    /// Keeps a voter among the Service's endpoints while it passes its probe. Never returns.
    pub(super) async fn probe_readiness(self: Arc<Self>, node: usize) {
        let phase = self.random.lock().millis(0..5000);
        sleep(phase).await;
        let mut failures = 0;
        loop {
            let probe = async {
                let access = self.nodes.lock()[node].clone();
                if access.blocked > 0 && access.vanished == 0 {
                    // The probe comes from the node's own host.
                    let process = access.frontend.and_then(|it| self.process(&it));
                    let is_paused = self.world.simulated_host(node).is_paused();
                    return Ok(!is_paused && process.is_some_and(|it| it.is_ready()));
                }
                let frontend = self.connect(Address::Node(node), PROBE_TIMEOUT).await?;
                self.request(&frontend, PROBE_TIMEOUT, |_, node| node.is_ready()).await
            };
            let next = Instant::now() + PROBE_PERIOD;
            let result = probe.await;
            failures = if result == Ok(true) { 0 } else { failures + 1 };
            let was_endpoint = self.nodes.lock()[node].is_endpoint;
            let is_endpoint = failures == 0 || was_endpoint && failures < PROBE_FAILURES;
            if is_endpoint != was_endpoint {
                trace!(self.world, "n{node} is an endpoint: {is_endpoint}");
                self.nodes.lock()[node].is_endpoint = is_endpoint;
            }
            sleep_until(next).await;
        }
    }
}
