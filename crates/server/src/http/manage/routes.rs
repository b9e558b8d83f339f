//! What can be asked of the administration, and in which generation. Paths and needs are in
//! [`table`](super::super::table).

use super::super::envelope::Dialect;

/// What can be asked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ConfigOperation {
    /// One configuration with all its fields.
    Detail,
    /// Its content, as a client gets it.
    Get,
    Publish,
    Remove,
    RemoveMany,
    /// Its descriptive fields.
    Catalog,
    /// Other tags and another description.
    Describe,
    Search,
    Clone,
    Beta,
    StopBeta,
    HistoryList,
    HistoryRecord,
    /// A record beside what it became.
    HistoryDetail,
    HistoryPrevious,
    /// The configurations of a namespace.
    HistoryConfigs,
    NamespaceList,
    NamespaceGet,
    NamespaceExists,
    NamespaceCreate,
    NamespaceEdit,
    NamespaceRemove,
    Capacity,
    SetCapacity,
    LocalCache,
    SetLog,
    /// The same by the names of another module.
    SetCoreLog,
    /// Who makes ids of its own.
    Ids,
    Derby,
    Health,
    Import,
    Export,
    /// With all descriptive fields.
    ExportV2,
    /// Who listens to a configuration.
    ListenersOfKey,
    /// What clients of an address listen to.
    ListenersOfIp,
    /// What clients of an address say of themselves.
    ClientMetrics,
    /// The same of this node's clients.
    ClientMetricsHere,
    /// This node's gRPC connections.
    Loader,
    /// How many connections each node has.
    LoaderCluster,
    /// Sends clients of this node elsewhere until so many are left.
    Reload,
    /// Sends one client elsewhere.
    ReloadClient,
    /// Sends clients away from nodes that have more than their share.
    ReloadSmart,
}

impl ConfigOperation {
    /// Whether it changes how the server itself behaves.
    const fn is_of_server(self) -> bool {
        matches!(
            self,
            Self::SetCapacity
                | Self::SetLog
                | Self::SetCoreLog
                | Self::Reload
                | Self::ReloadClient
                | Self::ReloadSmart
        )
    }
}

/// What is asked, and in which generation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ConfigRoute {
    pub(crate) dialect: Dialect,
    pub(crate) operation: ConfigOperation,
    /// Whether it changes anything, by what its row needs.
    pub(crate) writes: bool,
}

impl ConfigRoute {
    /// Whether only operators may ask it: what amounts to what clients of old generations can do
    /// is left to all.
    pub(super) const fn is_for_operators(self) -> bool {
        // Nothing comes of writing out a cache that is not there.
        let writes = self.writes && !matches!(self.operation, ConfigOperation::LocalCache);
        self.operation.is_of_server() || (writes && self.dialect.is_v3())
    }
}
