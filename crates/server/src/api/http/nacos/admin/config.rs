//! Handlers that get, search, publish and delete configs.

use std::borrow::Cow;
use std::collections::BTreeSet;

use bytes::Bytes;
use hyper::StatusCode;
use hyper::header::CONTENT_TYPE;
use quorate_core::command::{ChangeItem, ConfigMetadata, Remove};
use quorate_core::key::GroupKey;
use quorate_core::model::config::ConfigEntry;
use serde_json::{Value, json};

use super::super::config::publish_options::{self, InvalidOption, PublishOptions};
use super::super::config::v1;
use super::super::envelope::{
    ApiError, ApiVersion, LazyRow, PageBody, ResultCode, bare, empty, rest, result, success,
    within_budget,
};
use super::clone_and_import::change_all;
use super::scan::{namespace_scope, scan};
use super::{AdminRequest, responses};
use crate::api::http::request::{body, client_address, read_source};
use crate::api::http::response::budget::with_content;
use crate::api::http::response::error_code::WithErrorCode;
use crate::api::http::response::{JSON, Response, malformed};
use crate::api::params;
use crate::api::state::App;
use crate::auth::{Caller, Denied};
use crate::codec::excerpt::excerpt;
use crate::codec::form::FormParams;
use crate::codec::json_size::escaped_bytes;
use crate::domain::config::bulk::ConflictPolicy;
use crate::domain::config::masking::write_check::authorize_comparison;
use crate::domain::config::search::{self, ConfigFilter, NamespaceScope, TextMatcher};
use crate::domain::config::{self, MetadataUpdate, PublishRequest, dry_run};
use crate::domain::operation::error::OperationError;
use crate::domain::operation::paging::Page;
use crate::platform::memory_budget::BudgetPermit;

pub(super) async fn detail(request: &AdminRequest) -> Result<Response, ApiError> {
    let (key, entry) = {
        let key = request.authorized_key(&request.checked_params()?)?;
        let entry = config::entry(&request.app.node, &key);
        (key, entry)
    };
    let version = request.version;
    let Some(entry) = entry else {
        return match version {
            ApiVersion::V1 => Ok(empty()),
            ApiVersion::Console => Ok(success(Value::Null)),
            ApiVersion::V2 | ApiVersion::Admin => {
                Err(ApiError::not_found("Config not exist, please publish Config first."))
            }
        };
    };
    let bytes = escaped_bytes(&entry.content());
    let write = move || match version {
        ApiVersion::V1 => bare(responses::detail_v1(&key, &entry)),
        ApiVersion::V2 | ApiVersion::Admin | ApiVersion::Console => {
            success(responses::detail_v3(&key, &entry))
        }
    };
    Ok(with_content(&request.app, bytes, write).await?)
}

/// Returns the content that this client should receive, in the v2 envelope. That envelope omits
/// null fields.
pub(super) async fn get(request: &AdminRequest) -> Result<Response, ApiError> {
    let (resolved, revision) = {
        let params = request.checked_params()?;
        let key = request.authorized_key(&params)?;
        let tag = tag(request, &params, params::tag)?;
        let labels =
            client_address::labels(&request.parts.headers, request.client.peer, tag.as_deref());
        let source = read_source::identify(&request.client, &request.parts.headers, None);
        request.app.config_reader(source).read(&key, || &labels, tag.is_some())
    };
    let Some(resolved) = resolved else {
        let ResultCode(code, message) = ResultCode::NOT_FOUND;
        let body = json!({"code": code, "message": message, "data": "config data not exist"});
        let body = format!("{body}\n");
        let mut response = crate::api::http::response::respond(StatusCode::NOT_FOUND, &JSON, body);
        response.headers_mut().remove(CONTENT_TYPE);
        return Ok(response);
    };
    let bytes = escaped_bytes(&resolved.content());
    let write = move || {
        let mut response = v1::found(&resolved, revision);
        *response.body_mut() = success(String::from_utf8_lossy(&resolved.content())).into_body();
        response.headers_mut().insert(CONTENT_TYPE, JSON.clone());
        response
    };
    Ok(with_content(&request.app, bytes, write).await?)
}

fn tag(
    request: &AdminRequest,
    params: &FormParams<'_>,
    check: fn(&str) -> Result<(), params::ParamError>,
) -> Result<Option<String>, ApiError> {
    let tag = request.non_blank(params, "tag")?;
    tag.as_deref().map_or(Ok(()), check)?;
    Ok(tag)
}

pub(super) async fn publish(request: AdminRequest) -> Result<Response, ApiError> {
    let is_large = request.body.bytes.len() > body::LARGE_BYTES;
    let app = request.app.clone();
    let caller = request.client.caller.clone();
    let writer = client_address::config_writer(&request.client, &request.parts.headers);
    // A large body is parsed on a blocking thread, and is dropped together with the request.
    let read = body::off_thread(is_large, move || Ok(read_publish(&request)));
    let (publish, options) = read.await??;
    let node = &app.node;
    let deadline = app.deadline();
    if options.is_dry_run {
        return Ok(success(dry_run::predict(node, &caller, publish, deadline).await));
    }
    let started = std::time::Instant::now();
    let key = GroupKey::clone(&publish.key);
    let published = config::publish_and_wait(node, publish, options.wait, deadline).await;
    app.metrics.record_publish(started.elapsed());
    let (_, delivery) =
        published.inspect_err(|failure| app.record_failed_write(writer, &key, failure))?;
    let mut response = success(true);
    publish_options::add_delivery_headers(response.headers_mut(), delivery.as_ref());
    Ok(response)
}

fn read_publish(request: &AdminRequest) -> Result<(PublishRequest, PublishOptions), ApiError> {
    let params = request.checked_params()?;
    let caller =
        publish_options::publisher(&request.client.caller, &request.parts.headers, &params);
    let key = caller.authorize(request.key(&params)?)?;
    request.required(&params, "content")?;
    let content = params.first("content").map_err(malformed)?.unwrap_or_default();
    params::content(&content)?;
    let tag = tag(request, &params, params::tag)?;
    let headers = &request.parts.headers;
    let (rule, expected) =
        publish_options::conditions(headers, &params, tag.as_deref()).map_err(malformed)?;
    params::beta_ips(rule.as_ref())?;
    let content = Bytes::from(content.into_owned().into_bytes().into_boxed_slice());
    let (content_type, metadata) =
        publish_options::read_metadata(&params, "configTags").map_err(malformed)?;
    let options = PublishOptions::read(&params).map_err(|reason| match reason {
        InvalidOption::Malformed(reason) => ApiError::from(malformed(reason)),
        InvalidOption::Value(reason) => ApiError::invalid(reason),
    })?;
    if options.is_dry_run || expected.is_some() {
        authorize_comparison(&request.app.node, &caller, &key)?;
    }
    let publish = PublishRequest {
        content_type,
        metadata,
        expected,
        rule,
        ..PublishRequest::new(key, content, request.write_source(&params)?)
    };
    Ok((publish, options))
}

/// Updates the tags and description. The content is unchanged, so listeners are not notified.
pub(super) async fn update_metadata(request: AdminRequest) -> Result<Response, ApiError> {
    let (key, tags, description, write_source) = {
        let params = request.checked_params()?;
        let text =
            |name| params.first(name).map_err(malformed).map(|text| text.map(Cow::into_owned));
        let tags = params.list("configTags").map_err(malformed)?;
        (request.authorized_key(&params)?, tags, text("desc")?, request.write_source(&params)?)
    };
    let node = &request.app.node;
    let deadline = request.app.deadline();
    let update = MetadataUpdate { tags, description };
    match config::update_metadata(node, &key, update, write_source, deadline).await {
        Ok(()) => Ok(success(true)),
        Err(OperationError::NotFound { .. }) => {
            Err(ApiError::not_found("Config not exist, please publish Config first."))
        }
        Err(failure) => Err(failure.into()),
    }
}

pub(super) async fn remove(request: AdminRequest) -> Result<Response, ApiError> {
    let (key, tag, write_source) = {
        let params = request.checked_params()?;
        (
            request.authorized_key(&params)?,
            tag(&request, &params, params::gray_name)?,
            request.write_source(&params)?,
        )
    };
    let node = &request.app.node;
    let deadline = request.app.deadline();
    let removed = GroupKey::clone(&key);
    let outcome = match tag {
        None => config::remove(node, key, write_source, deadline).await,
        Some(tag) => {
            config::stop_gray(node, key, config::gray_names_for(tag), write_source, deadline).await
        }
    };
    outcome.inspect_err(|failure| {
        let writer = client_address::config_writer(&request.client, &request.parts.headers);
        request.app.record_failed_write(writer, &removed, failure);
    })?;
    Ok(success(true))
}

/// Parses the `ids` parameter, which may be repeated and may hold comma-separated lists.
pub(super) fn ids(params: &FormParams<'_>) -> Result<BTreeSet<u64>, ApiError> {
    let mut ids = BTreeSet::new();
    if let Some(list) = params.list("ids").map_err(malformed)? {
        for id in list.split(',').map(str::trim).filter(|id| !id.is_empty()) {
            ids.insert(id.parse().map_err(|_| {
                ApiError::invalid(format!(
                    "invalid config ID {id:?} in ids: expected a number",
                    id = excerpt(&id)
                ))
            })?);
        }
    }
    Ok(ids)
}

pub(super) async fn remove_many(request: AdminRequest) -> Result<Response, ApiError> {
    let (ids, namespace_scope, write_source) = {
        let params = request.checked_params()?;
        request.require_present(&params, "ids")?;
        (ids(&params)?, namespace_scope(&request, &params)?, request.write_source(&params)?)
    };
    config::check_fields(&ConfigMetadata::default(), &write_source)?;
    request.read_barrier().await?;
    // Look up without a read check, because a caller may have write permission only. The removal is
    // authorized below.
    let found = scan(&request.app, move |app, cancellation| {
        Ok(search::by_ids(
            &app.node,
            &Caller::unrestricted(),
            &ids,
            namespace_scope.as_ref(),
            cancellation,
        ))
    });
    let remove = |(key, _)| ChangeItem::Remove(Remove::new(key, write_source.clone()));
    let items = found.await?.into_iter().map(remove).collect();
    let items = request.client.caller.authorize_all(items).map_err(Denied::redacted)?;
    if let Err(error) =
        change_all(&request, ConflictPolicy::Overwrite, items, BudgetPermit::default()).await?
    {
        let text = error.client_message();
        if error.failure.is_blocked() {
            return Err(match error.done {
                0 => error.failure.into(),
                _ => ApiError::Status(StatusCode::CONFLICT, ResultCode::CONFLICT, text),
            });
        }
        return Ok(match request.version {
            ApiVersion::V1 => rest(500, Some(&text), false),
            ApiVersion::V2 | ApiVersion::Admin | ApiVersion::Console => {
                let response = result(error.failure.status(), ResultCode::SERVER, text);
                // Add the failure's error code only if nothing was deleted. After a partial
                // deletion, a code such as `no_leader` would wrongly imply that the request had no
                // effect.
                if error.done == 0 { response.with_code_of(&error.failure) } else { response }
            }
        });
    }
    Ok(if request.version == ApiVersion::V1 { rest(200, None, true) } else { success(true) })
}

pub(super) fn catalog(request: &AdminRequest) -> Result<Response, ApiError> {
    let params = request.checked_params()?;
    let key = request.authorized_key(&params)?;
    let entry = config::entry(&request.app.node, &key);
    Ok(rest(200, None, entry.map(|entry| responses::metadata(&entry, true))))
}

/// A search filter and the requested page.
struct Search {
    filter: ConfigFilter,
    number: usize,
    size: usize,
    is_accurate: bool,
}

fn read_search(request: &AdminRequest) -> Result<Search, ApiError> {
    let params = request.params()?;
    // Unlike `searchDetail`, the v3 console's `list` route ignores the `search` parameter and the
    // content filter.
    let is_plain = request.parts.uri.path().ends_with("/v3/console/cs/config/list");
    let is_accurate = !is_plain && params.is("search", "accurate");
    let params = if is_accurate { request.checked_params()? } else { params };
    let filled =
        |name: &str| Ok::<_, ApiError>(request.non_blank(&params, name)?.unwrap_or_default());
    let is_legacy = !request.version.is_v3();
    if is_legacy {
        for name in ["dataId", "group", "pageNo", "pageSize"] {
            let value = params.first(name).map_err(malformed)?;
            value.ok_or_else(|| {
                crate::api::http::response::missing(name, request.parts.uri.path())
            })?;
        }
    }
    let text = |text: String| {
        if is_accurate { TextMatcher::exact(&text) } else { TextMatcher::like(&text) }
    };
    // v2 search uses the v1 parameter names.
    let (namespace, tags, content) = if is_legacy {
        ("tenant", "config_tags", "config_detail")
    } else {
        ("namespaceId", "configTags", "configDetail")
    };
    let pattern = request.sent_namespace(&params, namespace)?.unwrap_or_default();
    let namespace_scope = if is_legacy && !is_accurate && pattern.contains('*') {
        NamespaceScope::Matching(TextMatcher::like(&pattern))
    } else {
        NamespaceScope::One(request.namespace(&params, namespace)?)
    };
    let listed = |name| -> Result<Vec<String>, ApiError> {
        let text = params.list(name).map_err(malformed)?.unwrap_or_default();
        let parts = text.split(',').map(str::trim).filter(|part| !part.is_empty());
        Ok(parts.map(str::to_owned).collect())
    };
    let (number, size) = request.page(&params, 100, usize::MAX)?;
    Ok(Search {
        filter: ConfigFilter {
            scope: namespace_scope,
            data_id: text(filled("dataId")?),
            group: text(filled(if is_legacy { "group" } else { "groupName" })?),
            app: TextMatcher::exact(&filled("appName")?),
            content: TextMatcher::like(&if is_plain { String::new() } else { filled(content)? }),
            tags: listed(tags)?.into_iter().map(text).collect(),
            types: listed(if is_legacy { "types" } else { "type" })?,
        },
        number,
        size,
        is_accurate,
    })
}

pub(super) async fn search(request: AdminRequest) -> Result<Response, ApiError> {
    let Search { filter, number, size, is_accurate } = read_search(&request)?;
    let version = request.version;
    let caller = request.client.caller.clone();
    // The page size is unlimited, so the response is also built on the blocking thread.
    let listed = scan(&request.app, move |app, cancellation| {
        let found = search::search(
            &app.node,
            &caller,
            &filter,
            search::PageRequest { number, size },
            cancellation,
        );
        list(app, version, found, !is_accurate)
    });
    listed.await
}

fn list(
    app: &App,
    version: ApiVersion,
    found: Page<(GroupKey, ConfigEntry)>,
    with_key: bool,
) -> Result<Response, ApiError> {
    let page = PageBody::new(found, |(key, entry)| {
        LazyRow(move || {
            if version.is_v3() {
                responses::listed_v3(&key, &entry)
            } else {
                responses::listed_v1(&key, &entry, with_key)
            }
        })
    });
    // A v2 search responds in the v1 format.
    within_budget(app, if version.is_v3() { version } else { ApiVersion::V1 }, page)
}
