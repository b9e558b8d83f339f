//! Fetches the server's plan for a replacement, and describes it.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use quorate::api::native_types::plan::PlanReport;
use quorate::api::native_types::replacement::ReplacementRequest;
use quorate::codec::form::encoded;
use quorate::codec::shell;
use quorate::domain::config::masking::view::PLACEHOLDER;
use quorate::domain::reports::replacement::plan::{ReplacedConfig, ReplacementPlan};
use serde::Serialize;

use crate::cli::config::omissions;
use crate::cli::context::CommandContext;
use crate::client::change_request::{MAX_BATCH_BYTES, MAX_CHANGES};
use crate::client::resource_name::ResourceName;
use crate::terminal::output::{pluralize, print_error, row, table};

/// Maximum number of rows with the names of applications, which cost one request each.
const MAX_NAMED_ROWS: usize = 10;

/// Returns all pages of the plan. Fails if one is missing, so that no part of a plan is published.
pub(super) async fn fetch(
    ctx: &CommandContext,
    request: &ReplacementRequest,
) -> Result<ReplacementPlan> {
    let mut plan = ReplacementPlan::default();
    let mut after = String::new();
    loop {
        let path = format!(
            "/quorate/v1/configs/replacement?consistency=linearizable&reveal={}{after}",
            ctx.is_revealed
        );
        let page: ReplacementPlan = ctx.server.post_json(&path, request).await?;
        plan.configs.extend(page.configs);
        let offset = plan.unchanged.len();
        plan.unrelated.extend(page.unrelated.iter().map(|at| at.saturating_add(offset)));
        plan.unchanged.extend(page.unchanged);
        plan.obstacles.extend(page.obstacles);
        plan.unparsed += page.unparsed;
        plan.encrypted += page.encrypted;
        plan.is_partial = plan.is_partial.max(page.is_partial);
        plan.used_inside.extend(page.used_inside);
        let bytes: usize = plan.configs.iter().map(|it| it.content.len()).sum();
        ensure!(
            plan.configs.len() <= MAX_CHANGES && bytes <= MAX_BATCH_BYTES,
            "the replacement exceeds one atomic change of {MAX_CHANGES} configurations or {} MiB. \
             Nothing was changed. Narrow it with --key or --group",
            MAX_BATCH_BYTES >> 20
        );
        let Some(next) = page.next else { return Ok(plan) };
        after = format!("&after={}", encoded(&next));
    }
}

/// Returns the mistake, if a place would keep the old value. Its application would fail once that
/// value is retired.
pub(super) fn describe_leftovers(plan: &ReplacementPlan) -> Option<String> {
    let places = plan.unchanged.iter().enumerate().filter(|(at, _)| !plan.unrelated.contains(at));
    let places: Vec<_> = places.map(|(_, message)| message.replace('\n', "\\n")).collect();
    (!places.is_empty()).then(|| {
        format!(
            "the old value would stay in {}:\n  {}\nInclude them with --inside, edit them first, or \
             pass --force to leave them unchanged",
            pluralize(places.len(), "place"),
            places.join("\n  ")
        )
    })
}

/// Prints what the plan leaves out. With `names_leftovers`, the command's error has the places that
/// keep the old value, so they are omitted here.
pub(super) fn warn(request: &ReplacementRequest, plan: &ReplacementPlan, names_leftovers: bool) {
    for (at, message) in plan.unchanged.iter().enumerate() {
        if !names_leftovers || plan.unrelated.contains(&at) {
            print_error(&format!("warning: not changed: {}", message.replace('\n', "\\n")));
        }
    }
    for (index, key) in request.inside.iter().enumerate() {
        if !plan.used_inside.contains(&index) {
            print_error(&format!("warning: {} changes no value", shell::option("--inside", key)));
        }
    }
    // The server names each such file that has the text, unless the file doubles a quote of the text
    // or folds its whitespace.
    let needs_parser = request.old.contains(|it: char| it == '\'' || it.is_whitespace());
    for (count, text) in [
        (if needs_parser { plan.unparsed } else { 0 }, "could not be parsed"),
        (plan.encrypted, "not searched, because of client-side encryption"),
    ] {
        if count > 0 {
            print_error(&format!("warning: {} {text}", pluralize(count, "configuration")));
        }
    }
    if plan.is_partial == Some(true) {
        omissions::note_unreadable("were not searched");
    }
}

/// One changed configuration, without any value.
#[derive(Serialize)]
pub(super) struct ReplacementRow {
    #[serde(skip)]
    config: ResourceName,
    name: String,
    keys: Vec<String>,
    listeners: Option<usize>,
    /// The applications that listen to it, or null if they are unknown.
    applications: Option<BTreeSet<String>>,
}

/// Joins the replaced keys with the plan of their publishes, which has the same order.
pub(super) fn rows(
    namespace: &str,
    configs: &[ReplacedConfig],
    planned: &PlanReport,
) -> Vec<ReplacementRow> {
    let is_complete = planned.silent_nodes == 0;
    if !is_complete {
        print_error("warning: the list of listeners is incomplete, because a node did not respond");
    }
    let describe = |(index, replaced): (usize, &ReplacedConfig)| {
        let config = ResourceName::new(namespace, &replaced.group, &replaced.data_id);
        let listeners = planned.changes.get(index).and_then(|it| it.listeners).map(|it| it.total);
        ReplacementRow {
            name: config.to_string(),
            config,
            keys: replaced.keys.iter().map(|it| it.key.clone()).collect(),
            listeners,
            applications: (is_complete && listeners == Some(0)).then(BTreeSet::new),
        }
    };
    configs.iter().enumerate().map(describe).collect()
}

/// Names the applications in the first rows that have listeners. The change may have been made, so a
/// failure only leaves them unknown.
pub(super) async fn add_applications(ctx: &CommandContext, rows: &mut [ReplacementRow]) {
    for row in rows.iter_mut().filter(|it| it.applications.is_none()).take(MAX_NAMED_ROWS) {
        let Ok(listeners) = ctx.listeners(&row.config).await else { return };
        let names = listeners.clients.iter().filter_map(|it| {
            [&it.facts.application, &it.app, &it.address].into_iter().find(|it| !it.is_empty())
        });
        let mut names: BTreeSet<_> = names.cloned().collect();
        let unlisted = listeners.total.saturating_sub(listeners.clients.len());
        names.extend(
            (unlisted > 0).then(|| format!("({})", pluralize(unlisted, "unlisted client"))),
        );
        row.applications = Some(names);
        // Every further query would wait for the same node.
        if listeners.silent_nodes > 0 {
            return;
        }
    }
}

pub(super) fn format(rows: &[ReplacementRow]) -> String {
    let mut lines = vec![row(["CONFIGURATION", "KEY", "OLD", "NEW", "LISTENERS"])];
    for ReplacementRow { name, keys, listeners, .. } in rows {
        let listeners = listeners.map_or_else(|| "unknown".to_owned(), |count| count.to_string());
        lines.extend(
            keys.iter().map(|key| row([name, key, PLACEHOLDER, PLACEHOLDER, listeners.as_str()])),
        );
    }
    table(&lines)
}
