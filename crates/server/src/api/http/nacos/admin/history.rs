//! Handlers that list history entries, show one, and compare one with the next version.

use std::sync::Arc;

use hyper::StatusCode;
use quorate_core::key::GroupKey;
use quorate_core::store::HistoryEntry;

use super::super::envelope::{
    ApiError, ApiVersion, LazyRow, PageBody, ResultCode, empty, success, within_budget,
};
use super::scan::scan;
use super::{AdminRequest, responses};
use crate::api::http::response::Response;
use crate::auth::{Allowed, Read};
use crate::codec::form::FormParams;
use crate::domain::config::history;
use crate::domain::config::search;
use crate::domain::operation::error::OperationError;
use crate::domain::operation::paging::Page;

/// Maximum number of history entries per page.
const MAX_PAGE_SIZE: usize = 500;

/// Runs `handler` as a scan, which limits how many history entries are read from disk at once.
pub(super) async fn read(
    request: AdminRequest,
    handler: fn(&AdminRequest) -> Result<Response, ApiError>,
) -> Result<Response, ApiError> {
    let app = request.app.clone();
    scan(&app, move |_, _| handler(&request)).await
}

pub(super) fn list(request: &AdminRequest) -> Result<Response, ApiError> {
    let params = request.checked_params()?;
    let (number, size) = request.page(&params, 100, MAX_PAGE_SIZE)?;
    let is_blank = |name| params.first(name).ok().flatten().is_some_and(|it| it.trim().is_empty());
    let found = if !request.version.is_v3() && ["dataId", "group"].into_iter().any(is_blank) {
        // No config has a blank data ID or group, so return an empty page. Both parameters must
        // still be present.
        request.require_present(&params, "dataId")?;
        request.require_present(&params, "group")?;
        Page { total: 0, number, size, items: Vec::new() }
    } else {
        history::list(&request.app.node, &request.authorized_key(&params)?, number, size)
    };
    let Page { total, number, size, items } = found;
    // Read the entries one at a time, because the contents of a whole page may be large.
    let items = items.iter().map(|entry| {
        let record = history::read(entry)?;
        Ok(match request.version {
            ApiVersion::V1 | ApiVersion::V2 => responses::history_v1(&record, false),
            ApiVersion::Admin | ApiVersion::Console => responses::history_v3(&record, false),
        })
    });
    let items = items.collect::<Result<Vec<_>, OperationError>>()?;
    let page = PageBody::new(Page { total, number, size, items }, |row| row);
    within_budget(&request.app, request.version, page)
}

/// Returns the requested history entry, if it exists. Fails if it belongs to another config.
fn requested_entry(
    request: &AdminRequest,
    params: &FormParams<'_>,
    key: &Allowed<Read, GroupKey>,
) -> Result<Option<Arc<HistoryEntry>>, ApiError> {
    let text = request.required(params, "nid")?;
    let id = text
        .trim()
        .parse()
        .map_err(|_| ApiError::invalid(format!("For input string: \"{text}\"")))?;
    let record = history::record(&request.app.node, &request.client.caller, id);
    let Some(record) = record else { return Ok(None) };
    if record.key == **key {
        return Ok(Some(record));
    }
    let text = "Please check dataId, group or namespaceId.";
    Err(ApiError::Status(StatusCode::FORBIDDEN, ResultCode::DENIED, text.to_owned()))
}

fn render(
    request: &AdminRequest,
    record: Option<&Arc<HistoryEntry>>,
) -> Result<Response, ApiError> {
    let record = record.map(|entry| history::read(entry)).transpose()?;
    let row = match (request.version, record.as_deref()) {
        (ApiVersion::V1, None) => return Ok(empty()),
        (ApiVersion::V1 | ApiVersion::V2, record) => {
            record.map(|it| responses::history_v1(it, true))
        }
        (_, Some(record)) => Some(responses::history_v3(record, true)),
        (_, None) => return Err(ApiError::invalid("Source must not be null")),
    };
    within_budget(&request.app, request.version, row)
}

pub(super) fn record(request: &AdminRequest) -> Result<Response, ApiError> {
    let params = request.checked_params()?;
    if request.version == ApiVersion::V1 && params.is("search", "accurate") {
        return list(request);
    }
    let key = request.authorized_key(&params)?;
    render(request, requested_entry(request, &params, &key)?.as_ref())
}

pub(super) fn detail(request: &AdminRequest) -> Result<Response, ApiError> {
    let params = request.checked_params()?;
    let key = request.authorized_key(&params)?;
    let Some(entry) = requested_entry(request, &params, &key)? else {
        return Ok(success(None::<()>));
    };
    let next_version = history::content_after(&request.app.node, &entry)?;
    let versions =
        responses::history_with_versions(&*history::read(&entry)?, next_version.as_ref());
    within_budget(&request.app, ApiVersion::V2, versions)
}

pub(super) fn previous(request: &AdminRequest) -> Result<Response, ApiError> {
    let params = request.checked_params()?;
    let key = request.authorized_key(&params)?;
    let id = request.required(&params, "id")?;
    let matches_key = id.trim().parse() == Ok(search::config_id(&key));
    let record = history::previous(&request.app.node, &key).filter(|_| matches_key);
    render(request, record.as_ref())
}

/// Lists all configs of a namespace, without their content.
pub(super) async fn configs(request: AdminRequest) -> Result<Response, ApiError> {
    let version = request.version;
    let namespace = {
        let params = request.checked_params()?;
        if request.sent_namespace(&params, version.namespace())?.is_none() {
            request.required(&params, version.namespace())?;
        }
        request.namespace(&params, version.namespace())?
    };
    let caller = request.client.caller.clone();
    let listed = scan(&request.app, move |app, cancellation| {
        let all = search::in_namespace(&app.node, &caller, &namespace, cancellation);
        let rows = all.iter().map(|(key, entry)| {
            LazyRow(move || responses::named_only(key, entry, version.is_v3()))
        });
        within_budget(app, version, rows.collect::<Vec<_>>())
    });
    listed.await
}
