//! Masks the credentials of an MCP server as in the configurations that store it.

use anyhow::Result;
use quorate::domain::config::masking::view::PLACEHOLDER;
use quorate::domain::operation::registry_document::RegistryDocument;
use serde_json::{Value, json};

use super::view::McpDetailView;
use crate::cli::ai::masking::{DocumentMasking, note_masked};
use crate::cli::context::CommandContext;
use crate::client::response::Received;

/// The fields that the server list shows too.
const SUMMARY_FIELDS: &str = "id name namespaceId version versionDetail allVersions protocol frontProtocol description \
    status capabilities";

/// Returns a server as the user may see it: masked, or with `--reveal` as stored.
pub(super) async fn apply(
    ctx: &CommandContext,
    detail: Received<McpDetailView>,
) -> Result<Received<McpDetailView>> {
    let load =
        |kind: RegistryDocument| DocumentMasking::load(ctx, kind, detail.data_id(kind.suffix()));
    let server = load(RegistryDocument::McpServer).await?;
    let mut document = json!(detail);
    let mut is_masked = false;
    for (field, value) in document.as_object_mut().into_iter().flatten() {
        if value.is_null() || SUMMARY_FIELDS.split(' ').any(|it| it == field) {
            continue;
        }
        let mut part = json!({field: value.take()});
        is_masked |= match field.as_str() {
            "toolSpec" => load(RegistryDocument::McpTools).await?.apply(&mut part),
            "resourceSpec" => load(RegistryDocument::McpResources).await?.apply(&mut part),
            _ => server.apply(&mut part),
        };
        *value = part.get_mut(field).map(Value::take).unwrap_or_default();
    }
    if is_masked {
        note_masked();
    }
    Ok(serde_json::from_value(document)?)
}

/// Masks the changes of a tool diff that have a secret on either side.
pub(super) async fn apply_to_diff(
    ctx: &CommandContext,
    server: &McpDetailView,
    diff: &mut Value,
) -> Result<()> {
    fn items<'a>(
        parent: &'a mut Value,
        field: &str,
    ) -> impl Iterator<Item = &'a mut Value> + use<'a> {
        parent.get_mut(field).and_then(Value::as_array_mut).into_iter().flatten()
    }
    let kind = RegistryDocument::McpTools;
    let masking = DocumentMasking::load(ctx, kind, server.data_id(kind.suffix())).await?;
    let mut is_masked = false;
    for change in items(diff, "tools").flat_map(|tool| items(tool, "changes")) {
        let text = |field: &str| change.get(field).and_then(Value::as_str);
        let keyword = text("keyword").unwrap_or_default();
        let path = format!("schema.properties.{}.{keyword}", text("path").unwrap_or_default());
        let is_secret = |side: &str| match serde_json::from_str::<Value>(side) {
            Ok(value) => masking.apply(&mut json!({&path: value})),
            // An excerpt of an object may lack the names that make its values secret.
            Err(_) if side.contains("\":") => masking.of(side.to_owned()).is_some(),
            Err(_) => masking.apply(&mut json!({&path: side})),
        };
        if !["before", "after"].into_iter().filter_map(text).any(is_secret) {
            continue;
        }
        is_masked = true;
        let message = format!("{keyword} changed");
        for (field, shown) in
            [("before", PLACEHOLDER), ("after", PLACEHOLDER), ("message", &message)]
        {
            if let Some(value) = change.get_mut(field).filter(|it| !it.is_null()) {
                *value = shown.into();
            }
        }
    }
    if is_masked {
        note_masked();
    }
    Ok(())
}
