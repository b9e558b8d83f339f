//! `quorate config search`.

use anyhow::{Context as _, Result};
use quorate::api::native_types::search::{MatchList, SearchMatch, SearchText};

use super::omissions;
use crate::cli::args::data::parameter;
use crate::cli::context::CommandContext;
use crate::cli::context::paging::RowList;
use crate::client::resource_name::ResourceName;
use crate::client::response::{Received, error_status};
use crate::terminal::output::{pluralize, print_error, row, table, truncation_note};

const ROUTE: &str = "/quorate/v1/search";

/// What the pages of a search have left out.
#[derive(Default)]
struct SearchGaps {
    unsearched: usize,
    masked: usize,
    unparsed: usize,
    is_partial: bool,
}

impl SearchGaps {
    /// Fetches one page, and adds its gaps.
    async fn fetch(
        &mut self,
        ctx: &CommandContext,
        path: &str,
        text: &str,
    ) -> Result<MatchList<Received<SearchMatch>>> {
        // The text may be a secret, and proxies log URLs.
        let body = SearchText { text: text.to_owned() };
        let page: MatchList<_> = match ctx.server.post_json(path, &body).await {
            Err(error) if matches!(error_status(&error), Some(404 | 405)) => {
                return Err(error)
                    .context(format!("cannot search; a proxy must allow POST {ROUTE}"));
            }
            page => page?,
        };
        self.unsearched += page.unsearched.unwrap_or_default();
        self.masked += page.masked.unwrap_or_default();
        self.unparsed += page.unparsed.unwrap_or_default();
        self.is_partial |= page.is_partial;
        Ok(page)
    }

    fn print(&self, is_revealed: bool) {
        let describe = |count: usize, text: &str| {
            (count > 0).then(|| format!("{} {text}", pluralize(count, "configuration")))
        };
        let masking = [
            describe(self.masked, "searched without masked values and comments"),
            describe(self.unsearched, "not searched, because masking hides the whole content"),
        ];
        let masking: Vec<_> = masking.into_iter().flatten().collect();
        if !masking.is_empty() {
            let flag = if is_revealed { "--reveal" } else { "pass --reveal, which" };
            let gaps = masking.join(", and ");
            print_error(&format!("warning: {gaps}; {flag} requires read permission"));
        }
        if let Some(gap) =
            describe(self.unparsed, "could not be parsed, so only the text was searched")
        {
            print_error(&format!("warning: {gap}"));
        }
        if self.is_partial {
            omissions::note_unreadable("were not searched");
        }
    }
}

pub(super) async fn search(ctx: &CommandContext, text: &str, limit: usize) -> Result<String> {
    let group = ctx.group();
    // Even with `--reveal`, `mask` decides the line numbers in what the user may not read.
    let reveal = if ctx.is_revealed { "reveal=true&" } else { "" };
    let filter = parameter("group", group.map(str::to_owned));
    let path = format!("{ROUTE}?{}{filter}lines=100&mask=built-in&{reveal}", ctx.namespace_query());
    let mut gaps = SearchGaps::default();
    let fetch = async |path: String| gaps.fetch(ctx, &path, text).await;
    let RowList { rows, is_truncated } =
        ctx.rows_from::<SearchMatch>(&path, limit, None, fetch).await?;
    gaps.print(ctx.is_revealed);
    if rows.iter().any(|it| it.is_masked && it.r#match.is_empty()) {
        print_error("note: some matches are in masked text; pass --reveal to show them");
    }
    let is_selected = |name: &ResourceName| ctx.is_in_scope(name, group);
    let staged = ctx.staged_omissions("is not searched", ctx.namespace.as_deref(), is_selected);
    omissions::warn(&staged.await?);
    Ok(ctx.format_rows(&rows, |rows| {
        let line = |it: &Received<SearchMatch>| {
            let line = it.line.map(|line| format!("{line}:")).unwrap_or_default();
            let found = format!("{}{}{}", it.before, it.r#match, it.after);
            row([format!("{}:{line}", ResourceName::from(&it.name)), found])
        };
        table(&rows.iter().map(line).collect::<Vec<_>>()) + truncation_note(is_truncated)
    }))
}
