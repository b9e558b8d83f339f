//! The disk space that each member last reported. Older releases do not report it and are assumed
//! to have enough.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use crate::log::{Lack, Space};
use crate::types::NodeId;

/// The members that are short of space, with the exhausted resource.
#[derive(Debug, Default)]
pub(crate) struct Spaces {
    scarce: Mutex<BTreeMap<NodeId, (Space, Lack)>>,
}

impl Spaces {
    pub(crate) fn note(&self, id: NodeId, space: Space, lack: Lack) {
        let mut scarce = self.scarce.lock();
        if space == Space::Enough {
            scarce.remove(&id);
        } else {
            scarce.insert(id, (space, lack));
        }
    }

    /// Records that a member rejected entries without naming the exhausted resource.
    pub(crate) fn spent(&self, id: NodeId) {
        self.scarce.lock().entry(id).or_default().0 = Space::Spent;
    }

    pub(crate) fn of(&self, id: NodeId) -> Space {
        self.scarce.lock().get(&id).map_or(Space::Enough, |(space, _)| *space)
    }

    pub(crate) fn is_any_spent(&self) -> bool {
        self.scarce.lock().values().any(|(space, _)| *space == Space::Spent)
    }

    /// Returns the resource that the members without space lack. It is `Files` only if that applies
    /// to all of them.
    pub(crate) fn lack(&self) -> Lack {
        let scarce = self.scarce.lock();
        let mut spent = scarce.values().filter(|(space, _)| *space == Space::Spent);
        if spent.all(|(_, lack)| *lack == Lack::Files) { Lack::Files } else { Lack::Room }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_what_is_missing_if_nobody_lacks_room() {
        let spaces = Spaces::default();
        spaces.note(1, Space::Spent, Lack::Files);
        // Rejected entries do not overwrite the reported resource.
        spaces.spent(1);
        spaces.note(2, Space::Little, Lack::Room);
        assert_eq!(spaces.lack(), Lack::Files);
        spaces.spent(2);
        assert_eq!(spaces.lack(), Lack::Room);
        spaces.note(2, Space::Enough, Lack::Room);
        assert_eq!((spaces.lack(), spaces.of(2)), (Lack::Files, Space::Enough));
    }
}
