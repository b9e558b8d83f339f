//! The last hello result of each address that this node contacts: members, `peers` and callers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use tokio::time::Instant;

use crate::peer::{wire, wrong_port};
use crate::types::NodeId;

/// Time for which a caller with a different secret is reported after its last call. Nodes call
/// every two seconds.
const CALLS_PAUSE: Duration = Duration::from_secs(10);
/// Maximum number of tracked callers with a different secret.
const MAX_STRANGE: usize = 16;

/// The summary of a node from its hello response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Neighbour {
    pub(crate) id: NodeId,
    /// The node's cluster ID, once it has a cluster.
    pub(crate) cluster: Option<u64>,
    /// The number of members in that cluster, or 0 if not reported.
    pub(crate) members: u32,
    /// The number of configs on the node.
    pub(crate) configs: u64,
    /// Whether the node is ready.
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

/// The hello status of one address.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Heard {
    /// The node that last responded there, retained while the address is unreachable.
    pub(crate) neighbour: Option<Neighbour>,
    /// Whether the last hello succeeded.
    pub(crate) answers: bool,
    /// Whether the last hello failed because of a secret mismatch.
    pub(crate) refuses_secret: bool,
    /// Whether the last hello reached an HTTP or client gRPC port instead of a peer port.
    pub(crate) is_wrong_port: bool,
}

/// A caller with a different cluster secret.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stranger {
    /// The address of a member or of one of the `peers`.
    Known(String),
    /// A description of an unidentified caller.
    Unknown(String),
}

/// The hello status of all addresses, and the callers that failed authentication.
#[derive(Debug, Default)]
pub(crate) struct Hearing {
    addresses: Mutex<BTreeMap<String, Heard>>,
    /// The callers with a different secret, and the time of each one's last call.
    strange: Mutex<BTreeMap<Stranger, Instant>>,
    /// The last time that a mismatch was attributed to a known address.
    named: Mutex<Option<Instant>>,
    /// The number of calls that failed peer authentication.
    pub(crate) refused: Counter,
}

impl Hearing {
    /// Records the result of a hello.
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

    /// Forgets all addresses except `wanted`.
    pub(crate) fn keep_only(&self, wanted: &BTreeSet<String>) {
        self.addresses.lock().retain(|address, _| wanted.contains(address));
    }

    /// Returns the status of an address.
    pub(crate) fn of(&self, address: &str) -> Heard {
        self.addresses.lock().get(address).cloned().unwrap_or_default()
    }

    /// Returns the addresses whose last hello failed.
    pub(crate) fn silent(&self) -> Vec<String> {
        let addresses = self.addresses.lock();
        addresses.iter().filter(|(_, heard)| !heard.answers).map(|(it, _)| it.clone()).collect()
    }

    /// Records a call with a different cluster secret.
    pub(crate) fn note_strange(&self, caller: Stranger) {
        let mut strange = self.strange.lock();
        if strange.len() < MAX_STRANGE || strange.contains_key(&caller) {
            strange.insert(caller, Instant::now());
        }
    }

    /// Returns the addresses with a recent secret mismatch in either direction. Unidentified
    /// callers are returned only if no known address mismatches, because they are probably the same
    /// nodes.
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
        // Unidentified calls may come from a known node, from before its secret was corrected.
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
        assert_eq!(
            hearing.strange(),
            BTreeSet::new(),
            "the unidentified caller is attributed to b"
        );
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
