//! Keeps an ordinary config write from storing an AI registry document that queries cannot read, and
//! an import or clone from displacing an MCP server.
//!
//! This is weaker than the validation of a release, because documents from Nacos must stay valid.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::command::ChangeItem;
use quorate_core::key::GroupKey;
use quorate_core::model::config::ConfigEntry;
use quorate_raft::node::Node;
use serde_json::Value;
use tokio::time::Instant;

use self::DocumentShape::{Flag, List, Matching, Object, Required, Text};
use super::registry_gaps::{duplicates, server_name};
use crate::codec::bounded_json::{self, MAX_GROWTH};
use crate::domain::operation::error::OperationError;
use crate::domain::operation::registry_document::{
    MAX_ADDRESSES, MAX_NAME_CHARS, RegistryDocument, SPECIFICATION_MEMORY, STORED_MEMORY,
    is_endpoint_host,
};
use crate::platform::work_queue::{SMALL_MEMORY, WORK_QUEUE, WorkClass};

/// Maximum size of a document that is checked without the work queue. A wait there would make
/// concurrent releases conflict more often.
const MAX_INLINE_BYTES: usize = 16 << 10;
/// Maximum wait for the writes that other nodes have acknowledged.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);

/// The JSON type of a value. Unless it is required, it may also be null or absent.
#[derive(Clone, Copy)]
enum DocumentShape {
    Text,
    Flag,
    List(&'static DocumentShape),
    /// An object with these known fields. It may have others.
    Object(&'static [(&'static str, DocumentShape)]),
    /// A value that passes a test, even if it is null, and the description of such values.
    Matching(fn(&Value) -> bool, &'static str),
    /// A value that is neither null, a blank string nor an empty array.
    Required(&'static DocumentShape),
}

const NAME: (&str, DocumentShape) = ("name", Required(&Text));
const VERSION: (&str, DocumentShape) = ("version", Required(&Text));
const ANY_OBJECT: DocumentShape = Object(&[]);
const OBJECTS: DocumentShape = List(&ANY_OBJECT);
const INDEX_VERSION: DocumentShape = Object(&[
    VERSION,
    ("release_date", Text),
    ("is_latest", Flag),
    ("createdAt", Text),
    ("updatedAt", Text),
    ("latest", Matching(Value::is_boolean, "true or false")),
]);
const INDEX: DocumentShape = Object(&[
    NAME,
    ("latestPublishedVersion", Text),
    ("versionDetails", Required(&List(&Required(&INDEX_VERSION)))),
]);
const SERVER: DocumentShape = Object(&[
    NAME,
    ("protocol", Text),
    ("description", Text),
    ("enabled", Flag),
    ("versionDetail", ANY_OBJECT),
    ("toolsDescriptionRef", Text),
    ("resourceDescriptionRef", Text),
]);
const SERVICE_REF: DocumentShape = Object(&[
    ("namespaceId", Text),
    ("groupName", Text),
    ("serviceName", Text),
    ("transportProtocol", Text),
    (
        "addresses",
        Matching(
            is_address_list,
            "a list of at most 1000 objects with a valid `address` and `port`",
        ),
    ),
]);
const FRONTEND: DocumentShape = Object(&[
    ("protocol", Text),
    ("endpointType", Text),
    ("path", Text),
    ("headers", List(&Required(&ANY_OBJECT))),
]);
const REMOTE_SERVER: DocumentShape = Object(&[(
    "remoteServerConfig",
    Object(&[
        ("serviceRef", SERVICE_REF),
        ("exportPath", Text),
        ("frontEndpointConfigList", List(&Required(&FRONTEND))),
    ]),
)]);
const TOOLS: DocumentShape = Object(&[
    ("tools", List(&Object(&[NAME, ("description", Text), ("inputSchema", ANY_OBJECT)]))),
    ("toolsMeta", ANY_OBJECT),
    ("securitySchemes", OBJECTS),
]);
const RESOURCES: DocumentShape = Object(&[("resources", OBJECTS), ("resourceTemplates", OBJECTS)]);
const CARD: DocumentShape = Object(&[
    NAME,
    VERSION,
    ("description", Text),
    ("url", Text),
    ("capabilities", ANY_OBJECT),
    ("skills", OBJECTS),
    ("additionalInterfaces", OBJECTS),
    ("supportedInterfaces", OBJECTS),
]);

fn is_address_list(value: &Value) -> bool {
    let is_valid = |item: &Value| {
        let port = item.get("port").and_then(Value::as_u64);
        item.get("address").and_then(Value::as_str).is_some_and(is_endpoint_host)
            && port.is_some_and(|port| (1..=65_535).contains(&port))
    };
    value.as_array().is_some_and(|all| all.len() <= MAX_ADDRESSES && all.iter().all(is_valid))
}

/// The reason a registry document is invalid. It never quotes the content.
#[derive(Debug, thiserror::Error)]
pub enum InvalidDocument {
    #[error("cannot parse the JSON: {0}")]
    Syntax(#[from] serde_json::Error),
    #[error("`${path}` must be {expected}")]
    Field { path: String, expected: &'static str },
}

impl DocumentShape {
    fn check(self, value: &Value, path: &dyn Fn() -> String) -> Result<(), InvalidDocument> {
        let is_empty = value.is_null()
            || value.as_str().is_some_and(|text| text.trim().is_empty())
            || value.as_array().is_some_and(Vec::is_empty);
        let expected = match (self, value) {
            (Matching(test, _), _) if test(value) => return Ok(()),
            (Matching(_, expected), _) => expected,
            (Required(_), _) if is_empty => "present and not empty",
            (Required(shape), _) => return shape.check(value, path),
            (_, Value::Null) | (Text, Value::String(_)) | (Flag, Value::Bool(_)) => return Ok(()),
            (List(shape), Value::Array(items)) => {
                let check = |(at, item)| shape.check(item, &|| format!("{}[{at}]", path()));
                return items.iter().enumerate().try_for_each(check);
            }
            (Object(fields), Value::Object(object)) => {
                return fields.iter().try_for_each(|(name, shape)| {
                    let absent = matches!(shape, Required(_)).then_some(&Value::Null);
                    let Some(value) = object.get(*name).or(absent) else { return Ok(()) };
                    shape.check(value, &|| format!("{}.{name}", path()))
                });
            }
            (Text, _) => "a string",
            (Flag, _) => "true or false",
            (List(_), _) => "an array",
            (Object(_), _) => "an object",
        };
        Err(InvalidDocument::Field { path: path(), expected })
    }
}

fn validate(
    document: RegistryDocument,
    data_id: &str,
    content: &[u8],
) -> Result<(), InvalidDocument> {
    let (shape, memory) = match document {
        RegistryDocument::McpIndex | RegistryDocument::AgentIndex => (&INDEX, STORED_MEMORY),
        RegistryDocument::McpServer => (&SERVER, STORED_MEMORY),
        RegistryDocument::McpTools => (&TOOLS, SPECIFICATION_MEMORY),
        RegistryDocument::McpResources => (&RESOURCES, SPECIFICATION_MEMORY),
        RegistryDocument::AgentCard => (&CARD, STORED_MEMORY),
    };
    let value: Value = bounded_json::parse(content, memory)?;
    Required(shape).check(&value, &String::new)?;
    let text = |field: &str| value.get(field).and_then(Value::as_str).unwrap_or_default();
    if document == RegistryDocument::McpServer && !text("protocol").eq_ignore_ascii_case("stdio") {
        REMOTE_SERVER.check(&value, &String::new)?;
    }
    let name = text("name");
    let is_illegal =
        name.encode_utf16().nth(MAX_NAME_CHARS).is_some() || name.contains(char::is_control);
    let expected = if document == RegistryDocument::McpIndex && is_illegal {
        "one line of at most 128 characters"
    } else if !document.describes(data_id, content) {
        "the name of the agent in the data ID"
    } else {
        return Ok(());
    };
    Err(InvalidDocument::Field { path: ".name".to_owned(), expected })
}

/// Returns whether a new config with a document's name must be valid. The registry ignores the other
/// invalid configs, which may belong to an application.
const fn is_checked_on_creation(document: RegistryDocument) -> bool {
    use RegistryDocument as Document;
    match document {
        Document::McpServer | Document::McpTools | Document::McpResources => true,
        Document::McpIndex | Document::AgentIndex | Document::AgentCard => false,
    }
}

/// Returns whether a config has the name of a registry document, but not a valid content. Blocking.
pub fn is_invalid([_, group, data_id]: [&str; 3], content: &[u8]) -> bool {
    RegistryDocument::named(group, data_id)
        .is_some_and(|it| validate(it, data_id, content).is_err())
}

/// Checks content that is about to replace `stored`. Anything may replace an invalid document, so
/// that a document stored without this check can be edited. Blocking.
///
/// # Errors
/// [`InvalidDocument`].
pub fn check_replacement(
    [_, group, data_id]: [&str; 3],
    stored: Option<&[u8]>,
    content: &[u8],
) -> Result<(), InvalidDocument> {
    let Some(document) = RegistryDocument::named(group, data_id) else { return Ok(()) };
    let Err(reason) = validate(document, data_id, content) else { return Ok(()) };
    let is_valid = |stored| validate(document, data_id, stored).is_ok();
    if stored.map_or(is_checked_on_creation(document), is_valid) { Err(reason) } else { Ok(()) }
}

/// Like [`check_replacement`], but reads the stored config and runs in the work queue.
///
/// # Errors
/// [`OperationError::Invalid`], [`OperationError::Work`] or [`OperationError::Read`].
pub(in crate::domain) async fn check(
    node: &Node,
    key: &GroupKey,
    content: &Bytes,
) -> Result<(), OperationError> {
    let Some(document) = RegistryDocument::named(key.group(), key.data_id()) else { return Ok(()) };
    if content.len() <= MAX_INLINE_BYTES && validate(document, key.data_id(), content).is_ok() {
        return Ok(());
    }
    let queued = |content: Bytes| {
        let key = key.clone();
        let bytes = content.len();
        let job = move || validate(document, key.data_id(), &content);
        // Boxed, so that the wait does not enlarge the future of every other write.
        Box::pin(WORK_QUEUE.run(WorkClass::Write, bytes, bytes * MAX_GROWTH, job))
    };
    let Err(reason) = queued(content.clone()).await? else { return Ok(()) };
    // A valid document may have just been written through another node.
    let barrier = node.read_barrier(Instant::now() + CATCH_UP_TIMEOUT);
    Box::pin(barrier).await.map_err(OperationError::Read)?;
    let is_rejected = match node.store().config(key).0 {
        Some(stored) => queued(stored.content()).await?.is_ok(),
        None => is_checked_on_creation(document),
    };
    if !is_rejected {
        return Ok(());
    }
    let text = format!(
        "cannot publish {}/{}: invalid AI registry document: {reason}. Use `quorate mcp` or \
         `quorate agent-card` to change the registry",
        key.group(),
        key.data_id()
    );
    Err(OperationError::Invalid { part: 0, text })
}

/// Checks that changes give no MCP server the name of another, because clients get only one of them.
/// An agent needs no check: its name is its key.
///
/// # Errors
/// [`OperationError::Invalid`], [`OperationError::Work`] or [`OperationError::Read`].
pub(in crate::domain) async fn check_server_names(
    node: &Node,
    items: &[ChangeItem],
    deadline: Instant,
) -> Result<(), OperationError> {
    let mut planned = BTreeMap::new();
    for item in items.iter().filter(|it| it.key().group() == RegistryDocument::McpIndex.group()) {
        if let ChangeItem::Publish(publish) = item {
            planned.insert(item.key().clone(), publish.content.clone());
        }
    }
    if planned.is_empty() {
        return Ok(());
    }
    node.read_barrier(deadline).await.map_err(OperationError::Read)?;
    let state = node.store().snapshot();
    let find = move || {
        let stored = |key: &GroupKey| state.config(key).map(ConfigEntry::content);
        let result = |key: &GroupKey| planned.get(key).cloned().or_else(|| stored(key));
        let name = |key: &GroupKey, content: Option<Bytes>| server_name(key.parts(), &content?);
        let renamed = planned.keys().filter(|key| name(key, result(key)) != name(key, stored(key)));
        let clash = duplicates(&state, renamed, &|key| result(key).into()).into_iter().next()?;
        let key = GroupKey::parse(&clash.namespace, &clash.group, &clash.data_id).ok()?;
        name(&key, result(&key))
    };
    let Some(name) = WORK_QUEUE.run(WorkClass::Write, 0, SMALL_MEMORY, find).await? else {
        return Ok(());
    };
    // The caller may not be allowed to read the other server, so its ID is omitted.
    let text = format!(
        "cannot add MCP server {name:?}: a server with another ID has the same name. Add the version \
         with `quorate mcp publish`, or delete that server first"
    );
    Err(OperationError::Invalid { part: 0, text })
}
