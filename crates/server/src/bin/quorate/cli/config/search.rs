//! `quorate config search`.

use anyhow::Result;
use quorate::api::native_types::search::{MatchList, SearchMatch, SearchText};
use quorate::codec::form::encoded;

use super::omissions;
use crate::cli::args::data::parameter;
use crate::cli::context::CommandContext;
use crate::cli::context::paging::RowList;
use crate::client::resource_name::ResourceName;
use crate::client::response::{Received, error_status};
use crate::terminal::output::{pluralize, print_error, row, table, truncation_note};

pub(super) async fn search(ctx: &CommandContext, text: &str, limit: usize) -> Result<String> {
    let group = ctx.group();
    let reveal = if ctx.is_revealed { "reveal=true&" } else { "" };
    let filter = parameter("group", group.map(str::to_owned));
    let path = format!("/quorate/v1/search?{}{filter}lines=100&{reveal}", ctx.namespace_query());
    let mut unsearched = 0;
    let mut masked = 0;
    let mut unparsed = 0;
    let mut is_older = false;
    let fetch = async |path: String| {
        // The text may be a secret, and proxies log URLs.
        let page: MatchList<_> =
            match ctx.server.post_json(&path, &SearchText { text: text.to_owned() }).await {
                // Release 0.6.0 takes the text only in the URL.
                Err(error) if matches!(error_status(&error), Some(404 | 405)) => {
                    is_older = true;
                    ctx.server.get_json(&format!("{path}&text={}", encoded(text))).await?
                }
                page => page?,
            };
        unsearched += page.unsearched.unwrap_or_default();
        masked += page.masked.unwrap_or_default();
        unparsed += page.unparsed.unwrap_or_default();
        Ok(page)
    };
    // Older servers ignore the group.
    let RowList { rows, is_truncated } =
        ctx.rows_from::<SearchMatch>(&path, limit, group, fetch).await?;
    let flag = if ctx.is_revealed { "--reveal" } else { "pass --reveal, which" };
    let advice = format!("{flag} requires read permission");
    let warn = |count: usize, text: &str| {
        if count > 0 {
            print_error(&format!("warning: {} {text}", pluralize(count, "configuration")));
        }
    };
    warn(unsearched, &format!("not searched, because masking hides the whole content; {advice}"));
    warn(masked, &format!("searched without masked values and comments; {advice}"));
    warn(unparsed, "could not be parsed, so only the text was searched");
    if is_older {
        print_error(
            "warning: the server is too old to find keys, or to report skipped masked values",
        );
    }
    let is_selected = |name: &ResourceName| ctx.is_in_scope(name, group);
    omissions::warn(&ctx.staged_omissions("is not searched", is_selected).await?);
    Ok(ctx.format_rows(&rows, |rows| {
        let line = |it: &Received<SearchMatch>| {
            let line = it.line.map(|line| format!("{line}:")).unwrap_or_default();
            let found = format!("{}{}{}", it.before, it.r#match, it.after);
            row([format!("{}:{line}", ResourceName::from(&it.name)), found])
        };
        table(&rows.iter().map(line).collect::<Vec<_>>()) + truncation_note(is_truncated)
    }))
}
