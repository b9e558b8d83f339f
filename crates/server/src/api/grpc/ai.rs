//! Dispatches the requests of the AI registry. Every failure has the request's own response type,
//! because the SDKs reconnect after an `ErrorResponse`.

use super::handler_context::{HandlerOutput, RequestContext};
use super::{agent, mcp};
use crate::auth::{Action, RequiredAccess};
use crate::codec::lenient_json::JsonFields;

/// The supported request types of the AI registry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AiRequestKind {
    QueryMcp,
    ReleaseMcp,
    McpEndpoint,
    QueryAgent,
    ReleaseAgent,
    AgentEndpoint,
    AgentEndpoints,
}

impl AiRequestKind {
    pub(super) fn find(name: &str) -> Option<Self> {
        Some(match name {
            "QueryMcpServerRequest" => Self::QueryMcp,
            "ReleaseMcpServerRequest" => Self::ReleaseMcp,
            "McpServerEndpointRequest" => Self::McpEndpoint,
            "QueryAgentCardRequest" => Self::QueryAgent,
            "ReleaseAgentCardRequest" => Self::ReleaseAgent,
            "AgentEndpointRequest" => Self::AgentEndpoint,
            "BatchAgentEndpointRequest" => Self::AgentEndpoints,
            _ => return None,
        })
    }

    /// Returns the permission that is checked before any field is read.
    pub(super) const fn required_access(self) -> RequiredAccess {
        match self {
            Self::QueryMcp | Self::QueryAgent => RequiredAccess::Ai(Action::Read),
            Self::ReleaseMcp
            | Self::McpEndpoint
            | Self::ReleaseAgent
            | Self::AgentEndpoint
            | Self::AgentEndpoints => RequiredAccess::Ai(Action::Write),
        }
    }

    pub(super) const fn response(self) -> &'static str {
        match self {
            Self::QueryMcp => "QueryMcpServerResponse",
            Self::ReleaseMcp => "ReleaseMcpServerResponse",
            Self::McpEndpoint => "McpServerEndpointResponse",
            Self::QueryAgent => "QueryAgentCardResponse",
            Self::ReleaseAgent => "ReleaseAgentCardResponse",
            Self::AgentEndpoint | Self::AgentEndpoints => "AgentEndpointResponse",
        }
    }

    pub(super) async fn handle(
        self,
        context: RequestContext<'_>,
        fields: &JsonFields,
    ) -> HandlerOutput {
        match self {
            Self::QueryMcp => mcp::query(context, fields).await,
            Self::ReleaseMcp => Box::pin(mcp::release(context, fields)).await,
            Self::McpEndpoint => Box::pin(mcp::endpoint(context, fields)).await,
            Self::QueryAgent => Box::pin(agent::query(context, fields)).await,
            Self::ReleaseAgent => Box::pin(agent::release(context, fields)).await,
            Self::AgentEndpoint => Box::pin(agent::endpoint(context, fields)).await,
            Self::AgentEndpoints => Box::pin(agent::batch_endpoints(context, fields)).await,
        }
    }
}
