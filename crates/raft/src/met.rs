//! Tracks the incarnation and current address of each peer's node ID.
//!
//! A node ID belongs to a data directory. Raft cannot detect that a directory was copied and both
//! copies run, or that an outdated copy was restored. Every call therefore carries the caller's
//! incarnation: its start counter and a random nonce. The first call of a new incarnation is
//! checked against the previous one. An incarnation known only to nodes that are down goes
//! undetected (docs/guarantees.md).

use std::collections::BTreeMap;
use std::fmt;

use parking_lot::Mutex;

use crate::types::{LogId, Member, NodeId};

/// An incarnation: one process running on a data directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Run {
    /// The number of starts of the data directory, including this one.
    pub(crate) starts: u64,
    /// A random number that identifies the process.
    pub(crate) nonce: u64,
}

impl Run {
    /// Parses the form used in gRPC metadata.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (starts, nonce) = text.split_once('.')?;
        let number = |text| u64::from_str_radix(text, 16).ok();
        Some(Self { starts: number(starts)?, nonce: number(nonce)? })
    }
}

impl fmt::Display for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}.{:x}", self.starts, self.nonce)
    }
}

/// The identity that a node presents in a handshake.
#[derive(Debug, Clone)]
pub(crate) struct Introduction {
    pub(crate) id: NodeId,
    /// `None` for release 0.1, which does not report it.
    pub(crate) run: Option<Run>,
    /// The node's last log entry when it started.
    pub(crate) last: Option<LogId>,
    pub(crate) member: Member,
    /// Empty for earlier releases, which do not report it.
    pub(crate) release: String,
    pub(crate) feature_level: u32,
}

#[derive(Debug, Clone)]
struct Known {
    run: Option<Run>,
    member: Option<Member>,
    release: String,
    feature_level: u32,
}

/// The admission decision for a handshake.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Judgement {
    /// The incarnation is known, or is the first with its node ID.
    Welcome,
    /// A later incarnation, admitted if its predecessor has stopped. Holds the predecessor and its
    /// address.
    After(Run, Option<String>),
    /// The node must not participate, for this reason.
    Refused(String),
}

/// The last known incarnation of each node ID.
#[derive(Debug, Default)]
pub(crate) struct Met(Mutex<BTreeMap<NodeId, Known>>);

impl Met {
    /// Decides whether to admit a node, and records it if the result is `Welcome`.
    pub(crate) fn judge(&self, who: &Introduction) -> Judgement {
        let mut met = self.0.lock();
        if let (Some(known), Some(run)) = (met.get(&who.id), who.run)
            && let Some(before) = known.run
            && before != run
        {
            return match run.starts.cmp(&before.starts) {
                std::cmp::Ordering::Less => Judgement::Refused(format!(
                    "the data directory of node {:016x} is an outdated copy: its start count is \
                     {}, but the cluster has already seen {}; move the directory aside and start \
                     the node with an empty one",
                    who.id, run.starts, before.starts
                )),
                std::cmp::Ordering::Equal => Judgement::Refused(copied(who.id)),
                std::cmp::Ordering::Greater => Judgement::After(
                    before,
                    known.member.as_ref().map(|member| member.peer.clone()),
                ),
            };
        }
        met.insert(who.id, Known::from(who));
        Judgement::Welcome
    }

    /// Records a later incarnation whose predecessor has stopped.
    pub(crate) fn succeed(&self, who: &Introduction) {
        self.0.lock().insert(who.id, Known::from(who));
    }

    /// Returns whether to accept calls from this incarnation: it must be the known one, or the
    /// first with its node ID.
    pub(crate) fn admits(&self, id: NodeId, run: Option<Run>) -> bool {
        let Some(run) = run else { return true };
        let mut met = self.0.lock();
        let unheard =
            || Known { run: None, member: None, release: String::new(), feature_level: 0 };
        let known = met.entry(id).or_insert_with(unheard);
        *known.run.get_or_insert(run) == run
    }

    /// Returns the peer address that a node last reported.
    pub(crate) fn address_of(&self, id: NodeId) -> Option<String> {
        Some(self.0.lock().get(&id)?.member.as_ref()?.peer.clone())
    }

    /// Returns the addresses and feature level that a node last reported.
    pub(crate) fn member(&self, id: NodeId) -> Option<(Member, u32)> {
        let met = self.0.lock();
        let known = met.get(&id)?;
        Some((known.member.clone()?, known.feature_level))
    }

    /// Returns a node's release and feature level, if it has reported them.
    pub(crate) fn release(&self, id: NodeId) -> (Option<String>, Option<u32>) {
        let met = self.0.lock();
        let Some(known) = met.get(&id) else { return (None, None) };
        let release = Some(known.release.clone()).filter(|release| !release.is_empty());
        (release, Some(known.feature_level).filter(|level| *level > 0))
    }

    /// Forgets the nodes for which `keep` is false, which are no longer members.
    pub(crate) fn retain(&self, keep: impl Fn(NodeId) -> bool) {
        self.0.lock().retain(|id, _| keep(*id));
    }
}

pub(crate) fn copied(id: NodeId) -> String {
    format!(
        "another process has the same node ID {id:016x}: its data directory was copied, or \
         restored from an outdated copy; stop the node that uses the copy and start it with an \
         empty data directory"
    )
}

impl From<&Introduction> for Known {
    fn from(who: &Introduction) -> Self {
        let Introduction { run, member, release, feature_level, .. } = who.clone();
        Self { run, member: Some(member), release, feature_level }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn who(starts: u64, nonce: u64) -> Introduction {
        let member = Member { peer: "a:1".to_owned(), ..Member::default() };
        let run = Some(Run { starts, nonce });
        Introduction { id: 7, run, last: None, member, release: "1.2".to_owned(), feature_level: 2 }
    }

    #[tokio::test]
    async fn runs_succeed_each_other_and_copies_are_refused() {
        let met = Met::default();
        assert_eq!(met.judge(&who(3, 1)), Judgement::Welcome);
        assert_eq!(met.judge(&who(3, 1)), Judgement::Welcome);
        let Judgement::Refused(copy) = met.judge(&who(3, 2)) else {
            panic!("a copy must be rejected")
        };
        assert!(copy.contains("copied"), "{copy}");
        let Judgement::Refused(old) = met.judge(&who(2, 3)) else {
            panic!("an outdated copy must be rejected")
        };
        assert!(old.contains("is an outdated copy"), "{old}");
        let before = Run { starts: 3, nonce: 1 };
        let later = who(4, 4);
        assert_eq!(met.judge(&later), Judgement::After(before, Some("a:1".to_owned())));
        assert!(met.admits(7, Some(before)) && !met.admits(7, later.run));
        met.succeed(&later);
        assert_eq!(met.release(7), (Some("1.2".to_owned()), Some(2)));
        assert!(!met.admits(7, Some(before)) && met.admits(7, later.run));
    }

    #[tokio::test]
    async fn the_first_call_of_an_unknown_id_is_taken() {
        let met = Met::default();
        assert!(met.admits(7, Some(Run { starts: 3, nonce: 1 })));
        assert!(!met.admits(7, Some(Run { starts: 4, nonce: 1 })));
        assert!(met.admits(7, None), "release 0.1 sends no incarnation");
    }

    #[test]
    fn a_run_is_read_back() {
        let run = Run { starts: 17, nonce: u64::MAX };
        assert_eq!(Run::parse(&run.to_string()), Some(run));
        assert_eq!((Run::parse("1"), Run::parse("x.1")), (None, None));
    }
}
