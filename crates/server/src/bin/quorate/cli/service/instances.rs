//! Reads and prints the instances of services.

use anyhow::{Result, bail};
use quorate::api::native_types::service::{InstanceRow, ServiceList, ServiceRow};
use quorate::codec::form::encoded;
use quorate::codec::shell;
use serde_json::json;

use super::PATH;
use super::events::outage_note;
use super::status::address;
use crate::cli::applications::clients::service_not_found;
use crate::cli::context::paging::PAGE_SIZE;
use crate::cli::context::{CommandContext, seen_namespaces};
use crate::client::resource_name::ResourceName;
use crate::client::response::{Received, is_not_found};
use crate::terminal::output::{
    escape_control_chars, or_dash, plain_text, pluralize, print_error, row, table, truncation_note,
    yes_or_no,
};

const COLUMNS: [&str; 8] =
    ["ADDRESS", "CLUSTER", "HEALTHY", "ENABLED", "WEIGHT", "METADATA", "OVERRIDES", "REASON"];

/// Returns the instances of a service whose address starts with `prefix`.
pub(super) async fn all(
    ctx: &CommandContext,
    name: &ResourceName,
    prefix: &str,
) -> Result<Vec<Received<InstanceRow>>> {
    let path = format!("{PATH}/instances?{}&address={}&", name.query("service"), encoded(prefix));
    match ctx.rows(&path, usize::MAX).await {
        Err(error) if is_not_found(&error) => {
            seen_namespaces::note(&name.namespace);
            bail!(service_not_found(ctx, name).await)
        }
        result => Ok(result?.rows),
    }
}

/// Lists the instances of one service.
pub(super) async fn show(ctx: &CommandContext, name: &ResourceName) -> Result<String> {
    let rows = all(ctx, name, "").await?;
    let outage = outage_note(ctx, name).await?;
    Ok(ctx.format_rows(&rows, |rows| {
        let mut lines = vec![row(COLUMNS)];
        lines.extend(rows.iter().map(|it| cells(it)));
        let note = match rows.iter().filter(|it| it.is_protected).count() {
            0 => String::new(),
            count => format!(
                "the protection threshold is reached, so clients receive {} as healthy. To turn \
                 protection off, run `quorate service update {} --protect-threshold -1`\n",
                pluralize(count, "unhealthy instance"),
                shell::quote(&name.to_string())
            ),
        };
        table(&lines) + &escape_control_chars(&(note + &outage))
    }))
}

/// Lists up to `limit` instances of all services.
pub(super) async fn list(ctx: &CommandContext, limit: usize) -> Result<String> {
    let path = format!("{PATH}?{}", ctx.namespace_query());
    let mut rows = Vec::new();
    let mut lines = vec![[row(["SERVICE"]), row(COLUMNS)].concat()];
    let mut after = String::new();
    // The limit is usually reached within the first page of services.
    let is_truncated = 'pages: loop {
        let page: ServiceList =
            ctx.server.get_json(&format!("{path}limit={PAGE_SIZE}{after}")).await?;
        let is_in_group = |it: &ServiceRow| ctx.group().is_none_or(|group| group == it.name.group);
        for service in page.services.iter().filter(|it| it.instances > 0 && is_in_group(it)) {
            let name = ResourceName::from(&service.name);
            for instance in all(ctx, &name, "").await? {
                if rows.len() == limit {
                    break 'pages true;
                }
                lines.push([vec![name.to_string()], cells(&instance)].concat());
                rows.push(instance.with_fields(json!({"service": service.name})));
            }
        }
        let Some(next) = page.next else { break false };
        after = format!("&after={}", encoded(&next));
    };
    if rows.is_empty() {
        seen_namespaces::note_query(&path);
    }
    if is_truncated && ctx.is_json {
        print_error(truncation_note(true).trim_end());
    }
    Ok(ctx.format_result(&rows, table(&lines) + truncation_note(is_truncated)))
}

fn cells(instance: &InstanceRow) -> Vec<String> {
    let metadata = instance.metadata.iter();
    let metadata: Vec<_> =
        metadata.map(|(key, value)| format!("{key}={}", plain_text(value))).collect();
    let reason = match &instance.unhealthy {
        Some(cause) if instance.is_protected => format!("{cause} (still served)"),
        Some(cause) => cause.to_string(),
        None if instance.overrides.iter().any(|it| it == "deleted") => {
            "stays disabled for a minute after its deletion".to_owned()
        }
        None if instance.is_checked == Some(false) => "not checked".to_owned(),
        None => String::new(),
    };
    row([
        &*address(instance),
        &instance.cluster,
        yes_or_no(instance.is_healthy),
        yes_or_no(instance.is_enabled),
        &plain_text(&instance.weight),
        or_dash(&metadata.join(" ")),
        or_dash(&instance.overrides.join(",")),
        or_dash(&reason),
    ])
}
