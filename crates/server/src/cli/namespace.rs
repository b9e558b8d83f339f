//! `quorate namespace`: lists, creates, renames and deletes namespaces.

pub(super) mod args;

use serde_json::Value;

use super::command_context::CommandContext;
use super::namespace_check;
use super::outcome::parse_response;
use super::output::{row, table, text};
use super::resource_name::DEFAULT_NAMESPACE;
use crate::codec::form::encoded;

/// A `namespace` subcommand. `name` is the display name.
#[derive(Debug, Clone)]
pub(crate) enum NamespaceTask {
    List,
    Get { id: String },
    Add { id: String, name: Option<String>, description: String },
    Rename { id: String, name: String },
    Remove { id: String, is_forced: bool },
}

const PATH: &str = "/v3/console/core/namespace";

impl NamespaceTask {
    pub(super) async fn perform(self, ctx: &CommandContext) -> Result<String, String> {
        match self {
            Self::List => Ok(ctx.format_rows(&all(ctx).await?, listed)),
            Self::Get { id } => {
                let namespace = existing(ctx, &id).await?;
                Ok(ctx.format_result(&namespace, listed(std::slice::from_ref(&namespace))))
            }
            Self::Add { id, name, description } => {
                let name = encoded(name.as_deref().unwrap_or(&id));
                let form = format!(
                    "customNamespaceId={}&namespaceName={name}&namespaceDesc={}",
                    encoded(&id),
                    encoded(&description)
                );
                let done = parse_response(&ctx.server.post_form(PATH, form).await?)?;
                Ok(ctx.format_result(&done, format!("created namespace {id}\n")))
            }
            Self::Rename { id, name } => {
                let namespace = existing(ctx, &id).await?;
                let description = namespace["namespaceDesc"].as_str().unwrap_or_default();
                let form = format!(
                    "namespaceId={}&namespaceName={}&namespaceDesc={}",
                    encoded(&id),
                    encoded(&name),
                    encoded(description)
                );
                let done = parse_response(&ctx.server.put_form(PATH, form).await?)?;
                Ok(ctx.format_result(
                    &done,
                    format!("changed the display name of namespace {id} to {name:?}\n"),
                ))
            }
            Self::Remove { id, .. } if id.is_empty() || id == DEFAULT_NAMESPACE => {
                Err("the public namespace cannot be deleted".to_owned())
            }
            Self::Remove { id, is_forced } => {
                // The server reports success for a namespace that does not exist.
                existing(ctx, &id).await?;
                let path = format!("{PATH}?namespaceId={}&force={is_forced}", encoded(&id));
                let response = ctx.server.delete(&path).await?;
                if response.status == 409 {
                    return Err(format!(
                        "cannot delete namespace {id:?}: it still has configurations. Delete them first, or pass --force to keep them"
                    ));
                }
                Ok(ctx.format_result(
                    &parse_response(&response)?,
                    format!("deleted namespace {id}\n"),
                ))
            }
        }
    }
}

async fn all(ctx: &CommandContext) -> Result<Vec<Value>, String> {
    let response = ctx.get(&format!("{PATH}/list")).await?;
    Ok(response["data"].as_array().cloned().unwrap_or_default())
}

/// Returns the namespace with this ID, or an error that suggests the ID for a display name.
async fn existing(ctx: &CommandContext, id: &str) -> Result<Value, String> {
    if let Some(found) = all(ctx).await?.into_iter().find(|it| it["namespace"] == id.trim()) {
        return Ok(found);
    }
    let advice = namespace_check::suggestion(ctx, id).await;
    let advice = advice.as_deref().unwrap_or("Check the ID with `quorate namespace list`.");
    Err(format!("namespace {id:?} not found. {advice}"))
}

fn listed(rows: &[Value]) -> String {
    let mut lines = vec![row(["ID", "NAME", "CONFIGURATIONS", "DESCRIPTION"])];
    lines.extend(rows.iter().map(|it| {
        row(["namespace", "namespaceShowName", "configCount", "namespaceDesc"]
            .map(|key| text(&it[key])))
    }));
    table(&lines)
}
