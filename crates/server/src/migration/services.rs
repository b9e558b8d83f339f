//! Services that must be copied because no client recreates them: those with persistent instances or with
//! their own settings.

use std::collections::BTreeSet;

use futures_util::{StreamExt, TryStreamExt, stream};
use hyper::Method;

use super::item::Fingerprint;
use super::nacos_client::{
    Instance, NacosApiError, NacosClient, NacosCluster, NacosService, has_entries,
};
use super::{CONCURRENCY, checkers};
use crate::terminal::output::print_error;

/// The result of comparing a Nacos service with the one in Quorate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ServiceComparison {
    Same,
    Different,
    /// Quorate has no such service, or one without settings and persistent instances.
    Absent,
}

impl NacosService {
    /// Returns true unless the service exists only because of its ephemeral instances.
    pub(super) fn needs_copy(&self) -> bool {
        let was_created = self.instances.is_empty() && self.is_ephemeral == Some(false);
        was_created || self.persistent().next().is_some() || self.has_settings()
    }

    fn has_settings(&self) -> bool {
        self.threshold != 0.0
            || has_entries(&self.metadata)
            || self.clusters.iter().any(NacosCluster::has_settings)
    }

    pub(super) fn persistent(&self) -> impl Iterator<Item = &Instance> {
        self.instances.iter().filter(|it| !it.is_ephemeral)
    }

    /// Returns true if the service has a persistent instance with the same address and attributes.
    pub(super) fn contains(&self, instance: &Instance) -> bool {
        self.persistent().any(|other| {
            other.address() == instance.address()
                && Fingerprint::for_instance(other) == Fingerprint::for_instance(instance)
        })
    }
}

/// Reads all services of `namespaces` with their instances.
pub(super) async fn read_services(
    server: &NacosClient,
    namespaces: &BTreeSet<String>,
) -> Result<Vec<NacosService>, NacosApiError> {
    let mut names = Vec::new();
    for namespace in namespaces {
        names.extend(server.services(namespace).await?);
    }
    let reads = names.iter().map(|name| server.service(name));
    let services: Vec<_> = stream::iter(reads).buffered(CONCURRENCY).try_collect().await?;
    Ok(services.into_iter().flatten().collect())
}

/// Reads the services to copy or verify. Unlike [`read_services`], it also looks up whether a
/// service without instances is ephemeral, and adapts the health checkers.
pub(super) async fn read_source_services(
    nacos: &NacosClient,
    namespaces: &BTreeSet<String>,
) -> Result<Vec<NacosService>, NacosApiError> {
    let mut services = read_services(nacos, namespaces).await?;
    for service in &mut services {
        for cluster in &mut service.clusters {
            for warning in checkers::adapt(cluster) {
                let (service, cluster) = (&service.name, &cluster.name);
                print_error(&format!(
                    "warning: health check of {service}, cluster {cluster}: {warning}"
                ));
            }
        }
        if service.instances.is_empty() && service.is_ephemeral.is_none() {
            service.is_ephemeral = nacos.is_ephemeral_service(&service.name).await;
        }
    }
    Ok(services)
}

/// Checks whether `target` has all settings and persistent instances of `source`. Additional
/// instances in `target` are not a difference.
pub(super) fn compare(source: &NacosService, target: Option<&NacosService>) -> ServiceComparison {
    let Some(target) = target else { return ServiceComparison::Absent };
    let is_same = (source.threshold - target.threshold).abs() < 1e-6
        && (!has_entries(&source.metadata) || source.metadata == target.metadata)
        && source.clusters.iter().all(|it| !it.has_settings() || target.clusters.contains(it))
        && source.persistent().all(|it| target.contains(it));
    // Treat an empty service as absent, because an interrupted copy can leave one behind.
    let is_empty = target.persistent().next().is_none() && !target.has_settings();
    match (is_same, is_empty) {
        (true, _) => ServiceComparison::Same,
        (false, true) => ServiceComparison::Absent,
        (false, false) => ServiceComparison::Different,
    }
}

/// Creates or updates a service in Quorate and registers its persistent instances.
pub(super) async fn copy_service(
    quorate: &NacosClient,
    source: &NacosService,
    target: Option<&NacosService>,
) -> Result<(), NacosApiError> {
    let has_ephemeral = source.instances.iter().any(|it| it.is_ephemeral);
    let is_ephemeral = has_ephemeral || source.is_ephemeral == Some(true);
    if let Err(error) = quorate.put_service(source, target.is_some(), is_ephemeral).await {
        // Quorate may have just derived the service from the copied document of an MCP server.
        if target.is_some() || quorate.service(&source.name).await?.is_none() {
            return Err(error);
        }
        quorate.put_service(source, true, is_ephemeral).await?;
    }
    for instance in source.persistent() {
        if target.is_some_and(|target| target.contains(instance)) {
            continue;
        }
        // Update an existing instance instead of registering it again, because the values of an
        // earlier update would override the registration.
        let mut existing = target.into_iter().flat_map(NacosService::persistent);
        let exists = existing.any(|other| other.address() == instance.address());
        let method = if exists { Method::PUT } else { Method::POST };
        quorate.send_instance(method, &source.name, instance).await?;
    }
    for cluster in source.clusters.iter().filter(|it| it.has_settings()) {
        quorate.set_cluster(&source.name, cluster).await?;
    }
    Ok(())
}
