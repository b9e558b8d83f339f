//! The parts of the AI registry that this node supports: the abilities that it advertises, and the
//! errors for requests that it does not serve.

use super::http2::Message;
use super::payload::{GrpcError, JsonObject, encode_response};
use crate::settings::AiSettings;

/// Nacos's error code for an ability that the server lacks.
const NOT_IMPLEMENTED: u64 = 501;
const REMOTE_DISCOVERY: &str = "the remote agent discovery requests of Nacos 3.3";

/// Returns the `abilityTable` of a `SetupAckRequest`. Unsupported abilities are `false` rather than
/// absent, because the Java SDK 3.2 treats an absent key as supported.
pub(super) const fn ability_table(settings: &AiSettings) -> &'static [u8] {
    if settings.is_enabled {
        br#"{"supportPersistentInstanceByGrpc":true,"fuzzyWatch":true,"lock":true,"mcp":true,"agent":true,"agentCardV1":true,"mcpDraftRelease":false,"radV1":false,"radWatchV1":false}"#
    } else {
        // Clients check `mcp` or `agent` before they consult the other AI abilities.
        br#"{"supportPersistentInstanceByGrpc":true,"fuzzyWatch":true,"lock":true,"mcp":false,"agent":false}"#
    }
}

/// Returns the error for an MCP or agent request while the AI registry is disabled.
pub(super) fn disabled() -> GrpcError {
    GrpcError::new(NOT_IMPLEMENTED, AiSettings::DISABLED)
}

/// Returns the response to a request for a part of Nacos's AI registry that Quorate lacks. It has
/// the request's own response type, because clients reconnect after an `ErrorResponse`.
pub(super) fn unsupported_response(request: &str) -> Option<Message> {
    let (response, feature) = match request {
        "QueryPromptRequest" => ("QueryPromptResponse", "prompts"),
        // A client sends these only if it ignores the ability `radV1`.
        "AgentSearchRpcRequest" => ("AgentSearchResponse", REMOTE_DISCOVERY),
        "AgentDiscoveryRpcRequest" => ("AgentDiscoveryResponse", REMOTE_DISCOVERY),
        "AgentPublishRpcRequest" => ("AgentPublishRpcResponse", REMOTE_DISCOVERY),
        "AgentSubscribeRpcRequest" => ("AgentSubscribeRpcResponse", REMOTE_DISCOVERY),
        "AgentUnsubscribeRpcRequest" => ("AgentUnsubscribeRpcResponse", REMOTE_DISCOVERY),
        "AgentEndpointRegisterRpcRequest" | "AgentEndpointDeregisterRpcRequest" => {
            ("AgentEndpointOperationResponse", REMOTE_DISCOVERY)
        }
        _ => return None,
    };
    let error = GrpcError::new(NOT_IMPLEMENTED, AiSettings::unsupported(feature));
    Some(encode_response(response, JsonObject::response(&Err(error)).flag("success", false)))
}
