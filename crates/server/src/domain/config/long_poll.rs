//! Config long polling: compares a client's MD5s with the store, and registers the poll if none
//! differs.

use std::sync::Arc;

use futures_util::FutureExt as _;
use quorate_core::capacity::{CapacityPermit, CapacityPool, PoolExhausted};
use quorate_core::key::GroupKey;
use quorate_core::long_poll::{LongPoll, PollRejected, PollResult, PolledKey};
use quorate_core::model::gray::ClientLabels;
use quorate_raft::node::Node;
use tokio::time::Instant;

use crate::auth::{Allowed, Read};
use crate::platform::request_tenant;

/// Returns the memory of a listener whose key has no other listener.
pub(crate) fn listener_bytes(key: &GroupKey) -> u64 {
    128 + key.as_str().len() as u64
}

/// The limits on what waits for changes.
#[derive(Debug, Clone)]
pub(crate) struct ListenerCapacity {
    /// The limit of `max_held_polls`, if it is set. Otherwise the connection limit bounds the polls.
    pub(crate) polls: Option<Arc<CapacityPool>>,
    /// The memory of all config listeners and service subscriptions.
    pub(crate) memory: Arc<CapacityPool>,
}

type PollPermits = Box<(Option<CapacityPermit>, CapacityPermit)>;

impl ListenerCapacity {
    fn acquire(&self, keys: &[PolledKey]) -> Result<PollPermits, PoolExhausted> {
        let tenant = request_tenant::current();
        let poll = self.polls.as_ref().map(|it| it.acquire(tenant.clone(), 1)).transpose()?;
        let bytes = keys.iter().map(|polled| listener_bytes(&polled.key)).sum();
        Ok(Box::new((poll, self.memory.acquire(tenant, bytes)?)))
    }
}

/// A long poll that counts against its tenant's capacity.
pub(crate) struct CountedPoll(LongPoll, PollPermits);

impl CountedPoll {
    /// See [`LongPoll::wait`].
    pub(crate) fn wait(self, deadline: Instant) -> impl Future<Output = PollResult> {
        let Self(poll, permits) = self;
        poll.wait(deadline).inspect(move |_| drop(permits))
    }
}

/// The reason a poll cannot wait.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HoldError {
    #[error(transparent)]
    Capacity(#[from] PoolExhausted),
    #[error(transparent)]
    Service(#[from] PollRejected),
}

/// Opens a poll without keys, which no change ends.
///
/// # Errors
/// [`HoldError`].
pub(crate) fn hold(node: &Node, capacity: &ListenerCapacity) -> Result<CountedPoll, HoldError> {
    let permits = capacity.acquire(&[])?;
    Ok(CountedPoll(node.polls().open(Vec::new(), ClientLabels::default())?, permits))
}

/// Returns the keys to report as changed.
pub(crate) fn compare(
    node: &Node,
    keys: &Allowed<Read, Vec<PolledKey>>,
    labels: &ClientLabels,
) -> Vec<PolledKey> {
    let changed = node.polls().changed(keys, |key| node.store().md5_for(key, labels));
    keys_at(keys, &changed)
}

/// The result of registering a long poll.
pub(crate) enum RegisteredPoll {
    /// No key has changed, so the poll is held.
    Held(CountedPoll),
    /// These keys have changed.
    Changed(Vec<PolledKey>),
    /// No key has changed, but the poll cannot wait.
    Rejected(HoldError),
}

/// Registers a poll and then compares its keys. In the reverse order, a change between the two
/// steps would be missed.
pub(crate) fn register(
    node: &Node,
    capacity: &ListenerCapacity,
    keys: Allowed<Read, Vec<PolledKey>>,
    labels: &ClientLabels,
) -> RegisteredPoll {
    let permits = match capacity.acquire(&keys) {
        Ok(permits) => permits,
        // Still report changed keys, and reject only a poll that would have to wait.
        Err(reason) => {
            let changed = compare(node, &keys, labels);
            if changed.is_empty() {
                return RegisteredPoll::Rejected(reason.into());
            }
            return RegisteredPoll::Changed(changed);
        }
    };
    match node.polls().open(keys.into_key(), labels.clone()) {
        Ok(poll) => {
            let changed = poll.changed(|key| node.store().md5_for(key, labels));
            if changed.is_empty() {
                RegisteredPoll::Held(CountedPoll(poll, permits))
            } else {
                RegisteredPoll::Changed(keys_at(poll.keys(), &changed))
            }
        }
        Err(reason) => RegisteredPoll::Rejected(reason.into()),
    }
}

fn keys_at(keys: &[PolledKey], indexes: &[usize]) -> Vec<PolledKey> {
    indexes.iter().filter_map(|index| keys.get(*index)).cloned().collect()
}
