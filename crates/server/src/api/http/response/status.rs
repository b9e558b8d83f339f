//! The HTTP statuses of naming and AI registry errors, which the Nacos and the native routes share.

use hyper::StatusCode;

use crate::domain::ai::error::AiError;
use crate::domain::operation::naming_error::NamingRejection;

pub(crate) const fn naming_status(kind: NamingRejection) -> StatusCode {
    match kind {
        NamingRejection::Invalid => StatusCode::BAD_REQUEST,
        NamingRejection::NotFound => StatusCode::NOT_FOUND,
        NamingRejection::CapacityFull => StatusCode::TOO_MANY_REQUESTS,
    }
}

pub(crate) const fn ai_status(error: &AiError) -> StatusCode {
    match error {
        AiError::Missing(_) | AiError::Invalid(_) | AiError::TooLarge(_) => StatusCode::BAD_REQUEST,
        AiError::NotFound(..) => StatusCode::NOT_FOUND,
        AiError::NameExists(_)
        | AiError::VersionExists(_)
        | AiError::Blocked { .. }
        | AiError::NotRequested(_) => StatusCode::CONFLICT,
        AiError::Malformed { .. } => StatusCode::INTERNAL_SERVER_ERROR,
        AiError::Contended(_) => StatusCode::SERVICE_UNAVAILABLE,
        AiError::Denied(_) => StatusCode::FORBIDDEN,
        AiError::Failed(failure) => failure.status(),
    }
}
