//! A running instance stays listed and healthy in every list that a subscriber can receive, except
//! while one of the documented [`Exceptions`] lasts.

use std::time::Duration;

use tokio::time::Instant;

use super::exceptions::{Exception, Exceptions};
use super::facts::Facts;
use super::provider::{ClientEvent, Provider};

/// The time for which a node must have listed an instance to have it in its cache file.
const SAVE_TIME: Duration = Duration::from_secs(3);

#[derive(Debug, Clone, Default)]
struct NodeHistory {
    listed_since: Option<Instant>,
    /// Whether the node has known the instance for long enough to keep it on its own.
    has_known: bool,
}

/// The checker of one running provider.
#[derive(Debug)]
pub(super) struct StaysListed {
    nodes: Vec<NodeHistory>,
    exceptions: Exceptions,
    /// Until this process has registered, a listed instance is that of its predecessor at the address.
    has_registered: bool,
    /// Whether a majority has listed the instance, which the guarantees assume.
    is_established: bool,
    /// The exception that has excused the current loss.
    lost_by: Option<Exception>,
}

impl StaysListed {
    pub(super) fn new(provider: &Provider, nodes: usize) -> Self {
        Self {
            nodes: vec![NodeHistory::default(); nodes],
            exceptions: Exceptions::new(provider, nodes),
            has_registered: false,
            is_established: false,
            lost_by: None,
        }
    }

    pub(super) fn record(&mut self, time: Instant, event: ClientEvent, facts: &Facts) {
        self.has_registered |= matches!(event, ClientEvent::Registered { .. });
        self.exceptions.record(time, event, facts);
    }

    /// Checks the current lists. Returns the exception that excuses a new loss of the instance.
    pub(super) fn check(&mut self, port: u16, facts: &Facts) -> Result<Option<Exception>, String> {
        self.exceptions.update(facts);
        if !self.has_registered {
            return Ok(None);
        }
        let mut excuse = None;
        for (index, (history, node)) in self.nodes.iter_mut().zip(&facts.nodes).enumerate() {
            let Some(list) = &node.list else { continue };
            if list.get(&port) == Some(&true) {
                let since = *history.listed_since.get_or_insert(facts.time);
                let is_kept = self.is_established && self.lost_by.is_none();
                history.has_known |= is_kept && since.elapsed() >= SAVE_TIME;
                continue;
            }
            history.listed_since = None;
            // A node that was away has yet to learn of newer registrations.
            let is_resyncing = node.in_majority_since.is_some() && !node.is_in_sync();
            let is_expected = history.has_known || node.is_ready && node.is_in_sync();
            if !self.is_established || !is_expected || is_resyncing {
                continue;
            }
            let is_listed = list.contains_key(&port);
            excuse = self.exceptions.find(index, is_listed, facts);
            if excuse.is_none() {
                let state = if is_listed { "unhealthy" } else { "missing" };
                let after = self.lost_by.map(|it| format!(" after the end of {it:?}"));
                return Err(format!(
                    "is running, but {state} on n{index}{}",
                    after.unwrap_or_default()
                ));
            }
        }
        if let Some(exception) = excuse {
            self.nodes.iter_mut().for_each(|it| it.has_known = false);
            return Ok(self.lost_by.replace(exception).is_none().then_some(exception));
        }
        let mut majority = self.nodes.iter().zip(&facts.nodes).filter(|it| it.1.is_in_sync());
        if facts.nodes.iter().any(|it| it.is_in_sync())
            && majority.all(|(it, _)| it.listed_since.is_some_and(|it| it.elapsed() >= SAVE_TIME))
        {
            self.is_established = true;
            self.lost_by = None;
        }
        Ok(None)
    }
}
