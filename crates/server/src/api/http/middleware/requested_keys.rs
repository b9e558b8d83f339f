//! Finds the keys in a request that is denied before its handler runs, so that the denial names them.

use hyper::http::request::Parts;

use crate::api::http::nacos::config::listening_configs::{checked_lines, decode_again};
use crate::api::http::request::body;
use crate::auth::{RequestedKey, ResourceKind};
use crate::codec::form::FormParams;

/// Returns the configs or the service that the query and the form name.
pub(super) fn find(parts: &Parts, form: &[u8]) -> Vec<RequestedKey> {
    let query = parts.uri.query().unwrap_or_default();
    let form = body::form(&parts.headers, form);
    let Ok(params) = FormParams::parse(query, form) else { return Vec::new() };
    let first = |names: &[&str]| names.iter().find_map(|name| params.first(name).ok().flatten());
    if let Some(text) = first(&["Listening-Configs"]) {
        let text = decode_again(&text).unwrap_or_default();
        let keys = checked_lines(&text).flatten();
        let keys = keys.map(|line| [line.tenant, Some(line.group), Some(line.data_id)]);
        return keys.filter_map(|key| RequestedKey::new(ResourceKind::Config, key)).collect();
    }
    let namespace = params.namespace("tenant").ok().flatten();
    let group = first(&["group", "groupName"]);
    let (kind, name) = match first(&["dataId"]) {
        Some(data_id) => (ResourceKind::Config, Some(data_id)),
        None => (ResourceKind::Naming, first(&["serviceName", "service"])),
    };
    Vec::from_iter(RequestedKey::new(kind, [&namespace, &group, &name].map(Option::as_deref)))
}
