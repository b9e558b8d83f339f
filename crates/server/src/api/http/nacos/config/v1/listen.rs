//! Handles long and short polls for config changes: `POST /nacos/v1/cs/configs/listener`.
//!
//! A waiting poll keeps nothing of its request, because header values are slices of the
//! connection's 8 KiB read buffer and would keep it allocated. The parsing state is boxed
//! separately, so that the waiting future stays small.

mod form;
mod reply;
mod stale;

use std::hash::{BuildHasher, Hasher, RandomState};
use std::time::Duration;

use bytes::Bytes;
use hyper::body::Body;
use hyper::http::request::Parts;
use hyper::{Request, StatusCode};
use quorate_core::long_poll::{PollRejected, PollResult, PolledKey};
use quorate_core::model::gray::ClientLabels;
use tokio::time::{Instant, sleep};

use self::form::{NAMED, PollForm};
use self::reply::{changed_key_response, changed_keys, short, unchanged};
use crate::api::client_connections;
use crate::api::http::request::sender::Client;
use crate::api::http::request::{body, client_address};
use crate::api::http::response::{
    EarlyResponse, JSON, Response, connection_rejected, forbid_caching, invalid, respond,
    unavailable,
};
use crate::api::http_failover::STALE;
use crate::api::state::App;
use crate::auth::{Action, Allowed, Caller, Read, Resource};
use crate::domain::config::long_poll::{self, CountedPoll, HoldError, RegisteredPoll};
use crate::domain::config::poll_switches::PollTiming;
use crate::telemetry::client_log::{self, PollLine};
use crate::telemetry::metrics::PollOutcome;

/// Maximum wait of a long poll, regardless of the client's timeout.
const MAX_HOLD: Duration = Duration::from_hours(1);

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
        let step = reading.await;
        match step {
            PollStep::Respond(response) => *response,
            PollStep::Hold(held) => held.wait(&app).await,
            PollStep::Deny(reason) => Box::pin(deny(app, reason)).await,
        }
    }
}

/// Reads and parses the request, and decides its next step.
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
    let is_large = buffered.bytes.len() > body::LARGE_BYTES;
    let parsed = body::off_thread(is_large, move || {
        let body = body::form(&parts.headers, &buffered.bytes);
        let query = parts.uri.query().unwrap_or_default();
        form::parse(query, body, parts.uri.path(), &parts.headers, limit)
    });
    let form = match parsed.await {
        Ok(form) => form,
        Err(rejection) => return PollStep::Respond(rejection),
    };
    let readable = form.keys.iter().filter(|it| client.caller.can(&it.key, Action::Read));
    app.client_activity.record_poll(identity, &client.caller, readable);
    let log_line = ip.map(|ip| PollLogLine::new(ip, &form, start));
    let decide = |form| decide(&app, &client.caller, form, &labels, log_line);
    if app.node.staleness().is_some() && form.timeout.is_some() {
        let response = Box::pin(stale::poll(&app, &client, form, decide)).await;
        return PollStep::Respond(Box::new(response));
    }
    decide(form)
}

/// The data for a poll's line in the client log, kept until the poll ends.
struct PollLogLine {
    line: PollLine,
    start: Instant,
}

impl PollLogLine {
    fn new(ip: String, form: &PollForm, start: Instant) -> Box<Self> {
        let keys = u32::try_from(form.count).unwrap_or(u32::MAX);
        let length = u32::try_from(form.length).unwrap_or(u32::MAX);
        Box::new(Self { line: PollLine { ip: ip.into_boxed_str(), keys, length }, start })
    }
}

/// Compares the client's MD5s with the store, and either responds or registers the poll to wait.
fn decide(
    app: &App,
    caller: &Caller,
    form: PollForm,
    labels: &ClientLabels,
    log_line: Option<Box<PollLogLine>>,
) -> PollStep {
    let PollForm { keys, invalid_keys, timeout, no_hang_up, version, .. } = form;
    let keys = match admit(app, caller, keys) {
        Ok(keys) => keys,
        Err(rejection) => return PollStep::Respond(rejection),
    };
    let Some(timeout) = timeout else {
        app.metrics.record_poll(PollOutcome::Short);
        let changed = long_poll::compare(&app.node, &keys, labels);
        return PollStep::Respond(Box::new(short(app, &changed, invalid_keys, version)));
    };
    let switches = app.switches.values(app.node.store());
    if let Some(interval) = switches.fixed {
        let fixed = FixedPoll { keys, invalid_keys, labels: labels.clone() };
        return hold_fixed(app, caller, fixed, interval, log_line);
    }
    let must_not_wait = no_hang_up || !invalid_keys.is_empty();
    if must_not_wait {
        let changed = long_poll::compare(&app.node, &keys, labels);
        return respond_now(app, &changed, invalid_keys, log_line.as_deref());
    }
    match long_poll::register(&app.node, &app.limits.listeners, keys, labels) {
        RegisteredPoll::Changed(changed) => {
            respond_now(app, &changed, invalid_keys, log_line.as_deref())
        }
        RegisteredPoll::Rejected(reason) => PollStep::Deny(reason),
        // Parse the timeout as late as Nacos does: an invalid value is an error only if the poll
        // has to wait.
        RegisteredPoll::Held(poll) => match hold_time(&timeout, &switches) {
            Ok(hold) => {
                let deadline = Instant::now() + hold;
                let caller = caller.clone();
                PollStep::Hold(HeldPoll { poll, deadline, fixed: None, log_line, caller })
            }
            Err(rejection) => PollStep::Respond(rejection),
        },
    }
}

/// Authorizes the keys, counts the connection for their tenant, and records the listeners.
fn admit(
    app: &App,
    caller: &Caller,
    keys: Vec<PolledKey>,
) -> Result<Allowed<Read, Vec<PolledKey>>, EarlyResponse> {
    let keys = caller.authorize_readable(keys, |polled| polled.key.resource_path())?;
    client_connections::set_tenant(caller, keys.first().map(|polled| polled.key.namespace()));
    if let Err(reason) = client_connections::identify(None) {
        app.metrics.connections_rejected.inc();
        return Err(Box::new(connection_rejected(&reason)));
    }
    for polled in keys.iter() {
        app.usage.record_listener(&app.node, &polled.key);
    }
    Ok(keys)
}

/// Responds to a long poll without holding it.
fn respond_now(
    app: &App,
    changed: &[PolledKey],
    invalid_keys: String,
    log_line: Option<&PollLogLine>,
) -> PollStep {
    if changed.is_empty() && invalid_keys.is_empty() {
        if let Some(log_line) = log_line {
            log_line.line.no_hang_up(log_line.start.elapsed());
        }
        app.metrics.record_poll(PollOutcome::NoHangup);
        return PollStep::Respond(Box::new(unchanged(app)));
    }
    app.metrics.record_poll(PollOutcome::Instant);
    if let Some(log_line) = log_line {
        // Invalid keys count as changed too. Count them by their encoded line terminators.
        let invalid_count = invalid_keys.matches("%01").count();
        log_line.line.instant(log_line.start.elapsed(), changed.len() + invalid_count);
    }
    PollStep::Respond(Box::new(changed_keys(app, changed, invalid_keys)))
}

/// Returns how long a poll waits. It ends a little before the client's timeout, so that the
/// response arrives in time.
fn hold_time(timeout: &str, switches: &PollTiming) -> Result<Duration, EarlyResponse> {
    let requested_ms: i64 =
        timeout.parse().map_err(|_| invalid(&format!("For input string: \"{timeout}\"")))?;
    let requested = Duration::from_millis(u64::try_from(requested_ms).unwrap_or_default());
    let before_timeout = requested.saturating_sub(switches.lead);
    Ok(before_timeout.max(switches.min_hold).min(MAX_HOLD))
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
    let mut changed = long_poll::compare(&app.node, &keys, &labels);
    changed.retain(|polled| app.auth.can_still_read(caller, &polled.key));
    if changed.is_empty() && invalid_keys.is_empty() {
        return unchanged(app);
    }
    changed_keys(app, &changed, invalid_keys)
}

/// Responds to a poll that cannot wait. At a limit, it does so after 1 to 3 seconds like Nacos, so
/// that the client does not retry immediately.
async fn deny(app: App, reason: HoldError) -> Response {
    if matches!(reason, HoldError::Service(PollRejected::Closed)) {
        app.metrics.record_poll(PollOutcome::Closed);
        return unchanged(&app);
    }
    let jitter_ms = RandomState::new().build_hasher().finish() % 2000;
    sleep(Duration::from_millis(1000 + jitter_ms)).await;
    app.metrics.record_poll(PollOutcome::Refused);
    let status = StatusCode::SERVICE_UNAVAILABLE;
    tracing::debug!(%reason, "rejected a long poll");
    let mut response = respond(status, &JSON, "too many long polls in progress, try again later\n");
    forbid_caching(response.headers_mut());
    response
}

#[cfg(test)]
mod tests;
