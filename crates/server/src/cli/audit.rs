//! Formats the results of `quorate audit` and `quorate audit verify`.

pub(super) mod args;

use serde_json::Value;

use super::output::{escape_control_chars, row, table, text};
use crate::codec::date::iso8601;

fn array_items<'a>(response: &'a Value, key: &str) -> impl Iterator<Item = &'a Value> {
    response[key].as_array().into_iter().flatten()
}

/// Returns a note if the records of some nodes are missing.
fn unresponsive_nodes_note(response: &Value) -> String {
    match response["silentNodes"].as_u64() {
        Some(count @ 1..) => format!("incomplete: {count} of the nodes did not respond\n"),
        _ => String::new(),
    }
}

pub(super) fn format_records(response: &Value) -> String {
    let mut rows = vec![row(["TIME", "USER", "ADDRESS", "ACTION", "RESOURCE", "OUTCOME", "COUNT"])];
    for record in array_items(response, "records") {
        let text_or_dash = |key: &str| {
            let text = text(&record[key]);
            if text.is_empty() { "-".to_owned() } else { text }
        };
        let time = iso8601(record["timeMs"].as_u64().unwrap_or_default());
        let [user, address, action] = ["user", "address", "action"].map(text_or_dash);
        let [resource, outcome, count] = ["resource", "outcome", "count"].map(text_or_dash);
        rows.push(row([time, user, address, action, resource, outcome, count]));
    }
    let truncation_note = if response["isCut"] == true {
        "older records are omitted: narrow the query with --since, --user or --refused\n"
    } else {
        ""
    };
    format!("{}{truncation_note}{}", table(&rows), unresponsive_nodes_note(response))
}

pub(super) fn format_verification(response: &Value) -> String {
    let mut out = String::new();
    let mut append_result = |name: String, chain: &Value| {
        let records = text(&chain["records"]);
        let summary = match chain["fault"].as_str() {
            Some(error) => format!("BROKEN after {records} records: {error}"),
            None => format!("intact, {records} records"),
        };
        out.push_str(&format!("{name}: {summary}\n"));
    };
    append_result("replicated log".to_owned(), &response["changes"]);
    for node in array_items(response, "nodes") {
        append_result(format!("node {}", text(&node["node"])), node);
    }
    escape_control_chars(&out) + &unresponsive_nodes_note(response)
}
