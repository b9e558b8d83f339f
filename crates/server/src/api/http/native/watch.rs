//! `GET /quorate/v1/watch`: the event feed as server-sent events. A stream reads from the replicated
//! state only when its client can take more, and counts against the limit on long polls.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use hyper::StatusCode;
use hyper::header::{HeaderName, HeaderValue};
use hyper::http::request::Parts;
use quorate_core::model::gray::ClientLabels;
use quorate_core::time::Revision;
use serde_json::json;
use tokio::time::Instant;

use crate::api::http::error_code::{ApiErrorCode, WithErrorCode};
use crate::api::http::response::{
    EarlyResponse, PLAIN_JSON, Response, json as json_response, respond, set_revision,
};
use crate::api::http::response_body::attach_stream;
use crate::api::state::App;
use crate::auth::Caller;
use crate::codec::form::{Form, FormParams};
use crate::domain::error::OperationError;
use crate::domain::feed::cursor::{EventId, FeedCursor};
use crate::domain::feed::filter::{FeedConsumer, FeedFilter};
use crate::domain::feed::reader::{FeedReader, FeedStep, floor};
use crate::domain::feed::wait::wait_for_write;
use crate::telemetry::metrics::Metrics;

static EVENT_STREAM: HeaderValue = HeaderValue::from_static("text/event-stream");
/// The header that stops nginx from buffering the stream.
static PROXY_BUFFERING: HeaderName = HeaderName::from_static("x-accel-buffering");

/// Maximum time that a node waits to catch up with a client's cursor.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(15);
/// Time without a leader after which a stream ends, so that its client moves to another node.
const LEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum lifetime of a stream. A held poll needs a deadline, and the client resumes anyway.
const MAX_STREAM_TIME: Duration = Duration::from_hours(24);

/// Handles a watch request.
pub(crate) async fn handle(app: App, caller: Caller, parts: Parts) -> Response {
    let mut response = open(&app, caller, &parts).await.unwrap_or_else(|rejection| *rejection);
    set_revision(response.headers_mut(), app.node.store().revision());
    response
}

fn rejection(status: StatusCode, code: ApiErrorCode, text: &str) -> EarlyResponse {
    Box::new(json_response(status, &PLAIN_JSON, &json!({"error": text})).with_code(code))
}

fn bad_request(text: &str) -> EarlyResponse {
    rejection(StatusCode::BAD_REQUEST, ApiErrorCode::InvalidRequest, text)
}

fn failed(failure: &OperationError) -> EarlyResponse {
    let text = failure.client_message().unwrap_or_else(|| failure.to_string());
    let response = json_response(failure.status(), &PLAIN_JSON, &json!({"error": text}));
    Box::new(response.with_code_of(failure))
}

fn expired(id: EventId, reason: &str) -> EarlyResponse {
    let text = format!(
        "cannot resume after {id}: {reason}; list the configs again, and watch after the \
         Quorate-Revision of that response"
    );
    rejection(StatusCode::GONE, ApiErrorCode::CursorExpired, &text)
}

/// The parameters of a watch.
struct WatchRequest {
    filter: FeedFilter,
    after: Option<EventId>,
}

impl WatchRequest {
    fn parse(parts: &Parts) -> Result<Self, EarlyResponse> {
        let malformed =
            |_| bad_request("the query is not valid percent-encoded UTF-8, or too long");
        let query = parts.uri.query().unwrap_or_default();
        let params = FormParams::parse(query, Form::None).map_err(malformed)?;
        let text = |name: &str| -> Result<Option<String>, EarlyResponse> {
            let value = params.first(name).map_err(malformed)?;
            Ok(value.filter(|it| !it.is_empty()).map(std::borrow::Cow::into_owned))
        };
        let types = params.list("types").map_err(malformed)?.unwrap_or_default();
        let types = types.split(',').filter(|it| !it.is_empty()).map(str::to_owned).collect();
        let filter = FeedFilter::new(types, [text("namespace")?, text("group")?, text("dataId")?]);
        let filter = filter.map_err(|error| bad_request(&error.to_string()))?;
        // A browser reconnects with the original URL, so the header is more recent than `after`.
        let (field, after) = match parts.headers.get("last-event-id").filter(|it| !it.is_empty()) {
            Some(id) => {
                ("Last-Event-ID", Some(String::from_utf8_lossy(id.as_bytes()).into_owned()))
            }
            None => ("after", text("after")?),
        };
        let after = after.map(|text| text.parse::<EventId>()).transpose();
        let after = after.map_err(|error| bad_request(&format!("invalid {field}: {error}")))?;
        Ok(Self { filter, after })
    }
}

/// Returns the position at which a watch starts, once this node has applied it.
async fn start_reader(app: &App, after: Option<EventId>) -> Result<FeedReader, EarlyResponse> {
    let (node, cluster) = (&app.node, app.node.cluster_id().unwrap_or_default());
    let Some(id) = after else {
        return Ok(FeedReader::new(cluster, FeedCursor::at(node.store().revision())));
    };
    if id.cluster.is_some_and(|it| it != cluster) {
        return Err(expired(id, "the ID belongs to another cluster"));
    }
    let revision = Revision(id.cursor.revision);
    let reached = node.wait_revision(revision, Instant::now() + CATCH_UP_TIMEOUT).await;
    reached.map_err(|cause| failed(&OperationError::Read(cause)))?;
    let floor = node.store().with_state(floor);
    if revision < floor {
        return Err(expired(id, &format!("the events up to revision {floor} have been removed")));
    }
    Ok(FeedReader::new(cluster, id.cursor))
}

async fn open(app: &App, caller: Caller, parts: &Parts) -> Result<Response, EarlyResponse> {
    let WatchRequest { filter, after } = WatchRequest::parse(parts)?;
    app.integrations.require_level(app.deadline()).await.map_err(|failure| failed(&failure))?;
    if !app.node.has_leader() {
        return Err(rejection(
            StatusCode::SERVICE_UNAVAILABLE,
            ApiErrorCode::NoLeader,
            "no leader",
        ));
    }
    let poll = app.node.polls().open(Vec::new(), ClientLabels::default()).map_err(|reason| {
        rejection(StatusCode::SERVICE_UNAVAILABLE, ApiErrorCode::Unavailable, &reason.to_string())
    })?;
    let reader = start_reader(app, after).await?;
    let now = Instant::now();
    let watch = WatchStream {
        app: app.clone(),
        caller,
        filter,
        reader,
        // The first heartbeat gives the client an ID to resume from.
        next_heartbeat: now,
        had_leader: now,
        _counted: OpenStream::new(&app.metrics),
    };
    let chunks = stream::unfold(Some(watch), |watch| async move {
        let mut watch = watch?;
        Some(match watch.next_chunk().await {
            Ok(chunk) => (Bytes::from(chunk), Some(watch)),
            Err(end) => (Bytes::from(format!(": {end}\n\n")), None),
        })
    });
    let mut response = respond(StatusCode::OK, &EVENT_STREAM, "");
    response.headers_mut().insert(&PROXY_BUFFERING, HeaderValue::from_static("no"));
    attach_stream(&mut response, chunks.take_until(poll.wait(now + MAX_STREAM_TIME)).boxed());
    Ok(response)
}

/// A guard that counts a stream in the metrics.
struct OpenStream(Arc<Metrics>);

impl OpenStream {
    fn new(metrics: &Arc<Metrics>) -> Self {
        metrics.events.watch_streams.inc();
        Self(Arc::clone(metrics))
    }
}

impl Drop for OpenStream {
    fn drop(&mut self) {
        self.0.events.watch_streams.dec();
    }
}

/// The reason a stream ends, which is sent as its last comment.
#[derive(Debug, thiserror::Error)]
enum StreamEnd {
    #[error("closed because the credential has expired or was revoked")]
    Credential,
    #[error("closed because this node has no leader")]
    NoLeader,
    #[error("closed because the cursor has expired")]
    Expired,
}

struct WatchStream {
    app: App,
    caller: Caller,
    filter: FeedFilter,
    reader: FeedReader,
    next_heartbeat: Instant,
    /// The last time at which this node knew a leader.
    had_leader: Instant,
    _counted: OpenStream,
}

impl WatchStream {
    /// Waits for the next event or heartbeat.
    async fn next_chunk(&mut self) -> Result<String, StreamEnd> {
        loop {
            let (node, now) = (&self.app.node, Instant::now());
            if node.has_leader() && node.may_serve() {
                self.had_leader = now;
            } else if now - self.had_leader >= LEADER_TIMEOUT {
                return Err(StreamEnd::NoLeader);
            }
            if now >= self.next_heartbeat {
                self.next_heartbeat = now + HEARTBEAT_INTERVAL;
                return Ok(format!(": heartbeat\nid: {}\n\n", self.reader.id()));
            }
            // Take the snapshot first, so that the permissions are at least as recent as the events.
            let state = node.store().snapshot();
            let caller =
                self.app.auth.try_reauthorize(&self.caller).ok_or(StreamEnd::Credential)?;
            let consumer = FeedConsumer { filter: &self.filter, namespaces: "*", caller: &caller };
            let step = self.reader.peek(&state, consumer);
            drop(state);
            match step {
                FeedStep::Event(next) if next.event.expired => return Err(StreamEnd::Expired),
                FeedStep::Event(next) => {
                    self.reader.consume(next.cursor);
                    let event = self.app.integrations.authors.complete(*next).await;
                    return Ok(format!("id: {}\ndata: {}\n\n", event.id, json!(event)));
                }
                FeedStep::Scanning => tokio::task::yield_now().await,
                FeedStep::CaughtUp(revision) => wait_for_write(node, revision).await,
            }
        }
    }
}
