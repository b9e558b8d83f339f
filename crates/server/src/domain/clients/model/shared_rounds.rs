//! Lets waiting requests share one round of peer queries.
//!
//! A request joins only a round that has not started, so the result is never older than the request.
//! Nothing is kept after the last request of a round has taken the result.

use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::OnceCell;

/// The rounds that have not started, by their query. Each has at least one waiting request.
pub(super) struct SharedRounds<K, V>(Mutex<Vec<(K, Weak<OnceCell<V>>)>>);

impl<K: PartialEq, V> SharedRounds<K, V> {
    pub(super) const fn new() -> Self {
        Self(Mutex::new(Vec::new()))
    }

    /// Joins the next round of a query.
    pub(super) fn join(&self, query: K) -> RoundTicket<'_, K, V> {
        let mut open = self.0.lock();
        open.retain(|(_, round)| round.strong_count() > 0);
        let known = open.iter().find(|it| it.0 == query).and_then(|it| it.1.upgrade());
        let round = known.unwrap_or_else(|| {
            let round = Arc::new(OnceCell::new());
            open.push((query, Arc::downgrade(&round)));
            round
        });
        RoundTicket { rounds: self, round }
    }
}

/// A request's part in a round.
pub(super) struct RoundTicket<'a, K, V> {
    rounds: &'a SharedRounds<K, V>,
    round: Arc<OnceCell<V>>,
}

impl<K, V: Clone + Default> RoundTicket<'_, K, V> {
    /// Returns the result of the round. Runs `query` unless another request of the round does.
    pub(super) async fn result(self, query: impl Future<Output = V>) -> V {
        let own = Arc::downgrade(&self.round);
        self.rounds.0.lock().retain(|(_, round)| !round.ptr_eq(&own));
        self.round.get_or_init(|| query).await;
        let result = match Arc::try_unwrap(self.round) {
            Ok(round) => round.into_inner(),
            Err(shared) => shared.get().cloned(),
        };
        result.unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use futures_util::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn round_serves_only_earlier_requests_with_same_query() {
        let rounds = SharedRounds::<&str, u32>::new();
        let [first, second, other] = ["a", "a", "b"].map(|query| rounds.join(query));
        assert_eq!(first.result(ready(1)).await, 1);
        let later = rounds.join("a");
        assert_eq!(second.result(ready(2)).await, 1);
        assert_eq!(other.result(ready(3)).await, 3);
        assert_eq!(later.result(ready(4)).await, 4);
        assert!(rounds.0.lock().is_empty());
    }

    #[tokio::test]
    async fn canceled_request_leaves_round_to_next_one() {
        let rounds = SharedRounds::<&str, u32>::new();
        let [first, second] = ["a", "a"].map(|query| rounds.join(query));
        assert_eq!(first.result(pending()).now_or_never(), None);
        assert_eq!(second.result(ready(2)).await, 2);
    }
}
