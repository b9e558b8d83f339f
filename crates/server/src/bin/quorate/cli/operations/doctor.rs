//! Runs `quorate doctor`.

use std::process::ExitCode;

use anyhow::Result;
use clap::Args;
use quorate::codec::date;
use serde::Deserialize;

use crate::cli::args::connection::ClientFlags;
use crate::cli::context::{CommandContext, namespace_check};
use crate::client::response::Received;
use crate::terminal::exit_code::{CommandOutput, run_command};
use crate::terminal::output::{escape_control_chars, pluralize};

/// The printed fields of `GET /quorate/v1/problems`. Codes are strings, so that the command also
/// prints the problems of a newer server.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct DoctorReport {
    problems: Vec<DoctorProblem>,
    omitted: usize,
    incomplete: Vec<DoctorGap>,
    unresponsive_nodes: Vec<String>,
    is_filtered: bool,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct DoctorProblem {
    code: String,
    severity: String,
    summary: String,
    cause: String,
    next_step: String,
    command: Option<String>,
    time: Option<u64>,
}

#[derive(Debug, Deserialize)]
struct DoctorGap {
    checks: Vec<String>,
    reason: String,
    message: String,
}

impl DoctorReport {
    /// Returns whether every check that the user may run has completed.
    fn is_complete(&self) -> bool {
        self.incomplete.iter().all(|gap| gap.reason == "not_permitted")
    }

    fn conclusion(&self) -> String {
        let found = match self.problems.len() + self.omitted {
            0 if !self.is_complete() => return "The result is incomplete.".to_owned(),
            0 => "No problems".to_owned(),
            count => pluralize(count, "problem"),
        };
        let is_limited =
            self.is_filtered || self.incomplete.iter().any(|gap| gap.reason == "not_permitted");
        let scope = if is_limited { " in the resources that you can read" } else { "" };
        match self.omitted {
            0 => format!("{found} found{scope}."),
            omitted => format!("{found} found{scope}; {omitted} not shown."),
        }
    }

    /// Formats the report. Each suggested command ends with the connection `flags`.
    fn format(&self, flags: &str) -> String {
        let mut lines = Vec::new();
        for problem in &self.problems {
            let DoctorProblem { code, severity, summary, cause, next_step, command, time } =
                problem;
            lines.push(format!("{:8}  {summary} [{code}]", severity.to_uppercase()));
            lines.extend(time.map(|time| format!("  time    {}", date::iso8601_seconds(time))));
            lines.push(format!("  cause   {cause}"));
            lines.push(format!("  next    {next_step}"));
            lines.extend(command.iter().map(|command| format!("  see     {command}{flags}")));
            lines.push(String::new());
        }
        for DoctorGap { checks, message, .. } in &self.incomplete {
            lines.push(format!("Not fully checked ({}): {message}.", checks.join(", ")));
        }
        if !self.unresponsive_nodes.is_empty() {
            lines.push(format!("No response from {}.", self.unresponsive_nodes.join(", ")));
        }
        lines.push(self.conclusion());
        // Clients choose their own names, which must not be able to forge a line.
        lines.iter().map(|line| escape_control_chars(line).replace('\n', "\\n") + "\n").collect()
    }
}

#[derive(Debug, Clone, Args)]
pub(crate) struct DoctorArgs {
    /// Check only this namespace and the cluster itself [default: all, even if QUORATE_NAMESPACE or
    /// a profile sets one]
    #[arg(long, short, value_name = "ID")]
    namespace: Option<String>,
}

impl DoctorArgs {
    pub(in crate::cli) fn run(self, flags: &ClientFlags<'_>) -> ExitCode {
        run_command(self.perform(flags))
    }

    async fn perform(self, flags: &ClientFlags<'_>) -> Result<CommandOutput> {
        let namespace = self.namespace.filter(|id| !id.is_empty());
        let ctx = CommandContext { namespace, ..CommandContext::open(flags)? };
        // A mistyped namespace would look healthy.
        namespace_check::reject_unknown(&ctx).await?;
        let path = format!("/quorate/v1/problems?{}", ctx.namespace_query());
        let report: Received<DoctorReport> = ctx.server.get_json(&path).await?;
        let text = ctx.format_result(&report, report.format(&ctx.connection_words));
        Ok(CommandOutput { text, is_success: report.problems.is_empty() && report.is_complete() })
    }
}
