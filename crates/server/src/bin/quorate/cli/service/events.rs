//! `quorate service events`, and the note about an outage.

use anyhow::Result;
use quorate::api::native_types::service::InstanceList;
use quorate::codec::date::iso8601_seconds;
use quorate::codec::shell;
use quorate::domain::discovery::timeline::event::{ServiceEvent, ServiceEventKind};
use quorate::domain::discovery::timeline::query::{MAX_LISTED_EVENTS, ServiceEventList};
use quorate_core::naming::instance::authority;
use quorate_core::naming::{ChangeCause, ChangeEffect};

use super::PATH;
use super::status::describe_outage;
use crate::cli::args::data::parameter;
use crate::cli::context::{CommandContext, seen_namespaces};
use crate::client::resource_name::ResourceName;
use crate::client::response::Received;
use crate::terminal::output::{plain_text, pluralize, row, table, truncation_note};

pub(super) async fn show(
    ctx: &CommandContext,
    name: &ResourceName,
    since: Option<String>,
    limit: usize,
) -> Result<String> {
    let since = parameter("since", since);
    let limit = limit.min(MAX_LISTED_EVENTS);
    let path = format!("{PATH}/events?{}&{since}limit={limit}", name.query("service"));
    let list: Result<Received<ServiceEventList>> = ctx.server.get_json(&path).await;
    let list = list.inspect_err(|_| seen_namespaces::note(&name.namespace))?;
    Ok(ctx.format_result(&list, format_list(&list)))
}

fn format_list(list: &ServiceEventList) -> String {
    let mut lines = vec![row(["TIME", "ADDRESS", "EVENT", "DETAIL"])];
    lines.extend(list.events.iter().map(cells));
    let mut text = if list.events.is_empty() {
        "no events in this period\n".to_owned()
    } else {
        table(&lines)
    };
    text += truncation_note(list.total > list.events.len());
    if let Some(time) = list.gaps.trimmed_ms.map(iso8601_seconds) {
        text +=
            &format!("events up to {time} may have been trimmed to limit the timeline's size\n");
    }
    if let Some(time) = list.gaps.dropped_ms.map(iso8601_seconds) {
        text +=
            &format!("events up to {time} may have been dropped by overload or a damaged file\n");
    }
    if list.silent_nodes > 0 {
        let nodes = pluralize(list.silent_nodes, "node");
        text += &format!("{nodes} did not respond, so events may be missing\n");
    }
    text
}

fn cells(event: &ServiceEvent) -> Vec<String> {
    let ip = event.ip.as_deref().unwrap_or("-");
    let address = event.port.map_or_else(|| ip.to_owned(), |port| authority(ip, port));
    let kind = match event.kind {
        ServiceEventKind::ConfigReceived => "received".to_owned(),
        ServiceEventKind::Down | ServiceEventKind::Recovered | ServiceEventKind::Deleted => {
            format!("service {}", plain_text(&event.kind))
        }
        ServiceEventKind::Dropped | ServiceEventKind::Instance(_) => plain_text(&event.kind),
    };
    let is_removal = event.kind == ServiceEventKind::Instance(ChangeEffect::Removed);
    let details = [
        event.cause.map(|cause| match (cause, is_removal) {
            (ChangeCause::Operator, true) => "deregistered by an operator".to_owned(),
            _ if event.is_replaced => ChangeCause::Replaced.to_string(),
            _ => cause.to_string(),
        }),
        event.user.clone(),
        event.previous_weight.zip(event.weight).map(|(from, to)| format!("weight {from} to {to}")),
        event.check.as_ref().map(ToString::to_string),
        event.config.as_ref().map(|it| {
            let version =
                event.revision.map_or("deleted".to_owned(), |it| format!("revision {it}"));
            format!("{}/{}/{}, {version}", it.namespace, it.group, it.data_id)
        }),
        event
            .is_ambiguous
            .then(|| "ambiguous, possibly another process at this address".to_owned()),
        event.change.as_ref().map(|it| it.summary()),
        event.subscribers.map(|count| pluralize(count, "subscriber")),
        event.count.map(|count| format!("{} over the rate limit", pluralize(count, "change"))),
    ];
    let details: Vec<_> = details.into_iter().flatten().collect();
    row([iso8601_seconds(event.time_ms), address, kind, details.join(": ")])
}

/// Returns the line that `service get` adds for a service that is down, or "".
pub(super) async fn outage_note(ctx: &CommandContext, name: &ResourceName) -> Result<String> {
    let path = format!("{PATH}/instances?{}&limit=1", name.query("service"));
    let list: InstanceList = ctx.server.get_json(&path).await?;
    let Some(outage) = list.service.and_then(|it| it.outage) else { return Ok(String::new()) };
    let outage = describe_outage(outage);
    let name = shell::quote(&name.to_string());
    Ok(format!("{outage}. For details, run `quorate service events {name}`\n"))
}
