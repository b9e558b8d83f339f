//! Selects the instances of a service that a query returns.

use std::borrow::Cow;

use super::instance::Instance;

/// The filter of an instance query.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct InstanceFilter {
    /// The comma-separated names of the clusters to select. Spaces around a name are not trimmed. A
    /// blank string selects all clusters.
    pub clusters: Box<str>,
    /// Whether to return only healthy instances.
    pub healthy_only: bool,
}

/// The result of an instance query.
#[derive(Debug, Clone, PartialEq)]
pub struct FilteredInstances<'a> {
    /// The enabled instances of the requested clusters, in input order.
    pub instances: Vec<Cow<'a, Instance>>,
    /// Whether the share of healthy instances is at or below the service's protect threshold. All
    /// instances are then reported as healthy, so that the few healthy ones are not overloaded.
    pub is_protected: bool,
}

impl InstanceFilter {
    fn matches_cluster(&self, cluster: &str) -> bool {
        self.clusters.trim().is_empty()
            || self.clusters.split(',').any(|requested| requested == cluster)
    }

    /// Filters `all`. `threshold` is the service's protect threshold, or `None` if the service has
    /// no metadata, which disables protection.
    #[must_use]
    pub fn apply<'a>(&self, all: &'a [Instance], threshold: Option<f64>) -> FilteredInstances<'a> {
        let requested = all.iter().filter(|it| it.enabled && self.matches_cluster(it.cluster()));
        let healthy = requested.clone().filter(|it| it.healthy).count();
        let selected: Vec<_> = requested.filter(|it| it.healthy || !self.healthy_only).collect();
        // As in Nacos, the share of healthy instances is computed after filtering, so it is 1 when
        // `healthy_only` is set.
        let is_protected = threshold.is_some_and(|threshold| {
            #[expect(clippy::cast_precision_loss, reason = "far fewer instances than 2^52")]
            let healthy_ratio = healthy as f64 / selected.len() as f64;
            !selected.is_empty() && healthy_ratio <= threshold.max(0.0)
        });
        let to_result = |it: &'a Instance| {
            if is_protected && !it.healthy {
                Cow::Owned(Instance { healthy: true, ..it.clone() })
            } else {
                Cow::Borrowed(it)
            }
        };
        FilteredInstances { instances: selected.into_iter().map(to_result).collect(), is_protected }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn instance(port: u16, cluster: &str, healthy: bool) -> Instance {
        Instance {
            ip: "1.1.1.1".into(),
            port,
            cluster: Some(cluster.into()),
            weight: 1.0,
            enabled: port != 9,
            healthy,
            metadata: Default::default(),
            id: Default::default(),
        }
    }

    #[test]
    fn filter_applies_clusters_health_and_protect_threshold() {
        let all = [
            instance(1, "a", true),
            instance(2, "a", false),
            instance(3, "b", false),
            instance(9, "a", true),
        ];
        for (clusters, healthy_only, threshold, want) in [
            ("", false, None, "1+ 2- 3-"),
            ("a", false, None, "1+ 2-"),
            ("a,b", false, None, "1+ 2- 3-"),
            ("a, b", false, None, "1+ 2-"),
            ("", true, None, "1+"),
            ("", false, Some(0.0), "1+ 2- 3-"),
            ("b", false, Some(0.0), "3+ protected"),
            ("", false, Some(0.5), "1+ 2+ 3+ protected"),
            ("", true, Some(0.5), "1+"),
            ("", true, Some(1.0), "1+ protected"),
            ("c", false, Some(1.0), ""),
        ] {
            let filter = InstanceFilter { clusters: clusters.into(), healthy_only };
            let listing = filter.apply(&all, threshold);
            let one = |it: &Cow<'_, Instance>| {
                format!("{}{}", it.port, if it.healthy { '+' } else { '-' })
            };
            let mut got: Vec<_> = listing.instances.iter().map(one).collect();
            if listing.is_protected {
                got.push("protected".to_owned());
            }
            assert_eq!(got.join(" "), want, "{clusters} {healthy_only} {threshold:?}");
        }
    }
}
