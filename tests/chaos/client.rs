//! Writers and readers. Each sends one request at a time and records the outcome in the history.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_core::content::Md5;
use quorate_core::time::Revision;
use tokio::time::{sleep, timeout};

use crate::harness::{Client, Outcome as ClientOutcome, ReadConsistency, TestResponse, TestRng};
use crate::history::{Action, Outcome, Value, content};
use crate::world::{NODES, World, key};

/// Request timeout. Longer than the server's write deadline.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(7);
/// Delay before the next request after a failure.
const BACK_OFF: Duration = Duration::from_millis(30);
/// Delay between requests, to avoid overloading the test machine.
const PAUSE: Duration = Duration::from_millis(5);

fn client_seed(seed: u64) -> TestRng {
    TestRng::from_seed(seed)
}

/// Writes until the run is over. Writers whose `number` is below [`NODES`] each use one fixed node,
/// so that an unresponsive node cannot block all writers and cause a write gap. The other writers
/// pick a node for each request.
pub(crate) async fn write(world: Arc<World>, number: usize, seed: u64) {
    let mut seed = client_seed(seed);
    while !world.is_over() {
        let key = world.key(&mut seed);
        let node = if number < NODES { number } else { seed.below(NODES) };
        let action = match seed.below(10) {
            0 => Action::Remove,
            1 | 2 => match last_seen(&world, key) {
                Some(expected) => {
                    let value = world.history.lock().next_value();
                    Action::CompareAndSet { expected, value }
                }
                None => Action::Publish(world.history.lock().next_value()),
            },
            _ => Action::Publish(world.history.lock().next_value()),
        };
        let operation = world.history.lock().invoke(number, key, action);
        let request = execute(&world.clients[node], key, action);
        let outcome = timeout(REQUEST_TIMEOUT, request).await.unwrap_or(Outcome::Unknown);
        world.history.lock().complete(operation, outcome);
        count_outcome(&world, outcome);
        match outcome {
            Outcome::Done(revision) if action.value().is_some() => {
                // Only a publish proves a commit: removing an absent key writes nothing.
                world.timeline.lock().record_write(world.elapsed());
                own_write(&world, node, key, action, revision).await;
                sleep(PAUSE).await;
            }
            Outcome::Rejected | Outcome::Unknown => sleep(BACK_OFF).await,
            Outcome::Done(_)
            | Outcome::RemovedOrAbsent(_)
            | Outcome::Mismatch(_)
            | Outcome::MismatchAtUnknownRevision
            | Outcome::Absent(_)
            | Outcome::Value(_) => sleep(PAUSE).await,
        }
    }
}

fn count_outcome(world: &World, outcome: Outcome) {
    match outcome {
        Outcome::Rejected => drop(world.rejected.fetch_add(1, Ordering::Relaxed)),
        Outcome::Unknown => drop(world.unknown.fetch_add(1, Ordering::Relaxed)),
        Outcome::Done(_)
        | Outcome::RemovedOrAbsent(_)
        | Outcome::Mismatch(_)
        | Outcome::MismatchAtUnknownRevision
        | Outcome::Absent(_)
        | Outcome::Value(_) => world.acknowledged(),
    }
}

/// Returns the last value observed for a key, for use in a compare-and-set. It may be stale.
fn last_seen(world: &World, key: usize) -> Option<Value> {
    let history = world.history.lock();
    let last = history.operations.iter().rev().take(400).find(|it| {
        it.key == key && matches!(it.outcome, Outcome::Done(_) | Outcome::Value(Some(_)))
    })?;
    if let Outcome::Value(value) = last.outcome { value } else { last.action.value() }
}

async fn execute(client: &Client, number: usize, action: Action) -> Outcome {
    let key = key(number);
    match action {
        Action::Publish(value) => match client.publish(&key, &content(value)).await {
            ClientOutcome::Acknowledged { revision } => Outcome::Done(Revision(revision)),
            result @ (ClientOutcome::Rejected(_) | ClientOutcome::Unknown(_)) => {
                failure_outcome(&result)
            }
        },
        Action::Remove => match client.remove(&key).await {
            ClientOutcome::Acknowledged { revision } => {
                Outcome::RemovedOrAbsent(Revision(revision))
            }
            result @ (ClientOutcome::Rejected(_) | ClientOutcome::Unknown(_)) => {
                failure_outcome(&result)
            }
        },
        Action::CompareAndSet { expected, value } => {
            let md5 = Md5::compute(content(expected).as_bytes()).to_string();
            match client.compare_and_set(&key, &content(value), &md5).await {
                Some(ClientOutcome::Acknowledged { revision }) => Outcome::Done(Revision(revision)),
                Some(result @ (ClientOutcome::Rejected(_) | ClientOutcome::Unknown(_))) => {
                    failure_outcome(&result)
                }
                None => Outcome::MismatchAtUnknownRevision,
            }
        }
        Action::Read => match client.get(&key, ReadConsistency::Linearizable).await {
            Ok(response) if matches!(response.status, 200 | 404) => {
                Outcome::Value(parse_read_value(&response))
            }
            Ok(_) | Err(_) => Outcome::Unknown,
        },
    }
}

fn parse_read_value(response: &TestResponse) -> Option<Value> {
    response
        .content()
        .map(|text| crate::history::parse_value(text).expect("content written by this test"))
}

const fn failure_outcome(result: &ClientOutcome) -> Outcome {
    match result {
        ClientOutcome::Rejected(_) => Outcome::Rejected,
        ClientOutcome::Acknowledged { .. } | ClientOutcome::Unknown(_) => Outcome::Unknown,
    }
}

/// Checks read-your-writes: the node that acknowledged a write returns that value or a later one.
async fn own_write(world: &World, node: usize, number: usize, action: Action, at: Revision) {
    let name = key(number);
    let request = world.clients[node].get(&name, ReadConsistency::Local);
    let Ok(Ok(response)) = timeout(REQUEST_TIMEOUT, request).await else { return };
    if !matches!(response.status, 200 | 404) {
        return;
    }
    let value = response.content().map(str::to_owned);
    let mut history = world.history.lock();
    let value = value.and_then(|text| history.observe(number, text.as_bytes()));
    let is_visible = value == action.value()
        || response.revision() > at.0
            && history.operations.iter().rev().any(|it| {
                let writes = match value {
                    Some(_) => it.action.value() == value,
                    None => it.action == Action::Remove,
                };
                let later = it.outcome.revision().is_none_or(|revision| revision > at);
                it.key == number && writes && later
            });
    drop(history);
    if !is_visible {
        world.report_violation(format!(
            "n{node} has {value:?} at revision {} for key{number} after {action:?} at {at}",
            response.revision()
        ));
    }
}

/// Reads until the run is over. Each reader uses one node, so that reads continue while another node
/// is unresponsive.
pub(crate) async fn read(world: Arc<World>, number: usize, seed: u64) {
    let mut seed = client_seed(seed);
    while !world.is_over() {
        let (key, node) = (world.key(&mut seed), number % NODES);
        let operation = world.history.lock().invoke(number, key, Action::Read);
        let request = execute(&world.clients[node], key, Action::Read);
        let outcome = timeout(REQUEST_TIMEOUT, request).await.unwrap_or(Outcome::Unknown);
        world.history.lock().complete(operation, outcome);
        if let Outcome::Value(Some(value)) = outcome {
            world.history.lock().observe(key, content(value).as_bytes());
        }
        if matches!(outcome, Outcome::Value(_)) {
            world.reads.fetch_add(1, Ordering::Relaxed);
            sleep(PAUSE).await;
        } else {
            sleep(BACK_OFF).await;
        }
    }
}
