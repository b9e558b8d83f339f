//! Adapts and compares health checkers. Nacos stores values that it ignores and that Quorate rejects.

use quorate::domain::service_records::checker::{
    Checker, CheckerSpec, parse_header, split_headers,
};
use serde_json::{Value, json};

use super::nacos_client::{Instance, NacosCluster};

/// Returns a cluster as Quorate will store it.
pub(super) fn adapted(cluster: &NacosCluster) -> NacosCluster {
    let mut cluster = cluster.clone();
    adapt(&mut cluster);
    cluster
}

/// Returns the part of a health check that both clusters apply, or `None` for the default check.
pub(super) fn comparable(cluster: &NacosCluster) -> Option<(Checker, Option<u64>)> {
    let NacosCluster { checker, port, .. } = adapted(cluster);
    let checker: Checker = serde_json::from_value(checker).unwrap_or_default();
    (checker != Checker::Tcp || port.is_some()).then_some((checker, port))
}

/// Returns the health of an instance if it is data: if no health check determines it.
pub(super) fn fixed_health(instance: &Instance) -> Option<bool> {
    matches!(comparable(&instance.cluster), Some((Checker::None, _))).then_some(instance.is_healthy)
}

/// Rewrites a cluster's checker as Quorate will store it. Returns a warning for each difference.
pub(super) fn adapt(cluster: &mut NacosCluster) -> Vec<String> {
    let Some(mut fields) = cluster.checker.as_object().cloned() else { return Vec::new() };
    let mut warnings = Vec::new();
    let mut spec = loop {
        let error = match CheckerSpec::parse(fields.clone()) {
            Ok(spec) => break spec,
            Err(error) => error,
        };
        if error.field == "type" {
            warnings.push(format!("{error}; using NONE"));
            break CheckerSpec { checker: Checker::None, timeout_ms: None };
        }
        warnings.push(format!("{error}; omitting the invalid part"));
        if let Some(Value::String(all)) = fields.remove(&error.field)
            && error.field == "headers"
        {
            let valid: Vec<_> =
                split_headers(&all).filter(|it| parse_header(it).is_some()).collect();
            if valid.len() < split_headers(&all).count() {
                fields.insert(error.field, valid.join("|").into());
            }
        }
    };
    if let Checker::Http { expected_response_code: code, .. } = &mut spec.checker
        && *code != 200
    {
        warnings.push(format!("Nacos ignores expectedResponseCode {code}; still expecting 200"));
        *code = 200;
    }
    if let Checker::Mysql { user: Some(user), .. } = &spec.checker {
        warnings.push(format!("MySQL must let {user:?} log in from Quorate's nodes, without TLS"));
    }
    let is_mysql = matches!(spec.checker, Checker::Mysql { .. });
    if let Some(port) = cluster.port.take_if(|port| is_mysql || *port == 0) {
        warnings.push(format!("Nacos cannot check port {port}; using each instance's port"));
    }
    cluster.checker = json!(spec);
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn adapt_keeps_valid_parts_and_reports_the_rest() {
        let http = |headers, code| json!({"type": "HTTP", "path": "/", "headers": headers, "expectedResponseCode": code});
        for (checker, expected, warnings) in [
            (http("a:b", 200), http("a:b", 200), 0),
            (http("a:b|c", 0), http("a:b", 200), 2),
            (http("", 204), http("", 200), 1),
            (json!({"type": "TCP", "headers": "a:b"}), json!({"type": "TCP"}), 1),
            (json!({"type": "REDIS"}), json!({"type": "NONE"}), 1),
        ] {
            let mut cluster =
                NacosCluster { name: "A".to_owned(), checker, port: None, metadata: Value::Null };
            assert_eq!(adapt(&mut cluster).len(), warnings, "{expected}");
            assert_eq!(cluster.checker, expected);
        }
    }
}
