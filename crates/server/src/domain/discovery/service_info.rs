//! Serialized instance lists. A list is built once per change and shared by identical requests.

use std::collections::HashMap;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_core::naming::filter::InstanceFilter;
use quorate_core::naming::{Instance, Metadata, ServiceKey};
use serde::Serialize;
use tokio::time::Instant;

use crate::domain::service_records::Service;

/// Maximum total size of the cached instance lists. Beyond it the cache is cleared.
const MAX_CACHE_BYTES: usize = 64 << 20;
/// Maximum number of cached instance lists per service, one for each format and filter. Clients use
/// few such combinations.
const MAX_BODIES_PER_SERVICE: usize = 16;
/// Maximum age of a cached list. When a node becomes unreachable, another client's registration of
/// the same address takes precedence, and the registry does not count that as a change.
pub(super) const MAX_BODY_AGE: Duration = Duration::from_secs(5);

/// The format of an instance list, which depends on the protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ListFormat {
    /// For HTTP responses: the JSON field `name` is `group@@service`, and `groupName` is set.
    Http,
    /// For gRPC responses: the JSON field `name` is the service name alone, and `groupName` is set.
    Grpc,
    /// Like `Grpc`, but without `allIps` and with an `instanceId` on every instance. Hyperf fails on
    /// an unknown or missing field in the response to a subscription.
    Hyperf,
    /// Like `Http`, plus the JSON fields of Nacos 1.x: `dom` (the service name), and `valid` (the
    /// health) on each instance.
    Legacy,
    /// For UDP pushes: the JSON field `name` is `group@@service`, and `groupName` is omitted. The
    /// instances are serialized as in `Http`, because clients compare a pushed list with the one
    /// that they requested.
    Udp,
    /// Like `Udp`, but the instances are serialized as in `Legacy`.
    LegacyUdp,
    /// Only the array of instances.
    Hosts,
}

/// An instance as it appears in responses.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Host<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    instance_id: Option<String>,
    ip: &'a str,
    port: u16,
    weight: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    valid: Option<bool>,
    healthy: bool,
    enabled: bool,
    ephemeral: bool,
    cluster_name: &'a str,
    service_name: &'a str,
    metadata: MetadataJson<'a>,
    instance_heart_beat_interval: u64,
    instance_heart_beat_time_out: u64,
    ip_delete_timeout: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    instance_id_generator: Option<&'a str>,
}

/// Serializes metadata as a JSON object.
#[derive(Debug)]
pub(crate) struct MetadataJson<'a>(pub(crate) &'a Metadata);

impl Serialize for MetadataJson<'_> {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter())
    }
}

impl<'a> Host<'a> {
    /// Creates the response form of an instance. `grouped` is the service name including its group.
    pub(crate) fn new(
        instance: &'a Instance,
        key: &ServiceKey,
        grouped: &'a str,
        ephemeral: bool,
    ) -> Self {
        let metadata = &instance.metadata;
        let millis = |name, default| metadata.millis(name).unwrap_or(default);
        let generator = metadata.get("preserved.instance.id.generator");
        Self {
            instance_id: instance.instance_id(key),
            ip: &instance.ip,
            port: instance.port,
            weight: instance.weight,
            valid: None,
            healthy: instance.healthy,
            enabled: instance.enabled,
            ephemeral,
            cluster_name: instance.cluster(),
            service_name: grouped,
            metadata: MetadataJson(metadata),
            instance_heart_beat_interval: millis("preserved.heart.beat.interval", 5000),
            instance_heart_beat_time_out: millis("preserved.heart.beat.timeout", 15_000),
            ip_delete_timeout: millis("preserved.ip.delete.timeout", 30_000),
            instance_id_generator: if metadata.is_empty() { Some("simple") } else { generator },
        }
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ServiceInfo<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    dom: Option<&'a str>,
    name: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    group_name: Option<&'a str>,
    clusters: &'a str,
    cache_millis: u64,
    hosts: Vec<Host<'a>>,
    last_ref_time: u64,
    checksum: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    all_ips: Option<bool>,
    /// The same value as `all_ips`, under the JSON name of Nacos 2.x, which some clients require.
    #[serde(rename = "allIPs", skip_serializing_if = "Option::is_none")]
    all_ips_of_2x: Option<bool>,
    reach_protection_threshold: bool,
    valid: bool,
}

/// Serializes a service's instance list.
pub(super) fn write(
    service: &Service,
    form: ListFormat,
    filter: &InstanceFilter,
    cache_millis: u64,
) -> Bytes {
    let listing = filter.apply(&service.instances, service.threshold());
    let grouped = service.key.grouped_name();
    let has_valid = matches!(form, ListFormat::Legacy | ListFormat::LegacyUdp);
    let is_pushed = matches!(form, ListFormat::Udp | ListFormat::LegacyUdp);
    let is_grpc = matches!(form, ListFormat::Grpc | ListFormat::Hyperf);
    let host = |it| {
        let host = Host::new(it, &service.key, &grouped, service.is_ephemeral);
        let instance_id =
            host.instance_id.or_else(|| (form == ListFormat::Hyperf).then(String::new));
        Host { instance_id, valid: has_valid.then_some(host.healthy), ..host }
    };
    let hosts: Vec<Host<'_>> = listing.instances.iter().map(AsRef::as_ref).map(host).collect();
    if form == ListFormat::Hosts {
        return serde_json::to_vec(&hosts).map(Bytes::from).unwrap_or_default();
    }
    let info = ServiceInfo {
        dom: (form == ListFormat::Legacy).then(|| service.key.name()),
        name: if is_grpc { service.key.name() } else { &grouped },
        group_name: (!is_pushed).then(|| service.key.group()),
        clusters: &filter.clusters,
        cache_millis,
        hosts,
        last_ref_time: service.refreshed_ms,
        checksum: "",
        all_ips: (form != ListFormat::Hyperf).then_some(false),
        all_ips_of_2x: is_grpc.then_some(false),
        reach_protection_threshold: listing.is_protected && !is_pushed,
        valid: true,
    };
    // Serializing strings and numbers cannot fail.
    let body = serde_json::to_vec(&info).unwrap_or_default();
    // The cache would also keep the vector's spare capacity.
    body.into_boxed_slice().into()
}

/// Returns a copy of a serialized list with another `lastRefTime`, or `None` if it has no such
/// field.
pub(super) fn with_timestamp(body: &[u8], refreshed_ms: u64) -> Option<Bytes> {
    const FIELD: &[u8] = br#"],"lastRefTime":"#;
    // Only constants and booleans follow the field, so the last match is never in a client's text.
    let tail = body.strip_suffix(b"}")?;
    let start = tail.windows(FIELD.len()).rposition(|window| window == FIELD)? + FIELD.len();
    let (before, rest) = body.split_at_checked(start)?;
    let after = rest.get(rest.iter().position(|byte| !byte.is_ascii_digit())?..)?;
    Some([before, refreshed_ms.to_string().as_bytes(), after].concat().into())
}

#[derive(Debug, Clone)]
pub(super) struct CachedBody {
    pub(super) form: ListFormat,
    pub(super) filter: InstanceFilter,
    /// The registry's change counter when the body was built.
    pub(super) changed: u64,
    pub(super) built_at: Instant,
    /// The time at which the body's `lastRefTime` was set.
    pub(super) stamped_at: Instant,
    pub(super) cache_millis: u64,
    pub(super) body: Bytes,
}

#[derive(Debug, Default)]
struct BodyCache {
    bodies: HashMap<ServiceKey, Vec<CachedBody>>,
    bytes: usize,
}

/// The cache of serialized instance lists.
#[derive(Debug, Default)]
pub(crate) struct InstanceListCache(Mutex<BodyCache>);

impl InstanceListCache {
    pub(super) fn get(
        &self,
        key: &ServiceKey,
        predicate: impl Fn(&CachedBody) -> bool,
    ) -> Option<Bytes> {
        let cache = self.0.lock();
        Some(cache.bodies.get(key)?.iter().find(|cached| predicate(cached))?.body.clone())
    }

    /// Like [`Self::get`], but returns the complete cache entry.
    pub(super) fn entry(
        &self,
        key: &ServiceKey,
        predicate: impl Fn(&CachedBody) -> bool,
    ) -> Option<CachedBody> {
        self.0.lock().bodies.get(key)?.iter().find(|cached| predicate(cached)).cloned()
    }

    /// Returns the services whose lists have all reached [`MAX_BODY_AGE`].
    pub(super) fn expired(&self) -> Vec<ServiceKey> {
        let now = Instant::now();
        let is_expired = |cached: &CachedBody| now >= cached.built_at + MAX_BODY_AGE;
        let cache = self.0.lock();
        let expired = cache.bodies.iter().filter(|(_, all)| all.iter().all(is_expired));
        expired.map(|(key, _)| key.clone()).collect()
    }

    /// Removes all lists of a service.
    pub(super) fn remove(&self, key: &ServiceKey) {
        let mut cache = self.0.lock();
        let removed = cache.bodies.remove(key).unwrap_or_default();
        let bytes: usize = removed.iter().map(|cached| cached.body.len()).sum();
        cache.bytes = cache.bytes.saturating_sub(bytes);
    }

    pub(super) fn insert(&self, key: &ServiceKey, cached: CachedBody) {
        let mut cache = self.0.lock();
        if cache.bytes > MAX_CACHE_BYTES {
            *cache = BodyCache::default();
        }
        let BodyCache { bodies, bytes } = &mut *cache;
        let entries = match bodies.get_mut(key) {
            Some(entries) => entries,
            None => bodies.entry(key.clone()).or_default(),
        };
        // Drop the bodies that are outdated or replaced by this one.
        entries.retain(|old| {
            let is_current = old.changed == cached.changed
                && (old.form != cached.form || old.filter != cached.filter);
            if !is_current {
                *bytes = bytes.saturating_sub(old.body.len());
            }
            is_current
        });
        if entries.len() < MAX_BODIES_PER_SERVICE {
            *bytes += cached.body.len();
            entries.push(cached);
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_core::naming::InstanceId;

    use super::*;

    #[test]
    fn with_timestamp_equals_rebuilt_list_despite_lookalike_metadata() {
        let instance = Instance {
            ip: "127.0.0.1".into(),
            port: 80,
            cluster: None,
            weight: 1.0,
            enabled: true,
            healthy: true,
            metadata: [("lastRefTime", r#"],"lastRefTime":7}"#)].into_iter().collect(),
            id: InstanceId::Simple,
        };
        let list = |form, refreshed_ms| {
            let service = Service {
                key: ServiceKey::new("public", "G", "orders").unwrap(),
                changed: 1,
                refreshed_ms,
                settings: None,
                instances: vec![instance.clone()],
                is_ephemeral: true,
                exists: true,
            };
            write(&service, form, &InstanceFilter::default(), 10_000)
        };
        use ListFormat::{Grpc, Hosts, Http, Legacy, LegacyUdp, Udp};
        for form in [Http, Grpc, Legacy, Udp, LegacyUdp] {
            assert_eq!(with_timestamp(&list(form, 999), 1000), Some(list(form, 1000)), "{form:?}");
        }
        assert_eq!(with_timestamp(&list(Hosts, 999), 1000), None);
    }
}
