//! Searches data IDs and config content.

use serde_json::{Value, json};

use super::super::response::Refused;
use super::{ViewParameters, bad, place_of, row, walk};
use crate::access::Caller;
use crate::app::App;
use crate::operations::lines::{self, LineMatch, LineQuery, MatchedLine, Needle};

/// Default and maximum number of matches per response. `LINES` holds the same limits per config.
const MATCHES: (usize, usize) = (100, 500);
const LINES: (usize, usize) = (5, 100);

pub(super) async fn answer(
    app: &App,
    caller: Caller,
    parameters: &ViewParameters<'_>,
) -> Result<Value, Refused> {
    let text = parameters.text("text")?.unwrap_or_default();
    let allowed = || format!("text must be a single line of 1 to {} characters", Needle::LONGEST);
    let wanted = LineQuery {
        needle: Needle::new(&text).ok_or_else(|| bad(&allowed()))?,
        within: parameters.namespace()?,
        after: parameters.after()?,
        matches: parameters.number("limit", MATCHES.0, MATCHES.1)?,
        lines: parameters.number("lines", LINES.0, LINES.1)?,
    };
    let found =
        walk(app, move |app, is_waited| lines::find(&app.node, &caller, &wanted, is_waited))
            .await?;
    let rows: Vec<Value> = found.matches.iter().map(shown).collect();
    Ok(json!({"matches": rows, "next": found.next.as_ref().map(place_of)}))
}

fn shown(of: &LineMatch) -> Value {
    let LineMatch { key, content_type, line } = of;
    let MatchedLine { number, column, before, found, after, is_cut } = line;
    row(
        key,
        json!({
            "type": content_type.as_str(),
            "line": number,
            "column": column,
            "before": before,
            "match": found,
            "after": after,
            "isCut": is_cut,
        }),
    )
}
