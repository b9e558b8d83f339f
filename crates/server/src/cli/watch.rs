//! The event loop of the commands that print changes until they are interrupted.

use std::io::Write as _;
use std::time::Duration;

use serde_json::Value;

use super::command_context::CommandContext;
use super::namespace_check;
use super::outcome::CommandOutput;
use super::output::print_error;
use crate::codec::form::encoded;

/// Delay before a watch retries a failed request.
const RETRY_DELAY: Duration = Duration::from_secs(1);

impl CommandContext {
    /// Prints the result of `render` now and after each relevant event, until the process is
    /// interrupted or stdout is closed. An event that cannot name what changed lists `kind` in its
    /// `stale_kinds` field.
    pub(super) async fn watch(
        &self,
        is_relevant: impl Fn(&Value) -> bool,
        kind: &str,
        mut render: impl AsyncFnMut() -> Result<String, String>,
    ) -> Result<CommandOutput, String> {
        let mut event = self.get("/quorate/v1/events").await?;
        let mut is_due = true;
        loop {
            if is_due {
                let text = match render().await {
                    Ok(text) => text,
                    Err(error) => {
                        print_error(&error);
                        tokio::time::sleep(RETRY_DELAY).await;
                        continue;
                    }
                };
                namespace_check::warn(self).await;
                let mut out = std::io::stdout().lock();
                if out.write_all(text.as_bytes()).and_then(|()| out.flush()).is_err() {
                    return Ok(String::new().into());
                }
            }
            let after = encoded(event["next"].as_str().unwrap_or_default());
            match self.get(&format!("/quorate/v1/events?after={after}")).await {
                Ok(next) => {
                    event = next;
                    let stale_kinds = event["again"].as_array();
                    is_due = stale_kinds.is_some_and(|it| it.iter().any(|it| it == kind))
                        || is_relevant(&event);
                }
                Err(error) => {
                    print_error(&error);
                    is_due = false;
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            }
        }
    }
}
