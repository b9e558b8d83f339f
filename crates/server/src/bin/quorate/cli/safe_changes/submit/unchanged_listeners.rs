//! `--wait` for the configurations that need no write. The command may repeat one whose wait timed out.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use futures_util::future::join_all;
use quorate::api::native_types::config::ConfigListenerPage;
use tokio::time::{Instant, sleep};

use crate::cli::context::CommandContext;
use crate::client::resource_name::ResourceName;
use crate::client::response::error_status;
use crate::terminal::output::{pluralize, print_error};

/// The time for finding the outdated listeners, and then again for their update.
const TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(250);
const CONCURRENT_REQUESTS: usize = 4;

/// Waits until each listener of the configurations has the version that is meant for it, which can be
/// a gray release. Checks as many of the first names as the time allows.
///
/// # Errors
/// A listener is still outdated, or the server cannot list the listeners.
pub(super) async fn wait(ctx: &CommandContext, names: &[ResourceName]) -> Result<()> {
    let mut outdated = Vec::new();
    let mut unchecked = names.len();
    let deadline = Instant::now() + TIMEOUT;
    for batch in names.chunks(CONCURRENT_REQUESTS) {
        if Instant::now() >= deadline {
            let count = pluralize(unchecked, "older, unchanged configuration");
            print_error(&format!("warning: no time was left to check the listeners of {count}"));
            break;
        }
        let found = join_all(batch.iter().map(|name| has_outdated(ctx, name))).await;
        for (name, is_outdated) in batch.iter().zip(found) {
            outdated.extend(is_outdated?.then_some(name));
        }
        unchecked -= batch.len();
    }
    let deadline = Instant::now() + TIMEOUT;
    for name in outdated {
        while has_outdated(ctx, name).await? {
            if Instant::now() >= deadline {
                bail!(
                    "{name} is unchanged, but not all of its listeners have received it; to list \
                     them, run `{}`",
                    ctx.command(&format!("config listeners {}", name.to_shell_words()))
                );
            }
            sleep(POLL_INTERVAL).await;
        }
    }
    Ok(())
}

/// Returns whether a configuration has an outdated listener, or false if the user may not list them.
async fn has_outdated(ctx: &CommandContext, name: &ResourceName) -> Result<bool> {
    let path = format!("/quorate/v1/configs/clients?{}&limit=1", name.query("dataId"));
    match ctx.server.get_json::<ConfigListenerPage>(&path).await {
        Ok(page) => Ok(page.current < page.total),
        Err(error) if error_status(&error) == Some(403) => Ok(false),
        Err(error) => Err(error).with_context(|| format!("cannot list the listeners of {name}")),
    }
}
