//! `quorate config listeners`: lists the running clients that have a configuration.

use anyhow::Result;
use quorate::api::native_types::config::ConfigListenerPage;
use quorate::api::native_types::reach::ReachRequest;
use quorate::codec::date::iso8601_seconds;
use quorate::domain::reports::known_clients::{KnownClients, ListenerFacts};
use quorate::domain::reports::reach::notes::HoldingGap;
use quorate::domain::reports::received_keys::HoldingState;

use super::reach::describe_gaps;
use crate::cli::context::{CommandContext, seen_namespaces};
use crate::client::resource_name::ResourceName;
use crate::client::response::Received;
use crate::terminal::output::{
    or_dash, pluralize, pretty_json, print_error, row, table, yes_or_no,
};

impl CommandContext {
    /// Returns the clients that listen to a configuration.
    pub(in crate::cli) async fn listeners(
        &self,
        name: &ResourceName,
    ) -> Result<Received<ConfigListenerPage>> {
        self.server.get_json(&path(name)).await
    }
}

fn path(name: &ResourceName) -> String {
    format!("/quorate/v1/configs/clients?{}", name.query("dataId"))
}

pub(in crate::cli) async fn list(ctx: &CommandContext, name: &ResourceName) -> Result<String> {
    let page: Received<ConfigListenerPage> =
        ctx.server.get_json(&format!("{}&all=true", path(name))).await?;
    if page.total == 0 || page.is_missing {
        seen_namespaces::note(&name.namespace);
    }
    let gaps = gaps(&page).map(|gaps| format!("the list may be incomplete: {gaps}"));
    if ctx.is_json {
        let reach = ctx.fetch_reach(ReachRequest::Configs(vec![name.into()])).await;
        gaps.iter().for_each(|gaps| print_error(&format!("warning: {gaps}")));
        return Ok(pretty_json(&page.with_fields(serde_json::json!({"reach": reach}))));
    }
    let lines = summary(name, &page).into_iter().chain(gaps).map(|line| line + "\n");
    Ok(table(&rows(&page)) + &lines.collect::<String>())
}

/// Returns the reasons why a page may lack clients or their details.
pub(in crate::cli) fn gaps(page: &ConfigListenerPage) -> Option<String> {
    let mut gaps = page.incomplete.clone();
    gaps.extend((page.silent_nodes > 0).then_some(HoldingGap::NoResponse));
    describe_gaps(&gaps)
}

pub(super) const fn state_name(state: HoldingState) -> &'static str {
    match state {
        HoldingState::Outdated => "outdated",
        HoldingState::Unknown => "unknown",
        HoldingState::Gray => "gray release",
        HoldingState::Current => "current",
    }
}

fn describe_state(state: HoldingState, facts: &ListenerFacts) -> String {
    match facts.gray_release.as_ref().filter(|_| state != HoldingState::Outdated) {
        Some(name) => format!("gray release {name}"),
        None => state_name(state).to_owned(),
    }
}

/// Returns the table, with the outdated clients first.
fn rows(page: &ConfigListenerPage) -> Vec<Vec<String>> {
    let revision = |facts: &ListenerFacts| facts.revision.map_or("-".into(), |it| it.to_string());
    let mut all = Vec::new();
    for it in &page.clients {
        let state = it.facts.state.unwrap_or(HoldingState::Unknown);
        let has_nothing = page.is_missing && it.is_current;
        let text = if has_nothing { "-".to_owned() } else { describe_state(state, &it.facts) };
        let name = if it.facts.application.is_empty() { &it.app } else { &it.facts.application };
        let revision = revision(&it.facts);
        let cells = [&it.address, or_dash(name), &it.protocol, &it.node, "yes", &text, &revision];
        all.push((state, row(cells)));
    }
    for it in page.known.iter().flat_map(|known| &known.others) {
        let state = it.facts.state.unwrap_or(HoldingState::Unknown);
        let mut version = if it.is_absent { "no content".to_owned() } else { revision(&it.facts) };
        version.extend(it.last_read_ms.map(|ms| format!(" (last read {})", iso8601_seconds(ms))));
        let name = or_dash(&it.facts.application);
        let listens = yes_or_no(it.is_listening);
        let text = describe_state(state, &it.facts);
        all.push((
            state,
            row([&it.address, name, &it.protocol, &it.node, listens, &text, &version]),
        ));
    }
    all.sort_by_key(|(state, _)| *state);
    let header = ["ADDRESS", "APPLICATION", "PROTOCOL", "NODE", "LISTENS", "STATE", "REVISION"];
    [row(header)].into_iter().chain(all.into_iter().map(|(_, cells)| cells)).collect()
}

fn summary(name: &ResourceName, page: &ConfigListenerPage) -> Vec<String> {
    let mut lines = Vec::new();
    if page.is_missing {
        let bound = if page.silent_nodes > 0 { "at least " } else { "" };
        let listeners = format!("{bound}{}", pluralize(page.total, "listener"));
        let hint = page.suggestion.as_ref().map(|it| format!("; {}", it.hint(&name.name)));
        let hint = hint.unwrap_or_default();
        lines.push(format!("configuration {name} does not exist ({listeners}){hint}"));
    }
    let Some(KnownClients { current, outdated, gray, unknown, others, total_others }) = &page.known
    else {
        return lines;
    };
    let total = page.total + total_others;
    if total == 0 && gaps(page).is_some() {
        lines.push("the number of clients is unknown".to_owned());
    } else if !page.is_missing || outdated + unknown > 0 {
        lines.push(format!(
            "{}: {current} current, {outdated} outdated, {gray} on a gray release, {unknown} unknown",
            pluralize(total, "known running client")
        ));
    }
    let shown = page.clients.len() + others.len();
    lines.extend((shown < total).then(|| format!("showing {shown} of them, outdated ones first")));
    if others.iter().any(|it| !it.is_listening && it.facts.state == Some(HoldingState::Outdated)) {
        lines.push(
            "a client that does not listen keeps its content until it reads again, usually at a \
             restart"
                .to_owned(),
        );
    }
    lines
}
