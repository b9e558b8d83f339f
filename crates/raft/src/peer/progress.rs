//! Requests to a follower that are not sent on, because nothing would come of them.
//!
//! When the entries that another node needs next are purged here while they are being streamed to it,
//! openraft 0.10.0-alpha.37 sends the same request without entries over and over: it notices that a
//! snapshot is to be sent only between two streams. And a node that has no space refuses entries; it would
//! be sent the same ones again and again.

use std::future::ready;
use std::sync::{Arc, OnceLock};

use futures_util::{Stream, StreamExt};
use openraft::errors::{NetworkError, Unreachable};
use openraft::raft::AppendEntriesRequest;

use super::RpcError;
use super::codec::content_bytes;
use crate::types::TypeConfig;

/// The same request without entries comes once for each new commit, and never so often.
const REPEATS: u32 = 3;

/// Why a stream was ended here.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Why {
    Circles,
    NoSpace,
}

/// Whether a stream was ended because nothing would go on.
#[derive(Debug, Clone, Default)]
pub(super) struct Ended(Arc<OnceLock<Why>>);

impl Ended {
    /// The requests, up to those that only repeat themselves, or that have contents while there is no
    /// space for them. What a new leader begins with has none, and gets through.
    pub(super) fn watch<S, F>(
        &self,
        requests: S,
        has_space: F,
    ) -> impl Stream<Item = S::Item> + use<S, F>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>>,
        F: Fn() -> bool,
    {
        let (why, mut last, mut repeats) = (Arc::clone(&self.0), None, 0);
        requests.take_while(move |request| {
            let now = (request.prev_log_id, request.leader_commit);
            let is_same = request.entries.is_empty() && last == Some(now);
            last = request.entries.is_empty().then_some(now);
            repeats = if is_same { repeats + 1 } else { 0 };
            let ends = if repeats >= REPEATS {
                Some(Why::Circles)
            } else if content_bytes(&request.entries) > 0 && !has_space() {
                Some(Why::NoSpace)
            } else {
                None
            };
            if let Some(cause) = ends {
                why.get_or_init(|| cause);
            }
            ready(ends.is_none())
        })
    }

    /// What openraft is told after the last answer, so that it plans anew.
    pub(super) fn error(&self) -> Option<RpcError> {
        self.0.get().map(|why| match why {
            Why::Circles => {
                let text = "the entries that the follower needs were purged";
                RpcError::Network(NetworkError::from_string(text))
            }
            // It pauses after these.
            Why::NoSpace => {
                RpcError::Unreachable(Unreachable::from_string("the follower's disk is full"))
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use futures_util::stream;
    use openraft::EntryPayload;

    use super::*;
    use crate::types::{Entry, Record, Vote, log_id};

    fn request(prev: u64, commit: u64, entries: u64) -> AppendEntriesRequest<TypeConfig> {
        let blank = |index| Entry { log_id: log_id(1, index), payload: EntryPayload::Blank };
        AppendEntriesRequest {
            vote: Vote::new_committed(1, 1),
            prev_log_id: Some(log_id(1, prev)),
            entries: (1..=entries).map(|at| blank(prev + at)).collect(),
            leader_commit: Some(log_id(1, commit)),
        }
    }

    async fn passed(requests: Vec<AppendEntriesRequest<TypeConfig>>) -> (usize, bool) {
        let ended = Ended::default();
        let count = ended.watch(stream::iter(requests), || true).count().await;
        (count, ended.error().is_some())
    }

    #[tokio::test]
    async fn only_what_repeats_itself_without_entries_is_ended() {
        assert_eq!(passed(vec![request(28, 90, 0); 9]).await, (3, true));
        assert_eq!(passed(vec![request(28, 90, 1); 9]).await, (9, false));
        assert_eq!(passed((28..40).map(|at| request(28, at, 0)).collect()).await, (12, false));
    }
    #[tokio::test]
    async fn without_space_only_what_has_no_content_is_sent() {
        let mut full = request(3, 3, 1);
        full.entries[0].payload = EntryPayload::Normal(Record(Bytes::from_static(b"content")));
        let ended = Ended::default();
        let requests = stream::iter([request(1, 1, 1), request(2, 2, 0), full, request(4, 4, 0)]);
        assert_eq!(ended.watch(requests, || false).count().await, 2);
        assert!(matches!(ended.error(), Some(RpcError::Unreachable(_))));
    }
}
