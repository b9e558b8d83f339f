//! A2A agent requests over gRPC. Each handler parses the fields, calls a domain operation, and
//! renders the response.

use super::ai_request::{
    author, deregister_endpoints, namespace, output, register_endpoints, required, text,
};
use super::handler_context::{HandlerOutput, RequestContext};
use super::payload::GrpcError;
use crate::auth::{ActionMarker, AiName, Allowed, Write};
use crate::codec::lenient_json::JsonFields;
use crate::domain::ai::agent::card::{AgentCard, RegistrationType};
use crate::domain::ai::agent::endpoint::{
    self, AgentEndpoint, AgentInstances, MAX_BATCH_ENDPOINTS,
};
use crate::domain::ai::agent::layout;
use crate::domain::ai::agent::query::{self, CardQuery};
use crate::domain::ai::agent::release::{self, AgentRelease, AgentReleaseMode};
use crate::domain::ai::changes::{AiWrite, PolicyPath};
use crate::domain::ai::documents;
use crate::domain::ai::error::AiError;
use crate::domain::discovery::instances::RegistrationKind;

const REGISTER: &str = "registerEndpoint";
const DEREGISTER: &str = "deregisterEndpoint";
const REGISTER_BATCH: &str = "batchRegisterEndpoint";

fn invalid(message: impl Into<String>) -> GrpcError {
    GrpcError::new(400, message)
}

fn missing(field: &str) -> GrpcError {
    invalid(format!("Required parameter `{field}` not present"))
}

fn flag(fields: &JsonFields, name: &str) -> Result<bool, GrpcError> {
    fields.flag(name, false).map_err(|_| invalid(format!("{name} must be true or false")))
}

fn authorize<A: ActionMarker>(
    context: RequestContext<'_>,
    fields: &JsonFields,
    name: &str,
) -> Result<Allowed<A, AiName>, GrpcError> {
    Ok(context.caller.authorize(layout::agent_name(namespace(fields)?, name)?)?)
}

/// Handles `QueryAgentCardRequest`.
pub(super) async fn query(context: RequestContext<'_>, fields: &JsonFields) -> HandlerOutput {
    let app = &context.server.app;
    let result = async {
        let name = authorize(context, fields, &required(fields, "agentName")?)?;
        let mut version = text(fields, "version")?;
        let mut kind = text(fields, "registrationType")?;
        if is_swapped(version.as_deref(), kind.as_deref()) {
            std::mem::swap(&mut version, &mut kind);
        }
        let query = CardQuery {
            version: version.as_deref(),
            registration_type: kind.as_deref().map(RegistrationType::parse).transpose()?,
            client: &context.connection.id,
        };
        app.require_instance_lists().await.map_err(AiError::Failed)?;
        Ok(documents::encode(&query::card(&app.node, &name, query)?))
    };
    output(result.await, |object, card| object.raw("agentCardDetailInfo", &card))
}

/// Returns whether a query has its version and registration type in each other's field, as
/// `get_agent_card` of the Python SDK 3.2.0 sends them.
fn is_swapped(version: Option<&str>, registration_type: Option<&str>) -> bool {
    let is_type = |text: &str| RegistrationType::find(text).is_some();
    match (version, registration_type) {
        (Some(version), _) => is_type(version),
        (None, registration_type) => registration_type.is_some_and(|it| !is_type(it)),
    }
}

/// Handles `ReleaseAgentCardRequest`. The name in the card counts, not `agentName`.
pub(super) async fn release(context: RequestContext<'_>, fields: &JsonFields) -> HandlerOutput {
    let app = &context.server.app;
    let result = async {
        let card = AgentCard::parse(&fields.raw("agentCard").ok_or_else(|| missing("agentCard"))?)?;
        let name = authorize(context, fields, card.name())?;
        let kind = text(fields, "registrationType")?;
        let kind = kind.as_deref().map(RegistrationType::parse).transpose()?;
        let request = AgentRelease {
            card,
            mode: AgentReleaseMode::Ensure,
            registration_type: Some(kind.unwrap_or(RegistrationType::Service)),
            is_latest: flag(fields, "setAsLatest")?,
        };
        let source = author(context);
        let writer = context.connection.config_writer();
        let write = AiWrite {
            name: &name,
            caller: context.caller,
            source: &source,
            writer: Some(&writer),
            path: &PolicyPath::Direct,
            deadline: app.deadline(),
        };
        Ok(release::release(&app.ai, write, &request).await.map(drop)?)
    };
    output(result.await, |object, ()| object)
}

/// Handles `AgentEndpointRequest`. A registration replaces the connection's endpoints of the
/// version. A deregistration keeps the endpoints of a batch that have another address or port.
pub(super) async fn endpoint(context: RequestContext<'_>, fields: &JsonFields) -> HandlerOutput {
    let result = async {
        let name = authorize(context, fields, &required(fields, "agentName")?)?;
        let sent = fields.object("endpoint").map_err(|_| invalid("endpoint must be an object"))?;
        let sent = read_endpoint(&sent.ok_or_else(|| missing("endpoint"))?)?;
        let AgentInstances { service, instances } = endpoint::to_instances(&name, &[sent])?;
        let kind = required(fields, "type")?;
        match kind.as_str() {
            REGISTER => {
                register_endpoints(context, &name, service, instances, RegistrationKind::Single)
                    .await?
            }
            DEREGISTER => {
                let named = instances.first().ok_or_else(|| missing("endpoint"))?;
                let address = named.instance_address();
                deregister_endpoints(context, &name, &address, |it, _| *it == service).await;
            }
            _ => return Err(invalid(format!("type must be {REGISTER} or {DEREGISTER}"))),
        }
        Ok(kind)
    };
    output(result.await, |object, kind| object.text("type", &kind))
}

/// Handles `BatchAgentEndpointRequest`: replaces the connection's endpoints of one version.
pub(super) async fn batch_endpoints(
    context: RequestContext<'_>,
    fields: &JsonFields,
) -> HandlerOutput {
    let result = async {
        let name = authorize::<Write>(context, fields, &required(fields, "agentName")?)?;
        if text(fields, "type")?.is_some_and(|kind| kind != REGISTER_BATCH) {
            return Err(invalid(format!("type must be {REGISTER_BATCH}")));
        }
        let sent = fields.objects("endpoints").ok().filter(|it| it.len() <= MAX_BATCH_ENDPOINTS);
        let sent = sent.ok_or_else(|| {
            invalid(format!("endpoints must be an array of at most {MAX_BATCH_ENDPOINTS} objects"))
        })?;
        let sent = sent.iter().map(read_endpoint).collect::<Result<Vec<_>, _>>()?;
        let AgentInstances { service, instances } = endpoint::to_instances(&name, &sent)?;
        register_endpoints(context, &name, service, instances, RegistrationKind::Batch).await
    };
    output(result.await, |object, ()| object.text("type", REGISTER_BATCH))
}

fn read_endpoint(fields: &JsonFields) -> Result<AgentEndpoint, GrpcError> {
    let optional = |name| text(fields, name).map(Option::unwrap_or_default);
    Ok(AgentEndpoint {
        address: optional("address")?,
        // The domain rejects port 0 and names the valid range.
        port: optional("port")?.parse().unwrap_or(0),
        version: text(fields, "version")?.ok_or_else(|| missing("endpoint.version"))?,
        transport: optional("transport")?,
        path: optional("path")?,
        supports_tls: flag(fields, "supportTls")?,
        protocol: optional("protocol")?,
        query: optional("query")?,
        protocol_version: optional("protocolVersion")?,
        tenant: optional("tenant")?,
    })
}
