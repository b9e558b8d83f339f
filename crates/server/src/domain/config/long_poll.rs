//! Config long polling: compares a client's MD5s with the store, and registers the poll if none
//! differs.

use quorate_core::long_poll::{LongPoll, PollLimits, PollRejected, PolledKey};
use quorate_core::model::gray::ClientLabels;
use quorate_raft::node::Node;

use crate::auth::{Allowed, Read};

/// Returns the indexes of the keys to report as changed.
pub(crate) fn compare(
    node: &Node,
    keys: &Allowed<Read, Vec<PolledKey>>,
    labels: &ClientLabels,
) -> Vec<usize> {
    node.polls().changed(keys, |key| node.store().md5_for(key, labels))
}

/// The result of registering a long poll.
pub(crate) enum RegisteredPoll {
    /// No key has changed, so the poll is held.
    Held(LongPoll),
    /// These keys have changed.
    Changed(Vec<PolledKey>),
    /// No key has changed, but the limit of held polls is reached.
    Full,
    /// The server is shutting down.
    Closed,
}

/// Registers a poll and then compares its keys. In the reverse order, a change between the two
/// steps would be missed.
pub(crate) fn register(
    node: &Node,
    keys: Allowed<Read, Vec<PolledKey>>,
    labels: &ClientLabels,
) -> RegisteredPoll {
    let polls = node.polls();
    let PollLimits { polls: max, keys: max_keys } = polls.capacity();
    if polls.open_polls() >= max || polls.total_keys() + keys.len() > max_keys {
        // The limit on held polls or keys is reached. Still report changed keys, and reject only a
        // poll that would have to wait.
        let changed = compare(node, &keys, labels);
        return if changed.is_empty() { RegisteredPoll::Full } else { differs(&keys, &changed) };
    }
    match polls.open(keys.into_key(), labels.clone()) {
        Ok(poll) => {
            let changed = poll.changed(|key| node.store().md5_for(key, labels));
            if changed.is_empty() {
                RegisteredPoll::Held(poll)
            } else {
                differs(poll.keys(), &changed)
            }
        }
        Err(PollRejected::Polls { .. } | PollRejected::Keys { .. }) => RegisteredPoll::Full,
        Err(PollRejected::Closed) => RegisteredPoll::Closed,
    }
}

fn differs(keys: &[PolledKey], changed: &[usize]) -> RegisteredPoll {
    RegisteredPoll::Changed(changed.iter().filter_map(|index| keys.get(*index)).cloned().collect())
}
