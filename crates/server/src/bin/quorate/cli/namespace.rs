//! `quorate namespace`: lists, creates, renames, freezes and deletes namespaces.

pub(super) mod args;
mod freeze;
mod unfreeze;

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use quorate::api::native_types::config::{ConfigList, ConfigSummary};
use quorate::api::native_types::policy::FreezeStatus;
use quorate::codec::form::encoded;
use quorate::domain::cluster::resource_counts::NamespaceCounts;
use quorate::domain::operation::config_kind::ConfigKind;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use self::args::NamespaceCommand;
use self::freeze::FreezeArgs;
use self::unfreeze::UnfreezeArgs;
use super::config::omissions;
use super::context::api_command::ApiCommand;
use super::context::{CommandContext, namespace_check};
use crate::client::resource_name::DEFAULT_NAMESPACE;
use crate::client::response::{DataEnvelope, NamespaceRow, Received, parse_response};
use crate::terminal::output::{plain_text, pluralize, print_error, row, table};

const PATH: &str = "/v3/console/core/namespace";

impl ApiCommand for NamespaceCommand {
    type Output = String;

    async fn perform(self, ctx: &CommandContext) -> Result<String> {
        match self {
            Self::List => {
                Ok(ctx.format_rows(&with_sizes(ctx, all(ctx).await?).await, format_table))
            }
            Self::Get { id } => {
                let rows = with_sizes(ctx, vec![existing(ctx, &id).await?]).await;
                let status = freeze::status(ctx, id.trim()).await;
                let text = format_table(&rows)
                    + &status.as_ref().map(freeze::describe).unwrap_or_default();
                let details = NamespaceDetails { namespace: rows.first(), status };
                Ok(ctx.format_result(&details, text))
            }
            Self::Create { id, name, description } => {
                let name = name.as_deref().unwrap_or(&id);
                let result = create(ctx, &id, name, &description.unwrap_or_default()).await?;
                Ok(ctx.format_result(&result, format!("created namespace {id}\n")))
            }
            // As in Nacos, the server reports success, and changes nothing.
            Self::Rename { id, .. } if id == DEFAULT_NAMESPACE => {
                bail!("the public namespace cannot be renamed")
            }
            Self::Rename { id, name } => {
                let namespace = existing(ctx, &id).await?;
                let description = namespace.description.as_deref().unwrap_or_default();
                let form = format!(
                    "namespaceId={}&namespaceName={}&namespaceDesc={}",
                    encoded(&id),
                    encoded(&name),
                    encoded(description)
                );
                let result: Value = parse_response(&ctx.server.put_form(PATH, form).await?)?;
                Ok(ctx.format_result(
                    &result,
                    format!("changed the display name of namespace {id} to {name:?}\n"),
                ))
            }
            // The server would read it as `public`, but it is more likely an unset variable.
            Self::Freeze(FreezeArgs { id, .. }) | Self::Unfreeze(UnfreezeArgs { id, .. })
                if id.trim().is_empty() =>
            {
                bail!("the namespace ID is blank; for the default namespace, use public")
            }
            Self::Freeze(args) => {
                // Check that the namespace exists, because a freeze of a misspelled one would
                // succeed and protect nothing.
                ensure_exists(ctx, &args.id).await?;
                args.perform(ctx).await
            }
            Self::Unfreeze(args) => args.perform(ctx).await,
            Self::Delete { id, .. } if id.is_empty() || id == DEFAULT_NAMESPACE => {
                bail!("the public namespace cannot be deleted")
            }
            Self::Delete { id, force } => {
                // Check that the namespace exists, because the server also reports success for one
                // that does not.
                existing(ctx, &id).await?;
                let path = format!("{PATH}?namespaceId={}&force={force}", encoded(&id));
                let response = ctx.server.delete(&path).await?;
                if matches!(response.status, 200 | 409)
                    && let Err(error) = report_contents(ctx, &id).await
                {
                    print_error(&format!(
                        "warning: cannot list the data in namespace {id}: {error:#}"
                    ));
                }
                // Any other conflict, such as a policy, has its own message.
                if response.status == 409 && response.error_code.as_deref() != Some("conflict") {
                    bail!(
                        "cannot delete namespace {id:?}: it still has configurations. Delete them first, or pass --force to keep them"
                    );
                }
                Ok(ctx.format_result(
                    &parse_response::<Value>(&response)?,
                    format!("deleted namespace {id}\n"),
                ))
            }
        }
    }
}

/// Lists the data in a namespace, none of which is deleted with it.
async fn report_contents(ctx: &CommandContext, id: &str) -> Result<()> {
    let mut counts = BTreeMap::<ConfigKind, usize>::new();
    let mut after = Some(String::new());
    // `all_rows` would warn that the deleted namespace does not exist.
    while let Some(cursor) = after {
        let path = format!(
            "/quorate/v1/configs?namespace={}&limit=1000&after={}",
            encoded(id),
            encoded(&cursor)
        );
        let page: ConfigList = ctx.server.get_json(&path).await?;
        page.configs.iter().for_each(|row| *counts.entry(row.kind()).or_default() += 1);
        after = page.next;
    }
    let counts: Vec<_> =
        counts.iter().map(|(kind, count)| pluralize(*count, kind.noun())).collect();
    if !counts.is_empty() {
        print_error(&format!(
            "warning: not deleted, and still served in namespace {id}: {}",
            counts.join(", ")
        ));
    }
    let staged = ctx.staged_omissions("is not deleted", Some(id), |name| name.namespace == id);
    omissions::warn(&staged.await?);
    Ok(())
}

pub(super) async fn create(
    ctx: &CommandContext,
    id: &str,
    name: &str,
    description: &str,
) -> Result<Value> {
    let form = format!(
        "customNamespaceId={}&namespaceName={}&namespaceDesc={}",
        encoded(id),
        encoded(name),
        encoded(description)
    );
    Ok(parse_response(&ctx.server.post_form(PATH, form).await?)?)
}

pub(super) async fn all(ctx: &CommandContext) -> Result<Vec<Received<NamespaceRow>>> {
    let response: DataEnvelope<Option<_>> = ctx.server.get_json(&format!("{PATH}/list")).await?;
    Ok(response.data.unwrap_or_default())
}

/// Returns the namespace with this ID, or an error that suggests the ID for a display name.
async fn existing(ctx: &CommandContext, id: &str) -> Result<Received<NamespaceRow>> {
    // The route reads a blank ID as `public`, and rejects an invalid one, such as a display name.
    if !id.trim().is_empty() && namespace_check::is_valid(id.trim()) {
        let response =
            ctx.server.get(&format!("{PATH}?namespaceId={}", encoded(id.trim()))).await?;
        if response.status != 404 {
            return Ok(parse_response::<DataEnvelope<_>>(&response)?.data);
        }
    }
    let advice = namespace_check::suggestion(ctx, id).await;
    let advice = advice.as_deref().unwrap_or("Check the ID with `quorate namespace list`.");
    bail!("namespace {id:?} not found. {advice}")
}

/// Fails unless a namespace was created or contains configurations.
async fn ensure_exists(ctx: &CommandContext, id: &str) -> Result<()> {
    let path = format!("/quorate/v1/configs?namespace={}&", encoded(id));
    if ctx.rows::<ConfigSummary>(&path, 1).await.is_ok_and(|list| !list.rows.is_empty()) {
        return Ok(());
    }
    existing(ctx, id).await.map(drop)
}

/// A namespace with the size that counts against the data quota.
#[derive(Serialize)]
struct SizedNamespace {
    #[serde(flatten)]
    row: Received<NamespaceRow>,
    bytes: Option<u64>,
}

/// The result of `namespace get`.
#[derive(Serialize)]
struct NamespaceDetails<'a> {
    #[serde(flatten)]
    namespace: Option<&'a SizedNamespace>,
    #[serde(flatten)]
    status: Option<FreezeStatus>,
}

#[derive(Default, Deserialize)]
struct NamespaceSizes {
    namespaces: Vec<NamespaceCounts>,
}

/// Adds the sizes that the server reports. The list also works for a caller who may not read them.
async fn with_sizes(
    ctx: &CommandContext,
    rows: Vec<Received<NamespaceRow>>,
) -> Vec<SizedNamespace> {
    let path = match rows.as_slice() {
        [only] => format!("/quorate/v1/counts?namespace={}", encoded(&only.id)),
        _ => "/quorate/v1/counts".to_owned(),
    };
    let sizes: NamespaceSizes = ctx.server.get_json(&path).await.unwrap_or_default();
    let sizes: BTreeMap<_, _> =
        sizes.namespaces.into_iter().filter_map(|it| Some((it.id, it.bytes?))).collect();
    rows.into_iter().map(|row| SizedNamespace { bytes: sizes.get(&row.id).copied(), row }).collect()
}

fn format_table(rows: &[SizedNamespace]) -> String {
    let mut lines = vec![row(["ID", "NAME", "CONFIGURATIONS", "SIZE", "DESCRIPTION"])];
    lines.extend(rows.iter().map(|SizedNamespace { row: it, bytes }| {
        let size =
            bytes.map_or_else(|| "-".to_owned(), |bytes| format!("{}KiB", bytes.div_ceil(1024)));
        let configs = plain_text(&it.config_count);
        let description = plain_text(&it.description);
        row([&it.id, &it.display_name, &configs, &size, &description])
    }));
    table(&lines)
}
