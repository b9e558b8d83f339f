//! Tracks the incarnation and current address of each peer's node ID.
//!
//! A node ID belongs to a data directory. Raft cannot detect that a directory was copied and both
//! copies run, or that an outdated copy was restored. Every call therefore carries the caller's
//! incarnation: its start counter and a random nonce. The first call of a new incarnation is
//! checked against the previous incarnation. The check misses a copy if all nodes that knew the
//! previous incarnation are down (docs/reference/guarantees.md).

use std::collections::BTreeMap;
use std::fmt;

use parking_lot::Mutex;

use crate::integrity::advice::LostDataAdvice;
use crate::types::{LogId, LogIndex, Member, NodeId};

/// An incarnation: one process running on a data directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Incarnation {
    /// The number of times that a node has started on the data directory, including this start.
    pub(crate) starts: u64,
    /// A random number that identifies the process.
    pub(crate) nonce: u64,
}

impl Incarnation {
    /// Parses `STARTS.NONCE`, both hexadecimal, as sent in the gRPC metadata of peer calls.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (starts, nonce) = text.split_once('.')?;
        let number = |text| u64::from_str_radix(text, 16).ok();
        Some(Self { starts: number(starts)?, nonce: number(nonce)? })
    }
}

impl fmt::Display for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}.{:x}", self.starts, self.nonce)
    }
}

/// The identity that a node presents in a handshake.
#[derive(Debug, Clone)]
pub(crate) struct PeerHello {
    pub(crate) id: NodeId,
    /// The node's start counter and nonce.
    pub(crate) incarnation: Incarnation,
    /// The node's last log entry when it started.
    pub(crate) last: Option<LogId>,
    /// Whether the node started with a log that it knew to be damaged.
    pub(crate) lost_entries: bool,
    pub(crate) member: Member,
    /// The node's Quorate version.
    pub(crate) release: String,
    pub(crate) feature_level: u32,
}

#[derive(Debug, Clone)]
struct KnownIncarnation {
    incarnation: Incarnation,
    member: Option<Member>,
    release: String,
    feature_level: u32,
}

/// The reason why a node must not participate in the cluster. The message includes the remedy, and
/// is sent to the rejected node. A replica can reject the only voter.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum HandshakeRejection {
    #[error(
        "node {0:016x} was removed from this cluster: delete its data directory so that it can \
         join with a new ID"
    )]
    Retired(NodeId),
    #[error(
        "another process has the same node ID {0:016x}: its data directory was copied, or \
         restored from an outdated copy; stop the node that uses the copy. To use that node \
         again: {advice}",
        advice = LostDataAdvice::UnknownMembership
    )]
    DuplicateId(NodeId),
    #[error(
        "the data directory of node {id:016x} is an outdated copy: its start count is {starts}, \
         but the cluster has already seen {seen}; {}",
        LostDataAdvice::UnknownMembership
    )]
    OutdatedStartCount { id: NodeId, starts: u64, seen: u64 },
    #[error(
        "the data directory of node {id:016x} is an outdated copy: its log ends at index {last}, \
         but the node has acknowledged index {acknowledged}; {}",
        LostDataAdvice::HasOtherVoters
    )]
    OutdatedLog { id: NodeId, last: LogIndex, acknowledged: LogIndex },
}

/// The admission decision for a handshake.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Admission {
    /// The node may participate: its process is already known, or is the first seen with its node
    /// ID.
    Admitted,
    /// The node has a higher start counter than its last known process, and may participate if that
    /// process has stopped. Holds that process's incarnation and peer address.
    Successor(Incarnation, Option<String>),
    /// The node must not participate, for this reason.
    Rejected(HandshakeRejection),
}

/// The last known incarnation of each node ID.
#[derive(Debug, Default)]
pub(crate) struct Incarnations(Mutex<BTreeMap<NodeId, KnownIncarnation>>);

impl Incarnations {
    /// Decides whether to admit a node, and records it if the result is `Admitted`.
    pub(crate) fn admit(&self, hello: &PeerHello) -> Admission {
        let mut incarnations = self.0.lock();
        let incarnation = hello.incarnation;
        if let Some(known) = incarnations.get(&hello.id)
            && known.incarnation != incarnation
        {
            let before = known.incarnation;
            return match incarnation.starts.cmp(&before.starts) {
                std::cmp::Ordering::Less => {
                    Admission::Rejected(HandshakeRejection::OutdatedStartCount {
                        id: hello.id,
                        starts: incarnation.starts,
                        seen: before.starts,
                    })
                }
                std::cmp::Ordering::Equal => {
                    Admission::Rejected(HandshakeRejection::DuplicateId(hello.id))
                }
                std::cmp::Ordering::Greater => Admission::Successor(
                    before,
                    known.member.as_ref().map(|member| member.peer.clone()),
                ),
            };
        }
        incarnations.insert(hello.id, KnownIncarnation::from(hello));
        Admission::Admitted
    }

    /// Records the new process of a restarted node. The caller has checked that the previous
    /// process no longer responds.
    pub(crate) fn record_successor(&self, hello: &PeerHello) {
        self.0.lock().insert(hello.id, KnownIncarnation::from(hello));
    }

    /// Returns whether to accept a call from this process of node `id`. It must be the last known
    /// process of that node, or the first one seen, which is then recorded.
    pub(crate) fn accepts_call(&self, id: NodeId, incarnation: Incarnation) -> bool {
        let first = || KnownIncarnation {
            incarnation,
            member: None,
            release: String::new(),
            feature_level: 0,
        };
        self.0.lock().entry(id).or_insert_with(first).incarnation == incarnation
    }

    /// Returns the peer address that a node last reported.
    pub(crate) fn address_of(&self, id: NodeId) -> Option<String> {
        Some(self.0.lock().get(&id)?.member.as_ref()?.peer.clone())
    }

    /// Returns the addresses that a node last reported.
    pub(crate) fn member(&self, id: NodeId) -> Option<Member> {
        self.0.lock().get(&id)?.member.clone()
    }

    /// Returns a node's release and feature level, if it has reported them.
    pub(crate) fn release(&self, id: NodeId) -> (Option<String>, Option<u32>) {
        let incarnations = self.0.lock();
        let Some(known) = incarnations.get(&id) else { return (None, None) };
        let release = Some(known.release.clone()).filter(|release| !release.is_empty());
        (release, Some(known.feature_level).filter(|level| *level > 0))
    }

    /// Forgets the nodes for which `keep` is false, which are no longer members.
    pub(crate) fn retain(&self, keep: impl Fn(NodeId) -> bool) {
        self.0.lock().retain(|id, _| keep(*id));
    }
}

impl From<&PeerHello> for KnownIncarnation {
    fn from(hello: &PeerHello) -> Self {
        let PeerHello { incarnation, member, release, feature_level, .. } = hello.clone();
        Self { incarnation, member: Some(member), release, feature_level }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hello(starts: u64, nonce: u64) -> PeerHello {
        let member = Member { peer: "a:1".to_owned(), ..Member::default() };
        let incarnation = Incarnation { starts, nonce };
        PeerHello {
            id: 7,
            incarnation,
            last: None,
            lost_entries: false,
            member,
            release: "1.2".to_owned(),
            feature_level: 2,
        }
    }

    #[tokio::test]
    async fn later_incarnation_is_admitted_and_copies_are_rejected() {
        let incarnations = Incarnations::default();
        assert_eq!(incarnations.admit(&hello(3, 1)), Admission::Admitted);
        assert_eq!(incarnations.admit(&hello(3, 1)), Admission::Admitted);
        let Admission::Rejected(copy) = incarnations.admit(&hello(3, 2)) else {
            panic!("a copy must be rejected")
        };
        assert!(copy.to_string().contains("copied"), "{copy}");
        let Admission::Rejected(old) = incarnations.admit(&hello(2, 3)) else {
            panic!("an outdated copy must be rejected")
        };
        assert!(old.to_string().contains("is an outdated copy"), "{old}");
        let before = Incarnation { starts: 3, nonce: 1 };
        let later = hello(4, 4);
        assert_eq!(
            incarnations.admit(&later),
            Admission::Successor(before, Some("a:1".to_owned()))
        );
        assert!(
            incarnations.accepts_call(7, before)
                && !incarnations.accepts_call(7, later.incarnation)
        );
        incarnations.record_successor(&later);
        assert_eq!(incarnations.release(7), (Some("1.2".to_owned()), Some(2)));
        assert!(
            !incarnations.accepts_call(7, before)
                && incarnations.accepts_call(7, later.incarnation)
        );
    }

    #[tokio::test]
    async fn first_call_of_unknown_node_is_accepted() {
        let incarnations = Incarnations::default();
        assert!(incarnations.accepts_call(7, Incarnation { starts: 3, nonce: 1 }));
        assert!(!incarnations.accepts_call(7, Incarnation { starts: 4, nonce: 1 }));
    }

    #[test]
    fn incarnation_round_trips() {
        let incarnation = Incarnation { starts: 17, nonce: u64::MAX };
        assert_eq!(Incarnation::parse(&incarnation.to_string()), Some(incarnation));
        assert_eq!((Incarnation::parse("1"), Incarnation::parse("x.1")), (None, None));
    }
}
