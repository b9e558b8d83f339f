//! `quorate config list`.

use std::cmp::Ordering;

use anyhow::Result;
use quorate::api::native_types::config::{ConfigList, ConfigSummary};
use quorate::codec::date::iso8601;

use super::args::{ConfigListArgs, content_type};
use crate::cli::applications::usage;
use crate::cli::args::data::parameter;
use crate::cli::context::CommandContext;
use crate::cli::context::paging::{ListRow, RowList};
use crate::client::resource_name::ResourceName;
use crate::client::response::Received;
use crate::terminal::output::{row, table, truncation_note};

/// Maximum number of rows that the server sorts. It scans all matches for each page, so the CLI reads
/// a longer list by name, in one pass, and sorts it.
const MAX_SERVER_SORTED_ROWS: usize = 5 * ConfigSummary::PAGE_ROWS;

type RowOrder = fn(&ConfigSummary, &ConfigSummary) -> Ordering;

pub(super) async fn list(ctx: &CommandContext, args: ConfigListArgs) -> Result<String> {
    let limit = args.limit.rows;
    let order = args.sort.as_deref().filter(|_| limit > MAX_SERVER_SORTED_ROWS).and_then(order_of);
    let types = args.types.map(|it| it.split(',').map(content_type).collect::<Vec<_>>().join(","));
    let query = [
        ctx.namespace_query(),
        parameter("name", args.text),
        parameter("group", ctx.group_flag.clone()),
        parameter("sort", args.sort.filter(|_| order.is_none())),
        parameter("type", types),
        parameter("unused", args.unused.clone()),
    ];
    let path = format!("/quorate/v1/configs?{}", query.concat());
    let mut bases = Vec::new();
    let inspect = |page: &ConfigList<Received<ConfigSummary>>| bases.extend(page.unused.clone());
    let count = if order.is_some() { usize::MAX } else { limit };
    let mut list = ctx.inspected_rows::<ConfigSummary>(&path, count, None, inspect).await?;
    if let Some(order) = order {
        list.rows.sort_by(|one, other| order(one, other));
        list = ctx.first_rows(list.rows, limit, false);
    }
    if let Some(period) = &args.unused {
        return usage::unused(ctx, &list, &bases, period, args.force);
    }
    let RowList { rows, is_truncated } = list;
    Ok(ctx.format_rows(&rows, |rows| {
        let mut lines = vec![row(["NAME", "TYPE", "BYTES", "CHANGED", "BY"])];
        lines.extend(rows.iter().map(|it| {
            row([
                &ResourceName::from(&it.name).to_string(),
                &it.r#type,
                &it.bytes.map_or_else(|| "-".to_owned(), |bytes| bytes.to_string()),
                &iso8601(it.time),
                &it.user,
            ])
        }));
        format!("{}{}", table(&lines), truncation_note(is_truncated))
    }))
}

/// Returns the order that the server uses for a value of `sort`, given rows that are sorted by name.
fn order_of(sort: &str) -> Option<RowOrder> {
    match sort {
        "id" => Some(|one, other| one.name.data_id.cmp(&other.name.data_id)),
        "user" => Some(|one, other| one.user.cmp(&other.user)),
        "time" => {
            Some(|one, other| (other.time, other.name.parts()).cmp(&(one.time, one.name.parts())))
        }
        _ => None,
    }
}
