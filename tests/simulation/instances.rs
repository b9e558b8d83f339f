//! Service instance workload. Long-lived instances stay registered through heartbeats or a
//! connection; short-lived ones register and deregister. A connection closes when its node goes
//! down, and the client reconnects to another node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_core::naming::registry::liveness::HeartbeatResult;
use quorate_core::naming::{ClientId, Instance, ServiceKey};
use quorate_raft::node::Node;
use tokio::time::{Instant, sleep, timeout};

use crate::random::Random;
use crate::trace::trace;
use crate::world::World;

/// The IP address of every instance.
pub(crate) const IP: &str = "10.0.0.1";
/// Heartbeat interval of an instance.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);
/// Timeout for a call to a node, which may be paused.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);

/// The registrations and deregistrations that nodes acknowledged.
#[derive(Debug, Default)]
pub(crate) struct Instances {
    /// Registration time of each long-lived instance, by port.
    pub(crate) long_lived: BTreeMap<u16, Instant>,
    /// Time and node of each deregistration, by port.
    pub(crate) deregistered: BTreeMap<u16, (Instant, usize)>,
    next: u16,
    /// Whether a clock has jumped. If so, a registration on a partitioned node may appear newer
    /// than later changes on other nodes.
    pub(crate) has_clock_jumped: bool,
}

impl Instances {
    /// Resets the checker's expectations after all nodes were down at once, so that only their
    /// cache files remain. The files lack the last second of changes, so clients must register
    /// again, and deregistered instances may reappear for a while.
    pub(crate) fn on_all_nodes_lost(&mut self) {
        self.long_lived.values_mut().for_each(|since| *since = Instant::now());
        self.deregistered.clear();
    }

    /// Stops checking the deregistrations that a killed node acknowledged in its last second,
    /// because it may not have persisted or replicated them.
    pub(crate) fn on_node_killed(&mut self, index: usize) {
        let is_durable = |(since, node_index): &(Instant, usize)| {
            *node_index != index || since.elapsed() > Duration::from_secs(2)
        };
        self.deregistered.retain(|_, deregistered| is_durable(deregistered));
    }
}

pub(crate) fn service(name: &str) -> ServiceKey {
    ServiceKey::new("public", "g", name).expect("a service")
}

pub(crate) fn instance(port: u16) -> Instance {
    Instance {
        ip: IP.into(),
        port,
        cluster: None,
        weight: 1.0,
        enabled: true,
        healthy: true,
        metadata: Default::default(),
        id: Default::default(),
    }
}

/// Runs `work` as a task of the node. Returns `None` if the node is down, times out or is killed.
async fn run_on_node<T: Send + 'static>(
    world: &Arc<World>,
    node_index: usize,
    work: impl FnOnce(Node) -> T + Send + 'static,
) -> Option<T> {
    let node = world.running(node_index)?.node;
    let mut task = world.host(node_index).run(async move { work(node) }).expect("a simulated host");
    let done = timeout(CALL_TIMEOUT, &mut task).await;
    task.abort();
    done.ok()?.ok()
}

fn record_long_lived(world: &World, port: u16) {
    world.instances.lock().long_lived.entry(port).or_insert_with(Instant::now);
}

/// Keeps an instance registered by sending each heartbeat to a random node.
pub(crate) async fn run_heartbeat_instance(world: Arc<World>, port: u16) {
    let mut random = world.random(&format!("beats {port}"));
    loop {
        let node_index = random.below(world.nodes());
        if world.must_leave(node_index) {
            continue;
        }
        let heartbeat = run_on_node(&world, node_index, move |node| {
            let (service, client) = (service("lasting"), ClientId::for_address(IP, port));
            let now = Instant::now();
            if node.naming().heartbeat(&service, &client, now) == HeartbeatResult::Unknown {
                node.naming().register(&service, &client, [instance(port)].into(), now);
                return true;
            }
            false
        });
        let Some(is_new) = heartbeat.await else {
            sleep(Duration::from_millis(50)).await;
            continue;
        };
        if is_new {
            trace!(world, "i{port} is registered at n{node_index}");
        }
        record_long_lived(&world, port);
        sleep(HEARTBEAT_INTERVAL).await;
    }
}

/// Connects to a node and registers an instance. Returns the node, its incarnation and the client
/// ID.
async fn connect(
    world: &Arc<World>,
    name: &'static str,
    port: u16,
    random: &mut Random,
) -> (usize, u64, ClientId) {
    loop {
        sleep(random.millis(10..500)).await;
        let node_index = random.below(world.nodes());
        let Some(running) = world.running(node_index) else { continue };
        // A node rejects clients until it is ready.
        if !running.node.is_ready() {
            continue;
        }
        let client = ClientId::for_connection(&format!("{port}_{node_index}_{}", random.next()));
        let id = client.clone();
        let registered = run_on_node(world, node_index, move |node| {
            node.naming().register(&service(name), &id, [instance(port)].into(), Instant::now());
        });
        if registered.await.is_some() {
            trace!(world, "i{port} is connected to n{node_index}");
            return (node_index, running.incarnation, client);
        }
    }
}

fn is_open(world: &World, node_index: usize, incarnation: u64) -> bool {
    world.running(node_index).is_some_and(|running| running.incarnation == incarnation)
}

/// Closes a connection to an unresponsive node. The node handles the close when it resumes.
async fn close(world: Arc<World>, (node_index, incarnation): (usize, u64), client: ClientId) {
    while is_open(&world, node_index, incarnation) {
        let client = client.clone();
        let closed = run_on_node(&world, node_index, move |node| {
            node.naming().deregister(&service("passing"), &client, None, Instant::now());
        });
        if closed.await.is_some() {
            return;
        }
    }
}

/// Keeps an instance registered through a connection, and reconnects when the node goes down or is
/// stale.
pub(crate) async fn run_connected_instance(world: Arc<World>, port: u16) {
    let mut random = world.random(&format!("connected {port}"));
    loop {
        let (node_index, incarnation, _) = connect(&world, "lasting", port, &mut random).await;
        record_long_lived(&world, port);
        while is_open(&world, node_index, incarnation) && !world.must_leave(node_index) {
            sleep(Duration::from_millis(100)).await;
        }
    }
}

/// Number of instances per service in the churn workload, which repeatedly registers and
/// deregisters whole services. Each service takes one call.
const CHURN_INSTANCES_PER_SERVICE: u16 = 500;

/// Returns the services of the churn workload.
pub(crate) fn churn_services(world: &World) -> Vec<ServiceKey> {
    (0..world.plan.churn_instances / CHURN_INSTANCES_PER_SERVICE)
        .map(|number| service(&format!("crowd{number}")))
        .collect()
}

/// Registers or deregisters all instances of one churn service on a node.
async fn set_churn_registered(
    world: &Arc<World>,
    node_index: usize,
    service: &ServiceKey,
    is_registered: bool,
) -> bool {
    let service = service.clone();
    let done = run_on_node(world, node_index, move |node| {
        for port in 0..CHURN_INSTANCES_PER_SERVICE {
            let (client, now) = (ClientId::for_address(IP, port), Instant::now());
            let registry = node.naming();
            if is_registered {
                registry.register(&service, &client, [instance(port)].into(), now);
            } else {
                registry.deregister(
                    &service,
                    &client,
                    Some(&instance(port).instance_address()),
                    now,
                );
            }
        }
    });
    done.await.is_some()
}

/// Registers and deregisters the churn instances on random nodes until fault injection ends.
pub(crate) async fn run_churn(world: Arc<World>) {
    let mut random = world.random("crowd");
    let services = churn_services(&world);
    while !world.is_over.load(Ordering::Relaxed) && !services.is_empty() {
        let (service, node_index) = (random.pick(&services).clone(), random.below(world.nodes()));
        set_churn_registered(&world, node_index, &service, random.per_mille(500)).await;
        sleep(random.millis(50..300)).await;
    }
}

/// Deregisters all churn instances.
pub(crate) async fn deregister_churn(world: &Arc<World>) {
    let mut random = world.random("dispersed");
    for service in churn_services(world) {
        while !set_churn_registered(world, random.below(world.nodes()), &service, false).await {}
    }
}

/// Registers and deregisters short-lived instances, one at a time.
pub(crate) async fn run_short_lived_instances(world: Arc<World>, number: usize) {
    let mut random = world.random(&format!("coming and going {number}"));
    while !world.is_over.load(Ordering::Relaxed) {
        let port = {
            let mut instances = world.instances.lock();
            instances.next += 1;
            1000 + instances.next
        };
        let (mut node_index, mut incarnation, mut client) =
            connect(&world, "passing", port, &mut random).await;
        sleep(random.millis(100..4000)).await;
        let mut has_moved = false;
        loop {
            let (id, address) = (client.clone(), instance(port).instance_address());
            let deregistration = run_on_node(&world, node_index, move |node| {
                node.naming().deregister(&service("passing"), &id, Some(&address), Instant::now());
            });
            if is_open(&world, node_index, incarnation) && deregistration.await.is_some() {
                break;
            }
            // The connection was lost. Register again on a new one, then deregister there.
            drop(world.spawn(close(Arc::clone(&world), (node_index, incarnation), client)));
            (node_index, incarnation, client) = connect(&world, "passing", port, &mut random).await;
            has_moved = true;
        }
        trace!(world, "i{port} is deregistered at n{node_index}");
        let mut instances = world.instances.lock();
        if !(has_moved && instances.has_clock_jumped) {
            instances.deregistered.insert(port, (Instant::now(), node_index));
        }
    }
}
