//! The parts that `quorate mcp` and `quorate agent-card` share: input files, responses and lists.

use std::io::IsTerminal as _;
use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use super::command_context::CommandContext;
use super::config::edit::prompt_choice;
use super::paging::{PAGE_SIZE, RowList};
use super::seen_namespaces;
use crate::client::ApiResponse;
use crate::client::resource_name::DEFAULT_NAMESPACE;
use crate::client::response::{DataEnvelope, ErrorDetails, Received, parse_response};
use crate::terminal::output::{escape_control_chars, print_error, truncation_note};
use crate::terminal::text_file;

/// Returns the value of `--namespace`, or `public`.
pub(super) fn namespace(ctx: &CommandContext) -> &str {
    ctx.namespace.as_deref().unwrap_or(DEFAULT_NAMESPACE)
}

/// Rejects a blank version, such as an unset shell variable. The server would take it to mean the
/// latest version, or all versions.
pub(super) fn parse_version(text: &str) -> Result<String, &'static str> {
    if text.trim().is_empty() { Err("a version cannot be empty") } else { Ok(text.to_owned()) }
}

/// Reads a JSON object from a file or from standard input.
pub(super) fn read_json_object(path: &Path, encoding: Option<&str>) -> Result<Map<String, Value>> {
    let (text, label) = (text_file::read(path, encoding)?, text_file::label(path));
    ensure!(!text.trim().is_empty(), "{label} is empty: expected a JSON object");
    let value =
        serde_json::from_str(&text).with_context(|| format!("{label} is not valid JSON"))?;
    let Value::Object(fields) = value else { bail!("{label} must contain a JSON object") };
    Ok(fields)
}

/// Returns the JSON body of a successful response from the AI registry.
pub(super) fn registry_json<T: DeserializeOwned>(response: &ApiResponse) -> Result<T> {
    // Only the Spring error page of an unknown route has a path.
    if response.status == 404
        && response.error_code.as_deref() != Some("feature_disabled")
        && ErrorDetails::parse(&response.body).path.is_some()
    {
        bail!("the server has no AI registry: upgrade it to the version of this CLI");
    }
    Ok(parse_response(response)?)
}

/// Returns the `data` of a successful response from a Nacos route of the AI registry.
pub(super) fn registry_data<T: DeserializeOwned>(response: &ApiResponse) -> Result<T> {
    Ok(registry_json::<DataEnvelope<T>>(response)?.data)
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", bound = "T: DeserializeOwned")]
struct RegistryPage<T> {
    total_count: usize,
    page_items: Vec<Received<T>>,
    #[serde(default)]
    ignored: Vec<UnlistedDocument>,
}

/// A stored document that the server left out of a list.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct UnlistedDocument {
    data_id: String,
    reason: String,
}

/// Returns up to `limit` rows of a list with numbered pages. `path` must end in `?` or `&`.
pub(super) async fn list_pages<T: DeserializeOwned>(
    ctx: &CommandContext,
    path: &str,
    limit: usize,
) -> Result<RowList<T>> {
    let (mut rows, mut number) = (Vec::new(), 1);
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
        for UnlistedDocument { data_id, reason } in page.ignored {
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

/// Prompts for confirmation if standard input is a terminal and `--yes` was not passed.
pub(super) fn confirm_deletion(subject: &str, is_confirmed: bool) -> Result<()> {
    if !is_confirmed && std::io::stdin().is_terminal() {
        let question = escape_control_chars(&format!("Delete {subject}? [y/N]"));
        ensure!(prompt_choice(&question, "ny")? == 'y', "canceled; nothing was deleted");
    }
    Ok(())
}
