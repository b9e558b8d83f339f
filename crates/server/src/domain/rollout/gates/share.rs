//! A fraction of an application's clients.

/// Some clients, and the number of them that are in trouble.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct ClientShare {
    pub(super) affected: usize,
    pub(super) of: usize,
}

impl ClientShare {
    pub(super) const fn count(&mut self, affected: usize, of: usize) {
        self.affected += affected;
        self.of += of;
    }

    pub(super) const fn exceeds(self, percent: usize) -> bool {
        100 * self.affected > percent * self.of
    }

    pub(super) const fn is_half(self) -> bool {
        self.affected > 0 && 2 * self.affected >= self.of
    }

    /// Returns whether the share is at least half as large as `other`.
    pub(super) const fn is_comparable_to(self, other: Self) -> bool {
        self.affected > 0 && 2 * self.affected * other.of >= other.affected * self.of
    }
}
