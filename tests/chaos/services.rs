//! Service instance workload. Long-lived instances use heartbeats or a connection and must always
//! be listed on every node. Short-lived instances register and deregister on random nodes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use crate::harness::{Client, GrpcClient, Seed, wait_until};
use crate::net;
use crate::world::{NODES, World};

/// Heartbeat interval of an instance.
const BEAT: Duration = Duration::from_secs(5);
/// Timeout for a request to a node, which may be paused.
const PATIENCE: Duration = Duration::from_secs(3);
const BACK_OFF: Duration = Duration::from_millis(50);
/// Time for a registration to be replicated and persisted on all nodes. Longer than any fault.
const SPREAD: Duration = Duration::from_secs(15);
/// Longer than the heartbeat expiry. A deregistration less than a second before all nodes are
/// killed is not persisted, so that instance must expire instead.
const BOUND: Duration = Duration::from_secs(60);

const LASTING: &str = "lasting";
const PASSING: &str = "passing";

/// The registrations that nodes acknowledged.
#[derive(Debug, Default)]
pub(crate) struct Services {
    /// Registration time of each long-lived instance, by port.
    lasting: BTreeMap<u64, Instant>,
    next: u64,
}

fn path(service: &str, port: u64) -> String {
    format!("/nacos/v1/ns/instance?serviceName={service}&ip=10.9.9.9&port={port}")
}

/// Retries a request on random nodes until it succeeds.
async fn insist(world: &World, seed: &mut Seed, method: &str, path: &str) {
    loop {
        let client = &world.clients[seed.below(NODES)];
        let answer = timeout(PATIENCE, client.call(method, path)).await;
        if answer.is_ok_and(|answer| answer.is_ok_and(|it| it.status == 200 && it.text() == "ok")) {
            return;
        }
        sleep(BACK_OFF).await;
    }
}

fn lasts(world: &World, port: u64) {
    world.services.lock().lasting.entry(port).or_insert_with(Instant::now);
}

/// Keeps an instance registered by sending each heartbeat to a random node.
pub(crate) async fn beat(world: Arc<World>, port: u64, seed: u64) {
    let mut seed = Seed::of(seed);
    let beats = path(LASTING, port).replace("instance?", "instance/beat?");
    loop {
        let client = &world.clients[seed.below(NODES)];
        let answer = timeout(PATIENCE, client.call("PUT", &beats)).await;
        let answer = answer.ok().and_then(Result::ok).filter(|answer| answer.status == 200);
        let heard = answer.and_then(|it| serde_json::from_slice::<Value>(&it.body).ok());
        match heard.map(|heard| heard["code"] == json!(10200)) {
            None => {
                sleep(BACK_OFF).await;
                continue;
            }
            Some(true) => {}
            Some(false) => insist(&world, &mut seed, "POST", &path(LASTING, port)).await,
        }
        lasts(&world, port);
        sleep(BEAT).await;
    }
}

/// Keeps an instance registered through a gRPC connection, and reconnects when the node is
/// unresponsive.
pub(crate) async fn stay(world: Arc<World>, port: u64, seed: u64) {
    let mut seed = Seed::of(seed);
    let body = json!({"namespace": "public", "groupName": "DEFAULT_GROUP", "serviceName": LASTING,
        "type": "registerInstance", "instance": {"ip": "10.9.9.9", "port": port}});
    loop {
        let address = net::addresses(seed.below(NODES))[2];
        let registered = timeout(PATIENCE, async {
            let mut client = GrpcClient::set_up(address).await.ok()?;
            client.ask("InstanceRequest", &body).await.ok().filter(|it| it.is_success())?;
            Some(client)
        });
        let Ok(Some(mut client)) = registered.await else {
            sleep(BACK_OFF).await;
            continue;
        };
        lasts(&world, port);
        // If the library reconnects on its own, the new connection is unregistered and this check
        // fails.
        let nothing = json!({});
        while let Ok(Ok(answer)) =
            timeout(PATIENCE, client.ask("HealthCheckRequest", &nothing)).await
            && answer.is_success()
        {
            sleep(Duration::from_secs(1)).await;
        }
    }
}

/// Registers and deregisters short-lived instances, one at a time.
pub(crate) async fn pass(world: Arc<World>, seed: u64) {
    let mut seed = Seed::of(seed);
    while !world.is_over() {
        let port = {
            let mut services = world.services.lock();
            services.next += 1;
            services.next
        };
        insist(&world, &mut seed, "POST", &path(PASSING, port)).await;
        sleep(Duration::from_millis(100 * u64::try_from(seed.below(20)).expect("small"))).await;
        insist(&world, &mut seed, "DELETE", &path(PASSING, port)).await;
        world.passed.fetch_add(1, Ordering::Relaxed);
    }
}

async fn listed(client: &Client, service: &str) -> Option<Vec<u64>> {
    let path = format!("/nacos/v1/ns/instance/list?serviceName={service}");
    let answer = timeout(PATIENCE, client.get_path(&path)).await.ok()?.ok()?;
    let list: Value = serde_json::from_slice(&answer.body).ok()?;
    Some(list["hosts"].as_array()?.iter().filter_map(|host| host["port"].as_u64()).collect())
}

/// Repeatedly checks that the node lists all long-lived instances whenever it is ready.
pub(crate) async fn look(world: Arc<World>, node: usize) {
    let client = world.clients[node].clone();
    loop {
        sleep(Duration::from_millis(250)).await;
        let old: Vec<u64> = {
            let services = world.services.lock();
            let old = services.lasting.iter().filter(|(_, since)| since.elapsed() > SPREAD);
            old.map(|(port, _)| *port).collect()
        };
        if !client.is_ready().await {
            continue;
        }
        let Some(listed) = listed(&client, LASTING).await else { continue };
        world.lists.fetch_add(1, Ordering::Relaxed);
        if let Some(lost) = old.iter().find(|port| !listed.contains(port)) {
            world.broken(format!("n{node} has lost instance {lost} and lists {listed:?}"));
        }
    }
}

/// Waits until all nodes list the long-lived instances and no deregistered ones.
pub(crate) async fn converged(world: &World) {
    let lasting: Vec<u64> = world.services.lock().lasting.keys().copied().collect();
    wait_until("the same instances on all nodes", BOUND, async || {
        let mut lists = Vec::new();
        for client in &world.clients {
            lists.push((listed(client, LASTING).await?, listed(client, PASSING).await?));
        }
        lists.iter().all(|lists| *lists == (lasting.clone(), Vec::new())).then_some(())
    })
    .await;
}
