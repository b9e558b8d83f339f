//! Reports the clients and rollouts that a withdrawal of access affects, and asks for confirmation.

use std::io::IsTerminal;
use std::time::Duration;

use anyhow::{Result, ensure};
use quorate::api::native_types::access::AccessChange;
use quorate::codec::form::encoded;
use quorate::domain::access::affected_clients::{AffectedClients, ClientCounts};
use quorate::domain::rollout::affected::{AffectedRollout, AffectedRollouts};
use tokio::time::timeout;

use super::PATH;
use crate::client::ApiClient;
use crate::client::response::error_status;
use crate::terminal::output::{pluralize, print_error};
use crate::terminal::prompt::prompt_choice;

/// Maximum wait for the counts, because a revocation can be urgent.
const COUNT_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum wait for the affected rollouts. The node first waits up to 1 s for the leader.
const PREVIEW_TIMEOUT: Duration = Duration::from_secs(5);

/// The credentials that a change revokes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Revoked {
    Password,
    All,
}

/// Prints the rollouts, clients and instances that a change of a user affects. Unless there are
/// none, asks for confirmation if standard input and output are terminals and `--yes` was not passed.
pub(super) async fn confirm(
    server: &ApiClient,
    user: &str,
    change: &AccessChange,
    is_confirmed: bool,
) -> Result<()> {
    let affects_any = if matches!(change, AccessChange::SetPassword { .. }) {
        warn_about_clients(server, user, Revoked::Password).await
    } else {
        let (has_clients, has_rollouts) = tokio::join!(
            warn_about_clients(server, user, Revoked::All),
            warn_about_rollouts(server, change)
        );
        has_clients || has_rollouts
    };
    if affects_any && !is_confirmed && is_interactive() {
        ask_to_continue()?;
    }
    Ok(())
}

pub(super) fn is_interactive() -> bool {
    std::io::stdin().is_terminal() && std::io::stdout().is_terminal()
}

/// Prompts for confirmation, and fails unless the reply is yes.
pub(super) fn ask_to_continue() -> Result<()> {
    ensure!(prompt_choice("Continue? [y/N]", "ny")? == 'y', "canceled; nothing was changed");
    Ok(())
}

/// Names the pending rollouts that a withdrawal of access affects. Returns whether there may be any.
pub(super) async fn warn_about_rollouts(server: &ApiClient, change: &AccessChange) -> bool {
    let path = format!("{PATH}/preview");
    // An import only describes the result of other changes, and is not sent afterward.
    let is_sent = !matches!(change, AccessChange::Import(_));
    let preview = timeout(PREVIEW_TIMEOUT, server.post_json(&path, change)).await;
    let AffectedRollouts { rollouts, hidden } = match preview {
        Ok(Ok(affected)) => affected,
        // The change is about to fail in the same way, and reports the error.
        Ok(Err(error)) if is_sent && error_status(&error).is_none_or(|status| status < 429) => {
            return false;
        }
        Ok(Err(_)) | Err(_) => {
            print_error("warning: cannot list the pending rollouts that this change affects");
            return true;
        }
    };
    for rollout in &rollouts {
        print_error(&rollout_warning(rollout));
    }
    if hidden > 0 {
        let count = pluralize(hidden, "pending rollout");
        print_error(&format!("warning: this change affects {count} that you cannot see"));
    }
    hidden > 0 || !rollouts.is_empty()
}

fn rollout_warning(rollout: &AffectedRollout) -> String {
    let AffectedRollout { id, namespace, author, is_stopped, lost_approvals } = rollout;
    let mut effects = Vec::new();
    if *is_stopped {
        effects.push(format!("will not start, because its author {author:?} loses access"));
    }
    effects.extend(lost_approvals.iter().map(|user| format!("loses the approval of {user:?}")));
    format!("warning: rollout {id} in namespace {namespace:?} {}", effects.join(", and "))
}

/// Prints the number of clients and instances that lose access. Returns whether there may be any.
async fn warn_about_clients(server: &ApiClient, user: &str, revoked: Revoked) -> bool {
    let affected = match count_clients(server, user).await {
        Ok(affected) => affected,
        // The change is about to fail in the same way, and reports the error.
        Err(error) if matches!(error_status(&error), None | Some(403)) => return false,
        Err(_) => None,
    };
    let counts = affected.map(|it| if revoked == Revoked::All { it.all } else { it.with_password });
    let is_partial = affected.is_some_and(|it| it.is_partial);
    if counts == Some(ClientCounts::default()) && !is_partial {
        print_error("this change affects 0 connected clients and 0 instances");
        return false;
    }
    print_error(&warning(user, counts, is_partial, revoked));
    true
}

/// Counts the connected clients of a user. Returns `None` after [`COUNT_TIMEOUT`].
async fn count_clients(server: &ApiClient, user: &str) -> Result<Option<AffectedClients>> {
    let path = format!("{PATH}/clients?user={}", encoded(user));
    timeout(COUNT_TIMEOUT, server.get_json(&path)).await.map_or(Ok(None), |it| it.map(Some))
}

/// Prints the connected clients of a user who loses some permissions, unless there are none.
pub(super) async fn warn_about_lost_permissions(server: &ApiClient, user: &str) {
    let affected = count_clients(server, user).await.unwrap_or_default();
    let counts = affected.map(|it| it.all);
    let is_partial = affected.is_some_and(|it| it.is_partial);
    if counts != Some(ClientCounts::default()) || is_partial {
        print_error(&describe_clients(user, counts, is_partial));
    }
}

fn describe_clients(user: &str, counts: Option<ClientCounts>, is_partial: bool) -> String {
    let mut text = match counts {
        Some(ClientCounts { clients, instances }) => format!(
            "warning: this change affects {} and {} of user {user:?}",
            pluralize(clients, "connected client"),
            pluralize(instances, "instance")
        ),
        None => format!("warning: cannot count the connected clients of user {user:?}"),
    };
    if is_partial {
        text += ", and possibly more, because not all nodes reported their clients";
    }
    text
}

fn warning(user: &str, counts: Option<ClientCounts>, is_partial: bool, revoked: Revoked) -> String {
    let mut text = describe_clients(user, counts, is_partial);
    text += ". Its clients lose access at once, and their instances are removed";
    if revoked == Revoked::Password {
        text += ". For a routine change, pass --overlap 24h and deploy the new password meanwhile";
    }
    text
}
