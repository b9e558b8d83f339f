//! Handles `GET /quorate/v1/events`, a long poll for changes. A waiting request keeps only its
//! caller and cursor in memory, and counts against the limit on long polls.
//!
//! [`watch`] streams the event feed, and [`integrations`] manages the webhooks that deliver it.

pub(crate) mod integrations;
pub(crate) mod watch;

use std::pin::pin;
use std::time::Duration;

use hyper::StatusCode;
use quorate_core::key::GroupKey;
use quorate_core::long_poll::PollRejected;
use quorate_core::naming::registry::node_records::SetId;
use quorate_core::time::Revision;
use tokio::time::{Instant, sleep};

use crate::api::http::native::pipeline::parameters::{QueryParameters, SEPARATOR, invalid_cursor};
use crate::api::http::native::pipeline::reply::{Json, NativeResult, error_response, ok};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::native_types::config::{ConfigEvent, EventList};
use crate::api::state::App;
use crate::auth::Caller;
use crate::domain::config::long_poll::{self, HoldError};
use crate::domain::events::invalidation::{
    InvalidationBatch, InvalidationCursor, POLL_INTERVAL, StaleList,
};

/// Default and maximum wait, in milliseconds.
const WAIT_LIMITS_MS: (usize, usize) = (30_000, 60_000);

/// Waits for changes of configs and services.
pub(crate) async fn poll(request: NativeRequest) -> NativeResult<Json<EventList>> {
    let (cursor, hold) = read(&request.parameters()?)?;
    let app = request.app.clone();
    let caller = request.caller().clone();
    // The headers would keep the connection's read buffer alive while the poll waits.
    drop(request);
    let events = match cursor {
        Some(cursor) => wait(&app, &caller, cursor, hold).await?,
        None => InvalidationBatch::empty(app.naming.invalidations.cursor()),
    };
    Ok(ok(&render(&events)))
}

fn read(parameters: &QueryParameters<'_>) -> NativeResult<(Option<InvalidationCursor>, Duration)> {
    let ms = parameters.number("timeoutMs", WAIT_LIMITS_MS.0, WAIT_LIMITS_MS.1)?;
    let after = parameters.text("after")?;
    let cursor = after.map(|text| decode_cursor(&text).ok_or_else(invalid_cursor)).transpose()?;
    Ok((cursor, Duration::from_millis(ms as u64)))
}

async fn wait(
    app: &App,
    caller: &Caller,
    mut cursor: InvalidationCursor,
    hold: Duration,
) -> NativeResult<InvalidationBatch> {
    let deadline = Instant::now() + hold;
    let poll = match long_poll::hold(&app.node, &app.limits.listeners) {
        Ok(poll) => poll,
        Err(HoldError::Service(PollRejected::Closed)) => {
            return Ok(InvalidationBatch::empty(cursor));
        }
        Err(full) => {
            return Err(error_response(StatusCode::SERVICE_UNAVAILABLE, &full.to_string()));
        }
    };
    let mut end = pin!(poll.wait(deadline));
    let invalidations = &app.naming.invalidations;
    let mut newest = invalidations.subscribe();
    // Wait before the first check, to limit the response rate of clients that poll again
    // immediately.
    sleep(POLL_INTERVAL).await;
    loop {
        newest.mark_unchanged();
        let Some(caller) = app.auth.try_reauthorize(caller) else {
            let mut events = InvalidationBatch::empty(cursor);
            events.stale.insert(StaleList::Access);
            return Ok(events);
        };
        let events = invalidations.since(cursor, &caller);
        if !events.is_empty() {
            return Ok(events);
        }
        // Advance past the events that the caller may not see.
        cursor = events.cursor;
        tokio::select! {
            _ = &mut end => return Ok(events),
            changed = newest.changed() => if changed.is_err() { return Ok(events) },
        }
    }
}

/// Encodes the position in the invalidation log, which a response returns in `next`.
fn encode_cursor(cursor: &InvalidationCursor) -> String {
    let InvalidationCursor {
        cluster,
        revision: Revision(revision),
        number,
        issued_by: SetId { node, epoch },
    } = cursor;
    let parts = [revision, number, node, epoch, cluster];
    parts.map(|part| format!("{part:x}")).join(&SEPARATOR.to_string())
}

fn decode_cursor(text: &str) -> Option<InvalidationCursor> {
    let parts = text.split(SEPARATOR).map(|part| u64::from_str_radix(part, 16).ok());
    let parts: Vec<u64> = parts.collect::<Option<_>>()?;
    let [revision, number, node, epoch, cluster] = parts[..] else { return None };
    Some(InvalidationCursor {
        cluster,
        revision: Revision(revision),
        number,
        issued_by: SetId { node, epoch },
    })
}

fn render(events: &InvalidationBatch) -> EventList {
    let InvalidationBatch { cursor, configs, services, stale: again } = events;
    let config = |(key, revision): (&GroupKey, &Revision)| ConfigEvent {
        name: key.into(),
        revision: revision.0,
    };
    let list = |list: &StaleList| match list {
        StaleList::Configs => "configs",
        StaleList::Services => "services",
        StaleList::Namespaces => "namespaces",
        StaleList::Members => "members",
        StaleList::Access => "access",
    };
    EventList {
        next: encode_cursor(cursor),
        configs: configs.iter().map(config).collect(),
        services: services.iter().map(Into::into).collect(),
        again: again.iter().map(list).map(str::to_owned).collect(),
    }
}

#[cfg(test)]
pub(crate) mod docs {
    use super::*;
    use crate::api::http::native::openapi::prelude::*;

    pub(crate) fn poll() -> OperationSpec {
        OperationSpec::new(Tag::Events, "pollEvents", "Wait for changes (long poll)")
            .param(Param::text(
                "after",
                "The value of next from the previous response. If omitted, the request returns \
                 immediately.",
            ))
            .param(Param::bounded(
                "timeoutMs",
                WAIT_LIMITS_MS,
                "Maximum time to wait, in milliseconds",
            ))
            .response(
                200,
                "The changes since the cursor. The lists are empty if the request timed out.",
            )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn event_cursor_round_trips() {
        let by = SetId { node: u64::MAX, epoch: 3 };
        let cursor =
            InvalidationCursor { cluster: 99, revision: Revision(4711), number: 17, issued_by: by };
        assert_eq!(decode_cursor(&encode_cursor(&cursor)), Some(cursor));
        for text in ["", "1~2~3~4", "1~2~3~4~5~6", "1~2~3~4~x", "~~~"] {
            assert_eq!(decode_cursor(text), None, "{text}");
        }
    }
}
