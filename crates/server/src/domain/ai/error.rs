//! Errors of the AI registry, with their HTTP statuses and Nacos's gRPC codes.

use hyper::StatusCode;
use quorate_core::key::GroupKey;

use crate::auth::Denied;
use crate::domain::error::OperationError;
use crate::domain::naming::NamingError;

/// The kind of resource that a request did not find.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MissingPart {
    McpServer,
    McpVersion,
    /// The service in which an MCP server's endpoints are registered.
    McpEndpointService,
    Agent,
    AgentVersion,
}

impl MissingPart {
    /// Returns Nacos's result code and its message.
    pub(crate) const fn code_and_message(self) -> (u32, &'static str) {
        match self {
            Self::McpServer => (50000, "MCP server not found"),
            Self::McpVersion => (50001, "MCP server version not found"),
            Self::McpEndpointService => (50003, "MCP server ref endpoint service not found"),
            Self::Agent => (50100, "Agent not found"),
            Self::AgentVersion => (50101, "Agent version not found"),
        }
    }

    /// Returns the `kind` in the error details header.
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::McpServer => "mcp_server",
            Self::McpVersion => "mcp_version",
            Self::McpEndpointService => "service",
            Self::Agent => "agent",
            Self::AgentVersion => "agent_version",
        }
    }
}

/// The reason an operation of the AI registry failed. Only [`Self::Failed`] can mean that a write
/// may have been applied.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AiError {
    /// A required parameter or field is absent.
    #[error("{0}")]
    Missing(String),
    /// A parameter or field is invalid.
    #[error("{0}")]
    Invalid(String),
    /// The request exceeds a limit on size, nesting or versions.
    #[error("{0}")]
    TooLarge(String),
    #[error("{1}")]
    NotFound(MissingPart, String),
    #[error("{0}")]
    NameExists(String),
    #[error("{0}")]
    VersionExists(String),
    /// A document that was written directly as a config is unusable.
    #[error(
        "config \"{}\" in namespace \"{}\", group \"{}\" is malformed: {reason}; correct it or \
         roll it back",
        .key.data_id(),
        .key.namespace(),
        .key.group()
    )]
    Malformed { key: GroupKey, reason: String },
    /// Other writes of this name kept the write from committing before its deadline.
    #[error("too many concurrent writes of \"{0}\"; nothing was written, try again")]
    Contended(String),
    #[error("{0}")]
    Denied(Denied),
    /// A replicated read or write failed, or the outcome of a write is unknown.
    #[error(transparent)]
    Failed(#[from] OperationError),
}

impl From<Denied> for AiError {
    fn from(denied: Denied) -> Self {
        Self::Denied(denied)
    }
}

impl From<NamingError> for AiError {
    fn from(error: NamingError) -> Self {
        match error {
            NamingError::Rejected { text, .. } => Self::Invalid(text),
            NamingError::Failed(failure) => Self::Failed(failure),
        }
    }
}

impl AiError {
    /// Returns the HTTP status.
    pub(crate) const fn status(&self) -> StatusCode {
        match self {
            Self::Missing(_) | Self::Invalid(_) | Self::TooLarge(_) => StatusCode::BAD_REQUEST,
            Self::NotFound(..) => StatusCode::NOT_FOUND,
            Self::NameExists(_) | Self::VersionExists(_) => StatusCode::CONFLICT,
            Self::Malformed { .. } => StatusCode::INTERNAL_SERVER_ERROR,
            Self::Contended(_) => StatusCode::SERVICE_UNAVAILABLE,
            Self::Denied(_) => StatusCode::FORBIDDEN,
            Self::Failed(failure) => failure.status(),
        }
    }

    /// Returns the `errorCode` of a gRPC response.
    pub(crate) fn grpc_code(&self) -> u64 {
        match self.status() {
            // The SDKs take 503 as a rate limit. Failed config writes have code 500 too.
            StatusCode::SERVICE_UNAVAILABLE => 500,
            status => status.as_u16().into(),
        }
    }

    /// Returns the message for the client. It reports an unknown write outcome as such.
    pub(crate) fn client_message(&self) -> String {
        let message =
            if let Self::Failed(failure) = self { failure.client_message() } else { None };
        message.unwrap_or_else(|| self.to_string())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use quorate_raft::error::ProposeError;

    use super::*;
    use crate::domain::error::Subject;

    #[test]
    fn unknown_outcome_is_reported_as_unknown() {
        let cause = ProposeError::OutcomeUnknown { waited: Duration::from_secs(5) };
        let error = AiError::from(OperationError::Propose { subject: Subject::Changes(3), cause });
        assert_eq!(error.client_message(), "data publish outcome unknown, changes=3");
        assert_eq!((error.status().as_u16(), error.grpc_code()), (503, 500));
    }
}
