//! Ends an append stream that cannot make progress.
//!
//! If the entries that a follower needs are missing from the log, openraft repeats the same empty
//! request forever, because it checks for the need of a snapshot only between streams. Likewise, a
//! follower without disk space would be sent the same entries repeatedly.

use std::future::ready;
use std::sync::{Arc, OnceLock};

use futures_util::{Stream, StreamExt};
use openraft::errors::{NetworkError, Unreachable};
use openraft::raft::AppendEntriesRequest;

use super::RpcError;
use super::codec::content_bytes;
use crate::types::TypeConfig;

/// A stream counts as stalled once the same empty append request has been repeated this many times
/// in a row. On a healthy stream, each empty request carries a new commit index.
const MAX_REPEATS: u32 = 3;

/// The reason for ending a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum StallReason {
    Repeating,
    NoSpace,
}

/// A guard that ends a stalled stream and records the reason.
#[derive(Debug, Clone, Default)]
pub(super) struct StallGuard(Arc<OnceLock<StallReason>>);

impl StallGuard {
    /// Passes append requests through, and ends the stream when an empty request keeps repeating,
    /// or a request carries commands while the follower has no disk space. A new leader's first
    /// entry has no command, so it still gets through.
    pub(super) fn watch<S, F>(
        &self,
        requests: S,
        has_space: F,
    ) -> impl Stream<Item = S::Item> + use<S, F>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>>,
        F: Fn() -> bool,
    {
        let reason = Arc::clone(&self.0);
        let mut last = None;
        let mut repeats = 0;
        requests.take_while(move |request| {
            let now = (request.prev_log_id, request.leader_commit);
            let is_same = request.entries.is_empty() && last == Some(now);
            last = request.entries.is_empty().then_some(now);
            repeats = if is_same { repeats + 1 } else { 0 };
            let stall = if repeats >= MAX_REPEATS {
                Some(StallReason::Repeating)
            } else if content_bytes(&request.entries) > 0 && !has_space() {
                Some(StallReason::NoSpace)
            } else {
                None
            };
            if let Some(cause) = stall {
                reason.get_or_init(|| cause);
            }
            ready(stall.is_none())
        })
    }

    /// Returns the error to report after the last response, which makes openraft plan the
    /// replication again.
    pub(super) fn error(&self) -> Option<RpcError> {
        self.0.get().map(|reason| match reason {
            StallReason::Repeating => {
                let text = "the entries that the follower needs were purged";
                RpcError::Network(NetworkError::from_string(text))
            }
            // Report the follower as unreachable, so that openraft backs off before it retries.
            StallReason::NoSpace => {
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
        let guard = StallGuard::default();
        let count = guard.watch(stream::iter(requests), || true).count().await;
        (count, guard.error().is_some())
    }

    #[tokio::test]
    async fn stream_ends_only_on_repeated_empty_requests() {
        assert_eq!(passed(vec![request(28, 90, 0); 9]).await, (3, true));
        assert_eq!(passed(vec![request(28, 90, 1); 9]).await, (9, false));
        assert_eq!(passed((28..40).map(|at| request(28, at, 0)).collect()).await, (12, false));
    }
    #[tokio::test]
    async fn stream_sends_no_payload_to_full_follower() {
        let mut full = request(3, 3, 1);
        full.entries[0].payload = EntryPayload::Normal(Record(Bytes::from_static(b"content")));
        let guard = StallGuard::default();
        let requests = stream::iter([request(1, 1, 1), request(2, 2, 0), full, request(4, 4, 0)]);
        assert_eq!(guard.watch(requests, || false).count().await, 2);
        assert!(matches!(guard.error(), Some(RpcError::Unreachable(_))));
    }
}
