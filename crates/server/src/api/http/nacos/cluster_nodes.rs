//! Nacos's cluster member routes. The routes that would change the membership report "not allowed";
//! use `quorate cluster` or `/quorate/v1/cluster/change` instead.

use std::collections::BTreeSet;

use hyper::{Method, StatusCode};
use quorate_raft::node::status::{MemberStatus, Status};
use serde::Serialize;

use crate::api::http::response::audit_subject::FailedMarker;
use crate::api::http::response::{
    PLAIN_JSON, Response, TEXT, error_page, json, malformed, respond,
};
use crate::api::state::App;
use crate::codec::form::{Form, FormError, FormParams};

/// The Nacos version whose protocol this server implements. It is reported to Nacos members and
/// tools.
pub(in crate::api::http) const NACOS_VERSION: &str = "3.1.0";

/// The cluster member routes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MembersRoute {
    /// `GET /nacos/serverlist`: the members' addresses, for SDKs that use an address server.
    ServerList,
    /// `GET /nacos/v1/core/cluster/self`: describes this node.
    SelfV1,
    /// `GET /nacos/v1/core/cluster/nodes`: lists the members.
    ListV1,
    /// `GET /nacos/v1/core/cluster/simple/nodes`: the addresses of the members that are up.
    Reachable,
    /// `GET /nacos/v1/core/cluster/health`: always reports `UP`.
    HealthV1,
    /// `GET /nacos/v2/core/cluster/node/self` and its v3 equivalent
    SelfV2,
    /// `GET /nacos/v2/core/cluster/node/list` and its v3 equivalent
    List,
    /// `GET /nacos/v3/console/core/cluster/nodes`: the members whose address starts with `keyword`.
    ListByKeyword,
    /// `GET /nacos/v2/core/cluster/node/self/health`: always reports `UP`.
    Health,
    /// `POST /nacos/v1/core/cluster/report`, used between Nacos servers before 3.0. Returns 410.
    Report,
    /// `GET /nacos/v1/cs/communication/…`, used between Nacos servers before 3.0. Returns 410.
    Internal,
    /// A membership change through the v1 API, which is always rejected.
    ChangeV1,
    /// A membership change through the v2 or v3 API, which is always rejected.
    Change,
}

/// Handles a member request from local state, without waiting.
pub(in crate::api::http) fn handle(
    app: &App,
    asked: MembersRoute,
    method: &Method,
    path: &str,
    query: &str,
) -> Response {
    let filter = match MemberFilter::parse(query) {
        Ok(filter) => filter,
        Err(reason) => return *malformed(reason),
    };
    let status = app.node.status();
    match asked {
        MembersRoute::ServerList => server_list(&status),
        MembersRoute::SelfV1 => v1_response(local_member(&status)),
        MembersRoute::ListV1 => v1_response(with_address_prefix(&status, &filter.keyword)),
        MembersRoute::Reachable => {
            let up = list(&status).into_iter().filter(|member| member.state == UP);
            v1_response(up.map(|member| member.address).collect::<Vec<_>>())
        }
        MembersRoute::HealthV1 => v1_response(UP),
        MembersRoute::SelfV2 => v2_response(local_member(&status)),
        MembersRoute::List => filtered(&status, &filter),
        MembersRoute::ListByKeyword => v2_response(with_address_prefix(&status, &filter.keyword)),
        MembersRoute::Health => v2_response(UP),
        MembersRoute::Report | MembersRoute::Internal => {
            let reason = format!("Old Inner API {path} is deprecated");
            let message = format!("{{\"code\":40000,\"message\":\"{reason}\"}}");
            error_page(StatusCode::GONE, &message, path)
        }
        MembersRoute::ChangeV1 => {
            let message = Some(not_allowed(below_context(path)));
            let body = MembersEnvelope { code: 405, message, data: (), no_right: false };
            FailedMarker::mark(json(StatusCode::OK, &PLAIN_JSON, &body))
        }
        MembersRoute::Change => {
            let message = not_allowed(&format!("{method} {}", below_context(path)));
            let body = Envelope { code: 405, message: &message, data: () };
            FailedMarker::mark(json(StatusCode::OK, &PLAIN_JSON, &body))
        }
    }
}

/// Returns the address-server list that SDKs read when `endpoint` is set: one `host:port` per line.
///
/// SDKs fetch the list before they log in, so the route needs no credentials. Unreachable members
/// stay on the list: SDKs fail over by themselves, and a partitioned node would otherwise direct
/// every client to itself.
fn server_list(status: &Status) -> Response {
    // Remove duplicates: a node that has lost its disk rejoins as a new member with the same
    // address.
    let addresses: BTreeSet<&str> = status.members.iter().map(|it| &*it.member.http).collect();
    if addresses.is_empty() {
        // Return an error rather than an empty list. An SDK keeps its previous list after an error,
        // but would adopt an empty one.
        let message = "this node has not joined a cluster yet\n";
        return respond(StatusCode::SERVICE_UNAVAILABLE, &TEXT, message);
    }
    let lines: String = addresses.into_iter().flat_map(|address| [address, "\n"]).collect();
    respond(StatusCode::OK, &TEXT, lines)
}

fn below_context(path: &str) -> &str {
    path.strip_prefix("/nacos").unwrap_or(path)
}

/// Returns the message that Nacos uses for the routes that it has disabled itself.
fn not_allowed(what: &str) -> String {
    format!("{what} API not allow to use temporarily.")
}

fn v1_response(data: impl Serialize) -> Response {
    let body = MembersEnvelope { code: 200, message: None, data, no_right: false };
    json(StatusCode::OK, &PLAIN_JSON, &body)
}

fn v2_response(data: impl Serialize) -> Response {
    json(StatusCode::OK, &PLAIN_JSON, &Envelope { code: 0, message: "success", data })
}

/// Describes this node in Nacos's member format, even if it has not joined a cluster.
fn local_member(status: &Status) -> NacosMember {
    let local = list(status).into_iter().find(|member| member.address == status.local_member.http);
    local.unwrap_or_else(|| {
        let alone = MemberStatus {
            id: status.id,
            member: status.local_member.clone(),
            is_voter: false,
            is_reachable: true,
            round_trip: None,
            matching_index: None,
            learner_reason: None,
            release: None,
            feature_level: None,
        };
        describe(&alone, &group(status))
    })
}

fn with_address_prefix(status: &Status, keyword: &str) -> Vec<NacosMember> {
    let members = list(status).into_iter();
    members.filter(|member| member.address.starts_with(keyword)).collect()
}

/// Lists the members that match the address prefix and the state.
fn filtered(status: &Status, filter: &MemberFilter) -> Response {
    let state = match filter.state.as_deref().map(parse_state) {
        None => None,
        Some(Some(state)) => Some(state),
        Some(None) => {
            let data = format!("Illegal state: {}", filter.state.as_deref().unwrap_or_default());
            let body = Envelope { code: 23000, message: "illegal state", data };
            return json(StatusCode::BAD_REQUEST, &PLAIN_JSON, &body);
        }
    };
    let mut members = with_address_prefix(status, &filter.address);
    members.retain(|member| state.is_none_or(|state| state == member.state));
    v2_response(members)
}

struct MemberFilter {
    address: String,
    keyword: String,
    state: Option<String>,
}

impl MemberFilter {
    fn parse(query: &str) -> Result<Self, FormError> {
        let params = FormParams::parse(query, Form::None)?;
        let text = |name| params.first(name).map(|text| text.unwrap_or_default().trim().to_owned());
        Ok(Self {
            address: text("address")?,
            keyword: text("keyword")?,
            state: Some(text("state")?).filter(|it| !it.is_empty()),
        })
    }
}

const UP: &str = "UP";

/// The v1 response envelope.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct MembersEnvelope<T> {
    code: u32,
    message: Option<String>,
    data: T,
    no_right: bool,
}

/// The v2 and v3 response envelope.
#[derive(Serialize)]
struct Envelope<'a, T> {
    code: u32,
    message: &'a str,
    data: T,
}

/// A member, with fields in Nacos's order.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct NacosMember {
    ip: String,
    port: u16,
    state: &'static str,
    extend_info: ExtendInfo,
    address: String,
    abilities: Abilities,
    fail_access_cnt: u32,
    grpc_report_enabled: bool,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct ExtendInfo {
    support_gray_model: bool,
    version: &'static str,
    raft_port: String,
    raft_meta_data: RaftMetaData,
    ready_to_upgrade: bool,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct RaftMetaData {
    meta_data_map: RaftGroups,
}

#[derive(Debug, Serialize)]
struct RaftGroups {
    nacos_config: RaftGroup,
}

#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
struct RaftGroup {
    leader: Option<String>,
    raft_group_member: Vec<String>,
    term: u64,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Abilities {
    remote_ability: RemoteAbility,
    config_ability: ConfigAbility,
    naming_ability: NamingAbility,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct RemoteAbility {
    support_remote_connection: bool,
    grpc_report_enabled: bool,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct ConfigAbility {
    support_remote_metrics: bool,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct NamingAbility {
    support_jraft: bool,
}

/// Parses a Nacos member state, ignoring case.
fn parse_state(text: &str) -> Option<&'static str> {
    let states = ["STARTING", UP, "SUSPICIOUS", "DOWN", "ISOLATION"];
    states.into_iter().find(|state| state.eq_ignore_ascii_case(text))
}

fn group(status: &Status) -> RaftGroup {
    let peer_of = |id| {
        let known = status.members.iter().find(|it| Some(it.id) == id);
        known.map(|it| it.member.peer.clone())
    };
    RaftGroup {
        leader: peer_of(status.leader),
        raft_group_member: status.members.iter().map(|it| it.member.peer.clone()).collect(),
        term: status.term,
    }
}

/// Returns all members, sorted by address.
pub(super) fn list(status: &Status) -> Vec<NacosMember> {
    let group = group(status);
    let mut members: Vec<NacosMember> =
        status.members.iter().map(|member| describe(member, &group)).collect();
    members.sort_by(|one, other| one.address.cmp(&other.address));
    members
}

fn describe(member: &MemberStatus, group: &RaftGroup) -> NacosMember {
    let address = member.member.http.clone();
    let (ip, port) = address.rsplit_once(':').unwrap_or((&address, ""));
    let raft_port = member.member.peer.rsplit_once(':').map_or("", |(_, port)| port).to_owned();
    NacosMember {
        ip: ip.to_owned(),
        port: port.parse().unwrap_or_default(),
        state: if member.is_reachable { UP } else { "DOWN" },
        extend_info: ExtendInfo {
            support_gray_model: true,
            version: NACOS_VERSION,
            raft_port,
            raft_meta_data: RaftMetaData {
                meta_data_map: RaftGroups { nacos_config: group.clone() },
            },
            ready_to_upgrade: true,
        },
        abilities: Abilities {
            remote_ability: RemoteAbility {
                support_remote_connection: true,
                grpc_report_enabled: true,
            },
            config_ability: ConfigAbility { support_remote_metrics: false },
            naming_ability: NamingAbility { support_jraft: true },
        },
        address,
        fail_access_cnt: 0,
        grpc_report_enabled: true,
    }
}

#[cfg(test)]
mod tests {
    use quorate_core::store::Store;
    use quorate_raft::node::status::Role;

    use super::*;

    #[test]
    fn member_fields_are_in_nacos_order() {
        let at = |id, host: &str, is_reachable| MemberStatus {
            id,
            member: quorate_raft::types::Member {
                peer: format!("{host}:7848"),
                http: format!("{host}:8848"),
                grpc: format!("{host}:9848"),
                stays_learner: false,
            },
            is_voter: true,
            is_reachable,
            round_trip: None,
            matching_index: None,
            learner_reason: None,
            release: None,
            feature_level: None,
        };
        let members = vec![at(2, "10.0.0.2", false), at(1, "10.0.0.1", true)];
        let status = Status {
            id: 1,
            local_member: members[1].member.clone(),
            cluster_id: Some(9),
            role: Role::Leader,
            term: 3,
            voted_for: Some(1),
            leader: Some(1),
            members,
            last_index: None,
            commit_index: None,
            applied_index: None,
            snapshot_index: None,
            purged_index: None,
            fingerprint: Store::default().fingerprint(),
            feature_level: 1,
            is_ready: true,
            awaited_peers: Vec::new(),
            alarms: Vec::new(),
        };
        let listed = list(&status);
        assert_eq!(
            serde_json::to_string(&listed[0]).unwrap(),
            "{\"ip\":\"10.0.0.1\",\"port\":8848,\"state\":\"UP\",\"extendInfo\":{\
             \"supportGrayModel\":true,\"version\":\"3.1.0\",\"raftPort\":\"7848\",\
             \"raftMetaData\":{\"metaDataMap\":{\"nacos_config\":{\"leader\":\"10.0.0.1:7848\",\
             \"raftGroupMember\":[\"10.0.0.2:7848\",\"10.0.0.1:7848\"],\"term\":3}}},\
             \"readyToUpgrade\":true},\"address\":\"10.0.0.1:8848\",\"abilities\":{\
             \"remoteAbility\":{\"supportRemoteConnection\":true,\"grpcReportEnabled\":true},\
             \"configAbility\":{\"supportRemoteMetrics\":false},\
             \"namingAbility\":{\"supportJraft\":true}},\"failAccessCnt\":0,\
             \"grpcReportEnabled\":true}"
        );
        assert_eq!(local_member(&status).address, "10.0.0.1:8848");
        assert_eq!(with_address_prefix(&status, "10.0.0.2").len(), 1);
        let outsider = Status { members: Vec::new(), ..status };
        assert_eq!(local_member(&outsider).address, "10.0.0.1:8848");
        assert_eq!(
            (listed[1].state, parse_state("up"), parse_state("x")),
            ("DOWN", Some("UP"), None)
        );
    }
}
