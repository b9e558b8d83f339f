//! Warns or fails when a command uses a namespace that has not been created.
//!
//! As in Nacos, the server accepts any namespace ID, so a typo or a display name would go unnoticed.
//! The shared request helpers call [`note`] with the namespace of each write and of each read that
//! finds nothing. Outside a [`scope`], as in `quorate migrate`, nothing is recorded or checked.

use std::cell::RefCell;

use anyhow::{Result, bail};
use quorate::api::params;
use quorate::codec::form::encoded;
use quorate::codec::shell;
use quorate::domain::clients::spelling::is_misspelled_id;
use serde_json::Value;

use super::CommandContext;
use super::seen_namespaces::{SEEN_NAMESPACES, dismiss, note};
use crate::client::resource_name::DEFAULT_NAMESPACE;
use crate::client::response::{DataEnvelope, NamespaceRow, error_status};
use crate::terminal::output::print_error;

/// Runs `command`, then warns about each namespace that it used and that has not been created.
pub(in crate::cli) async fn scope<T>(ctx: &CommandContext, command: impl Future<Output = T>) -> T {
    let checked = async {
        // An invalid ID is probably a display name with spaces or Chinese characters. Most routes
        // reject it outright, so record it for the check in advance.
        ctx.namespace.iter().filter(|id| !is_valid(id)).for_each(|id| note(id));
        let result = command.await;
        warn(ctx).await;
        result
    };
    SEEN_NAMESPACES.scope(RefCell::default(), checked).await
}

pub(in crate::cli) fn is_valid(id: &str) -> bool {
    params::NAMESPACE.check(id).is_ok()
}

/// Warns about each namespace recorded so far that has not been created. Commands call this before
/// they wait for the user or for events.
pub(in crate::cli) async fn warn(ctx: &CommandContext) {
    let unchecked =
        SEEN_NAMESPACES.try_with(|noted| std::mem::take(&mut noted.borrow_mut().unchecked));
    for id in unchecked.unwrap_or_default() {
        if is_uncreated(ctx, &id).await {
            print_error(&format!("warning: {}", describe(&id, suggestion(ctx, &id).await)));
        }
    }
}

/// Fails if the selected namespace has not been created and is unused. Commands call this before they
/// report that there is nothing to do, which would be true of any mistyped ID.
pub(in crate::cli) async fn reject_unknown(ctx: &CommandContext) -> Result<()> {
    let id = ctx.default_namespace();
    if is_uncreated(ctx, id).await && !is_in_use(ctx, id).await {
        dismiss(id);
        bail!(describe(id, suggestion(ctx, id).await));
    }
    Ok(())
}

/// Fails before the first write to an ID that is another namespace's display name or misspelled ID.
/// For a configuration, the server's plan has this check.
pub(in crate::cli) async fn reject_near_miss(ctx: &CommandContext, id: &str) -> Result<()> {
    if is_uncreated(ctx, id).await
        && let Some(advice) = suggestion(ctx, id).await
        && !is_in_use(ctx, id).await
    {
        dismiss(id);
        bail!("{} Nothing was changed", describe(id, Some(advice)));
    }
    Ok(())
}

/// Returns false if the check fails or is denied, because that must not affect the command.
async fn is_uncreated(ctx: &CommandContext, id: &str) -> bool {
    if id == DEFAULT_NAMESPACE || id.trim().is_empty() {
        return false;
    } else if !is_valid(id) {
        return true;
    }
    let path = format!("/v3/console/core/namespace/exist?customNamespaceId={}", encoded(id));
    ctx.server.get_json::<DataEnvelope<bool>>(&path).await.is_ok_and(|exists| !exists.data)
}

/// Returns whether a namespace may have configurations, services or clients that the user can see.
async fn is_in_use(ctx: &CommandContext, id: &str) -> bool {
    for list in ["configs", "services", "clients"] {
        let path = format!("/quorate/v1/{list}?namespace={}&limit=1", encoded(id));
        let is_empty = match ctx.server.get_json::<Value>(&path).await {
            Ok(page) => page.get(list).and_then(Value::as_array).is_some_and(Vec::is_empty),
            Err(error) => matches!(error_status(&error), Some(400 | 403)),
        };
        if !is_empty {
            return true;
        }
    }
    false
}

/// Describes a namespace that has not been created, with the [`suggestion`] if there is one.
fn describe(id: &str, advice: Option<String>) -> String {
    let (problem, create) = if is_valid(id) {
        let create = format!(", or run `quorate namespace create {}`", shell::quote(id));
        ("has not been created or is not visible to you", create)
    } else {
        ("is not a valid namespace ID", String::new())
    };
    let advice =
        advice.unwrap_or_else(|| format!("Check the ID with `quorate namespace list`{create}."));
    format!("namespace {id:?} {problem}. {advice}")
}

/// Names the ID that the user probably meant, if `id` is a display name or a misspelled ID.
pub(in crate::cli) async fn suggestion(ctx: &CommandContext, id: &str) -> Option<String> {
    let all: DataEnvelope<Vec<NamespaceRow>> =
        ctx.server.get_json("/v3/console/core/namespace/list").await.ok()?;
    let lowercase_id = id.to_lowercase();
    let named = all.data.iter().filter(|it| it.display_name.to_lowercase() == lowercase_id);
    let named: Vec<_> = named.map(|it| format!("{:?}", it.id)).collect();
    match all.data.iter().find(|it| it.id.to_lowercase() == lowercase_id) {
        _ if all.data.iter().any(|it| it.id == id) => None,
        Some(namespace) => Some(format!("IDs are case-sensitive: use the ID {:?}.", namespace.id)),
        None if named.is_empty() => correction(ctx, id, &all.data).await,
        None => Some(format!("{id:?} is a display name: use the ID {}.", named.join(" or "))),
    }
}

/// Names the ID that `id` misspells. A namespace that was never created may itself be a typo, so it
/// is the last choice.
async fn correction(ctx: &CommandContext, id: &str, all: &[NamespaceRow]) -> Option<String> {
    let similar: Vec<_> = all.iter().filter(|it| is_misspelled_id(id, &it.id)).collect();
    let mut meant = *similar.first()?;
    for namespace in similar {
        if !is_uncreated(ctx, &namespace.id).await {
            meant = namespace;
            break;
        }
    }
    Some(format!("It looks like a misspelling: use the ID {:?}.", meant.id))
}
