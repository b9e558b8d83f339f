//! Who answers a request: a row of the [`table`](super::table) names one of these, and
//! [`dispatch`](super::dispatch) calls its handler.

use super::audit::AuditRoute;
use super::changes::ChangesRoute;
use super::cluster::ClusterRoute;
use super::envelope::Dialect;
use super::locks::LockRoute;
use super::login::browser::BrowserRoute;
use super::manage::ConfigRoute;
use super::members::MembersRoute;
use super::naming::{NamingOperation, NamingRoute};
use super::probe::ProbeForm;
use super::rights::RightsRoute;
use super::users::UsersRoute;
use super::views::ViewRoute;

/// What a request asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Route {
    /// `GET /nacos/v1/cs/configs`
    Get,
    /// `POST /nacos/v1/cs/configs`
    Publish,
    /// `DELETE /nacos/v1/cs/configs`
    Remove,
    /// `POST /nacos/v1/cs/configs/listener`
    Listen,
    /// What an administrator asks of configurations and namespaces.
    Manage(ConfigRoute),
    /// `GET /nacos/v3/client/cs/config`
    GetV3,
    /// What is asked of services.
    Naming(NamingRoute),
    /// Several configurations at once.
    Changes(ChangesRoute),
    /// Locks with an owner.
    Locks(LockRoute),
    /// `GET /nacos/prometheus` and below it
    Targets,
    /// `GET /nacos/v1/console/health/readiness` and its sisters
    Readiness(ProbeForm),
    /// `GET /nacos/v1/console/health/liveness` and its sisters
    Liveness(ProbeForm),
    /// `GET /nacos/v1/console/server/state` and its sisters; whether it comes in an envelope.
    ServerState(bool),
    /// `GET /nacos/`, where the reference had its console: what scripts take for a sign of life.
    Welcome,
    /// `GET /console/` and below it
    Console,
    /// `GET /v3/console/server/announcement` and `/guide`: what its users are told.
    Announcement { is_old: bool },
    /// `POST /nacos/v1/auth/login` and its sisters
    Login,
    /// Logging in at an issuer.
    Browser(BrowserRoute),
    /// Users, roles and permissions in the reference's forms.
    Users(UsersRoute),
    /// Who may do what.
    Rights(RightsRoute),
    /// Who did what.
    Audit(AuditRoute),
    /// What pages and scripts look at.
    View(ViewRoute),
    /// `GET /quorate/v1/events`
    Events,
    /// The list of members.
    Members(MembersRoute),
    /// `GET …/v1/ns/raft/state`
    RaftState,
    /// `GET …/v1/ns/raft/leader`
    RaftLeader,
    /// `GET …/v1/ns/raft/peer`
    RaftPeer,
    /// `GET …/v1/ns/raft/datum`
    RaftDatum,
    /// `GET /metrics`
    Metrics,
    /// What an operator asks of the cluster.
    Cluster(ClusterRoute),
    /// A known path with another method.
    WrongMethod,
    /// Nothing is there.
    Unknown,
}

impl Route {
    /// Whether it reads or writes what clients keep here.
    pub(crate) const fn is_of_data(self) -> bool {
        match self {
            Self::Get
            | Self::GetV3
            | Self::Publish
            | Self::Remove
            | Self::Listen
            | Self::Naming(_)
            | Self::Manage(_)
            | Self::Changes(_)
            | Self::View(_)
            | Self::Events
            | Self::Locks(_)
            | Self::Targets
            | Self::RaftDatum => true,
            Self::Readiness(_)
            | Self::Liveness(_)
            | Self::ServerState(_)
            | Self::Welcome
            | Self::Console
            | Self::Announcement { .. }
            | Self::Login
            | Self::Browser(_)
            | Self::Users(_)
            | Self::Rights(_)
            | Self::Audit(_)
            | Self::Members(_)
            | Self::RaftState
            | Self::RaftLeader
            | Self::RaftPeer
            | Self::Metrics
            | Self::Cluster(_)
            | Self::WrongMethod
            | Self::Unknown => false,
        }
    }

    /// Whether its answers say that nobody may keep them, unless they say otherwise. What v1's clients ask of
    /// single configurations says it itself, where the reference does.
    pub(crate) const fn is_never_stored(self) -> bool {
        !matches!(self, Self::Get | Self::Publish | Self::Remove | Self::Listen)
    }

    /// Whether its answers are sent whatever room there is for large ones: their bytes are in memory anyway,
    /// whoever asks, or operators need them most when there is no room.
    pub(crate) const fn is_sent_anyway(self) -> bool {
        matches!(
            self,
            Self::Console
                | Self::Metrics
                | Self::Cluster(ClusterRoute::BackupPart)
                | Self::Naming(NamingRoute {
                    dialect: Dialect::V1,
                    operation: NamingOperation::List,
                    ..
                })
        )
    }
}
