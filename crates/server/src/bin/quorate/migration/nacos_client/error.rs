//! Errors of the Nacos API client.

/// A failed request. `server` is "Nacos" or "Quorate".
#[derive(Debug, Clone, thiserror::Error)]
pub(crate) enum NacosApiError {
    #[error("cannot reach {server}: {reason}")]
    Unreachable { server: &'static str, reason: String },
    #[error("{reason}")]
    TooOld { server: &'static str, reason: String },
    #[error(
        "Nacos rejected the login of user {user:?} (status {status}: {message}); check --user and the password"
    )]
    Login { user: String, status: u16, message: String },
    /// `status` is the code in the body if the server reported the error inside an HTTP 200 response.
    #[error("{server} returned {status} for {path}: {message}{advice}")]
    Status {
        server: &'static str,
        path: String,
        status: u16,
        message: String,
        advice: &'static str,
    },
    #[error("{server} sent an invalid response for {path}: {reason}")]
    Malformed { server: &'static str, path: String, reason: String },
}

impl NacosApiError {
    /// Returns the status of an error response.
    pub(crate) const fn status(&self) -> Option<u16> {
        match self {
            Self::Status { status, .. } => Some(*status),
            Self::Unreachable { .. }
            | Self::TooOld { .. }
            | Self::Login { .. }
            | Self::Malformed { .. } => None,
        }
    }

    /// Returns true if the request went to Nacos rather than to Quorate.
    pub(crate) fn is_from_nacos(&self) -> bool {
        match self {
            Self::Login { .. } => true,
            Self::Unreachable { server, .. }
            | Self::TooOld { server, .. }
            | Self::Status { server, .. }
            | Self::Malformed { server, .. } => *server == super::NACOS,
        }
    }

    /// Returns the server's own explanation if there is one, or else the whole error.
    pub(crate) fn reason(&self) -> String {
        if let Self::Status { message, .. } = self { message.clone() } else { self.to_string() }
    }

    /// Returns true if the server rejected the request itself, usually for an invalid name.
    pub(crate) const fn is_invalid_request(&self) -> bool {
        matches!(self, Self::Status { status: 400, .. })
    }

    /// Returns true if other requests to the same server would fail too.
    pub(crate) const fn is_outage(&self) -> bool {
        matches!(self, Self::Unreachable { .. } | Self::TooOld { .. } | Self::Login { .. })
    }
}
