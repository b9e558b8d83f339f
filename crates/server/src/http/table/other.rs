//! What clients read and write of single configurations, the cluster, and signs of life.

use hyper::Method;

use super::{PathRoot, Row};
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

/// Users in the forms of v1.
const fn v1(what: UsersOperation) -> Route {
    Users(UsersRoute { dialect: Dialect::V1, what })
}

/// The same in those of v3.
const fn v3(what: UsersOperation) -> Route {
    Users(UsersRoute { dialect: Dialect::Admin, what })
}

macro_rules! other {
    ($($method:ident $place:ident $path:literal $route:expr;)*) => {
        pub(super) const ROWS: &[Row] = &[$(Row {
            method: Method::$method,
            place: PathRoot::$place,
            path: $path,
            route: $route,
        }),*];
    };
}

other! {
    GET Context "" Welcome;
    GET Both "/actuator/health" Liveness(ProbeForm::Spring);
    GET Context "/actuator/prometheus" Metrics;
    GET Root "/console" Console;
    GET Context "/index.html" Welcome;
    GET Root "/metrics" Metrics;
    GET Context "/prometheus" Targets;
    GET Root "/quorate/v1/access" Rights(RightsRoute::List);
    POST Root "/quorate/v1/access" Rights(RightsRoute::Change);
    GET Root "/quorate/v1/access/refusals" Rights(RightsRoute::Refusals);
    GET Root "/quorate/v1/audit" Audit(AuditRoute::List);
    GET Root "/quorate/v1/audit/check" Audit(AuditRoute::Check);
    GET Root "/quorate/v1/backup" Cluster(ClusterRoute::BackupPart);
    POST Root "/quorate/v1/backup" Cluster(ClusterRoute::BeginBackup);
    POST Root "/quorate/v1/changes" Changes(ChangesRoute::Make);
    POST Root "/quorate/v1/changes/rollback" Changes(ChangesRoute::Undo);
    GET Root "/quorate/v1/cluster" Cluster(ClusterRoute::Status);
    POST Root "/quorate/v1/cluster/change" Cluster(ClusterRoute::Change);
    POST Root "/quorate/v1/cluster/check" Cluster(ClusterRoute::Check);
    POST Root "/quorate/v1/cluster/join" Cluster(ClusterRoute::Join);
    POST Root "/quorate/v1/cluster/keep" Cluster(ClusterRoute::Keep);
    POST Root "/quorate/v1/cluster/snapshot" Cluster(ClusterRoute::Snapshot);
    GET Root "/quorate/v1/configs" View(ViewRoute::Configs);
    POST Root "/quorate/v1/configs/check" View(ViewRoute::Draft);
    GET Root "/quorate/v1/configs/clients" View(ViewRoute::Clients);
    GET Root "/quorate/v1/counts" View(ViewRoute::Counts);
    GET Root "/quorate/v1/events" Events;
    GET Root "/quorate/v1/history" View(ViewRoute::History);
    POST Root "/quorate/v1/locks/acquire" Locks(LockRoute::Acquire);
    POST Root "/quorate/v1/locks/release" Locks(LockRoute::Release);
    POST Root "/quorate/v1/locks/renew" Locks(LockRoute::Renew);
    GET Root "/quorate/v1/login" Browser(BrowserRoute::Issuers);
    POST Root "/quorate/v1/login/begin" Browser(BrowserRoute::Begin);
    POST Root "/quorate/v1/login/end" Browser(BrowserRoute::End);
    GET Root "/quorate/v1/me" View(ViewRoute::Me);
    GET Root "/quorate/v1/openapi.json" Changes(ChangesRoute::OpenApi);
    GET Root "/quorate/v1/search" View(ViewRoute::Search);
    GET Root "/quorate/v1/services" View(ViewRoute::Services);
    GET Root "/quorate/v1/services/instances" View(ViewRoute::Instances);
    POST Root "/quorate/v1/services/instances" View(ViewRoute::ChangeInstances);
    GET Root "/quorate/v1/services/subscribers" View(ViewRoute::Subscribers);
    POST Both "/v1/auth/login" Login;
    POST Both "/v1/auth/permissions" v1(UsersOperation::Grant);
    DELETE Both "/v1/auth/permissions" v1(UsersOperation::Revoke);
    GET Both "/v1/auth/permissions" v1(UsersOperation::Permissions);
    POST Both "/v1/auth/roles" v1(UsersOperation::Bind);
    DELETE Both "/v1/auth/roles" v1(UsersOperation::Unbind);
    GET Both "/v1/auth/roles" v1(UsersOperation::Roles);
    GET Both "/v1/auth/roles/search" v1(UsersOperation::RoleNames);
    POST Both "/v1/auth/users" v1(UsersOperation::Create);
    DELETE Both "/v1/auth/users" v1(UsersOperation::Remove);
    PUT Both "/v1/auth/users" v1(UsersOperation::SetPassword);
    GET Both "/v1/auth/users" v1(UsersOperation::List);
    POST Both "/v1/auth/users/admin" v1(UsersOperation::First);
    POST Both "/v1/auth/users/login" Login;
    GET Both "/v1/auth/users/search" v1(UsersOperation::Names);
    GET Both "/v1/console/health/liveness" Liveness(ProbeForm::Text);
    GET Both "/v1/console/health/readiness" Readiness(ProbeForm::Text);
    GET Both "/v1/console/server/announcement" Announcement { is_old: true };
    GET Both "/v1/console/server/guide" Announcement { is_old: true };
    GET Both "/v1/console/server/state" ServerState(false);
    GET Context "/v1/core/cluster/health" Members(MembersRoute::HealthV1);
    GET Context "/v1/core/cluster/nodes" Members(MembersRoute::ListV1);
    POST Context "/v1/core/cluster/report" Members(MembersRoute::Report);
    GET Context "/v1/core/cluster/self" Members(MembersRoute::SelfV1);
    POST Context "/v1/core/cluster/server/leave" Members(MembersRoute::ChangeV1);
    GET Context "/v1/core/cluster/simple/nodes" Members(MembersRoute::Reachable);
    POST Context "/v1/core/cluster/switch/lookup" Members(MembersRoute::ChangeV1);
    POST Context "/v1/core/ops/raft" Cluster(ClusterRoute::Ops);
    GET Context "/v1/cs/communication/configWatchers" Members(MembersRoute::Inner);
    GET Context "/v1/cs/communication/dataChange" Members(MembersRoute::Inner);
    GET Context "/v1/cs/communication/watcherConfigs" Members(MembersRoute::Inner);
    GET Context "/v1/cs/configs" Get;
    POST Context "/v1/cs/configs" Publish;
    DELETE Context "/v1/cs/configs" Remove;
    POST Context "/v1/cs/configs/listener" Listen;
    GET Both "/v1/ns/raft/datum" RaftDatum;
    GET Both "/v1/ns/raft/leader" RaftLeader;
    GET Both "/v1/ns/raft/peer" RaftPeer;
    GET Both "/v1/ns/raft/state" RaftState;
    GET Both "/v2/console/health/liveness" Liveness(ProbeForm::Result);
    GET Both "/v2/console/health/readiness" Readiness(ProbeForm::Result);
    PUT Context "/v2/core/cluster/lookup" Members(MembersRoute::Change);
    GET Context "/v2/core/cluster/node/list" Members(MembersRoute::List);
    PUT Context "/v2/core/cluster/node/list" Members(MembersRoute::Change);
    GET Context "/v2/core/cluster/node/self" Members(MembersRoute::This);
    GET Context "/v2/core/cluster/node/self/health" Members(MembersRoute::Health);
    DELETE Context "/v2/core/cluster/nodes" Members(MembersRoute::Change);
    POST Context "/v2/core/ops/raft" Cluster(ClusterRoute::Ops);
    PUT Context "/v3/admin/core/cluster/lookup" Members(MembersRoute::Change);
    GET Context "/v3/admin/core/cluster/node/list" Members(MembersRoute::List);
    PUT Context "/v3/admin/core/cluster/node/list" Members(MembersRoute::Change);
    GET Context "/v3/admin/core/cluster/node/self" Members(MembersRoute::This);
    POST Context "/v3/admin/core/ops/raft" Cluster(ClusterRoute::OpsV3);
    GET Both "/v3/admin/core/ops/readiness" Readiness(ProbeForm::Result);
    GET Both "/v3/admin/core/state" ServerState(true);
    GET Both "/v3/admin/core/state/liveness" Liveness(ProbeForm::Result);
    GET Both "/v3/admin/core/state/readiness" Readiness(ProbeForm::Result);
    POST Both "/v3/auth/permission" v3(UsersOperation::Grant);
    DELETE Both "/v3/auth/permission" v3(UsersOperation::Revoke);
    GET Both "/v3/auth/permission" v3(UsersOperation::HasPermission);
    GET Both "/v3/auth/permission/list" v3(UsersOperation::Permissions);
    POST Both "/v3/auth/role" v3(UsersOperation::Bind);
    DELETE Both "/v3/auth/role" v3(UsersOperation::Unbind);
    GET Both "/v3/auth/role/list" v3(UsersOperation::Roles);
    GET Both "/v3/auth/role/search" v3(UsersOperation::RoleNames);
    POST Both "/v3/auth/user" v3(UsersOperation::Create);
    DELETE Both "/v3/auth/user" v3(UsersOperation::Remove);
    PUT Both "/v3/auth/user" v3(UsersOperation::SetPassword);
    POST Both "/v3/auth/user/admin" v3(UsersOperation::First);
    GET Both "/v3/auth/user/list" v3(UsersOperation::List);
    POST Both "/v3/auth/user/login" Login;
    GET Both "/v3/auth/user/search" v3(UsersOperation::Names);
    GET Context "/v3/client/cs/config" GetV3;
    GET Both "/v3/console/core/cluster/nodes" Members(MembersRoute::ListByKeyword);
    GET Both "/v3/console/health/liveness" Liveness(ProbeForm::Result);
    GET Both "/v3/console/health/readiness" Readiness(ProbeForm::Console);
    GET Both "/v3/console/server/announcement" Announcement { is_old: false };
    GET Both "/v3/console/server/guide" Announcement { is_old: false };
    GET Both "/v3/console/server/state" ServerState(false);
}
