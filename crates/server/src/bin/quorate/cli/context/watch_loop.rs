//! The event loop of the commands that print changes until they are interrupted.

use std::time::Duration;

use anyhow::Result;
use quorate::api::native_types::config::EventList;
use quorate::codec::form::encoded;

use super::{CommandContext, namespace_check};
use crate::terminal::exit_code::CommandOutput;
use crate::terminal::output::{print_error, print_result};

/// Delay before a watch retries a failed request.
const RETRY_DELAY: Duration = Duration::from_secs(1);

impl CommandContext {
    /// Prints the result of `render` now and after each relevant event, until the process is
    /// interrupted or stdout is closed.
    ///
    /// `kind` names the watched list, such as `services`. If the server cannot report which entries
    /// of that list changed, it puts `kind` in the event's `again` field. Such an event also counts
    /// as relevant.
    pub(in crate::cli) async fn watch(
        &self,
        is_relevant: impl Fn(&EventList) -> bool,
        kind: &str,
        mut render: impl AsyncFnMut() -> Result<String>,
    ) -> Result<CommandOutput> {
        let mut event: EventList = self.server.get_json("/quorate/v1/events").await?;
        let mut is_due = true;
        loop {
            if is_due {
                let text = match render().await {
                    Ok(text) => text,
                    Err(error) => {
                        print_error(&format!("{error:#}"));
                        tokio::time::sleep(RETRY_DELAY).await;
                        continue;
                    }
                };
                namespace_check::warn(self).await;
                if !print_result(&text)? {
                    return Ok(String::new().into());
                }
            }
            let after = encoded(&event.next);
            match self.server.get_json(&format!("/quorate/v1/events?after={after}")).await {
                Ok(next) => {
                    event = next;
                    is_due = event.again.iter().any(|stale| stale == kind) || is_relevant(&event);
                }
                Err(error) => {
                    print_error(&format!("{error:#}"));
                    is_due = false;
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            }
        }
    }
}
