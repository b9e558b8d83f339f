//! Finds the keys in a request before its handler runs, to name them in a denial or to find its tenant.

use bytes::Bytes;

use crate::auth::permissions::LOCK_GROUP;
use crate::auth::{MAX_DENIED_BODY_BYTES, RequestedKey, ResourceKind};
use crate::codec::lenient_json::JsonFields;

/// Returns the configs, the service or the lock that a request names.
pub(super) fn find(body: &Bytes) -> Vec<RequestedKey> {
    let parsed = (body.len() <= MAX_DENIED_BODY_BYTES).then(|| JsonFields::parse(body));
    let Some(Ok(fields)) = parsed else { return Vec::new() };
    let listened = fields.objects("configListenContexts").unwrap_or_default();
    listened.iter().chain([&fields]).filter_map(key).collect()
}

/// Returns the first namespace that a request names, or `public`.
pub(super) fn namespace(fields: &JsonFields) -> String {
    let listened = fields.objects("configListenContexts").unwrap_or_default();
    let fields = listened.first().unwrap_or(fields);
    let named =
        ["tenant", "namespace", "namespaceId", "groupKeyPattern"].into_iter().find_map(|name| {
            let text = fields.borrowed(name).ok()??;
            text.split(">>").next().filter(|id| !id.trim().is_empty()).map(str::to_owned)
        });
    named.unwrap_or_else(|| "public".to_owned())
}

fn key(fields: &JsonFields) -> Option<RequestedKey> {
    let read = |kind, names: [&str; 3]| {
        let parts = names.map(|name| fields.text(name).ok().flatten());
        RequestedKey::new(kind, parts.each_ref().map(Option::as_deref))
    };
    let lock = || {
        let name = fields.object("lockInstance").ok()??.text("key").ok()?;
        RequestedKey::new(ResourceKind::Lock, [None, Some(LOCK_GROUP), name.as_deref()])
    };
    read(ResourceKind::Config, ["tenant", "group", "dataId"])
        .or_else(|| read(ResourceKind::Naming, ["namespace", "groupName", "serviceName"]))
        .or_else(lock)
}
