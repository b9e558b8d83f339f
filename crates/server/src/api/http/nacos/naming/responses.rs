//! JSON representations of services, clusters and instances.

use quorate_core::naming::Instance;
use serde::Serialize;
use serde_json::{Map, Value, json};

use super::super::envelope::ApiVersion;
use crate::codec::glob;
use crate::domain::discovery::service_info::{Host, MetadataJson};
use crate::domain::discovery::subscribe::Subscriber;
use crate::domain::operation::paging::Page;
use crate::domain::service_records::{Selector, Service};

/// One page of results in the v3 format.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct NamingPage {
    total_count: usize,
    page_number: usize,
    /// The number of pages. As in Nacos, it is one too high when the last page is full.
    pages_available: usize,
    page_items: Vec<Value>,
}

impl NamingPage {
    pub(super) fn new<T>(page: &Page<T>, row: impl Fn(&T) -> Value) -> Self {
        Self::from_rows(page, page.items.iter().map(row).collect())
    }

    /// Builds a page from rows that are already rendered.
    pub(super) fn from_rows<T>(page: &Page<T>, page_items: Vec<Value>) -> Self {
        let Page { total, number, size, .. } = *page;
        let pages_available = if total == 0 { 0 } else { total / size.max(1) + 1 };
        Self { total_count: total, page_number: number, pages_available, page_items }
    }
}

/// A name pattern: substrings that must occur in order. `*` and `.*` match any characters between
/// them.
#[derive(Debug)]
pub(super) struct NamePattern(String);

impl NamePattern {
    pub(super) fn new(text: &str) -> Self {
        Self(format!("*{}*", text.trim().replace(".*", "*")))
    }

    pub(super) fn matches(&self, name: &str) -> bool {
        glob::matches(&self.0, name)
    }
}

/// Returns `ip:port`, or only `ip` for a subscriber that gets pushes over its connection.
pub(super) fn address(subscriber: &Subscriber) -> String {
    let Subscriber { ip, port, .. } = subscriber;
    if *port == 0 { ip.clone() } else { format!("{ip}:{port}") }
}

/// Converts an `f32` to `f64` through its shortest decimal form. A plain cast would add digits,
/// such as 0.30000001 for 0.3.
fn widen_ratio(number: f32) -> f64 {
    number.to_string().parse().unwrap_or_default()
}

/// Returns the label names that a consumer and a provider must agree on, from a selector expression
/// with terms such as `CONSUMER.label.X = …`.
fn labels(expression: &str) -> impl Iterator<Item = &str> {
    let terms = expression.split('&').filter_map(|term| term.split_once('='));
    terms.filter_map(|(consumer, _)| consumer.trim().strip_prefix("CONSUMER.label."))
}

fn selector(selector: &Selector) -> Value {
    match selector {
        Selector::None => json!({"type": "none", "contextType": "NONE"}),
        Selector::Label(expression) => {
            let labels: Vec<&str> = labels(expression).collect();
            json!({"type": "label", "expression": expression, "labels": labels,
                "contextType": "CMDB"})
        }
    }
}

/// Renders instances as the JSON objects that Nacos calls hosts.
pub(super) fn hosts<'a>(
    service: &Service,
    instances: impl IntoIterator<Item = &'a Instance>,
) -> Vec<Value> {
    let grouped = service.key.grouped_name();
    let host = |it| json!(Host::new(it, &service.key, &grouped, service.is_ephemeral));
    instances.into_iter().map(host).collect()
}

/// A service's settings in the form that responses show, with defaults for a service that has none.
struct ServiceFields {
    threshold: f64,
    selector: Value,
    metadata: Value,
}

fn service_fields(service: &Service) -> ServiceFields {
    let settings = service.settings.clone().unwrap_or_default();
    ServiceFields {
        threshold: widen_ratio(settings.protect_threshold),
        selector: selector(&settings.selector),
        metadata: json!(MetadataJson(&settings.metadata)),
    }
}

/// Renders a service in the format of the API version.
pub(super) fn service(service: &Service, version: ApiVersion) -> Value {
    let key = &service.key;
    let is_ephemeral = service.is_ephemeral;
    let ServiceFields { threshold, selector, metadata } = service_fields(service);
    if version == ApiVersion::V1 {
        let clusters = service.clusters().into_keys().map(|name| {
            let cluster = service.cluster(name);
            let checker = json!(cluster.checker_spec());
            let metadata = MetadataJson(&cluster.metadata);
            json!({"name": name, "healthChecker": checker, "metadata": metadata})
        });
        return json!({
            "namespaceId": key.namespace(),
            "groupName": key.group(),
            "name": key.name(),
            "protectThreshold": threshold,
            "metadata": metadata,
            "selector": selector,
            "clusters": clusters.collect::<Vec<_>>(),
        });
    }
    let clusters: Map<String, Value> = service
        .clusters()
        .into_keys()
        .map(|name| (name.to_owned(), render_cluster(service, name, version, Value::Null)))
        .collect();
    let namespace = if version == ApiVersion::V2 { "namespace" } else { "namespaceId" };
    json!({
        namespace: key.namespace(),
        "serviceName": key.name(),
        "groupName": key.group(),
        "clusterMap": clusters,
        "metadata": metadata,
        "protectThreshold": threshold,
        "selector": selector,
        "ephemeral": is_ephemeral,
    })
}

fn render_cluster(service: &Service, name: &str, version: ApiVersion, hosts: Value) -> Value {
    let cluster = service.cluster(name);
    let mut row = Map::new();
    row.insert("clusterName".to_owned(), name.into());
    row.insert("healthChecker".to_owned(), json!(cluster.checker_spec()));
    if version.is_v3() {
        row.insert("healthyCheckPort".to_owned(), cluster.check_port.into());
        row.insert("useInstancePortForCheck".to_owned(), cluster.uses_instance_port.into());
    }
    row.insert("metadata".to_owned(), json!(MetadataJson(&cluster.metadata)));
    row.insert("hosts".to_owned(), hosts);
    row.into()
}

/// Renders a service with its instances, grouped by cluster. v1 uses the v2 format.
pub(super) fn with_instances(it: &Service, version: ApiVersion) -> Value {
    let version = if version == ApiVersion::V1 { ApiVersion::V2 } else { version };
    let mut row = service(it, version);
    let clusters = it.clusters().into_iter().map(|(name, instances)| {
        let hosts = hosts(it, instances).into();
        (name.to_owned(), render_cluster(it, name, version, hosts))
    });
    let clusters: Map<String, Value> = clusters.collect();
    if let Some(row) = row.as_object_mut() {
        row.insert("clusterMap".to_owned(), clusters.into());
    }
    row
}

/// Renders a service and its clusters for the v1 console.
pub(super) fn catalog_service(service: &Service) -> Value {
    let ServiceFields { threshold, selector, metadata } = service_fields(service);
    let clusters = service.clusters().into_keys().map(|name| {
        let cluster = service.cluster(name);
        json!({
            "serviceName": service.key.grouped_name(),
            "name": name,
            "healthChecker": json!(cluster.checker_spec()),
            "defaultPort": 80,
            "defaultCheckPort": cluster.check_port,
            "useIpPort4Check": cluster.uses_instance_port,
            "metadata": MetadataJson(&cluster.metadata),
        })
    });
    let clusters: Vec<_> = clusters.collect();
    json!({
        "service": {
            "name": service.key.name(),
            "groupName": service.key.group(),
            "protectThreshold": threshold,
            "selector": selector,
            "metadata": metadata,
        },
        "clusters": clusters,
    })
}

/// Renders a service's instance counts, and whether its protection threshold is reached.
pub(super) fn counts(service: &Service) -> Value {
    let all = service.instances.len();
    let healthy = service.instances.iter().filter(|it| it.healthy).count();
    let float = |number: usize| f64::from(u32::try_from(number).unwrap_or(u32::MAX));
    let threshold = service.settings.as_ref().map_or(0.0, |it| f64::from(it.protect_threshold));
    let is_protected = all > 0 && float(healthy) / float(all) <= threshold;
    json!({
        "name": service.key.name(),
        "groupName": service.key.group(),
        "clusterCount": service.clusters().len(),
        "ipCount": all,
        "healthyInstanceCount": healthy,
        "triggerFlag": is_protected.to_string(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_pattern_matches_parts_in_order() {
        for (pattern, name, expected) in [
            ("", "a", true),
            ("b", "abc", true),
            ("a*c", "abc", true),
            ("a.*c", "abc", true),
            ("c*a", "abc", false),
            ("*", "", true),
            ("aa", "a", false),
            ("测*试", "测x试", true),
        ] {
            assert_eq!(NamePattern::new(pattern).matches(name), expected, "{pattern} {name}");
        }
    }

    #[test]
    fn page_count_matches_nacos() {
        for (total, size, expected) in [(0, 10, 0), (1, 10, 1), (99, 100, 1), (100, 100, 2)] {
            let page = Page { total, number: 1, size, items: Vec::<()>::new() };
            assert_eq!(NamingPage::new(&page, |()| Value::Null).pages_available, expected);
        }
    }

    #[test]
    fn ratios_keep_their_digits() {
        assert_eq!(
            json!([widen_ratio(0.1), widen_ratio(0.0), widen_ratio(0.85)]).to_string(),
            "[0.1,0.0,0.85]"
        );
    }
}
