//! Leader election, observed through each node's reported Raft state.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;

use crate::harness::{Cluster, Key, Options, READY_TIMEOUT, RaftState, Role, signal, wait_until};

/// The time for which a test pauses the nodes. It is longer than both the maximum election timeout and the
/// leader lease.
const PAUSE_DURATION: Duration = Duration::from_millis(700);

/// The leader that the nodes reported for each term.
#[derive(Debug, Default)]
struct LeadersByTerm(Mutex<BTreeMap<u64, String>>);

impl LeadersByTerm {
    /// Polls every node once. Returns the term if all nodes follow the same leader.
    async fn observe(&self, cluster: &Cluster) -> Option<u64> {
        let mut states = Vec::new();
        for node in cluster.nodes() {
            // A node that has just started may not be listening yet.
            let Ok(state) = node.client().state().await else { continue };
            if state.role == Role::Leader {
                self.record(state.term, &node.peer(), &state);
            }
            if let Some(leader) = &state.leader {
                self.record(state.term, leader, &state);
            }
            states.push(state);
        }
        (states.len() == cluster.nodes().len()).then(|| common_term(&states)).flatten()
    }

    fn record(&self, term: u64, leader: &str, state: &RaftState) {
        let mut leaders = self.0.lock();
        let recorded = leaders.entry(term).or_insert_with(|| leader.to_owned());
        assert_eq!(recorded, leader, "two leaders in term {term}: {state:#?}");
    }

    /// Polls until all nodes follow one leader in a term greater than `above`.
    async fn wait_for_leader(&self, cluster: &Cluster, above: u64) -> u64 {
        wait_until("one leader of all nodes", READY_TIMEOUT, async || {
            self.observe(cluster).await.filter(|term| *term > above)
        })
        .await
    }
}

fn common_term(states: &[RaftState]) -> Option<u64> {
    let first = states.first()?;
    let same = |state: &RaftState| state.term == first.term && state.leader == first.leader;
    let leaders = states.iter().filter(|state| state.role == Role::Leader).count();
    (first.leader.is_some() && states.iter().all(same) && leaders == 1).then_some(first.term)
}

#[tokio::test]
#[ignore = "faults: forces many elections"]
async fn four_voters_elect_one_leader_per_term() {
    // Nearly equal election timeouts make nodes campaign before they hear from each other.
    let options = Options::default()
        .with("--raft-heartbeat", "100ms")
        .with("--raft-election-min", "300ms")
        .with("--raft-election-max", "310ms");
    let mut cluster = Cluster::start_with(4, &options).await;
    let leaders = LeadersByTerm::default();
    let mut term = leaders.wait_for_leader(&cluster, 0).await;
    let mut split_votes = 0;
    for round in 0.. {
        let leader = cluster.leader().await;
        // All timeouts expire during the pause, so the three nodes campaign at the same moment. A
        // leader needs three of four votes, so any second candidate causes a split vote.
        signal("STOP", cluster.nodes());
        tokio::time::sleep(PAUSE_DURATION).await;
        cluster.node(leader).kill();
        signal("CONT", cluster.nodes().iter().filter(|node| node.is_running()));
        wait_until("an election", READY_TIMEOUT, async || {
            let states = cluster.states().await?;
            states.iter().any(|state| state.term > term).then_some(())
        })
        .await;
        cluster.node(leader).start();
        let ended = leaders.wait_for_leader(&cluster, term).await;
        println!("round {round}: a leader after {} terms", ended - term);
        split_votes += ended - term - 1;
        term = ended;
        cluster.wait_ready().await;
        let key = Key::new("elected");
        let content = format!("round {round}");
        cluster.client(round % 4).publish(&key, &content).await.acknowledged();
        if split_votes > 0 && round >= 2 {
            break;
        }
        if round == 12 {
            println!("no split vote occurred");
            break;
        }
    }
    println!("{split_votes} terms without a leader; leaders by term: {leaders:?}");
    cluster.wait_converged().await;
}

#[tokio::test]
async fn paused_leader_steps_down_when_resumed() {
    let cluster = Cluster::start_with(3, &Options::default().stable_leader()).await;
    let stopped = cluster.leader().await;
    let leaders = LeadersByTerm::default();
    let before = leaders.wait_for_leader(&cluster, 0).await;
    cluster.nodes()[stopped].signal("STOP");
    wait_until("another leader", READY_TIMEOUT, async || {
        for at in (0..3).filter(|at| *at != stopped) {
            let state = cluster.client(at).state().await.ok()?;
            if state.role == Role::Leader && state.term > before {
                return Some(());
            }
        }
        None
    })
    .await;
    cluster.nodes()[stopped].signal("CONT");
    leaders.wait_for_leader(&cluster, before).await;
    cluster.client(stopped).publish(&Key::new("back"), "x").await.acknowledged();
    cluster.wait_converged().await;
}
