//! JSON representations of configs, history entries and namespaces, with fields in Nacos's order.

use quorate_core::key::GroupKey;
use quorate_core::kind::config::ConfigDatum;
use quorate_core::kind::gray::{Gray, Rule};
use quorate_core::kind::history::{History, Kept};
use serde_json::{Map, Value, json};

use crate::operations::namespace::ListedNamespace;
use crate::operations::search::id_of;
use crate::text::date::iso8601;

/// Returns the string, or `null` if it is empty.
fn filled(text: &str) -> Value {
    if text.is_empty() { Value::Null } else { Value::from(text) }
}

fn text(content: &[u8]) -> String {
    String::from_utf8_lossy(content).into_owned()
}

/// Renders a config for a v1 list.
pub(super) fn listed_v1(key: &GroupKey, datum: &ConfigDatum, with_key: bool) -> Value {
    let detail = datum.detail();
    json!({
        "id": id_of(key).to_string(),
        "dataId": key.data_id(),
        "group": key.group(),
        "content": text(&datum.content()),
        "md5": datum.md5().to_string(),
        "encryptedDataKey": if with_key { Value::from(detail.encrypted_data_key) } else { Value::Null },
        "tenant": key.namespace(),
        "appName": detail.app,
        "type": datum.content_type().as_str(),
    })
}

/// Renders a config for the v1 detail response.
pub(super) fn detail_v1(key: &GroupKey, datum: &ConfigDatum) -> Value {
    let mut row = listed_v1(key, datum, true);
    if let (Some(row), Value::Object(more)) = (row.as_object_mut(), described(datum, false)) {
        row.extend(more);
    }
    row
}

/// Renders a config's metadata. `with_type` adds the type, for responses that contain only
/// metadata.
pub(super) fn described(datum: &ConfigDatum, with_type: bool) -> Value {
    let detail = datum.detail();
    let mut row = Map::new();
    let mut put = |name: &str, value: Value| drop(row.insert(name.to_owned(), value));
    put("createTime", datum.modified().0.into());
    put("modifyTime", datum.modified().0.into());
    put("createUser", filled(&detail.writer.user));
    put("createIp", filled(&detail.writer.ip));
    put("desc", filled(&detail.description));
    put("use", filled(&detail.used_for));
    put("effect", filled(&detail.effect));
    if with_type {
        put("type", datum.content_type().as_str().into());
    }
    put("schema", filled(&detail.schema));
    put("configTags", filled(&detail.tags));
    Value::Object(row)
}

/// Renders the fields that all v3 rows start with.
fn basic(
    key: &GroupKey,
    id: &str,
    (md5, kind): (Option<String>, Option<&str>),
    app: &str,
    times: (u64, u64),
) -> Value {
    json!({
        "id": id,
        "namespaceId": key.namespace(),
        "groupName": key.group(),
        "dataId": key.data_id(),
        "md5": md5,
        "type": kind,
        "appName": app,
        "createTime": times.0,
        "modifyTime": times.1,
    })
}

/// Returns the MD5 and type of the formal content.
fn content_of(datum: &ConfigDatum) -> (Option<String>, Option<&'static str>) {
    (Some(datum.md5().to_string()), Some(datum.content_type().as_str()))
}

fn with(mut row: Value, more: Value) -> Value {
    if let (Some(row), Value::Object(more)) = (row.as_object_mut(), more) {
        row.extend(more);
    }
    row
}

/// Renders a config for a v3 list.
pub(super) fn listed_v3(key: &GroupKey, datum: &ConfigDatum) -> Value {
    let detail = datum.detail();
    let row = basic(key, &id_of(key).to_string(), content_of(datum), &detail.app, (0, 0));
    let mut fields = Map::new();
    for (name, value) in row.as_object().into_iter().flatten() {
        fields.insert(name.clone(), value.clone());
        // Nacos 3.2 adds these two fields. Insert them here so that the last field stays last.
        if name == "md5" {
            fields.insert("desc".to_owned(), filled(&detail.description));
            fields.insert("configTags".to_owned(), filled(&detail.tags));
        }
    }
    Value::Object(fields)
}

/// Renders a config for the v3 detail response.
pub(super) fn detail_v3(key: &GroupKey, datum: &ConfigDatum) -> Value {
    let detail = datum.detail();
    let modified = datum.modified().0;
    let id = id_of(key).to_string();
    let row = basic(key, &id, content_of(datum), &detail.app, (modified, modified));
    let row = with(
        row,
        json!({
        "content": text(&datum.content()),
        "desc": filled(&detail.description),
        "encryptedDataKey": detail.encrypted_data_key,
        "createUser": filled(&detail.writer.user),
        "createIp": filled(&detail.writer.ip),
        "configTags": filled(&detail.tags),
        }),
    );
    // Nacos omits these fields. A publish without them clears them, so editors need their values.
    let rest = [("use", &detail.used_for), ("effect", &detail.effect), ("schema", &detail.schema)];
    let rest = rest.into_iter().filter(|(_, value)| !value.is_empty());
    with(row, rest.map(|(name, value)| (name, value.as_str())).collect::<Value>())
}

/// Renders a config for a namespace's list, without content or MD5.
pub(super) fn named_only(key: &GroupKey, datum: &ConfigDatum, is_v3: bool) -> Value {
    let app = datum.detail().app;
    let kind = datum.content_type().as_str();
    if is_v3 {
        return basic(key, "0", (None, Some(kind)), &app, (0, datum.modified().0));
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
        "lastModified": datum.modified().0,
    })
}

/// Renders a gray release rule as Nacos stores it.
fn rule_text(gray: &Gray) -> String {
    json!({
        "type": gray.rule.kind(),
        "version": "1.0.0",
        "expr": gray.rule.expression(),
        "priority": gray.priority,
    })
    .to_string()
}

fn addresses(gray: &Gray) -> &str {
    match &gray.rule {
        Rule::Beta(addresses) => addresses,
        Rule::Tag(_) => "",
    }
}

/// Renders a beta release for v1.
pub(super) fn beta_v1(key: &GroupKey, gray: &Gray) -> Value {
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
pub(super) fn gray_v3(key: &GroupKey, gray: &Gray, kind: Option<&str>) -> Value {
    let id = gray.create_revision.0.to_string();
    let content = (Some(gray.md5.to_string()), kind);
    with(
        basic(key, &id, content, &gray.app, (0, gray.modified.0)),
        json!({
            "content": text(&gray.content),
            "desc": null,
            "encryptedDataKey": gray.encrypted_data_key,
            "createUser": filled(&gray.writer.user),
            "createIp": filled(&gray.writer.ip),
            "configTags": null,
            "grayName": gray.name,
            "grayRule": rule_text(gray),
        }),
    )
}

/// Renders `extInfo`: the fields of a history entry that have no column in Nacos's table, and the
/// cause of the change.
fn extra(kept: &Kept, record: Option<&History>) -> String {
    let mut row = Map::new();
    let mut put = |name: &str, value: &str| {
        if !value.is_empty() {
            row.insert(name.to_owned(), value.into());
        }
    };
    match kept {
        Kept::Formal(datum) => {
            let detail = datum.detail();
            put("src_user", &detail.writer.user);
            put("type", datum.content_type().as_str());
            put("config_tags", &detail.tags);
            put("c_desc", &detail.description);
            put("c_use", &detail.used_for);
            put("effect", &detail.effect);
            put("c_schema", &detail.schema);
        }
        Kept::Gray(gray) => {
            put("gray_name", &gray.name);
            put("src_user", &gray.writer.user);
            put("gray_rule", &rule_text(gray));
        }
    }
    if let Some(record) = record {
        use quorate_core::command::Cause;
        match record.cause {
            Cause::Publish => {}
            Cause::Import => put("cause", "import"),
            Cause::Clone => put("cause", "clone"),
            Cause::Rollback { of } => {
                put("cause", "rollback");
                put("rollback_of", &of.to_string());
            }
        }
        put("revision", &record.revision.to_string());
    }
    Value::Object(row).to_string()
}

fn of_kept(kept: &Kept) -> (String, String, &'static str) {
    match kept {
        Kept::Formal(datum) => {
            let detail = datum.detail();
            (detail.app, detail.encrypted_data_key, "formal")
        }
        Kept::Gray(gray) => (gray.app.to_string(), gray.encrypted_data_key.to_string(), "gray"),
    }
}

/// The creation time that Nacos's embedded storage reports for every history entry.
const CREATED: &str = "2010-05-05T00:00:00.000+00:00";

/// Renders a history entry for v1 and v2, either complete or as a list row.
pub(super) fn history_v1(record: &History, is_whole: bool) -> Value {
    let (app, encrypted_data_key, publish_type) = of_kept(&record.kept);
    let whole = |value: String| if is_whole { Value::from(value) } else { Value::Null };
    json!({
        "id": record.id.to_string(),
        "lastId": -1,
        "dataId": record.key.data_id(),
        "group": record.key.group(),
        "tenant": record.key.namespace(),
        "appName": app,
        "md5": whole(record.kept.md5().to_string()),
        "content": is_whole.then(|| text(&record.kept.content())),
        "srcIp": record.writer.ip,
        "srcUser": filled(&record.writer.user),
        "opType": format!("{:<10}", record.operation.letter()),
        "publishType": publish_type,
        "grayName": record.kept.gray_name().unwrap_or_default(),
        "extInfo": extra(&record.kept, Some(record)),
        "createdTime": CREATED,
        "lastModifiedTime": iso8601(record.time.0),
        "encryptedDataKey": whole(encrypted_data_key),
    })
}

/// Renders a history entry for v3, either complete or as a list row.
pub(super) fn history_v3(record: &History, is_whole: bool) -> Value {
    let (app, encrypted_data_key, publish_type) = of_kept(&record.kept);
    let id = record.id.to_string();
    let content = match &record.kept {
        _ if !is_whole => (None, None),
        Kept::Formal(datum) => content_of(datum),
        Kept::Gray(gray) => (Some(gray.md5.to_string()), None),
    };
    let row = with(
        basic(&record.key, &id, content, &app, (record.time.0, record.time.0)),
        json!({
            "srcIp": record.writer.ip,
            "srcUser": filled(&record.writer.user),
            "opType": record.operation.letter(),
            "publishType": publish_type,
        }),
    );
    if !is_whole {
        return row;
    }
    with(
        row,
        json!({
            "content": text(&record.kept.content()),
            "encryptedDataKey": encrypted_data_key,
            "grayName": record.kept.gray_name().unwrap_or_default(),
            "extInfo": extra(&record.kept, Some(record)),
        }),
    )
}

/// Renders a history entry with the versions before and after the change.
pub(super) fn history_beside(record: &History, made: Option<&Kept>) -> Value {
    use quorate_core::kind::history::Operation;
    let (app, _, publish_type) = of_kept(&record.kept);
    let show = |kept: Option<&Kept>, absent: Value| match kept {
        None => [absent.clone(), absent.clone(), absent.clone(), absent],
        Some(kept) => [
            kept.md5().to_string().into(),
            text(&kept.content()).into(),
            of_kept(kept).1.into(),
            extra(kept, None).into(),
        ],
    };
    let (original, updated) = match record.operation {
        Operation::Insert => (show(None, "".into()), show(Some(&record.kept), Value::Null)),
        Operation::Update => (show(Some(&record.kept), Value::Null), show(made, Value::Null)),
        Operation::Delete => (show(Some(&record.kept), Value::Null), show(None, Value::Null)),
    };
    let [original_md5, original_content, original_key, original_extra] = original;
    let [updated_md5, updated_content, updated_key, updated_extra] = updated;
    json!({
        "id": record.id,
        "lastId": -1,
        "dataId": record.key.data_id(),
        "group": record.key.group(),
        "tenant": record.key.namespace(),
        "opType": record.operation.letter(),
        "publishType": publish_type,
        "grayName": record.kept.gray_name().unwrap_or_default(),
        "appName": app,
        "srcIp": record.writer.ip,
        "srcUser": filled(&record.writer.user),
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
