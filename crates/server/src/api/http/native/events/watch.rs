//! `GET /quorate/v1/watch`: the event feed as server-sent events. A stream counts against the limit
//! on long polls.

use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use hyper::StatusCode;
use hyper::header::{HeaderName, HeaderValue};
use hyper::http::request::Parts;
use serde_json::json;
use tokio::time::Instant;

use crate::api::http::native::pipeline::parameters::malformed;
use crate::api::http::native::pipeline::reply::{NativeResult, bad_request, coded_error, failed};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::http::response::error_code::ApiErrorCode;
use crate::api::http::response::stream::attach_stream;
use crate::api::http::response::{EarlyResponse, Response, respond};
use crate::api::state::App;
use crate::codec::form::{Form, FormParams};
use crate::domain::config::long_poll;
use crate::domain::events::cursor::EventId;
use crate::domain::events::filter::FeedFilter;
use crate::domain::events::watch::{FeedWatch, WatchEnd, WatchItem, WatchStartError};

static EVENT_STREAM: HeaderValue = HeaderValue::from_static("text/event-stream");
/// The header that stops nginx from buffering the stream.
static PROXY_BUFFERING: HeaderName = HeaderName::from_static("x-accel-buffering");

/// Maximum lifetime of a stream. A held poll needs a deadline, and the client resumes anyway.
const MAX_STREAM_TIME: Duration = Duration::from_hours(24);

fn start_failed(error: &WatchStartError) -> EarlyResponse {
    let (status, code) = match error {
        WatchStartError::OtherCluster(_) | WatchStartError::Expired { .. } => {
            (StatusCode::GONE, ApiErrorCode::CursorExpired)
        }
        WatchStartError::NoLeader => (StatusCode::SERVICE_UNAVAILABLE, ApiErrorCode::NoLeader),
        WatchStartError::Behind(failure) => return failed(failure),
    };
    coded_error(status, code, &error.to_string())
}

/// The parameters of a watch.
struct WatchRequest {
    filter: FeedFilter,
    after: Option<EventId>,
}

impl WatchRequest {
    fn parse(parts: &Parts) -> NativeResult<Self> {
        let query = parts.uri.query().unwrap_or_default();
        let params = FormParams::parse(query, Form::None).map_err(malformed)?;
        let text = |name: &str| -> NativeResult<Option<String>> {
            let value = params.first(name).map_err(malformed)?;
            Ok(value.filter(|it| !it.is_empty()).map(std::borrow::Cow::into_owned))
        };
        let types = params.list("types").map_err(malformed)?.unwrap_or_default();
        let types = types.split(',').filter(|it| !it.is_empty()).map(str::to_owned).collect();
        let namespace = params.namespace("namespace").map_err(malformed)?;
        let namespace = namespace.filter(|it| !it.is_empty()).map(String::from);
        let filter = FeedFilter::new(types, [namespace, text("group")?, text("dataId")?]);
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

/// Starts the stream.
pub(crate) async fn open(request: NativeRequest) -> NativeResult<Response> {
    let app = &request.app;
    let WatchRequest { filter, after } = WatchRequest::parse(&request.parts)?;
    let poll = long_poll::hold(&app.node, &app.limits.listeners).map_err(|reason| {
        coded_error(StatusCode::SERVICE_UNAVAILABLE, ApiErrorCode::Unavailable, &reason.to_string())
    })?;
    let watch = FeedWatch::start(&app.node, request.caller().clone(), filter, after).await;
    let watch = OpenStream::new(app, watch.map_err(|error| start_failed(&error))?);
    let chunks = stream::unfold(Some(watch), |watch| async move {
        let mut watch = watch?;
        Some(match watch.next_chunk().await {
            Ok(chunk) => (Bytes::from(chunk), Some(watch)),
            Err(end) => (Bytes::from(format!(": {end}\n\n")), None),
        })
    });
    let mut response = respond(StatusCode::OK, &EVENT_STREAM, "");
    response.headers_mut().insert(&PROXY_BUFFERING, HeaderValue::from_static("no"));
    // A node that becomes stale interrupts its polls, before the watch itself reports the reason.
    let reason = stream::iter([app.node.clone()]).flat_map(|node| {
        stream::iter(node.staleness().map(|_| Bytes::from(format!(": {}\n\n", WatchEnd::NoLeader))))
    });
    let chunks = chunks.take_until(poll.wait(Instant::now() + MAX_STREAM_TIME)).chain(reason);
    attach_stream(&mut response, chunks.boxed());
    Ok(response)
}

/// A watch that is counted in the metrics until it is dropped.
struct OpenStream {
    app: App,
    watch: FeedWatch,
}

impl OpenStream {
    fn new(app: &App, watch: FeedWatch) -> Self {
        app.metrics.events.watch_streams.inc();
        Self { app: app.clone(), watch }
    }

    /// Waits for the next message, and formats it as a server-sent event.
    async fn next_chunk(&mut self) -> Result<String, WatchEnd> {
        Ok(match self.watch.next_item(&self.app.auth, &self.app.integrations.authors).await? {
            WatchItem::Event(event) => format!("id: {}\ndata: {}\n\n", event.id, json!(event)),
            WatchItem::Heartbeat(id) => format!(": heartbeat\nid: {id}\n\n"),
        })
    }
}

impl Drop for OpenStream {
    fn drop(&mut self) {
        self.app.metrics.events.watch_streams.dec();
    }
}

#[cfg(test)]
pub(crate) mod docs {
    use crate::api::http::native::openapi::prelude::*;
    use crate::domain::events::event::FeedEvent;

    pub(crate) fn open() -> OperationSpec {
        OperationSpec::new(Tag::Events, "watchEvents", "Stream events as server-sent events")
            .details(
                "The data of each event is a FeedEvent, limited to the configs that the caller \
                 may read. A heartbeat with the current ID follows every 15 seconds.",
            )
            .param(Param::text(
                "namespace",
                "Pattern for the namespace, in which * matches any characters",
            ))
            .param(Param::text("group", "Pattern for the group, in which * matches any characters"))
            .param(Param::text(
                "dataId",
                "Pattern for the data ID, in which * matches any characters",
            ))
            .param(Param::text("types", "Comma-separated patterns for event types"))
            .param(Param::text(
                "after",
                "Event ID or revision to start after. The default is the current revision.",
            ))
            .param(Param::text("Last-Event-ID", "Takes precedence over after").in_header())
            .raw(200, BodySpec::new::<FeedEvent>("text/event-stream"), "The stream")
            .response(410, "The event ID has expired, or belongs to another cluster")
    }
}
