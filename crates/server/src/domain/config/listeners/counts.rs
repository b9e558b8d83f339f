//! The listener counts that nodes exchange, and their sum for the clients that a change is meant for.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The number of listeners of one config at one client address.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ListenerCount {
    /// Number of listeners that are up to date.
    pub(crate) current: usize,
    pub(crate) all: usize,
    /// Whether a client at this address has read the new content. An HTTP client reads it between
    /// two long polls, when it is not counted as a listener.
    pub(crate) has_read: bool,
    /// The part of these listeners that each gray release selects, by its name. In a sum, it has the
    /// listeners that were left out because of a gray release.
    // Release 0.8.0 omits it for an address without listeners. It must be sent even if it is empty,
    // or that release counts all listeners for every gray release.
    #[serde(default)]
    pub(super) gray: BTreeMap<String, ReleaseCount>,
}

/// The number of listeners that receive one version of a config.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ReleaseCount {
    current: usize,
    all: usize,
}

/// The listeners of a key, by client address.
pub(crate) type ListenerCounts = BTreeMap<String, ListenerCount>;

impl ListenerCount {
    /// Counts a listener, which receives the gray release `release` or else the formal version.
    pub(super) fn add(&mut self, release: Option<&str>, is_current: bool) {
        self.all += 1;
        self.current += usize::from(is_current);
        if let Some(release) = release {
            let count = self.gray.entry(release.to_owned()).or_default();
            count.all += 1;
            count.current += usize::from(is_current);
        }
    }

    /// Iterates over the gray releases and their numbers of listeners.
    pub(crate) fn releases(&self) -> impl Iterator<Item = (&str, usize)> {
        self.gray.iter().map(|(name, count)| (name.as_str(), count.all))
    }
}

/// The listeners of a config that a change is meant for.
#[derive(Debug, Clone)]
pub(crate) enum Audience {
    All,
    /// The listeners that no gray release selects.
    Formal,
    /// The listeners that receive the gray release with this name.
    Release(String),
}

impl Audience {
    /// Sums the responses of several nodes.
    pub(super) fn sum(&self, responses: Vec<ListenerCounts>) -> ListenerCounts {
        let mut sums = ListenerCounts::new();
        for (ip, count) in responses.into_iter().flatten() {
            let sum = sums.entry(ip).or_default();
            let mut counted = ReleaseCount { current: count.current, all: count.all };
            match self {
                Self::All => {}
                Self::Release(name) => counted = count.gray.get(name).copied().unwrap_or_default(),
                Self::Formal => {
                    for (name, held_back) in count.gray {
                        counted.current = counted.current.saturating_sub(held_back.current);
                        counted.all = counted.all.saturating_sub(held_back.all);
                        sum.gray.entry(name).or_default().all += held_back.all;
                    }
                }
            }
            sum.current += counted.current;
            sum.all += counted.all;
            sum.has_read |= count.has_read;
        }
        sums
    }
}
