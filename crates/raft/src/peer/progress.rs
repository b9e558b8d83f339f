//! Ends an append stream that cannot make progress.
//!
//! If the entries that a follower needs are purged during streaming, openraft 0.10.0-alpha.37
//! repeats the same empty request forever, because it checks for the need of a snapshot only
//! between streams. Likewise, a follower without disk space would be sent the same entries
//! repeatedly.

use std::future::ready;
use std::sync::{Arc, OnceLock};

use futures_util::{Stream, StreamExt};
use openraft::errors::{NetworkError, Unreachable};
use openraft::raft::AppendEntriesRequest;

use super::RpcError;
use super::codec::content_bytes;
use crate::types::TypeConfig;

/// Number of identical empty requests that indicates a stall. Normally, each one has a new commit
/// index.
const REPEATS: u32 = 3;

/// The reason for ending a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Why {
    Circles,
    NoSpace,
}

/// A guard that ends a stalled stream and records the reason.
#[derive(Debug, Clone, Default)]
pub(super) struct Ended(Arc<OnceLock<Why>>);

impl Ended {
    /// Passes requests through until they only repeat, or carry payloads while the follower has no
    /// space. A new leader's first entry has no payload, so it still gets through.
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

    /// Returns the error to report after the last response, which makes openraft plan the
    /// replication again.
    pub(super) fn error(&self) -> Option<RpcError> {
        self.0.get().map(|why| match why {
            Why::Circles => {
                let text = "the entries that the follower needs were purged";
                RpcError::Network(NetworkError::from_string(text))
            }
            // openraft backs off after an `Unreachable` error.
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
