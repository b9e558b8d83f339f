//! `quorate mcp diff`: prints the differences between the tools of two versions.

use anyhow::Result;
use quorate::codec::form::encoded;
use quorate::domain::ai::tool_diff::ChangeImpact;
use serde::Deserialize;

use super::args::{McpDiffArgs, McpVersionArgs};
use super::{detail, masked};
use crate::cli::ai::registry::namespace;
use crate::cli::args::data::parameter;
use crate::cli::context::{CommandContext, seen_namespaces};
use crate::client::response::Received;
use crate::terminal::exit_code::CommandOutput;
use crate::terminal::output::{escape_control_chars, pluralize};

#[derive(Deserialize)]
struct VersionDiffView {
    name: String,
    from: String,
    to: String,
    impact: ChangeImpact,
    tools: Vec<ToolDiffView>,
}

#[derive(Deserialize)]
struct ToolDiffView {
    name: String,
    status: String,
    impact: ChangeImpact,
    changes: Vec<ToolChangeView>,
}

#[derive(Deserialize)]
struct ToolChangeView {
    part: String,
    path: String,
    kind: String,
    impact: ChangeImpact,
    before: Option<String>,
    after: Option<String>,
    message: String,
}

pub(super) async fn run(ctx: &CommandContext, args: McpDiffArgs) -> Result<CommandOutput> {
    seen_namespaces::note(namespace(ctx));
    let path = format!(
        "/quorate/v1/mcp/diff?{}{}namespace={}&name={}",
        parameter("from", args.from),
        parameter("to", args.to.clone()),
        encoded(namespace(ctx)),
        encoded(&args.name)
    );
    let mut diff: serde_json::Value = ctx.server.get_json(&path).await?;
    let server = detail(ctx, McpVersionArgs { name: args.name, version: args.to }).await?;
    masked::apply_to_diff(ctx, &server, &mut diff).await?;
    let diff: Received<VersionDiffView> = serde_json::from_value(diff)?;
    let is_success = !args.fail_on_breaking || diff.impact == ChangeImpact::Compatible;
    Ok(CommandOutput { text: ctx.format_result(&diff, format_diff(&diff)), is_success })
}

/// Escapes text so that it stays on one line and cannot imitate another line of the diff.
fn one_line(text: &str) -> String {
    escape_control_chars(text).replace('\n', "\\n")
}

const fn marker(impact: ChangeImpact) -> &'static str {
    match impact {
        ChangeImpact::Compatible => "",
        ChangeImpact::Unknown => " [REVIEW]",
        ChangeImpact::Breaking => " [BREAKING]",
    }
}

fn format_diff(diff: &VersionDiffView) -> String {
    let mut lines = Vec::new();
    for ToolDiffView { name, status, impact, changes } in &diff.tools {
        lines.push(format!("{status} tool {name}{}", marker(*impact)));
        for ToolChangeView { part, path, kind, impact, before, after, message } in changes {
            let subject = match (part.as_str(), path.as_str()) {
                ("tool", _) => String::new(),
                (_, "") => format!("{part}: "),
                (_, _) => format!("{part} {path}: "),
            };
            lines.push(format!("  {subject}{message}{}", marker(*impact)));
            // The messages of the other kinds include the values.
            if matches!(&**kind, "description_changed" | "annotation_changed" | "unclassified") {
                for (sign, text) in [('-', before), ('+', after)] {
                    let text = text.as_deref().unwrap_or_default();
                    lines.extend(text.lines().map(|line| format!("    {sign} {line}")));
                }
            }
        }
    }
    let count = |impact| diff.tools.iter().filter(|tool| tool.impact == impact).count();
    let result = if diff.tools.is_empty() {
        "the tools are identical".to_owned()
    } else {
        let breaking = count(ChangeImpact::Breaking);
        let unknown = count(ChangeImpact::Unknown);
        let total = pluralize(diff.tools.len(), "tool");
        format!("differences in {total} ({breaking} breaking, {unknown} to review)")
    };
    lines.push(format!("{} {} -> {}: {result}", diff.name, diff.from, diff.to));
    lines.iter().map(|line| one_line(line) + "\n").collect()
}
