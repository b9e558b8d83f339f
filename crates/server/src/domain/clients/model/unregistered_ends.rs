//! Finds the configs that a client read before it ended without having had an instance.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use quorate_core::key::GroupKey;
use quorate_core::time::to_millis;
use quorate_raft::node::Node;
use tokio::time::{Duration, Instant};

use super::facts::RETENTION_MS;
use super::find;
use super::join::TRANSITION_MS;
use super::process::{ClientProcess, ReportedChannel};
use crate::domain::clients::config_client::EndKind;
use crate::domain::clients::item::ItemName;
use crate::domain::operation::peer_query::ClientScope;
use crate::platform::{blocking, clock};

/// The results of the earlier searches. The end of a process does not change, so a search covers only
/// the connections that have closed since the last one.
#[derive(Debug, Default)]
pub(crate) struct UnregisteredEnds(Mutex<KnownEnds>);

#[derive(Debug, Default)]
struct KnownEnds {
    /// The start of the last search in which every node reported all of its clients.
    searched_at: Option<Instant>,
    /// The time of the last end after a read of each existing config, in Unix milliseconds.
    configs: BTreeMap<GroupKey, u64>,
}

/// The result of [`UnregisteredEnds::configs`].
pub(crate) struct ConfigsOfEnds {
    pub(crate) keys: Vec<GroupKey>,
    /// Whether a node did not report all of its clients.
    pub(crate) is_partial: bool,
    /// See [`super::ProcessSurvey::pause`].
    pub(crate) pause: Duration,
}

impl UnregisteredEnds {
    /// Returns the existing configs of the ends that the nodes still remember.
    pub(crate) async fn configs(&self, node: &Node) -> ConfigsOfEnds {
        let started = Instant::now();
        let closed_within_ms = self.0.lock().unsearched_ms(started);
        let survey = find(node, ClientScope::ClosedReaders, closed_within_ms).await;
        let is_partial = survey.silent_nodes > 0 || survey.is_cut;
        let pause = survey.pause();
        let found = blocking::run(move || last_ends(&survey.processes)).await;
        let state = node.store().snapshot();
        let mut known = self.0.lock();
        known.add(found, (!is_partial).then_some(started), clock::unix_ms());
        known.configs.retain(|key, _| state.config(key).is_some());
        ConfigsOfEnds { keys: known.configs.keys().cloned().collect(), is_partial, pause }
    }
}

impl KnownEnds {
    /// Returns the age up to which a closed connection needs a search, or `None` if all of them do.
    /// A process may not have ended at the last search, because its connections close one by one.
    fn unsearched_ms(&self, now: Instant) -> Option<u64> {
        Some(to_millis(now - self.searched_at?).saturating_add(TRANSITION_MS))
    }

    fn add(&mut self, found: Vec<(GroupKey, u64)>, searched_at: Option<Instant>, now_ms: u64) {
        for (key, end_ms) in found {
            let last_ms = self.configs.entry(key).or_default();
            *last_ms = end_ms.max(*last_ms);
        }
        self.configs.retain(|_, end_ms| now_ms.saturating_sub(*end_ms) <= RETENTION_MS);
        self.searched_at = self.searched_at.max(searched_at);
    }
}

/// Returns each config that a process without an instance has read, with the last such end.
fn last_ends(processes: &[ClientProcess]) -> Vec<(GroupKey, u64)> {
    let mut ends = BTreeMap::<&ItemName, u64>::new();
    for process in processes {
        let end = process.end().filter(|end| end.kind == EndKind::NeverRegistered);
        let Some(end) = end else { continue };
        let uses = process.channels.iter().flat_map(ReportedChannel::allowed);
        for (item, ..) in uses.filter(|(.., read_ms)| read_ms.is_some()) {
            let last_ms = ends.entry(item).or_default();
            *last_ms = end.time_ms.max(*last_ms);
        }
    }
    ends.into_iter().filter_map(|(item, end_ms)| Some((item.config_key()?, end_ms))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn search_resumes_after_last_complete_one_and_keeps_earlier_ends() {
        let key = GroupKey::parse("public", "G", "a").unwrap();
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut known = KnownEnds::default();
        known.add(vec![(key.clone(), 1000)], None, 1000);
        assert_eq!(known.unsearched_ms(at(5)), None, "a node did not respond");
        known.add(vec![(key.clone(), 500)], Some(at(5)), 5000);
        known.add(Vec::new(), None, 10_000);
        assert_eq!(known.unsearched_ms(at(15)), Some(10_000 + TRANSITION_MS));
        known.add(Vec::new(), Some(at(15)), 1000 + RETENTION_MS);
        assert_eq!(known.configs, [(key, 1000)].into());
        known.add(Vec::new(), Some(at(20)), 1001 + RETENTION_MS);
        assert!(known.configs.is_empty());
    }
}
