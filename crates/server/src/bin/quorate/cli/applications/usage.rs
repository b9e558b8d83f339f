//! Shows who uses a configuration or a service: `config readers`, `config list --unused`, the notes
//! of `config delete`, and `service subscribers`.

use anyhow::{Context as _, Result, bail, ensure};
use quorate::api::native_types::config::{ConfigName, ConfigSummary, UnusedBasis};
use quorate::api::native_types::usage::{
    CallersReport, ConfigUseRow, MAX_CLIENT_ROWS, MAX_READERS_CONFIGS, ReadersReport,
    ReadersRequest,
};
use quorate::codec::date::iso8601_seconds;
use quorate::domain::clients::client_identity::NameSource;
use quorate::domain::clients::usage::attribution::NamedReader;
use quorate::domain::clients::usage::observation::Observation;

use crate::cli::config::omissions;
use crate::cli::context::paging::RowList;
use crate::cli::context::{CommandContext, seen_namespaces};
use crate::client::resource_name::ResourceName;
use crate::client::response::Received;
use crate::terminal::output::{
    or_dash, plain_text, pluralize, print_error, row, table, truncation_note, yes_or_no,
};

const READERS_PATH: &str = "/quorate/v1/configs/readers";

/// Returns the reasons why uses may be missing from the records.
fn warnings(observation: &Observation) -> Vec<String> {
    let gaps = observation.gaps.iter().map(|gap| {
        let from = iso8601_seconds(gap.from);
        let to = iso8601_seconds(gap.to);
        format!(
            "warning: a node has no records from {from} to {to}, because it crashed or was down"
        )
    });
    let silent = (observation.silent_nodes > 0).then(|| {
        let nodes = pluralize(observation.silent_nodes, "node");
        format!("warning: {nodes} did not respond; clients may be missing")
    });
    gaps.chain(silent).collect()
}

fn observation_lines(observation: &Observation) -> String {
    let began = format!("observation began at {}", iso8601_seconds(observation.observed_since));
    [began].into_iter().chain(warnings(observation)).map(|line| line + "\n").collect()
}

/// Returns the reason that the records do not cover a period that ends now.
fn missing_records(observation: &Observation) -> String {
    if observation.silent_nodes > 0 {
        return format!("{} did not respond", pluralize(observation.silent_nodes, "node"));
    }
    match observation.gaps.last() {
        Some(gap) => format!(
            "a node crashed or was down, so they are complete only since {}",
            iso8601_seconds(gap.to)
        ),
        None => format!("they began at {}", iso8601_seconds(observation.observed_since)),
    }
}

fn reader_cells(reader: &NamedReader) -> Vec<String> {
    let NamedReader { client, protocol, name_source, last_seen, .. } = reader;
    let name = match name_source {
        NameSource::Service | NameSource::User => format!("{} (inferred)", client.application),
        NameSource::Reported | NameSource::Unknown => client.application.clone(),
    };
    let seen = iso8601_seconds(*last_seen);
    row([&*name, &client.address, &client.user, &client.sdk, protocol.as_str(), &seen].map(or_dash))
}

/// Describes the listeners and the last read of a configuration in one line.
fn summary(ConfigUseRow { name, usage }: &ConfigUseRow, observation: &Observation) -> String {
    let listeners = match (usage.listeners, usage.last_listened) {
        (0, Some(ms)) => format!("no listeners since {}", iso8601_seconds(ms)),
        (count, _) => pluralize(count, "listener"),
    };
    let reader = usage.readers.first().filter(|reader| Some(reader.last_seen) == usage.last_read);
    let by = reader.map_or_else(String::new, |NamedReader { client, .. }| {
        let who = format!("{} {}", client.application, client.address);
        format!(" by {}", who.trim().escape_debug())
    });
    let read = match usage.last_read {
        Some(ms) => format!("last read at {}{by}", iso8601_seconds(ms)),
        None if usage.is_internal => "used by Quorate itself".to_owned(),
        None => format!("no read recorded since {}", iso8601_seconds(observation.observed_since)),
    };
    format!("{}: {listeners}; {read}", ResourceName::from(name))
}

pub(in crate::cli) async fn readers(
    ctx: &CommandContext,
    name: &ResourceName,
    limit: usize,
) -> Result<String> {
    let path =
        format!("{READERS_PATH}?{}&limit={}", name.query("dataId"), limit.min(MAX_CLIENT_ROWS));
    let report: Received<ReadersReport> = ctx.server.get_json(&path).await?;
    let config = report.configs.first().context("the server's response has no configuration")?;
    let mut text = String::new();
    if config.usage.readers.is_empty() {
        // A mistyped name must not look like an unused configuration.
        ctx.fetch_existing(name).await?;
    } else {
        let mut lines =
            vec![row(["APPLICATION", "ADDRESS", "USER", "SDK", "PROTOCOL", "LAST READ"])];
        lines.extend(config.usage.readers.iter().map(reader_cells));
        text = table(&lines);
    }
    if config.usage.is_cut {
        text.push_str("there were more readers than are listed\n");
    }
    let summary = summary(config, &report.observation);
    let observed = observation_lines(&report.observation);
    Ok(ctx.format_result(&report, format!("{text}{summary}\n{observed}")))
}

/// Prints the use of configurations that are about to be deleted. A failure is only a warning.
pub(in crate::cli) async fn note_use(ctx: &CommandContext, names: &[ResourceName]) {
    for names in names.chunks(MAX_READERS_CONFIGS) {
        let request = ReadersRequest { configs: names.iter().map(ConfigName::from).collect() };
        match ctx.server.post_json(READERS_PATH, &request).await {
            Ok(ReadersReport { configs, observation }) => {
                let summaries = configs.iter().map(|config| summary(config, &observation));
                summaries.chain(warnings(&observation)).for_each(|line| print_error(&line));
            }
            Err(error) => {
                print_error(&format!("warning: cannot check for listeners and readers: {error}"))
            }
        }
    }
}

/// Formats the configurations that have no recorded use in `period`. Fails if the records of one of the
/// `pages` do not cover the period, unless `force` is set.
pub(in crate::cli) fn unused(
    ctx: &CommandContext,
    RowList { rows, is_truncated }: &RowList<ConfigSummary>,
    pages: &[UnusedBasis],
    period: &str,
    force: bool,
) -> Result<String> {
    let weakest = pages.iter().max_by_key(|it| (!it.is_conclusive, it.observation.silent_nodes));
    let basis = weakest.context("the server's response lacks the period that it has observed")?;
    ensure!(
        basis.is_conclusive || force,
        "the usage records do not cover the last {period}: {}. {}, or pass --force to also list \
         configurations that may be new or still in use",
        missing_records(&basis.observation),
        if basis.observation.silent_nodes > 0 { "Try again later" } else { "Use a shorter period" }
    );
    let verdict = if basis.is_conclusive {
        format!(
            "no client read or listened to these configurations in the last {period}; recently changed ones are left out"
        )
    } else {
        "warning: the records are incomplete, so these configurations may be new or still in use"
            .to_owned()
    };
    let notes = format!("{}{verdict}\n", observation_lines(&basis.observation));
    if ctx.is_json {
        notes.lines().for_each(print_error);
    }
    if pages.iter().any(|it| it.is_partial) {
        omissions::note_unreadable("are not listed, even with masked read permission");
    }
    Ok(ctx.format_rows(rows, |rows| {
        let mut lines = vec![row(["NAME", "LAST USED", "CHANGED", "BY"])];
        lines.extend(rows.iter().map(|it| {
            let used = it.unused.as_ref().and_then(|unused| unused.last_used);
            let used = used.map_or_else(|| "not recorded".to_owned(), iso8601_seconds);
            let name = ResourceName::from(&it.name).to_string();
            row([name, used, iso8601_seconds(it.time), it.user.clone()])
        }));
        format!("{}{}{notes}", table(&lines), truncation_note(*is_truncated))
    }))
}

pub(in crate::cli) async fn callers(
    ctx: &CommandContext,
    name: &ResourceName,
    limit: usize,
) -> Result<String> {
    let query = name.query("service");
    let limit = limit.min(MAX_CLIENT_ROWS);
    let path = format!("/quorate/v1/services/callers?{query}&limit={limit}");
    let report: Received<CallersReport> = ctx.server.get_json(&path).await?;
    if !report.exists {
        seen_namespaces::note(&name.namespace);
        if report.total + report.dependencies.len() + report.observation.silent_nodes == 0 {
            bail!(name.not_found("service"));
        }
        print_error(&format!("warning: {}", name.not_found("service")));
    }
    let header = ["APPLICATION", "ADDRESS", "USER", "SDK", "PROTOCOL", "LAST SEEN", "SUBSCRIBED"];
    let mut lines = vec![row(header)];
    let cells = |it: &NamedReader| [reader_cells(it), row([yes_or_no(it.is_subscribed)])].concat();
    lines.extend(report.callers.iter().map(cells));
    let mut dependencies = vec![row(["DEPENDS ON", "STATUS", "LAST SEEN"])];
    dependencies.extend(report.dependencies.iter().map(|it| {
        let status = it.status.as_ref().map_or_else(|| "missing".to_owned(), plain_text);
        row([ResourceName::from(&it.name).to_string(), status, iso8601_seconds(it.last_seen)])
    }));
    let section = |lines: &[Vec<String>], what: &str| match lines {
        [_] => format!("no {what} recorded\n"),
        _ => table(lines),
    };
    let text = format!(
        "{}{}{}\n{}\n{}",
        section(&lines, "callers"),
        truncation_note(report.callers.len() < report.total),
        if report.is_cut { "there were more callers than the nodes could record\n" } else { "" },
        section(&dependencies, "dependencies"),
        observation_lines(&report.observation)
    );
    Ok(ctx.format_result(&report, text))
}
