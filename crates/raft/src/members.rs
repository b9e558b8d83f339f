//! The members as they are written down: in the log, in the state and its snapshots, and between nodes.
//!
//! This file alone decides what that looks like, whatever openraft makes of its own types. All releases
//! read and write the same JSON, so that each may be a member beside another: a new form of it needs a
//! feature level.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::types::{LogIndex, Member, Membership, NodeId, StoredMembership, log_id, term_of};

/// Who is a member, as an entry of the log says it.
#[derive(Serialize, Deserialize)]
struct Members {
    /// One set of voters, or two while they change: then each has its own majority.
    configs: Vec<BTreeSet<NodeId>>,
    /// All members. Who is in no set learns.
    nodes: BTreeMap<NodeId, Member>,
}

/// The same with its entry, as the state has it.
#[derive(Serialize, Deserialize)]
struct StoredMembers {
    log_id: Option<Position>,
    membership: Members,
}

#[derive(Serialize, Deserialize)]
struct Position {
    /// The term: one leader each.
    leader_id: u64,
    index: LogIndex,
}

impl From<&Membership> for Members {
    fn from(members: &Membership) -> Self {
        Self {
            configs: members.get_joint_config().clone(),
            nodes: members.nodes().map(|(id, member)| (*id, member.clone())).collect(),
        }
    }
}

impl TryFrom<Members> for Membership {
    type Error = io::Error;

    fn try_from(Members { configs, nodes }: Members) -> io::Result<Self> {
        Self::new(configs, nodes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
    }
}

/// For an entry of the log.
pub(crate) fn encode(members: &Membership) -> Vec<u8> {
    json(&Members::from(members))
}

/// Of an entry of the log.
///
/// # Errors
/// `InvalidData` when these are no members.
pub(crate) fn decode(bytes: &[u8]) -> io::Result<Membership> {
    parse::<Members>(bytes)?.try_into()
}

/// For the state.
pub(crate) fn encode_stored(stored: &StoredMembership) -> Vec<u8> {
    let log_id = stored.log_id().as_ref();
    json(&StoredMembers {
        log_id: log_id.map(|id| Position { leader_id: term_of(id), index: id.index }),
        membership: stored.membership().into(),
    })
}

/// Of the state.
///
/// # Errors
/// As [`decode`].
pub(crate) fn decode_stored(bytes: &[u8]) -> io::Result<StoredMembership> {
    let StoredMembers { log_id: position, membership } = parse(bytes)?;
    let id = position.map(|Position { leader_id, index }| log_id(leader_id, index));
    Ok(StoredMembership::new(id, membership.try_into()?))
}

fn json(members: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(members)
        .expect("strings, integers and maps with integer keys always serialize to JSON")
}

fn parse<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    serde_json::from_slice(bytes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What releases 0.1 and 0.2 write of [`members`].
    const WRITTEN: &str = concat!(
        r#"{"configs":[[1,2],[2,18446744073709551615]],"nodes":{"#,
        r#""1":{"peer":"10.0.0.1:9849","http":"10.0.0.1:8848","grpc":"10.0.0.1:9848"},"#,
        r#""2":{"peer":"b:1","http":"","grpc":"","stays_learner":true},"#,
        r#""18446744073709551615":{"peer":"","http":"","grpc":""}}}"#
    );

    fn members() -> Membership {
        let first = Member {
            peer: "10.0.0.1:9849".to_owned(),
            http: "10.0.0.1:8848".to_owned(),
            grpc: "10.0.0.1:9848".to_owned(),
            stays_learner: false,
        };
        let second = Member { peer: "b:1".to_owned(), stays_learner: true, ..Member::default() };
        let nodes = BTreeMap::from([(1, first), (2, second), (u64::MAX, Member::default())]);
        let configs = vec![BTreeSet::from([1, 2]), BTreeSet::from([2, u64::MAX])];
        Membership::new(configs, nodes).unwrap()
    }

    #[test]
    fn members_are_written_as_earlier_releases_write_and_read_them() {
        assert_eq!(String::from_utf8(encode(&members())).unwrap(), WRITTEN);
        assert_eq!(decode(WRITTEN.as_bytes()).unwrap(), members());

        let none = r#"{"log_id":null,"membership":{"configs":[],"nodes":{}}}"#;
        let some = format!(r#"{{"log_id":{{"leader_id":3,"index":7}},"membership":{WRITTEN}}}"#);
        for (text, stored) in [
            (none, StoredMembership::default()),
            (&some, StoredMembership::new(Some(log_id(3, 7)), members())),
        ] {
            assert_eq!(String::from_utf8(encode_stored(&stored)).unwrap(), text);
            assert_eq!(decode_stored(text.as_bytes()).unwrap(), stored);
        }
    }

    #[test]
    fn what_are_no_members_is_refused() {
        for text in [
            "",
            "[]",
            r#"{"configs":[[1]]}"#,
            // A voter that nobody can find, and voters of whom there is none.
            r#"{"configs":[[1]],"nodes":{}}"#,
            r#"{"configs":[[]],"nodes":{}}"#,
        ] {
            let refused = decode(text.as_bytes()).unwrap_err();
            assert_eq!(refused.kind(), io::ErrorKind::InvalidData, "{text}");
        }
    }
}
