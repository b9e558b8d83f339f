//! Listening: what a client says it has, compared and held.

use std::sync::Arc;

use quorate_core::kind::gray::Labels;
use quorate_core::poll::{Capacity, Poll, PollRefused, PollService, PolledKey};
use quorate_core::store::Store;

use crate::access::{Allowed, Read};

/// The positions of the keys that differ from what this client sees now.
pub(crate) fn compare(
    store: &Store,
    keys: &Allowed<Read, Vec<PolledKey>>,
    labels: &Labels,
) -> Vec<usize> {
    let differs = |polled: &PolledKey| !polled.md5.matches(store.md5_for(&polled.key, labels));
    let numbered = keys.iter().enumerate();
    numbered.filter(|(_, polled)| differs(polled)).map(|(index, _)| index).collect()
}

/// A poll that was registered first and compared then.
pub(crate) enum RegisteredPoll {
    /// Nothing differs: it can be held.
    Same(Poll),
    /// These keys differ.
    Differs(Vec<PolledKey>),
    /// Nothing differs, and this node holds as many polls as it may.
    Full,
    /// Nothing is held any more.
    Closed,
}

/// Registers, then compares: a change between the two would otherwise wake nobody.
pub(crate) fn register(
    polls: &Arc<PollService>,
    store: &Store,
    keys: Allowed<Read, Vec<PolledKey>>,
    labels: &Labels,
) -> RegisteredPoll {
    let Capacity { polls: most, keys: most_keys } = polls.capacity();
    if polls.held() >= most || polls.named_keys() + keys.len() > most_keys {
        // What differs is answered even so; only holding is refused.
        let changed = compare(store, &keys, labels);
        return if changed.is_empty() { RegisteredPoll::Full } else { differs(&keys, &changed) };
    }
    match polls.open(keys.into_key(), labels.clone()) {
        Ok(poll) => {
            let changed = poll.changed(|key| store.md5_for(key, labels));
            if changed.is_empty() {
                RegisteredPoll::Same(poll)
            } else {
                differs(poll.keys(), &changed)
            }
        }
        Err(PollRefused::Polls { .. } | PollRefused::Keys { .. }) => RegisteredPoll::Full,
        Err(PollRefused::Closed) => RegisteredPoll::Closed,
    }
}

fn differs(keys: &[PolledKey], changed: &[usize]) -> RegisteredPoll {
    RegisteredPoll::Differs(changed.iter().filter_map(|index| keys.get(*index)).cloned().collect())
}
