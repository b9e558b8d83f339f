//! Searches data IDs and config content.

use serde_json::{Value, json};

use super::{ViewParameters, bad_request, encode_cursor, scan_failed};
use crate::api::http::response::EarlyResponse;
use crate::api::native_types::config::{MatchList, SearchMatch};
use crate::api::state::App;
use crate::audit::Actor;
use crate::auth::Caller;
use crate::domain::config::content_search::{self, LineMatch, LineQuery, MatchedLine, Needle};
use crate::domain::config::masking::RevealAuditor;
use crate::domain::operation::query_snapshot::QuerySnapshot;

/// Default and maximum number of matches per response. `LINE_LIMITS` is the default and maximum
/// number of matching lines per config.
const MATCH_LIMITS: (usize, usize) = (100, 500);
const LINE_LIMITS: (usize, usize) = (5, 100);

pub(super) async fn handle(
    app: &App,
    state: QuerySnapshot,
    caller: Caller,
    actor: Actor,
    parameters: &ViewParameters<'_>,
) -> Result<Value, EarlyResponse> {
    let text = parameters.text("text")?.unwrap_or_default();
    let allowed = || format!("text must be a single line of 1 to {} characters", Needle::MAX_CHARS);
    let query = LineQuery {
        needle: Needle::new(&text).ok_or_else(|| bad_request(&allowed()))?,
        within: parameters.namespace()?,
        group: parameters.text("group")?.map(String::from),
        after: parameters.after()?,
        matches: parameters.number("limit", MATCH_LIMITS.0, MATCH_LIMITS.1)?,
        lines: parameters.number("lines", LINE_LIMITS.0, LINE_LIMITS.1)?,
    };
    let is_reveal = parameters.is_reveal()?;
    let found = app.scan_documents(move |app, cancellation| {
        let auditor = is_reveal.then(|| RevealAuditor { audit: &app.audit, actor });
        content_search::find(&state, &caller, &query, auditor.as_ref(), cancellation)
    });
    let found = found.await.map_err(scan_failed)?;
    let matches = found.matches.into_iter().map(render).collect();
    Ok(json!(MatchList {
        matches,
        unsearched: Some(found.unsearched).filter(|count| *count > 0),
        next: found.next.as_ref().map(encode_cursor)
    }))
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
