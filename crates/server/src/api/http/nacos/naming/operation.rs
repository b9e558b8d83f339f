//! The naming operations and their API versions. Paths and permissions are in
//! [`table`](crate::api::http::routes).

use super::super::envelope::ApiVersion;

/// A naming operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NamingOperation {
    Register,
    /// The v3 client route for instances: a heartbeat if the request has `heartBeat=true`, and
    /// otherwise a registration.
    RegisterOrBeat,
    Deregister,
    /// Replaces all attributes that an operator has set on an instance (its override).
    Update,
    /// Updates only the given attributes of an instance's override.
    Patch,
    /// Lists the instances of a service as clients see them.
    List,
    /// Like `List`, but returns only the array of instances.
    Hosts,
    /// Gets one instance.
    Detail,
    Beat,
    PutMetadata,
    RemoveMetadata,
    /// Lists instance addresses and their health.
    Statuses,
    /// Lists all instances of a service, including disabled and unhealthy ones.
    Instances,
    CreateService,
    RemoveService,
    UpdateService,
    Service,
    /// Gets a service in the format of the v1 console.
    CatalogService,
    /// Lists the service names of a group.
    Names,
    /// Lists the names of all services that match a pattern.
    AllNames,
    /// Lists the names of all services in the format of Nacos 1.x.
    AllDomNames,
    /// Lists services with their instance counts.
    Services,
    /// Lists the subscribers of a service.
    Subscribers,
    SelectorTypes,
    SetCluster,
    Greeting,
    SetHealth,
    Checkers,
    PushState,
    Switches,
    SetSwitch,
    /// Reports the server status and counts.
    Metrics,
    /// Finds the node that owns the instance at an address.
    Responsible,
    SetLog,
    Members,
    /// Lists the cluster members like `Members`, but in the response field `status` instead of
    /// `servers`.
    MemberStatus,
    Clients,
    Client,
    /// Lists the instances that a client has registered.
    Published,
    /// Lists the services that a client subscribes to.
    Subscribed,
    /// Lists the clients that have registered instances of a service.
    PublishersOf,
    /// Lists the clients that subscribe to a service.
    SubscribersOf,
    /// An unknown v1 path.
    Unknown,
}

impl NamingOperation {
    /// Returns whether operators, rather than applications, perform this operation: manual
    /// registration, overrides and service settings.
    pub(in crate::api::http) const fn is_operator_action(self, version: ApiVersion) -> bool {
        matches!(
            self,
            Self::Update
                | Self::Patch
                | Self::PutMetadata
                | Self::RemoveMetadata
                | Self::SetHealth
                | Self::CreateService
                | Self::RemoveService
                | Self::UpdateService
                | Self::SetCluster
        ) || matches!(self, Self::Register | Self::Deregister) && version.is_v3()
    }

    /// Returns whether the operation changes how the server runs, rather than a service or
    /// instance.
    pub(super) const fn affects_server(self) -> bool {
        matches!(self, Self::SetSwitch | Self::SetLog)
    }

    /// Returns whether the operation accepts a comma-separated list of a service's cluster names.
    pub(super) const fn accepts_cluster_list(self) -> bool {
        matches!(self, Self::List | Self::Hosts)
    }

    /// Returns whether Nacos lets Spring bind this operation's v1 parameters, so that a missing one
    /// gets Spring's error message.
    pub(super) const fn uses_spring_binding(self) -> bool {
        matches!(
            self,
            Self::Statuses
                | Self::CreateService
                | Self::RemoveService
                | Self::Service
                | Self::CatalogService
                | Self::Instances
                | Self::SetSwitch
                | Self::Responsible
        )
    }
}

/// An operation and its API version. The v3 client routes use the v2 format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct NamingRoute {
    pub(crate) version: ApiVersion,
    pub(crate) operation: NamingOperation,
    /// Whether the route changes anything, derived from its required permission.
    pub(crate) writes: bool,
}

impl NamingRoute {
    /// Returns whether the result depends on the instances of all nodes.
    pub(super) const fn needs_instance_lists(self) -> bool {
        let edits_listed = matches!(
            self.operation,
            NamingOperation::Update
                | NamingOperation::Patch
                | NamingOperation::PutMetadata
                | NamingOperation::RemoveMetadata
                | NamingOperation::CreateService
                | NamingOperation::RemoveService
                | NamingOperation::UpdateService
                | NamingOperation::SetCluster
        );
        let affects_server = matches!(
            self.operation,
            NamingOperation::SelectorTypes
                | NamingOperation::Greeting
                | NamingOperation::Checkers
                | NamingOperation::PushState
                | NamingOperation::Switches
                | NamingOperation::Metrics
                | NamingOperation::Members
                | NamingOperation::MemberStatus
                | NamingOperation::Unknown
        );
        edits_listed || !self.writes && !affects_server
    }

    /// Returns whether the route requires a local request or a permission even when access control
    /// is off. That applies to v3 writes and to operations that change the server's behavior. The
    /// other v1 and v2 operations stay open to every client.
    pub(super) const fn is_for_operators(self) -> bool {
        self.operation.affects_server() || (self.writes && self.version.is_v3())
    }

    /// Returns whether the service name must have the form `group@@name`. That applies to two v2
    /// routes that Nacos copied from v1.
    pub(super) fn requires_grouped_name(self) -> bool {
        self.version == ApiVersion::V2
            && matches!(self.operation, NamingOperation::Beat | NamingOperation::Patch)
    }
}
