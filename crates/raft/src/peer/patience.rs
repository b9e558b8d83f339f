//! How long a leader waits for the answers to what it streams to a follower. Entries that are on their
//! way to one are not purged, so a follower whose disk hangs, and which never answers, would have the
//! leader keep its whole log, until its own disk is full, too.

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

/// Longest that an answer may take after the one before it, beside the time on the way.
pub(super) const ANSWERED_WITHIN: Duration = Duration::from_secs(10);
/// Bytes a second of the slowest link that large entries get through.
const SLOWEST_LINK: u64 = 256 << 10;
/// How often it is looked at.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Requests of one stream without an answer. Clones share them.
#[derive(Debug, Clone, Default)]
pub(super) struct Unanswered(Arc<Mutex<Waiting>>);

#[derive(Debug, Default)]
struct Waiting {
    /// How long each may take.
    limits: VecDeque<Duration>,
    /// Since when the first of them is waited for.
    since: Option<Instant>,
}

impl Unanswered {
    /// Notes each request that is taken to be sent.
    pub(super) fn count<S>(&self, requests: S) -> impl Stream<Item = S::Item> + use<S>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>>,
    {
        let unanswered = self.clone();
        requests.inspect(move |request| {
            let bytes = content_bytes(&request.entries) as u64;
            let mut waiting = unanswered.0.lock();
            waiting.limits.push_back(ANSWERED_WITHIN + Duration::from_secs(bytes / SLOWEST_LINK));
            waiting.since.get_or_insert_with(Instant::now);
        })
    }

    /// The answers, one for each request, up to one that does not come in time.
    pub(super) fn limit<S, T>(&self, answers: S) -> impl Stream<Item = S::Item> + use<S, T>
    where
        S: Stream<Item = Result<T, Status>> + Unpin,
    {
        stream::unfold(Some((answers, self.clone())), async |state| {
            let (mut answers, unanswered) = state?;
            loop {
                match timeout(LOOK_EVERY, answers.next()).await {
                    Ok(answer) => {
                        unanswered.answered();
                        return Some((answer?, Some((answers, unanswered))));
                    }
                    Err(_) if unanswered.is_overdue() => {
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

    fn answered(&self) {
        let mut waiting = self.0.lock();
        waiting.limits.pop_front();
        waiting.since = (!waiting.limits.is_empty()).then(Instant::now);
    }

    fn is_overdue(&self) -> bool {
        let waiting = self.0.lock();
        let (since, limit) = (waiting.since, waiting.limits.front());
        since.zip(limit).is_some_and(|(since, limit)| since.elapsed() > *limit)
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

    /// Sends requests, lets answers come after these pauses, and gives how many came and when it ended.
    async fn stream(requests: &[usize], pauses: &[u64]) -> (usize, bool, Duration) {
        let unanswered = Unanswered::default();
        let requests = stream::iter(requests.iter().map(|bytes| request(*bytes)));
        unanswered.count(requests).for_each(async |_| ()).await;
        let (answer, answers) = mpsc::channel(1);
        let pauses = pauses.to_vec();
        let begin = Instant::now();
        let follower = async move {
            for pause in pauses {
                tokio::time::sleep(Duration::from_secs(pause)).await;
                answer.send(Ok(())).await.unwrap();
            }
            answer.closed().await;
        };
        let leader = async move {
            unanswered.limit(ReceiverStream::new(answers)).take(3).collect::<Vec<_>>().await
        };
        let (got, ()) = tokio::join!(leader, follower);
        let came = got.iter().filter(|answer| answer.is_ok()).count();
        (came, got.len() > came, begin.elapsed())
    }

    #[tokio::test(start_paused = true)]
    async fn each_answer_has_its_own_deadline() {
        let seconds = Duration::from_secs;
        assert_eq!(stream(&[1, 1, 1], &[9, 9, 9]).await, (3, false, seconds(27)));
        assert_eq!(stream(&[1, 1], &[9]).await, (1, true, seconds(20)));
        assert_eq!(stream(&[4 << 20], &[]).await, (0, true, seconds(27)), "a slow link");
    }

    #[tokio::test(start_paused = true)]
    async fn who_is_asked_nothing_owes_no_answer() {
        let idle = Unanswered::default();
        let mut answers = Box::pin(idle.limit(stream::pending::<Result<(), Status>>()));
        timeout(Duration::from_secs(3600), answers.next()).await.unwrap_err();
    }
}
