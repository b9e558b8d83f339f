//! Final checks after all faults: the nodes must converge and serve, and the history must meet the
//! guarantees.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::harness::{Node, RaftState, wait_until};
use crate::history::{Action, Outcome, content};
use crate::world::{World, key};
use crate::{linearizable, phantom};

/// Time limit for convergence after the last fault.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(30);
/// Time limit, after convergence, for all listeners to receive the latest content.
const NOTIFY_TIMEOUT: Duration = Duration::from_secs(10);

/// Checks that admin writes from a non-loopback address are denied. Without authorization, only
/// localhost may use them.
pub(crate) async fn remote_admin_denied(world: &World) {
    for (method, path) in [
        ("POST", "/nacos/v3/admin/cs/config?groupName=G&dataId=stranger&content=x"),
        ("POST", "/v3/console/cs/config?groupName=G&dataId=stranger&content=x"),
        ("DELETE", "/nacos/v3/admin/ns/instance?serviceName=s&ip=1.1.1.1&port=1"),
        ("PUT", "/nacos/v1/ns/operator/switches?entry=push&value=false"),
    ] {
        let response = world.clients[0].call(method, path).await.expect("a response");
        assert_eq!(response.status, 403, "{method} {path}: {response:?}");
    }
}

/// Logs every write gap up to `end`, and fails the test for each gap in which a healthy majority
/// should have acknowledged a write.
pub(crate) fn write_gaps(world: &World, end: Duration) {
    let gaps = world.timeline.lock().finish(end);
    for gap in gaps {
        if gap.is_too_long() {
            world.report_violation(gap.to_string());
        } else {
            println!("{gap}");
        }
    }
}

/// Checks that the nodes converge in time and that every listener has the latest content.
pub(crate) async fn converged(world: &World, nodes: &[Node]) {
    wait_until("all nodes ready", CONVERGENCE_TIMEOUT, async || {
        for node in nodes {
            if !node.client().is_ready().await {
                return None;
            }
        }
        Some(())
    })
    .await;
    let states = wait_until("one revision on all nodes", CONVERGENCE_TIMEOUT, async || {
        let mut states: Vec<RaftState> = Vec::new();
        for node in nodes {
            states.push(node.client().state().await.ok()?);
        }
        states.iter().all(|it| it.revision == states[0].revision).then_some(states)
    })
    .await;
    if states.iter().any(|it| it.state_hash != states[0].state_hash) {
        world.report_violation(format!("replicas differ: {states:#?}"));
    }
    wait_until("the latest content on all listeners", NOTIFY_TIMEOUT, async || {
        let listener_states = world.listener_states.lock().clone();
        for state in listener_states.values() {
            for (number, last_read) in &state.contents {
                if world.clients[state.node].read(&key(*number)).await != *last_read {
                    return None;
                }
            }
        }
        Some(())
    })
    .await;
    let end = world.clients[0].clone();
    let mut stored = BTreeMap::new();
    for number in 0..world.keys() {
        stored.insert(number, end.read(&key(number)).await);
    }
    acknowledged(world, &stored);
}

/// Checks that no acknowledged write is lost. The final value of each key must come from its last
/// acknowledged write, or from a write with an unknown outcome.
fn acknowledged(world: &World, stored: &BTreeMap<usize, Option<String>>) {
    let mut violations = Vec::new();
    let history = world.history.lock();
    for (number, stored) in stored {
        let key_operations = || history.operations.iter().filter(|it| it.key == *number);
        let written = key_operations()
            .filter(|it| matches!(it.outcome, Outcome::Done(_) | Outcome::RemovedOrAbsent(_)));
        let Some(last) = written.max_by_key(|it| it.outcome.revision()) else { continue };
        let matches_stored = |action: Action| action.value().map(content) == *stored;
        let is_unknown_write = key_operations().any(|it| {
            it.outcome == Outcome::Unknown && it.action != Action::Read && matches_stored(it.action)
        });
        if !matches_stored(last.action) && !is_unknown_write {
            violations.push(format!("acknowledged write lost: {last:?}, now {stored:?}"));
        }
    }
    drop(history);
    violations.into_iter().for_each(|violation| world.report_violation(violation));
}

/// Checks the history for linearizability and for reads of content that was never written.
pub(crate) fn history(world: &World) {
    let history = world.history.lock();
    let mut violations = phantom::check(&history);
    violations.extend(linearizable::check(&history, world.keys()));
    drop(history);
    violations.into_iter().for_each(|violation| world.report_violation(violation));
}
