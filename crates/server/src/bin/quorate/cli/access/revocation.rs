//! Reports the clients that a change of a user would disconnect, and asks for confirmation.

use std::io::IsTerminal;
use std::time::Duration;

use anyhow::{Result, ensure};
use quorate::codec::form::encoded;
use quorate::domain::access::affected_clients::{AffectedClients, ClientCounts};
use tokio::time::timeout;

use super::PATH;
use crate::client::ApiClient;
use crate::client::response::error_status;
use crate::terminal::output::{pluralize, print_error};
use crate::terminal::prompt::prompt_choice;

/// Maximum wait for the counts, because a revocation can be urgent.
const COUNT_TIMEOUT: Duration = Duration::from_secs(2);

/// The credentials that a change revokes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Revoked {
    Password,
    All,
}

/// Prints the number of clients and instances that a change affects. Unless there are none, asks
/// for confirmation if standard input and output are terminals and `--yes` was not passed.
pub(super) async fn confirm(
    server: &ApiClient,
    user: &str,
    revoked: Revoked,
    is_confirmed: bool,
) -> Result<()> {
    let path = format!("{PATH}/clients?user={}", encoded(user));
    let affected = match timeout(COUNT_TIMEOUT, server.get_json::<AffectedClients>(&path)).await {
        Ok(Ok(affected)) => Some(affected),
        // The change is about to fail in the same way, and reports the error.
        Ok(Err(error)) if matches!(error_status(&error), None | Some(403)) => return Ok(()),
        // A node of an earlier release does not have the route.
        Ok(Err(_)) | Err(_) => None,
    };
    let counts = affected.map(|it| if revoked == Revoked::All { it.all } else { it.with_password });
    let is_partial = affected.is_some_and(|it| it.is_partial);
    if counts == Some(ClientCounts::default()) && !is_partial {
        print_error("this change affects 0 connected clients and 0 instances");
        return Ok(());
    }
    print_error(&warning(user, counts, is_partial, revoked));
    if !is_confirmed && std::io::stdin().is_terminal() && std::io::stdout().is_terminal() {
        ensure!(prompt_choice("Continue? [y/N]", "ny")? == 'y', "canceled; nothing was changed");
    }
    Ok(())
}

fn warning(user: &str, counts: Option<ClientCounts>, is_partial: bool, revoked: Revoked) -> String {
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
    text += ". Its clients lose access at once, and their instances are removed";
    if revoked == Revoked::Password {
        text += ". For a routine change, pass --overlap 24h and deploy the new password meanwhile";
    }
    text
}
