//! Warns when a command uses a namespace that has not been created.
//!
//! As in Nacos, the server accepts any namespace ID, so a typo or a display name would go unnoticed.
//! The shared request helpers call [`note`] with the namespace of each write and of each read that
//! finds nothing. Outside a [`scope`], as in `quorate migrate`, nothing is recorded or checked.

use std::cell::RefCell;

use quorate::api::params;
use quorate::codec::form::encoded;
use quorate::codec::shell;

use super::CommandContext;
use super::seen_namespaces::{SEEN_NAMESPACES, note};
use crate::client::response::{DataEnvelope, NamespaceRow};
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
        let (problem, create) = if is_valid(&id) {
            let path =
                format!("/v3/console/core/namespace/exist?customNamespaceId={}", encoded(&id));
            // The warning is advisory: a failed or denied check must not affect the command.
            let Ok(DataEnvelope { data: false }) =
                ctx.server.get_json::<DataEnvelope<bool>>(&path).await
            else {
                continue;
            };
            let create = format!(", or run `quorate namespace create {}`", shell::quote(&id));
            ("has not been created or is not visible to you", create)
        } else {
            ("is not a valid namespace ID", String::new())
        };
        let advice = suggestion(ctx, &id).await;
        let advice = advice
            .unwrap_or_else(|| format!("Check the ID with `quorate namespace list`{create}."));
        print_error(&format!("warning: namespace {id:?} {problem}. {advice}"));
    }
}

/// Names the ID that the user probably meant, if `id` is a display name or differs only in case.
pub(in crate::cli) async fn suggestion(ctx: &CommandContext, id: &str) -> Option<String> {
    let all: DataEnvelope<Vec<NamespaceRow>> =
        ctx.server.get_json("/v3/console/core/namespace/list").await.ok()?;
    let lowercase_id = id.to_lowercase();
    let named = all.data.iter().filter(|it| it.display_name.to_lowercase() == lowercase_id);
    let named: Vec<_> = named.map(|it| format!("{:?}", it.id)).collect();
    match all.data.iter().find(|it| it.id.to_lowercase() == lowercase_id) {
        _ if all.data.iter().any(|it| it.id == id) => None,
        Some(namespace) => Some(format!("IDs are case-sensitive: use the ID {:?}.", namespace.id)),
        None if named.is_empty() => None,
        None => Some(format!("{id:?} is a display name: use the ID {}.", named.join(" or "))),
    }
}
