//! Replays the transcripts that `tests/fixtures/released/record.py` recorded with a release.
//!
//! A step is a `$` line with a CLI command or an HTTP request, followed by a line with the exit code
//! or HTTP status and the output as JSON.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use crate::auth::fixture::admin_command;
use crate::harness::{Client, Cluster};

/// Fields with a fixed set of values that scripts match on. Their values are always compared, not
/// only their types.
const ENUMERATED: [&str; 8] =
    ["action", "cause", "code", "mode", "operation", "outcome", "role", "type"];

pub(super) fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures/released/cd4ba39").join(name)
}

/// Strictness of the comparison with the recording. Additional fields and array elements always pass.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Match {
    Types,
    Values,
}

pub(super) struct Step {
    command: String,
    status: i32,
    pub(super) output: Value,
}

pub(super) fn steps(name: &str) -> Vec<Step> {
    let text = std::fs::read_to_string(fixture(name)).unwrap();
    let lines: Vec<_> = text.lines().filter(|line| !line.starts_with('#')).collect();
    assert!(!lines.is_empty(), "{name} has no steps");
    let step = |pair: &[&str]| {
        let (status, output) = pair[1].split_once(' ').unwrap();
        Step {
            command: pair[0].strip_prefix("$ ").unwrap().to_owned(),
            status: status.parse().unwrap(),
            output: serde_json::from_str(output).unwrap(),
        }
    };
    lines.chunks(2).map(step).collect()
}

/// Runs steps on a node, replacing each `{name}` in them with the variable's value.
pub(super) struct Replay<'a> {
    cluster: &'a Cluster,
    variables: BTreeMap<&'static str, String>,
}

impl<'a> Replay<'a> {
    pub(super) fn new(cluster: &'a Cluster) -> Self {
        let server = format!("http://{}", cluster.client(0).address());
        Self { cluster, variables: BTreeMap::from([("server", server)]) }
    }

    pub(super) fn set(&mut self, name: &'static str, value: impl Into<String>) {
        self.variables.insert(name, value.into());
    }

    /// Sets `token` and `token_id` if `output` contains a new API token.
    pub(super) fn capture_token(&mut self, output: &Value) {
        if let Some(token) = output["secret"].as_str() {
            self.set("token", token);
            self.set("token_id", token.split('_').nth(1).unwrap());
        }
    }

    pub(super) async fn assert_matches(&mut self, name: &str, level: Match) {
        for step in steps(name) {
            let (status, output) = self.run(&step.command).await;
            assert_eq!(status, step.status, "{name}: {}: {output}", step.command);
            if let Some(difference) = difference(&step.output, &output, level) {
                panic!("{name}: {}: {difference}\noutput: {output}", step.command);
            }
            self.capture_token(&output);
        }
    }

    async fn run(&self, command: &str) -> (i32, Value) {
        let expand = |word: &str| {
            self.variables.iter().fold(word.to_owned(), |word, (name, value)| {
                word.replace(&format!("{{{name}}}"), value)
            })
        };
        let words: Vec<String> = command.split(' ').map(expand).collect();
        let (status, text) = if words[0].starts_with(char::is_uppercase) {
            let url = words[1].strip_prefix("http://").unwrap();
            let (address, path) = url.split_at(url.find('/').unwrap());
            let client = Client::new(address.parse().unwrap());
            let response = client.call_with(&words[0], path, &[("User-Agent", "test")]).await;
            let response = response.unwrap();
            (i32::from(response.status), response.text().to_owned())
        } else {
            let mut args: Vec<&str> = words.iter().map(String::as_str).collect();
            args.insert(1, "--json");
            let output = admin_command(self.cluster, &args).await;
            assert!(!output.stdout.is_empty(), "{command}: {output:?}");
            (output.code.unwrap(), output.stdout)
        };
        (status, serde_json::from_str(&text).unwrap_or(Value::String(text)))
    }
}

/// Describes the first field or value in the recorded output `released` that is missing or
/// different in `actual`.
fn difference(released: &Value, actual: &Value, level: Match) -> Option<String> {
    match (released, actual) {
        (Value::Object(fields), Value::Object(found)) => fields.iter().find_map(|(name, value)| {
            let Some(found) = found.get(name) else { return Some(format!(".{name} is missing")) };
            // The number of audit records may exceed the recorded one, because a running node keeps
            // appending to its audit log.
            if name == "records" && value.is_u64() && found.as_u64() >= value.as_u64() {
                return None;
            }
            let is_mode = name == "resource" && released["action"] == "auth mode";
            let is_enumerated = is_mode || ENUMERATED.contains(&name.as_str());
            let level = if is_enumerated { Match::Values } else { level };
            difference(value, found, level).map(|rest| format!(".{name}{rest}"))
        }),
        (Value::Array(items), Value::Array(found)) => items
            .iter()
            .find(|item| found.iter().all(|found| difference(item, found, level).is_some()))
            .map(|item| format!(" has no element like {item}")),
        // When only types are compared, a recorded null matches any value, because it does not show
        // the field's type.
        (Value::Null, _)
        | (Value::Bool(_), Value::Bool(_))
        | (Value::String(_), Value::String(_))
            if level == Match::Types =>
        {
            None
        }
        (Value::Number(old), Value::Number(new))
            if level == Match::Types && old.is_f64() == new.is_f64() =>
        {
            None
        }
        _ => (released != actual).then(|| format!(" was {released}, but is {actual}")),
    }
}

#[test]
fn difference_reports_removals_and_changes_but_not_additions() {
    let released = json!({"rows": [{"count": 1, "action": "login"}]});
    let compare = |row: Value, level| difference(&released, &json!({"rows": [0, row]}), level);
    assert_eq!(compare(json!({"count": 1, "action": "login", "new": 1}), Match::Values), None);
    assert_eq!(compare(json!({"count": 2, "action": "login"}), Match::Types), None);
    assert!(compare(json!({"count": 2, "action": "login"}), Match::Values).is_some());
    assert!(compare(json!({"count": "1", "action": "login"}), Match::Types).is_some());
    assert!(compare(json!({"total": 1, "action": "login"}), Match::Types).is_some());
    assert!(compare(json!({"count": 1, "action": "log in"}), Match::Types).is_some());
}
