//! The read-only `/v1/ns/raft` routes of Nacos 1.x: state, leader, peer and datum. The timer fields
//! belong to the Raft implementation of 1.x and are always 0.

use hyper::header::{CACHE_CONTROL, HeaderName, HeaderValue};
use hyper::{StatusCode, Uri};
use quorate_core::key::GroupKey;
use quorate_core::model::config::ConfigEntry;
use quorate_raft::node::status::{Role, Status};
use serde::Serialize;

use crate::api::http::response::{
    EarlyResponse, Response, budget, error_page, failed, json, malformed, missing, set_revision,
};
use crate::api::state::App;
use crate::auth::{Allowed, Caller, Read};
use crate::codec::form::{Form, FormParams};
use crate::codec::hex_and_address::hex;
use crate::codec::json_size::escaped_bytes;
use crate::domain::config;

static FORM: HeaderValue = HeaderValue::from_static("application/json; charset=UTF-8");
static NO_CACHE: HeaderValue = HeaderValue::from_static("no-cache");
/// The header `Content-Encode: gzip`, which Nacos sends under this wrong name without compressing
/// the body. Quorate does the same.
static CONTENT_ENCODE: HeaderName = HeaderName::from_static("content-encode");
static GZIP: HeaderValue = HeaderValue::from_static("gzip");

/// Maximum number of keys per request, which is the batch size of Nacos 1.x nodes.
const MAX_KEYS: usize = 50;
/// Maximum total size of config content in one response.
const MAX_RESPONSE_BYTES: usize = 64 * 1024 * 1024;

/// A member in the format of Nacos 1.x.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Peer {
    ip: String,
    vote_for: Option<String>,
    term: u64,
    leader_due_ms: u64,
    heartbeat_due_ms: u64,
    state: &'static str,
}

/// The Raft state of Nacos 1.x, plus fields for Quorate's operators and tests.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct RaftStateBody {
    services: u64,
    peers: Vec<Peer>,
    node_id: String,
    cluster_id: Option<String>,
    role: &'static str,
    term: u64,
    leader: Option<String>,
    commit_index: Option<u64>,
    applied_index: Option<u64>,
    revision: u64,
    state_hash: String,
    snapshot_index: Option<u64>,
    purged_index: Option<u64>,
    config_count: usize,
}

pub(in crate::api::http) const fn role(role: Role) -> &'static str {
    match role {
        Role::Leader => "LEADER",
        Role::Follower => "FOLLOWER",
        Role::Candidate => "CANDIDATE",
        Role::Learner => "LEARNER",
    }
}

pub(in crate::api::http) fn address(status: &Status, id: Option<u64>) -> Option<String> {
    status.members.iter().find(|it| Some(it.id) == id).map(|it| it.member.peer.clone())
}

/// Describes every cluster member. Only this node's Raft state is known exactly; that of the other
/// members is inferred from it.
fn peers(status: &Status) -> Vec<Peer> {
    let peer = |id, ip: &str| Peer {
        ip: ip.to_owned(),
        vote_for: if id == status.id { address(status, status.voted_for) } else { None },
        term: status.term,
        leader_due_ms: 0,
        heartbeat_due_ms: 0,
        state: if status.leader == Some(id) {
            "LEADER"
        } else if id == status.id && status.role == Role::Candidate {
            "CANDIDATE"
        } else {
            "FOLLOWER"
        },
    };
    let mut peers: Vec<_> = status.members.iter().map(|it| peer(it.id, &it.member.peer)).collect();
    if !status.members.iter().any(|it| it.id == status.id) {
        peers.push(peer(status.id, &status.local_member.peer));
    }
    peers.sort_by(|one, other| one.ip.cmp(&other.ip));
    peers
}

fn describe(status: &Status) -> RaftStateBody {
    RaftStateBody {
        services: 0,
        peers: peers(status),
        node_id: format!("{:016x}", status.id),
        cluster_id: status.cluster_id.map(|id| format!("{id:016x}")),
        role: role(status.role),
        term: status.term,
        leader: address(status, status.leader),
        commit_index: status.commit_index,
        applied_index: status.applied_index,
        revision: status.fingerprint.revision.0,
        state_hash: hex(&status.fingerprint.hash),
        snapshot_index: status.snapshot_index,
        purged_index: status.purged_index,
        config_count: status.fingerprint.configs,
    }
}

fn respond(body: &impl Serialize) -> Response {
    let mut response = json(StatusCode::OK, &FORM, body);
    response.headers_mut().insert(CACHE_CONTROL, NO_CACHE.clone());
    response.headers_mut().insert(&CONTENT_ENCODE, GZIP.clone());
    response
}

/// Handles `GET /v1/ns/raft/state`: reports this node's Raft state and the cluster members.
pub(crate) fn state(app: &App) -> Response {
    let status = app.node.status();
    let mut response = respond(&describe(&status));
    set_revision(response.headers_mut(), status.fingerprint.revision);
    response
}

/// Handles `GET /v1/ns/raft/peer`: describes this node.
pub(crate) fn peer(app: &App) -> Response {
    let status = app.node.status();
    respond(&peers(&status).into_iter().find(|peer| peer.ip == status.local_member.peer))
}

#[derive(Serialize)]
struct Leader {
    /// The leader's description, as a JSON document inside a string.
    leader: String,
}

fn leader_text(status: &Status) -> String {
    let address = address(status, status.leader);
    let leader = peers(status).into_iter().find(|peer| Some(&peer.ip) == address.as_ref());
    serde_json::to_string(&leader).unwrap_or_default()
}

/// Handles `GET /v1/ns/raft/leader`: describes the current leader.
pub(crate) fn leader(app: &App) -> Response {
    respond(&Leader { leader: leader_text(&app.node.status()) })
}

/// A config as `/v1/ns/raft/datum` returns it. Despite its name, `timestamp` is the config's
/// version number, starting at 1.
#[derive(Debug, Serialize)]
struct Datum {
    key: String,
    value: String,
    timestamp: u64,
}

/// `GET /datum?keys=dataId+group+namespace,…`: returns the configs in request order, with null for
/// missing ones.
pub(crate) async fn datum(app: App, caller: Caller, uri: Uri) -> Response {
    let path = uri.path();
    let keys = match keys(uri.query().unwrap_or_default(), path) {
        Ok(keys) => keys,
        Err(rejection) => return *rejection,
    };
    let revision = app.node.store().revision();
    let find = |key: Option<GroupKey>| {
        let key = caller.authorize(key?).ok()?;
        config::entry(&app.node, &key).map(|datum| (key, datum))
    };
    let found: Vec<_> = keys.into_iter().map(find).collect();
    let bytes: usize = found.iter().flatten().map(|(_, datum)| datum.content_bytes()).sum();
    if bytes > MAX_RESPONSE_BYTES {
        let message = format!(
            "the requested configs exceed {MAX_RESPONSE_BYTES} bytes in total; request fewer keys"
        );
        return error_page(StatusCode::BAD_REQUEST, &message, path);
    }
    let bytes = found.iter().flatten().map(|(_, datum)| escaped_bytes(&datum.content())).sum();
    let write = move || {
        let datum = |(key, datum): &(Allowed<Read, GroupKey>, ConfigEntry)| Datum {
            key: key.to_string(),
            value: String::from_utf8_lossy(&datum.content()).into_owned(),
            timestamp: datum.version(),
        };
        let mut response =
            respond(&found.iter().map(|it| it.as_ref().map(datum)).collect::<Vec<_>>());
        set_revision(response.headers_mut(), revision);
        response
    };
    let written = budget::with_content(&app, bytes, write).await;
    written.unwrap_or_else(|failure| failed(&failure))
}

fn keys(query: &str, path: &str) -> Result<Vec<Option<GroupKey>>, EarlyResponse> {
    let params = FormParams::parse(query, Form::None).map_err(malformed)?;
    let text = params.first("keys").map_err(malformed)?;
    let text = text.ok_or_else(|| missing("keys", path))?;
    let keys: Vec<_> = text.split(',').take(MAX_KEYS + 1).map(group_key).collect();
    if keys.len() > MAX_KEYS {
        let message = format!("too many keys: the limit is {MAX_KEYS}");
        return Err(Box::new(error_page(StatusCode::BAD_REQUEST, &message, path)));
    }
    Ok(keys)
}

/// Parses a config key of the form `dataId+group+namespace`. Keys contain no spaces, so a space is
/// read as a `+` that the client did not percent-encode.
fn group_key(text: &str) -> Option<GroupKey> {
    text.replace(' ', "+").parse().ok()
}

#[cfg(test)]
mod tests {
    use quorate_core::store::Store;
    use quorate_raft::node::status::MemberStatus;
    use quorate_raft::types::Member;

    use super::*;
    use crate::api::http::response::tests::response_parts;

    fn status(role: Role, leader: Option<u64>) -> Status {
        let member = |id: u64| Member { peer: format!("n{id}:7848"), ..Member::default() };
        Status {
            id: 1,
            local_member: member(1),
            cluster_id: Some(255),
            role,
            term: 4,
            voted_for: Some(2),
            leader,
            members: (1..=2)
                .map(|id| MemberStatus {
                    id,
                    member: member(id),
                    is_voter: true,
                    is_reachable: true,
                    round_trip: None,
                    matching_index: None,
                    learner_reason: None,
                    release: None,
                    feature_level: None,
                })
                .collect(),
            last_index: Some(7),
            commit_index: Some(6),
            applied_index: Some(5),
            snapshot_index: None,
            purged_index: None,
            fingerprint: Store::default().fingerprint(),
            feature_level: 1,
            is_ready: true,
            awaited_peers: Vec::new(),
            alarms: Vec::new(),
        }
    }

    #[test]
    fn state_has_documented_fields() {
        let text = serde_json::to_string(&describe(&status(Role::Follower, Some(2)))).unwrap();
        let (before, after) = text.split_once("\"stateHash\":\"").unwrap();
        assert_eq!(
            before,
            "{\"services\":0,\"peers\":[\
             {\"ip\":\"n1:7848\",\"voteFor\":\"n2:7848\",\"term\":4,\"leaderDueMs\":0,\
             \"heartbeatDueMs\":0,\"state\":\"FOLLOWER\"},\
             {\"ip\":\"n2:7848\",\"voteFor\":null,\"term\":4,\"leaderDueMs\":0,\
             \"heartbeatDueMs\":0,\"state\":\"LEADER\"}],\
             \"nodeId\":\"0000000000000001\",\"clusterId\":\"00000000000000ff\",\
             \"role\":\"FOLLOWER\",\"term\":4,\"leader\":\"n2:7848\",\"commitIndex\":6,\
             \"appliedIndex\":5,\"revision\":0,"
        );
        assert_eq!(
            after.split_at(32).1,
            "\",\"snapshotIndex\":null,\"purgedIndex\":null,\"configCount\":0}"
        );
    }

    #[test]
    fn leader_is_nested_json() {
        let text = leader_text(&status(Role::Follower, Some(2)));
        assert!(text.starts_with("{\"ip\":\"n2:7848\""), "{text}");
        assert_eq!(leader_text(&status(Role::Candidate, None)), "null");
        let states: Vec<_> =
            peers(&status(Role::Candidate, None)).iter().map(|peer| peer.state).collect();
        assert_eq!(states, ["CANDIDATE", "FOLLOWER"]);
        let mut outsider = status(Role::Follower, None);
        outsider.members.clear();
        assert_eq!(peers(&outsider).len(), 1);
    }

    #[test]
    fn datum_keys_are_parsed_and_limited() {
        for (query, expected) in [
            ("keys=d%2BG%2Bdev", "d+G+dev"),
            ("keys=d+G", "d+G+public"),
            ("keys=d%2BG%2B,e+G+dev", "d+G+public e+G+dev"),
            ("keys=d,d+G+n+x,,d%25+G", "- - - -"),
        ] {
            let keys = keys(query, "/").map_err(|rejection| response_parts(*rejection)).unwrap();
            let text =
                |key: &Option<GroupKey>| key.as_ref().map_or("-".to_owned(), ToString::to_string);
            assert_eq!(keys.iter().map(text).collect::<Vec<_>>().join(" "), expected, "{query}");
        }
        assert_eq!(keys("", "/").map_err(|rejection| response_parts(*rejection).0), Err(400));
        assert!(keys(&format!("keys={}", ",".repeat(MAX_KEYS)), "/").is_err());
    }
}
