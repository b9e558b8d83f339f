//! Handles long and short polls for config changes: `POST /nacos/v1/cs/configs/listener`.
//!
//! A waiting poll keeps nothing of its request, because header values are slices of the
//! connection's 8 KiB read buffer and would keep it allocated. The parsing state is boxed
//! separately, so that the waiting future stays small.

mod stale;

use std::collections::HashMap;
use std::hash::{BuildHasher, Hasher, RandomState};
use std::time::Duration;

use bytes::Bytes;
use hyper::body::Body;
use hyper::header::{HeaderMap, HeaderName};
use hyper::http::request::Parts;
use hyper::{Request, StatusCode};
use quorate_core::key::GroupKey;
use quorate_core::long_poll::{PollRejected, PollResult, PolledKey};
use quorate_core::model::gray::ClientLabels;
use quorate_core::watch::{ClientMd5, Notification};
use tokio::time::{Instant, sleep};

use super::super::listening_configs::{self, ListenLine, write_changed};
use crate::api::client_connections;
use crate::api::http::nacos::param_check;
use crate::api::http::request::sender::Client;
use crate::api::http::request::{body, client_address};
use crate::api::http::response::{
    EarlyResponse, JSON, Response, connection_rejected, error_page, forbid_caching, invalid,
    malformed, respond, set_revision, unavailable, value,
};
use crate::api::http_failover::STALE;
use crate::api::state::App;
use crate::auth::{Action, Allowed, Caller, Read, Resource};
use crate::codec::form::{Form, FormParams};
use crate::domain::config::long_poll::{self, CountedPoll, HoldError, RegisteredPoll};
use crate::telemetry::client_log::{self, PollLine};
use crate::telemetry::metrics::PollOutcome;

static TIMEOUT: HeaderName = HeaderName::from_static("long-pulling-timeout");
static NO_HANG_UP: HeaderName = HeaderName::from_static("long-pulling-timeout-no-hangup");
static CLIENT_VERSION: HeaderName = HeaderName::from_static("client-version");
static PROBE: HeaderName = HeaderName::from_static("probe-modify-response");
static PROBE_NEW: HeaderName = HeaderName::from_static("probe-modify-response-new");

/// The [`PolledKey::tag`] of a key that the client sent without a namespace. The response omits the
/// namespace too.
const UNNAMED: u8 = 0;
/// The [`PolledKey::tag`] of a key that the client sent with a namespace.
const NAMED: u8 = 1;

/// Maximum wait of a long poll, regardless of the client's timeout.
const MAX_HOLD: Duration = Duration::from_hours(1);

/// A short poll returns no changed keys if its `Client-Version` header is at least this version.
/// 204 stands for 2.0.4.
const NO_KEYS_SINCE_VERSION: u64 = 204;

/// A parsed poll request.
#[derive(Debug, PartialEq, Eq)]
struct PollForm {
    keys: Vec<PolledKey>,
    /// The encoded response lines for invalid keys that the client sent an MD5 for. No config can
    /// have such a key, so they always count as changed.
    invalid_keys: String,
    /// Number of distinct keys, including invalid ones.
    count: usize,
    /// Length of the decoded `Listening-Configs` parameter, in UTF-16 code units.
    length: usize,
    /// The unparsed `Long-Pulling-Timeout` header, or `None` for a short poll.
    timeout: Option<String>,
    no_hang_up: bool,
    /// The parsed `Client-Version` header, used for short polls.
    version: u64,
}

/// The next step after parsing a poll.
enum PollStep {
    Respond(Box<Response>),
    Hold(HeldPoll),
    Deny(HoldError),
}

/// Handles a long or short poll. Responds immediately if possible, and otherwise waits for a
/// change.
pub(crate) fn listen<B>(
    app: App,
    client: Client,
    request: Request<B>,
) -> impl Future<Output = Response> + Send
where
    B: Body<Data = Bytes, Error: Send> + Send + Unpin + 'static,
{
    let (parts, body) = request.into_parts();
    let reading = Box::pin(read(app.clone(), client, parts, body));
    async move {
        let next = reading.await;
        match next {
            PollStep::Respond(response) => *response,
            PollStep::Hold(existing) => existing.wait(&app).await,
            PollStep::Deny(reason) => Box::pin(deny(app, reason)).await,
        }
    }
}

async fn read<B>(app: App, client: Client, parts: Parts, body: B) -> PollStep
where
    B: Body<Data = Bytes> + Unpin,
{
    let start = Instant::now();
    let labels = client_address::labels(&parts.headers, client.peer, None);
    let labels = labels.with_app(client_address::app(&parts.headers).unwrap_or_default());
    let identity = client_address::identity(&parts.headers, client.peer, &client.caller);
    let ip = client_log::is_enabled().then(|| labels.ip().to_owned());
    let buffered = match body::read(&app, body, parts.uri.path()).await {
        Ok(buffered) => buffered,
        Err(rejection) => return PollStep::Respond(rejection),
    };
    let limit = app.limits.keys_per_poll;
    let large = buffered.bytes.len() > body::LARGE_BYTES;
    let poll_form = body::off_thread(large, move || {
        let form = body::form(&parts.headers, &buffered.bytes);
        let query = parts.uri.query().unwrap_or_default();
        parse(query, form, parts.uri.path(), &parts.headers, limit)
    });
    let poll_form = match poll_form.await {
        Ok(poll_form) => poll_form,
        Err(rejection) => return PollStep::Respond(rejection),
    };
    let keys = poll_form.keys.iter().filter(|it| client.caller.can(&it.key, Action::Read));
    app.client_activity.record_poll(identity, &client.caller, keys);
    let line = ip.map(|ip| {
        let number = |number| u32::try_from(number).unwrap_or(u32::MAX);
        let (keys, length) = (number(poll_form.count), number(poll_form.length));
        Box::new(PollLogLine { line: PollLine { ip: ip.into_boxed_str(), keys, length }, start })
    });
    let decide = |poll_form| decide(&app, &client.caller, poll_form, &labels, line);
    if app.node.staleness().is_some() && poll_form.timeout.is_some() {
        let response = Box::pin(stale::poll(&app, &client, poll_form, decide)).await;
        return PollStep::Respond(Box::new(response));
    }
    decide(poll_form)
}

fn parse(
    query: &str,
    form: Form<'_>,
    path: &str,
    headers: &HeaderMap,
    limit: usize,
) -> Result<PollForm, EarlyResponse> {
    let params = FormParams::parse(query, form).map_err(malformed)?;
    let parameter = params.first("Listening-Configs").map_err(malformed)?.unwrap_or_default();
    if parameter.trim().is_empty() {
        return Err(invalid_listening_configs());
    }
    let text =
        listening_configs::decode_again(&parameter).map_err(|_| invalid_listening_configs())?;
    check_lines(&text, path)?;
    let (keys, invalid_keys, count) = keys(&text, limit)?;
    Ok(PollForm {
        keys,
        invalid_keys,
        count,
        length: text.encode_utf16().count(),
        timeout: headers
            .get(&TIMEOUT)
            .map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned()),
        no_hang_up: client_address::header(headers, &NO_HANG_UP)
            .is_some_and(|value| value.eq_ignore_ascii_case("true")),
        version: version(client_address::header(headers, &CLIENT_VERSION).unwrap_or("2.0.0")),
    })
}

fn invalid_listening_configs() -> EarlyResponse {
    invalid("invalid probeModify")
}

/// Validates the names in each line of `Listening-Configs`. As in Nacos, it parses all lines before
/// validating any, and reports a syntax error as an error page.
fn check_lines(text: &str, path: &str) -> Result<(), EarlyResponse> {
    if listening_configs::checked_lines(text).any(|line| line.is_err()) {
        let status = StatusCode::INTERNAL_SERVER_ERROR;
        return Err(Box::new(error_page(status, "invalid probeModify", path)));
    }
    for line in listening_configs::checked_lines(text).flatten() {
        param_check::listen_line(line.data_id, line.group, line.tenant.unwrap_or_default())?;
    }
    Ok(())
}

/// Parses `Listening-Configs` into the valid keys, the response lines for invalid keys, and the
/// number of keys. Fails beyond `limit` keys. If a key is repeated, its last line wins.
fn keys(text: &str, limit: usize) -> Result<(Vec<PolledKey>, String, usize), EarlyResponse> {
    let mut keys: Vec<PolledKey> = Vec::new();
    let mut indexes: HashMap<GroupKey, usize> = HashMap::new();
    let (mut invalid_keys, mut invalid_count) = (String::new(), 0);
    for line in listening_configs::lines(text) {
        let line = line.map_err(|_| invalid_listening_configs())?;
        let md5 = ClientMd5::parse(line.md5);
        let tag = if line.tenant.trim().is_empty() { UNNAMED } else { NAMED };
        if let Some(key) = key(&line) {
            let polled = PolledKey { key, md5, tag };
            match indexes.get(&polled.key).and_then(|index| keys.get_mut(*index)) {
                Some(earlier) => *earlier = polled,
                None => {
                    indexes.insert(polled.key.clone(), keys.len());
                    keys.push(polled);
                }
            }
        } else {
            invalid_count += 1;
            if md5 != ClientMd5::Empty {
                let tenant = (tag == NAMED).then_some(line.tenant);
                write_changed(line.data_id, line.group, tenant, &mut invalid_keys);
            }
        }
        if keys.len() + invalid_count > limit {
            return Err(invalid_listening_configs());
        }
    }
    let count = keys.len() + invalid_count;
    Ok((keys, invalid_keys, count))
}

fn key(line: &ListenLine<'_>) -> Option<GroupKey> {
    GroupKey::parse(line.tenant, line.group, line.data_id).ok()
}

/// Converts a version to a number: `2.0.3` is 203. Non-numeric parts are ignored.
fn version(text: &str) -> u64 {
    let is_number = |part: &&str| part.bytes().all(|byte| byte.is_ascii_digit());
    let parts = text.split('.').filter(is_number).filter_map(|part| part.parse::<u64>().ok());
    parts.fold(0, |sum, part| sum.saturating_mul(10).saturating_add(part))
}

/// The data for a poll's line in the client log, kept until the poll ends.
struct PollLogLine {
    line: PollLine,
    start: Instant,
}

/// Compares the client's MD5s with the store, and either responds or registers the poll to wait.
fn decide(
    app: &App,
    caller: &Caller,
    poll_form: PollForm,
    labels: &ClientLabels,
    log_line: Option<Box<PollLogLine>>,
) -> PollStep {
    let PollForm { keys, invalid_keys, count: _, length: _, timeout, no_hang_up, version } =
        poll_form;
    let keys = match caller.authorize_readable(keys, |polled| polled.key.resource_path()) {
        Ok(keys) => keys,
        Err(denied) => return PollStep::Respond(denied.into()),
    };
    client_connections::set_tenant(caller, keys.first().map(|polled| polled.key.namespace()));
    if let Err(reason) = client_connections::identify(None) {
        app.metrics.connections_rejected.inc();
        return PollStep::Respond(Box::new(connection_rejected(&reason)));
    }
    keys.iter().for_each(|polled| app.usage.record_listener(&app.node, &polled.key));
    let Some(timeout) = timeout else {
        app.metrics.record_poll(PollOutcome::Short);
        let changed = long_poll::compare(&app.node, &keys, labels);
        let changed: Vec<_> = changed.iter().filter_map(|index| keys.get(*index)).collect();
        return PollStep::Respond(Box::new(short(app, &changed, invalid_keys, version)));
    };
    let switches = app.switches.values(app.node.store());
    if let Some(interval) = switches.fixed {
        let fixed = FixedPoll { keys, invalid_keys, labels: labels.clone() };
        return hold_fixed(app, caller, fixed, interval, log_line);
    }
    let instant = |changed: &[PolledKey], invalid_keys: String| {
        app.metrics.record_poll(PollOutcome::Instant);
        if let Some(log_line) = &log_line {
            // Invalid keys count as changed too. Count them by their encoded line terminators.
            let invalid_keys = invalid_keys.matches("%01").count();
            log_line.line.instant(log_line.start.elapsed(), changed.len() + invalid_keys);
        }
        PollStep::Respond(Box::new(changed_keys(app, changed, invalid_keys)))
    };
    if !invalid_keys.is_empty() || no_hang_up {
        let changed = long_poll::compare(&app.node, &keys, labels);
        let changed: Vec<_> =
            changed.iter().filter_map(|index| keys.get(*index)).cloned().collect();
        if !changed.is_empty() || !invalid_keys.is_empty() {
            return instant(&changed, invalid_keys);
        }
        if let Some(log_line) = &log_line {
            log_line.line.no_hang_up(log_line.start.elapsed());
        }
        app.metrics.record_poll(PollOutcome::NoHangup);
        return PollStep::Respond(Box::new(unchanged(app)));
    }
    match long_poll::register(&app.node, &app.limits.listeners, keys, labels) {
        RegisteredPoll::Changed(changed) => instant(&changed, invalid_keys),
        RegisteredPoll::Rejected(reason) => PollStep::Deny(reason),
        RegisteredPoll::Held(poll) => {
            // Parse the timeout as late as Nacos does: an invalid value is an error only if the
            // poll has to wait.
            let Ok(requested_ms) = timeout.parse::<i64>() else {
                return PollStep::Respond(invalid(&format!("For input string: \"{timeout}\"")));
            };
            let poll_form = Duration::from_millis(u64::try_from(requested_ms).unwrap_or_default());
            let hold = switches.min_hold.max(poll_form.saturating_sub(switches.lead)).min(MAX_HOLD);
            let (deadline, caller) = (Instant::now() + hold, caller.clone());
            PollStep::Hold(HeldPoll { poll, deadline, fixed: None, log_line, caller })
        }
    }
}

fn hold_fixed(
    app: &App,
    caller: &Caller,
    fixed: FixedPoll,
    interval: Duration,
    log_line: Option<Box<PollLogLine>>,
) -> PollStep {
    // Register the poll without keys. It must count against the limit of held polls, but no change
    // may end it before the fixed interval does.
    match long_poll::hold(&app.node, &app.limits.listeners) {
        Ok(poll) => {
            let fixed = Some(Box::new(fixed));
            let deadline = Instant::now() + interval.min(MAX_HOLD);
            let caller = caller.clone();
            PollStep::Hold(HeldPoll { poll, deadline, fixed, log_line, caller })
        }
        Err(reason) => PollStep::Deny(reason),
    }
}

/// The keys of a poll in fixed-interval mode. They are compared with the store only when the
/// interval ends.
struct FixedPoll {
    keys: Allowed<Read, Vec<PolledKey>>,
    invalid_keys: String,
    labels: ClientLabels,
}

/// A waiting long poll.
struct HeldPoll {
    poll: CountedPoll,
    deadline: Instant,
    fixed: Option<Box<FixedPoll>>,
    log_line: Option<Box<PollLogLine>>,
    caller: Caller,
}

impl HeldPoll {
    async fn wait(self, app: &App) -> Response {
        let Self { poll, deadline, fixed, log_line, caller } = self;
        match poll.wait(deadline).await {
            // The caller has lost read permission, so do not reveal the key. Its next poll is
            // denied.
            PollResult::Changed { change, .. }
                if !app.auth.can_still_read(&caller, &change.key) =>
            {
                app.metrics.record_poll(PollOutcome::InAdvance);
                unchanged(app)
            }
            PollResult::Changed { change, tag } => {
                app.metrics.record_poll(PollOutcome::InAdvance);
                if let Some(log_line) = log_line {
                    log_line.line.in_advance(change.at.elapsed(), &change.key, tag == NAMED);
                }
                changed_key_response(app, &change, tag)
            }
            PollResult::TimedOut => timed_out(app, &caller, fixed, log_line),
            PollResult::Closed => {
                app.metrics.record_poll(PollOutcome::Closed);
                app.node.staleness().map_or_else(|| unchanged(app), |_| unavailable(STALE))
            }
        }
    }
}

fn timed_out(
    app: &App,
    caller: &Caller,
    fixed: Option<Box<FixedPoll>>,
    log_line: Option<Box<PollLogLine>>,
) -> Response {
    let Some(fixed) = fixed else {
        app.metrics.record_poll(PollOutcome::Timeout);
        if let Some(log_line) = log_line {
            log_line.line.timeout(log_line.start.elapsed());
        }
        return unchanged(app);
    };
    app.metrics.record_poll(PollOutcome::Fixed);
    if let Some(log_line) = log_line {
        log_line.line.fixed(log_line.start.elapsed());
    }
    let FixedPoll { keys, invalid_keys, labels } = *fixed;
    let changed = long_poll::compare(&app.node, &keys, &labels);
    let changed = changed.iter().filter_map(|index| keys.get(*index));
    let changed: Vec<_> =
        changed.filter(|polled| app.auth.can_still_read(caller, &polled.key)).cloned().collect();
    if changed.is_empty() && invalid_keys.is_empty() {
        return unchanged(app);
    }
    changed_keys(app, &changed, invalid_keys)
}

fn write_key(key: &GroupKey, tag: u8, into: &mut String) {
    let tenant = (tag == NAMED).then(|| key.namespace());
    write_changed(key.data_id(), key.group(), tenant, into);
}

/// Responds to a waiting poll with the one key that changed. `tag` is [`NAMED`] or [`UNNAMED`], and
/// determines whether the response includes the namespace. The body is rendered once per tag and
/// shared by all polls that wait for the key.
fn changed_key_response(app: &App, change: &Notification, tag: u8) -> Response {
    let body = change.rendered(usize::from(tag), |key| {
        let mut text = String::new();
        write_key(key, tag, &mut text);
        text.push('\n');
        Bytes::from(text)
    });
    poll_response(app, body)
}

/// Returns all changed keys.
fn changed_keys(app: &App, changed: &[PolledKey], invalid_keys: String) -> Response {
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
fn unchanged(app: &App) -> Response {
    let mut response = respond(StatusCode::OK, &JSON, Bytes::new());
    set_revision(response.headers_mut(), app.node.store().revision());
    response
}

/// Responds to a short poll. Clients before 2.0.4 get the changed keys in response headers, and
/// newer clients get no keys.
fn short(app: &App, changed: &[&PolledKey], invalid_keys: String, version: u64) -> Response {
    let mut response = poll_response(app, Bytes::new());
    if version < NO_KEYS_SINCE_VERSION {
        let (mut old, mut new) = (String::new(), invalid_keys);
        for PolledKey { key, md5: _, tag } in changed {
            old.extend([key.data_id(), ":", key.group(), ";"]);
            write_key(key, *tag, &mut new);
        }
        response.headers_mut().insert(&PROBE, value(old));
        response.headers_mut().insert(&PROBE_NEW, value(new));
    }
    response
}

/// Responds to a poll that cannot wait. At a limit, it does so after 1 to 3 seconds like Nacos, so
/// that the client does not retry immediately.
async fn deny(app: App, reason: HoldError) -> Response {
    if matches!(reason, HoldError::Service(PollRejected::Closed)) {
        app.metrics.record_poll(PollOutcome::Closed);
        return unchanged(&app);
    }
    let random = RandomState::new().build_hasher().finish() % 2000;
    sleep(Duration::from_millis(1000 + random)).await;
    app.metrics.record_poll(PollOutcome::Refused);
    let status = StatusCode::SERVICE_UNAVAILABLE;
    tracing::debug!(%reason, "rejected a long poll");
    let mut response = respond(status, &JSON, "too many long polls in progress, try again later\n");
    forbid_caching(response.headers_mut());
    response
}

#[cfg(test)]
mod tests;
