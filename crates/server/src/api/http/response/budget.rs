//! Memory limits for large responses. Each holds a reservation in a shared budget until it is sent,
//! so slow readers cannot exhaust the server's memory.

use hyper::StatusCode;
use hyper::body::Body as _;
use hyper::header::HeaderValue;
use quorate_core::naming::ServiceKey;
use quorate_raft::blocking::spawn_blocking;
use serde::Serialize;

use super::{HasPermit, Response, attach_permit, error_page, failed, respond};
use crate::api::http::request::body::LARGE_BYTES;
use crate::api::state::App;
use crate::auth::{Allowed, Read};
use crate::codec::json_size::{MeasuredJson, escaped_bytes};
use crate::domain::discovery::services;
use crate::domain::operation::error::OperationError;
use crate::platform::memory_budget::{BudgetPermit, COUNTED_BYTES};

/// Reserves `bytes`, the size of the escaped content, in the response memory budget, waiting if
/// necessary. Then builds the response with `write`, on a blocking thread if it is large.
///
/// # Errors
/// [`OperationError::ResponsesInFlight`] if no budget became available before the deadline.
pub(crate) async fn with_content(
    app: &App,
    bytes: usize,
    write: impl FnOnce() -> Response + Send + 'static,
) -> Result<Response, OperationError> {
    if bytes <= COUNTED_BYTES {
        return Ok(write());
    }
    // Content that escapes to more than the whole budget must still be readable.
    let reserved = app.responses.reserve(bytes.min(app.responses.large_capacity()), app.deadline());
    let mut permit = reserved.await.ok_or(OperationError::ResponsesInFlight)?;
    let write = move || {
        let response = write();
        permit.shrink_to(body_size(&response));
        attach_permit(response, permit)
    };
    if bytes <= LARGE_BYTES {
        return Ok(write());
    }
    Ok(spawn_blocking(write).await.unwrap_or_else(|_| build_failed()))
}

fn build_failed() -> Response {
    error_page(StatusCode::INTERNAL_SERVER_ERROR, "internal error while building the response", "")
}

fn body_size(response: &Response) -> usize {
    usize::try_from(response.body().size_hint().lower()).unwrap_or(usize::MAX)
}

/// Reserves `bytes` without waiting. A small response needs no reservation.
fn reserve_now(app: &App, bytes: usize) -> Result<BudgetPermit, OperationError> {
    let mut permit = BudgetPermit::default();
    let fits = bytes <= COUNTED_BYTES || app.responses.try_reserve(&mut permit, bytes);
    fits.then_some(permit).ok_or(OperationError::ResponsesInFlight)
}

/// Builds a 200 response with JSON, after it has measured the JSON and reserved its size.
///
/// # Errors
/// [`OperationError::ResponsesInFlight`] if it does not fit.
pub(crate) fn json_within_budget(
    app: &App,
    content_type: &HeaderValue,
    body: &impl Serialize,
) -> Result<Response, OperationError> {
    let measured = match MeasuredJson::new(body, app.responses.large_capacity()) {
        Ok(measured) => measured,
        Err(error) if error.is_io() => return Err(OperationError::ResponsesInFlight),
        Err(_) => return Ok(build_failed()),
    };
    let permit = reserve_now(app, measured.size())?;
    let Ok(json) = measured.encode(body) else { return Ok(build_failed()) };
    Ok(attach_permit(respond(StatusCode::OK, content_type, json), permit))
}

/// Reserves the least that a list of these services' instances needs. Hold it while building the list.
///
/// # Errors
/// [`OperationError::ResponsesInFlight`] if it does not fit.
pub(crate) fn reserve_instances(
    app: &App,
    keys: &[Allowed<Read, ServiceKey>],
) -> Result<BudgetPermit, OperationError> {
    /// Size of an instance's JSON without its metadata.
    const INSTANCE_BYTES: usize = 128;
    let mut bytes = 0;
    for key in keys {
        for instance in &services::snapshot(&app.node, key).instances {
            let texts = instance.metadata.iter().flat_map(|(name, value)| [name, value]);
            // Each text also has two quotes and a separator.
            bytes +=
                INSTANCE_BYTES + texts.map(|it| escaped_bytes(it.as_bytes()) + 3).sum::<usize>();
        }
    }
    reserve_now(app, bytes)
}

/// Charges a finished response to the budget unless it already has a reservation. Replaces it with
/// an error if the budget is exhausted.
pub(crate) fn charge_to_budget(app: &App, response: Response) -> Response {
    let bytes = body_size(&response);
    if bytes <= COUNTED_BYTES || response.extensions().get::<HasPermit>().is_some() {
        return response;
    }
    let mut permit = BudgetPermit::default();
    if app.responses.try_reserve(&mut permit, bytes) {
        attach_permit(response, permit)
    } else {
        failed(&OperationError::ResponsesInFlight)
    }
}
