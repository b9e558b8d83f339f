//! Adds the absent fields that Nacos's HTTP responses have as nulls. nacos-mcp-router fails on a
//! response that lacks one of them.

use serde_json::{Value, json};

const SERVER: &[&str] = &[
    "description",
    "protocol",
    "frontProtocol",
    "repository",
    "packages",
    "icons",
    "websiteUrl",
    "remoteServerConfig",
    "localServerConfig",
    "capabilities",
];
const DETAIL: &[&str] = &["backendEndpoints", "frontendEndpoints", "toolSpec", "resourceSpec"];
const VERSION: &[&str] = &["release_date"];
const REMOTE_CONFIG: &[&str] = &["serviceRef", "exportPath", "frontEndpointConfigList"];
const SERVICE_REF: &[&str] = &["namespaceId", "groupName", "serviceName", "transportProtocol"];
const ENDPOINT: &[&str] = &["protocol", "path", "headers"];
const TOOL: &[&str] = &["name", "description", "inputSchema"];

/// Adds fields to the object at a JSON pointer, or to each object in the array there.
fn add_nulls(document: &mut Value, pointer: &str, fields: &[&str]) {
    let objects = match document.pointer_mut(pointer) {
        Some(Value::Array(items)) => items.as_mut_slice(),
        Some(single) => std::slice::from_mut(single),
        None => return,
    };
    for object in objects.iter_mut().filter_map(Value::as_object_mut) {
        for field in fields {
            object.entry(*field).or_insert(Value::Null);
        }
    }
}

/// Completes an item of the server list.
pub(super) fn complete_summary(mut summary: Value) -> Value {
    for (pointer, fields) in
        [("", SERVER), ("/versionDetail", VERSION), ("/versionDetails", VERSION)]
    {
        add_nulls(&mut summary, pointer, fields);
    }
    summary
}

/// Completes the detail of a version.
pub(super) fn complete_detail(mut detail: Value) -> Value {
    for (pointer, fields) in [
        ("", SERVER),
        ("", DETAIL),
        ("/versionDetail", VERSION),
        ("/allVersions", VERSION),
        ("/remoteServerConfig", REMOTE_CONFIG),
        ("/remoteServerConfig/serviceRef", SERVICE_REF),
        ("/backendEndpoints", ENDPOINT),
        ("/frontendEndpoints", ENDPOINT),
        ("/toolSpec/tools", TOOL),
    ] {
        add_nulls(&mut detail, pointer, fields);
    }
    // A specification that was written directly may lack these, and they must not be null.
    if let Some(Value::Object(specification)) = detail.get_mut("toolSpec") {
        for (field, empty) in [("tools", json!([])), ("toolsMeta", json!({}))] {
            if specification.get(field).is_none_or(Value::is_null) {
                specification.insert(field.to_owned(), empty);
            }
        }
    }
    detail
}
