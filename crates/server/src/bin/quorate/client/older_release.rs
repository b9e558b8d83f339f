//! Recognizes the response of a Quorate server that is too old for a request.
//!
//! A proxy can send the same status, and even the same Spring error page, for a request that it
//! blocks. Only Quorate adds an error code, which it has done since release 0.4.0.

use super::response::ServerError;

/// Returns whether Quorate itself responded with 404.
pub(crate) fn lacks_route(error: &anyhow::Error) -> bool {
    own_status(error) == Some(404)
}

/// Returns whether Quorate itself responded that it has the route only with other methods.
pub(crate) fn lacks_method(error: &anyhow::Error) -> bool {
    own_status(error) == Some(405)
}

fn own_status(error: &anyhow::Error) -> Option<u16> {
    ServerError::of(error).filter(|it| !it.code.is_empty()).map(|it| it.status)
}
