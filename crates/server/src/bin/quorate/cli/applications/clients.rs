//! `quorate client`: lists and diagnoses the clients of the whole cluster.

mod credentials;
mod services;

use anyhow::{Result, bail};
use clap::{Args, Subcommand};
use quorate::api::native_types::config::ClosestMatch;
use quorate::codec::date::iso8601_seconds;
use quorate::codec::form::encoded;
use quorate::domain::clients::client_identity::NameSource;
use quorate::domain::clients::config_client::EndKind;
use quorate::domain::reports::clients::{
    ClientFinding, ClientItem, ClientPage, ClientRow, ItemRelation, ItemStatus, ProcessEnd,
};
use quorate::domain::reports::reach::notes::HoldingGap;
use quorate::domain::reports::received_keys::HoldingState;
use serde::Serialize;

use self::services::RegisteredServices;
use super::known_clients::state_name;
use super::reach::describe_gaps;
use crate::cli::args::data::{LimitFlag, parameter};
use crate::cli::context::api_command::ApiCommand;
use crate::cli::context::{CommandContext, seen_namespaces};
use crate::client::resource_name::ResourceName;
use crate::terminal::output::{or_dash, plain_text, pluralize, row, table, truncation_note};

const PATH: &str = "/quorate/v1/clients";
/// The largest page that the route returns.
const PAGE_SIZE: usize = 10_000;

#[derive(Debug, Clone, Subcommand)]
pub(crate) enum ClientCommand {
    /// List the clients of all nodes, those with problems first
    #[command(visible_alias = "ls")]
    List(ClientListArgs),
    /// Show the state of a client's services and what the client uses, and diagnose it
    #[command(aliases = ["get", "describe"])]
    Show {
        /// Client ID, IP address, application name or user
        #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
        client: String,
        /// List the keys that it has received instead, each with its configuration and value
        #[arg(long)]
        keys: bool,
        /// Show the secrets among the keys, which is recorded in the audit log
        #[arg(long, requires = "keys")]
        reveal: bool,
    },
}

#[derive(Debug, Clone, Args)]
pub(crate) struct ClientListArgs {
    /// Text in the application name, address, user or SDK; * is a wildcard
    search: Option<String>,
    /// Text in the application name
    #[arg(long, visible_alias = "app", value_name = "TEXT")]
    application: Option<String>,
    /// IP address, or a part of one
    #[arg(long, alias = "ip", value_name = "TEXT")]
    address: Option<String>,
    /// Text in the name of the client's user
    #[arg(long = "user", value_name = "TEXT")]
    client_user: Option<String>,
    /// SDK, version prefix or both, such as "Java 1.4"
    #[arg(long, aliases = ["sdk-version", "version"], value_name = "TEXT")]
    sdk: Option<String>,
    /// List only clients with problems
    #[arg(long)]
    problems: bool,
    #[command(flatten)]
    limit: LimitFlag,
}

impl ApiCommand for ClientCommand {
    type Output = String;

    async fn perform(self, ctx: &CommandContext) -> Result<String> {
        match self {
            Self::List(args) => list(ctx, args).await,
            Self::Show { client, keys: true, reveal } => {
                super::keys::show(ctx, &client, reveal).await
            }
            Self::Show { client, .. } => show(ctx, &client).await,
        }
    }
}

async fn list(ctx: &CommandContext, args: ClientListArgs) -> Result<String> {
    let filters = [
        ("q", args.search),
        ("application", args.application),
        ("address", args.address),
        ("user", args.client_user),
        ("sdk", args.sdk),
    ];
    let query = filters.map(|(name, value)| parameter(name, value)).concat();
    let path = format!("{PATH}?{}{query}problems={}", ctx.namespace_query(), args.problems);
    let mut all = ClientPage::default();
    loop {
        let skip = all.clients.len();
        let limit = (args.limit.rows - skip).min(PAGE_SIZE);
        let page: ClientPage =
            ctx.server.get_json(&format!("{path}&skip={skip}&limit={limit}")).await?;
        all.clients.extend(page.clients);
        let silent_nodes = all.silent_nodes.max(page.silent_nodes);
        let is_cut = all.is_cut || page.is_cut;
        let incomplete = &all.incomplete | &page.incomplete;
        all = ClientPage { clients: all.clients, silent_nodes, is_cut, incomplete, ..page };
        if all.next.is_none() || all.clients.len() >= args.limit.rows {
            if all.clients.is_empty() {
                ctx.namespace.iter().for_each(|id| seen_namespaces::note(id));
            }
            return Ok(ctx.format_result(&all, format_list(&all)));
        }
    }
}

/// Returns whether a page has no client, but a node that may have some was not examined.
fn is_unknown(page: &ClientPage) -> bool {
    page.clients.is_empty()
        && (page.silent_nodes > 0 || page.incomplete.contains(&HoldingGap::Overloaded))
}

fn format_list(page: &ClientPage) -> String {
    if is_unknown(page) {
        return format!("the number of clients is unknown; try again\n{}", gaps(page));
    }
    let mut lines =
        vec![row(["ID", "APPLICATION", "ADDRESS", "USER", "SDK", "CONFIGS", "SERVICES", "STATUS"])];
    for it in &page.clients {
        let status = match it.findings.first() {
            Some(first) if it.problems > 1 => {
                format!("{} (+{} more)", first.cause(), it.problems - 1)
            }
            Some(only) => only.cause(),
            None => match it.end {
                Some(end) => format_end(end),
                None if it.outdated_configs > 0 => {
                    format!(
                        "connected, with {}",
                        pluralize(it.outdated_configs, "outdated configuration")
                    )
                }
                None if it.is_connected => "connected".to_owned(),
                None => format!("last seen {}", iso8601_seconds(it.last_seen_ms)),
            },
        };
        let status = credentials::describe(it)
            .fold(status, |text, note| format!("{}; {note}", text.trim_end_matches('.')));
        let [configs, services] = [it.configs, it.services].map(|count| count.to_string());
        let cells =
            [&it.id, &it.application, &it.address, &it.user, &it.sdk, &configs, &services, &status];
        lines.push(row(cells.map(|cell| or_dash(cell))));
    }
    let mut text = table(&lines) + &pluralize(page.total, "client");
    if page.with_problems > 0 {
        text += &format!(", {} with problems; see `quorate client show ID`", page.with_problems);
    }
    if !page.sdks.is_empty() {
        let counts: Vec<_> =
            page.sdks.iter().map(|(sdk, count)| format!("{sdk} ({count})")).collect();
        text = format!("{text}\n{}", table(&[row(["SDKs:", &counts.join(", ")])]).trim_end());
    }
    format!("{text}\n{}{}", truncation_note(page.next.is_some()), gaps(page))
}

fn format_end(end: ProcessEnd) -> String {
    let kind = match end.kind {
        EndKind::Unknown if end.cause.is_none() => "disconnected",
        EndKind::Unknown | EndKind::Revoked => "credential revoked",
        EndKind::Deregistered => "deregistered",
        EndKind::ConnectionLost => "connection lost",
        EndKind::NeverRegistered => "disconnected",
        EndKind::Replaced => "reconnected",
        EndKind::Moved => "moved by Quorate",
    };
    format!("{kind} at {}", iso8601_seconds(end.time_ms))
}

/// Returns a line for each reason why the result may be incomplete.
fn gaps(page: &ClientPage) -> String {
    let mut text = String::new();
    if page.silent_nodes > 0 {
        let nodes = pluralize(page.silent_nodes, "node");
        text += &format!("{nodes} did not respond; the result may be incomplete\n");
    }
    if page.is_cut && !page.incomplete.contains(&HoldingGap::Overloaded) {
        text += "a size limit left out clients or suggestions; search for one IP address\n";
    }
    let mut others = page.incomplete.clone();
    others.retain(|it| page.silent_nodes == 0 || *it != HoldingGap::NoResponse);
    text.extend(describe_gaps(&others).map(|it| format!("the result may be incomplete: {it}\n")));
    text
}

/// The output of `client show --json`.
#[derive(Serialize)]
struct ClientDetails<'a> {
    #[serde(flatten)]
    page: &'a ClientPage,
    #[serde(flatten)]
    services: &'a RegisteredServices,
}

async fn show(ctx: &CommandContext, client: &str) -> Result<String> {
    // `--namespace` does not apply, because the client's mistake may be its namespace.
    let page: ClientPage =
        ctx.server.get_json(&format!("{PATH}?client={}", encoded(client))).await?;
    if is_unknown(&page) {
        bail!("cannot show client {client:?}: {}; try again", gaps(&page).trim_end());
    }
    if page.clients.is_empty() {
        let text = format!(
            "client {client:?} not found. Search with `quorate client list TEXT`. If the application \
             is running, check its server address and the gRPC port (by default, 9848). You see \
             only the clients that use a configuration or service that you may read\n{}",
            gaps(&page)
        );
        bail!("{}", text.trim_end());
    }
    let services = RegisteredServices::load(ctx, &page.clients).await;
    let mut blocks = services.blocks();
    blocks.extend(page.clients.iter().map(format_client));
    if page.next.is_some() {
        blocks.push(format!(
            "showing {} of {} clients; find the others with `quorate client list`\n",
            page.clients.len(),
            page.total
        ));
    }
    let details = ClientDetails { page: &page, services: &services };
    Ok(ctx.format_result(&details, blocks.join("\n") + &gaps(&page)))
}

fn format_client(client: &ClientRow) -> String {
    let origin = match client.name_source {
        NameSource::Service => " (inferred from its service)",
        NameSource::User => " (inferred from its user)",
        NameSource::Reported | NameSource::Unknown => "",
    };
    let [sources, protocols, nodes] = [&client.source_addresses, &client.protocols, &client.nodes]
        .map(|all| all.iter().map(String::as_str).collect::<Vec<_>>().join(", "));
    let facts = [
        ["Application:", &format!("{}{origin}", or_dash(&client.application))],
        ["ID:", &client.id],
        ["Address:", &client.address],
        ["Connects from:", &sources],
        ["User:", &client.user],
        ["SDK:", &client.sdk],
        ["Nodes:", &format!("{nodes} ({protocols})")],
        ["Last seen:", &iso8601_seconds(client.last_seen_ms)],
    ];
    let mut facts: Vec<_> =
        facts.into_iter().filter(|[_, value]| !value.is_empty()).map(row).collect();
    facts.extend(credentials::describe(client).map(|text| row(["Credential:", &text])));
    for process in &client.processes {
        let start = process.started_ms.map(|ms| format!("seen since {}", iso8601_seconds(ms)));
        let times: Vec<_> = start.into_iter().chain(process.end.map(format_end)).collect();
        facts.push(row(["Process:", or_dash(&times.join(", "))]));
    }
    let mut blocks = vec![table(&facts)];
    if let Some(items) = client.items.as_ref().filter(|items| !items.is_empty()) {
        let mut lines = vec![row(["KIND", "NAME", "USE", "STATUS", "DETAIL"])];
        lines.extend(items.iter().map(|it| item_row(client, it)));
        blocks.push(table(&lines));
        if items.len() < client.total_items {
            blocks.push(format!("showing {} of {} items\n", items.len(), client.total_items));
        }
    }
    for finding in &client.findings {
        blocks.push(table(&[
            row(["Problem:", &finding.cause()]),
            row(["Next step:", &finding.next_step()]),
        ]));
    }
    blocks.join("\n")
}

fn item_facts(it: &ClientItem) -> Vec<String> {
    let state = match (it.revision, it.current_revision) {
        _ if it.is_deleted => Some("deleted".to_owned()),
        (Some(held), Some(current)) if held != current => {
            Some(format!("holds revision {held}, current {current}"))
        }
        (Some(held), None) if it.state == Some(HoldingState::Outdated) => {
            Some(format!("holds revision {held}, which was deleted"))
        }
        (Some(held), _) => Some(format!("revision {held}")),
        (None, Some(current)) => Some(format!("does not hold revision {current}")),
        (None, None) => matches!(it.status, ItemStatus::Absent | ItemStatus::Missing)
            .then(|| "does not exist".to_owned()),
    };
    let reads_once = it.current_revision.is_some() && it.relation == ItemRelation::Reads;
    let facts = [
        state,
        reads_once.then(|| "does not listen".to_owned()),
        it.last_read_ms.map(|ms| format!("last read at {}", iso8601_seconds(ms))),
        it.gray_release.as_ref().map(|name| format!("gray release {name}")),
        it.is_routine.then(|| "routine lookup of a framework".to_owned()),
        it.suggestion.as_ref().map(|it| format!("the closest match is {}", it.item)),
    ];
    facts.into_iter().flatten().collect()
}

fn item_row(client: &ClientRow, it: &ClientItem) -> Vec<String> {
    let detail = match (it.finding.as_deref(), &it.suggestion) {
        (Some(ClientFinding::Denied { rejection: Some(rejection), .. }), _) => {
            format!("rejected by {}", rejection.name())
        }
        (Some(ClientFinding::Denied { action, resource, .. }), _) => {
            format!("needs {action} on {resource}")
        }
        (Some(_), Some(suggestion)) => suggestion.hint(&it.item.name),
        _ => item_facts(it).join("; "),
    };
    let has_ended = client.end.is_some() && it.relation == ItemRelation::Registers;
    let status = match (it.status, it.state) {
        (ItemStatus::Ok, _) if has_ended => "ENDED".to_owned(),
        (ItemStatus::Ok, Some(state @ (HoldingState::Outdated | HoldingState::Unknown))) => {
            state_name(state).to_uppercase()
        }
        (status, _) => plain_text(&status).to_uppercase(),
    };
    row([plain_text(&it.item.kind), it.item.to_string(), plain_text(&it.relation), status, detail])
}

/// Returns the error message for a missing service, with the closest match.
pub(in crate::cli) async fn service_not_found(ctx: &CommandContext, name: &ResourceName) -> String {
    name.not_found("service") + &closest_match_hint(ctx, name, "service").await
}

/// Returns the error message for a missing configuration, with the closest match.
pub(in crate::cli) async fn config_not_found(ctx: &CommandContext, name: &ResourceName) -> String {
    name.not_found("configuration") + &closest_match_hint(ctx, name, "dataId").await
}

async fn closest_match_hint(ctx: &CommandContext, name: &ResourceName, field: &str) -> String {
    let path = format!("/quorate/v1/suggestion?{}", name.query(field));
    // The hint is optional, so ignore a failure.
    let found = ctx.server.get_json::<ClosestMatch>(&path).await.unwrap_or_default();
    found.suggestion.map(|it| format!("; {}", it.hint(&name.name))).unwrap_or_default()
}
