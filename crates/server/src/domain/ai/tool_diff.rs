//! Compares two tool specifications of an MCP server, and finds the changes that break callers.
//!
//! An input schema must keep accepting the arguments that it accepted, and an output schema must not
//! allow new kinds of results. A change that cannot be classified has the impact `unknown`.
//!
//! - [`change`]: the description of one change.
//! - [`schema`]: compares two JSON Schemas.
//! - [`variant`]: flattens references and unions.
//! - [`keywords`]: compares the keywords that constrain a single value.
//! - [`document`]: resolves references, and compares values within a work limit.

mod change;
mod document;
mod keywords;
#[cfg(test)]
mod property_tests;
mod schema;
#[cfg(test)]
mod tests;
mod variant;

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use serde_json::{Value, json};

pub use self::change::ChangeImpact;
use self::change::{ToolChange, ToolChangeKind, ToolPart};
use self::document::WorkBudget;
use self::schema::compare_schemas;

/// Maximum number of changes that a diff lists. Further changes still count for the impact.
const MAX_CHANGES: usize = 1000;

/// The work units of a diff, which runs on a blocking thread.
const MAX_WORK_UNITS: usize = 2_000_000;

/// The work units of a summary, which runs on a request thread.
const MAX_SUMMARY_WORK_UNITS: usize = 20_000;

/// The name under which changes that belong to no single tool are reported.
const ALL_TOOLS: &str = "*";

/// The fields of a tool, and of its entry in `toolsMeta`, that do not affect which calls are valid.
const ANNOTATIONS: [&str; 6] =
    ["title", "annotations", "_meta", "icons", "templates", "invokeContext"];

/// The differences between two tool specifications.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct ToolsDiff {
    /// The worst impact of any change. unknown means that a change could not be classified.
    pub(crate) impact: ChangeImpact,
    /// The tools that differ, sorted by name.
    tools: Vec<ToolDiff>,
}

impl ToolsDiff {
    /// Returns a phrase such as "1 tool added, 0 removed, 2 changed (breaking)", or `None` if the
    /// tools are equal.
    fn summary(&self) -> Option<String> {
        let [added, removed, changed] =
            [ToolStatus::Added, ToolStatus::Removed, ToolStatus::Changed]
                .map(|status| self.tools.iter().filter(|tool| tool.status == status).count());
        let noun = if added == 1 { "tool" } else { "tools" };
        let impact = self.impact.name();
        let text = format!("{added} {noun} added, {removed} removed, {changed} changed ({impact})");
        Some(text).filter(|_| !self.tools.is_empty())
    }
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct ToolDiff {
    /// The tool, or * for changes that belong to no single tool.
    name: String,
    status: ToolStatus,
    impact: ChangeImpact,
    changes: Vec<ToolChange>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
enum ToolStatus {
    Added,
    Removed,
    Changed,
}

/// The parts of a specification that have one tool name.
#[derive(Default)]
struct NamedTool<'a> {
    /// The entries of `tools`. A valid specification has one.
    definitions: Vec<&'a Value>,
    /// The entry of `toolsMeta`.
    meta: Option<&'a Value>,
}

impl NamedTool<'_> {
    fn is_enabled(&self) -> bool {
        field(self.meta, "enabled") != Some(&Value::Bool(false))
    }
}

/// Compares two tool specifications. `null` is a specification without tools.
pub(crate) fn compare_tools(before: &Value, after: &Value) -> ToolsDiff {
    compare_within(before, after, WorkBudget::new(MAX_WORK_UNITS))
}

/// Describes the differences in one phrase, or returns `None` if there are none. The work limit is
/// low, so the impact of changes to large schemas is unknown.
pub(crate) fn summarize_changes(before: &Value, after: &Value) -> Option<String> {
    compare_within(before, after, WorkBudget::new(MAX_SUMMARY_WORK_UNITS)).summary()
}

fn compare_within(before: &Value, after: &Value, budget: WorkBudget) -> ToolsDiff {
    let old_tools = tools_by_name(before);
    let new_tools = tools_by_name(after);
    let names: BTreeSet<&str> = old_tools.keys().chain(new_tools.keys()).copied().collect();
    let absent = NamedTool::default();
    let mut comparison = ToolComparison { budget, listed: 0 };
    let mut tools: Vec<_> =
        comparison.changed(ALL_TOOLS, specification_changes(before, after)).into_iter().collect();
    for name in names {
        let old = old_tools.get(name);
        let new = new_tools.get(name);
        tools.extend(comparison.tool(name, old.unwrap_or(&absent), new.unwrap_or(&absent)));
    }
    tools.sort_by(|left, right| left.name.cmp(&right.name));
    ToolsDiff { impact: tools.iter().map(|tool| tool.impact).max().unwrap_or_default(), tools }
}

/// Returns a field, unless it is null or empty. Clients differ in how they write an unset field.
fn field<'a>(object: Option<&'a Value>, name: &str) -> Option<&'a Value> {
    object?.get(name).filter(|value| match value {
        Value::Null => false,
        Value::Array(items) => !items.is_empty(),
        Value::Object(fields) => !fields.is_empty(),
        Value::String(text) => !text.is_empty(),
        Value::Bool(_) | Value::Number(_) => true,
    })
}

/// Returns the names of the fields that differ between two objects.
fn changed_fields<'a>(old: Option<&'a Value>, new: Option<&'a Value>) -> Vec<&'a str> {
    let objects = [old, new].into_iter().flatten().filter_map(Value::as_object);
    let names: BTreeSet<&str> = objects.flat_map(|it| it.keys().map(String::as_str)).collect();
    names.into_iter().filter(|name| field(old, name) != field(new, name)).collect()
}

fn tool_name(tool: &Value) -> Option<&str> {
    tool.get("name")?.as_str()
}

fn tools_by_name(specification: &Value) -> BTreeMap<&str, NamedTool<'_>> {
    let mut tools = BTreeMap::<_, NamedTool<'_>>::new();
    for tool in specification.get("tools").and_then(Value::as_array).into_iter().flatten() {
        if let Some(name) = tool_name(tool) {
            tools.entry(name).or_default().definitions.push(tool);
        }
    }
    for (name, meta) in
        specification.get("toolsMeta").and_then(Value::as_object).into_iter().flatten()
    {
        tools.entry(name.as_str()).or_default().meta = Some(meta);
    }
    tools
}

/// Returns the parts of a specification's field that [`tools_by_name`] does not cover.
fn unnamed_parts<'a>(specification: &'a Value, name: &str) -> Vec<&'a Value> {
    match (name, field(Some(specification), name)) {
        ("tools", Some(Value::Array(tools))) => {
            tools.iter().filter(|tool| tool_name(tool).is_none()).collect()
        }
        ("toolsMeta", Some(Value::Object(_))) => Vec::new(),
        (_, value) => value.into_iter().collect(),
    }
}

/// Returns the changes outside named tools. They omit the values, which can be credentials.
fn specification_changes(before: &Value, after: &Value) -> Vec<ToolChange> {
    let mut names = changed_fields(Some(before), Some(after));
    names.retain(|name| unnamed_parts(before, name) != unnamed_parts(after, name));
    if before != after && [before, after].iter().any(|it| !it.is_object() && !it.is_null()) {
        names.push("specification");
    }
    names.into_iter().map(ToolChange::unclassified).collect()
}

/// The limits that the tools of one diff share.
struct ToolComparison {
    budget: WorkBudget,
    /// The number of changes listed so far.
    listed: usize,
}

impl ToolComparison {
    fn tool(&mut self, name: &str, old: &NamedTool<'_>, new: &NamedTool<'_>) -> Option<ToolDiff> {
        let whole = |status, impact| {
            Some(ToolDiff { name: name.to_owned(), status, impact, changes: Vec::new() })
        };
        let mut changes = match (old.definitions.as_slice(), new.definitions.as_slice()) {
            (before, after) if before == after => Vec::new(),
            ([], _) => return whole(ToolStatus::Added, ChangeImpact::Compatible),
            (_, []) if old.is_enabled() => {
                return whole(ToolStatus::Removed, ChangeImpact::Breaking);
            }
            (_, []) => return whole(ToolStatus::Removed, ChangeImpact::Compatible),
            ([before], [after]) => self.definition_changes(before, after),
            (_, _) => vec![ToolChange {
                message: "several tools have this name, and they changed".to_owned(),
                ..ToolChange::unclassified("name")
            }],
        };
        changes.extend(meta_changes(old, new));
        self.changed(name, changes)
    }

    fn definition_changes(&mut self, before: &Value, after: &Value) -> Vec<ToolChange> {
        let mut changes = Vec::new();
        // An empty output schema promises nothing, so it counts as none.
        for name in changed_fields(Some(before), Some(after)) {
            let old = field(Some(before), name);
            let new = field(Some(after), name);
            let output = |kind, impact, message: &str| ToolChange {
                part: ToolPart::Output,
                ..ToolChange::new(kind, impact, name, message.to_owned())
            };
            match (name, old, new) {
                ("inputSchema", _, _) => {
                    let any = json!({"type": "object"});
                    let old = old.unwrap_or(&any);
                    let new = new.unwrap_or(&any);
                    changes.extend(compare_schemas(old, new, ToolPart::Input, &self.budget));
                }
                ("outputSchema", Some(old), Some(new)) => {
                    changes.extend(compare_schemas(old, new, ToolPart::Output, &self.budget));
                }
                ("outputSchema", None, _) => changes.push(output(
                    ToolChangeKind::SchemaAdded,
                    ChangeImpact::Compatible,
                    "output schema added",
                )),
                ("outputSchema", _, None) => changes.push(output(
                    ToolChangeKind::SchemaRemoved,
                    ChangeImpact::Breaking,
                    "output schema removed",
                )),
                ("execution", _, _) => changes.push(execution_change(old, new)),
                (_, _, _) => changes.push(field_change(name, old, new)),
            }
        }
        changes
    }

    /// Returns the diff of a tool with these changes, or `None` if there are none.
    fn changed(&mut self, name: &str, mut changes: Vec<ToolChange>) -> Option<ToolDiff> {
        let impact = changes.iter().map(|change| change.impact).max()?;
        let kept = MAX_CHANGES.saturating_sub(self.listed).min(changes.len());
        let omitted = changes.split_off(kept);
        self.listed += kept;
        if let Some(worst) = omitted.iter().map(|change| change.impact).max() {
            let message = format!("more changes are not listed: the limit is {MAX_CHANGES}");
            changes.push(ToolChange::new(ToolChangeKind::LimitReached, worst, "", message));
            changes.shrink_to_fit();
        }
        Some(ToolDiff { name: name.to_owned(), status: ToolStatus::Changed, impact, changes })
    }
}

fn field_change(name: &str, old: Option<&Value>, new: Option<&Value>) -> ToolChange {
    let is_annotation = name == "description" || ANNOTATIONS.contains(&name);
    let change =
        if is_annotation { ToolChange::annotation(name) } else { ToolChange::unclassified(name) };
    change.with_values(old, new)
}

/// Classifies a change of `execution.taskSupport`, whose default in MCP is `forbidden`.
fn execution_change(old: Option<&Value>, new: Option<&Value>) -> ToolChange {
    let [before, after] = [old, new].map(|execution| {
        let support = field(execution, "taskSupport").map_or(Some("forbidden"), Value::as_str);
        support.filter(|it| {
            matches!(*it, "forbidden" | "optional" | "required")
                && execution.is_none_or(Value::is_object)
        })
    });
    let is_known = changed_fields(old, new).iter().all(|name| *name == "taskSupport");
    let Some((before, after)) = before.zip(after).filter(|_| is_known) else {
        return field_change("execution", old, new);
    };
    if before == after {
        return ToolChange::annotation("execution").with_values(old, new);
    }
    let impact =
        if after == "optional" { ChangeImpact::Compatible } else { ChangeImpact::Breaking };
    let message = format!("task support changed from {before} to {after}");
    ToolChange::new(ToolChangeKind::ConstraintChanged, impact, "execution", message)
        .with_values(old, new)
}

fn meta_changes(old: &NamedTool<'_>, new: &NamedTool<'_>) -> Vec<ToolChange> {
    let mut changes = Vec::new();
    if old.is_enabled() != new.is_enabled() {
        let (kind, impact, message) = if new.is_enabled() {
            (ToolChangeKind::ToolEnabled, ChangeImpact::Compatible, "tool enabled")
        } else {
            (ToolChangeKind::ToolDisabled, ChangeImpact::Breaking, "tool disabled")
        };
        changes.push(ToolChange::new(kind, impact, "enabled", message.to_owned()));
    }
    for name in changed_fields(old.meta, new.meta) {
        let before = field(old.meta, name);
        let after = field(new.meta, name);
        if name != "enabled" || [before, after].into_iter().flatten().any(|it| !it.is_boolean()) {
            changes.push(field_change(name, before, after));
        }
    }
    let is_malformed = |meta: &Value| !meta.is_object() && !meta.is_null();
    if old.meta != new.meta && [old.meta, new.meta].into_iter().flatten().any(is_malformed) {
        changes.push(field_change("toolsMeta", old.meta, new.meta));
    }
    changes
}
