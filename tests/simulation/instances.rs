//! Service instance workload. Long-lived instances stay registered through heartbeats or a
//! connection; short-lived ones register and deregister. A connection closes when its node goes
//! down, and the client reconnects to another node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_core::naming::registry::liveness::Beat;
use quorate_core::naming::{ClientId, Instance, ServiceKey};
use quorate_raft::node::Node;
use tokio::time::{Instant, sleep, timeout};

use crate::random::Random;
use crate::trace::trace;
use crate::world::World;

/// Heartbeat interval of an instance.
const BEAT: Duration = Duration::from_secs(5);
/// Timeout for a call to a node, which may be paused.
const PATIENCE: Duration = Duration::from_secs(3);

/// The registrations and deregistrations that nodes acknowledged.
#[derive(Debug, Default)]
pub(crate) struct Instances {
    /// Registration time of each long-lived instance, by port.
    pub(crate) lasting: BTreeMap<u16, Instant>,
    /// Time and node of each deregistration, by port.
    pub(crate) gone: BTreeMap<u16, (Instant, usize)>,
    next: u16,
    /// Whether a clock has jumped. If so, a registration on a partitioned node may appear newer
    /// than later changes on other nodes.
    pub(crate) has_jumped: bool,
}

impl Instances {
    /// Resets expectations when no node holds the registry in memory. Changes from the last second
    /// were not persisted, so clients register again and deregistered instances may reappear for a
    /// while.
    pub(crate) fn all_forgot(&mut self) {
        self.lasting.values_mut().for_each(|since| *since = Instant::now());
        self.gone.clear();
    }

    /// Drops the recent deregistrations of a killed node. It may not have persisted or replicated
    /// those from its last second.
    pub(crate) fn forgot(&mut self, index: usize) {
        let is_known = |(since, home): &(Instant, usize)| {
            *home != index || since.elapsed() > Duration::from_secs(2)
        };
        self.gone.retain(|_, gone| is_known(gone));
    }
}

pub(crate) fn service(name: &str) -> ServiceKey {
    ServiceKey::new("public", "g", name).expect("a service")
}

fn instance(port: u16) -> Instance {
    Instance {
        ip: "10.0.0.1".into(),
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
async fn at<T: Send + 'static>(
    world: &Arc<World>,
    home: usize,
    work: impl FnOnce(Node) -> T + Send + 'static,
) -> Option<T> {
    let node = world.running(home)?.node;
    let mut task = world.host(home).run(async move { work(node) }).expect("a simulated host");
    let done = timeout(PATIENCE, &mut task).await;
    task.abort();
    done.ok()?.ok()
}

fn lasts(world: &World, port: u16) {
    world.instances.lock().lasting.entry(port).or_insert_with(Instant::now);
}

/// Keeps an instance registered by sending each heartbeat to a random node.
pub(crate) async fn beat(world: Arc<World>, port: u16) {
    let mut random = world.random(&format!("beats {port}"));
    loop {
        let home = random.below(world.nodes());
        let beaten = at(&world, home, move |node| {
            let (service, client) = (service("lasting"), ClientId::of_address("10.0.0.1", port));
            let now = Instant::now();
            if node.naming().beat(&service, &client, now) == Beat::Unknown {
                node.naming().register(&service, &client, [instance(port)].into(), now);
                return true;
            }
            false
        });
        let Some(is_new) = beaten.await else {
            sleep(Duration::from_millis(50)).await;
            continue;
        };
        if is_new {
            trace!(world, "i{port} is registered at n{home}");
        }
        lasts(&world, port);
        sleep(BEAT).await;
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
        let home = random.below(world.nodes());
        let Some(running) = world.running(home) else { continue };
        // A node rejects clients until it is ready.
        if !running.node.is_ready() {
            continue;
        }
        let client = ClientId::of_connection(&format!("{port}_{home}_{}", random.next()));
        let id = client.clone();
        let registered = at(world, home, move |node| {
            node.naming().register(&service(name), &id, [instance(port)].into(), Instant::now());
        });
        if registered.await.is_some() {
            trace!(world, "i{port} is connected to n{home}");
            return (home, running.incarnation, client);
        }
    }
}

fn is_open(world: &World, home: usize, incarnation: u64) -> bool {
    world.running(home).is_some_and(|running| running.incarnation == incarnation)
}

/// Closes a connection to an unresponsive node. The node handles the close when it resumes.
async fn close(world: Arc<World>, (home, incarnation): (usize, u64), client: ClientId) {
    while is_open(&world, home, incarnation) {
        let client = client.clone();
        let closed = at(&world, home, move |node| {
            node.naming().deregister(&service("passing"), &client, None, Instant::now());
        });
        if closed.await.is_some() {
            return;
        }
    }
}

/// Keeps an instance registered through a connection, and reconnects when the node goes down.
pub(crate) async fn stay(world: Arc<World>, port: u16) {
    let mut random = world.random(&format!("connected {port}"));
    loop {
        let (home, incarnation, _) = connect(&world, "lasting", port, &mut random).await;
        lasts(&world, port);
        while is_open(&world, home, incarnation) {
            sleep(Duration::from_millis(100)).await;
        }
    }
}

/// Instances per service in the churn workload. They are registered in one call.
const CROWD: u16 = 500;

/// Returns the services of the churn workload.
pub(crate) fn crowded(world: &World) -> Vec<ServiceKey> {
    (0..world.plan.flapping / CROWD).map(|number| service(&format!("crowd{number}"))).collect()
}

/// Registers or deregisters all instances of one churn service on a node.
async fn turn(world: &Arc<World>, home: usize, service: &ServiceKey, comes: bool) -> bool {
    let service = service.clone();
    let done = at(world, home, move |node| {
        for port in 0..CROWD {
            let (client, now) = (ClientId::of_address("10.0.0.1", port), Instant::now());
            let registry = node.naming();
            if comes {
                registry.register(&service, &client, [instance(port)].into(), now);
            } else {
                registry.deregister(&service, &client, Some(&instance(port).place()), now);
            }
        }
    });
    done.await.is_some()
}

/// Registers and deregisters the churn instances on random nodes until the safety phase is over.
pub(crate) async fn flap(world: Arc<World>) {
    let mut random = world.random("crowd");
    let services = crowded(&world);
    while !world.is_over.load(Ordering::Relaxed) && !services.is_empty() {
        let (service, home) = (random.pick(&services).clone(), random.below(world.nodes()));
        turn(&world, home, &service, random.per_mille(500)).await;
        sleep(random.millis(50..300)).await;
    }
}

/// Deregisters all churn instances.
pub(crate) async fn disperse(world: &Arc<World>) {
    let mut random = world.random("dispersed");
    for service in crowded(world) {
        while !turn(world, random.below(world.nodes()), &service, false).await {}
    }
}

/// Registers and deregisters short-lived instances, one at a time.
pub(crate) async fn come_and_go(world: Arc<World>, number: usize) {
    let mut random = world.random(&format!("coming and going {number}"));
    while !world.is_over.load(Ordering::Relaxed) {
        let port = {
            let mut instances = world.instances.lock();
            instances.next += 1;
            1000 + instances.next
        };
        let (mut home, mut incarnation, mut client) =
            connect(&world, "passing", port, &mut random).await;
        sleep(random.millis(100..4000)).await;
        let mut has_moved = false;
        loop {
            let (id, place) = (client.clone(), instance(port).place());
            let taken_back = at(&world, home, move |node| {
                node.naming().deregister(&service("passing"), &id, Some(&place), Instant::now());
            });
            if is_open(&world, home, incarnation) && taken_back.await.is_some() {
                break;
            }
            // The connection was lost. Register again on a new one, then deregister there.
            drop(world.spawn(close(Arc::clone(&world), (home, incarnation), client)));
            (home, incarnation, client) = connect(&world, "passing", port, &mut random).await;
            has_moved = true;
        }
        trace!(world, "i{port} is deregistered at n{home}");
        let mut instances = world.instances.lock();
        if !(has_moved && instances.has_jumped) {
            instances.gone.insert(port, (Instant::now(), home));
        }
    }
}
