//! What can be asked of naming, and in which generation. Paths and needs are in
//! [`table`](super::super::table).

use super::super::envelope::Dialect;

/// What can be asked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NamingOperation {
    Register,
    /// Of v3's clients: a parameter makes it a beat.
    RegisterOrBeat,
    Deregister,
    /// All that operators say of an instance.
    Update,
    /// A part of it.
    Patch,
    /// The instances of a service as clients read them.
    List,
    /// The same without what is around them.
    Hosts,
    /// One instance.
    Detail,
    Beat,
    PutMetadata,
    TakeMetadata,
    /// Addresses and whether they are healthy.
    Statuses,
    /// The instances of a service as they are.
    Instances,
    CreateService,
    RemoveService,
    UpdateService,
    Service,
    /// A service as the console of old generations shows it.
    CatalogService,
    /// The names of a group's services.
    Names,
    /// The names of all services whose name fits.
    AllNames,
    /// The names of all services, as releases before 2.0 gave them.
    AllDomNames,
    /// Services with how many instances they have.
    Services,
    /// Who subscribed to a service.
    Subscribers,
    SelectorTypes,
    SetCluster,
    Greeting,
    SetHealth,
    Checkers,
    PushState,
    Switches,
    SetSwitch,
    /// How the server is.
    Metrics,
    /// Which node has the instance of an address.
    Responsible,
    SetLog,
    Members,
    /// The same under another name.
    MemberStatus,
    Clients,
    Client,
    /// What a client publishes.
    Published,
    /// What a client subscribed to.
    Subscribed,
    /// Who publishes a service.
    PublishersOf,
    /// Which clients subscribed to a service.
    SubscribersOf,
    /// A path of v1 that nobody knows.
    Unknown,
}

impl NamingOperation {
    /// Whether clients leave it to operators: what is registered by hand, and how services are.
    pub(in crate::http) const fn is_by_operators(self, dialect: Dialect) -> bool {
        matches!(
            self,
            Self::Update
                | Self::Patch
                | Self::PutMetadata
                | Self::TakeMetadata
                | Self::SetHealth
                | Self::CreateService
                | Self::RemoveService
                | Self::UpdateService
                | Self::SetCluster
        ) || matches!(self, Self::Register | Self::Deregister) && dialect.is_v3()
    }

    /// Whether it changes how the server itself behaves.
    const fn is_of_server(self) -> bool {
        matches!(self, Self::SetSwitch | Self::SetLog)
    }

    /// Whether its parameters may name several clusters.
    pub(super) const fn names_clusters(self) -> bool {
        matches!(self, Self::List | Self::Hosts)
    }

    /// Whether v1 says of a missing parameter what the reference's framework does.
    pub(super) const fn is_bound(self) -> bool {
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

/// What is asked, and in which generation. The routes of v3's clients speak as v2 does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct NamingRoute {
    pub(crate) dialect: Dialect,
    pub(crate) operation: NamingOperation,
    /// Whether it changes anything, by what its row needs.
    pub(crate) writes: bool,
}

impl NamingRoute {
    /// Whether its answer is made of what all nodes know: one that started lately hears that first.
    pub(super) const fn reads_services(self) -> bool {
        let is_of_server = matches!(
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
        !self.writes && !is_of_server
    }

    /// Whether only operators may ask it: what clients of old generations can do is left to all.
    pub(super) const fn is_for_operators(self) -> bool {
        self.operation.is_of_server() || (self.writes && self.dialect.is_v3())
    }

    /// Whether the name of a service must come with its group: these routes of v2 were taken from v1.
    pub(super) fn wants_grouped(self) -> bool {
        self.dialect == Dialect::V2
            && matches!(self.operation, NamingOperation::Beat | NamingOperation::Patch)
    }
}
