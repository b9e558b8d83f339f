//! `/nacos/prometheus`: lists instances for Prometheus HTTP service discovery.

use std::borrow::Cow;
use std::collections::BTreeMap;

use hyper::StatusCode;
use quorate_core::naming::instance::authority;
use quorate_core::naming::{Instance, ServiceKey};
use serde::{Serialize, Serializer};

use crate::api::http::response::budget::reserve_instances;
use crate::api::http::response::{JSON, Response, failed, json, unavailable};
use crate::api::state::App;
use crate::auth::Caller;
use crate::codec::form::decode;
use crate::domain::discovery::services;

/// The namespace and the service name to list, across all groups. `None` matches any value.
type TargetFilter<'a> = (Option<&'a str>, Option<&'a str>);

/// Parses the filter from the path. Returns `None` if the path belongs to another route.
pub(super) fn parse_filter(path: &str) -> Option<TargetFilter<'_>> {
    let rest = path.strip_prefix("/nacos/prometheus")?;
    if rest.is_empty() {
        return Some((None, None));
    }
    let rest = rest.strip_prefix("/namespaceId/")?;
    let (namespace, service) = match rest.split_once("/service/") {
        Some((namespace, service)) => (namespace, Some(service)),
        None => (rest, None),
    };
    let is_part = |part: &str| !part.is_empty() && !part.contains('/');
    (is_part(namespace) && service.is_none_or(is_part)).then_some((Some(namespace), service))
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
struct TargetGroup<'a> {
    targets: [String; 1],
    /// Sorted by name. A map for each instance would take several times the memory.
    #[serde(serialize_with = "as_map")]
    labels: Vec<(Cow<'a, str>, &'a str)>,
}

fn as_map<S: Serializer>(labels: &[(Cow<'_, str>, &str)], out: S) -> Result<S::Ok, S::Error> {
    out.collect_map(labels.iter().map(|(name, value)| (name, value)))
}

/// Converts a name to a valid label name: letters, digits and `_`, not starting with a digit. One
/// invalid name makes Prometheus reject the whole list and keep its previous targets.
fn label(name: &str) -> Cow<'_, str> {
    let plain = name.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '_' });
    let begins_well = name.starts_with(|first: char| !first.is_ascii_digit());
    if begins_well && plain.clone().eq(name.chars()) {
        return Cow::Borrowed(name);
    }
    Cow::Owned((!begins_well).then_some('_').into_iter().chain(plain).collect())
}

/// Builds the target group of one instance, with labels that identify its service.
fn group<'a>(service: &'a ServiceKey, instance: &'a Instance) -> TargetGroup<'a> {
    let metadata = instance.metadata.iter();
    let mut labels: BTreeMap<_, _> = metadata.map(|(name, value)| (label(name), value)).collect();
    let own = [
        ("__meta_clusterName", instance.cluster()),
        ("__meta_groupName", service.group()),
        ("__meta_namespaceId", service.namespace()),
        ("__meta_serviceName", service.name()),
    ];
    labels.extend(own.map(|(name, value)| (Cow::Borrowed(name), value)));
    let labels = labels.into_iter().collect();
    TargetGroup { targets: [authority(&instance.ip, instance.port)], labels }
}

/// Lists instances regardless of health, because Prometheus checks its targets itself.
pub(in crate::api::http) async fn handle(app: App, caller: Caller, path: String) -> Response {
    if let Err(failure) = app.require_instance_lists().await {
        // Return an error rather than an incomplete list. Prometheus keeps its targets after an
        // error, but drops those that a list omits.
        return failed(&failure);
    }
    // Escape `+` before decoding, because in a path it is a literal plus sign and not a space.
    let decoded = |part: &str| match decode(part.replace('+', "%2B").as_bytes()) {
        Ok(text) => text.into_owned(),
        Err(_) => part.to_owned(),
    };
    let (namespace, service) =
        parse_filter(path.strip_suffix('/').unwrap_or(&path)).unwrap_or_default();
    let namespace = namespace.map(decoded);
    let service = service.map(decoded);
    let listed = app.scan_blocking(&app.service_lists, move |app, cancellation| {
        let mut keys = services::all(&app.node, &caller, namespace.as_deref(), cancellation);
        keys.retain(|key| service.as_ref().is_none_or(|name| key.name() == name));
        let _permit = match reserve_instances(app, &keys) {
            Ok(permit) => permit,
            Err(failure) => return failed(&failure),
        };
        let all = cancellation.until_canceled(&keys).map(|key| services::snapshot(&app.node, key));
        let all = Vec::from_iter(all);
        let mut groups = Vec::new();
        for service in &all {
            groups.extend(service.instances.iter().map(|it| group(&service.key, it)));
        }
        groups.sort_unstable();
        groups.dedup();
        json(StatusCode::OK, &JSON, &groups)
    });
    listed.await.unwrap_or_else(|reason| unavailable(&reason.to_string()))
}

#[cfg(test)]
mod tests {
    use quorate_core::naming::Metadata;

    use super::*;

    #[test]
    fn filter_and_labels_follow_prometheus_format() {
        for (path, expected) in [
            ("/nacos/prometheus", Some((None, None))),
            ("/nacos/prometheus/namespaceId/a", Some((Some("a"), None))),
            ("/nacos/prometheus/namespaceId/a/service/b", Some((Some("a"), Some("b")))),
            ("/nacos/prometheus/namespaceId/a/service/", None),
            ("/nacos/prometheus/namespaceId/a/b", None),
            ("/nacos/prometheusx", None),
        ] {
            assert_eq!(parse_filter(path), expected, "{path}");
        }
        let instance = Instance {
            ip: "1.1.1.1".into(),
            port: 80,
            cluster: None,
            weight: 0.0,
            enabled: false,
            healthy: false,
            metadata: Metadata::from_iter([("a.b-c/d", "v"), ("1st", "w"), ("", "x")]),
            id: Default::default(),
        };
        let service = ServiceKey::new("n", "G", "s").unwrap();
        let text = serde_json::to_string(&[group(&service, &instance)]).unwrap();
        let expected = r#"[{"targets":["1.1.1.1:80"],"labels":{"_":"x","_1st":"w","__meta_clusterName":"DEFAULT","__meta_groupName":"G","__meta_namespaceId":"n","__meta_serviceName":"s","a_b_c_d":"v"}}]"#;
        assert_eq!(text, expected);
    }
}
