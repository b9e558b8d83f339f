//! The two clusters of a migration.

use std::fmt;
use std::ops::{Index, IndexMut};

use serde::{Deserialize, Serialize};

use super::nacos_client::{NACOS, QUORATE};

/// One of the two clusters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Side {
    Nacos,
    Quorate,
}

impl Side {
    pub(super) const BOTH: [Self; 2] = [Self::Nacos, Self::Quorate];

    pub(super) const fn other(self) -> Self {
        match self {
            Self::Nacos => Self::Quorate,
            Self::Quorate => Self::Nacos,
        }
    }
}

impl fmt::Display for Side {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Nacos => NACOS,
            Self::Quorate => QUORATE,
        })
    }
}

/// One value for each cluster.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct PerSide<T> {
    pub(super) nacos: T,
    pub(super) quorate: T,
}

impl<T> PerSide<T> {
    pub(super) fn both(value: T) -> Self
    where
        T: Clone,
    {
        Self { nacos: value.clone(), quorate: value }
    }

    pub(super) fn map<'a, U>(&'a self, mut convert: impl FnMut(&'a T) -> U) -> PerSide<U> {
        PerSide { nacos: convert(&self.nacos), quorate: convert(&self.quorate) }
    }

    /// Calls `read` for Nacos and then for Quorate.
    pub(super) async fn try_map<'a, U, E, F: Future<Output = Result<U, E>>>(
        &'a self,
        read: impl Fn(&'a T) -> F,
    ) -> Result<PerSide<U>, E> {
        Ok(PerSide { nacos: read(&self.nacos).await?, quorate: read(&self.quorate).await? })
    }
}

impl<T> Index<Side> for PerSide<T> {
    type Output = T;

    fn index(&self, side: Side) -> &T {
        match side {
            Side::Nacos => &self.nacos,
            Side::Quorate => &self.quorate,
        }
    }
}

impl<T> IndexMut<Side> for PerSide<T> {
    fn index_mut(&mut self, side: Side) -> &mut T {
        match side {
            Side::Nacos => &mut self.nacos,
            Side::Quorate => &mut self.quorate,
        }
    }
}
