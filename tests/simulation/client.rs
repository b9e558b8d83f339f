//! Simulated clients that write and read configs and record each operation in the history.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::command::{
    Cause, Command, ConfigMetadata, ExpectedMd5, Outcome as Applied, Presence, Publish, Remove,
    Reply, WriteSource,
};
use quorate_core::content::{ContentType, Md5};
use quorate_core::key::GroupKey;
use quorate_core::model::config::ConfigEntry;
use quorate_core::time::Revision;
use quorate_raft::error::ProposeError;
use tokio::time::{Instant, sleep, timeout_at};

use crate::history::{Action, Outcome, content};
use crate::invariant::own_writes;
use crate::random::Random;
use crate::trace::trace;
use crate::world::{RunningNode, World};

/// Extra time that a client waits after its request deadline, because the node may be paused.
const DEADLINE_GRACE: Duration = Duration::from_secs(1);

/// A node's entry for a key, and the store revision at which it was read.
pub(crate) type ObservedConfig = (Option<ConfigEntry>, Revision);

/// Writes until the safety phase, the part of the run in which faults are injected, is over.
pub(crate) async fn write(world: Arc<World>, client: usize) {
    let mut random = world.random(&format!("writer {client}"));
    let mut node_index = random.below(world.nodes());
    while !world.is_over.load(Ordering::Relaxed) {
        sleep(random.millis(world.plan.think_millis.0..world.plan.think_millis.1)).await;
        if random.per_mille(100) || !world.is_up(node_index) {
            node_index = random.below(world.nodes());
        }
        let Some(running) = world.running(node_index) else { continue };
        let key = random.below(world.keys.len());
        let action = random_action(&world, &running, key, &mut random);
        let timeout = random.millis(300..4000);
        write_once(&world, client, node_index, running, key, action, timeout).await;
    }
}

fn random_action(world: &World, running: &RunningNode, key: usize, random: &mut Random) -> Action {
    let value = world.history.lock().next_value();
    match random.below(20) {
        0..3 => Action::Remove,
        3..9 => {
            let (entry, _) = running.node.store().config(&world.keys[key]);
            let stored =
                entry.and_then(|entry| world.history.lock().observe(key, &entry.content()));
            // Sometimes expect a value that cannot match.
            let expected = stored.filter(|_| !random.per_mille(200)).unwrap_or(1);
            Action::CompareAndSet { expected, value }
        }
        _ => Action::Publish(value),
    }
}

fn command(world: &World, key: usize, action: Action) -> Command {
    let key = world.keys[key].clone();
    let Some(value) = action.value() else {
        return Command::Remove(Remove::new(key, WriteSource::default()));
    };
    let content = Bytes::from(content(value));
    let expected = match action {
        Action::CompareAndSet { expected, .. } => {
            let text = crate::history::content(expected);
            Some(ExpectedMd5::Digest(Md5::compute(text.as_bytes())))
        }
        Action::Publish(_) | Action::Remove | Action::Read => None,
    };
    publish(key, content, expected)
}

/// Builds a publish command.
pub(crate) fn publish(key: GroupKey, content: Bytes, expected: Option<ExpectedMd5>) -> Command {
    Command::Publish(Publish {
        key,
        md5: Md5::compute(&content),
        content,
        content_type: ContentType::parse_or_text("text"),
        metadata: ConfigMetadata::default(),
        source: WriteSource::default(),
        expected,
        presence: Presence::Any,
        cause: Cause::Publish,
    })
}

/// Sends one write to a node, records it in the history and returns its outcome.
pub(crate) async fn write_once(
    world: &Arc<World>,
    client: usize,
    node_index: usize,
    running: RunningNode,
    key: usize,
    action: Action,
    timeout: Duration,
) -> Outcome {
    let operation = world.history.lock().invoke(client, key, action);
    trace!(
        world,
        "c{client} op {operation} at n{node_index} key{key} {action:?} within {timeout:?}"
    );
    let command = command(world, key, action);
    let deadline = Instant::now() + timeout;
    let group_key = world.keys[key].clone();
    let node = running.node.clone();
    let task = async move {
        let result = node.propose(command, deadline).await;
        // Capture the node's state at the moment of the response.
        (result, node.store().config(&group_key), node.store().fingerprint())
    };
    drop(running);
    let mut task = world.host(node_index).run(task).expect("a simulated host");
    let joined = timeout_at(deadline + DEADLINE_GRACE, &mut task).await;
    let outcome = match joined {
        Ok(Ok((result, observed, fingerprint))) => {
            world.observe(node_index, fingerprint);
            check_write_result(world, key, node_index, action, &result, &observed)
        }
        // The node was killed.
        Ok(Err(_)) => Outcome::Unknown,
        Err(_) => {
            task.abort();
            Outcome::Unknown
        }
    };
    trace!(world, "c{client} op {operation} ended: {outcome:?}");
    world.history.lock().complete(operation, outcome);
    outcome
}

fn check_write_result(
    world: &World,
    key: usize,
    node_index: usize,
    action: Action,
    result: &Result<Reply, ProposeError>,
    observed: &ObservedConfig,
) -> Outcome {
    match result {
        Ok(Reply { revision, outcome, .. }) => {
            let (revision, outcome) = (*revision, *outcome);
            own_writes::check(world, node_index, key, action, revision, outcome, observed);
            match outcome {
                Applied::Done => Outcome::Done(revision),
                Applied::CasMismatch => Outcome::Mismatch(revision),
                Applied::Absent => Outcome::Absent(revision),
                Applied::Superseded => Outcome::Unknown,
                Applied::Exists
                | Applied::TooManyGrayReleases
                | Applied::InUse
                | Applied::PolicyChanged
                | Applied::InRollout => {
                    unreachable!("the simulated clients send no command with this outcome")
                }
            }
        }
        Err(
            ProposeError::NoLeader
            | ProposeError::Overloaded { .. }
            | ProposeError::TooLarge { .. }
            | ProposeError::OverQuota { .. }
            | ProposeError::FeatureLevel { .. }
            | ProposeError::DiskFull
            | ProposeError::TooManyOpenFiles,
        ) => Outcome::Rejected,
        Err(
            ProposeError::NoMajority { .. }
            | ProposeError::OutcomeUnknown { .. }
            | ProposeError::Stopped,
        ) => Outcome::Unknown,
    }
}

/// Reads until the safety phase, the part of the run in which faults are injected, is over.
pub(crate) async fn read(world: Arc<World>, client: usize) {
    let mut random = world.random(&format!("reader {client}"));
    // Latest revision seen per node, incarnation and key. It must never decrease.
    let mut newest: BTreeMap<(usize, u64, usize), Revision> = BTreeMap::new();
    while !world.is_over.load(Ordering::Relaxed) {
        sleep(random.millis(world.plan.think_millis.0..world.plan.think_millis.1)).await;
        let node_index = random.below(world.nodes());
        let Some(running) = world.running(node_index) else { continue };
        let key = random.below(world.keys.len());
        match random.below(10) {
            0..6 => {
                let timeout = random.millis(300..3000);
                linearizable_read(&world, client, node_index, running, key, timeout).await;
            }
            6..8 => read_at_min_revision(&world, node_index, running, &mut random).await,
            _ => {
                let observer = (node_index, running.incarnation, key);
                let group_key = world.keys[key].clone();
                let task = async move { running.node.store().config(&group_key) };
                let task = world.host(node_index).run(task).expect("a simulated host");
                let Ok((entry, at)) = task.await else { continue };
                let before = newest.insert(observer, at).unwrap_or_default();
                if before > at {
                    world.report_violation(format!(
                        "revision of n{node_index} went back from {before} to {at}"
                    ));
                }
                if let Some(entry) = entry {
                    world.history.lock().observe(key, &entry.content());
                }
            }
        }
    }
}

/// Performs one linearizable read on a node. Returns whether it succeeded.
pub(crate) async fn linearizable_read(
    world: &Arc<World>,
    client: usize,
    node_index: usize,
    running: RunningNode,
    key: usize,
    timeout: Duration,
) -> bool {
    let operation = world.history.lock().invoke(client, key, Action::Read);
    trace!(world, "c{client} op {operation} at n{node_index} key{key} read within {timeout:?}");
    let deadline = Instant::now() + timeout;
    let group_key = world.keys[key].clone();
    let task = async move {
        running.node.read_barrier(deadline).await.ok()?;
        Some(running.node.store().config(&group_key))
    };
    let mut task = world.host(node_index).run(task).expect("a simulated host");
    let joined = timeout_at(deadline + DEADLINE_GRACE, &mut task).await;
    let Ok(Ok(Some((entry, at)))) = joined else {
        task.abort();
        trace!(world, "c{client} op {operation} read failed");
        return false;
    };
    let value = entry.map(|entry| (world.history.lock().observe(key, &entry.content()), entry));
    if let Some((None, entry)) = &value {
        world.report_violation(format!(
            "n{node_index} returned content that was never written: {:?}",
            entry.content()
        ));
    }
    let value = value.and_then(|(value, _)| value);
    trace!(world, "c{client} op {operation} read {value:?} at revision {at}");
    world.history.lock().complete(operation, Outcome::Value(value));
    true
}

/// Reads the key of the last acknowledged write, with that write's revision as the minimum
/// revision.
async fn read_at_min_revision(
    world: &Arc<World>,
    node_index: usize,
    running: RunningNode,
    random: &mut Random,
) {
    let Some(write) = world.history.lock().last_acknowledged().copied() else { return };
    let Outcome::Done(revision) = write.outcome else { return };
    let deadline = Instant::now() + random.millis(100..2000);
    let group_key = world.keys[write.key].clone();
    let task = async move {
        running.node.wait_revision(revision, deadline).await.ok()?;
        Some(running.node.store().config(&group_key))
    };
    let mut task = world.host(node_index).run(task).expect("a simulated host");
    match timeout_at(deadline + DEADLINE_GRACE, &mut task).await {
        Ok(Ok(Some(observed))) => {
            own_writes::check(
                world,
                node_index,
                write.key,
                write.action,
                revision,
                Applied::Done,
                &observed,
            );
        }
        Ok(_) => {}
        Err(_) => task.abort(),
    }
}
