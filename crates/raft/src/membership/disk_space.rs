//! Tracks the disk space level that each member last reported. A member without a report is
//! assumed to have enough space.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use crate::log::{ExhaustedResource, SpaceLevel};
use crate::types::NodeId;

/// The members that are short of space, with the exhausted resource.
#[derive(Debug, Default)]
pub(crate) struct PeerDiskSpace {
    low: Mutex<BTreeMap<NodeId, (SpaceLevel, ExhaustedResource)>>,
}

impl PeerDiskSpace {
    pub(crate) fn record(
        &self,
        id: NodeId,
        space: SpaceLevel,
        exhausted_resource: ExhaustedResource,
    ) {
        let mut low = self.low.lock();
        if space == SpaceLevel::Enough {
            low.remove(&id);
        } else {
            low.insert(id, (space, exhausted_resource));
        }
    }

    /// Marks a member as out of space after it rejected entries. The rejection does not name the
    /// exhausted resource, so the last reported one is kept.
    pub(crate) fn mark_exhausted(&self, id: NodeId) {
        self.low.lock().entry(id).or_default().0 = SpaceLevel::Exhausted;
    }

    pub(crate) fn get(&self, id: NodeId) -> SpaceLevel {
        self.low.lock().get(&id).map_or(SpaceLevel::Enough, |(space, _)| *space)
    }

    pub(crate) fn is_any_exhausted(&self) -> bool {
        self.low.lock().values().any(|(space, _)| *space == SpaceLevel::Exhausted)
    }

    /// Returns the resource to report for the members that cannot write: `FileDescriptors` if all
    /// of them ran out of file descriptors, and otherwise `DiskSpace`.
    pub(crate) fn exhausted_resource(&self) -> ExhaustedResource {
        let low = self.low.lock();
        let mut exhausted = low.values().filter(|(space, _)| *space == SpaceLevel::Exhausted);
        if exhausted.all(|(_, exhausted_resource)| {
            *exhausted_resource == ExhaustedResource::FileDescriptors
        }) {
            ExhaustedResource::FileDescriptors
        } else {
            ExhaustedResource::DiskSpace
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_descriptors_are_reported_only_if_no_peer_lacks_disk_space() {
        let peer_space = PeerDiskSpace::default();
        peer_space.record(1, SpaceLevel::Exhausted, ExhaustedResource::FileDescriptors);
        // Marking a member as exhausted keeps the resource that it reported earlier.
        peer_space.mark_exhausted(1);
        peer_space.record(2, SpaceLevel::Low, ExhaustedResource::DiskSpace);
        assert_eq!(peer_space.exhausted_resource(), ExhaustedResource::FileDescriptors);
        peer_space.mark_exhausted(2);
        assert_eq!(peer_space.exhausted_resource(), ExhaustedResource::DiskSpace);
        peer_space.record(2, SpaceLevel::Enough, ExhaustedResource::DiskSpace);
        assert_eq!(
            (peer_space.exhausted_resource(), peer_space.get(2)),
            (ExhaustedResource::FileDescriptors, SpaceLevel::Enough)
        );
    }
}
