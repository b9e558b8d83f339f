//! `quorate config diff --from A --to B`, which compares all configurations of two namespaces.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use quorate::api::native_types::batch_read::{
    BatchDiffRequest, BatchDiffResult, ConfigPairRequest, MAX_BATCH_CONFIGS,
};
use quorate::api::native_types::config::ConfigSummary;
use quorate::codec::form::encoded;
use quorate::domain::config::profile_pairs::ProfilePairs;
use quorate::domain::operation::config_kind::ConfigKind;
use serde::Serialize;

use crate::cli::config::omissions;
use crate::cli::context::{CommandContext, masking_query};
use crate::client::identity::Identity;
use crate::client::resource_name::ResourceName;
use crate::terminal::diff::render;
use crate::terminal::exit_code::CommandOutput;
use crate::terminal::output::print_error;

/// The `--json` output.
#[derive(Default, Serialize)]
struct NamespaceDiff {
    equal: bool,
    difference: String,
    configs: Vec<DifferingConfigs>,
}

/// The names of two configurations that differ. One is null if only the other exists.
#[derive(Serialize)]
struct DifferingConfigs {
    from: Option<String>,
    to: Option<String>,
}

impl NamespaceDiff {
    fn add(&mut self, names: [Option<&ResourceName>; 2], text: &str) {
        let [from, to] = names.map(|it| it.map(ResourceName::to_string));
        self.difference += text;
        self.configs.push(DifferingConfigs { from, to });
    }
}

/// Returns the target of each source that is named after its namespace.
pub(in crate::cli::config) async fn pairs(
    ctx: &CommandContext,
    from: &str,
    to: &str,
) -> Result<BTreeMap<ResourceName, ResourceName>> {
    let path = format!(
        "/quorate/v1/configs/pairs?namespace={}&toNamespace={}",
        encoded(from),
        encoded(to)
    );
    let found: ProfilePairs = ctx.server.get_json(&path).await?;
    let all = found.pairs.iter().map(|it| {
        (
            ResourceName::new(from, &it.group, &it.source),
            ResourceName::new(to, &it.group, &it.target),
        )
    });
    Ok(all.collect())
}

pub(in crate::cli::config) async fn compare(
    ctx: &CommandContext,
    from: &str,
    to: &str,
) -> Result<CommandOutput> {
    ensure!(
        !from.trim().is_empty() && !to.trim().is_empty(),
        "--from and --to need a namespace ID"
    );
    ensure!(from != to, "cannot compare namespace {from:?} with itself");
    let caller = Identity::fetch(&ctx.server).await?;
    let sources = list(ctx, &caller, from).await?;
    let mut targets = list(ctx, &caller, to).await?;
    if let Some(group) = ctx.group() {
        ensure!(sources.len() + targets.len() > 0, "neither namespace has the group {group:?}");
    }
    let mut pairs = pairs(ctx, from, to).await?;
    let only = |it: &ResourceName| format!("Only in {}: {}/{}\n", it.namespace, it.group, it.name);
    // Each source that may differ, with its target if that exists.
    let mut candidates = Vec::new();
    for (source, md5) in &sources {
        let target = pairs
            .remove(source)
            .unwrap_or_else(|| ResourceName::new(to, &source.group, &source.name));
        match targets.remove(&target) {
            None => candidates.push((source, None)),
            Some(other) if md5.is_some() && *md5 == other => {}
            Some(_) => candidates.push((source, Some(target))),
        }
    }
    let compared =
        candidates.iter().filter_map(|(source, target)| Some([*source, target.as_ref()?]));
    let compared: Vec<_> = compared.collect();
    let mut texts = differences(ctx, &compared).await?.into_iter();
    let mut report = NamespaceDiff::default();
    for (source, target) in &candidates {
        let Some(target) = target else {
            report.add([Some(*source), None], &only(source));
            continue;
        };
        if let Some(text) = texts.next().filter(|text| !text.is_empty()) {
            // A masked diff can be only a remark, which names no file.
            report.add([Some(*source), Some(target)], &format!("diff {source} {target}\n{text}"));
        }
    }
    targets.keys().for_each(|it| report.add([None, Some(it)], &only(it)));
    if caller.mode == "enforce" && !caller.is_admin {
        print_error("note: configurations that you may not see count as absent");
    }
    let is_selected = |it: &ResourceName| {
        [from, to].contains(&&*it.namespace) && ctx.group().is_none_or(|group| group == it.group)
    };
    omissions::warn(&ctx.staged_omissions("is not compared", None, is_selected).await?);
    report.equal = report.configs.is_empty();
    Ok(CommandOutput {
        is_success: report.equal,
        text: ctx.format_result(&report, report.difference.clone()),
    })
}

/// Returns the visible configurations, each with its MD5 if the user may read it.
async fn list(
    ctx: &CommandContext,
    caller: &Identity,
    namespace: &str,
) -> Result<BTreeMap<ResourceName, Option<String>>> {
    let path = format!("/quorate/v1/configs?namespace={}&", encoded(namespace));
    let mut rows = ctx.all_rows::<ConfigSummary>(&path).await?;
    if rows.is_empty() {
        // A list omits what the user may not see, whereas this request is denied.
        ctx.namespace_secrets(namespace).await?;
        ensure!(caller.namespaces.contains_key(namespace), "namespace {namespace:?} not found");
    }
    // The state of a migration describes the whole cluster.
    rows.retain(|it| {
        it.kind() != ConfigKind::MigrationState
            && ctx.group().is_none_or(|group| group == it.name.group)
    });
    Ok(rows.into_iter().map(|it| (ResourceName::from(&it.name), it.md5)).collect())
}

/// Returns the unified diff of each pair, or "" if its configurations are equal.
async fn differences(ctx: &CommandContext, pairs: &[[&ResourceName; 2]]) -> Result<Vec<String>> {
    let path = format!("/quorate/v1/configs/diffs?{}", masking_query(ctx.is_revealed));
    let mut texts = Vec::with_capacity(pairs.len());
    while let Some(rest @ [_, ..]) = pairs.get(texts.len()..) {
        let batch = rest.iter().take(MAX_BATCH_CONFIGS);
        let batch = batch.map(|&[from, to]| ConfigPairRequest { from: from.into(), to: to.into() });
        let request = BatchDiffRequest { pairs: batch.collect() };
        let BatchDiffResult { diffs } = ctx.server.post_json(&path, &request).await?;
        ensure!(!diffs.is_empty(), "the server returned none of the requested diffs");
        for ([from, to], diff) in rest.iter().zip(&diffs) {
            texts.push(render(diff, &from.to_string(), &to.to_string()));
        }
    }
    Ok(texts)
}
