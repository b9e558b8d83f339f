//! Recognizes the services whose instances all serve, without copying the instances. Most services
//! are in that state, so a scan takes a snapshot of only the others.

use quorate_core::naming::ServiceKey;
use quorate_core::store::State;
use quorate_raft::node::Node;

use crate::domain::service_records;

/// The state of one scan over many services.
pub(crate) struct ServingScan<'a> {
    node: &'a Node,
    state: State,
    /// A registration of an unreachable node can be hidden by another client's tombstone.
    has_orphans: bool,
}

impl<'a> ServingScan<'a> {
    pub(crate) fn new(node: &'a Node) -> Self {
        let has_orphans = node.naming().counts().orphaned > 0;
        Self { node, state: node.store().snapshot(), has_orphans }
    }

    /// Returns the number of a service's instances if it has some, and all of them serve. `None`
    /// means that only [`service_records::snapshot`] can tell.
    pub(crate) fn all_serving(&self, key: &ServiceKey) -> Option<usize> {
        if self.has_orphans
            || service_records::has_instances(&self.state, key)
            || service_records::has_overrides(&self.state, key)
        {
            return None;
        }
        let publishers = self.node.naming().publishers(key);
        let instances = publishers.iter().flat_map(|(_, instances)| instances.iter());
        let addresses =
            instances.map(|it| it.is_serving().then(|| (it.port, &it.ip, it.cluster())));
        let mut addresses: Vec<_> = addresses.collect::<Option<_>>()?;
        // Several clients can register one address.
        addresses.sort_unstable();
        addresses.dedup();
        Some(addresses.len()).filter(|count| *count > 0)
    }
}
