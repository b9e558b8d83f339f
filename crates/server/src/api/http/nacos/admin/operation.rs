//! The config administration operations and their API versions. Paths and permissions are in
//! [`table`](crate::api::http::routes).

use super::super::envelope::ApiVersion;

/// A config administration operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ConfigOperation {
    /// Gets a config with all its fields.
    Detail,
    /// Gets the content that the client should receive.
    Get,
    Publish,
    Remove,
    RemoveMany,
    /// Gets a config's metadata.
    Catalog,
    /// Updates a config's tags and description.
    UpdateMetadata,
    Search,
    Clone,
    Beta,
    StopBeta,
    HistoryList,
    HistoryRecord,
    /// Gets a history entry together with the version that followed it.
    HistoryDetail,
    HistoryPrevious,
    /// Lists the configs of a namespace.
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
    /// Sets a log level through `…/core/ops/log`. `SetLog` is the equivalent below `…/cs/ops`.
    SetCoreLog,
    /// Lists Nacos's ID generators, of which Quorate has none.
    Ids,
    Derby,
    Health,
    Import,
    Export,
    /// Exports configs in Nacos's newer archive format, which includes their metadata.
    ExportV2,
    /// Lists the listeners of a config.
    ListenersOfKey,
    /// Lists the configs that clients at an address listen to.
    ListenersOfIp,
    /// Queries the metrics of the clients at an address, on all nodes.
    ClientMetrics,
    /// Queries the metrics of the clients at an address, on this node only.
    LocalClientMetrics,
    /// Lists this node's gRPC connections.
    Loader,
    /// Reports the number of gRPC connections on each node.
    LoaderCluster,
    /// Redirects gRPC clients to other nodes until the given number of connections remains.
    Reload,
    /// Redirects one gRPC client to another node.
    ReloadClient,
    /// Rebalances gRPC clients away from nodes that have more connections than the average.
    ReloadSmart,
}

impl ConfigOperation {
    /// Returns whether the operation changes how the server runs, rather than a config or
    /// namespace.
    const fn affects_server(self) -> bool {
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

/// An operation and its API version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ConfigRoute {
    pub(crate) version: ApiVersion,
    pub(crate) operation: ConfigOperation,
    /// Whether the route changes anything, derived from its required permission.
    pub(crate) writes: bool,
}

impl ConfigRoute {
    /// Returns whether the route requires a local request or a permission even when access control
    /// is off. That applies to v3 writes and to operations that change the server's behavior. The
    /// other v1 and v2 operations stay open to every client.
    pub(super) const fn is_for_operators(self) -> bool {
        // Refreshing the local cache does nothing in Quorate, so it does not count as a write.
        let writes = self.writes && !matches!(self.operation, ConfigOperation::LocalCache);
        self.operation.affects_server() || (writes && self.version.is_v3())
    }
}
