//! Errors of the AI registry.

use quorate_core::key::GroupKey;

use crate::auth::{AiName, Denied};
use crate::codec::date::iso8601;
use crate::domain::operation::error::OperationError;
use crate::domain::operation::naming_error::NamingError;
use crate::domain::operation::policy_violation::PolicyViolation;
use crate::domain::rollout::error::RolloutError;

/// The kind of resource that a request did not find.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MissingPart {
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
pub enum AiError {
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
    /// The namespace's policy blocks a direct write.
    #[error("{message}")]
    Blocked { message: String, failure: Box<OperationError> },
    /// A request for approval was not accepted.
    #[error("{0}")]
    NotRequested(String),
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

impl From<RolloutError> for AiError {
    fn from(error: RolloutError) -> Self {
        if let RolloutError::Failed(failure) = error {
            return Self::Failed(failure);
        }
        Self::NotRequested(error.to_string())
    }
}

impl AiError {
    /// Converts the failure of a write. A policy violation names the registry's entry and options
    /// instead of those of a config.
    pub(super) fn from_write(name: &AiName, failure: OperationError) -> Self {
        let OperationError::Policy { violation, .. } = &failure else { return failure.into() };
        let obstacle = match &**violation {
            PolicyViolation::ApprovalRequired { approvals, .. } => {
                let plural = if *approvals == 1 { "" } else { "s" };
                format!("need {approvals} approval{plural} under the namespace's policy")
            }
            PolicyViolation::RolloutRequired { .. } => {
                "need a rollout under the namespace's policy".to_owned()
            }
            PolicyViolation::Frozen { freeze, .. } if freeze.reason.is_empty() => {
                format!("are frozen until {}", iso8601(freeze.until_ms))
            }
            PolicyViolation::Frozen { freeze, .. } => {
                format!("are frozen until {} ({})", iso8601(freeze.until_ms), freeze.reason)
            }
            PolicyViolation::InvalidStoredPolicy { .. }
            | PolicyViolation::DifferentStrategies { .. }
            | PolicyViolation::GrayPolicy { .. }
            | PolicyViolation::NamespaceProtected { .. }
            | PolicyViolation::NothingToFreeze { .. }
            | PolicyViolation::EndsFreeze { .. } => return failure.into(),
        };
        let message = format!(
            "changes to \"{}\" in the AI registry of namespace \"{}\" {obstacle}; request the change \
             in the console, or pass --request-approval to `quorate mcp` or `quorate agent-card` \
             (API: requestApproval=true); an administrator can bypass the policy with --emergency \
             REASON (API: emergency=REASON)",
            name.name(),
            name.namespace()
        );
        Self::Blocked { message, failure: Box::new(failure) }
    }

    /// Returns the failure of the underlying read or write, if that is the cause.
    pub(super) fn operation_failure(&self) -> Option<&OperationError> {
        if let Self::Blocked { failure, .. } = self {
            return Some(failure.as_ref());
        }
        if let Self::Failed(failure) = self { Some(failure) } else { None }
    }

    /// Returns the message for the client. It reports an unknown write outcome as such.
    pub(crate) fn client_message(&self) -> String {
        let message =
            if let Self::Failed(failure) = self { failure.client_message() } else { None };
        message.unwrap_or_else(|| self.to_string())
    }
}
