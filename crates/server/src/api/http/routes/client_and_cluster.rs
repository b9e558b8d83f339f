//! The routes for config clients, authentication, the cluster and health probes.

use super::handler_id::HandlerId;
use super::handler_id::HandlerId::*;
use super::route::{
    LIST, OWN_ACCOUNT, PUBLIC, READ, RouteSpec, WRITE, console, read, table, write,
};
use crate::api::http::health::ProbeFormat;
use crate::api::http::nacos::cluster_nodes::MembersRoute;
use crate::api::http::nacos::envelope::ApiVersion;
use crate::api::http::nacos::users::{UsersOperation, UsersRoute};
use crate::auth::Area;

/// Returns the handler of a v1 user operation.
const fn v1(operation: UsersOperation) -> HandlerId {
    Users(UsersRoute { version: ApiVersion::V1, operation })
}

/// Returns the handler of a v3 user operation.
const fn v3(operation: UsersOperation) -> HandlerId {
    Users(UsersRoute { version: ApiVersion::Admin, operation })
}

/// The row for a known path with an unsupported method.
pub(super) static WRONG_METHOD: &[RouteSpec; 1] = table! { GET Root "" Bare WrongMethod, PUBLIC; };
/// The row for an unknown path.
pub(super) static UNKNOWN: &[RouteSpec; 1] = table! { GET Root "" Bare Unknown, PUBLIC; };

// The routes that create the first administrator are `PUBLIC`, because no user may exist yet. Their
// handler checks that the request is local.
pub(super) const TABLE: &[RouteSpec] = table! {
    GET Context "" Bare Welcome, PUBLIC;
    GET Both "/actuator/health" Bare Liveness(ProbeFormat::Spring), PUBLIC;
    GET Context "/actuator/prometheus" Bare Metrics, read(Area::Metrics);
    GET Root "/console" Native Console, PUBLIC;
    GET Root "/console/{*view}" Native Console, PUBLIC;
    GET Context "/index.html" Bare Welcome, PUBLIC;
    GET Root "/metrics" Native Metrics, read(Area::Metrics);
    GET Context "/prometheus" Bare Targets, LIST;
    GET Context "/prometheus/namespaceId/{namespace}" Bare Targets, LIST;
    GET Context "/prometheus/namespaceId/{namespace}/service/{service}" Bare Targets, LIST;
    GET Context "/serverlist" Bare Members(MembersRoute::ServerList), PUBLIC;
    POST Both "/v1/auth/login" V1 Login, PUBLIC;
    POST Both "/v1/auth/permissions" V1 v1(UsersOperation::Grant), write(Area::Access), console("");
    DELETE Both "/v1/auth/permissions" V1 v1(UsersOperation::Revoke), write(Area::Access), console("");
    GET Both "/v1/auth/permissions" V1 v1(UsersOperation::Permissions), read(Area::Access), console("");
    POST Both "/v1/auth/roles" V1 v1(UsersOperation::Bind), write(Area::Access), console("");
    DELETE Both "/v1/auth/roles" V1 v1(UsersOperation::Unbind), write(Area::Access), console("");
    GET Both "/v1/auth/roles" V1 v1(UsersOperation::Roles), read(Area::Access), console("");
    GET Both "/v1/auth/roles/search" V1 v1(UsersOperation::RoleNames), read(Area::Access), console("");
    POST Both "/v1/auth/users" V1 v1(UsersOperation::Create), write(Area::Access), console("");
    DELETE Both "/v1/auth/users" V1 v1(UsersOperation::Remove), write(Area::Access), console("");
    PUT Both "/v1/auth/users" V1 v1(UsersOperation::SetPassword), OWN_ACCOUNT, console("");
    GET Both "/v1/auth/users" V1 v1(UsersOperation::List), read(Area::Access), console("");
    POST Both "/v1/auth/users/admin" V1 v1(UsersOperation::CreateFirstAdmin), PUBLIC, console("");
    POST Both "/v1/auth/users/login" V1 Login, PUBLIC;
    GET Both "/v1/auth/users/search" V1 v1(UsersOperation::Names), read(Area::Access), console("");
    GET Both "/v1/console/health/liveness" V1 Liveness(ProbeFormat::Text), PUBLIC;
    GET Both "/v1/console/health/readiness" V1 Readiness(ProbeFormat::Text), PUBLIC;
    GET Both "/v1/console/server/announcement" V1 Announcement { is_v1: true }, PUBLIC;
    GET Both "/v1/console/server/guide" V1 Announcement { is_v1: true }, PUBLIC;
    GET Both "/v1/console/server/state" V1 ServerState(false), PUBLIC;
    GET Context "/v1/core/cluster/health" V1 Members(MembersRoute::HealthV1), PUBLIC;
    GET Context "/v1/core/cluster/nodes" V1 Members(MembersRoute::ListV1), read(Area::Members);
    POST Context "/v1/core/cluster/report" V1 Members(MembersRoute::Report), PUBLIC;
    GET Context "/v1/core/cluster/self" V1 Members(MembersRoute::SelfV1), read(Area::Members);
    POST Context "/v1/core/cluster/server/leave" V1 Members(MembersRoute::ChangeV1), write(Area::Members);
    GET Context "/v1/core/cluster/simple/nodes" V1 Members(MembersRoute::Reachable), read(Area::Members);
    POST Context "/v1/core/cluster/switch/lookup" V1 Members(MembersRoute::ChangeV1), write(Area::Members);
    GET Context "/v1/cs/communication/configWatchers" V1 Members(MembersRoute::Internal), PUBLIC;
    GET Context "/v1/cs/communication/dataChange" V1 Members(MembersRoute::Internal), PUBLIC;
    GET Context "/v1/cs/communication/watcherConfigs" V1 Members(MembersRoute::Internal), PUBLIC;
    GET Context "/v1/cs/configs" V1 Get, READ => Get;
    POST Context "/v1/cs/configs" V1 Publish, WRITE => Publish;
    DELETE Context "/v1/cs/configs" V1 Remove, WRITE => Remove;
    POST Context "/v1/cs/configs/listener" V1 Listen, READ => Listen;
    GET Both "/v1/ns/raft/datum" V1 RaftDatum, READ;
    GET Both "/v1/ns/raft/leader" V1 RaftLeader, read(Area::State);
    GET Both "/v1/ns/raft/peer" V1 RaftPeer, read(Area::State);
    GET Both "/v1/ns/raft/state" V1 RaftState, read(Area::State);
    GET Both "/v2/console/health/liveness" V2 Liveness(ProbeFormat::Result), PUBLIC;
    GET Both "/v2/console/health/readiness" V2 Readiness(ProbeFormat::Result), PUBLIC;
    PUT Context "/v2/core/cluster/lookup" V2 Members(MembersRoute::Change), write(Area::Members);
    GET Context "/v2/core/cluster/node/list" V2 Members(MembersRoute::List), read(Area::Members);
    PUT Context "/v2/core/cluster/node/list" V2 Members(MembersRoute::Change), write(Area::Members);
    GET Context "/v2/core/cluster/node/self" V2 Members(MembersRoute::SelfV2), read(Area::Members);
    GET Context "/v2/core/cluster/node/self/health" V2 Members(MembersRoute::Health), PUBLIC;
    DELETE Context "/v2/core/cluster/nodes" V2 Members(MembersRoute::Change), write(Area::Members);
    PUT Context "/v3/admin/core/cluster/lookup" V3Admin Members(MembersRoute::Change), write(Area::Members);
    GET Context "/v3/admin/core/cluster/node/list" V3Admin Members(MembersRoute::List), read(Area::Members);
    PUT Context "/v3/admin/core/cluster/node/list" V3Admin Members(MembersRoute::Change), write(Area::Members);
    GET Context "/v3/admin/core/cluster/node/self" V3Admin Members(MembersRoute::SelfV2), read(Area::Members);
    GET Both "/v3/admin/core/ops/readiness" V3Admin Readiness(ProbeFormat::Result), PUBLIC;
    GET Both "/v3/admin/core/state" V3Admin ServerState(true), PUBLIC;
    GET Both "/v3/admin/core/state/liveness" V3Admin Liveness(ProbeFormat::Result), PUBLIC;
    GET Both "/v3/admin/core/state/readiness" V3Admin Readiness(ProbeFormat::Result), PUBLIC;
    POST Both "/v3/auth/permission" V3Admin v3(UsersOperation::Grant), write(Area::Access);
    DELETE Both "/v3/auth/permission" V3Admin v3(UsersOperation::Revoke), write(Area::Access);
    GET Both "/v3/auth/permission" V3Admin v3(UsersOperation::HasPermission), read(Area::Access);
    GET Both "/v3/auth/permission/list" V3Admin v3(UsersOperation::Permissions), read(Area::Access);
    POST Both "/v3/auth/role" V3Admin v3(UsersOperation::Bind), write(Area::Access);
    DELETE Both "/v3/auth/role" V3Admin v3(UsersOperation::Unbind), write(Area::Access);
    GET Both "/v3/auth/role/list" V3Admin v3(UsersOperation::Roles), read(Area::Access);
    GET Both "/v3/auth/role/search" V3Admin v3(UsersOperation::RoleNames), read(Area::Access);
    POST Both "/v3/auth/user" V3Admin v3(UsersOperation::Create), write(Area::Access);
    DELETE Both "/v3/auth/user" V3Admin v3(UsersOperation::Remove), write(Area::Access);
    PUT Both "/v3/auth/user" V3Admin v3(UsersOperation::SetPassword), OWN_ACCOUNT;
    POST Both "/v3/auth/user/admin" V3Admin v3(UsersOperation::CreateFirstAdmin), PUBLIC;
    GET Both "/v3/auth/user/list" V3Admin v3(UsersOperation::List), read(Area::Access);
    POST Both "/v3/auth/user/login" V3Admin Login, PUBLIC;
    GET Both "/v3/auth/user/search" V3Admin v3(UsersOperation::Names), read(Area::Access);
    GET Context "/v3/client/cs/config" V3Client GetV3, READ => Get;
    GET Both "/v3/console/core/cluster/nodes" V3Console Members(MembersRoute::ListByKeyword), read(Area::Members);
    GET Both "/v3/console/health/liveness" V3Console Liveness(ProbeFormat::Result), PUBLIC;
    GET Both "/v3/console/health/readiness" V3Console Readiness(ProbeFormat::Console), PUBLIC;
    GET Both "/v3/console/server/announcement" V3Console Announcement { is_v1: false }, PUBLIC;
    GET Both "/v3/console/server/guide" V3Console Announcement { is_v1: false }, PUBLIC;
    GET Both "/v3/console/server/state" V3Console ServerState(false), PUBLIC;
};
