//! Positions in the event feed, and their text form, the event ID.

use std::fmt;
use std::str::FromStr;

use quorate_core::time::Revision;
use serde::{Deserialize, Serialize};

const GAP_SUFFIX: &str = ":gap";

/// A position in the feed: every event up to `revision` has been read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct FeedCursor {
    pub(crate) revision: u64,
    /// Whether the `gap` event that precedes the next revision has been read too.
    pub(crate) is_after_gap: bool,
}

impl FeedCursor {
    pub(crate) const fn at(revision: Revision) -> Self {
        Self { revision: revision.0, is_after_gap: false }
    }
}

/// The ID of an event, `CLUSTER:REVISION`. A `gap` event has the suffix `:gap`, so that a receiver
/// does not discard it as a duplicate of the event at the same revision.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct EventId {
    /// `None` for a plain revision, such as the value of the `Quorate-Revision` header.
    pub(crate) cluster: Option<u64>,
    pub(crate) cursor: FeedCursor,
}

impl EventId {
    pub(crate) const fn new(cluster: u64, cursor: FeedCursor) -> Self {
        Self { cluster: Some(cluster), cursor }
    }
}

impl fmt::Display for EventId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(cluster) = self.cluster {
            write!(f, "{cluster:016x}:")?;
        }
        let suffix = if self.cursor.is_after_gap { GAP_SUFFIX } else { "" };
        write!(f, "{}{suffix}", self.cursor.revision)
    }
}

/// A text that is neither an event ID nor a revision.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("expected an event ID, such as 5f0c1d2e3a4b6978:42, or a revision")]
pub(crate) struct InvalidEventId;

impl FromStr for EventId {
    type Err = InvalidEventId;

    fn from_str(text: &str) -> Result<Self, InvalidEventId> {
        let position = text.strip_suffix(GAP_SUFFIX);
        let is_after_gap = position.is_some();
        let position = position.unwrap_or(text);
        let (cluster, revision) = match position.split_once(':') {
            Some((cluster, revision)) => {
                (Some(u64::from_str_radix(cluster, 16).map_err(|_| InvalidEventId)?), revision)
            }
            None => (None, position),
        };
        let revision = revision.parse().map_err(|_| InvalidEventId)?;
        Ok(Self { cluster, cursor: FeedCursor { revision, is_after_gap } })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn event_id_round_trips_and_rejects_other_text() {
        for text in ["00000000000000ab:42", "00000000000000ab:42:gap", "42"] {
            assert_eq!(text.parse::<EventId>().unwrap().to_string(), text);
        }
        for text in ["", ":", "ab:", "x:1", "ab:-1", "ab:1:2", "99999999999999999999"] {
            assert_eq!(text.parse::<EventId>(), Err(InvalidEventId), "{text}");
        }
    }
}
