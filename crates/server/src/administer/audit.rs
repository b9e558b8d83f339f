//! Formats the results of `quorate audit` and `quorate audit verify`.

use serde_json::Value;

use super::show::{harmless, row, table, text};
use crate::text::date::iso8601;

fn all<'a>(answer: &'a Value, key: &str) -> impl Iterator<Item = &'a Value> {
    answer[key].as_array().into_iter().flatten()
}

/// Returns a note if the records of some nodes are missing.
fn silent(answer: &Value) -> String {
    match answer["silentNodes"].as_u64() {
        Some(count @ 1..) => format!("incomplete: {count} of the nodes did not respond\n"),
        _ => String::new(),
    }
}

pub(super) fn listed(answer: &Value) -> String {
    let mut rows = vec![row(["TIME", "USER", "ADDRESS", "ACTION", "RESOURCE", "OUTCOME", "COUNT"])];
    for record in all(answer, "records") {
        let filled = |key: &str| {
            let text = text(&record[key]);
            if text.is_empty() { "-".to_owned() } else { text }
        };
        let time = iso8601(record["timeMs"].as_u64().unwrap_or_default());
        let [user, address, action] = ["user", "address", "action"].map(filled);
        let [resource, outcome, count] = ["resource", "outcome", "count"].map(filled);
        rows.push(row([time, user, address, action, resource, outcome, count]));
    }
    let more = if answer["isCut"] == true {
        "older records are omitted: narrow the query with --since, --user or --refused\n"
    } else {
        ""
    };
    format!("{}{more}{}", table(&rows), silent(answer))
}

pub(super) fn checked(answer: &Value) -> String {
    let mut out = String::new();
    let mut tell = |name: String, checked: &Value| {
        let records = text(&checked["records"]);
        let said = match checked["fault"].as_str() {
            Some(fault) => format!("BROKEN after {records} records: {fault}"),
            None => format!("intact, {records} records"),
        };
        out.push_str(&format!("{name}: {said}\n"));
    };
    tell("replicated log".to_owned(), &answer["changes"]);
    for node in all(answer, "nodes") {
        tell(format!("node {}", text(&node["node"])), node);
    }
    harmless(&out) + &silent(answer)
}
