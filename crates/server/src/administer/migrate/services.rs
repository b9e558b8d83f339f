//! Services that are not there by themselves: those with persistent instances, and what operators said of others.

use hyper::Method;

use crate::administer::nacos::{Instance, Nacos, NacosCluster, NacosService, is_filled};

/// A service beside the one of the same name here. `Absent`: there is none, or an empty one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ServiceComparison {
    Same,
    Different,
    Absent,
}

impl NacosService {
    /// Whether a person has made it or said something of it. Others come and go with their instances.
    pub(super) fn is_made(&self) -> bool {
        let is_empty = self.instances.is_empty() && self.is_ephemeral != Some(true);
        is_empty || self.persistent().next().is_some() || self.is_special()
    }

    fn is_special(&self) -> bool {
        self.threshold > 0.0
            || is_filled(&self.metadata)
            || self.clusters.iter().any(NacosCluster::is_special)
    }

    pub(super) fn persistent(&self) -> impl Iterator<Item = &Instance> {
        self.instances.iter().filter(|it| !it.is_ephemeral)
    }
}

/// Whether the same is said of two instances. Their health is found out by each cluster.
fn is_alike(one: &Instance, other: &Instance) -> bool {
    one.place() == other.place()
        && one.is_enabled == other.is_enabled
        && (one.weight - other.weight).abs() < 1e-6
        && one.metadata == other.metadata
}

/// Whether all that is wanted is there: what is here besides does not count.
pub(super) fn compare(wanted: &NacosService, there: Option<&NacosService>) -> ServiceComparison {
    let Some(there) = there else { return ServiceComparison::Absent };
    let has_instance = |it: &Instance| there.persistent().any(|other| is_alike(it, other));
    let has_cluster = |it: &NacosCluster| {
        let known = there.clusters.iter().find(|other| other.name == it.name);
        !it.is_special() || known.is_some_and(|other| other == it)
    };
    let is_same = (wanted.threshold - there.threshold).abs() < 1e-6
        && (!is_filled(&wanted.metadata) || wanted.metadata == there.metadata)
        && wanted.clusters.iter().all(has_cluster)
        && wanted.persistent().all(has_instance);
    // A copy that was broken off has made it, and nothing else.
    let is_begun = there.persistent().next().is_none() && !there.is_special();
    match (is_same, is_begun) {
        (true, _) => ServiceComparison::Same,
        (false, true) => ServiceComparison::Absent,
        (false, false) => ServiceComparison::Different,
    }
}

/// Makes a service here, or says of it what is said there, and registers its persistent instances.
pub(super) async fn copy_service(
    here: &Nacos,
    wanted: &NacosService,
    there: Option<&NacosService>,
) -> Result<(), String> {
    let has_ephemeral = wanted.instances.iter().any(|it| it.is_ephemeral);
    let is_ephemeral = has_ephemeral || wanted.is_ephemeral == Some(true);
    here.make_service(wanted, there.is_some(), is_ephemeral).await?;
    let is_new = |it: &&Instance| {
        there.is_none_or(|there| !there.persistent().any(|other| is_alike(it, other)))
    };
    for instance in wanted.persistent().filter(is_new) {
        here.register(Method::POST, &wanted.name, instance).await?;
    }
    for cluster in wanted.clusters.iter().filter(|it| it.is_special()) {
        here.set_cluster(&wanted.name, cluster).await?;
    }
    Ok(())
}
