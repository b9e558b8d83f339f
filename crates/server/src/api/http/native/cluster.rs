//! Cluster administration routes: status, membership changes, snapshots and replica comparison.

pub(crate) mod backup;
pub(crate) mod encryption;
pub(crate) mod health;
pub(crate) mod operator;
pub(crate) mod scheduled_backups;
pub(crate) mod upgrade;

use std::time::Duration;

use hyper::StatusCode;
use quorate_raft::admin::hash_check::{HashComparison, MemberHash};
use quorate_raft::membership::{MembershipChange, MembershipError, RELEASE};
use quorate_raft::node::Node;
use quorate_raft::node::status::{MemberStatus, Status};
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use crate::api::http::nacos::legacy_raft::{address, role};
use crate::api::http::nacos::raft_ops::{self, CHANGE_TIMEOUT};
use crate::api::http::native::pipeline::reply::{Json, NativeResult, ok};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::http::response::error_code::ApiErrorCode;
use crate::api::http::response::{EarlyResponse, Response};
use crate::api::native_types::cluster::{
    ChangeBody, CheckedMember, ClusterCheck, ClusterStatus, HexId, Join, MemberBody, MembersChange,
    Snapshot,
};
use crate::codec::hex_and_address::hex;
use crate::codec::json_body::{self, Alternatives};
use crate::domain::operation::peer_query::{PeerMethod, PeerQuery};

/// Parses the body, or fails with a 400 error page.
fn parse_body<T: DeserializeOwned>(request: &NativeRequest) -> NativeResult<T> {
    json_body::parse(request.body())
        .map_err(|error| request.error_page(StatusCode::BAD_REQUEST, &error.to_string()))
}

/// Adds, removes or replaces members, or transfers leadership.
pub(crate) async fn change(request: NativeRequest) -> NativeResult<Json<ChangeBody>> {
    const CHANGES: Alternatives =
        Alternatives { lists: &["remove"], others: &["add", "replace", "transfer"] };
    let change: MembersChange = json_body::parse_alternative(request.body(), &CHANGES)
        .map_err(|error| request.error_page(StatusCode::BAD_REQUEST, &error.to_string()))?;
    let deadline = Instant::now() + CHANGE_TIMEOUT;
    let changed = request.app.node.change_membership(change.into(), deadline).await;
    let done = changed.map_err(|error| membership_error(&request, &error))?;
    Ok(ok(&ChangeBody { done, cluster_id: None }))
}

fn membership_error(request: &NativeRequest, error: &MembershipError) -> EarlyResponse {
    let code = match error {
        MembershipError::Rejected(reason) => {
            return request.error_page(StatusCode::CONFLICT, reason);
        }
        MembershipError::NoLeader => ApiErrorCode::NoLeader,
        MembershipError::OutcomeUnknown(_) => ApiErrorCode::OutcomeUnknown,
    };
    request.coded_page(StatusCode::SERVICE_UNAVAILABLE, code, &error.to_string())
}

/// Takes a Raft snapshot on this node.
pub(crate) async fn snapshot(request: NativeRequest) -> NativeResult<Json<Snapshot>> {
    let index = request.app.node.take_snapshot().await.map_err(|error| {
        request.error_page(StatusCode::INTERNAL_SERVER_ERROR, &format!("{error:#}"))
    })?;
    Ok(ok(&Snapshot { index }))
}

/// Makes this node join another cluster.
pub(crate) async fn join(request: NativeRequest) -> NativeResult<Json<ChangeBody>> {
    let Join { address, give_up_data } = parse_body(&request)?;
    let joined = request.app.node.join(&address, give_up_data).await;
    let (cluster, done) =
        joined.map_err(|error| request.error_page(StatusCode::CONFLICT, &error.to_string()))?;
    Ok(ok(&ChangeBody { done, cluster_id: Some(HexId(cluster)) }))
}

/// Resolves a cluster ID conflict by keeping this node's data.
pub(crate) async fn keep(request: NativeRequest) -> NativeResult<Json<ChangeBody>> {
    let kept = request.app.node.keep_data().await;
    let done =
        kept.map_err(|error| request.error_page(StatusCode::CONFLICT, &error.to_string()))?;
    Ok(ok(&ChangeBody { done, cluster_id: None }))
}

/// Runs one of Nacos's Raft commands, with the response format of v1 and v2.
pub(crate) async fn raft_command(request: NativeRequest) -> NativeResult<Response> {
    Ok(raft_ops::handle(&request.app, request.body()).await)
}

/// Runs one of Nacos's Raft commands, with the response format of v3.
pub(crate) async fn raft_command_v3(request: NativeRequest) -> NativeResult<Response> {
    Ok(raft_ops::handle_v3(&request.app, request.body()).await)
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

/// Reports this node's status or, for `leader=true`, the leader's if the leader responds.
///
/// Unless access control is enforced, anyone may read it, just as anyone may read Nacos's node
/// lists. Only operators then see the alarms.
pub(crate) async fn status(request: NativeRequest) -> NativeResult<Json<ClusterStatus>> {
    let node = &request.app.node;
    let is_operator = request.caller().is_enforced() || operator::is_operator(&request);
    let prefers_leader = backup::boolean_param(&request, "leader")?.unwrap_or(false);
    let leaders =
        if prefers_leader { LEADER_STATUS.query_all(node, ()).await.responses } else { Vec::new() };
    // A former leader may not have noticed the election yet.
    let leader = leaders.into_iter().flatten().max_by_key(|status| status.term);
    let status = leader.unwrap_or_else(|| describe(node));
    Ok(ok(&if is_operator { status } else { status.redacted() }))
}

/// Returns the cluster status from a node that considers itself the leader.
pub(crate) const LEADER_STATUS: PeerMethod<(), Option<ClusterStatus>> =
    PeerMethod::new(|()| PeerQuery::LeaderStatus, Duration::from_secs(1));

/// Returns this node's Raft state and its view of the members.
pub(crate) fn describe(node: &Node) -> ClusterStatus {
    let status = node.status();
    let upgrade = node.upgrade_status();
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

/// Compares the state of the replicas.
pub(crate) async fn check(request: NativeRequest) -> NativeResult<Json<ClusterCheck>> {
    let app = &request.app;
    match app.node.compare(app.deadline()).await {
        Ok(comparison) => {
            let checked = summarize_comparison(&comparison, &app.node.status());
            Ok(ok(&checked))
        }
        Err(error) => {
            let text = format!(
                "cannot compare state because the cluster is not accepting writes: {error}"
            );
            Err(request.error_page(StatusCode::SERVICE_UNAVAILABLE, &text))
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

#[cfg(test)]
pub(crate) mod docs {
    use super::*;
    use crate::api::http::native::openapi::prelude::*;

    pub(crate) fn change() -> OperationSpec {
        OperationSpec::new(
            Tag::Cluster,
            "changeMembership",
            "Add, remove or replace members, or transfer leadership",
        )
        .body::<MembersChange>()
        .response(200, "The change was made")
        .response(409, "The leader rejected the change")
    }

    pub(crate) fn snapshot() -> OperationSpec {
        OperationSpec::new(Tag::Cluster, "takeSnapshot", "Take a Raft snapshot on this node")
            .response(200, "The snapshot was written")
            .response(500, "The snapshot could not be written")
    }

    pub(crate) fn join() -> OperationSpec {
        OperationSpec::new(Tag::Cluster, "joinCluster", "Make this node join another cluster")
            .body::<Join>()
            .response(200, "The node is joining")
            .response(409, "The node cannot join")
    }

    pub(crate) fn keep() -> OperationSpec {
        OperationSpec::new(
            Tag::Cluster,
            "keepClusterData",
            "Resolve a cluster ID conflict by keeping this node's data",
        )
        .response(200, "The node keeps its cluster")
        .response(409, "The node has no conflict that it can resolve")
    }

    pub(crate) fn status() -> OperationSpec {
        OperationSpec::new(Tag::Cluster, "getCluster", "Get this node's Raft state and the members")
            .details(
                "Unless access control is enforced, other callers receive it without problems, \
                 waitsFor and waits.",
            )
            .param(
                Param::flag("leader", "Return the leader's view instead, if the leader responds")
                    .default(false),
            )
            .response(200, "This node's view of the cluster")
    }

    pub(crate) fn check() -> OperationSpec {
        OperationSpec::new(
            Tag::Cluster,
            "checkCluster",
            "Compare the state hashes of all members at one revision",
        )
        .response(200, "The result, also if the states differ")
    }
}
