//! The v1 publish handler. It parses the query and form, and responds with `true`, `false` or an
//! error message.

use std::borrow::Cow;
use std::time::{Duration, Instant};

use bytes::Bytes;
use hyper::StatusCode;
use hyper::header::HeaderMap;
use hyper::http::request::Parts;
use quorate_core::content::Md5;
use quorate_core::key::GroupKey;

use super::super::publish_options::{self, InvalidOption, PublishOptions};
use super::{done, failure_response, optional, required, write_source};
use crate::api::http::nacos::param_check;
use crate::api::http::request::body::{self, BufferedBody};
use crate::api::http::request::client_address;
use crate::api::http::request::sender::Client;
use crate::api::http::response::{
    EarlyResponse, JSON, Response, invalid, json, malformed, set_revision,
};
use crate::api::params::beta_ips;
use crate::api::state::App;
use crate::codec::form::{Form, FormParams};
use crate::domain::config::masking::write_check::authorize_comparison;
use crate::domain::config::{self, PublishRequest, dry_run};
use crate::platform::clock;
use crate::telemetry::client_log::{self, PersistLine, RequestLine};

/// A parsed publish request, and the namespace as the client sent it.
pub(super) struct PublishForm {
    pub(super) request: PublishRequest,
    pub(super) tenant: String,
    pub(super) options: PublishOptions,
}

/// Publishes one configuration.
pub(crate) async fn publish(
    app: App,
    client: Client,
    parts: Parts,
    buffered: BufferedBody,
) -> Response {
    let start = Instant::now();
    let requester = client_address::app(&parts.headers).map(str::to_owned);
    let writer = client_address::config_writer(&client, &parts.headers);
    // The body is dropped after parsing, but its reservation is held until the publish completes.
    let is_large = buffered.bytes.len() > body::LARGE_BYTES;
    let parsed = body::off_thread(is_large, move || {
        let form = body::form(&parts.headers, &buffered.bytes);
        let query = parts.uri.query().unwrap_or_default();
        let form = read(query, form, parts.uri.path(), &parts.headers, &client)?;
        Ok((form, client.caller, buffered.into_permit()))
    });
    let (form, caller, reservation) = match parsed.await {
        Ok(parsed) => parsed,
        Err(rejection) => return *rejection,
    };
    let PublishForm { request, tenant, options } = form;

    // Both tell the caller whether a guess equals the stored content.
    let compares_content = options.is_dry_run || request.expected.is_some();
    if compares_content && let Err(denied) = authorize_comparison(&app.node, &caller, &request.key)
    {
        return *EarlyResponse::from(denied);
    }
    if options.is_dry_run {
        let report = dry_run::predict(&app.node, &caller, request, app.deadline()).await;
        let mut response = json(StatusCode::OK, &JSON, &report);
        set_revision(response.headers_mut(), app.node.store().revision());
        return response;
    }

    let log = PublishLog::new(&request, tenant, requester);
    let outcome = config::publish_and_wait(&app.node, request, options.wait, app.deadline()).await;
    drop(reservation);
    let elapsed = start.elapsed();
    app.metrics.record_publish(elapsed);
    log.request(elapsed, outcome.is_ok());
    match outcome {
        Ok((reply, delivery)) => {
            log.persisted(&app);
            let mut response = done(reply.revision);
            publish_options::add_delivery_headers(response.headers_mut(), delivery.as_ref());
            response
        }
        Err(failure) => {
            app.record_failed_write(writer, &log.key, &failure);
            failure_response(&app, &failure)
        }
    }
}

/// What the client log needs of a publish, whose request the operation consumes.
struct PublishLog {
    key: GroupKey,
    md5: Md5,
    ip: String,
    tenant: String,
    requester: Option<String>,
}

impl PublishLog {
    fn new(request: &PublishRequest, tenant: String, requester: Option<String>) -> Self {
        let key = GroupKey::clone(&request.key);
        Self { key, md5: request.md5, ip: request.write_source.ip.clone(), tenant, requester }
    }

    fn request(&self, elapsed: Duration, is_published: bool) {
        if client_log::is_enabled() {
            let Self { key, md5, ip, tenant, requester } = self;
            let line = RequestLine { elapsed, ip, key, tenant, app: requester.as_deref() };
            line.publish(is_published, *md5);
        }
    }

    fn persisted(&self, app: &App) {
        if client_log::is_tracing() {
            let line = PersistLine {
                self_ip: app.self_ip.as_ref(),
                key: &self.key,
                tenant: &self.tenant,
                app: self.requester.as_deref(),
                at_ms: clock::unix_ms(),
            };
            line.published(self.md5);
        }
    }
}

/// Parses and authorizes a publish. The checks run in Nacos's order, because the first failure
/// determines the response.
pub(super) fn read(
    query: &str,
    form: Form<'_>,
    path: &str,
    headers: &HeaderMap,
    client: &Client,
) -> Result<PublishForm, EarlyResponse> {
    let params = FormParams::parse(query, form).map_err(malformed)?;
    param_check::parameters(&params)?;
    let data_id = required(&params, "dataId", path)?;
    let group = required(&params, "group", path)?;
    let tenant = params.namespace("tenant").map_err(malformed)?.unwrap_or_default();
    let content = required(&params, "content", path)?;
    let key = param_check::key(&tenant, &data_id, &group)?;
    param_check::content(&content)?;
    let tag = param_check::tag(optional(&params, "tag")?)?;
    let (rule, expected) =
        publish_options::conditions(headers, &params, tag.as_deref()).map_err(malformed)?;
    beta_ips(rule.as_ref()).map_err(|reason| invalid(&reason.to_string()))?;
    let (content_type, metadata) =
        publish_options::read_metadata(&params, "config_tags").map_err(malformed)?;
    let content = into_exact_bytes(content);
    let key = publish_options::publisher(&client.caller, headers, &params).authorize(key)?;
    let request = PublishRequest {
        content_type,
        metadata,
        expected,
        rule,
        ..PublishRequest::new(key, content, write_source(&params, headers, client)?)
    };
    let options = PublishOptions::read(&params).map_err(|reason| match reason {
        InvalidOption::Malformed(reason) => malformed(reason),
        InvalidOption::Value(reason) => invalid(&reason),
    })?;
    Ok(PublishForm { request, tenant: tenant.into_owned(), options })
}

/// Copies the content into an allocation of its exact size. A slice of the body would pin the
/// receive buffer for as long as the log and the store keep the content.
fn into_exact_bytes(content: Cow<'_, str>) -> Bytes {
    Bytes::from(content.into_owned().into_bytes().into_boxed_slice())
}
