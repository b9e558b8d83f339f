//! Times out a follower's responses to AppendEntries requests. Entries in flight to a follower
//! cannot be purged. Without a timeout, a follower with a stalled disk would make the leader retain
//! its whole log until its own disk is full.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{Stream, StreamExt, stream};
use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use tonic::Status;

use super::codec::content_bytes;
use crate::types::TypeConfig;

/// Maximum time to wait for a follower's next append response, excluding transmission time.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// The lowest bandwidth to allow for. A request's timeout is extended by the time that its entries
/// take to send at this rate.
const MIN_BYTES_PER_SECOND: u64 = 256 << 10;
/// Interval of the timeout check.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The append requests on one stream that await a response. Clones share them.
#[derive(Debug, Clone, Default)]
pub(super) struct InflightAppends(Arc<Mutex<InflightState>>);

#[derive(Debug, Default)]
struct InflightState {
    /// The timeout of each request that awaits a response, oldest first.
    timeouts: VecDeque<Duration>,
    /// The time at which the wait for the oldest request started.
    since: Option<Instant>,
}

impl InflightAppends {
    /// Wraps a request stream to record each request as it is sent.
    pub(super) fn track<S>(&self, requests: S) -> impl Stream<Item = S::Item> + use<S>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>>,
    {
        let inflight = self.clone();
        requests.inspect(move |request| {
            let bytes = content_bytes(&request.entries) as u64;
            let mut waiting = inflight.0.lock();
            waiting
                .timeouts
                .push_back(RESPONSE_TIMEOUT + Duration::from_secs(bytes / MIN_BYTES_PER_SECOND));
            waiting.since.get_or_insert_with(Instant::now);
        })
    }

    /// Wraps the response stream, which has one response per request. The stream ends with an error
    /// when a response is overdue.
    pub(super) fn with_timeout<S, T>(&self, responses: S) -> impl Stream<Item = S::Item> + use<S, T>
    where
        S: Stream<Item = Result<T, Status>> + Unpin,
    {
        stream::unfold(Some((responses, self.clone())), async |state| {
            let (mut responses, inflight) = state?;
            loop {
                match timeout(CHECK_INTERVAL, responses.next()).await {
                    Ok(response) => {
                        inflight.record_response();
                        return Some((response?, Some((responses, inflight))));
                    }
                    Err(_) if inflight.is_overdue() => {
                        return Some((
                            Err(Status::unavailable("timed out waiting for an append response")),
                            None,
                        ));
                    }
                    Err(_) => {}
                }
            }
        })
    }

    fn record_response(&self) {
        let mut waiting = self.0.lock();
        waiting.timeouts.pop_front();
        waiting.since = (!waiting.timeouts.is_empty()).then(Instant::now);
    }

    fn is_overdue(&self) -> bool {
        let waiting = self.0.lock();
        let since = waiting.since;
        let request_timeout = waiting.timeouts.front();
        since
            .zip(request_timeout)
            .is_some_and(|(since, request_timeout)| since.elapsed() > *request_timeout)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use openraft::EntryPayload;
    use tokio::sync::mpsc;
    use tokio_stream::wrappers::ReceiverStream;

    use super::*;
    use crate::types::{Entry, Record, Vote, log_id};

    fn request(bytes: usize) -> AppendEntriesRequest<TypeConfig> {
        let payload = EntryPayload::Normal(Record(Bytes::from(vec![1; bytes])));
        AppendEntriesRequest {
            vote: Vote::new_committed(1, 1),
            prev_log_id: None,
            entries: vec![Entry { log_id: log_id(1, 0), payload }],
            leader_commit: None,
        }
    }

    /// Sends requests of the sizes in `requests` to a simulated follower, which responds once after
    /// each of `pauses`, in seconds. Returns the number of responses, whether the stream timed out,
    /// and the elapsed time.
    async fn stream(requests: &[usize], pauses: &[u64]) -> (usize, bool, Duration) {
        let inflight = InflightAppends::default();
        let requests = stream::iter(requests.iter().map(|bytes| request(*bytes)));
        inflight.track(requests).for_each(async |_| ()).await;
        let (response, responses) = mpsc::channel(1);
        let pauses = pauses.to_vec();
        let begin = Instant::now();
        let follower = async move {
            for pause in pauses {
                tokio::time::sleep(Duration::from_secs(pause)).await;
                response.send(Ok(())).await.unwrap();
            }
            response.closed().await;
        };
        let leader = async move {
            inflight.with_timeout(ReceiverStream::new(responses)).take(3).collect::<Vec<_>>().await
        };
        let (got, ()) = tokio::join!(leader, follower);
        let received = got.iter().filter(|response| response.is_ok()).count();
        (received, got.len() > received, begin.elapsed())
    }

    #[tokio::test(start_paused = true)]
    async fn each_response_has_its_own_deadline() {
        let seconds = Duration::from_secs;
        assert_eq!(stream(&[1, 1, 1], &[9, 9, 9]).await, (3, false, seconds(27)));
        assert_eq!(stream(&[1, 1], &[9]).await, (1, true, seconds(20)));
        assert_eq!(stream(&[4 << 20], &[]).await, (0, true, seconds(27)), "a slow link");
    }

    #[tokio::test(start_paused = true)]
    async fn idle_stream_never_times_out() {
        let idle = InflightAppends::default();
        let mut responses = Box::pin(idle.with_timeout(stream::pending::<Result<(), Status>>()));
        timeout(Duration::from_secs(3600), responses.next()).await.unwrap_err();
    }
}
