//! Formats the parts of the server's plan.

use quorate::api::native_types::plan::{PlanReport, PlannedConfig};

use crate::client::resource_name::ResourceName;
use crate::terminal::diff::render;

/// Returns the unified diff of a configuration, or "" if the plan has none.
pub(in crate::cli) fn diff(config: &PlannedConfig, before: &str, after: &str) -> String {
    match &config.diff {
        Some(diff) => render(diff, before, after),
        None if config.omits_diff => {
            "the diff is omitted, because the change is too large\n".into()
        }
        None => String::new(),
    }
}

/// Returns the diffs of all configurations, each from its name to `after`.
pub(in crate::cli) fn diffs(plan: &PlanReport, after: &str) -> String {
    let named = |it: &PlannedConfig| diff(it, &ResourceName::from(&it.name).to_string(), after);
    plan.changes.iter().map(named).collect()
}
