//! Terminal output: tables, error messages, and the results of the cluster commands.

pub(super) mod args;

use std::io::Write as _;

use serde_json::Value;

use crate::codec::date::iso8601;

pub(crate) fn print(text: &str) {
    // A closed pipe, as with `| head`, is not an error.
    drop(std::io::stdout().lock().write_all(text.as_bytes()));
}

pub(super) fn print_error(text: &str) {
    drop(writeln!(std::io::stderr().lock(), "quorate: {}", escape_control_chars(text)));
}

/// Escapes control characters other than newline and tab, so that text cannot control the terminal.
pub(crate) fn escape_control_chars(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for character in text.chars() {
        if character.is_control() && !matches!(character, '\n' | '\t') {
            out.extend(character.escape_default());
        } else {
            out.push(character);
        }
    }
    out
}

/// Builds a table row.
pub(super) fn row<const N: usize, T: Into<String>>(cells: [T; N]) -> Vec<String> {
    cells.into_iter().map(Into::into).collect()
}

pub(super) fn text(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::String(text) => text.clone(),
        Value::Bool(_) | Value::Number(_) | Value::Array(_) | Value::Object(_) => value.to_string(),
    }
}

/// Returns the width in terminal columns. CJK characters and emoji take two.
fn width(text: &str) -> usize {
    let is_wide = |character: &char| {
        matches!(character, '\u{1100}'..='\u{115f}' | '\u{2e80}'..='\u{a4cf}' | '\u{ac00}'..='\u{d7a3}'
            | '\u{f900}'..='\u{faff}' | '\u{fe30}'..='\u{fe6f}' | '\u{ff00}'..='\u{ff60}'
            | '\u{ffe0}'..='\u{ffe6}' | '\u{1f300}'..='\u{1faff}' | '\u{20000}'..='\u{3fffd}')
    };
    text.chars().count() + text.chars().filter(is_wide).count()
}

/// Formats rows with each column as wide as its widest cell.
pub(super) fn table(rows: &[Vec<String>]) -> String {
    let cell = |cell: &String| escape_control_chars(cell).replace('\n', "\\n");
    let rows: Vec<Vec<String>> = rows.iter().map(|row| row.iter().map(cell).collect()).collect();
    let columns = rows.iter().map(Vec::len).max().unwrap_or(0);
    let widest = |column: usize| {
        rows.iter().filter_map(|row| row.get(column)).map(|cell| width(cell)).max().unwrap_or(0)
    };
    let widths: Vec<_> = (0..columns).map(widest).collect();
    let mut out = String::new();
    for row in &rows {
        let padded = |(cell, widest): (&String, &usize)| {
            format!("{cell}{}", " ".repeat(widest.saturating_sub(width(cell))))
        };
        let cells: Vec<_> = row.iter().zip(&widths).map(padded).collect();
        out.push_str(cells.join("  ").trim_end());
        out.push('\n');
    }
    out
}

pub(super) fn status(status: &Value) -> String {
    let contacted_node = &status["asked"];
    let mut out = format!("{:13} {}\n", "cluster", text(&status["clusterId"]));
    out.push_str(&format!(
        "{:13} {} at {}\n",
        "node",
        text(&contacted_node["nodeId"]),
        text(&contacted_node["peer"])
    ));
    for (name, key) in [
        ("leader", "leader"),
        ("term", "term"),
        ("applied", "appliedIndex"),
        ("revision", "revision"),
        ("snapshot", "snapshotIndex"),
        ("configs", "configs"),
        ("feature level", "featureLevel"),
    ] {
        out.push_str(&format!("{name:13} {}\n", text(&status[key])));
    }
    let header = ["id", "peer", "http", "role", "reachable", "log", "lag", "rtt", "version"]
        .map(str::to_owned);
    let last = status["lastIndex"].as_u64();
    let members = status["members"].as_array().map(Vec::as_slice).unwrap_or_default();
    let mut rows = vec![header.to_vec()];
    rows.extend(members.iter().map(|member| {
        let log = member["matchingIndex"].as_u64();
        let lag = last.zip(log).map(|(last, log)| last.saturating_sub(log).to_string());
        let reachable = if member["isReachable"] == true { "yes" } else { "no" };
        vec![
            text(&member["id"]),
            text(&member["peer"]),
            text(&member["http"]),
            text(&member["role"]),
            reachable.to_owned(),
            text(&member["matchingIndex"]),
            lag.unwrap_or_else(|| "-".to_owned()),
            member["roundTripMs"].as_f64().map_or("-".to_owned(), |ms| format!("{ms:.1} ms")),
            text(&member["release"]),
        ]
    }));
    let waits_for: Vec<_> =
        contacted_node["waitsFor"].as_array().into_iter().flatten().map(text).collect();
    if !waits_for.is_empty() {
        out.push_str(&format!("{:13} {}\n", "waiting for", waits_for.join(", ")));
    }
    out.push_str(&format_alarms(status));
    if !members.is_empty() {
        out.push('\n');
        out.push_str(&table(&rows));
    }
    for member in members {
        if let Some(reason) = member["waits"].as_str() {
            out.push_str(&format!("learner {}: {reason}\n", text(&member["id"])));
        }
    }
    out
}

/// Lists the alarms of the leader and of the contacted node, without duplicates.
fn format_alarms(status: &Value) -> String {
    let (reporting_node, contacted_node) = (status, &status["asked"]);
    let alarms_of = |node: &Value| -> Vec<String> {
        node["problems"].as_array().into_iter().flatten().map(text).collect()
    };
    let mut all = alarms_of(reporting_node);
    if reporting_node["nodeId"] != contacted_node["nodeId"] {
        all.extend(
            alarms_of(contacted_node)
                .into_iter()
                .filter(|problem| !alarms_of(reporting_node).contains(problem)),
        );
    }
    all.iter().map(|problem| format!("PROBLEM: {problem}\n")).collect()
}

pub(super) fn format_join(response: &Value) -> String {
    format!("{}; the node is now a voter\n", text(&response["done"]))
}

pub(super) fn format_done(response: &Value) -> String {
    format!("{}\n", text(&response["done"]))
}

pub(super) fn format_snapshot(response: &Value) -> String {
    format!("snapshot at index {}\n", text(&response["index"]))
}

pub(super) fn format_check(response: &Value) -> String {
    let mut rows = vec![["id", "peer", "state hash"].map(str::to_owned).to_vec()];
    let members = response["members"].as_array().into_iter().flatten();
    rows.extend(members.map(|member| {
        let hash = if member["stateHash"].is_null() { "problem" } else { "stateHash" };
        vec![text(&member["id"]), text(&member["peer"]), text(&member[hash])]
    }));
    let mut out = format!("revision {}\n\n{}", text(&response["revision"]), table(&rows));
    let alarms = response["problems"].as_array().into_iter().flatten();
    for problem in alarms {
        out.push_str(&format!("PROBLEM: {}\n", text(problem)));
    }
    if response["healthy"] == true {
        out.push_str("healthy: all members responded and their state hashes match\n");
    }
    out
}

/// Formats a timestamp in milliseconds since the Unix epoch.
pub(super) fn format_time(ms: &Value) -> String {
    iso8601(ms.as_u64().unwrap_or_default())
}

/// Returns the note that follows a truncated list, or "".
pub(super) const fn truncation_note(is_truncated: bool) -> &'static str {
    if is_truncated { "the list is truncated: raise --limit to see more rows\n" } else { "" }
}

/// Formats a count with its noun, such as "1 client" or "2 clients".
pub(super) fn pluralize(count: impl TryInto<u64>, noun: &str) -> String {
    let count = count.try_into().unwrap_or(u64::MAX);
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn table_aligns_columns_and_escapes_cells() {
        let rows = [vec!["a".to_owned(), "bb".to_owned()], vec!["ccc".to_owned(), "d".to_owned()]];
        assert_eq!(table(&rows), "a    bb\nccc  d\n");
        let wide = [["开发", "x"], ["dev", "y"]].map(row);
        assert_eq!(table(&wide), "开发  x\ndev   y\n");
        assert_eq!(table(&[vec!["a\nb\u{1b}[2J".to_owned()]]), "a\\nb\\u{1b}[2J\n");
        assert_eq!(escape_control_chars("a\tb\r\n\u{1b}[2J"), "a\tb\\r\n\\u{1b}[2J");
    }

    #[test]
    fn status_shows_lag_and_learner_state() {
        let shown = status(&json!({"lastIndex": 9, "members": [
            {"id": "a", "peer": "p:1", "role": "learner", "isReachable": true,
             "matchingIndex": 7, "waits": "becomes a voter after catching up"},
        ]}));
        assert!(shown.contains("learner  yes        7    2"), "{shown}");
        assert!(shown.contains("learner a: becomes a voter after catching up"), "{shown}");
    }

    #[test]
    fn status_shows_contacted_node_and_alarms() {
        let shown = status(&json!({"nodeId": "1", "members": [], "problems": ["no majority"],
            "asked": {"nodeId": "2", "peer": "b:1", "waitsFor": ["a:1", "c:1"],
                "problems": ["no majority", "another secret"]}}));
        assert!(shown.contains("\nnode          2 at b:1\n"), "{shown}");
        assert!(shown.contains("\nwaiting for   a:1, c:1\n"), "{shown}");
        assert_eq!(shown.matches("PROBLEM: no majority\n").count(), 1, "{shown}");
        assert!(shown.ends_with("PROBLEM: another secret\n"), "{shown}");
    }
}
