//! `/quorate/v1/audit`: queries and verifies the audit log.

use std::time::Duration;

use hyper::StatusCode;
use hyper::http::request::Parts;

use super::client::{Client, ONLY_HERE};
use super::denial::forbidden;
use super::response::{PLAIN_JSON, Refused, Response, error_page, json, malformed};
use super::users::may_here;
use crate::app::App;
use crate::audit::AuditFilter;
use crate::clock;
use crate::config::duration;
use crate::operations::audit;
use crate::text::pairs::{Form, Pairs};

/// The audit log routes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AuditRoute {
    /// `GET /quorate/v1/audit?since=24h&user=…&refused=true`
    List,
    /// `GET /quorate/v1/audit/check`
    Check,
}

const DAY: Duration = Duration::from_hours(24);

/// Handles an audit log request.
pub(crate) async fn answer(app: App, client: Client, asked: AuditRoute, head: Parts) -> Response {
    let path = head.uri.path();
    if !client.caller.is_judged() && !may_here(&client, &head) {
        return forbidden(ONLY_HERE, path);
    }
    match asked {
        AuditRoute::Check => json(StatusCode::OK, &PLAIN_JSON, &audit::check(&app.node).await),
        AuditRoute::List => match wanted(head.uri.query().unwrap_or_default(), path) {
            Ok(wanted) => json(StatusCode::OK, &PLAIN_JSON, &audit::list(&app.node, wanted).await),
            Err(refused) => *refused,
        },
    }
}

fn wanted(query: &str, path: &str) -> Result<AuditFilter, Refused> {
    let pairs = Pairs::parse(query, Form::None).map_err(malformed)?;
    let text = |name| {
        let text = pairs.first(name).map_err(malformed)?;
        Ok::<_, Refused>(text.filter(|text| !text.trim().is_empty()))
    };
    let since = match text("since")? {
        Some(text) => duration(&text).map_err(|why| {
            Box::new(error_page(
                StatusCode::BAD_REQUEST,
                &format!("invalid since parameter: {why}"),
                path,
            ))
        })?,
        None => DAY,
    };
    let since_ms = u64::try_from(since.as_millis()).unwrap_or(u64::MAX);
    Ok(AuditFilter {
        since_ms: clock::unix_ms().saturating_sub(since_ms),
        user: text("user")?.map(|user| user.into_owned()),
        is_refused: pairs.is("refused", "true"),
    })
}
