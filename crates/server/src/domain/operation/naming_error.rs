//! Errors of operations on services and instances, with Nacos's codes and messages.

use super::error::OperationError;

/// The reason a naming operation failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NamingError {
    /// The request was rejected, with Nacos's code and message.
    #[error("{text}")]
    Rejected {
        /// The kind of reason.
        kind: NamingRejection,
        /// Nacos's error code.
        code: NamingCode,
        /// The message for the client.
        text: String,
    },
    /// A replicated read or write failed.
    #[error(transparent)]
    Failed(#[from] OperationError),
}

/// The kinds of reasons for which a naming request is rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NamingRejection {
    /// The request is invalid, or contradicts the state of the service.
    Invalid,
    /// The service or the instance does not exist.
    NotFound,
    /// The capacity for instances is full, so the same request can succeed later.
    CapacityFull,
}

/// Nacos's error codes for naming.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NamingCode {
    NotFound,
    Weight,
    Metadata,
    NoInstance,
    Instance,
    Selector,
    ServiceExists,
    NoService,
    ServiceInUse,
    Server,
}

impl NamingCode {
    /// Returns the numeric code and its message.
    pub(crate) const fn code_and_message(self) -> (u32, &'static str) {
        match self {
            Self::NotFound => (20004, "resource not found"),
            Self::Weight => (21001, "weight error"),
            Self::Metadata => (21002, "instance metadata error"),
            Self::NoInstance => (21003, "instance not found"),
            Self::Instance => (21004, "instance error"),
            Self::Selector => (21006, "selector error"),
            Self::ServiceExists => (21007, "service already exist"),
            Self::NoService => (21008, "service not exist"),
            Self::ServiceInUse => (21009, "service delete failure"),
            Self::Server => (30000, "server error"),
        }
    }
}

impl NamingError {
    /// Creates the error for an invalid request.
    pub(crate) fn new(code: NamingCode, text: impl Into<String>) -> Self {
        Self::Rejected { kind: NamingRejection::Invalid, code, text: text.into() }
    }

    /// Creates the error for a missing service or instance.
    pub(crate) fn not_found(code: NamingCode, text: impl Into<String>) -> Self {
        Self::Rejected { kind: NamingRejection::NotFound, code, text: text.into() }
    }

    /// Creates an error in the format of an exception that Nacos throws while it handles a request.
    pub(crate) fn exception(text: &str) -> Self {
        Self::new(NamingCode::Server, format!("errCode: 400, errMsg: {text} "))
    }
}
