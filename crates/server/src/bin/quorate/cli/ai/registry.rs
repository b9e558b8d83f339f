//! The parts that `quorate mcp` and `quorate agent-card` share: input files, responses and lists.

use std::io::IsTerminal as _;
use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use clap::Args;
use quorate::codec::bounded_json::name_limit;
use quorate::domain::ai::mcp::list::IgnoredDocument;
use quorate::domain::config::masking::view::PLACEHOLDER;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use crate::cli::args::data::parameter;
use crate::cli::context::paging::{PAGE_SIZE, RowList};
use crate::cli::context::{CommandContext, seen_namespaces};
use crate::client::ApiResponse;
use crate::client::resource_name::DEFAULT_NAMESPACE;
use crate::client::response::{DataEnvelope, Received, parse_response};
use crate::terminal::output::{escape_control_chars, print_error, truncation_note};
use crate::terminal::prompt::prompt_choice;
use crate::terminal::text_file;

// The flags of every command that writes to the registry.
#[derive(Debug, Clone, Args)]
pub(crate) struct RegistryWriteFlags {
    /// Reason for the change, shown in the history; one line of up to 256 characters
    #[arg(long, value_name = "TEXT")]
    pub(in crate::cli) note: Option<String>,
    /// Submit the change as one rollout, for a namespace whose policy requires approval
    #[arg(long, conflicts_with = "emergency")]
    pub(in crate::cli) request_approval: bool,
    /// Bypass the namespace's policy for this reason; needs the administer permission, and is audited
    #[arg(long, value_name = "REASON")]
    pub(in crate::cli) emergency: Option<String>,
}

impl RegistryWriteFlags {
    /// Returns the flags as form parameters, each ending in `&`.
    pub(in crate::cli) fn parameters(&self) -> String {
        [
            parameter("note", self.note.clone()),
            parameter("requestApproval", self.request_approval.then(|| "true".to_owned())),
            parameter("emergency", self.emergency.clone()),
        ]
        .concat()
    }
}

/// Checks the response of a Nacos route to a write, and returns the rollout that will make it.
pub(in crate::cli) fn requested_rollout(response: &ApiResponse) -> Result<Option<u64>> {
    Ok(registry_data::<Value>(response)?.get("rollout").and_then(Value::as_u64))
}

/// Formats the result of a write that waits in a rollout. `action` starts with a verb.
pub(in crate::cli) fn format_request(
    ctx: &CommandContext,
    mut result: Value,
    id: u64,
    action: &str,
) -> String {
    if let Value::Object(fields) = &mut result {
        fields.insert("rollout".to_owned(), id.into());
    }
    let text = format!(
        "submitted rollout {id} to {action}; nothing changes until it completes\n\
         to approve it, a reviewer runs: quorate rollout approve {id}\n\
         to follow it, run: quorate rollout wait {id}\n"
    );
    ctx.format_result(&result, escape_control_chars(&text))
}

/// Returns the value of `--namespace`, or `public`.
pub(in crate::cli) fn namespace(ctx: &CommandContext) -> &str {
    ctx.namespace.as_deref().unwrap_or(DEFAULT_NAMESPACE)
}

/// Rejects a blank version, such as an unset shell variable. The server would take it to mean the
/// latest version, or all versions.
pub(in crate::cli) fn parse_version(text: &str) -> Result<String, &'static str> {
    if text.trim().is_empty() { Err("a version cannot be empty") } else { Ok(text.to_owned()) }
}

/// Reads a JSON object from a file or from standard input.
pub(in crate::cli) fn read_json_object(
    path: &Path,
    encoding: Option<&str>,
) -> Result<Map<String, Value>> {
    let text = text_file::read(path, encoding)?;
    let label = text_file::label(path);
    ensure!(!text.trim().is_empty(), "{label} is empty: expected a JSON object");
    ensure!(
        !text.contains(PLACEHOLDER),
        "{label} contains {PLACEHOLDER}, which stands for a hidden secret: save it with --reveal"
    );
    let value = serde_json::from_str(&text)
        .map_err(name_limit)
        .with_context(|| format!("{label} is not valid JSON"))?;
    let Value::Object(fields) = value else { bail!("{label} must contain a JSON object") };
    Ok(fields)
}

/// Returns the `data` of a successful response from a Nacos route of the AI registry.
pub(in crate::cli) fn registry_data<T: DeserializeOwned>(response: &ApiResponse) -> Result<T> {
    Ok(parse_response::<DataEnvelope<T>>(response)?.data)
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", bound = "T: DeserializeOwned")]
struct RegistryPage<T> {
    total_count: usize,
    page_items: Vec<Received<T>>,
    #[serde(default)]
    ignored: Vec<IgnoredDocument>,
}

/// Returns up to `limit` rows of a list with numbered pages. `path` must end in `?` or `&`.
pub(in crate::cli) async fn list_pages<T: DeserializeOwned>(
    ctx: &CommandContext,
    path: &str,
    limit: usize,
) -> Result<RowList<T>> {
    let mut rows = Vec::new();
    let mut number = 1;
    let size = limit.clamp(1, PAGE_SIZE);
    loop {
        let response = ctx.server.get(&format!("{path}pageNo={number}&pageSize={size}")).await?;
        let page: RegistryPage<T> = registry_data(&response)?;
        let is_last = page.page_items.is_empty() || number * size >= page.total_count;
        rows.extend(page.page_items);
        if !is_last && rows.len() < limit {
            number += 1;
            continue;
        }
        for IgnoredDocument { data_id, reason } in page.ignored {
            print_error(&format!("warning: configuration {data_id} is ignored: {reason}"));
        }
        let is_truncated = !is_last || rows.len() > limit;
        if is_truncated && ctx.is_json {
            print_error(truncation_note(true).trim_end());
        }
        if rows.is_empty() {
            seen_namespaces::note(namespace(ctx));
        }
        rows.truncate(limit);
        return Ok(RowList { rows, is_truncated });
    }
}

/// Checks the deletion of the latest version, after which the server promotes the one that was added
/// last. That version may be unreviewed or disabled.
/// `versions` are in the order in which they were added, and `command` promotes one.
pub(in crate::cli) fn check_successor(
    latest: &str,
    versions: &[&str],
    command: &str,
) -> Result<()> {
    if let Some(successor) = versions.iter().rfind(|it| **it != latest) {
        bail!(
            "version {latest} is the latest, so deleting it would give clients version \
             {successor}; first choose the new latest version with `{command}`"
        );
    }
    Ok(())
}

/// Prompts for confirmation if standard input is a terminal and `--yes` was not passed.
pub(in crate::cli) fn confirm_deletion(subject: &str, is_confirmed: bool) -> Result<()> {
    if !is_confirmed && std::io::stdin().is_terminal() {
        let question = escape_control_chars(&format!("Delete {subject}? [y/N]"));
        ensure!(prompt_choice(&question, "ny")? == 'y', "canceled; nothing was deleted");
    }
    Ok(())
}
