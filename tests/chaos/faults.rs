//! Injects faults into the nodes, one at a time, in an order chosen by the seed.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write;
use std::time::{Duration, Instant};

use tokio::time::sleep;

use crate::damage::Damage;
use crate::harness::{Key, Node, Outcome, READY_TIMEOUT, Role, TestRng, signal, wait_until};
use crate::net::{self, Cut};
use crate::world::{NODES, SMALL_DISK, World};

/// Minimum duration of the long faults, which pause nodes or fill a disk. It exceeds the election
/// timeout.
const LONG_STOP: Duration = Duration::from_secs(6);
/// Duration of a long outage of a node. It exceeds the longest time without an acknowledged write
/// that the test accepts.
const LONG_DOWNTIME: Duration = Duration::from_secs(8);

const KINDS: [&str; 18] = [
    "kill one",
    "kill the leader",
    "kill two",
    "kill all",
    "stop one",
    "stop the leader",
    "cut off",
    "cut off the leader",
    "mute",
    "deaf",
    "lossy",
    "reset",
    "broken link",
    "one-way link",
    "damage the log",
    "damage the log then kill again",
    "disk full",
    "disk full then kill another",
];

/// Injects and heals faults in turn for `length`. Returns how often each kind ran.
pub(crate) async fn run(
    world: &World,
    nodes: &mut [Node],
    seed: &mut TestRng,
    length: Duration,
) -> BTreeMap<&'static str, u32> {
    let started = Instant::now();
    let mut done = BTreeMap::new();
    let kinds = kinds();
    // Run every kind once before repeating any.
    let mut waiting: Vec<&str> = Vec::new();
    while started.elapsed() < length {
        if waiting.is_empty() {
            waiting = seed.permutation(kinds.len()).into_iter().map(|at| kinds[at]).collect();
        }
        let Some(kind) = waiting.pop() else { continue };
        let leader = leader(nodes).await;
        let victim = match leader {
            Some(leader) if kind.ends_with("the leader") => leader,
            _ if kind.starts_with("disk full") => SMALL_DISK,
            _ => seed.below(NODES),
        };
        println!("{:5.1} s: {kind}, n{victim}", world.elapsed().as_secs_f64());
        let duration = Duration::from_millis(500 + u64::try_from(seed.below(3500)).expect("small"));
        let is_leader_kill = kind == "kill the leader" && leader.is_some();
        if is_leader_kill {
            world.begin_outage();
        }
        if kind == "disk full then kill another" {
            disk_full_then_kill(world, nodes, duration * 2).await;
        } else {
            let victims = match kind {
                "kill two" => vec![victim, (victim + 1) % NODES],
                "kill all" => (0..NODES).collect(),
                _ => vec![victim],
            };
            record(world, kind, &victims, inject(nodes, kind, &victims, duration, seed)).await;
        }
        if is_leader_kill {
            println!("         no write for {:.1?}", world.end_outage().await);
        }
        *done.entry(kind).or_insert(0) += 1;
        sleep(Duration::from_millis(300 + u64::try_from(seed.below(1500)).expect("small"))).await;
    }
    done
}

/// Returns the kinds in the comma-separated `QUORATE_CHAOS_FAULTS`, or all kinds if it is unset.
fn kinds() -> Vec<&'static str> {
    let Ok(names) = std::env::var("QUORATE_CHAOS_FAULTS") else { return KINDS.to_vec() };
    let find = |name: &str| {
        let kind = KINDS.into_iter().find(|kind| *kind == name.trim());
        kind.unwrap_or_else(|| panic!("unknown fault {name:?}: expected one of {KINDS:?}"))
    };
    names.split(',').map(find).collect()
}

async fn leader(nodes: &[Node]) -> Option<usize> {
    for (number, node) in nodes.iter().enumerate() {
        let request = tokio::time::timeout(Duration::from_secs(1), node.client().state());
        if request.await.ok()?.is_ok_and(|state| state.role == Role::Leader) {
            return Some(number);
        }
    }
    None
}

/// Runs a fault and records on the timeline when these nodes were unhealthy.
async fn record(
    world: &World,
    kind: &'static str,
    victims: &[usize],
    fault: impl Future<Output = ()>,
) {
    world.timeline.lock().begin_fault(kind, victims, world.elapsed());
    fault.await;
    world.timeline.lock().end_fault(world.elapsed());
}

async fn inject(
    nodes: &mut [Node],
    kind: &str,
    victims: &[usize],
    duration: Duration,
    seed: &mut TestRng,
) {
    let victim = victims[0];
    match kind {
        "kill one" | "kill the leader" | "kill two" | "kill all" => {
            kill_and_restart(nodes, victims, duration).await
        }
        "stop one" | "stop the leader" => {
            signal("STOP", [&nodes[victim]]);
            sleep(duration.max(if kind == "stop one" { duration } else { LONG_STOP })).await;
            signal("CONT", [&nodes[victim]]);
        }
        "cut off" | "cut off the leader" => cut(victim, Cut::Both, duration * 2).await,
        "mute" => cut(victim, Cut::Outbound, duration * 2).await,
        "deaf" => cut(victim, Cut::Inbound, duration * 2).await,
        "lossy" => cut(victim, Cut::Lossy(20), duration * 2).await,
        "reset" => cut(victim, Cut::Reset, duration).await,
        "broken link" | "one-way link" => {
            let peer = (victim + 1 + seed.below(NODES - 1)) % NODES;
            net::break_link(victim, peer);
            if kind == "broken link" {
                net::break_link(peer, victim);
            }
            sleep(duration * 2).await;
            [victim, peer].into_iter().for_each(net::heal);
        }
        "damage the log" | "damage the log then kill again" => {
            restart_damaged(nodes, victim, Damage::ALL[seed.below(Damage::ALL.len())]).await;
            if kind.ends_with("kill again") {
                kill_and_restart(nodes, victims, Duration::ZERO).await;
            }
            // The node withholds its vote until it has repaired its log.
            nodes[victim].wait_ready().await;
        }
        "disk full" => disk_full(nodes, duration * 2).await,
        other => panic!("unknown fault {other}"),
    }
}

async fn kill_and_restart(nodes: &mut [Node], victims: &[usize], duration: Duration) {
    // Pause all victims first, so that none reacts to the death of another.
    signal("STOP", victims.iter().map(|victim| &nodes[*victim]));
    victims.iter().for_each(|victim| nodes[*victim].kill());
    sleep(duration).await;
    victims.iter().for_each(|victim| nodes[*victim].start());
    // The fault lasts until the processes have read their data and listen again.
    for victim in victims {
        nodes[*victim].wait_responding().await;
    }
}

async fn restart_damaged(nodes: &mut [Node], victim: usize, damage: Damage) {
    println!("         {damage:?}");
    nodes[victim].kill();
    damage.apply(&nodes[victim].data_dir());
    // The loss of the newest records can look like a power loss, which no node can detect. One more
    // write proves that both other nodes have every acknowledged entry.
    let client = nodes[(victim + 1) % NODES].client().clone();
    wait_until("a write without the damaged node", READY_TIMEOUT, async || {
        let outcome = client.publish(&Key::new("filler"), &format!("{:?}", Instant::now())).await;
        matches!(outcome, Outcome::Acknowledged { .. }).then_some(())
    })
    .await;
    nodes[victim].start();
    nodes[victim].wait_responding().await;
}

async fn cut(victim: usize, kind: Cut, duration: Duration) {
    net::cut(victim, NODES, kind);
    sleep(duration).await;
    net::heal(victim);
}

/// Keeps one node's small disk full while the other nodes purge their logs, then frees the disk and
/// kills another node. The quorum then needs the node that was full, so writes resume only once it
/// has installed a snapshot.
async fn disk_full_then_kill(world: &World, nodes: &mut [Node], duration: Duration) {
    let other = (SMALL_DISK + 1) % NODES;
    let outrun_log = async {
        let (key, content) = (Key::new("filler"), "x".repeat(64 << 10));
        loop {
            // These writes only make the log grow, so failures are ignored.
            world.clients[other].publish(&key, &content).await;
            sleep(Duration::from_millis(100)).await;
        }
    };
    let full = async {
        tokio::select! {
            () = disk_full(nodes, duration.max(LONG_STOP)) => {}
            () = outrun_log => {}
        }
    };
    record(world, "disk full", &[SMALL_DISK], full).await;
    let other = leader(nodes).await.filter(|at| *at == other).map_or(other, |at| (at + 1) % NODES);
    record(world, "kill one", &[other], kill_and_restart(nodes, &[other], LONG_DOWNTIME)).await;
}

/// Keeps the small disk full for `duration`.
async fn disk_full(nodes: &[Node], duration: Duration) {
    let path = nodes[SMALL_DISK].data_dir().join("ballast");
    let block = vec![0x5a; 64 * 1024];
    let until = Instant::now() + duration;
    let mut file = fs::File::create(&path).expect("a file");
    while Instant::now() < until {
        // Also fill any space that the node has freed.
        while file.write_all(&block).is_ok() {}
        sleep(Duration::from_millis(50)).await;
    }
    drop(file);
    fs::remove_file(&path).expect("remove the ballast file");
}
