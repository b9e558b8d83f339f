//! Memory limits for large responses. Each holds a reservation in a shared budget until it is sent,
//! so slow readers cannot exhaust the server's memory.

use hyper::StatusCode;
use hyper::body::Body as _;

use super::body::LARGE_BYTES;
use super::response::{HasPermit, Response, attach_permit, error_page, failed};
use crate::api::state::App;
use crate::domain::error::OperationError;
use crate::platform::memory_budget::{BudgetPermit, COUNTED_BYTES};

/// Reserves `bytes`, the size of the config content, in the response memory budget, waiting if
/// necessary. Then builds the response with `write`, on a blocking thread if it is large.
///
/// # Errors
/// [`OperationError::ResponsesInFlight`] if no budget became available before the deadline.
pub(super) async fn with_content(
    app: &App,
    bytes: usize,
    write: impl FnOnce() -> Response + Send + 'static,
) -> Result<Response, OperationError> {
    if bytes <= COUNTED_BYTES {
        return Ok(write());
    }
    let permit = app
        .responses
        .reserve(bytes, app.deadline())
        .await
        .ok_or(OperationError::ResponsesInFlight)?;
    if bytes <= LARGE_BYTES {
        return Ok(attach_permit(write(), permit));
    }
    let written = tokio::task::spawn_blocking(move || attach_permit(write(), permit)).await;
    let broken = |_| {
        error_page(
            StatusCode::INTERNAL_SERVER_ERROR,
            "internal error while building the response",
            "",
        )
    };
    Ok(written.unwrap_or_else(broken))
}

/// Charges a finished response to the budget unless it already has a reservation. Replaces it with
/// an error if the budget is exhausted.
pub(super) fn charge_to_budget(app: &App, response: Response) -> Response {
    let bytes = usize::try_from(response.body().size_hint().lower()).unwrap_or(usize::MAX);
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
