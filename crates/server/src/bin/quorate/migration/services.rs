//! Services that must be copied because no client recreates them: those with persistent instances or with
//! their own settings.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use hyper::Method;
use serde_json::Value;

use super::nacos_client::{
    Instance, NacosApiError, NacosClient, NacosCluster, NacosService, has_entries,
};
use super::{CONCURRENCY, checkers};

/// The pause between reads that check whether an instance write is visible. Nacos takes about 500
/// ms to show such a write.
pub(super) const READ_BACK_PAUSE: Duration = Duration::from_millis(100);
pub(super) const MAX_READ_BACKS: usize = 30;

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

    pub(super) fn has_settings(&self) -> bool {
        self.threshold != 0.0
            || self.selector.is_some()
            || has_entries(&self.metadata)
            || self.clusters.iter().any(NacosCluster::has_settings)
    }

    pub(super) fn persistent(&self) -> impl Iterator<Item = &Instance> {
        self.instances.iter().filter(|it| !it.is_ephemeral)
    }

    fn cluster(&self, name: &str) -> Option<&NacosCluster> {
        self.clusters.iter().find(|it| it.name == name)
    }

    /// Returns the persistent instance that has the address of `instance`.
    fn counterpart(&self, instance: &Instance) -> Option<&Instance> {
        let address = instance.address();
        self.persistent().find(|it| it.address() == address)
    }

    /// Returns true if the service has an equal persistent instance with the same health check.
    pub(super) fn contains(&self, instance: &Instance) -> bool {
        self.counterpart(instance).is_some_and(|other| {
            other.attributes() == instance.attributes()
                && checkers::comparable(&other.cluster) == checkers::comparable(&instance.cluster)
                && checkers::fixed_health(other) == checkers::fixed_health(instance)
        })
    }

    /// Returns a warning for each setting that will not have the same effect in Quorate.
    fn warnings(&self) -> Vec<String> {
        let name = &self.name;
        let mut warnings = Vec::new();
        for cluster in &self.clusters {
            let lines = checkers::adapt(&mut cluster.clone()).into_iter();
            let cluster = &cluster.name;
            warnings
                .extend(lines.map(|it| format!("health check of {name}, cluster {cluster}: {it}")));
        }
        warnings.extend(self.selector.iter().map(|selector| {
            format!(
                "service {name}: Quorate stores the label selector {selector:?}, but returns all \
                 instances to every consumer"
            )
        }));
        warnings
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
/// service without instances is ephemeral, and warns about settings that change their effect.
pub(super) async fn read_source_services(
    nacos: &NacosClient,
    namespaces: &BTreeSet<String>,
    warnings: &mut Vec<String>,
) -> Result<Vec<NacosService>, NacosApiError> {
    let mut services = read_services(nacos, namespaces).await?;
    for service in &mut services {
        warnings.extend(service.warnings());
        if service.instances.is_empty() && service.is_ephemeral.is_none() {
            service.is_ephemeral = nacos.is_ephemeral_service(&service.name).await;
        }
    }
    Ok(services)
}

fn is_same_metadata(one: &Value, other: &Value) -> bool {
    one == other || !(has_entries(one) || has_entries(other))
}

/// Returns true if `target` has the settings of `cluster`. An absent cluster has the defaults.
fn has_cluster(target: Option<&NacosService>, cluster: &NacosCluster) -> bool {
    target.and_then(|it| it.cluster(&cluster.name)).map_or(!cluster.has_settings(), |other| {
        checkers::comparable(other) == checkers::comparable(cluster)
            && is_same_metadata(&other.metadata, &cluster.metadata)
    })
}

/// Checks whether `target` has the settings and all persistent instances of `source`. Additional
/// instances in `target` are not a difference.
pub(super) fn compare(source: &NacosService, target: Option<&NacosService>) -> ServiceComparison {
    let Some(target) = target else { return ServiceComparison::Absent };
    let is_same = (source.threshold - target.threshold).abs() < 1e-6
        && is_same_metadata(&source.metadata, &target.metadata)
        && source.selector == target.selector
        && source.clusters.iter().all(|it| has_cluster(Some(target), it))
        && source.persistent().all(|it| target.contains(it));
    // Treat an empty service as absent, because an interrupted copy can leave one behind.
    let is_empty = target.persistent().next().is_none() && !target.has_settings();
    match (is_same, is_empty) {
        (true, _) => ServiceComparison::Same,
        (false, true) => ServiceComparison::Absent,
        (false, false) => ServiceComparison::Different,
    }
}

/// Creates or updates a service and registers its persistent instances. The health checks come
/// first, so that no instance fails a check that does not apply to it.
pub(super) async fn copy_service(
    server: &NacosClient,
    source: &NacosService,
    target: Option<&NacosService>,
) -> Result<(), NacosApiError> {
    put_service(server, source, target.is_some()).await?;
    for cluster in source.clusters.iter().filter(|it| !has_cluster(target, it)) {
        server.set_cluster(&source.name, &checkers::adapted(cluster)).await?;
    }
    for instance in source.persistent() {
        put_instance(server, instance, source, target).await?;
        put_health(server, instance, target).await?;
    }
    Ok(())
}

/// Writes one persistent instance of `source` with its health check. A new service gets the
/// settings of `source`.
pub(super) async fn sync_instance(
    server: &NacosClient,
    instance: &Instance,
    source: &NacosService,
) -> Result<(), NacosApiError> {
    let target = server.service(&source.name).await?;
    let target = target.as_ref();
    let cluster = &instance.cluster;
    let is_new = target.is_none_or(|it| it.instances.is_empty() && !it.has_settings());
    if is_new && source.has_settings() {
        put_service(server, source, target.is_some()).await?;
    }
    let replaces_cluster = match target.and_then(|it| it.counterpart(instance)) {
        Some(old) => checkers::comparable(&old.cluster) != checkers::comparable(cluster),
        // A new instance does not overwrite the settings of the cluster that it joins.
        None => {
            let old = target.and_then(|it| it.cluster(&cluster.name));
            cluster.has_settings() && !old.is_some_and(NacosCluster::has_settings)
        }
    };
    if replaces_cluster {
        server.set_cluster(&source.name, &checkers::adapted(cluster)).await?;
        // The checker `NONE` freezes the last result of the old check for the whole cluster.
        for member in source.persistent().filter(|it| it.cluster.name == cluster.name) {
            put_health(server, member, target).await?;
        }
    } else {
        put_health(server, instance, target).await?;
    }
    put_instance(server, instance, source, target).await
}

async fn put_service(
    server: &NacosClient,
    source: &NacosService,
    exists: bool,
) -> Result<(), NacosApiError> {
    let has_ephemeral = source.instances.iter().any(|it| it.is_ephemeral);
    let is_ephemeral = has_ephemeral || source.is_ephemeral == Some(true);
    let result = server.put_service(source, exists, is_ephemeral).await;
    // Another instance or the copied document of an MCP server may have just created the service.
    if result.is_err() && !exists && server.service(&source.name).await?.is_some() {
        return server.put_service(source, true, is_ephemeral).await;
    }
    result
}

/// Registers an instance. An update is the last resort, because it is stored as an operator's
/// override, which hides the values that the application registers later.
async fn put_instance(
    server: &NacosClient,
    instance: &Instance,
    source: &NacosService,
    target: Option<&NacosService>,
) -> Result<(), NacosApiError> {
    let Some(old) = target.and_then(|it| it.counterpart(instance)) else {
        return server.send_instance(Method::POST, &source.name, instance).await;
    };
    if old.attributes() == instance.attributes() {
        return Ok(());
    }
    let is_healthy = checkers::fixed_health(instance).unwrap_or(old.is_healthy);
    let new = Instance { is_healthy, ..instance.clone() };
    server.send_instance(Method::POST, &source.name, &new).await?;
    for _ in 0..MAX_READ_BACKS {
        let service = server.service(&source.name).await?;
        let shown = service.as_ref().and_then(|it| it.counterpart(&new));
        if shown.is_none_or(|shown| !keeps_old_value(old, &new, shown)) {
            return Ok(());
        }
        tokio::time::sleep(READ_BACK_PAUSE).await;
    }
    // The instance already has an override. No API tells it apart from the registration.
    server.send_instance(Method::PUT, &source.name, &new).await
}

/// Returns true if `shown` still has a value of `old` that `new` changes.
fn keeps_old_value(old: &Instance, new: &Instance, shown: &Instance) -> bool {
    fn is_kept<T: PartialEq>([old, new, shown]: &[T; 3]) -> bool {
        old != new && old == shown
    }
    let versions = [old, new, shown];
    let mut keys = old.metadata.keys().chain(new.metadata.keys());
    is_kept(&versions.map(|it| it.weight))
        || is_kept(&versions.map(|it| it.is_enabled))
        || keys.any(|key| is_kept(&versions.map(|it| it.metadata.get(key))))
}

/// Copies the health of an unchecked instance that `target` already has.
async fn put_health(
    server: &NacosClient,
    instance: &Instance,
    target: Option<&NacosService>,
) -> Result<(), NacosApiError> {
    if let Some(target) = target
        && let Some(old) = target.counterpart(instance)
        && let Some(is_healthy) = checkers::fixed_health(instance)
        && checkers::fixed_health(old) != Some(is_healthy)
    {
        // Register the instance again, because Nacos's health route mistakes it for an ephemeral one.
        let instance = Instance { is_healthy, ..old.clone() };
        server.send_instance(Method::POST, &target.name, &instance).await?;
    }
    Ok(())
}
