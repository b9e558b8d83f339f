//! The remaining routes: config clients, authentication, the cluster, health probes and Quorate's
//! own API.

use super::row::{KNOWN, OPEN, OWN, READ, ROWS, Row, WRITE, console, read, table, write};
use crate::access::Area;
use crate::http::audit::AuditRoute;
use crate::http::changes::ChangesRoute;
use crate::http::cluster::ClusterRoute;
use crate::http::envelope::Dialect;
use crate::http::locks::LockRoute;
use crate::http::login::browser::BrowserRoute;
use crate::http::members::MembersRoute;
use crate::http::probe::ProbeForm;
use crate::http::rights::RightsRoute;
use crate::http::route::Route;
use crate::http::route::Route::*;
use crate::http::users::{UsersOperation, UsersRoute};
use crate::http::views::ViewRoute;

/// Returns the handler of a v1 user operation.
const fn v1(operation: UsersOperation) -> Route {
    Users(UsersRoute { dialect: Dialect::V1, operation })
}

/// Returns the handler of a v3 user operation.
const fn v3(operation: UsersOperation) -> Route {
    Users(UsersRoute { dialect: Dialect::Admin, operation })
}

/// The row for a known path with an unsupported method.
pub(super) static WRONG_METHOD: &[Row; 1] = table! { GET Root "" Bare WrongMethod, OPEN; };
/// The row for an unknown path.
pub(super) static UNKNOWN: &[Row; 1] = table! { GET Root "" Bare Unknown, OPEN; };

// The routes that create the first administrator are `OPEN`, because no user may exist yet. Their
// handler checks that the request is local.
pub(super) const TABLE: &[Row] = table! {
    GET Context "" Bare Welcome, OPEN;
    GET Both "/actuator/health" Bare Liveness(ProbeForm::Spring), OPEN;
    GET Context "/actuator/prometheus" Bare Metrics, read(Area::Metrics);
    GET Root "/console" Own Console, OPEN;
    GET Root "/console/{*view}" Own Console, OPEN;
    GET Context "/index.html" Bare Welcome, OPEN;
    GET Root "/metrics" Own Metrics, read(Area::Metrics);
    GET Context "/prometheus" Bare Targets, ROWS;
    GET Context "/prometheus/namespaceId/{namespace}" Bare Targets, ROWS;
    GET Context "/prometheus/namespaceId/{namespace}/service/{service}" Bare Targets, ROWS;
    GET Root "/quorate/v1/access" Own Rights(RightsRoute::List), read(Area::Access);
    POST Root "/quorate/v1/access" Own Rights(RightsRoute::Change), write(Area::Access);
    GET Root "/quorate/v1/access/refusals" Own Rights(RightsRoute::Refusals), read(Area::Access);
    GET Root "/quorate/v1/audit" Own Audit(AuditRoute::List), read(Area::Audit);
    GET Root "/quorate/v1/audit/check" Own Audit(AuditRoute::Check), read(Area::Audit);
    GET Root "/quorate/v1/backup" Own Cluster(ClusterRoute::BackupPart), read(Area::Backup);
    POST Root "/quorate/v1/backup" Own Cluster(ClusterRoute::BeginBackup), write(Area::Backup);
    POST Root "/quorate/v1/changes" Own Changes(ChangesRoute::Make), WRITE;
    POST Root "/quorate/v1/changes/rollback" Own Changes(ChangesRoute::Undo), WRITE;
    GET Root "/quorate/v1/cluster" Own Cluster(ClusterRoute::Status), read(Area::Members);
    POST Root "/quorate/v1/cluster/change" Own Cluster(ClusterRoute::Change), write(Area::Members);
    POST Root "/quorate/v1/cluster/check" Own Cluster(ClusterRoute::Check), write(Area::Operations);
    POST Root "/quorate/v1/cluster/join" Own Cluster(ClusterRoute::Join), write(Area::Members);
    POST Root "/quorate/v1/cluster/keep" Own Cluster(ClusterRoute::Keep), write(Area::Members);
    POST Root "/quorate/v1/cluster/snapshot" Own Cluster(ClusterRoute::Snapshot), write(Area::Operations);
    GET Root "/quorate/v1/configs" Own View(ViewRoute::Configs), ROWS;
    POST Root "/quorate/v1/configs/check" Own View(ViewRoute::Draft), KNOWN;
    GET Root "/quorate/v1/configs/clients" Own View(ViewRoute::Clients), READ;
    GET Root "/quorate/v1/counts" Own View(ViewRoute::Counts), ROWS;
    GET Root "/quorate/v1/events" Own Events, ROWS;
    GET Root "/quorate/v1/history" Own View(ViewRoute::History), ROWS;
    POST Root "/quorate/v1/locks/acquire" Own Locks(LockRoute::Acquire), WRITE;
    POST Root "/quorate/v1/locks/release" Own Locks(LockRoute::Release), WRITE;
    POST Root "/quorate/v1/locks/renew" Own Locks(LockRoute::Renew), WRITE;
    GET Root "/quorate/v1/login" Own Browser(BrowserRoute::Issuers), OPEN;
    POST Root "/quorate/v1/login/begin" Own Browser(BrowserRoute::Begin), OPEN;
    POST Root "/quorate/v1/login/end" Own Browser(BrowserRoute::End), OPEN;
    GET Root "/quorate/v1/me" Own View(ViewRoute::Me), KNOWN;
    GET Root "/quorate/v1/openapi.json" Own Changes(ChangesRoute::OpenApi), OPEN;
    GET Root "/quorate/v1/search" Own View(ViewRoute::Search), ROWS;
    GET Root "/quorate/v1/services" Own View(ViewRoute::Services), ROWS;
    GET Root "/quorate/v1/services/instances" Own View(ViewRoute::Instances), READ;
    POST Root "/quorate/v1/services/instances" Own View(ViewRoute::ChangeInstances), WRITE;
    GET Root "/quorate/v1/services/subscribers" Own View(ViewRoute::Subscribers), READ;
    GET Context "/serverlist" Bare Members(MembersRoute::ServerList), OPEN;
    POST Both "/v1/auth/login" V1 Login, OPEN;
    POST Both "/v1/auth/permissions" V1 v1(UsersOperation::Grant), write(Area::Access), console("");
    DELETE Both "/v1/auth/permissions" V1 v1(UsersOperation::Revoke), write(Area::Access), console("");
    GET Both "/v1/auth/permissions" V1 v1(UsersOperation::Permissions), read(Area::Access), console("");
    POST Both "/v1/auth/roles" V1 v1(UsersOperation::Bind), write(Area::Access), console("");
    DELETE Both "/v1/auth/roles" V1 v1(UsersOperation::Unbind), write(Area::Access), console("");
    GET Both "/v1/auth/roles" V1 v1(UsersOperation::Roles), read(Area::Access), console("");
    GET Both "/v1/auth/roles/search" V1 v1(UsersOperation::RoleNames), read(Area::Access), console("");
    POST Both "/v1/auth/users" V1 v1(UsersOperation::Create), write(Area::Access), console("");
    DELETE Both "/v1/auth/users" V1 v1(UsersOperation::Remove), write(Area::Access), console("");
    PUT Both "/v1/auth/users" V1 v1(UsersOperation::SetPassword), OWN, console("");
    GET Both "/v1/auth/users" V1 v1(UsersOperation::List), read(Area::Access), console("");
    POST Both "/v1/auth/users/admin" V1 v1(UsersOperation::First), OPEN, console("");
    POST Both "/v1/auth/users/login" V1 Login, OPEN;
    GET Both "/v1/auth/users/search" V1 v1(UsersOperation::Names), read(Area::Access), console("");
    GET Both "/v1/console/health/liveness" V1 Liveness(ProbeForm::Text), OPEN;
    GET Both "/v1/console/health/readiness" V1 Readiness(ProbeForm::Text), OPEN;
    GET Both "/v1/console/server/announcement" V1 Announcement { is_old: true }, OPEN;
    GET Both "/v1/console/server/guide" V1 Announcement { is_old: true }, OPEN;
    GET Both "/v1/console/server/state" V1 ServerState(false), OPEN;
    GET Context "/v1/core/cluster/health" V1 Members(MembersRoute::HealthV1), OPEN;
    GET Context "/v1/core/cluster/nodes" V1 Members(MembersRoute::ListV1), read(Area::Members);
    POST Context "/v1/core/cluster/report" V1 Members(MembersRoute::Report), OPEN;
    GET Context "/v1/core/cluster/self" V1 Members(MembersRoute::SelfV1), read(Area::Members);
    POST Context "/v1/core/cluster/server/leave" V1 Members(MembersRoute::ChangeV1), write(Area::Members);
    GET Context "/v1/core/cluster/simple/nodes" V1 Members(MembersRoute::Reachable), read(Area::Members);
    POST Context "/v1/core/cluster/switch/lookup" V1 Members(MembersRoute::ChangeV1), write(Area::Members);
    POST Context "/v1/core/ops/raft" V1 Cluster(ClusterRoute::Ops), write(Area::Members);
    GET Context "/v1/cs/communication/configWatchers" V1 Members(MembersRoute::Inner), OPEN;
    GET Context "/v1/cs/communication/dataChange" V1 Members(MembersRoute::Inner), OPEN;
    GET Context "/v1/cs/communication/watcherConfigs" V1 Members(MembersRoute::Inner), OPEN;
    GET Context "/v1/cs/configs" V1 Get, READ => Get;
    POST Context "/v1/cs/configs" V1 Publish, WRITE => Publish;
    DELETE Context "/v1/cs/configs" V1 Remove, WRITE => Remove;
    POST Context "/v1/cs/configs/listener" V1 Listen, READ => Listen;
    GET Both "/v1/ns/raft/datum" V1 RaftDatum, READ;
    GET Both "/v1/ns/raft/leader" V1 RaftLeader, read(Area::State);
    GET Both "/v1/ns/raft/peer" V1 RaftPeer, read(Area::State);
    GET Both "/v1/ns/raft/state" V1 RaftState, read(Area::State);
    GET Both "/v2/console/health/liveness" V2 Liveness(ProbeForm::Result), OPEN;
    GET Both "/v2/console/health/readiness" V2 Readiness(ProbeForm::Result), OPEN;
    PUT Context "/v2/core/cluster/lookup" V2 Members(MembersRoute::Change), write(Area::Members);
    GET Context "/v2/core/cluster/node/list" V2 Members(MembersRoute::List), read(Area::Members);
    PUT Context "/v2/core/cluster/node/list" V2 Members(MembersRoute::Change), write(Area::Members);
    GET Context "/v2/core/cluster/node/self" V2 Members(MembersRoute::This), read(Area::Members);
    GET Context "/v2/core/cluster/node/self/health" V2 Members(MembersRoute::Health), OPEN;
    DELETE Context "/v2/core/cluster/nodes" V2 Members(MembersRoute::Change), write(Area::Members);
    POST Context "/v2/core/ops/raft" V2 Cluster(ClusterRoute::Ops), write(Area::Members);
    PUT Context "/v3/admin/core/cluster/lookup" V3Admin Members(MembersRoute::Change), write(Area::Members);
    GET Context "/v3/admin/core/cluster/node/list" V3Admin Members(MembersRoute::List), read(Area::Members);
    PUT Context "/v3/admin/core/cluster/node/list" V3Admin Members(MembersRoute::Change), write(Area::Members);
    GET Context "/v3/admin/core/cluster/node/self" V3Admin Members(MembersRoute::This), read(Area::Members);
    POST Context "/v3/admin/core/ops/raft" V3Admin Cluster(ClusterRoute::OpsV3), write(Area::Members);
    GET Both "/v3/admin/core/ops/readiness" V3Admin Readiness(ProbeForm::Result), OPEN;
    GET Both "/v3/admin/core/state" V3Admin ServerState(true), OPEN;
    GET Both "/v3/admin/core/state/liveness" V3Admin Liveness(ProbeForm::Result), OPEN;
    GET Both "/v3/admin/core/state/readiness" V3Admin Readiness(ProbeForm::Result), OPEN;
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
    PUT Both "/v3/auth/user" V3Admin v3(UsersOperation::SetPassword), OWN;
    POST Both "/v3/auth/user/admin" V3Admin v3(UsersOperation::First), OPEN;
    GET Both "/v3/auth/user/list" V3Admin v3(UsersOperation::List), read(Area::Access);
    POST Both "/v3/auth/user/login" V3Admin Login, OPEN;
    GET Both "/v3/auth/user/search" V3Admin v3(UsersOperation::Names), read(Area::Access);
    GET Context "/v3/client/cs/config" V3Client GetV3, READ => Get;
    GET Both "/v3/console/core/cluster/nodes" V3Console Members(MembersRoute::ListByKeyword), read(Area::Members);
    GET Both "/v3/console/health/liveness" V3Console Liveness(ProbeForm::Result), OPEN;
    GET Both "/v3/console/health/readiness" V3Console Readiness(ProbeForm::Console), OPEN;
    GET Both "/v3/console/server/announcement" V3Console Announcement { is_old: false }, OPEN;
    GET Both "/v3/console/server/guide" V3Console Announcement { is_old: false }, OPEN;
    GET Both "/v3/console/server/state" V3Console ServerState(false), OPEN;
};
