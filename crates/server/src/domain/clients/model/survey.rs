//! Admits the queries that hold the client reports of all nodes in memory, and records what they miss.
//!
//! A request enters the queue once, and does all of its rounds with that [`ClientSurvey`].

use std::collections::BTreeSet;
use std::sync::LazyLock;
use std::time::Duration;

use quorate_core::key::GroupKey;
use quorate_raft::blocking::spawn_blocking;
use quorate_raft::node::Node;
use quorate_raft::types::NodeId;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::listing::{self, ListReports, ListScope};
use super::report::NodeClients;
use super::shared_rounds::SharedRounds;
use super::{query_reports, users_of};
use crate::domain::operation::peer_query::{ClientScope, ClientsParams};
use crate::platform::fair_queue::{FairQueue, QueueSize, QueueTurn};
use crate::platform::request_tenant;

/// The queue is global because the memory that it protects belongs to the process.
pub(crate) static SURVEY_QUEUE: LazyLock<FairQueue> =
    LazyLock::new(|| FairQueue::new("client queries", QueueSize { slots: 4, places: 256 }));

/// The lists that wait for a slot. Their reports are the same for every viewer.
static LIST_ROUNDS: SharedRounds<(NodeId, ListScope), ListReports> = SharedRounds::new();

/// The time that a list of clients waits for a slot, and then for each round of reports.
pub(crate) const LIST_TIMEOUT: Duration = Duration::from_secs(2);

/// The reason that a result may be incomplete. Later releases can add reasons.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum HoldingGap {
    /// A node did not respond in time.
    NoResponse,
    /// A node runs an older release, which does not report all that the query needs.
    // Every supported release reports everything. Generated clients have a constant for this value.
    OlderNode,
    /// Several clients at one address cannot be told apart.
    SharedAddress,
    /// The keys of a config are hidden, cannot be parsed, or are no longer stored.
    UnknownKeys,
    /// The caller may not see the clients of a changed config.
    NotPermitted,
    /// The node is busy with other queries.
    Overloaded,
    /// A limit left out clients or keys.
    #[serde(other)]
    Limit,
}

/// A query panicked, or the node is shutting down. The cause is in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("internal error while listing the clients")]
pub(crate) struct SurveyFailure;

/// A running query.
#[derive(Debug)]
pub(crate) struct ClientSurvey {
    _slot: QueueTurn,
    pub(crate) gaps: BTreeSet<HoldingGap>,
}

impl ClientSurvey {
    /// Waits for a slot. Returns `None` after `max_wait`, or at once if the queue is full.
    pub(crate) async fn enter(max_wait: Duration) -> Option<Self> {
        let job = QueueSize { slots: 1, places: 1 };
        let slot = SURVEY_QUEUE.enter_leaving_slot(
            request_tenant::current(),
            job,
            Instant::now() + max_wait,
        );
        Some(Self { _slot: slot.await?, gaps: BTreeSet::new() })
    }

    /// Waits for a slot, and collects the reports for a list. The requests that wait for the same list
    /// get the reports that the first of them collects.
    pub(crate) async fn list(node: &Node, scope: ListScope) -> Option<(Self, ListReports)> {
        let ticket = LIST_ROUNDS.join((node.id(), scope.clone()));
        let survey = Self::enter(LIST_TIMEOUT).await?;
        let reports = ticket.result(Box::pin(listing::collect(node, &scope, LIST_TIMEOUT))).await;
        Some((survey, reports))
    }

    /// Returns the addresses at which one of the configs is or was in use.
    pub(crate) async fn addresses_of(
        &mut self,
        node: &Node,
        keys: &[GroupKey],
        deadline: Instant,
    ) -> BTreeSet<String> {
        let reports = self.query(node, users_of(keys), ReadHistory::Recorded, deadline).await;
        reports.into_iter().flat_map(|it| it.addresses).collect()
    }

    /// Returns each node's report of the clients at some addresses.
    pub(crate) async fn reports_at(
        &mut self,
        node: &Node,
        addresses: &BTreeSet<String>,
        history: ReadHistory,
        deadline: Instant,
    ) -> Vec<NodeClients> {
        if addresses.is_empty() {
            return Vec::new();
        }
        let addresses = addresses.iter().map(|it| quorate_core::ip::canonical(it).into_owned());
        self.query(node, ClientScope::At(addresses.collect()), history, deadline).await
    }

    async fn query(
        &mut self,
        node: &Node,
        scope: ClientScope,
        history: ReadHistory,
        deadline: Instant,
    ) -> Vec<NodeClients> {
        let has_past_reads = history == ReadHistory::Recorded;
        let params = ClientsParams { scope, has_past_reads, ..Default::default() };
        let (reports, silent_nodes) = query_reports(node, params, Some(deadline)).await;
        self.gaps.extend((silent_nodes > 0).then_some(HoldingGap::NoResponse));
        self.gaps.extend(reports.iter().any(|it| it.is_cut).then_some(HoldingGap::Limit));
        reports
    }

    /// Runs `work` on a blocking thread. That thread owns the slot, so a client cannot free it by
    /// disconnecting.
    pub(crate) async fn run<T: Send + 'static>(
        mut self,
        work: impl FnOnce(&mut BTreeSet<HoldingGap>) -> T + Send + 'static,
    ) -> Result<(Self, T), SurveyFailure> {
        let job = spawn_blocking(move || {
            let result = work(&mut self.gaps);
            (self, result)
        });
        job.await.map_err(|error| {
            tracing::error!(%error, "internal error while listing the clients");
            SurveyFailure
        })
    }
}

/// The config reads that a report has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReadHistory {
    /// Those of its channels.
    Channels,
    /// Also those of the usage records, however old they are.
    Recorded,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One test covers the queue, because it is global.
    #[tokio::test]
    async fn queue_refuses_after_wait_and_frees_slot_of_panicked_query() {
        let enter = || ClientSurvey::enter(Duration::from_millis(10));
        let mut running = Vec::new();
        for _ in 0..4 {
            running.push(enter().await.unwrap());
        }
        assert!(enter().await.is_none());
        let panicked = running.pop().unwrap().run::<()>(|_| panic!("expected")).await;
        assert_eq!(panicked.unwrap_err(), SurveyFailure);
        assert!(enter().await.unwrap().gaps.is_empty());
    }
}
