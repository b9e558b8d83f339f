//! `quorate namespace`: lists, creates, renames and deletes namespaces.

use serde_json::Value;

use super::{Desk, PUBLIC, namespace_check};
use crate::administer::good;
use crate::administer::show::{row, table, text};
use crate::text::pairs::encoded;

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
    pub(in crate::administer) async fn perform(self, desk: &Desk) -> Result<String, String> {
        match self {
            Self::List => Ok(desk.shown(&all(desk).await?, listed)),
            Self::Get { id } => {
                let namespace = existing(desk, &id).await?;
                Ok(desk.told(&namespace, listed(std::slice::from_ref(&namespace))))
            }
            Self::Add { id, name, description } => {
                let name = encoded(name.as_deref().unwrap_or(&id));
                let form = format!(
                    "customNamespaceId={}&namespaceName={name}&namespaceDesc={}",
                    encoded(&id),
                    encoded(&description)
                );
                let done = good(&desk.server.post_form(PATH, form).await?)?;
                Ok(desk.told(&done, format!("created namespace {id}\n")))
            }
            Self::Rename { id, name } => {
                let namespace = existing(desk, &id).await?;
                let description = namespace["namespaceDesc"].as_str().unwrap_or_default();
                let form = format!(
                    "namespaceId={}&namespaceName={}&namespaceDesc={}",
                    encoded(&id),
                    encoded(&name),
                    encoded(description)
                );
                let done = good(&desk.server.put_form(PATH, form).await?)?;
                Ok(desk.told(
                    &done,
                    format!("changed the display name of namespace {id} to {name:?}\n"),
                ))
            }
            Self::Remove { id, .. } if id.is_empty() || id == PUBLIC => {
                Err("the public namespace cannot be deleted".to_owned())
            }
            Self::Remove { id, is_forced } => {
                // The server reports success for a namespace that does not exist.
                existing(desk, &id).await?;
                let path = format!("{PATH}?namespaceId={}&force={is_forced}", encoded(&id));
                let response = desk.server.delete(&path).await?;
                if response.status == 409 {
                    return Err(format!(
                        "cannot delete namespace {id:?}: it still has configurations. Delete them first, or pass --force to keep them"
                    ));
                }
                Ok(desk.told(&good(&response)?, format!("deleted namespace {id}\n")))
            }
        }
    }
}

async fn all(desk: &Desk) -> Result<Vec<Value>, String> {
    let response = desk.get(&format!("{PATH}/list")).await?;
    Ok(response["data"].as_array().cloned().unwrap_or_default())
}

/// Returns the namespace with this ID, or an error that suggests the ID for a display name.
async fn existing(desk: &Desk, id: &str) -> Result<Value, String> {
    if let Some(found) = all(desk).await?.into_iter().find(|it| it["namespace"] == id.trim()) {
        return Ok(found);
    }
    let advice = namespace_check::suggestion(desk, id).await;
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
