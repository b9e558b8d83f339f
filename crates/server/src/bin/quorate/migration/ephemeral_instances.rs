//! Mirrors the ephemeral instances of one cluster in the other, so that consumers and providers can move
//! independently.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::{StreamExt, stream};
use hyper::Method;
use parking_lot::Mutex;
use quorate::api::params::naming::{METADATA_OVER_GRPC, METADATA_OVER_HTTP};
use serde_json::Value;
use tokio::time::Instant;

use super::CONCURRENCY;
use super::log::{self, SyncEvent};
use super::nacos_client::{Address, Instance, NacosApiError, NacosClient, NacosService};
use super::services::{copy_service, read_services};
use super::source_and_target::Side;
use crate::client::resource_name::ResourceName;

/// The metadata key that marks a mirrored instance. Its value names the source cluster.
const MIRROR_KEY: &str = "migration.from";
/// Replaces [`MIRROR_KEY`] where that would exceed Nacos's limit for metadata.
const SHORT_MIRROR_KEY: &str = "_q";

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);
/// Instance metadata that sets how long a mirrored instance may go without a heartbeat before it is
/// unhealthy, and before it is deleted. The values are milliseconds.
const TIMEOUTS: [(&str, &str); 2] =
    [("preserved.heart.beat.timeout", "20000"), ("preserved.ip.delete.timeout", "40000")];
/// The time that providers get to register again after an outage of their cluster. The Java SDK
/// retries its connection within 5 s, and registers within another 3 s.
const REREGISTRATION_GRACE: Duration = Duration::from_secs(30);

/// A service and an address in it.
type InstanceKey = (ResourceName, Address);
type Instances = BTreeMap<InstanceKey, Instance>;

impl Instance {
    /// Returns true for an ephemeral instance that an application registered, rather than `follow`.
    pub(super) fn is_native(&self) -> bool {
        let is_mirror = self.metadata.contains_key(MIRROR_KEY)
            || self.metadata.get(SHORT_MIRROR_KEY).is_some_and(|value| value == "");
        self.is_ephemeral && !is_mirror
    }

    /// Returns the length of the metadata as Nacos counts it.
    fn metadata_length(&self) -> usize {
        let entries = self.metadata.iter();
        let texts = entries.flat_map(|(key, it)| [key.as_str(), it.as_str().unwrap_or_default()]);
        texts.flat_map(str::encode_utf16).count()
    }

    /// Returns the mirror of an instance of `source`.
    fn mirror(&self, source: Side) -> Self {
        let marked = |entries: &[(&str, &str)]| {
            let mut mirror = self.clone();
            // The heartbeats of a mirror do not follow the application's schedule.
            mirror.metadata.retain(|key, _| {
                key != "preserved.heart.beat.interval" && TIMEOUTS.iter().all(|(it, _)| it != key)
            });
            let entries = entries.iter().map(|&(key, value)| (key.to_owned(), Value::from(value)));
            mirror.metadata.extend(entries);
            mirror
        };
        let [unhealthy, deleted] = TIMEOUTS;
        if source == Side::Nacos {
            return marked(&[(MIRROR_KEY, "nacos"), unhealthy, deleted]);
        }
        let marker = (MIRROR_KEY, "quorate");
        let complete = [marker, unhealthy, deleted];
        let choices: [&[(&str, &str)]; 3] = [&complete, &[marker], &[(SHORT_MIRROR_KEY, "")]];
        let fitting =
            choices.into_iter().map(marked).find(|it| it.metadata_length() <= METADATA_OVER_HTTP);
        // If nothing fits, try anyway, because not every Nacos has the limit.
        fitting.unwrap_or_else(|| marked(&complete))
    }
}

/// Returns warnings about the instances of a service in `side` that cannot be mirrored, or that may
/// lose an operator's change when they move.
pub(super) fn warnings(service: &NacosService, side: Side) -> BTreeSet<String> {
    let name = &service.name;
    let mut warnings = BTreeSet::new();
    for instance in service.instances.iter().filter(|it| it.is_native()) {
        if instance.mirror(Side::Quorate).metadata_length() > METADATA_OVER_HTTP {
            warnings.insert(format!(
                "service {name} cannot be mirrored from Quorate to Nacos: with the marker, its \
                 instance metadata exceeds Nacos's default limit of {METADATA_OVER_HTTP} \
                 characters; move its consumers before its providers"
            ));
        }
        if side == Side::Quorate {
            continue;
        }
        if instance.metadata_length() > METADATA_OVER_GRPC {
            warnings.insert(format!(
                "service {name} cannot be mirrored to Quorate unless you raise max_metadata: its \
                 instance metadata exceeds {METADATA_OVER_GRPC} characters"
            ));
        }
        let Instance { ip, port, weight, is_enabled, .. } = instance;
        if !is_enabled || (weight - 1.0).abs() > f64::EPSILON {
            warnings.insert(format!(
                "instance {ip}:{port} of {name} has weight={weight} and enabled={is_enabled}; if an \
                 operator set that in Nacos, set it again in Quorate"
            ));
        }
    }
    warnings
}

/// The instances of one cluster.
#[derive(Default)]
pub(super) struct ClusterInstances {
    /// Ephemeral instances that applications registered in this cluster.
    native: Instances,
    /// Ephemeral instances that are mirrored from the other cluster.
    mirrored: BTreeSet<InstanceKey>,
    pub(super) persistent: Instances,
    services: BTreeMap<ResourceName, NacosService>,
}

impl ClusterInstances {
    pub(super) async fn read(
        server: &NacosClient,
        namespaces: &BTreeSet<String>,
    ) -> Result<Self, NacosApiError> {
        let mut all = Self::default();
        for service in read_services(server, namespaces).await? {
            for instance in service.instances.iter().cloned() {
                let key = (service.name.clone(), instance.address());
                if !instance.is_ephemeral {
                    all.persistent.insert(key, instance);
                } else if instance.is_native() {
                    all.native.insert(key, instance);
                } else {
                    all.mirrored.insert(key);
                }
            }
            all.services.insert(service.name.clone(), service);
        }
        Ok(all)
    }
}

/// The instances of one cluster that this process has registered in the other.
pub(super) struct Mirror {
    source: Side,
    registered: Mutex<Instances>,
    /// Whether the source has failed since the last update.
    had_outage: AtomicBool,
    /// The instances that an outage removed from the source, with the time when their mirror ends.
    awaited: Mutex<BTreeMap<InstanceKey, Instant>>,
}

impl Mirror {
    pub(super) fn new(source: Side) -> Self {
        let (registered, had_outage, awaited) = Default::default();
        Self { source, registered, had_outage, awaited }
    }

    /// Records that the source may have restarted and lost its ephemeral instances.
    pub(super) fn note_outage(&self) {
        self.had_outage.store(true, Ordering::Relaxed);
    }

    /// Returns the mirrors that the target should have.
    fn expected(
        &self,
        source: &ClusterInstances,
        target: &ClusterInstances,
        now: Instant,
    ) -> Instances {
        let registered = self.registered.lock();
        let mut awaited = self.awaited.lock();
        if self.had_outage.swap(false, Ordering::Relaxed) {
            for key in registered.keys() {
                // Repeated failures must not keep a dead provider listed.
                awaited.entry(key.clone()).or_insert(now + REREGISTRATION_GRACE);
            }
        }
        awaited.retain(|key, until| now < *until && !source.native.contains_key(key));
        let kept =
            awaited.keys().filter_map(|key| Some((key.clone(), registered.get(key)?.clone())));
        let live = source.native.iter().filter(|(_, it)| it.is_healthy && it.is_enabled);
        let live = live.map(|(key, instance)| (key.clone(), instance.mirror(self.source)));
        live.chain(kept).filter(|(key, _)| !target.native.contains_key(key)).collect()
    }

    /// Keeps the mirrored instances alive, also while their source cluster is unreachable.
    pub(super) async fn send_heartbeats(&self, target: &NacosClient) -> Infallible {
        let mut is_failing = false;
        loop {
            tokio::time::sleep(HEARTBEAT_INTERVAL).await;
            let registered = self.registered.lock().clone();
            let beats = registered.iter().map(|((name, _), instance)| target.beat(name, instance));
            let results: Vec<_> = stream::iter(beats).buffer_unordered(CONCURRENCY).collect().await;
            // Report an error only if every heartbeat failed. A single instance that expired is
            // registered again by the next pass.
            let error = results.iter().find_map(|result| result.as_ref().err());
            let error = error.filter(|_| results.iter().all(Result::is_err));
            if let Some(error) = error.filter(|_| !is_failing) {
                let event = SyncEvent::error("cannot send heartbeats for mirrored instances");
                log::print(&event.with("error", error));
            }
            is_failing = error.is_some();
        }
    }

    /// Registers and deregisters instances on `server` so that it mirrors `source`. Returns an error
    /// for each service that failed.
    pub(super) async fn update(
        &self,
        source: &ClusterInstances,
        target: &ClusterInstances,
        server: &NacosClient,
    ) -> BTreeMap<ResourceName, NacosApiError> {
        let expected = self.expected(source, target, Instant::now());
        let registered = self.registered.lock().clone();
        let is_outdated = |(key, instance): &(&InstanceKey, &Instance)| {
            registered.get(*key) != Some(*instance) || !target.mirrored.contains(*key)
        };
        let additions = expected.iter().filter(is_outdated).map(|(key, instance)| async move {
            let sent = server.send_instance(Method::POST, &key.0, instance).await;
            sent.map_err(|error| (key.0.clone(), error))?;
            self.registered.lock().insert(key.clone(), instance.clone());
            Ok(())
        });
        let added: Vec<Result<(), (ResourceName, NacosApiError)>> =
            stream::iter(additions).buffered(CONCURRENCY).collect().await;

        let obsolete = registered.iter().filter(|(key, _)| !expected.contains_key(*key));
        let removals = obsolete.map(|(key, instance)| async move {
            // If the application has since registered this address in the target cluster itself, do
            // not deregister it: that would remove the real instance, not the mirrored one.
            if target.mirrored.contains(key) || !target.native.contains_key(key) {
                let sent = server.send_instance(Method::DELETE, &key.0, instance).await;
                sent.map_err(|error| (key.0.clone(), error))?;
            }
            self.registered.lock().remove(key);
            Ok(())
        });
        let removed: Vec<Result<(), (ResourceName, NacosApiError)>> =
            stream::iter(removals).buffered(CONCURRENCY).collect().await;
        let mut errors: BTreeMap<_, _> =
            added.into_iter().chain(removed).filter_map(Result::err).collect();

        // Copy the settings of the services that the registrations created. Creating them first
        // would make them persistent in API v1.
        let names: BTreeSet<_> = self.registered.lock().keys().map(|key| key.0.clone()).collect();
        for name in names.into_iter().filter(|name| !target.services.contains_key(name)) {
            if let Some(service) = source.services.get(&name).filter(|it| it.has_settings())
                && let Err(error) = copy_service(server, service, None).await
            {
                errors.insert(name, error);
            }
        }
        errors
    }

    /// Deregisters all mirrored instances.
    pub(super) async fn withdraw(&self, target: &NacosClient) {
        let registered = std::mem::take(&mut *self.registered.lock());
        for ((name, _), instance) in registered {
            if let Err(error) = target.send_instance(Method::DELETE, &name, &instance).await {
                let event =
                    SyncEvent::error("cannot deregister a mirrored instance; it will expire");
                log::print(&event.with("service", name).with("error", &error));
                if error.is_outage() {
                    return;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::migration::nacos_client::NacosCluster;

    fn providers(ports: &[u64]) -> ClusterInstances {
        let entry = |&port| {
            let (checker, metadata) = Default::default();
            let instance = Instance {
                ip: "127.0.0.1".to_owned(),
                port,
                cluster: NacosCluster { name: "DEFAULT".to_owned(), checker, port: None, metadata },
                weight: 1.0,
                is_healthy: true,
                is_enabled: true,
                is_ephemeral: true,
                metadata: serde_json::Map::new(),
            };
            ((ResourceName::new("public", "G", "orders"), instance.address()), instance)
        };
        ClusterInstances { native: ports.iter().map(entry).collect(), ..Default::default() }
    }

    #[test]
    fn mirror_outlasts_outage_until_provider_returns_moves_or_times_out() {
        let mirror = Mirror::new(Side::Nacos);
        let start = Instant::now();
        let pass = |seconds, source: &[u64], target: &[u64]| -> Vec<u64> {
            let now = start + Duration::from_secs(seconds);
            let expected = mirror.expected(&providers(source), &providers(target), now);
            mirror.registered.lock().clone_from(&expected);
            expected.values().map(|it| it.port).collect()
        };
        assert_eq!(pass(0, &[1, 2, 3], &[]), [1, 2, 3]);
        mirror.note_outage();
        assert_eq!(pass(100, &[], &[]), [1, 2, 3]);
        assert_eq!(pass(103, &[1], &[2]), [1, 3]);
        assert_eq!(pass(106, &[], &[]), [3]);
        mirror.note_outage();
        assert_eq!(pass(129, &[], &[]), [3]);
        assert!(pass(130, &[], &[]).is_empty());
    }
}
