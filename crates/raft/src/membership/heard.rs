//! What was heard last from each address that this node says hello to: members, `peers`, callers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use tokio::time::Instant;

use crate::peer::{wire, wrong_port};
use crate::types::NodeId;

/// A node with another secret is spoken of for so long after it called last: they call every two
/// seconds.
const CALLS_PAUSE: Duration = Duration::from_secs(10);
/// Callers with another secret that are known by name at a time.
const MAX_STRANGE: usize = 16;

/// A node as it answered a hello.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Neighbour {
    pub(crate) id: NodeId,
    /// Its cluster, once that is founded.
    pub(crate) cluster: Option<u64>,
    /// Members of that cluster; 0: it does not tell.
    pub(crate) members: u32,
    /// Configurations that it has.
    pub(crate) configs: u64,
    /// Whether it serves.
    pub(crate) is_ready: bool,
}

impl From<&wire::HelloReply> for Neighbour {
    fn from(reply: &wire::HelloReply) -> Self {
        Self {
            id: reply.node_id,
            cluster: reply.cluster_id,
            members: reply.members,
            configs: reply.configs,
            is_ready: reply.is_ready,
        }
    }
}

/// One address.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Heard {
    /// Who answered there last, also when nobody does any more.
    pub(crate) neighbour: Option<Neighbour>,
    /// Whether it answered when it was asked last.
    pub(crate) answers: bool,
    /// Whether it refused this node's secret when it was asked last.
    pub(crate) refuses_secret: bool,
    /// Whether the last hello reached an HTTP or client gRPC port instead of a peer port.
    pub(crate) is_wrong_port: bool,
}

/// Who has another secret than this node.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stranger {
    /// One of the addresses that this node has.
    Known(String),
    /// Described.
    Unknown(String),
}

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Hearing {
    addresses: Mutex<BTreeMap<String, Heard>>,
    /// Who called with another secret, and when last.
    strange: Mutex<BTreeMap<Stranger, Instant>>,
    /// When one of them was known by its name last.
    named: Mutex<Option<Instant>>,
    /// Calls that were none of a node.
    pub(crate) refused: Counter,
}

impl Hearing {
    /// Notes how a hello ended.
    pub(crate) fn note(&self, address: &str, reply: &Result<wire::HelloReply, tonic::Status>) {
        let mut addresses = self.addresses.lock();
        let heard = addresses.entry(address.to_owned()).or_default();
        heard.answers = reply.is_ok();
        heard.refuses_secret =
            reply.as_ref().is_err_and(|status| status.code() == tonic::Code::Unauthenticated);
        heard.is_wrong_port = reply.as_ref().is_err_and(wrong_port::is_cause_of);
        if let Ok(reply) = reply {
            heard.neighbour = Some(Neighbour::from(reply));
        }
    }

    /// Forgets all other addresses.
    pub(crate) fn keep_only(&self, wanted: &BTreeSet<String>) {
        self.addresses.lock().retain(|address, _| wanted.contains(address));
    }

    /// What was heard from an address.
    pub(crate) fn of(&self, address: &str) -> Heard {
        self.addresses.lock().get(address).cloned().unwrap_or_default()
    }

    /// The addresses where nobody answered last.
    pub(crate) fn silent(&self) -> Vec<String> {
        let addresses = self.addresses.lock();
        addresses.iter().filter(|(_, heard)| !heard.answers).map(|(it, _)| it.clone()).collect()
    }

    /// Notes a call with another secret than this node's.
    pub(crate) fn note_strange(&self, caller: Stranger) {
        let mut strange = self.strange.lock();
        if strange.len() < MAX_STRANGE || strange.contains_key(&caller) {
            strange.insert(caller, Instant::now());
        }
    }

    /// The addresses of those whose secret is another one, as they or this node have found lately. A caller
    /// without one counts if there is no other: it is most likely one of these.
    pub(crate) fn strange(&self) -> BTreeSet<String> {
        let mut strange = self.strange.lock();
        strange.retain(|_, at| at.elapsed() < CALLS_PAUSE);
        let addresses = self.addresses.lock();
        let refusing = addresses.iter().filter(|(_, heard)| heard.refuses_secret);
        let mut known: BTreeSet<_> = refusing.map(|(address, _)| address.clone()).collect();
        let mut unknown = BTreeSet::new();
        for stranger in strange.keys().cloned() {
            match stranger {
                Stranger::Known(address) => known.insert(address),
                Stranger::Unknown(caller) => unknown.insert(caller),
            };
        }
        let mut named = self.named.lock();
        if !known.is_empty() {
            *named = Some(Instant::now());
            return known;
        }
        // Calls of before its secret was corrected are no other's.
        if named.is_some_and(|named| named.elapsed() < CALLS_PAUSE) {
            BTreeSet::new()
        } else {
            unknown
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn secrets_are_found_to_differ_from_both_sides() {
        let hearing = Hearing::default();
        let refused = Err(tonic::Status::unauthenticated("wrong cluster secret"));
        hearing.note("a:1", &refused);
        hearing.note_strange(Stranger::Known("b:1".to_owned()));
        hearing.note_strange(Stranger::Unknown("a peer at ::1".to_owned()));
        let both = BTreeSet::from(["a:1".to_owned(), "b:1".to_owned()]);
        assert_eq!(hearing.strange(), both);
        tokio::time::advance(CALLS_PAUSE).await;
        hearing.note("a:1", &Ok(wire::HelloReply::default()));
        hearing.note_strange(Stranger::Unknown("a peer at ::1".to_owned()));
        assert_eq!(hearing.strange().len(), 1);
        hearing.note_strange(Stranger::Known("b:1".to_owned()));
        assert_eq!(hearing.strange().len(), 1);
        hearing.strange.lock().remove(&Stranger::Known("b:1".to_owned()));
        assert_eq!(hearing.strange(), BTreeSet::new(), "it was most likely b");
        tokio::time::advance(CALLS_PAUSE).await;
        assert_eq!(hearing.strange(), BTreeSet::new());
        (0..100).for_each(|at| hearing.note_strange(Stranger::Unknown(format!("c:{at}"))));
        assert_eq!(hearing.strange().len(), MAX_STRANGE);
    }

    #[test]
    fn who_was_there_is_remembered_while_nobody_answers() {
        let hearing = Hearing::default();
        let reply = wire::HelloReply { node_id: 7, cluster_id: Some(9), ..Default::default() };
        hearing.note("a:1", &Ok(reply));
        hearing.note("a:1", &Err(tonic::Status::unavailable("gone")));
        let heard = hearing.of("a:1");
        assert_eq!((heard.neighbour.map(|it| it.id), heard.answers), (Some(7), false));
        assert_eq!(hearing.silent(), ["a:1"]);
        hearing.keep_only(&BTreeSet::new());
        assert_eq!(hearing.of("a:1"), Heard::default());
    }
}
