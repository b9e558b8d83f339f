//! The HTTP statuses of the domain's errors, which the Nacos and the native routes share.

use hyper::StatusCode;
use quorate_raft::error::ProposeError;

use crate::domain::ai::error::AiError;
use crate::domain::operation::error::OperationError;
use crate::domain::operation::naming_error::NamingRejection;

impl OperationError {
    /// Returns the HTTP status.
    pub(crate) const fn status(&self) -> StatusCode {
        match self {
            Self::CasMismatch { .. }
            | Self::GrayCasMismatch
            | Self::FieldDoesNotFit { .. }
            | Self::History => StatusCode::INTERNAL_SERVER_ERROR,
            Self::FieldTooLong(_)
            | Self::InvalidNote
            | Self::TooManyGrayReleases
            | Self::InUse
            | Self::Invalid { .. } => StatusCode::BAD_REQUEST,
            Self::OverCapacity { .. }
            | Self::Propose { cause: ProposeError::OverQuota { .. }, .. } => {
                StatusCode::TOO_MANY_REQUESTS
            }
            Self::Exists { .. } => StatusCode::GONE,
            Self::Policy { .. } | Self::PolicyChanged | Self::InRollout { .. } => {
                StatusCode::CONFLICT
            }
            Self::Propose { cause: ProposeError::TooLarge { .. }, .. } => {
                StatusCode::PAYLOAD_TOO_LARGE
            }
            Self::NotFound { .. } => StatusCode::NOT_FOUND,
            Self::Superseded { .. }
            | Self::Propose { .. }
            | Self::Read(_)
            | Self::Work(_)
            | Self::BodiesInFlight
            | Self::ResponsesInFlight => StatusCode::SERVICE_UNAVAILABLE,
        }
    }
}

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
