//! Mirrors the ephemeral instances of one cluster in the other, so that consumers and providers can move
//! independently.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;

use anyhow::{Context as _, Result};
use futures_util::{StreamExt, stream};
use hyper::Method;
use parking_lot::Mutex;
use serde_json::Value;

use super::CONCURRENCY;
use super::log::{self, SyncEvent};
use super::nacos_client::{Address, Instance, NacosApiError, NacosClient};
use super::services::read_services;
use crate::client::resource_name::ResourceName;

/// The metadata key that marks a mirrored instance. Its value names the source cluster.
pub(super) const MIRROR_KEY: &str = "migration.from";

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);
/// Instance metadata that sets how long a mirrored instance may go without a heartbeat before it is
/// unhealthy, and before it is deleted. The values are milliseconds.
const TIMEOUTS: [(&str, &str); 2] =
    [("preserved.heart.beat.timeout", "20000"), ("preserved.ip.delete.timeout", "40000")];

/// A service and an address in it.
type InstanceKey = (ResourceName, Address);
type Instances = BTreeMap<InstanceKey, Instance>;

/// The instances of one cluster.
#[derive(Default)]
pub(super) struct ClusterInstances {
    /// Ephemeral instances that applications registered in this cluster.
    native: Instances,
    /// Ephemeral instances that are mirrored from the other cluster.
    mirrored: BTreeSet<InstanceKey>,
    pub(super) persistent: Instances,
}

impl ClusterInstances {
    pub(super) async fn read(
        server: &NacosClient,
        namespaces: &BTreeSet<String>,
    ) -> Result<Self, NacosApiError> {
        let mut all = Self::default();
        for service in read_services(server, namespaces).await? {
            for instance in service.instances {
                let key = (service.name.clone(), instance.address());
                if !instance.is_ephemeral {
                    all.persistent.insert(key, instance);
                } else if instance.metadata.contains_key(MIRROR_KEY) {
                    all.mirrored.insert(key);
                } else {
                    all.native.insert(key, instance);
                }
            }
        }
        Ok(all)
    }
}

/// The instances of one cluster that this process has registered in the other.
pub(super) struct Mirror {
    /// The name of the source cluster, stored under [`MIRROR_KEY`] in each mirrored instance.
    source: String,
    registered: Mutex<Instances>,
}

impl Mirror {
    pub(super) fn new(source: &str) -> Self {
        Self { source: source.to_owned(), registered: Mutex::default() }
    }

    fn marked(&self, instance: &Instance) -> Instance {
        let mut marked = instance.clone();
        let metadata = TIMEOUTS.into_iter().chain([(MIRROR_KEY, &*self.source)]);
        marked.metadata.extend(metadata.map(|(key, value)| (key.to_owned(), Value::from(value))));
        marked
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

    /// Registers and deregisters instances on `server` so that it mirrors `source`.
    pub(super) async fn update(
        &self,
        source: &ClusterInstances,
        target: &ClusterInstances,
        server: &NacosClient,
    ) -> Result<()> {
        let expected = source.native.iter().filter(|(key, instance)| {
            instance.is_healthy && instance.is_enabled && !target.native.contains_key(key)
        });
        let expected: Instances =
            expected.map(|(key, instance)| (key.clone(), self.marked(instance))).collect();
        let registered = self.registered.lock().clone();
        let is_outdated = |(key, instance): &(&InstanceKey, &Instance)| {
            registered.get(*key) != Some(*instance) || !target.mirrored.contains(*key)
        };
        let additions = expected.iter().filter(is_outdated).map(|(key, instance)| async move {
            let sent = server.send_instance(Method::POST, &key.0, instance).await;
            sent.with_context(|| format!("service {}", key.0))?;
            self.registered.lock().insert(key.clone(), instance.clone());
            Ok(())
        });
        let added: Vec<Result<()>> = stream::iter(additions).buffered(CONCURRENCY).collect().await;

        let obsolete = registered.iter().filter(|(key, _)| !expected.contains_key(*key));
        let removals = obsolete.map(|(key, instance)| async move {
            // If the application has since registered this address in the target cluster itself, do
            // not deregister it: that would remove the real instance, not the mirrored one.
            if target.mirrored.contains(key) || !target.native.contains_key(key) {
                let sent = server.send_instance(Method::DELETE, &key.0, instance).await;
                sent.with_context(|| format!("service {}", key.0))?;
            }
            self.registered.lock().remove(key);
            Ok(())
        });
        let removed: Vec<Result<()>> = stream::iter(removals).buffered(CONCURRENCY).collect().await;
        added.into_iter().chain(removed).collect()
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
