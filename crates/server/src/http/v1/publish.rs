//! The v1 publish handler. It parses the query and form, and responds with `true`, `false` or an
//! error message.

use std::borrow::Cow;
use std::time::Instant;

use bytes::Bytes;
use hyper::StatusCode;
use hyper::header::HeaderMap;
use hyper::http::request::Parts;
use quorate_core::key::GroupKey;

use super::super::body::{self, Whole};
use super::super::client::Client;
use super::super::options::{self, InvalidOption, Options};
use super::super::response::{JSON, Refused, Response, invalid, json, malformed, stamp};
use super::super::{caller, check};
use super::{done, not_done, optional, required, writer};
use crate::app::App;
use crate::client_log::{self, PersistLine, RequestLine};
use crate::clock;
use crate::operations::config::{self, PublishRequest};
use crate::operations::dry_run;
use crate::text::pairs::{Form, Pairs};

/// A parsed publish request, and the namespace as the client sent it.
pub(super) struct PublishForm {
    pub(super) request: PublishRequest,
    pub(super) tenant: String,
    pub(super) options: Options,
}

/// Publishes one configuration.
pub(crate) async fn publish(app: App, client: Client, head: Parts, whole: Whole) -> Response {
    let start = Instant::now();
    let requester = caller::app(&head.headers).map(str::to_owned);
    // The body is dropped after parsing, but its reservation is held until the publish completes.
    let large = whole.bytes.len() > body::LARGE_BYTES;
    let decoded = body::off_thread(large, move || {
        let form = body::form(&head.headers, &whole.bytes);
        let query = head.uri.query().unwrap_or_default();
        let read = read(query, form, head.uri.path(), &head.headers, &client)?;
        Ok((read, whole.into_share()))
    });
    let (PublishForm { request, tenant, options }, share) = match decoded.await {
        Ok(decoded) => decoded,
        Err(refused) => return *refused,
    };
    if options.is_dry_run {
        let forecast = dry_run::forecast(&app.node, request, app.deadline()).await;
        let mut response = json(StatusCode::OK, &JSON, &forecast);
        stamp(response.headers_mut(), app.node.store().revision());
        return response;
    }
    let (key, md5, ip) = (GroupKey::clone(&request.key), request.md5, request.writer.ip.clone());
    let (wait, deadline) = (options.wait, app.deadline());
    let outcome = config::publish_and_wait(&app.node, request, wait, deadline).await;
    drop(share);
    let took = start.elapsed();
    app.metrics.published(took);
    let (key, tenant, requester) = (&key, tenant.as_str(), requester.as_deref());
    if client_log::is_on() {
        let line = RequestLine { took, ip: &ip, key, tenant, app: requester };
        line.publish(outcome.is_ok(), md5);
    }
    match outcome {
        Err(failure) => not_done(&app, &failure),
        Ok((reply, reached)) => {
            if client_log::is_tracing() {
                let (self_ip, at_ms) = (app.self_ip.as_ref(), clock::unix_ms());
                PersistLine { self_ip, key, tenant, app: requester, at_ms }.published(md5);
            }
            let mut response = done(reply.revision);
            options::tell(response.headers_mut(), reached);
            response
        }
    }
}

pub(super) fn read(
    query: &str,
    form: Form<'_>,
    path: &str,
    headers: &HeaderMap,
    client: &Client,
) -> Result<PublishForm, Refused> {
    let pairs = Pairs::parse(query, form).map_err(malformed)?;
    check::parameters(&pairs)?;
    let data_id = required(&pairs, "dataId", path)?;
    let group = required(&pairs, "group", path)?;
    let tenant = optional(&pairs, "tenant")?.unwrap_or_default();
    let content = required(&pairs, "content", path)?;
    let key = check::key(&tenant, &data_id, &group)?;
    check::content(&content)?;
    let tag = check::tag(optional(&pairs, "tag")?)?;
    let (rule, expected) = options::conditions(headers, tag.as_deref());
    let (content_type, describe) = options::describe(&pairs, "config_tags").map_err(malformed)?;
    let content = own(content);
    let key = client.caller.may(key)?;
    let request = PublishRequest {
        content_type,
        describe,
        expected,
        rule,
        ..PublishRequest::new(key, content, writer(&pairs, headers, client)?)
    };
    let options = Options::read(&pairs).map_err(|why| match why {
        InvalidOption::Malformed(why) => malformed(why),
        InvalidOption::Value(why) => invalid(&why),
    })?;
    Ok(PublishForm { request, tenant: tenant.into_owned(), options })
}

/// Copies the content into an allocation of its exact size. A slice of the body would pin the
/// receive buffer for as long as the log and the store keep the content.
fn own(content: Cow<'_, str>) -> Bytes {
    Bytes::from(content.into_owned().into_bytes().into_boxed_slice())
}
