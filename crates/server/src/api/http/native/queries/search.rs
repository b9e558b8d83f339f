//! Searches data IDs and config content.

use serde_json::{Value, json};

use super::{ViewParameters, bad_request, encode_cursor, row, scan};
use crate::api::http::response::EarlyResponse;
use crate::api::state::App;
use crate::auth::Caller;
use crate::domain::config::content_search::{self, LineMatch, LineQuery, MatchedLine, Needle};

/// Default and maximum number of matches per response. `LINE_LIMITS` holds the same limits per config.
const MATCH_LIMITS: (usize, usize) = (100, 500);
const LINE_LIMITS: (usize, usize) = (5, 100);

pub(super) async fn handle(
    app: &App,
    caller: Caller,
    parameters: &ViewParameters<'_>,
) -> Result<Value, EarlyResponse> {
    let text = parameters.text("text")?.unwrap_or_default();
    let allowed = || format!("text must be a single line of 1 to {} characters", Needle::MAX_CHARS);
    let query = LineQuery {
        needle: Needle::new(&text).ok_or_else(|| bad_request(&allowed()))?,
        within: parameters.namespace()?,
        after: parameters.after()?,
        matches: parameters.number("limit", MATCH_LIMITS.0, MATCH_LIMITS.1)?,
        lines: parameters.number("lines", LINE_LIMITS.0, LINE_LIMITS.1)?,
    };
    let found = scan(app, move |app, cancellation| {
        content_search::find(&app.node, &caller, &query, cancellation)
    })
    .await?;
    let rows: Vec<Value> = found.matches.iter().map(render).collect();
    Ok(json!({"matches": rows, "next": found.next.as_ref().map(encode_cursor)}))
}

fn render(line_match: &LineMatch) -> Value {
    let LineMatch { key, content_type, line } = line_match;
    let MatchedLine { number, column, before, found, after, is_truncated } = line;
    row(
        key,
        json!({
            "type": content_type.as_str(),
            "line": number,
            "column": column,
            "before": before,
            "match": found,
            "after": after,
            "isCut": is_truncated,
        }),
    )
}
