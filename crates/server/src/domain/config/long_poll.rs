//! Config long polling: compares a client's MD5s with the store, and registers the poll if none
//! differs.

use std::sync::Arc;

use quorate_core::long_poll::{LongPoll, PollLimits, PollRejected, PollService, PolledKey};
use quorate_core::model::gray::ClientLabels;
use quorate_core::store::Store;

use crate::auth::{Allowed, Read};

/// Returns the indexes of the keys whose client MD5 differs from what the client should receive.
pub(crate) fn compare(
    store: &Store,
    keys: &Allowed<Read, Vec<PolledKey>>,
    labels: &ClientLabels,
) -> Vec<usize> {
    let differs = |polled: &PolledKey| !polled.md5.matches(store.md5_for(&polled.key, labels));
    let numbered = keys.iter().enumerate();
    numbered.filter(|(_, polled)| differs(polled)).map(|(index, _)| index).collect()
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
    polls: &Arc<PollService>,
    store: &Store,
    keys: Allowed<Read, Vec<PolledKey>>,
    labels: &ClientLabels,
) -> RegisteredPoll {
    let PollLimits { polls: max, keys: max_keys } = polls.capacity();
    if polls.open_polls() >= max || polls.total_keys() + keys.len() > max_keys {
        // The limit on held polls or keys is reached. Still report changed keys, and reject only a
        // poll that would have to wait.
        let changed = compare(store, &keys, labels);
        return if changed.is_empty() { RegisteredPoll::Full } else { differs(&keys, &changed) };
    }
    match polls.open(keys.into_key(), labels.clone()) {
        Ok(poll) => {
            let changed = poll.changed(|key| store.md5_for(key, labels));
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
