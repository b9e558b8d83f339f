//! Renders the responses to a poll.

use bytes::Bytes;
use hyper::StatusCode;
use hyper::header::HeaderName;
use quorate_core::key::GroupKey;
use quorate_core::long_poll::PolledKey;
use quorate_core::watch::Notification;

use super::form::NAMED;
use crate::api::http::nacos::config::listening_configs::write_changed;
use crate::api::http::response::{JSON, Response, forbid_caching, respond, set_revision, value};
use crate::api::state::App;

static PROBE: HeaderName = HeaderName::from_static("probe-modify-response");
static PROBE_NEW: HeaderName = HeaderName::from_static("probe-modify-response-new");

/// A short poll returns no changed keys if its `Client-Version` header is at least this version.
/// 204 stands for 2.0.4.
const NO_KEYS_SINCE_VERSION: u64 = 204;

fn write_key(key: &GroupKey, tag: u8, into: &mut String) {
    let tenant = (tag == NAMED).then(|| key.namespace());
    write_changed(key.data_id(), key.group(), tenant, into);
}

/// Responds to a waiting poll with the one key that changed. `tag`
/// determines whether the response includes the namespace. The body is rendered once per tag and
/// shared by all polls that wait for the key.
pub(super) fn changed_key_response(app: &App, change: &Notification, tag: u8) -> Response {
    let body = change.rendered(usize::from(tag), |key| {
        let mut text = String::new();
        write_key(key, tag, &mut text);
        text.push('\n');
        Bytes::from(text)
    });
    poll_response(app, body)
}

/// Returns all changed keys.
pub(super) fn changed_keys(app: &App, changed: &[PolledKey], invalid_keys: String) -> Response {
    let mut text = invalid_keys;
    for PolledKey { key, md5: _, tag } in changed {
        write_key(key, *tag, &mut text);
    }
    text.push('\n');
    poll_response(app, text)
}

fn poll_response(app: &App, body: impl Into<Bytes>) -> Response {
    let mut response = unchanged(app);
    *response.body_mut() = body.into().into();
    forbid_caching(response.headers_mut());
    response
}

/// Returns the response for "no change", which has no body and no cache headers.
pub(super) fn unchanged(app: &App) -> Response {
    let mut response = respond(StatusCode::OK, &JSON, Bytes::new());
    set_revision(response.headers_mut(), app.node.store().revision());
    response
}

/// Responds to a short poll. Clients before 2.0.4 get the changed keys in response headers, and
/// newer clients get no keys.
pub(super) fn short(
    app: &App,
    changed: &[PolledKey],
    invalid_keys: String,
    version: u64,
) -> Response {
    let mut response = poll_response(app, Bytes::new());
    if version < NO_KEYS_SINCE_VERSION {
        let mut old = String::new();
        let mut new = invalid_keys;
        for PolledKey { key, md5: _, tag } in changed {
            old.extend([key.data_id(), ":", key.group(), ";"]);
            write_key(key, *tag, &mut new);
        }
        response.headers_mut().insert(&PROBE, value(old));
        response.headers_mut().insert(&PROBE_NEW, value(new));
    }
    response
}
