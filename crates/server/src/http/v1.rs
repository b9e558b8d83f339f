//! The v1 config API, `/nacos/v1/cs/configs`: request parsing and response rendering. The logic
//! shared with other API versions is in `operations`.

pub(crate) mod listen;
mod publish;

use std::borrow::Cow;
use std::cell::LazyCell;
use std::sync::LazyLock;
use std::time::Instant;

use hyper::StatusCode;
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue, LAST_MODIFIED};
use hyper::http::request::Parts;
use quorate_core::command::Writer;
use quorate_core::content::ContentType;
use quorate_core::key::GroupKey;
use quorate_core::kind::gray::Rule;
use quorate_core::store::Seen;
use quorate_core::time::Revision;

pub(crate) use self::publish::publish;
use super::body::{self, Whole};
use super::client::Client;
use super::options::{self, InvalidOption, NO_DRY_RUN, is_dry_run};
use super::response::{
    JSON, Refused, Response, TEXT, failed, forbid_caching, invalid, malformed, missing,
    never_guess, respond, stamp, value,
};
use super::{caller, check};
use crate::access::{Read, Write};
use crate::app::App;
use crate::client_log::{self, PersistLine, RequestLine};
use crate::clock;
use crate::failure::Failure;
use crate::operations::config::{self, Freshness};
use crate::text::date::rfc1123;
use crate::text::pairs::{Form, Pairs, encoded};

static CONFIG_TYPE: HeaderName = HeaderName::from_static("config-type");
static CONTENT_MD5: HeaderName = HeaderName::from_static("content-md5");
static ENCRYPTED_DATA_KEY: HeaderName = HeaderName::from_static("encrypted-data-key");
static IS_BETA: HeaderName = HeaderName::from_static("isbeta");
static TAG: HeaderName = HeaderName::from_static("tag");

/// Returns a required parameter, decoded.
fn required<'a>(
    pairs: &Pairs<'a>,
    name: &'static str,
    path: &str,
) -> Result<Cow<'a, str>, Refused> {
    optional(pairs, name)?.ok_or_else(|| missing(name, path))
}

fn optional<'a>(pairs: &Pairs<'a>, name: &str) -> Result<Option<Cow<'a, str>>, Refused> {
    pairs.first(name).map_err(malformed)
}

/// A config key, and the namespace as the client sent it.
struct NamedKey<'a> {
    key: GroupKey,
    tenant: Cow<'a, str>,
}

/// A parsed get request.
struct Get<'a> {
    named: NamedKey<'a>,
    freshness: Freshness,
    /// An explicitly requested tag. Such a request never falls back to the formal content.
    tag: Option<Cow<'a, str>>,
}

fn read_get<'a>(query: &'a str, path: &str) -> Result<Get<'a>, Refused> {
    let pairs = Pairs::parse(query, Form::None).map_err(malformed)?;
    check::parameters(&pairs)?;
    let data_id = required(&pairs, "dataId", path)?;
    let group = required(&pairs, "group", path)?;
    let tenant = match optional(&pairs, "namespaceId")? {
        Some(namespace) => namespace,
        None => optional(&pairs, "tenant")?.unwrap_or_default(),
    };
    let key = check::key(&tenant, &data_id, &group)?;
    let tag = check::tag(optional(&pairs, "tag")?)?;
    Ok(Get { named: NamedKey { key, tenant }, freshness: freshness(&pairs)?, tag })
}

/// Parses the consistency options of a get request.
pub(crate) fn freshness_of(head: &Parts) -> Result<Freshness, Refused> {
    let query = head.uri.query().unwrap_or_default();
    freshness(&Pairs::parse(query, Form::None).map_err(malformed)?)
}

fn freshness(pairs: &Pairs<'_>) -> Result<Freshness, Refused> {
    options::freshness(pairs).map_err(|why| match why {
        InvalidOption::Malformed(why) => malformed(why),
        InvalidOption::Value(text) => invalid(&text),
    })
}

/// Handles a get from local state. Returns `None` if the request has to wait ([`get_later`]).
pub(crate) fn get_now(app: &App, client: &Client, head: &Parts) -> Option<Response> {
    let start = client_log::is_on().then(Instant::now);
    let get = match read_get(head.uri.query().unwrap_or_default(), head.uri.path()) {
        Ok(get) => get,
        Err(refused) => return Some(*refused),
    };
    (get.freshness == Freshness::Local).then(|| answer_get(app, client, &head.headers, get, start))
}

/// Handles a get after waiting until this node's state meets the consistency options.
pub(crate) async fn get_later(app: App, client: Client, head: Parts) -> Response {
    let start = client_log::is_on().then(Instant::now);
    let get = match read_get(head.uri.query().unwrap_or_default(), head.uri.path()) {
        Ok(get) => get,
        Err(refused) => return *refused,
    };
    match config::await_freshness(&app.node, get.freshness, app.deadline()).await {
        Ok(()) => answer_get(&app, &client, &head.headers, get, start),
        Err(failure) => not_done(&app, &failure),
    }
}

/// Renders a failure, with this node's current revision.
fn not_done(app: &App, failure: &Failure) -> Response {
    let mut response = failed(failure);
    stamp(response.headers_mut(), app.node.store().revision());
    response
}

/// Returns `true`, with the revision of the write.
fn done(revision: Revision) -> Response {
    let mut response = respond(StatusCode::OK, &JSON, "true");
    stamp(response.headers_mut(), revision);
    response
}

fn answer_get(
    app: &App,
    client: &Client,
    headers: &HeaderMap,
    get: Get<'_>,
    start: Option<Instant>,
) -> Response {
    let Get { named: NamedKey { key, tenant }, freshness: _, tag } = get;
    let key = &match client.caller.may::<Read, _>(key) {
        Ok(key) => key,
        Err(denied) => return *Refused::from(denied),
    };
    let tenant = &tenant;
    // Most configs have no gray release, so compute the labels lazily.
    let labels = LazyCell::new(|| caller::labels(headers, client.peer, tag.as_deref()));
    let (seen, revision) = config::get(&app.node, key, || &labels, tag.is_some());
    app.fetched.note(key, || labels.ip(), revision);
    if let Some(start) = start {
        let (ip, app) = (labels.ip(), caller::app(headers));
        let line = RequestLine { took: start.elapsed(), ip, key, tenant, app };
        line.get(seen.as_ref().map(Seen::md5));
    }
    seen.map_or_else(|| absent(revision), |seen| found(&seen, revision))
}

fn absent(revision: Revision) -> Response {
    let mut response = respond(StatusCode::NOT_FOUND, &JSON, "config data not exist\n");
    stamp(response.headers_mut(), revision);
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
    never_guess(&mut headers);
    stamp(&mut headers, Revision::default());
    headers
});

/// Builds the response for a config that was read at `revision`.
pub(crate) fn found(seen: &Seen, revision: Revision) -> Response {
    let mut response = Response::new(seen.content().into());
    let headers = response.headers_mut();
    headers.clone_from(&FOUND);
    headers.insert(&CONFIG_TYPE, type_value(seen.content_type()));
    headers.insert(&CONTENT_MD5, value(seen.md5().digits().to_vec()));
    headers.insert(LAST_MODIFIED, value(rfc1123(seen.modified().0).to_vec()));
    let data_key = seen.encrypted_data_key();
    if !data_key.is_empty() {
        headers.insert(&ENCRYPTED_DATA_KEY, value(data_key));
    }
    stamp(headers, revision);
    match seen.rule() {
        None => {}
        Some(Rule::Beta(_)) => drop(headers.insert(&IS_BETA, HeaderValue::from_static("true"))),
        Some(Rule::Tag(tag)) => drop(headers.insert(&TAG, value(encoded(tag)))),
    }
    response
}

const fn type_value(content_type: ContentType) -> HeaderValue {
    HeaderValue::from_static(content_type.as_str())
}

/// Handles a remove. Responds with `true` even if the config did not exist.
pub(crate) async fn remove(app: App, client: Client, head: Parts, whole: Whole) -> Response {
    let start = Instant::now();
    let path = head.uri.path();
    let form = body::form(&head.headers, &whole.bytes);
    let query = head.uri.query().unwrap_or_default();
    let (named, release, writer) = match read_remove(query, form, path, &head.headers, &client) {
        Ok(read) => read,
        Err(refused) => return *refused,
    };
    let NamedKey { key, tenant } = named;
    let key = match client.caller.may::<Write, _>(key) {
        Ok(key) => key,
        Err(denied) => return *Refused::from(denied),
    };
    let ip = writer.ip.clone();
    let outcome = match release {
        None => config::remove(&app.node, key.clone(), writer, app.deadline()).await,
        Some(tag) => {
            let names = config::releases_of(tag);
            config::end_release(&app.node, key.clone(), names, writer, app.deadline()).await
        }
    };
    let requester = caller::app(&head.headers);
    if client_log::is_on() {
        let line = RequestLine {
            took: start.elapsed(),
            ip: &ip,
            key: &key,
            tenant: &tenant,
            app: requester,
        };
        line.remove(outcome.is_ok());
    }
    match outcome {
        Err(failure) => not_done(&app, &failure),
        Ok(reply) => {
            if client_log::is_tracing() {
                let (self_ip, at_ms) = (app.self_ip.as_ref(), clock::unix_ms());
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
) -> Result<(NamedKey<'a>, Option<String>, Writer), Refused> {
    let pairs = Pairs::parse(query, form).map_err(malformed)?;
    check::parameters(&pairs)?;
    if is_dry_run(&pairs).map_err(malformed)? {
        return Err(invalid(NO_DRY_RUN));
    }
    let data_id = required(&pairs, "dataId", path)?;
    let group = required(&pairs, "group", path)?;
    let tenant = optional(&pairs, "tenant")?.unwrap_or_default();
    let key = check::key(&tenant, &data_id, &group)?;
    // Either the tag of a gray release (`blue`) or its full name (`tag_blue`).
    let release = check::release(optional(&pairs, "tag")?)?.map(Cow::into_owned);
    let writer = writer(&pairs, headers, client)?;
    Ok((NamedKey { key, tenant }, release, writer))
}

/// Returns the author: the authenticated user, else the `src_user` parameter, else `username`.
fn writer(pairs: &Pairs<'_>, headers: &HeaderMap, client: &Client) -> Result<Writer, Refused> {
    let said = match optional(pairs, "src_user")? {
        Some(user) => Some(user),
        None => optional(pairs, "username")?.filter(|_| client.is_username_author()),
    };
    let user = client.caller.writes_as(said.map(Cow::into_owned));
    Ok(Writer { user, ip: caller::author_address(client, headers) })
}

#[cfg(test)]
mod tests;
