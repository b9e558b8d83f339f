//! Handlers that get, search, publish and delete configs.

use std::borrow::Cow;
use std::collections::BTreeSet;

use bytes::Bytes;
use hyper::StatusCode;
use hyper::header::CONTENT_TYPE;
use quorate_core::command::{ChangeItem, Describe, Remove};
use quorate_core::key::{GroupKey, NamespaceId};
use quorate_core::kind::config::ConfigDatum;
use serde_json::{Value, json};

use super::super::body;
use super::super::envelope::{
    Code, Dialect, PageRow, Trouble, bare, nothing, rest, result, success,
};
use super::super::large::with_content;
use super::super::options::{self, InvalidOption, Options};
use super::super::response::{JSON, Response, hold, malformed};
use super::super::{caller, v1};
use super::copy::change_all;
use super::{ManageRequest, rows};
use crate::access::{Caller, Denied};
use crate::app::App;
use crate::budget::Share;
use crate::failure::Failure;
use crate::operations::bulk::Policy;
use crate::operations::config::{self, PublishRequest};
use crate::operations::search::{self, Filter, TextMatcher, Within};
use crate::operations::waited::IsWaited;
use crate::operations::{Page, dry_run};
use crate::parameters;
use crate::text::pairs::Pairs;

pub(super) async fn detail(request: &ManageRequest) -> Result<Response, Trouble> {
    let (key, datum) = {
        let key = request.allowed(&request.checked()?)?;
        let datum = config::datum(&request.app.node, &key);
        (key, datum)
    };
    let dialect = request.dialect;
    let Some(datum) = datum else {
        return match dialect {
            Dialect::V1 => Ok(nothing()),
            Dialect::Console => Ok(success(Value::Null)),
            Dialect::V2 | Dialect::Admin => {
                Err(Trouble::not_found("Config not exist, please publish Config first."))
            }
        };
    };
    let bytes = datum.content_bytes();
    let write = move || match dialect {
        Dialect::V1 => bare(rows::detail_v1(&key, &datum)),
        Dialect::V2 | Dialect::Admin | Dialect::Console => success(rows::detail_v3(&key, &datum)),
    };
    Ok(with_content(&request.app, bytes, write).await?)
}

/// Returns the content that this client should receive, in the v2 envelope. That envelope omits
/// null fields.
pub(super) async fn get(request: &ManageRequest) -> Result<Response, Trouble> {
    let (seen, revision) = {
        let pairs = request.checked()?;
        let key = request.allowed(&pairs)?;
        let tag = tag(request, &pairs, parameters::tag)?;
        let labels = caller::labels(&request.head.headers, request.client.peer, tag.as_deref());
        let (seen, revision) = config::get(&request.app.node, &key, || &labels, tag.is_some());
        request.app.fetched.note(&key, || labels.ip(), revision);
        (seen, revision)
    };
    let Some(seen) = seen else {
        let Code(code, message) = Code::NOT_FOUND;
        let body = json!({"code": code, "message": message, "data": "config data not exist"});
        let body = format!("{body}\n");
        let mut response = super::super::response::respond(StatusCode::NOT_FOUND, &JSON, body);
        response.headers_mut().remove(CONTENT_TYPE);
        return Ok(response);
    };
    let bytes = seen.content().len();
    let write = move || {
        let mut response = v1::found(&seen, revision);
        *response.body_mut() = success(String::from_utf8_lossy(&seen.content())).into_body();
        response.headers_mut().insert(CONTENT_TYPE, JSON.clone());
        response
    };
    Ok(with_content(&request.app, bytes, write).await?)
}

fn tag(
    request: &ManageRequest,
    pairs: &Pairs<'_>,
    check: fn(&str) -> Result<(), String>,
) -> Result<Option<String>, Trouble> {
    let tag = request.filled(pairs, "tag")?;
    tag.as_deref().map_or(Ok(()), check).map_err(Trouble::invalid)?;
    Ok(tag)
}

pub(super) async fn publish(request: ManageRequest) -> Result<Response, Trouble> {
    let large = request.whole.bytes.len() > body::LARGE_BYTES;
    let app = request.app.clone();
    // A large body is parsed on a blocking thread, and is dropped together with the request.
    let read = body::off_thread(large, move || Ok(read_publish(&request)));
    let (wanted, options) = read.await??;
    let (node, deadline) = (&app.node, app.deadline());
    if options.is_dry_run {
        return Ok(success(dry_run::forecast(node, wanted, deadline).await));
    }
    let begun = std::time::Instant::now();
    let published = config::publish_and_wait(node, wanted, options.wait, deadline).await;
    app.metrics.published(begun.elapsed());
    let (_, reached) = published?;
    let mut response = success(true);
    options::tell(response.headers_mut(), reached);
    Ok(response)
}

fn read_publish(request: &ManageRequest) -> Result<(PublishRequest, Options), Trouble> {
    let pairs = request.checked()?;
    let key = request.allowed(&pairs)?;
    request.required(&pairs, "content")?;
    let content = pairs.first("content").map_err(malformed)?.unwrap_or_default();
    parameters::content(&content).map_err(Trouble::invalid)?;
    let tag = tag(request, &pairs, parameters::tag)?;
    let headers = &request.head.headers;
    let (rule, expected) = options::conditions(headers, tag.as_deref());
    let content = Bytes::from(content.into_owned().into_bytes().into_boxed_slice());
    let (content_type, describe) = options::describe(&pairs, "configTags").map_err(malformed)?;
    let options = Options::read(&pairs).map_err(|why| match why {
        InvalidOption::Malformed(why) => Trouble::from(malformed(why)),
        InvalidOption::Value(why) => Trouble::invalid(why),
    })?;
    let wanted = PublishRequest {
        content_type,
        describe,
        expected,
        rule,
        ..PublishRequest::new(key, content, request.writer(&pairs)?)
    };
    Ok((wanted, options))
}

/// Updates the tags and description. The content is unchanged, so listeners are not notified.
pub(super) async fn describe_anew(request: ManageRequest) -> Result<Response, Trouble> {
    let (key, tags, description, writer) = {
        let pairs = request.checked()?;
        let text =
            |name| pairs.first(name).map_err(malformed).map(|text| text.map(Cow::into_owned));
        let tags = pairs.list("configTags").map_err(malformed)?;
        (request.allowed(&pairs)?, tags, text("desc")?, request.writer(&pairs)?)
    };
    let (node, deadline) = (&request.app.node, request.app.deadline());
    match config::describe_anew(node, &key, (tags, description), writer, deadline).await {
        Ok(()) => Ok(success(true)),
        Err(Failure::Absent { .. }) => {
            Err(Trouble::not_found("Config not exist, please publish Config first."))
        }
        Err(failure) => Err(failure.into()),
    }
}

pub(super) async fn remove(request: ManageRequest) -> Result<Response, Trouble> {
    let (key, tag, writer) = {
        let pairs = request.checked()?;
        (
            request.allowed(&pairs)?,
            tag(&request, &pairs, parameters::release)?,
            request.writer(&pairs)?,
        )
    };
    let (node, deadline) = (&request.app.node, request.app.deadline());
    match tag {
        None => config::remove(node, key, writer, deadline).await?,
        Some(tag) => {
            config::end_release(node, key, config::releases_of(tag), writer, deadline).await?
        }
    };
    Ok(success(true))
}

/// Parses the `ids` parameter, which may be repeated and may hold comma-separated lists.
pub(super) fn ids(pairs: &Pairs<'_>) -> Result<BTreeSet<u64>, Trouble> {
    let mut ids = BTreeSet::new();
    for list in pairs.all("ids") {
        for id in list.map_err(malformed)?.split(',').map(str::trim).filter(|id| !id.is_empty()) {
            ids.insert(id.parse().map_err(|_| {
                Trouble::invalid(format!("invalid config ID {id:?} in ids: expected a number"))
            })?);
        }
    }
    Ok(ids)
}

/// Returns the namespace to which v3 restricts a lookup by ID. `None` means all namespaces.
pub(super) fn within(
    request: &ManageRequest,
    pairs: &Pairs<'_>,
) -> Result<Option<NamespaceId>, Trouble> {
    let name = request.dialect.namespace();
    if !request.dialect.is_v3() || request.filled(pairs, name)?.is_none() {
        return Ok(None);
    }
    request.namespace(pairs, name).map(Some)
}

pub(super) async fn remove_many(request: ManageRequest) -> Result<Response, Trouble> {
    let (ids, within, writer) = {
        let pairs = request.checked()?;
        request.sent(&pairs, "ids")?;
        (ids(&pairs)?, within(&request, &pairs)?, request.writer(&pairs)?)
    };
    config::check_fields(&Describe::default(), &writer)?;
    request.settled().await?;
    // Look up without a read check, because a caller may have write permission only. The removal is
    // authorized below.
    let found = walk(&request.app, move |app, is_waited| {
        Ok(search::by_ids(&app.node, &Caller::anybody(), (&ids, within.as_ref()), is_waited))
    });
    let remove = |(key, _)| ChangeItem::Remove(Remove::new(key, writer.clone()));
    let items = found.await?.into_iter().map(remove).collect();
    let items = request.client.caller.may_each(items).map_err(Denied::redacted)?;
    if let Err(broken) = change_all(&request, Policy::Overwrite, items, Share::default()).await? {
        let text = broken.text();
        return Ok(match request.dialect {
            Dialect::V1 => rest(500, Some(&text), false),
            Dialect::V2 | Dialect::Admin | Dialect::Console => {
                result(broken.failure.status(), Code::SERVER, text)
            }
        });
    }
    Ok(if request.dialect == Dialect::V1 { rest(200, None, true) } else { success(true) })
}

pub(super) fn catalog(request: &ManageRequest) -> Result<Response, Trouble> {
    let pairs = request.checked()?;
    let key = request.allowed(&pairs)?;
    let datum = config::datum(&request.app.node, &key);
    Ok(rest(200, None, datum.map(|datum| rows::described(&datum, true))))
}

/// A search filter and the requested page.
struct Search {
    filter: Filter,
    number: usize,
    size: usize,
    is_accurate: bool,
}

fn read_search(request: &ManageRequest) -> Result<Search, Trouble> {
    let pairs = request.pairs()?;
    // This route ignores the `search` mode and the content filter, unlike `searchDetail`.
    let is_plain = request.head.uri.path().ends_with("/v3/console/cs/config/list");
    let is_accurate = !is_plain && pairs.is("search", "accurate");
    let pairs = if is_accurate { request.checked()? } else { pairs };
    let filled = |name: &str| Ok::<_, Trouble>(request.filled(&pairs, name)?.unwrap_or_default());
    let is_old = !request.dialect.is_v3();
    if is_old {
        for name in ["dataId", "group", "pageNo", "pageSize"] {
            let value = pairs.first(name).map_err(malformed)?;
            value.ok_or_else(|| super::super::response::missing(name, request.head.uri.path()))?;
        }
    }
    let text = |text: String| {
        if is_accurate { TextMatcher::exact(&text) } else { TextMatcher::like(&text) }
    };
    // v2 search uses the v1 parameter names.
    let (namespace, tags, content) = if is_old {
        ("tenant", "config_tags", "config_detail")
    } else {
        ("namespaceId", "configTags", "configDetail")
    };
    let pattern = filled(namespace)?;
    let within = if is_old && !is_accurate && pattern.contains('*') {
        Within::Matching(TextMatcher::like(&pattern))
    } else {
        Within::One(request.namespace(&pairs, namespace)?)
    };
    let listed = |name| -> Result<Vec<String>, Trouble> {
        let text = pairs.list(name).map_err(malformed)?.unwrap_or_default();
        let parts = text.split(',').map(str::trim).filter(|part| !part.is_empty());
        Ok(parts.map(str::to_owned).collect())
    };
    let (number, size) = request.page(&pairs, 100, usize::MAX)?;
    Ok(Search {
        filter: Filter {
            within,
            data_id: text(filled("dataId")?),
            group: text(filled(if is_old { "group" } else { "groupName" })?),
            app: TextMatcher::exact(&filled("appName")?),
            content: TextMatcher::like(&if is_plain { String::new() } else { filled(content)? }),
            tags: listed(tags)?.into_iter().map(text).collect(),
            types: listed(if is_old { "types" } else { "type" })?,
        },
        number,
        size,
        is_accurate,
    })
}

/// Runs a scan over all configs on a blocking thread.
pub(super) async fn walk<T: Send + 'static>(
    app: &App,
    look: impl FnOnce(&App, &IsWaited) -> Result<T, Trouble> + Send + 'static,
) -> Result<T, Trouble> {
    app.walk(&app.searches, look).await?
}

pub(super) async fn search(request: ManageRequest) -> Result<Response, Trouble> {
    let Search { filter, number, size, is_accurate } = read_search(&request)?;
    let (dialect, caller) = (request.dialect, request.client.caller.clone());
    // The page size is unlimited, so the response is also built on the blocking thread.
    let listed = walk(&request.app, move |app, is_waited| {
        let found = search::search(&app.node, &caller, &filter, (number, size), is_waited);
        list(app, dialect, found, !is_accurate)
    });
    listed.await
}

/// Estimated size of a result row in bytes, excluding the content.
pub(super) const ROW: usize = 512;

/// Builds a response of about `bytes` bytes, if the memory budget can hold it until it is sent.
pub(super) fn large(
    app: &App,
    bytes: usize,
    make: impl FnOnce() -> Response,
) -> Result<Response, Trouble> {
    let mut share = Share::default();
    if !app.answers.take(&mut share, bytes) {
        return Err(Failure::AnswersInFlight.into());
    }
    Ok(hold(make(), share))
}

fn list(
    app: &App,
    dialect: Dialect,
    found: Page<(GroupKey, ConfigDatum)>,
    with_key: bool,
) -> Result<Response, Trouble> {
    // v1 and v2 rows include the content.
    let content = |datum: &ConfigDatum| if dialect.is_v3() { 0 } else { datum.content_bytes() };
    let bytes = found.items.iter().map(|(_, datum)| ROW + content(datum)).sum();
    large(app, bytes, || match dialect {
        Dialect::V1 | Dialect::V2 => {
            bare(PageRow::of(found, |(key, datum)| rows::listed_v1(&key, &datum, with_key)))
        }
        Dialect::Admin | Dialect::Console => {
            success(PageRow::of(found, |(key, datum)| rows::listed_v3(&key, &datum)))
        }
    })
}
