//! The serialized form of the membership in the log, the state, snapshots and peer messages.
//!
//! This file defines the format independently of openraft's serialization. All releases read and
//! write the same JSON, so that they can share a cluster. A new format needs a feature level.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::types::{LogIndex, Member, Membership, NodeId, StoredMembership, log_id, term_of};

/// The membership in a log entry.
#[derive(Serialize, Deserialize)]
struct Members {
    /// One voter set, or two during joint consensus, when each needs its own majority.
    configs: Vec<BTreeSet<NodeId>>,
    /// All members. A member that is in no voter set is a learner.
    nodes: BTreeMap<NodeId, Member>,
}

/// The membership with the ID of its log entry, as stored in the state.
#[derive(Serialize, Deserialize)]
struct StoredMembers {
    log_id: Option<Position>,
    membership: Members,
}

#[derive(Serialize, Deserialize)]
struct Position {
    /// The term of the log entry. It is stored as `leader_id`, because a term has a single leader.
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
        if configs.iter().any(BTreeSet::is_empty) {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "a voter set is empty"));
        }
        Self::new(configs, nodes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
    }
}

/// Encodes the membership for a log entry.
pub(crate) fn encode(members: &Membership) -> Vec<u8> {
    json(&Members::from(members))
}

/// Decodes the membership of a log entry.
///
/// # Errors
/// `InvalidData` if the bytes are not a valid membership.
pub(crate) fn decode(bytes: &[u8]) -> io::Result<Membership> {
    parse::<Members>(bytes)?.try_into()
}

/// Encodes the membership with its log ID, as the state machine and snapshots store it.
pub(crate) fn encode_stored(stored: &StoredMembership) -> Vec<u8> {
    let log_id = stored.log_id().as_ref();
    json(&StoredMembers {
        log_id: log_id.map(|id| Position { leader_id: term_of(id), index: id.index }),
        membership: stored.membership().into(),
    })
}

/// Decodes a membership with its log ID, as the state machine and snapshots store it.
///
/// # Errors
/// Fails like [`decode`].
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

    /// The encoding of [`members`] in releases 0.1 and 0.2.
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
    fn membership_encoding_matches_earlier_releases() {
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
    fn decode_rejects_invalid_membership() {
        for text in [
            "",
            "[]",
            r#"{"configs":[[1]]}"#,
            // Valid JSON, but a voter is missing from `nodes`, or the voter set is empty.
            r#"{"configs":[[1]],"nodes":{}}"#,
            r#"{"configs":[[]],"nodes":{}}"#,
        ] {
            let error = decode(text.as_bytes()).unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::InvalidData, "{text}");
        }
    }
}
