//! JSON representations of configs, history entries and namespaces, with fields in Nacos's order.

use quorate_core::key::GroupKey;
use quorate_core::model::config::ConfigEntry;
use quorate_core::model::gray::{GrayRelease, GrayRule};
use quorate_core::model::history::{HistoryPayload, HistoryRecord};
use serde_json::{Map, Value, json};

use crate::codec::date::iso8601;
use crate::domain::config::search::config_id;
use crate::domain::namespace::ListedNamespace;

/// Returns the string, or `null` if it is empty.
fn null_if_empty(text: &str) -> Value {
    if text.is_empty() { Value::Null } else { Value::from(text) }
}

fn text(content: &[u8]) -> String {
    String::from_utf8_lossy(content).into_owned()
}

/// Renders a config for a v1 list. `encryptedDataKey` is null unless `with_key` is set.
pub(super) fn listed_v1(key: &GroupKey, entry: &ConfigEntry, with_key: bool) -> Value {
    let detail = entry.detail();
    json!({
        "id": config_id(key).to_string(),
        "dataId": key.data_id(),
        "group": key.group(),
        "content": text(&entry.content()),
        "md5": entry.md5().to_string(),
        "encryptedDataKey": if with_key { Value::from(detail.encrypted_data_key) } else { Value::Null },
        "tenant": key.namespace(),
        "appName": detail.app,
        "type": entry.content_type().as_str(),
    })
}

/// Renders a config for the v1 detail response.
pub(super) fn detail_v1(key: &GroupKey, entry: &ConfigEntry) -> Value {
    let mut row = listed_v1(key, entry, true);
    if let (Some(row), Value::Object(more)) = (row.as_object_mut(), metadata(entry, false)) {
        row.extend(more);
    }
    row
}

/// Renders a config's metadata. `with_type` adds the type, for responses that contain only
/// metadata.
pub(super) fn metadata(entry: &ConfigEntry, with_type: bool) -> Value {
    let detail = entry.detail();
    let mut row = Map::new();
    let mut put = |name: &str, value: Value| drop(row.insert(name.to_owned(), value));
    put("createTime", entry.modified().0.into());
    put("modifyTime", entry.modified().0.into());
    put("createUser", null_if_empty(&detail.source.user));
    put("createIp", null_if_empty(&detail.source.ip));
    put("desc", null_if_empty(&detail.description));
    put("use", null_if_empty(&detail.used_for));
    put("effect", null_if_empty(&detail.effect));
    if with_type {
        put("type", entry.content_type().as_str().into());
    }
    put("schema", null_if_empty(&detail.schema));
    put("configTags", null_if_empty(&detail.tags));
    Value::Object(row)
}

/// The MD5 and config type that a v3 row reports.
#[derive(Default)]
struct ContentSummary<'a> {
    md5: Option<String>,
    kind: Option<&'a str>,
}

/// Renders the fields that all v3 rows start with.
fn basic(
    key: &GroupKey,
    id: &str,
    ContentSummary { md5, kind }: ContentSummary<'_>,
    app: &str,
    created_ms: u64,
    modified_ms: u64,
) -> Value {
    json!({
        "id": id,
        "namespaceId": key.namespace(),
        "groupName": key.group(),
        "dataId": key.data_id(),
        "md5": md5,
        "type": kind,
        "appName": app,
        "createTime": created_ms,
        "modifyTime": modified_ms,
    })
}

/// Returns the MD5 and type of the config's formal content, as opposed to a gray release.
fn md5_and_type(entry: &ConfigEntry) -> ContentSummary<'static> {
    ContentSummary { md5: Some(entry.md5().to_string()), kind: Some(entry.content_type().as_str()) }
}

fn with(mut row: Value, more: Value) -> Value {
    if let (Some(row), Value::Object(more)) = (row.as_object_mut(), more) {
        row.extend(more);
    }
    row
}

/// Renders a config for a v3 list.
pub(super) fn listed_v3(key: &GroupKey, entry: &ConfigEntry) -> Value {
    let detail = entry.detail();
    let row = basic(key, &config_id(key).to_string(), md5_and_type(entry), &detail.app, 0, 0);
    let mut fields = Map::new();
    for (name, value) in row.as_object().into_iter().flatten() {
        fields.insert(name.clone(), value.clone());
        // Nacos 3.2 adds `desc` and `configTags`. Insert them after `md5` instead of appending
        // them, so that the row still ends with the same field.
        if name == "md5" {
            fields.insert("desc".to_owned(), null_if_empty(&detail.description));
            fields.insert("configTags".to_owned(), null_if_empty(&detail.tags));
        }
    }
    Value::Object(fields)
}

/// Renders a config for the v3 detail response.
pub(super) fn detail_v3(key: &GroupKey, entry: &ConfigEntry) -> Value {
    let detail = entry.detail();
    let modified = entry.modified().0;
    let id = config_id(key).to_string();
    let row = basic(key, &id, md5_and_type(entry), &detail.app, modified, modified);
    let row = with(
        row,
        json!({
        "content": text(&entry.content()),
        "desc": null_if_empty(&detail.description),
        "encryptedDataKey": detail.encrypted_data_key,
        "createUser": null_if_empty(&detail.source.user),
        "createIp": null_if_empty(&detail.source.ip),
        "configTags": null_if_empty(&detail.tags),
        }),
    );
    // Add the metadata fields `use`, `effect` and `schema`, which Nacos omits here. A publish
    // without them clears them, so an editor needs their current values.
    let rest = [("use", &detail.used_for), ("effect", &detail.effect), ("schema", &detail.schema)];
    let rest = rest.into_iter().filter(|(_, value)| !value.is_empty());
    with(row, rest.map(|(name, value)| (name, value.as_str())).collect::<Value>())
}

/// Renders a config for a namespace's list, without content or MD5.
pub(super) fn named_only(key: &GroupKey, entry: &ConfigEntry, is_v3: bool) -> Value {
    let app = entry.detail().app;
    let kind = entry.content_type().as_str();
    if is_v3 {
        return basic(
            key,
            "0",
            ContentSummary { md5: None, kind: Some(kind) },
            &app,
            0,
            entry.modified().0,
        );
    }
    json!({
        "id": "0",
        "dataId": key.data_id(),
        "group": key.group(),
        "content": null,
        "md5": null,
        "encryptedDataKey": null,
        "tenant": key.namespace(),
        "appName": app,
        "type": kind,
        "lastModified": entry.modified().0,
    })
}

/// Renders a gray release rule as Nacos stores it.
fn rule_text(gray: &GrayRelease) -> String {
    let is_by_labels = matches!(gray.rule, GrayRule::Labels(_));
    let (kind, version) =
        if is_by_labels { ("tagv2", "1.1.0") } else { (gray.rule.kind(), "1.0.0") };
    json!({
        "type": kind,
        "version": version,
        "expr": gray.rule.expression(),
        "priority": gray.priority,
    })
    .to_string()
}

fn addresses(gray: &GrayRelease) -> &str {
    match &gray.rule {
        GrayRule::Beta(addresses) => addresses,
        GrayRule::Tag(_) | GrayRule::Labels(_) | GrayRule::Rollout(_) => "",
    }
}

/// Renders a beta release for v1.
pub(super) fn beta_v1(key: &GroupKey, gray: &GrayRelease) -> Value {
    json!({
        "id": gray.create_revision.0.to_string(),
        "dataId": key.data_id(),
        "group": key.group(),
        "content": text(&gray.content),
        "md5": gray.md5.to_string(),
        "encryptedDataKey": gray.encrypted_data_key,
        "tenant": key.namespace(),
        "appName": gray.app,
        "type": null,
        "betaIps": addresses(gray),
    })
}

/// Renders a gray release for v3. The console API adds the type of the formal content.
pub(super) fn gray_v3(key: &GroupKey, gray: &GrayRelease, kind: Option<&str>) -> Value {
    let id = gray.create_revision.0.to_string();
    let content = ContentSummary { md5: Some(gray.md5.to_string()), kind };
    with(
        basic(key, &id, content, &gray.app, 0, gray.modified.0),
        json!({
            "content": text(&gray.content),
            "desc": null,
            "encryptedDataKey": gray.encrypted_data_key,
            "createUser": null_if_empty(&gray.source.user),
            "createIp": null_if_empty(&gray.source.ip),
            "configTags": null,
            "grayName": gray.name,
            "grayRule": rule_text(gray),
        }),
    )
}

/// Renders the `extInfo` field of a history entry: a JSON string with the config's metadata or gray
/// rule and, if `record` is given, the cause and revision of the change.
fn ext_info(payload: &HistoryPayload, record: Option<&HistoryRecord>) -> String {
    let mut row = Map::new();
    let mut put = |name: &str, value: &str| {
        if !value.is_empty() {
            row.insert(name.to_owned(), value.into());
        }
    };
    match payload {
        HistoryPayload::Formal(entry) => {
            let detail = entry.detail();
            put("src_user", &detail.source.user);
            put("type", entry.content_type().as_str());
            put("config_tags", &detail.tags);
            put("c_desc", &detail.description);
            put("c_use", &detail.used_for);
            put("effect", &detail.effect);
            put("c_schema", &detail.schema);
        }
        HistoryPayload::Gray(gray) => {
            put("gray_name", &gray.name);
            put("src_user", &gray.source.user);
            put("gray_rule", &rule_text(gray));
        }
    }
    if let Some(record) = record {
        use quorate_core::command::Cause;
        match record.cause {
            Cause::Publish => {}
            Cause::Import => put("cause", "import"),
            Cause::Clone => put("cause", "clone"),
            Cause::Restore => put("cause", "restore"),
            Cause::Rollback { history_id: of } => {
                put("cause", "rollback");
                put("rollback_of", &of.to_string());
            }
        }
        put("revision", &record.revision.to_string());
    }
    Value::Object(row).to_string()
}

fn payload_fields(payload: &HistoryPayload) -> (String, String, &'static str) {
    match payload {
        HistoryPayload::Formal(entry) => {
            let detail = entry.detail();
            (detail.app, detail.encrypted_data_key, "formal")
        }
        HistoryPayload::Gray(gray) => {
            (gray.app.to_string(), gray.encrypted_data_key.to_string(), "gray")
        }
    }
}

/// The creation time that Nacos's embedded storage reports for every history entry.
const CREATED: &str = "2010-05-05T00:00:00.000+00:00";

/// Renders a history entry for v1 and v2, either complete or as a list row.
pub(super) fn history_v1(record: &HistoryRecord, is_detail: bool) -> Value {
    let (app, encrypted_data_key, publish_type) = payload_fields(&record.payload);
    let detail_only = |value: String| if is_detail { Value::from(value) } else { Value::Null };
    json!({
        "id": record.id.to_string(),
        "lastId": -1,
        "dataId": record.key.data_id(),
        "group": record.key.group(),
        "tenant": record.key.namespace(),
        "appName": app,
        "md5": detail_only(record.payload.md5().to_string()),
        "content": is_detail.then(|| text(&record.payload.content())),
        "srcIp": record.source.ip,
        "srcUser": null_if_empty(&record.source.user),
        "opType": format!("{:<10}", record.operation.op_type()),
        "publishType": publish_type,
        "grayName": record.payload.gray_name().unwrap_or_default(),
        "extInfo": ext_info(&record.payload, Some(record)),
        "createdTime": CREATED,
        "lastModifiedTime": iso8601(record.time.0),
        "encryptedDataKey": detail_only(encrypted_data_key),
    })
}

/// Renders a history entry for v3, either complete or as a list row.
pub(super) fn history_v3(record: &HistoryRecord, is_detail: bool) -> Value {
    let (app, encrypted_data_key, publish_type) = payload_fields(&record.payload);
    let id = record.id.to_string();
    let content = match &record.payload {
        _ if !is_detail => ContentSummary::default(),
        HistoryPayload::Formal(entry) => md5_and_type(entry),
        HistoryPayload::Gray(gray) => {
            ContentSummary { md5: Some(gray.md5.to_string()), kind: None }
        }
    };
    let row = with(
        basic(&record.key, &id, content, &app, record.time.0, record.time.0),
        json!({
            "srcIp": record.source.ip,
            "srcUser": null_if_empty(&record.source.user),
            "opType": record.operation.op_type(),
            "publishType": publish_type,
        }),
    );
    if !is_detail {
        return row;
    }
    with(
        row,
        json!({
            "content": text(&record.payload.content()),
            "encryptedDataKey": encrypted_data_key,
            "grayName": record.payload.gray_name().unwrap_or_default(),
            "extInfo": ext_info(&record.payload, Some(record)),
        }),
    )
}

/// Renders a history entry with the versions before and after the change.
pub(super) fn history_with_versions(
    record: &HistoryRecord,
    next: Option<&HistoryPayload>,
) -> Value {
    use quorate_core::model::history::Operation;
    let (app, _, publish_type) = payload_fields(&record.payload);
    let show = |payload: Option<&HistoryPayload>, absent: Value| match payload {
        None => [absent.clone(), absent.clone(), absent.clone(), absent],
        Some(payload) => [
            payload.md5().to_string().into(),
            text(&payload.content()).into(),
            payload_fields(payload).1.into(),
            ext_info(payload, None).into(),
        ],
    };
    let (original, updated) = match record.operation {
        Operation::Insert => (show(None, "".into()), show(Some(&record.payload), Value::Null)),
        Operation::Update => (show(Some(&record.payload), Value::Null), show(next, Value::Null)),
        Operation::Delete => (show(Some(&record.payload), Value::Null), show(None, Value::Null)),
    };
    let [original_md5, original_content, original_key, original_extra] = original;
    let [updated_md5, updated_content, updated_key, updated_extra] = updated;
    json!({
        "id": record.id,
        "lastId": -1,
        "dataId": record.key.data_id(),
        "group": record.key.group(),
        "tenant": record.key.namespace(),
        "opType": record.operation.op_type(),
        "publishType": publish_type,
        "grayName": record.payload.gray_name().unwrap_or_default(),
        "appName": app,
        "srcIp": record.source.ip,
        "srcUser": null_if_empty(&record.source.user),
        "originalMd5": original_md5,
        "originalContent": original_content,
        "originalEncryptedDataKey": original_key,
        "originalExtInfo": original_extra,
        "updatedMd5": updated_md5,
        "updatedContent": updated_content,
        "updatedEncryptedDataKey": updated_key,
        "updateExtInfo": updated_extra,
        "createdTime": CREATED,
        "lastModifiedTime": iso8601(record.time.0),
    })
}

/// Renders a namespace.
pub(super) fn namespace(listed: &ListedNamespace) -> Value {
    json!({
        "namespace": listed.id,
        "namespaceShowName": listed.name,
        "namespaceDesc": listed.description,
        "quota": 200,
        "configCount": listed.configs,
        "type": u8::from(!listed.is_public()),
    })
}
