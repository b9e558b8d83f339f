//! The v1 config API, `/nacos/v1/cs/configs`: request parsing and response rendering. The logic
//! shared with other API versions is in `domain::config`.

pub(crate) mod listen;
mod publish;

use std::borrow::Cow;
use std::cell::LazyCell;
use std::sync::LazyLock;
use std::time::Instant;

use hyper::StatusCode;
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue, LAST_MODIFIED};
use hyper::http::request::Parts;
use quorate_core::command::WriteSource;
use quorate_core::content::ContentType;
use quorate_core::key::GroupKey;
use quorate_core::model::gray::GrayRule;
use quorate_core::store::ResolvedConfig;
use quorate_core::time::Revision;

use super::publish_options::{self, InvalidOption, NO_DRY_RUN, is_dry_run};
use crate::api::http::nacos::param_check;
use crate::api::http::request::body::{self, BufferedBody};
use crate::api::http::request::sender::Client;
use crate::api::http::request::{client_address, read_source};
use crate::api::http::response::{
    EarlyResponse, JSON, REVISION, Response, TEXT, disable_sniffing, failed, forbid_caching,
    invalid, malformed, missing, respond, set_revision, value,
};
use crate::api::state::App;
use crate::auth::{Read, Write};
use crate::codec::date::rfc1123;
use crate::codec::form::{Form, FormParams, encoded};
use crate::domain::config::{self, Consistency};
use crate::domain::operation::error::OperationError;
use crate::platform::clock;
use crate::telemetry::client_log::{self, PersistLine, RequestLine};

pub(crate) use self::publish::publish;

static CONFIG_TYPE: HeaderName = HeaderName::from_static("config-type");
static CONTENT_MD5: HeaderName = HeaderName::from_static("content-md5");
static ENCRYPTED_DATA_KEY: HeaderName = HeaderName::from_static("encrypted-data-key");
static IS_BETA: HeaderName = HeaderName::from_static("isbeta");
static TAG: HeaderName = HeaderName::from_static("tag");

/// Returns a required parameter, decoded.
fn required<'a>(
    params: &FormParams<'a>,
    name: &'static str,
    path: &str,
) -> Result<Cow<'a, str>, EarlyResponse> {
    optional(params, name)?.ok_or_else(|| missing(name, path))
}

fn optional<'a>(
    params: &FormParams<'a>,
    name: &str,
) -> Result<Option<Cow<'a, str>>, EarlyResponse> {
    params.first(name).map_err(malformed)
}

/// A config key, and the namespace as the client sent it.
struct NamedKey<'a> {
    key: GroupKey,
    tenant: Cow<'a, str>,
}

/// A parsed get request.
struct Get<'a> {
    named: NamedKey<'a>,
    freshness: Consistency,
    /// The `tag` parameter, which selects a gray release. With it, the request never falls back to
    /// the formal (non-gray) content.
    tag: Option<Cow<'a, str>>,
}

fn read_get<'a>(query: &'a str, path: &str) -> Result<Get<'a>, EarlyResponse> {
    let params = FormParams::parse(query, Form::None).map_err(malformed)?;
    param_check::parameters(&params)?;
    let data_id = required(&params, "dataId", path)?;
    let group = required(&params, "group", path)?;
    let tenant = params.namespace("namespaceId").map_err(malformed)?.unwrap_or_default();
    let key = param_check::key(&tenant, &data_id, &group)?;
    let tag = param_check::tag(optional(&params, "tag")?)?;
    Ok(Get { named: NamedKey { key, tenant }, freshness: freshness(&params)?, tag })
}

/// Parses the consistency options of a get request.
pub(crate) fn parse_freshness(parts: &Parts) -> Result<Consistency, EarlyResponse> {
    let query = parts.uri.query().unwrap_or_default();
    freshness(&FormParams::parse(query, Form::None).map_err(malformed)?)
}

fn freshness(params: &FormParams<'_>) -> Result<Consistency, EarlyResponse> {
    publish_options::freshness(params).map_err(|reason| match reason {
        InvalidOption::Malformed(reason) => malformed(reason),
        InvalidOption::Value(text) => invalid(&text),
    })
}

/// Handles a get from local state. Returns `None` if the request has to wait ([`get_later`]).
pub(crate) fn get_now(app: &App, client: &Client, parts: &Parts) -> Option<Response> {
    let start = client_log::is_enabled().then(Instant::now);
    let get = match read_get(parts.uri.query().unwrap_or_default(), parts.uri.path()) {
        Ok(get) => get,
        Err(rejection) => return Some(*rejection),
    };
    (get.freshness == Consistency::Local)
        .then(|| respond_to_get(app, client, &parts.headers, get, start))
}

/// Handles a get after waiting until this node's state meets the consistency options.
pub(crate) async fn get_later(app: App, client: Client, parts: Parts) -> Response {
    let start = client_log::is_enabled().then(Instant::now);
    let get = match read_get(parts.uri.query().unwrap_or_default(), parts.uri.path()) {
        Ok(get) => get,
        Err(rejection) => return *rejection,
    };
    match config::await_consistency(&app.node, get.freshness, app.deadline()).await {
        Ok(()) => respond_to_get(&app, &client, &parts.headers, get, start),
        Err(failure) => failure_response(&app, &failure),
    }
}

/// Renders a failure, with this node's current revision.
fn failure_response(app: &App, failure: &OperationError) -> Response {
    let mut response = failed(failure);
    set_revision(response.headers_mut(), app.node.store().revision());
    response
}

/// Builds the response to a successful write: the body `true`, and the write's revision in a
/// header.
fn done(revision: Revision) -> Response {
    let mut response = respond(StatusCode::OK, &JSON, "true");
    set_revision(response.headers_mut(), revision);
    response
}

fn respond_to_get(
    app: &App,
    client: &Client,
    headers: &HeaderMap,
    get: Get<'_>,
    start: Option<Instant>,
) -> Response {
    let Get { named: NamedKey { key, tenant }, freshness: _, tag } = get;
    let key = &match client.caller.authorize::<Read, _>(key) {
        Ok(key) => key,
        Err(denied) => return *EarlyResponse::from(denied),
    };
    let tenant = &tenant;
    // Most configs have no gray release, so compute the labels lazily.
    let labels = LazyCell::new(|| client_address::labels(headers, client.peer, tag.as_deref()));
    let reader = app.config_reader(read_source::identify(client, headers, None));
    let (resolved, revision) = reader.read(key, || &labels, tag.is_some());
    if let Some(start) = start {
        let ip = labels.ip();
        let app = client_address::app(headers);
        let line = RequestLine { elapsed: start.elapsed(), ip, key, tenant, app };
        line.get(resolved.as_ref().map(ResolvedConfig::md5));
    }
    resolved.map_or_else(|| not_found(revision), |resolved| found(&resolved, revision))
}

fn not_found(revision: Revision) -> Response {
    let mut response = respond(StatusCode::NOT_FOUND, &JSON, "config data not exist\n");
    set_revision(response.headers_mut(), revision);
    response
}

/// The header template of a successful get, in Nacos's order. Cloning it is faster than building a
/// new map.
static FOUND: LazyLock<HeaderMap> = LazyLock::new(|| {
    let unknown = || HeaderValue::from_static("");
    let mut headers = HeaderMap::with_capacity(12);
    headers.insert(&CONFIG_TYPE, unknown());
    headers.insert(&CONTENT_MD5, unknown());
    forbid_caching(&mut headers);
    headers.insert(LAST_MODIFIED, unknown());
    headers.insert(&ENCRYPTED_DATA_KEY, unknown());
    headers.insert(CONTENT_TYPE, TEXT.clone());
    disable_sniffing(&mut headers);
    headers.insert(&REVISION, unknown());
    headers
});

/// Builds the response for a config that was read at `revision`.
pub(crate) fn found(resolved: &ResolvedConfig, revision: Revision) -> Response {
    let mut response = Response::new(resolved.content().into());
    let headers = response.headers_mut();
    headers.clone_from(&FOUND);
    headers.insert(&CONFIG_TYPE, type_value(resolved.content_type()));
    headers.insert(&CONTENT_MD5, value(resolved.md5().to_hex().to_vec()));
    headers.insert(LAST_MODIFIED, value(rfc1123(resolved.modified().0).to_vec()));
    let data_key = resolved.encrypted_data_key();
    if !data_key.is_empty() {
        headers.insert(&ENCRYPTED_DATA_KEY, value(data_key));
    }
    set_revision(headers, revision);
    match resolved.rule() {
        None | Some(GrayRule::Labels(_) | GrayRule::Rollout(_)) => {}
        Some(GrayRule::Beta(_)) => drop(headers.insert(&IS_BETA, HeaderValue::from_static("true"))),
        Some(GrayRule::Tag(tag)) => drop(headers.insert(&TAG, value(encoded(tag)))),
    }
    response
}

const fn type_value(content_type: ContentType) -> HeaderValue {
    HeaderValue::from_static(content_type.as_str())
}

/// Handles a remove. Responds with `true` even if the config did not exist.
pub(crate) async fn remove(
    app: App,
    client: Client,
    parts: Parts,
    buffered: BufferedBody,
) -> Response {
    let start = Instant::now();
    let path = parts.uri.path();
    let form = body::form(&parts.headers, &buffered.bytes);
    let query = parts.uri.query().unwrap_or_default();
    let (named, gray_name, write_source) =
        match read_remove(query, form, path, &parts.headers, &client) {
            Ok(read) => read,
            Err(rejection) => return *rejection,
        };
    let NamedKey { key, tenant } = named;
    let key = match client.caller.authorize::<Write, _>(key) {
        Ok(key) => key,
        Err(denied) => return *EarlyResponse::from(denied),
    };
    let ip = write_source.ip.clone();
    let outcome = match gray_name {
        None => config::remove(&app.node, key.clone(), write_source, app.deadline()).await,
        Some(tag) => {
            let names = config::gray_names_for(tag);
            config::stop_gray(&app.node, key.clone(), names, write_source, app.deadline()).await
        }
    };
    let requester = client_address::app(&parts.headers);
    if client_log::is_enabled() {
        let line = RequestLine {
            elapsed: start.elapsed(),
            ip: &ip,
            key: &key,
            tenant: &tenant,
            app: requester,
        };
        line.remove(outcome.is_ok());
    }
    match outcome {
        Err(failure) => {
            app.record_failed_write(
                client_address::config_writer(&client, &parts.headers),
                &key,
                &failure,
            );
            failure_response(&app, &failure)
        }
        Ok(reply) => {
            if client_log::is_tracing() {
                let self_ip = app.self_ip.as_ref();
                let at_ms = clock::unix_ms();
                PersistLine { self_ip, key: &key, tenant: &tenant, app: requester, at_ms }
                    .removed(&ip);
            }
            done(reply.revision)
        }
    }
}

fn read_remove<'a>(
    query: &'a str,
    form: Form<'a>,
    path: &str,
    headers: &HeaderMap,
    client: &Client,
) -> Result<(NamedKey<'a>, Option<String>, WriteSource), EarlyResponse> {
    let params = FormParams::parse(query, form).map_err(malformed)?;
    param_check::parameters(&params)?;
    if is_dry_run(&params).map_err(malformed)? {
        return Err(invalid(NO_DRY_RUN));
    }
    let data_id = required(&params, "dataId", path)?;
    let group = required(&params, "group", path)?;
    let tenant = params.namespace("tenant").map_err(malformed)?.unwrap_or_default();
    let key = param_check::key(&tenant, &data_id, &group)?;
    // The `tag` parameter is either the tag of a gray release (`blue`) or its full name
    // (`tag_blue`).
    let gray_name = param_check::gray_name(optional(&params, "tag")?)?.map(Cow::into_owned);
    let write_source = write_source(&params, headers, client)?;
    Ok((NamedKey { key, tenant }, gray_name, write_source))
}

/// Returns the author: the authenticated user, else the `src_user` parameter, else `username`.
fn write_source(
    params: &FormParams<'_>,
    headers: &HeaderMap,
    client: &Client,
) -> Result<WriteSource, EarlyResponse> {
    let reported = match optional(params, "src_user")? {
        Some(user) => Some(user),
        None => optional(params, "username")?.filter(|_| client.is_username_author()),
    };
    let user = client.caller.author_name(reported.map(Cow::into_owned));
    let note = config::read_note(optional(params, "note")?.as_deref());
    Ok(WriteSource { user, ip: client_address::author_address(client, headers), note })
}

#[cfg(test)]
mod tests;
