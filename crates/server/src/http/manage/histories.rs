//! Handlers that list history entries, show one, and compare one with the next version.

use std::sync::Arc;

use hyper::StatusCode;
use quorate_core::key::GroupKey;
use quorate_core::store::Stub;

use super::super::envelope::{Code, Dialect, PageRow, Trouble, bare, nothing, success};
use super::super::response::Response;
use super::config::{ROW, large, walk};
use super::{ManageRequest, rows};
use crate::access::{Allowed, Read};
use crate::failure::Failure;
use crate::operations::search::SearchHit;
use crate::operations::{Page, history, search};
use crate::text::pairs::Pairs;

/// Maximum number of history entries per page.
const LARGEST_PAGE: usize = 500;

/// Runs a handler that reads history from disk on a blocking thread.
pub(super) async fn read(
    request: ManageRequest,
    answer: fn(&ManageRequest) -> Result<Response, Trouble>,
) -> Result<Response, Trouble> {
    let answered = tokio::task::spawn_blocking(move || answer(&request)).await;
    answered.unwrap_or_else(|_| Err(Failure::History.into()))
}

pub(super) fn list(request: &ManageRequest) -> Result<Response, Trouble> {
    let pairs = request.checked()?;
    let (number, size) = request.page(&pairs, 100, LARGEST_PAGE)?;
    let is_blank = |name| pairs.first(name).ok().flatten().is_some_and(|it| it.trim().is_empty());
    let found = if !request.dialect.is_v3() && ["dataId", "group"].into_iter().any(is_blank) {
        // No config has a blank data ID or group.
        request.sent(&pairs, "dataId")?;
        request.sent(&pairs, "group")?;
        Page { total: 0, number, size, items: Vec::new() }
    } else {
        history::list(&request.app.node, &request.allowed(&pairs)?, number, size)
    };
    let Page { total, number, size, items } = found;
    // Read the entries one at a time, because the contents of a whole page may be large.
    let items = items.iter().map(|stub| {
        let record = history::read(stub)?;
        Ok(match request.dialect {
            Dialect::V1 | Dialect::V2 => rows::history_v1(&record, false),
            Dialect::Admin | Dialect::Console => rows::history_v3(&record, false),
        })
    });
    let items = items.collect::<Result<Vec<_>, Failure>>()?;
    let page = PageRow::of(Page { total, number, size, items }, |row| row);
    Ok(if request.dialect == Dialect::V1 { bare(page) } else { success(page) })
}

/// Returns the requested history entry, if it exists. Fails if it belongs to another config.
fn asked(
    request: &ManageRequest,
    pairs: &Pairs<'_>,
    key: &Allowed<Read, GroupKey>,
) -> Result<Option<Arc<Stub>>, Trouble> {
    let text = request.required(pairs, "nid")?;
    let id = text
        .trim()
        .parse()
        .map_err(|_| Trouble::invalid(format!("For input string: \"{text}\"")))?;
    let record = history::record(&request.app.node, &request.client.caller, id);
    let Some(record) = record else { return Ok(None) };
    if record.key == **key {
        return Ok(Some(record));
    }
    let text = "Please check dataId, group or namespaceId.";
    Err(Trouble::Known(StatusCode::FORBIDDEN, Code::DENIED, text.to_owned()))
}

fn shown(request: &ManageRequest, record: Option<&Arc<Stub>>) -> Result<Response, Trouble> {
    let record = record.map(|stub| history::read(stub)).transpose()?;
    match (request.dialect, record.as_deref()) {
        (Dialect::V1, Some(record)) => Ok(bare(rows::history_v1(record, true))),
        (Dialect::V1, None) => Ok(nothing()),
        (Dialect::V2, record) => Ok(success(record.map(|it| rows::history_v1(it, true)))),
        (_, Some(record)) => Ok(success(rows::history_v3(record, true))),
        (_, None) => Err(Trouble::invalid("Source must not be null")),
    }
}

pub(super) fn record(request: &ManageRequest) -> Result<Response, Trouble> {
    let pairs = request.checked()?;
    if request.dialect == Dialect::V1 && pairs.is("search", "accurate") {
        return list(request);
    }
    let key = request.allowed(&pairs)?;
    shown(request, asked(request, &pairs, &key)?.as_ref())
}

pub(super) fn detail(request: &ManageRequest) -> Result<Response, Trouble> {
    let pairs = request.checked()?;
    let key = request.allowed(&pairs)?;
    let Some(stub) = asked(request, &pairs, &key)? else { return Ok(success(None::<()>)) };
    let made = history::made(&request.app.node, &stub)?;
    Ok(success(rows::history_beside(&*history::read(&stub)?, made.as_ref())))
}

pub(super) fn previous(request: &ManageRequest) -> Result<Response, Trouble> {
    let pairs = request.checked()?;
    let key = request.allowed(&pairs)?;
    let id = request.required(&pairs, "id")?;
    let is_of_key = id.trim().parse() == Ok(search::id_of(&key));
    let record = history::previous(&request.app.node, &key).filter(|_| is_of_key);
    shown(request, record.as_ref())
}

/// Lists all configs of a namespace, without their content.
pub(super) async fn configs(request: ManageRequest) -> Result<Response, Trouble> {
    let dialect = request.dialect;
    let namespace = {
        let pairs = request.checked()?;
        request.sent(&pairs, dialect.namespace())?;
        request.namespace(&pairs, dialect.namespace())?
    };
    let caller = request.client.caller.clone();
    let listed = walk(&request.app, move |app, is_waited| {
        let all = search::of_namespace(&app.node, &caller, &namespace, is_waited);
        large(app, ROW * all.len(), || {
            let row = |(key, datum): &SearchHit| rows::named_only(key, datum, dialect.is_v3());
            let all: Vec<_> = all.iter().map(row).collect();
            if dialect == Dialect::V1 { bare(all) } else { success(all) }
        })
    });
    listed.await
}
