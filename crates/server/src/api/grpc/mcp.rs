//! MCP server requests over gRPC. Each handler parses the fields, calls a domain operation, and
//! renders the response.

use quorate_core::naming::{Instance, Metadata, ServiceKey};

use super::ai_request::{
    author, deregister_endpoints, namespace, output, register_endpoints, required, text,
};
use super::handler_context::{HandlerOutput, RequestContext};
use super::payload::GrpcError;
use crate::auth::{AGENT_ENDPOINTS_GROUP, ActionMarker, AiName, Allowed};
use crate::codec::lenient_json::JsonFields;
use crate::domain::ai::changes::{AiWrite, PolicyPath};
use crate::domain::ai::error::AiError;
use crate::domain::ai::instances;
use crate::domain::ai::mcp::query;
use crate::domain::ai::mcp::save::{SaveMode, save};
use crate::domain::ai::mcp::specification::SentSpecifications;
use crate::domain::discovery::instances::RegistrationKind;
use crate::platform::blocking::{LARGE_BYTES, off_thread};

const REGISTER: &str = "registerEndpoint";
const DEREGISTER: &str = "deregisterEndpoint";
/// The instance metadata key in which Nacos records the version that a client registered for.
const VERSION_METADATA: &str = "_mcp_server_version";

fn authorized_name<A: ActionMarker>(
    context: RequestContext<'_>,
    fields: &JsonFields,
) -> Result<Allowed<A, AiName>, GrpcError> {
    let name = AiName::new(namespace(fields)?, &required(fields, "mcpName")?);
    Ok(context.caller.authorize(name)?)
}

/// Handles `QueryMcpServerRequest`.
pub(super) async fn query(context: RequestContext<'_>, fields: &JsonFields) -> HandlerOutput {
    let app = &context.server.app;
    let result = async {
        let name = authorized_name(context, fields)?;
        let version = text(fields, "version")?;
        app.require_instance_lists().await.map_err(AiError::Failed)?;
        let detail = query::get(&app.ai, &name, version.as_deref())?;
        let is_large = detail.specification_bytes() > LARGE_BYTES;
        let json = off_thread(is_large, move || detail.to_json()).await;
        Ok(json.map_err(|_| GrpcError::new(500, "internal error while building the response"))??)
    };
    output(result.await, |object, json| object.raw("mcpServerDetailInfo", &json))
}

/// Handles `ReleaseMcpServerRequest`. The name in the specification counts, not `mcpName`.
pub(super) async fn release(context: RequestContext<'_>, fields: &JsonFields) -> HandlerOutput {
    let app = &context.server.app;
    let result = async {
        let sent = SentSpecifications {
            namespace: namespace(fields)?,
            default_name: None,
            server: fields.raw("serverSpecification"),
            tools: fields.raw("toolSpecification"),
            resources: fields.raw("resourceSpecification"),
            endpoint: fields.raw("endpointSpecification"),
        };
        if fields.flag("createDraft", false) != Ok(false) {
            let text = "drafts of MCP servers are not supported; release without `is_latest` to \
                        stage a version";
            return Err(GrpcError::new(501, text));
        }
        let specification = sent.parse().await?;
        let name = context.caller.authorize(specification.name.clone())?;
        let make_latest = specification.is_latest || app.ai_settings.promotes_releases;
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
        let mode = SaveMode::Release { make_latest };
        Ok(save(&app.ai, context.caller, write, &specification, mode).await?.output)
    };
    output(result.await, |object, id| object.text("mcpId", &id))
}

/// Handles `McpServerEndpointRequest`. A connection has one endpoint per service, as in Nacos. A
/// deregistration has no version, so it removes the address from every version.
pub(super) async fn endpoint(context: RequestContext<'_>, fields: &JsonFields) -> HandlerOutput {
    let app = &context.server.app;
    let result = async {
        let name = authorized_name(context, fields)?;
        let version = text(fields, "version")?;
        let metadata: Metadata = version.iter().map(|it| (VERSION_METADATA, it.as_str())).collect();
        let address = required(fields, "address")?;
        let port = required(fields, "port")?;
        let instance = instances::parse(&address, &port, metadata)?;
        let kind = required(fields, "type")?;
        match kind.as_str() {
            REGISTER => {
                let version = version.as_deref();
                let deadline = app.deadline();
                let service = query::endpoint_service(&app.ai, &name, version, deadline).await?;
                let endpoint = Box::new([instance]);
                register_endpoints(context, &name, service, endpoint, RegistrationKind::Single)
                    .await?;
            }
            DEREGISTER => {
                let address = instance.instance_address();
                let is_it = |service: &ServiceKey, other: &Instance| {
                    service.group() != AGENT_ENDPOINTS_GROUP && other.instance_address() == address
                };
                deregister_endpoints(context, &name, &address, is_it).await;
            }
            _ => {
                let text = format!("`type` must be {REGISTER} or {DEREGISTER}");
                return Err(GrpcError::new(400, text));
            }
        }
        Ok(kind)
    };
    output(result.await, |object, kind| object.text("type", &kind))
}
