//! Reads the transcripts that `tests/fixtures/released/record.py` recorded with each release, and
//! compares output with them. `tests/cluster/README.md` describes the format.

use std::path::{Path, PathBuf};

use serde_json::{Value, json};

/// Fields with a fixed set of values that scripts match on. Their values are always compared, not
/// only their types.
const ENUMERATED: [&str; 15] = [
    "action",
    "cause",
    "code",
    "format",
    "kind",
    "mode",
    "operation",
    "outcome",
    "protocol",
    "relation",
    "role",
    "state",
    "status",
    "type",
    "verdict",
];

pub(super) fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures").join(name)
}

/// Returns the folder of each recorded release.
pub(super) fn releases() -> Vec<PathBuf> {
    let entries = std::fs::read_dir(fixture("released")).unwrap();
    let mut folders: Vec<_> =
        entries.map(|entry| entry.unwrap().path()).filter(|path| path.is_dir()).collect();
    folders.sort();
    assert!(folders.len() >= 2, "recordings are missing: {folders:?}");
    folders
}

/// Returns the folders of the releases whose interfaces must keep working. The other folders only
/// describe stored data.
pub(super) fn supported_releases() -> Vec<PathBuf> {
    let mut folders = releases();
    folders.retain(|folder| folder.join("input").exists());
    assert!(!folders.is_empty(), "no release has recorded interfaces");
    folders
}

/// Strictness of the comparison with the recording. Additional fields and array elements always pass.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Match {
    Types,
    Values,
}

/// The exit code or HTTP status of a step, and its output.
#[derive(Debug)]
pub(super) struct StepResult {
    pub(super) status: i32,
    pub(super) output: Value,
}

pub(super) struct Step {
    pub(super) command: String,
    /// The release's result. Steps such as `START` have none.
    pub(super) result: Option<StepResult>,
}

pub(super) fn steps(transcript: &Path) -> Vec<Step> {
    let text = std::fs::read_to_string(transcript).unwrap();
    let mut steps = Vec::new();
    for line in text.lines().filter(|line| !line.starts_with('#')) {
        match line.split_once(' ').unwrap() {
            ("$", command) => steps.push(Step { command: command.to_owned(), result: None }),
            (status, output) => {
                let (status, output) =
                    (status.parse().unwrap(), serde_json::from_str(output).unwrap());
                steps.last_mut().unwrap().result = Some(StepResult { status, output });
            }
        }
    }
    assert!(!steps.is_empty(), "{} has no steps", transcript.display());
    steps
}

/// Describes the first field or value in the recorded output `released` that is missing or
/// different in `actual`.
pub(super) fn difference(released: &Value, actual: &Value, level: Match) -> Option<String> {
    match (released, actual) {
        (Value::Object(fields), Value::Object(found)) => fields.iter().find_map(|(name, value)| {
            // An audit record has the method and path in `route`. 0.8.0 prints them in `action`.
            let is_route = name == "action" && value.as_str().is_some_and(|it| it.contains(" /"));
            let route = found.get("route").filter(|_| is_route);
            // `service update` sends one request to a native route, and two to Nacos routes in 0.8.0.
            let is_service_update =
                value.as_str().is_some_and(|it| it.starts_with("PUT /v3/console/ns/service"));
            if is_service_update
                && route.is_some_and(|it| it == "POST /quorate/v1/services/settings")
            {
                return None;
            }
            let Some(found) = route.or(found.get(name)) else {
                return Some(format!(".{name} is missing"));
            };
            // The number of audit records may exceed the recorded one, because a running node keeps
            // appending to its audit log.
            if name == "records" && value.is_u64() && found.as_u64() >= value.as_u64() {
                return None;
            }
            let is_mode = name == "resource" && released["action"] == "auth mode";
            let is_enumerated =
                is_mode || ENUMERATED.contains(&name.as_str()) && !value.is_object();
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
