//! The cluster areas that a permission can name.

/// A permission scope for cluster-wide resources.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Area {
    /// Users, roles and tokens. Limited to administrators.
    Access,
    Audit,
    Backup,
    Clients,
    /// Outbound endpoints and webhooks.
    Integrations,
    Members,
    Metrics,
    Namespaces,
    Operations,
    State,
}

impl Area {
    pub(crate) const ALL: [Self; 10] = [
        Self::Access,
        Self::Audit,
        Self::Backup,
        Self::Clients,
        Self::Integrations,
        Self::Members,
        Self::Metrics,
        Self::Namespaces,
        Self::Operations,
        Self::State,
    ];

    /// Returns the name that follows `cluster/` in a permission.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Access => "access",
            Self::Audit => "audit",
            Self::Backup => "backup",
            Self::Clients => "clients",
            Self::Integrations => "integrations",
            Self::Members => "members",
            Self::Metrics => "metrics",
            Self::Namespaces => "namespaces",
            Self::Operations => "operations",
            Self::State => "state",
        }
    }

    /// Returns the areas that a resource names. Nacos's resource names are also accepted.
    pub(super) fn named(resource: &str) -> &'static [Self] {
        match resource {
            // `cluster/access` is omitted: the ability to grant permissions equals administrator
            // access.
            "cluster/audit" => &[Self::Audit],
            "cluster/backup" => &[Self::Backup],
            "cluster/clients" => &[Self::Clients],
            "cluster/integrations" => &[Self::Integrations],
            "cluster/members" => &[Self::Members],
            "cluster/metrics" => &[Self::Metrics],
            "cluster/namespaces" => &[Self::Namespaces],
            "cluster/operations" | "nacos/admin" => &[Self::Operations],
            "cluster/state" => &[Self::State],
            "/v1/core/cluster" | "/v2/core/cluster" | "/v3/admin/core/cluster" => &[Self::Members],
            _ => &[],
        }
    }
}
