//! Mirrors the ephemeral instances of one cluster in the other, so that consumers and providers can move
//! independently.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use hyper::Method;
use parking_lot::Mutex;
use serde_json::Value;

use super::CONCURRENCY;
use super::log::{self, SyncEvent};
use super::nacos_client::{Address, Instance, NacosApiError, NacosClient, NacosService};
use super::services::{copy_service, read_services};
use super::source_and_target::Side;
use crate::api::params::naming::{METADATA_OVER_GRPC, METADATA_OVER_HTTP};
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
    let (name, mut warnings) = (&service.name, BTreeSet::new());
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
}

impl Mirror {
    pub(super) fn new(source: Side) -> Self {
        Self { source, registered: Mutex::default() }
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
        let expected = source.native.iter().filter(|(key, instance)| {
            instance.is_healthy && instance.is_enabled && !target.native.contains_key(key)
        });
        let expected: Instances =
            expected.map(|(key, instance)| (key.clone(), instance.mirror(self.source))).collect();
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
