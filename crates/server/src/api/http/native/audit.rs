//! `/quorate/v1/audit`: queries and verifies the audit log.

use std::time::Duration;

use hyper::StatusCode;
use hyper::http::request::Parts;

use crate::api::http::denial::forbidden;
use crate::api::http::nacos::users::is_permitted_or_local;
use crate::api::http::request_context::{Client, LOCAL_ONLY};
use crate::api::http::response::{
    EarlyResponse, PLAIN_JSON, Response, error_page, json, malformed,
};
use crate::api::state::App;
use crate::audit::AuditFilter;
use crate::codec::form::{Form, FormParams};
use crate::domain::access::audit;
use crate::platform::clock;
use crate::settings::duration;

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
pub(crate) async fn handle(app: App, client: Client, route: AuditRoute, parts: Parts) -> Response {
    let path = parts.uri.path();
    if !client.caller.is_enforced() && !is_permitted_or_local(&client, &parts) {
        return forbidden(LOCAL_ONLY, path);
    }
    match route {
        AuditRoute::Check => json(StatusCode::OK, &PLAIN_JSON, &audit::check(&app.node).await),
        AuditRoute::List => match parse_filter(parts.uri.query().unwrap_or_default(), path) {
            Ok(filter) => json(StatusCode::OK, &PLAIN_JSON, &audit::list(&app.node, filter).await),
            Err(rejection) => *rejection,
        },
    }
}

fn parse_filter(query: &str, path: &str) -> Result<AuditFilter, EarlyResponse> {
    let params = FormParams::parse(query, Form::None).map_err(malformed)?;
    let text = |name| {
        let text = params.first(name).map_err(malformed)?;
        Ok::<_, EarlyResponse>(text.filter(|text| !text.trim().is_empty()))
    };
    let since = match text("since")? {
        Some(text) => duration(&text).map_err(|reason| {
            Box::new(error_page(
                StatusCode::BAD_REQUEST,
                &format!("invalid since parameter: {reason}"),
                path,
            ))
        })?,
        None => DAY,
    };
    let since_ms = u64::try_from(since.as_millis()).unwrap_or(u64::MAX);
    Ok(AuditFilter {
        since_ms: clock::unix_ms().saturating_sub(since_ms),
        user: text("user")?.map(|user| user.into_owned()),
        is_refused: params.is("refused", "true"),
    })
}
