//! Service instance workload. Long-lived instances use heartbeats or a connection and must always
//! be listed on every node. Short-lived instances register and deregister on random nodes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use crate::harness::{Client, GrpcClient, TestRng, wait_until};
use crate::net;
use crate::world::{NODES, World};

/// Heartbeat interval of an instance.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);
/// Timeout for a request to a node, which may be paused.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
const BACK_OFF: Duration = Duration::from_millis(50);
/// Time allowed for a registration to be replicated and persisted on all nodes, after which every
/// node must list it. It is longer than any fault lasts.
const PROPAGATION_TIME: Duration = Duration::from_secs(15);
/// Time limit for deregistered instances to disappear. It exceeds the time in which an instance
/// without heartbeats expires, because a deregistration less than a second before all nodes are
/// killed is not persisted, so that instance must expire instead.
const EXPIRY_TIMEOUT: Duration = Duration::from_secs(60);

const LONG_LIVED_SERVICE: &str = "lasting";
const SHORT_LIVED_SERVICE: &str = "passing";

/// The registrations that nodes acknowledged.
#[derive(Debug, Default)]
pub(crate) struct Services {
    /// Registration time of each long-lived instance, by port.
    long_lived: BTreeMap<u64, Instant>,
    next: u64,
}

fn path(service: &str, port: u64) -> String {
    format!("/nacos/v1/ns/instance?serviceName={service}&ip=10.9.9.9&port={port}")
}

/// Retries a request on random nodes until it succeeds.
async fn retry_until_ok(world: &World, seed: &mut TestRng, method: &str, path: &str) {
    loop {
        let client = &world.clients[seed.below(NODES)];
        let response = timeout(REQUEST_TIMEOUT, client.call(method, path)).await;
        if response
            .is_ok_and(|response| response.is_ok_and(|it| it.status == 200 && it.text() == "ok"))
        {
            return;
        }
        sleep(BACK_OFF).await;
    }
}

fn record_long_lived(world: &World, port: u64) {
    world.services.lock().long_lived.entry(port).or_insert_with(Instant::now);
}

/// Keeps an instance registered by sending each heartbeat to a random node.
pub(crate) async fn run_heartbeat_instance(world: Arc<World>, port: u64, seed: u64) {
    let mut seed = TestRng::from_seed(seed);
    let heartbeat_path = path(LONG_LIVED_SERVICE, port).replace("instance?", "instance/beat?");
    loop {
        let client = &world.clients[seed.below(NODES)];
        let response = timeout(REQUEST_TIMEOUT, client.call("PUT", &heartbeat_path)).await;
        let response = response.ok().and_then(Result::ok).filter(|response| response.status == 200);
        let body = response.and_then(|it| serde_json::from_slice::<Value>(&it.body).ok());
        match body.map(|body| body["code"] == json!(10200)) {
            None => {
                sleep(BACK_OFF).await;
                continue;
            }
            Some(true) => {}
            Some(false) => {
                retry_until_ok(&world, &mut seed, "POST", &path(LONG_LIVED_SERVICE, port)).await
            }
        }
        record_long_lived(&world, port);
        sleep(HEARTBEAT_INTERVAL).await;
    }
}

/// Keeps an instance registered through a gRPC connection, and reconnects when the node is
/// unresponsive.
pub(crate) async fn run_connected_instance(world: Arc<World>, port: u64, seed: u64) {
    let mut seed = TestRng::from_seed(seed);
    let body = json!({"namespace": "public", "groupName": "DEFAULT_GROUP", "serviceName": LONG_LIVED_SERVICE,
        "type": "registerInstance", "instance": {"ip": "10.9.9.9", "port": port}});
    loop {
        let address = net::addresses(seed.below(NODES))[2];
        let registered = timeout(REQUEST_TIMEOUT, async {
            let mut client = GrpcClient::set_up(address).await.ok()?;
            client.request("InstanceRequest", &body).await.ok().filter(|it| it.is_success())?;
            Some(client)
        });
        let Ok(Some(mut client)) = registered.await else {
            sleep(BACK_OFF).await;
            continue;
        };
        record_long_lived(&world, port);
        // Check the connection until it fails, then register again. If the gRPC library reconnects
        // on its own, the new connection has not been set up, so the check fails then too.
        let empty_body = json!({});
        while let Ok(Ok(response)) =
            timeout(REQUEST_TIMEOUT, client.request("HealthCheckRequest", &empty_body)).await
            && response.is_success()
        {
            sleep(Duration::from_secs(1)).await;
        }
    }
}

/// Registers and deregisters short-lived instances, one at a time.
pub(crate) async fn run_short_lived_instances(world: Arc<World>, seed: u64) {
    let mut seed = TestRng::from_seed(seed);
    while !world.is_over() {
        let port = {
            let mut services = world.services.lock();
            services.next += 1;
            services.next
        };
        retry_until_ok(&world, &mut seed, "POST", &path(SHORT_LIVED_SERVICE, port)).await;
        sleep(Duration::from_millis(100 * u64::try_from(seed.below(20)).expect("small"))).await;
        retry_until_ok(&world, &mut seed, "DELETE", &path(SHORT_LIVED_SERVICE, port)).await;
        world.deregistrations.fetch_add(1, Ordering::Relaxed);
    }
}

async fn listed(client: &Client, service: &str) -> Option<Vec<u64>> {
    let path = format!("/nacos/v1/ns/instance/list?serviceName={service}");
    let response = timeout(REQUEST_TIMEOUT, client.get_path(&path)).await.ok()?.ok()?;
    let list: Value = serde_json::from_slice(&response.body).ok()?;
    Some(list["hosts"].as_array()?.iter().filter_map(|host| host["port"].as_u64()).collect())
}

/// Repeatedly checks that the node lists all long-lived instances whenever it is ready.
pub(crate) async fn check_lists(world: Arc<World>, node: usize) {
    let client = world.clients[node].clone();
    loop {
        sleep(Duration::from_millis(250)).await;
        let old: Vec<u64> = {
            let services = world.services.lock();
            let old =
                services.long_lived.iter().filter(|(_, since)| since.elapsed() > PROPAGATION_TIME);
            old.map(|(port, _)| *port).collect()
        };
        if !client.is_ready().await {
            continue;
        }
        let Some(listed) = listed(&client, LONG_LIVED_SERVICE).await else { continue };
        world.lists.fetch_add(1, Ordering::Relaxed);
        if let Some(lost) = old.iter().find(|port| !listed.contains(port)) {
            world
                .report_violation(format!("n{node} has lost instance {lost} and lists {listed:?}"));
        }
    }
}

/// Waits until all nodes list the long-lived instances and no deregistered ones.
pub(crate) async fn converged(world: &World) {
    let long_lived: Vec<u64> = world.services.lock().long_lived.keys().copied().collect();
    let printed = Mutex::new(Vec::new());
    wait_until("the same instances on all nodes", EXPIRY_TIMEOUT, async || {
        let mut lists = Vec::new();
        for client in &world.clients {
            lists.push((
                listed(client, LONG_LIVED_SERVICE).await?,
                listed(client, SHORT_LIVED_SERVICE).await?,
            ));
        }
        if std::mem::replace(&mut *printed.lock(), lists.clone()) != lists {
            println!("long-lived and short-lived instances by node: {lists:?}");
        }
        lists.iter().all(|lists| *lists == (long_lived.clone(), Vec::new())).then_some(())
    })
    .await;
}
