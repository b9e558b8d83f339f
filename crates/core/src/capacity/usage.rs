//! The amount of a resource that each namespace or user holds.

use std::cmp::Reverse;
use std::fmt;
use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The party to which the use of a resource is counted.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Tenant {
    /// A namespace, by its ID.
    Namespace(Arc<str>),
    /// A user, for what belongs to no namespace.
    User(Arc<str>),
    /// The cluster's own records, and callers that are not identified.
    Unassigned,
}

impl Tenant {
    /// Returns the tenant of a namespace. An empty ID means `public`.
    #[must_use]
    pub fn namespace(id: &str) -> Self {
        Self::Namespace(if id.is_empty() { "public" } else { id }.into())
    }

    /// Returns the tenant of a user. An empty name means an anonymous caller.
    #[must_use]
    pub fn user(name: &str) -> Self {
        if name.is_empty() { Self::Unassigned } else { Self::User(name.into()) }
    }
}

impl fmt::Display for Tenant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Namespace(id) => write!(f, "namespace {id:?}"),
            Self::User(name) => write!(f, "user {name:?}"),
            Self::Unassigned => f.write_str("usage without a namespace or user"),
        }
    }
}

/// The usage of a resource by tenant. A clone is O(1).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TenantUsage {
    total: u64,
    /// Has no entries of zero.
    by_tenant: OrdMap<Tenant, u64>,
}

impl TenantUsage {
    /// Returns the usage of all tenants together.
    #[must_use]
    pub const fn total(&self) -> u64 {
        self.total
    }

    /// Returns the usage of one tenant.
    #[must_use]
    pub fn of(&self, tenant: &Tenant) -> u64 {
        self.by_tenant.get(tenant).copied().unwrap_or_default()
    }

    /// Returns the tenants that use the resource, with their amounts.
    pub fn iter(&self) -> impl Iterator<Item = (&Tenant, u64)> {
        self.by_tenant.iter().map(|(tenant, amount)| (tenant, *amount))
    }

    /// Raises a tenant's usage.
    pub fn add(&mut self, tenant: &Tenant, amount: u64) {
        self.total += amount;
        if let Some(used) = self.by_tenant.get_mut(tenant) {
            *used += amount;
        } else if amount > 0 {
            self.by_tenant.insert(tenant.clone(), amount);
        }
    }

    /// Lowers a tenant's usage, at most to zero.
    pub fn subtract(&mut self, tenant: &Tenant, amount: u64) {
        let Some(used) = self.by_tenant.get_mut(tenant) else { return };
        self.total -= amount.min(*used);
        *used = used.saturating_sub(amount);
        if *used == 0 {
            self.by_tenant.remove(tenant);
        }
    }

    /// Returns up to `count` of the largest tenants, each with its percentage of the total.
    pub(super) fn largest(&self, count: usize) -> Vec<(Tenant, u64)> {
        let mut all: Vec<_> = self.iter().collect();
        all.sort_by_key(|(_, amount)| Reverse(*amount));
        let percent = |amount: u64| amount.saturating_mul(100) / self.total.max(1);
        all.into_iter().take(count).map(|(it, amount)| (it.clone(), percent(amount))).collect()
    }
}

impl FromIterator<(Tenant, u64)> for TenantUsage {
    fn from_iter<I: IntoIterator<Item = (Tenant, u64)>>(amounts: I) -> Self {
        let mut usage = Self::default();
        for (tenant, amount) in amounts {
            usage.add(&tenant, amount);
        }
        usage
    }
}

impl Serialize for TenantUsage {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.iter())
    }
}

impl<'de> Deserialize<'de> for TenantUsage {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Vec::<(Tenant, u64)>::deserialize(deserializer).map(Self::from_iter)
    }
}
