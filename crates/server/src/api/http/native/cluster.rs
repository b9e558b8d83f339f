//! Cluster administration routes: status, membership changes, snapshots and replica comparison.
//!
//! They accept local requests, callers with the cluster secret, and callers with the required
//! permission. Unless access control is enforced, anyone may also read the status, just as anyone
//! may read Nacos's node lists. For such callers, the status omits the alarms.

mod backup;
mod encryption;
mod scheduled_backups;
mod upgrade;

use std::convert::identity;
use std::net::IpAddr;
use std::time::Duration;

use bytes::Bytes;
use hyper::StatusCode;
use hyper::body::Body;
use hyper::header::{AUTHORIZATION, HeaderMap};
use hyper::http::request::Parts;
use quorate_raft::admin::hash_check::{HashComparison, MemberHash};
use quorate_raft::membership::{MembershipChange, MembershipError, RELEASE};
use quorate_raft::node::Node;
use quorate_raft::node::status::{MemberStatus, Status};
use subtle::ConstantTimeEq;
use tokio::time::Instant;

use crate::api::http::audit_subject::AuditSubject;
use crate::api::http::denial::forbidden;
use crate::api::http::error_code::{ApiErrorCode, WithErrorCode};
use crate::api::http::nacos::legacy_raft::{address, role};
use crate::api::http::nacos::raft_ops::{self, CHANGE_TIMEOUT};
use crate::api::http::request_sender::Client;
use crate::api::http::response::{PLAIN_JSON, Response, error_page, json};
use crate::api::http::{body, client_address, credentials};
use crate::api::native_types::cluster::{
    ChangeBody, CheckedMember, ClusterCheck, ClusterStatus, HexId, Join, MemberBody, MembersChange,
    Snapshot,
};
use crate::api::state::App;
use crate::auth::request_signing;
use crate::codec::bounded_json::parse_measured;
use crate::codec::hex_and_address::hex;
use crate::domain::operation::peer_query::{PeerMethod, PeerQuery};

/// The cluster administration routes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ClusterRoute {
    /// `GET /quorate/v1/cluster`: reports this node's Raft state and the members.
    Status,
    /// `POST /quorate/v1/cluster/change`: adds, removes or replaces members, or transfers
    /// leadership.
    Change,
    /// `POST /quorate/v1/cluster/snapshot`: takes a Raft snapshot on this node.
    Snapshot,
    /// `POST /quorate/v1/cluster/check`: compares the state of the replicas.
    Check,
    /// `POST /quorate/v1/cluster/join`: makes this node join another cluster.
    Join,
    /// `POST /quorate/v1/cluster/keep`: resolves a cluster ID conflict by keeping this node's data.
    Keep,
    /// `POST /quorate/v1/cluster/finish-upgrade`: raises a held feature level.
    FinishUpgrade,
    /// `POST /quorate/v1/backup`: creates a backup.
    BeginBackup,
    /// `GET /quorate/v1/backup?name=…&offset=…&length=…`: downloads a byte range of a backup.
    BackupPart,
    /// `GET /quorate/v1/backups`: reports on scheduled backups.
    Backups,
    /// `POST /quorate/v1/backups`: requests a scheduled backup now.
    RunBackup,
    /// `GET /quorate/v1/encryption`: reports on encryption at rest.
    Encryption,
    /// `POST /quorate/v1/encryption/rotate`: changes the active encryption key.
    RotateKey,
    /// `POST /nacos/v1/core/ops/raft` and its v2 equivalent: runs one of Nacos's Raft commands.
    Ops,
    /// `POST /nacos/v3/admin/core/ops/raft`: like `Ops`, with the v3 response format.
    OpsV3,
}

/// Error for a non-local request without the cluster secret.
const LOCAL_OR_SECRET_REQUIRED: &str =
    "cluster administration requires a request from the node's own host, or the cluster secret";

/// Handles a cluster administration request.
pub(in crate::api::http) async fn handle<B>(
    app: App,
    client: Client,
    route: ClusterRoute,
    parts: Parts,
    body: B,
) -> Response
where
    B: Body<Data = Bytes> + Unpin,
{
    let path = parts.uri.path();
    let is_allowed =
        client.caller.has_permission() || is_local_or_has_secret(&app, &parts.headers, client.peer);
    let is_open = route == ClusterRoute::Status && !client.caller.is_enforced();
    let signature = credentials::signature(&parts.headers).filter(|_| !is_allowed);
    if !is_allowed && !is_open && signature.is_none() {
        return forbidden(LOCAL_OR_SECRET_REQUIRED, path);
    }
    let buffered = match body::read_json(&app, body, path).await {
        Ok(buffered) => buffered,
        Err(rejection) => return *rejection,
    };
    let signed = request_signing::SignedRequest {
        method: parts.method.as_str(),
        path: parts.uri.path_and_query().map_or("/", |path| path.as_str()),
        body: &buffered.bytes,
    };
    let is_allowed =
        is_allowed || signature.is_some_and(|given| app.auth.verify_signature(&signed, given));
    if !is_allowed {
        return if is_open {
            report_status(&app.node, &parts, ClusterStatus::redacted).await
        } else {
            forbidden(LOCAL_OR_SECRET_REQUIRED, path)
        };
    }
    let subject = AuditSubject::from_body(&client, &buffered.bytes);
    let mut response = run(&app, route, &parts, &buffered.bytes).await;
    AuditSubject::attach(subject, &mut response);
    response
}

async fn run(app: &App, route: ClusterRoute, parts: &Parts, bytes: &[u8]) -> Response {
    let (path, query) = (parts.uri.path(), parts.uri.query().unwrap_or_default());
    match route {
        ClusterRoute::Status => report_status(&app.node, parts, identity).await,
        ClusterRoute::Change => match parse_measured::<MembersChange>(bytes) {
            Ok(change) => change_membership(app, change).await,
            Err(error) => error_page(StatusCode::BAD_REQUEST, &error.to_string(), path),
        },
        ClusterRoute::Snapshot => match app.node.take_snapshot().await {
            Ok(index) => json(StatusCode::OK, &PLAIN_JSON, &Snapshot { index }),
            Err(error) => {
                error_page(StatusCode::INTERNAL_SERVER_ERROR, &format!("{error:#}"), path)
            }
        },
        ClusterRoute::Check => check(app, path).await,
        ClusterRoute::Join => match parse_measured::<Join>(bytes) {
            Ok(Join { address, give_up_data }) => {
                let joined = app.node.join(&address, give_up_data).await;
                conflict_response(
                    joined.map(|(cluster, result)| (Some(HexId(cluster)), result)),
                    path,
                )
            }
            Err(error) => error_page(StatusCode::BAD_REQUEST, &error.to_string(), path),
        },
        ClusterRoute::Keep => {
            conflict_response(app.node.keep_data().await.map(|result| (None, result)), path)
        }
        ClusterRoute::FinishUpgrade => upgrade::finish(app, path).await,
        ClusterRoute::BeginBackup => backup::begin(app, query, path).await,
        ClusterRoute::BackupPart => backup::part(app, query, path).await,
        ClusterRoute::Backups => scheduled_backups::report(app, query, path).await,
        ClusterRoute::RunBackup => scheduled_backups::request(app, bytes, path).await,
        ClusterRoute::Encryption => encryption::status(app).await,
        ClusterRoute::RotateKey => encryption::rotate(app, bytes, path).await,
        ClusterRoute::Ops => raft_ops::handle(app, bytes).await,
        ClusterRoute::OpsV3 => raft_ops::handle_v3(app, bytes).await,
    }
}

/// Returns whether the request is local or carries the cluster secret as a bearer token.
fn is_local_or_has_secret(app: &App, headers: &HeaderMap, peer: IpAddr) -> bool {
    if client_address::is_local(headers, peer) {
        return true;
    }
    let given = headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok());
    let given = given.and_then(|value| value.strip_prefix("Bearer ")).unwrap_or_default();
    app.cluster_secrets.iter().any(|secret| given.as_bytes().ct_eq(secret.as_bytes()).into())
}

impl From<MembersChange> for MembershipChange {
    fn from(change: MembersChange) -> Self {
        match change {
            MembersChange::Add { address, stays_learner } => Self::Add { address, stays_learner },
            MembersChange::Remove(ids) => {
                Self::Remove { ids: ids.into_iter().map(|id| id.0).collect() }
            }
            MembersChange::Replace { old, new } => Self::Replace { old: old.0, new: new.0 },
            MembersChange::Transfer { to } => Self::Transfer { to: to.map(|id| id.0) },
        }
    }
}

/// Renders the result of a `join` or `keep` request. Both resolve a cluster ID conflict, and affect
/// only this node.
fn conflict_response(
    result: Result<(Option<HexId>, String), MembershipError>,
    path: &str,
) -> Response {
    match result {
        Ok((cluster_id, result)) => {
            json(StatusCode::OK, &PLAIN_JSON, &ChangeBody { done: result, cluster_id })
        }
        Err(error) => error_page(StatusCode::CONFLICT, &error.to_string(), path),
    }
}

async fn change_membership(app: &App, change: MembersChange) -> Response {
    let path = "/quorate/v1/cluster/change";
    match app.node.change_membership(change.into(), Instant::now() + CHANGE_TIMEOUT).await {
        Ok(result) => {
            json(StatusCode::OK, &PLAIN_JSON, &ChangeBody { done: result, cluster_id: None })
        }
        Err(MembershipError::Rejected(reason)) => error_page(StatusCode::CONFLICT, &reason, path),
        Err(error @ (MembershipError::NoLeader | MembershipError::OutcomeUnknown(_))) => {
            let is_unknown = matches!(error, MembershipError::OutcomeUnknown(_));
            let code =
                if is_unknown { ApiErrorCode::OutcomeUnknown } else { ApiErrorCode::NoLeader };
            error_page(StatusCode::SERVICE_UNAVAILABLE, &error.to_string(), path).with_code(code)
        }
    }
}

impl ClusterStatus {
    /// Removes the alarms and the explanations of what each node is waiting for, which only
    /// operators may see.
    fn redacted(mut self) -> Self {
        self.problems.clear();
        self.waits_for.clear();
        self.members.iter_mut().for_each(|it| it.waits = None);
        self
    }
}

/// Responds with this node's status or, for `leader=true`, with the leader's if the leader responds.
async fn report_status(
    node: &Node,
    parts: &Parts,
    redact: fn(ClusterStatus) -> ClusterStatus,
) -> Response {
    let (path, query) = (parts.uri.path(), parts.uri.query().unwrap_or_default());
    let prefers_leader = match backup::boolean_param(query, "leader", path) {
        Ok(given) => given.unwrap_or(false),
        Err(rejection) => return *rejection,
    };
    let leaders =
        if prefers_leader { LEADER_STATUS.query_all(node, ()).await.responses } else { Vec::new() };
    // A former leader may not have noticed the election yet.
    let leader = leaders.into_iter().flatten().max_by_key(|status| status.term);
    json(StatusCode::OK, &PLAIN_JSON, &redact(leader.unwrap_or_else(|| describe(node))))
}

/// Returns the cluster status from a node that considers itself the leader.
pub(crate) const LEADER_STATUS: PeerMethod<(), Option<ClusterStatus>> =
    PeerMethod::new(|()| PeerQuery::LeaderStatus, Duration::from_secs(1));

/// Returns this node's Raft state and its view of the members.
pub(crate) fn describe(node: &Node) -> ClusterStatus {
    let (status, upgrade) = (node.status(), node.upgrade_status());
    let leader = status.members.iter().find(|it| Some(it.id) == status.leader);
    let member = |it: &MemberStatus| MemberBody {
        id: HexId(it.id),
        peer: it.member.peer.clone(),
        http: it.member.http.clone(),
        grpc: it.member.grpc.clone(),
        role: match (status.leader == Some(it.id), it.is_voter) {
            (true, _) => "leader",
            (false, true) => "follower",
            (false, false) => "learner",
        }
        .to_owned(),
        is_voter: it.is_voter,
        is_reachable: it.is_reachable,
        round_trip_ms: it.round_trip.map(|time| (time.as_secs_f64() * 1e6).round() / 1e3),
        matching_index: it.matching_index,
        waits: it.learner_reason.clone(),
        release: it.release.clone(),
        feature_level: it.feature_level,
    };
    ClusterStatus {
        cluster_id: status.cluster_id.map(HexId),
        node_id: HexId(status.id),
        role: role(status.role).to_owned(),
        term: status.term,
        leader: status.leader.map(HexId),
        leader_http: leader.map(|it| it.member.http.clone()),
        is_ready: status.is_ready,
        feature_level: status.feature_level,
        pending_feature_level: upgrade.pending_level,
        feature_level_held_by: upgrade.held_by,
        last_index: status.last_index,
        commit_index: status.commit_index,
        applied_index: status.applied_index,
        snapshot_index: status.snapshot_index,
        purged_index: status.purged_index,
        revision: status.fingerprint.revision.0,
        configs: status.fingerprint.configs,
        members: status.members.iter().map(member).collect(),
        peer: status.local_member.peer.clone(),
        release: RELEASE.to_owned(),
        waits_for: status.awaited_peers.clone(),
        problems: status.alarms.iter().map(ToString::to_string).collect(),
    }
}

async fn check(app: &App, path: &str) -> Response {
    if !app.node.can_compare() {
        let message = "cannot compare state at feature level 1: a member runs release 0.1 or has not \
             connected yet";
        return error_page(StatusCode::CONFLICT, message, path);
    }
    match app.node.compare(app.deadline()).await {
        Ok(comparison) => {
            let checked = summarize_comparison(&comparison, &app.node.status());
            json(StatusCode::OK, &PLAIN_JSON, &checked)
        }
        Err(error) => {
            let text = format!(
                "cannot compare state because the cluster is not accepting writes: {error}"
            );
            error_page(StatusCode::SERVICE_UNAVAILABLE, &text, path)
        }
    }
}

fn summarize_comparison(comparison: &HashComparison, status: &Status) -> ClusterCheck {
    let hashes: Vec<_> = comparison
        .members
        .iter()
        .filter_map(|(_, _, compared)| match compared {
            MemberHash::Hash(hash) => Some(hash),
            MemberHash::Behind(_) | MemberHash::Skipped | MemberHash::Unreachable(_) => None,
        })
        .collect();
    let members: Vec<_> = comparison
        .members
        .iter()
        .map(|(id, member, compared)| {
            let (state_hash, problem) = match compared {
                MemberHash::Hash(hash) => (Some(hex(hash)), None),
                MemberHash::Behind(at) => {
                    (None, Some(format!("is behind: it has applied only revision {}", at.0)))
                }
                MemberHash::Skipped => (
                    None,
                    Some(
                        "has no state hash for this revision because it restarted or installed a \
                     snapshot; run the check again"
                            .to_owned(),
                    ),
                ),
                MemberHash::Unreachable(reason) => {
                    (None, Some(format!("is unreachable: {reason}")))
                }
            };
            CheckedMember { id: HexId(*id), peer: member.peer.clone(), state_hash, problem }
        })
        .collect();
    let mut problems: Vec<_> = members
        .iter()
        .filter_map(|it| Some(format!("{} {}", it.peer, it.problem.as_ref()?)))
        .collect();
    if hashes.windows(2).any(|pair| matches!(pair, [one, other] if one != other)) {
        problems.push(format!("STATES DIFFER at revision {}", comparison.revision.0));
    }
    if address(status, status.leader).is_none() {
        problems.push("no leader".to_owned());
    }
    ClusterCheck {
        revision: comparison.revision.0,
        healthy: problems.is_empty(),
        problems,
        members,
    }
}
