//! Fetches the server's plan for a replacement, and describes it.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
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
use crate::terminal::output::{or_dash, pluralize, print_error, row, table};

/// Maximum number of applications in a row of the table.
const MAX_APPLICATIONS: usize = 5;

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

/// Returns one line for each place that would keep the old value.
pub(super) fn leftovers(plan: &ReplacementPlan) -> Vec<String> {
    let places = plan.unchanged.iter().enumerate().filter(|(at, _)| !plan.unrelated.contains(at));
    places.map(|(_, message)| message.replace('\n', "\\n")).collect()
}

/// Prints what the plan leaves out. It omits the [`leftovers`] if the command `names_leftovers` in
/// its error.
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
    name: String,
    keys: Vec<String>,
    /// The applications that listen to it, or null if they are unknown.
    applications: Option<BTreeSet<String>>,
}

pub(super) async fn rows(
    ctx: &CommandContext,
    namespace: &str,
    configs: &[ReplacedConfig],
) -> Result<Vec<ReplacementRow>> {
    let mut rows = Vec::new();
    // Every further query would wait for the same node.
    let mut has_silent_node = false;
    for config in configs {
        let name = ResourceName::new(namespace, &config.group, &config.data_id);
        let mut applications = None;
        if !has_silent_node {
            let listeners = ctx.listeners(&name).await?;
            has_silent_node = listeners.silent_nodes > 0;
            let names = listeners.clients.iter().filter_map(|it| {
                [&it.facts.application, &it.app, &it.address].into_iter().find(|it| !it.is_empty())
            });
            let mut names: BTreeSet<_> = names.cloned().collect();
            let unlisted = listeners.total.saturating_sub(listeners.clients.len());
            names.extend(
                (unlisted > 0).then(|| format!("({})", pluralize(unlisted, "unlisted client"))),
            );
            applications = Some(names);
        }
        let keys = config.keys.iter().map(|it| it.key.clone()).collect();
        rows.push(ReplacementRow { name: name.to_string(), keys, applications });
    }
    if has_silent_node {
        print_error("warning: the list of listeners is incomplete, because a node did not respond");
    }
    Ok(rows)
}

pub(super) fn format(rows: &[ReplacementRow]) -> String {
    let mut lines = vec![row(["CONFIGURATION", "KEY", "OLD", "NEW", "LISTENERS"])];
    for ReplacementRow { name, keys, applications } in rows {
        let listeners = applications.as_ref().map_or("unknown".to_owned(), |all| {
            let more = all.len().saturating_sub(MAX_APPLICATIONS);
            let names = all.iter().take(MAX_APPLICATIONS).cloned();
            Vec::from_iter(names.chain((more > 0).then(|| format!("and {more} more")))).join(", ")
        });
        lines.extend(
            keys.iter().map(|key| row([name, key, PLACEHOLDER, PLACEHOLDER, or_dash(&listeners)])),
        );
    }
    table(&lines)
}
