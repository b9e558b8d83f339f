//! Searches data IDs and config content.

use crate::api::http::native::pipeline::parameters::encode_cursor;
use crate::api::http::native::pipeline::reply::{Json, NativeResult, bad_request, scan_failed};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::native_types::search::{MatchList, SearchMatch, SearchText};
use crate::domain::config::content_search::matching::{MatchedLine, Needle};
use crate::domain::config::content_search::{self, LineMatch, LineQuery};
use crate::domain::config::masking::RevealAuditor;

/// Default and maximum number of matches per response. `LINE_LIMITS` is the default and maximum
/// number of matching lines per config.
const MATCH_LIMITS: (usize, usize) = (100, 500);
const LINE_LIMITS: (usize, usize) = (5, 100);

/// Searches data IDs and config content.
pub(crate) async fn search(request: NativeRequest) -> NativeResult<Json<MatchList>> {
    find(&request, &request.parameters()?.text("text")?.unwrap_or_default()).await
}

/// Like [`search`], but keeps the text out of the URL.
pub(crate) async fn search_by_body(request: NativeRequest) -> NativeResult<Json<MatchList>> {
    let SearchText { text } = request.json()?;
    find(&request, if text.trim().is_empty() { "" } else { &text }).await
}

async fn find(request: &NativeRequest, text: &str) -> NativeResult<Json<MatchList>> {
    let state = request.snapshot();
    let caller = request.caller().clone();
    let actor = request.actor();
    let parameters = &request.parameters()?;
    let allowed = || format!("text must be a single line of 1 to {} characters", Needle::MAX_CHARS);
    let query = LineQuery {
        needle: Needle::new(text).ok_or_else(|| bad_request(&allowed()))?,
        within: parameters.namespace()?,
        group: parameters.text("group")?.map(String::from),
        after: parameters.after()?,
        matches: parameters.number("limit", MATCH_LIMITS.0, MATCH_LIMITS.1)?,
        lines: parameters.number("lines", LINE_LIMITS.0, LINE_LIMITS.1)?,
        default: parameters.default_masking()?,
    };
    let is_reveal = parameters.is_reveal()?;
    let found = request.app.scan_documents(move |app, cancellation| {
        let auditor = is_reveal.then(|| RevealAuditor { audit: &app.audit, actor });
        content_search::find(&state, &caller, &query, auditor.as_ref(), cancellation)
    });
    let found = found.await.map_err(scan_failed)?;
    let matches = found.matches.into_iter().map(render).collect();
    request.reply(&MatchList {
        matches,
        unsearched: Some(found.unsearched).filter(|count| *count > 0),
        masked: Some(found.masked).filter(|count| *count > 0),
        unparsed: Some(found.unparsed).filter(|count| *count > 0),
        is_partial: found.is_partial,
        next: found.next.as_ref().map(encode_cursor),
    })
}

fn render(line_match: LineMatch) -> SearchMatch {
    let LineMatch { key, content_type, line, is_masked } = line_match;
    let MatchedLine { number, column, before, found, after, is_truncated } = line;
    SearchMatch {
        name: (&key).into(),
        r#type: content_type.as_str().to_owned(),
        line: number,
        column,
        before,
        r#match: found,
        after,
        is_cut: is_truncated,
        is_masked,
    }
}

#[cfg(test)]
pub(crate) mod docs {
    use super::*;
    use crate::api::http::native::openapi::prelude::*;

    pub(crate) fn search() -> OperationSpec {
        let summary = "Search data IDs and config content, ignoring case";
        let text =
            Param::text("text", "Text or key to search for: a single line of 1 to 256 characters");
        with_options(
            OperationSpec::new(Tag::Configs, "searchConfigs", summary).param(text.required()),
        )
    }

    pub(crate) fn search_by_body() -> OperationSpec {
        let summary = "Search without the text in the URL, which proxies log";
        with_options(
            OperationSpec::new(Tag::Configs, "searchConfigsByBody", summary).body::<SearchText>(),
        )
    }

    fn with_options(operation: OperationSpec) -> OperationSpec {
        operation
        .param(Param::namespace_filter())
        .param(Param::text("group", "Search only this group"))
        .param(Param::bounded(
            "limit",
            MATCH_LIMITS,
            "Number of matches after which the search stops. The current config is always \
             completed.",
        ))
        .param(Param::bounded("lines", LINE_LIMITS, "Maximum number of matches per config"))
        .param(
            Param::flag(
                "reveal",
                "Search the stored content of the masked configs that the caller may read. Each \
                 one that matches is audited.",
            )
            .default(false),
        )
        .param(Param::mask())
        .param(Param::after())
        .response(
            200,
            "The matches found. One request scans a limited number of bytes; use next to \
             continue.",
        )
    }
}
