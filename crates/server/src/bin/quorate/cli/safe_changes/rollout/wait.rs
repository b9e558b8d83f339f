//! Follows a rollout until it ends, with a live status line on a terminal.

use std::io::IsTerminal as _;
use std::time::Duration;

use anyhow::{Context as _, Result};
use indicatif::{ProgressBar, ProgressStyle};
use quorate::api::native_types::rollout::{RolloutView, RolloutWait};
use quorate::domain::rollout::progress::RolloutState;
use quorate::domain::rollout::record::TimelineEntry;
use tokio::time::{Instant, sleep};

use super::format;
use crate::cli::context::CommandContext;
use crate::cli::safe_changes::redelivery;
use crate::client::response::{Received, error_status};
use crate::terminal::exit_code::CommandOutput;
use crate::terminal::output::{pretty_json, print, print_error};

pub(in crate::cli::safe_changes) const ROLLOUTS_PATH: &str = "/quorate/v1/rollouts";
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The time for which failed requests are retried, so that a restart does not end the wait.
const MAX_OUTAGE: Duration = Duration::from_mins(5);

/// Prints each timeline entry once, and the status whenever it changes.
struct ProgressPrinter {
    /// The status line, if the output is a terminal.
    spinner: Option<ProgressBar>,
    /// Whether standard output is reserved for the final JSON.
    is_json: bool,
    last_entry: Option<TimelineEntry>,
    last_status: String,
    /// The newest revision shown. After a failover, another node can respond with an older one.
    revision: u64,
}

impl ProgressPrinter {
    fn new(is_json: bool) -> Self {
        let is_terminal = std::io::stdout().is_terminal() && std::io::stderr().is_terminal();
        let style = ProgressStyle::with_template("{spinner} {wide_msg}");
        let style = style.unwrap_or_else(|_| ProgressStyle::default_spinner());
        let spinner = is_terminal.then(|| ProgressBar::new_spinner().with_style(style));
        Self { spinner, is_json, last_entry: None, last_status: String::new(), revision: 0 }
    }

    fn line(&self, text: &str) {
        let write = || if self.is_json { print_error(text) } else { print(&format!("{text}\n")) };
        match &self.spinner {
            Some(spinner) => spinner.suspend(write),
            None => write(),
        }
    }

    fn update(&mut self, rollout: &RolloutView) {
        if rollout.revision < self.revision {
            return;
        }
        self.revision = rollout.revision;
        let shown = rollout.timeline.iter().rposition(|it| Some(it) == self.last_entry.as_ref());
        for entry in rollout.timeline.iter().skip(shown.map_or(0, |index| index + 1)) {
            self.line(&format::timeline_line(rollout, entry));
        }
        self.last_entry = rollout.timeline.last().cloned();
        let status = format::status(rollout);
        match &self.spinner {
            Some(spinner) => {
                spinner.set_message(status.clone());
                spinner.tick();
            }
            // A pause or an end has already been printed as a timeline entry.
            None if rollout.cause.is_some() || rollout.state.has_ended() => {}
            None if status == self.last_status => {}
            None => self.line(&format!("  {status}")),
        }
        self.last_status = status;
    }
}

impl Drop for ProgressPrinter {
    fn drop(&mut self) {
        self.spinner.iter().for_each(ProgressBar::finish_and_clear);
    }
}

/// Waits until a rollout ends or can no longer start, or `timeout` passes. The result is a success
/// only if it completed.
pub(in crate::cli::safe_changes) async fn wait(
    ctx: &CommandContext,
    id: u64,
    timeout: Option<Duration>,
) -> Result<CommandOutput> {
    let started = Instant::now();
    let mut printer = ProgressPrinter::new(ctx.is_json);
    let mut has_responded = false;
    let mut failing_since = None;
    loop {
        let response = ctx.server.get_json(&format!("{ROLLOUTS_PATH}/{id}")).await;
        let is_late = timeout.is_some_and(|timeout| started.elapsed() >= timeout);
        match response {
            Ok(rollout) => {
                let rollout: Received<RolloutView> = rollout;
                has_responded = true;
                failing_since = None;
                printer.update(&rollout);
                let is_futile = rollout.waiting.as_ref().is_some_and(RolloutWait::is_futile);
                if is_futile {
                    let abort = ctx.command(&format!("rollout abort {id}"));
                    printer.line(&format!("to discard the rollout, run: {abort}"));
                }
                if rollout.state.has_ended() || is_futile || is_late {
                    return Ok(outcome(ctx, &rollout));
                }
            }
            Err(error) => {
                let is_temporary = error_status(&error).is_none_or(|it| it == 429 || it >= 500);
                let outage = failing_since.map(|since: Instant| since.elapsed());
                if !is_temporary || !has_responded || is_late || outage > Some(MAX_OUTAGE) {
                    return Err(error).context(format!("cannot follow rollout {id}"));
                }
                if outage.is_none() {
                    failing_since = Some(Instant::now());
                    printer.line(&format!("  cannot read the rollout, retrying: {error:#}"));
                }
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn outcome(ctx: &CommandContext, rollout: &Received<RolloutView>) -> CommandOutput {
    let prefix = if rollout.state.has_ended() { "" } else { "stopped waiting; " };
    let text = if ctx.is_json {
        pretty_json(rollout)
    } else {
        let advice = redelivery::advice(ctx, rollout.redelivery);
        format!("{advice}{prefix}rollout {} {}\n", rollout.id, format::status(rollout))
    };
    CommandOutput { text, is_success: rollout.state == RolloutState::Completed }
}
