//! Handler identifiers. Each row of the [`table`](super) names one, and
//! [`dispatch`](crate::api::http::middleware::dispatch) calls the handler.

use crate::api::http::health::ProbeFormat;
use crate::api::http::nacos::admin::ConfigRoute;
use crate::api::http::nacos::agent::AgentRoute;
use crate::api::http::nacos::cluster_nodes::MembersRoute;
use crate::api::http::nacos::envelope::ApiVersion;
use crate::api::http::nacos::mcp::McpRoute;
use crate::api::http::nacos::naming::{NamingOperation, NamingRoute};
use crate::api::http::nacos::users::UsersRoute;
use crate::api::http::native::pipeline::NativeRoute;
use crate::api::http::native::pipeline::options::RouteAvailability;

/// The handler of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HandlerId {
    /// `GET /nacos/v1/cs/configs`: reads a config.
    Get,
    /// `POST /nacos/v1/cs/configs`: publishes a config.
    Publish,
    /// `DELETE /nacos/v1/cs/configs`: deletes a config.
    Remove,
    /// `POST /nacos/v1/cs/configs/listener`: polls for config changes.
    Listen,
    /// Config and namespace administration.
    ConfigAdmin(ConfigRoute),
    /// `GET /nacos/v3/client/cs/config`: reads a config.
    GetV3,
    /// A route whose row names its handler function, as all routes of `/quorate/v1` do.
    Native(NativeRoute),
    /// Service discovery.
    Naming(NamingRoute),
    /// Nacos's routes for MCP servers.
    Mcp(McpRoute),
    /// Nacos's routes for A2A agents.
    Agents(AgentRoute),
    /// `GET /nacos/prometheus` and its subpaths: lists instances as Prometheus targets.
    Targets,
    /// `GET /nacos/v1/console/health/readiness` and its aliases
    Readiness(ProbeFormat),
    /// `GET /nacos/v1/console/health/liveness` and its aliases
    Liveness(ProbeFormat),
    /// `GET /nacos/v1/console/server/state` and its aliases. The flag indicates whether the response has
    /// an envelope.
    ServerState(bool),
    /// `GET /nacos/`, where Nacos had its console. Scripts use it as a liveness check.
    Welcome,
    /// `GET /console/` and its subpaths: the web console's page and files.
    Console,
    /// `GET /v3/console/server/announcement` and `/guide`: messages for console users.
    Announcement { is_v1: bool },
    /// `POST /nacos/v1/auth/login` and its aliases
    Login,
    /// Nacos's user, role and permission routes.
    Users(UsersRoute),
    /// Nacos's cluster member routes.
    Members(MembersRoute),
    /// `GET …/v1/ns/raft/state`: this node's Raft state, in the format of Nacos 1.x.
    RaftState,
    /// `GET …/v1/ns/raft/leader`: the Raft leader, in the format of Nacos 1.x.
    RaftLeader,
    /// `GET …/v1/ns/raft/peer`: this node as a Raft member, in the format of Nacos 1.x.
    RaftPeer,
    /// `GET …/v1/ns/raft/datum`: several configs by key, in the format of Nacos 1.x.
    RaftDatum,
    /// `GET /metrics`: the node's metrics, for Prometheus.
    Metrics,
    /// A known path with an unsupported method.
    WrongMethod,
    /// An unknown path.
    Unknown,
}

impl HandlerId {
    /// Returns whether the route is one by which a stale node moves HTTP clients to other nodes.
    pub(crate) const fn is_poll_or_heartbeat(self) -> bool {
        use NamingOperation::{Beat, RegisterOrBeat};
        matches!(
            self,
            Self::Listen | Self::Naming(NamingRoute { operation: Beat | RegisterOrBeat, .. })
        )
    }

    /// Returns whether the route reads or writes client data: configs, services or locks.
    pub(crate) const fn serves_data(self) -> bool {
        match self {
            Self::Get
            | Self::GetV3
            | Self::Publish
            | Self::Remove
            | Self::Listen
            | Self::Naming(_)
            | Self::ConfigAdmin(_)
            | Self::Mcp(_)
            | Self::Agents(_)
            | Self::Targets
            | Self::RaftDatum => true,
            Self::Native(route) => {
                matches!(route.options.availability, RouteAvailability::WithData)
            }
            Self::Readiness(_)
            | Self::Liveness(_)
            | Self::ServerState(_)
            | Self::Welcome
            | Self::Console
            | Self::Announcement { .. }
            | Self::Login
            | Self::Users(_)
            | Self::Members(_)
            | Self::RaftState
            | Self::RaftLeader
            | Self::RaftPeer
            | Self::Metrics
            | Self::WrongMethod
            | Self::Unknown => false,
        }
    }

    /// Returns whether the route is a native one that is served beyond the connection limits.
    pub(crate) const fn is_cluster_administration(self) -> bool {
        matches!(self, Self::Native(route) if matches!(route.options.availability, RouteAvailability::Always))
    }

    /// Returns whether responses forbid caching by default. The v1 client routes for configs set
    /// their own cache headers, as in Nacos.
    pub(crate) const fn is_uncacheable(self) -> bool {
        !matches!(self, Self::Get | Self::Publish | Self::Remove | Self::Listen)
    }

    /// Returns whether responses bypass the memory budget, either because their bytes are in memory
    /// anyway or because operators need them most under memory pressure.
    pub(crate) const fn bypasses_budget(self) -> bool {
        if let Self::Native(route) = self {
            return route.options.bypasses_budget;
        }
        matches!(
            self,
            Self::Console
                | Self::Metrics
                | Self::Naming(NamingRoute {
                    version: ApiVersion::V1,
                    operation: NamingOperation::List,
                    ..
                })
        )
    }
}
