//! Changes one setting of a stored version, without overwriting concurrent changes to the rest.

use serde_json::{Value, json};

use super::layout::{self, TAG, VersionKeys};
use super::model::StoredSpecification;
use super::query::{NameLookup, StoredServer, describe};
use crate::auth::AiName;
use crate::domain::ai::changes::{AiWrite, AiWritten, DocumentChanges};
use crate::domain::ai::documents::{self, JsonMap, encode, malformed, shortened};
use crate::domain::ai::error::AiError;
use crate::domain::ai::registry::AiRegistry;
use crate::domain::operation::error::OperationError;
use crate::platform::work_queue::{WORK_QUEUE, WorkClass};

/// A change to a version.
#[derive(Debug, Clone, Copy)]
pub(crate) enum VersionUpdate<'a> {
    MakeLatest,
    SetEnabled(bool),
    SetToolEnabled { tool: &'a str, is_enabled: bool },
}

/// Atomically changes a version, by default the latest, and returns that version.
///
/// # Errors
/// [`AiError::NotFound`], [`AiError::Invalid`] for an unknown tool, and those of
/// [`AiRegistry::write`].
pub(crate) async fn update(
    ai: &AiRegistry,
    write: AiWrite<'_>,
    version: Option<&str>,
    update: VersionUpdate<'_>,
) -> Result<AiWritten<String>, AiError> {
    let memory = match update {
        VersionUpdate::SetToolEnabled { .. } => documents::SPECIFICATION_MEMORY,
        VersionUpdate::MakeLatest | VersionUpdate::SetEnabled(_) => documents::STORED_MEMORY,
    };
    let attempt = || async {
        let slot = WORK_QUEUE.acquire(WorkClass::Write, 0, memory).await;
        let _slot = slot.map_err(OperationError::Work)?;
        let lookup = NameLookup::new(ai, write.name);
        let stored = lookup.get(None)?;
        let version = stored.version(write.name, version)?.version.clone();
        let changes =
            tokio::task::block_in_place(|| plan(&lookup, write.name, stored, &version, update))?;
        Ok((changes.prepare(&lookup.state, write), version))
    };
    ai.write_conditional(write, attempt).await
}

fn plan(
    lookup: &NameLookup<'_>,
    name: &AiName,
    StoredServer { id, key: index_key, mut index }: StoredServer,
    version: &str,
    update: VersionUpdate<'_>,
) -> Result<DocumentChanges, AiError> {
    let mut stored = lookup.read_version(&id, version)?;
    let server_key = VersionKeys::new(name.namespace(), &id, version)?.server;
    // Unlike `stored.server`, the document has the references to the tools and resources.
    let mut document: JsonMap = documents::read(&lookup.state, &server_key)?.unwrap_or_default();
    let mut changes = DocumentChanges::default();
    match update {
        VersionUpdate::MakeLatest => index.set_latest(version),
        VersionUpdate::SetEnabled(is_enabled) => {
            for server in [&mut document, &mut stored.server] {
                server.insert("enabled".to_owned(), is_enabled.into());
            }
        }
        VersionUpdate::SetToolEnabled { tool, is_enabled } => {
            let unknown = || {
                let tool = shortened(tool);
                let server = describe(name);
                AiError::Invalid(format!(
                    "version \"{version}\" of {server} has no tool \"{tool}\"; check its tool list"
                ))
            };
            let tools = stored.tools.as_ref().ok_or_else(unknown)?;
            let changed = with_tool_enabled(tools, tool, is_enabled)?.ok_or_else(unknown)?;
            changes.put(tools.key.clone(), encode(&changed), TAG);
            return Ok(changes);
        }
    }
    if index.latest() == Some(version) {
        index.summarize(&stored.server);
    }
    // Write both documents even if one is unchanged. The index copies fields of the latest version,
    // so a promotion must conflict with a concurrent edit of the same version.
    changes.put(server_key, encode(&document), TAG);
    changes.put(index_key, encode(&index), &layout::index_tags(name.name()));
    Ok(changes)
}

/// Returns the tool specification with the tool's flag set, or `None` if it has no such tool.
fn with_tool_enabled(
    stored: &StoredSpecification,
    tool: &str,
    is_enabled: bool,
) -> Result<Option<JsonMap>, AiError> {
    let mut specification = stored.parse()?;
    let mut tools = specification.get("tools").and_then(Value::as_array).into_iter().flatten();
    if !tools.any(|it| it.get("name").and_then(Value::as_str) == Some(tool)) {
        return Ok(None);
    }
    let meta = object_field(&mut specification, "toolsMeta").and_then(|it| object_field(it, tool));
    let meta = meta.ok_or_else(|| malformed(&stored.key, &"`toolsMeta` must hold objects"))?;
    meta.insert("enabled".to_owned(), is_enabled.into());
    Ok(Some(specification))
}

/// Returns a field that is an object, and creates it if it is absent or null.
fn object_field<'a>(parent: &'a mut JsonMap, name: &str) -> Option<&'a mut JsonMap> {
    let field = parent.entry(name).or_insert(Value::Null);
    if field.is_null() {
        *field = json!({});
    }
    field.as_object_mut()
}
