//! `/quorate/v1/audit`: queries and verifies the audit log.

use std::time::Duration;

use hyper::StatusCode;
use quorate_core::time::to_millis;

use crate::api::http::native::pipeline::reply::{Json, NativeResult, ok};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::http::response::{EarlyResponse, error_page, malformed};
use crate::audit::AuditFilter;
use crate::audit::paging::{AuditCursor, AuditPaging, MAX_RECORDS};
use crate::codec::form::{Form, FormParams};
use crate::domain::access::audit::{self, AuditPage, ClusterAuditCheck};
use crate::platform::clock;
use crate::settings::duration;

const DAY: Duration = Duration::from_hours(24);

/// Lists the records that match filters such as `since=24h` and `user`.
pub(crate) async fn list(request: NativeRequest) -> NativeResult<Json<AuditPage>> {
    let AuditQuery { filter, paging } = parse_query(request.query(), request.path())?;
    Ok(ok(&audit::list(&request.app.node, filter, paging).await))
}

/// Verifies the audit log's hash chain.
pub(crate) async fn check(request: NativeRequest) -> NativeResult<Json<ClusterAuditCheck>> {
    Ok(ok(&audit::check(&request.app.node).await))
}

/// The parameters of a list request.
struct AuditQuery {
    filter: AuditFilter,
    paging: Option<AuditPaging>,
}

fn parse_query(query: &str, path: &str) -> NativeResult<AuditQuery> {
    let params = FormParams::parse(query, Form::None).map_err(malformed)?;
    let text = |name| {
        let text = params.first(name).map_err(malformed)?;
        Ok::<_, EarlyResponse>(text.filter(|text| !text.trim().is_empty()))
    };
    let invalid = |name: &str, reason: &str| {
        let message = format!("invalid {name} parameter: {reason}");
        Box::new(error_page(StatusCode::BAD_REQUEST, &message, path))
    };
    let since = match text("since")? {
        Some(text) => duration(&text).map_err(|reason| invalid("since", &format!("{reason:#}")))?,
        None => DAY,
    };
    let since_ms = to_millis(since);
    let until_ms = text("until")?.map(|text| text.parse()).transpose();
    let outcome = text("outcome")?.map(|text| serde_json::from_value(text.into())).transpose();
    let filter = AuditFilter {
        since_ms: clock::unix_ms().saturating_sub(since_ms),
        user: text("user")?.map(|user| user.into_owned()),
        is_refused: params.is("refused", "true"),
        until_ms: until_ms.map_err(|_| invalid("until", "expected Unix time in milliseconds"))?,
        action: text("action")?.unwrap_or_default().trim().to_lowercase(),
        resource: text("resource")?.unwrap_or_default().trim().to_lowercase(),
        outcome: outcome.map_err(|_| {
            invalid("outcome", "expected done, refused, observed, failed or unfinished")
        })?,
        ..AuditFilter::default()
    };
    let limit = text("limit")?.map(|text| {
        let limit = text.parse().ok().filter(|limit| (1..=MAX_RECORDS).contains(limit));
        limit.ok_or_else(|| invalid("limit", &format!("expected 1 to {}", MAX_RECORDS)))
    });
    let after = text("after")?.map(|text| {
        AuditCursor::parse(&text)
            .ok_or_else(|| invalid("after", "use the value of next from a previous response"))
    });
    let limit = limit.transpose()?;
    let after = after.transpose()?;
    let paging = (limit.is_some() || after.is_some())
        .then(|| AuditPaging { limit: limit.unwrap_or(MAX_RECORDS), after });
    Ok(AuditQuery { filter, paging })
}

#[cfg(test)]
pub(crate) mod docs {
    use super::*;
    use crate::api::http::native::openapi::prelude::*;

    pub(crate) fn list() -> OperationSpec {
        OperationSpec::new(Tag::Audit, "listAuditRecords", "Query the audit log of all nodes")
            .param(Param::text("since", "Maximum age of a record").default("24h"))
            .param(Param::integer("until", "Latest time of a record, as Unix time in milliseconds"))
            .param(Param::text("user", "Exact user name"))
            .param(Param::matching("action", "the action or the route"))
            .param(Param::matching("resource", "the resource or the details"))
            .param(Param::choice(
                "outcome",
                &["done", "refused", "observed", "failed", "unfinished"],
                "Outcome of the action",
            ))
            .param(Param::flag(
                "refused",
                "If true, list only requests that were or would be denied",
            ))
            .param(
                Param::integer("limit", "Maximum number of records to return")
                    .with("minimum", 1)
                    .with("maximum", MAX_RECORDS),
            )
            .param(Param::after())
            .response(
                200,
                "One page of records. A short page is not necessarily the last; check next.",
            )
    }

    pub(crate) fn check() -> OperationSpec {
        OperationSpec::new(Tag::Audit, "checkAuditLog", "Verify the hash chains of the audit log")
            .response(200, "The result, also if a chain is broken")
    }
}
