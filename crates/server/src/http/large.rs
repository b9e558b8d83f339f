//! Memory limits for large responses. Each holds a reservation in a shared budget until it is sent,
//! so slow readers cannot exhaust the server's memory.

use hyper::StatusCode;
use hyper::body::Body as _;

use super::body::LARGE_BYTES;
use super::response::{HasShare, Response, error_page, failed, hold};
use crate::app::App;
use crate::budget::{COUNTED_BYTES, Share};
use crate::failure::Failure;

/// Waits for budget and then builds a response that contains `bytes` of config content. A large
/// response is built off the request threads.
///
/// # Errors
/// [`Failure::AnswersInFlight`] if no budget became available before the deadline.
pub(super) async fn with_content(
    app: &App,
    bytes: usize,
    write: impl FnOnce() -> Response + Send + 'static,
) -> Result<Response, Failure> {
    if bytes <= COUNTED_BYTES {
        return Ok(write());
    }
    let share = app.answers.wait(bytes, app.deadline()).await.ok_or(Failure::AnswersInFlight)?;
    if bytes <= LARGE_BYTES {
        return Ok(hold(write(), share));
    }
    let written = tokio::task::spawn_blocking(move || hold(write(), share)).await;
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
pub(super) fn counted(app: &App, response: Response) -> Response {
    let bytes = usize::try_from(response.body().size_hint().lower()).unwrap_or(usize::MAX);
    if bytes <= COUNTED_BYTES || response.extensions().get::<HasShare>().is_some() {
        return response;
    }
    let mut share = Share::default();
    if app.answers.take(&mut share, bytes) {
        hold(response, share)
    } else {
        failed(&Failure::AnswersInFlight)
    }
}
