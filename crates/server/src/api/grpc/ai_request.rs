//! The parts that MCP and agent requests share: their fields, their errors, and the endpoints that
//! they register on the connection.

use quorate_core::command::WriteSource;
use quorate_core::key::NamespaceId;
use quorate_core::naming::{Instance, InstanceAddress, ServiceKey};

use super::connection_services::RegisteredEndpoints;
use super::handler_context::{HandlerOutput, RequestContext};
use super::payload::{GrpcError, JsonObject};
use super::{config, naming};
use crate::api::params::NAMESPACE;
use crate::auth::{AiName, Allowed, Write};
use crate::codec::lenient_json::JsonFields;
use crate::domain::ai::error::AiError;
use crate::domain::discovery::instances::RegistrationKind;

impl From<AiError> for GrpcError {
    fn from(error: AiError) -> Self {
        let code = match &error {
            AiError::Missing(_) | AiError::Invalid(_) | AiError::TooLarge(_) => 400,
            AiError::Denied(_) => 403,
            AiError::NotFound(..) => 404,
            AiError::NameExists(_)
            | AiError::VersionExists(_)
            | AiError::Blocked { .. }
            | AiError::NotRequested(_) => 409,
            AiError::Malformed { .. } | AiError::Contended(_) => 500,
            AiError::Failed(failure) => match failure.status().as_u16() {
                // The SDKs take 503 as a rate limit. Failed config writes have code 500 too.
                503 => 500,
                code => code.into(),
            },
        };
        Self::new(code, error.client_message())
    }
}

/// Renders a handler's result. `more` adds the fields of a successful response.
pub(super) fn output<T>(
    result: Result<T, GrpcError>,
    more: impl FnOnce(JsonObject, T) -> JsonObject,
) -> HandlerOutput {
    match result {
        Ok(value) => {
            HandlerOutput { outcome: Ok(()), body: more(JsonObject::response(&Ok(())), value) }
        }
        Err(GrpcError { error, message, result: _ }) => {
            // Naming errors have a result code that would make them an `ErrorResponse`.
            let outcome = Err(GrpcError::new(error, message));
            HandlerOutput { body: JsonObject::response(&outcome), outcome }
        }
    }
}

/// Returns a string field, or `None` if it is absent or blank.
pub(super) fn text(fields: &JsonFields, name: &str) -> Result<Option<String>, GrpcError> {
    let invalid = |_| GrpcError::new(400, format!("`{name}` must be a string"));
    Ok(fields.text(name).map_err(invalid)?.filter(|text| !text.trim().is_empty()))
}

pub(super) fn required(fields: &JsonFields, name: &str) -> Result<String, GrpcError> {
    let missing = || GrpcError::new(400, format!("Required parameter `{name}` not present"));
    text(fields, name)?.ok_or_else(missing)
}

/// Returns the request's namespace. Blank means `public`.
pub(super) fn namespace(fields: &JsonFields) -> Result<NamespaceId, GrpcError> {
    let namespace = text(fields, "namespaceId")?.unwrap_or_default();
    NAMESPACE.check(&namespace).map_err(|it| GrpcError::new(400, it.explained().to_string()))?;
    NamespaceId::parse_or_public(&namespace).map_err(|it| GrpcError::new(400, it.to_string()))
}

/// Returns the author to record with a change.
pub(super) fn author(context: RequestContext<'_>) -> WriteSource {
    config::write_source(context.connection, context.caller, None, None)
}

/// Replaces the connection's endpoints in a service. They end with the connection.
pub(super) async fn register_endpoints(
    context: RequestContext<'_>,
    name: &Allowed<Write, AiName>,
    service: ServiceKey,
    instances: Box<[Instance]>,
    kind: RegistrationKind,
) -> Result<(), GrpcError> {
    let RequestContext { server, connection, caller } = context;
    let service = name.authorize_service(caller, service)?;
    naming::publish(server, connection, &service, instances.clone(), kind).await?;
    let endpoints = RegisteredEndpoints { name: AiName::clone(name), service, instances };
    connection.with_services(|services| services.record_endpoints(endpoints));
    Ok(())
}

/// Deregisters the connection's endpoint at `address` from each service in which `select` matches an
/// endpoint of the name. It works even if the version has been deleted since the registration.
pub(super) async fn deregister_endpoints(
    context: RequestContext<'_>,
    name: &Allowed<Write, AiName>,
    address: &InstanceAddress,
    select: impl Fn(&ServiceKey, &Instance) -> bool,
) {
    let RequestContext { server, connection, caller: _ } = context;
    let removed = connection.with_services(|services| {
        let selected = services.endpoints.values().filter(|it| {
            it.name == **name && it.instances.iter().any(|instance| select(&it.service, instance))
        });
        let selected: Vec<_> = selected.map(|it| it.service.clone()).collect();
        let mut removed = Vec::new();
        for service in selected {
            let overrides = naming::withdraw(server, connection, services, &service, address);
            if !services.published.contains(&*service) {
                services.endpoints.remove(&*service);
            }
            removed.extend(overrides.map(|it| (service, it)));
        }
        removed
    });
    let deadline = server.app.deadline();
    for (service, overrides) in removed.unwrap_or_default() {
        overrides.remove(&server.app.node, &service, deadline).await;
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use quorate_raft::error::ProposeError;

    use super::*;
    use crate::domain::operation::error::{OperationError, Subject};

    #[test]
    fn unknown_outcome_is_reported_as_unknown() {
        let cause = ProposeError::OutcomeUnknown { waited: Duration::from_secs(5) };
        let error = AiError::from(OperationError::Propose { subject: Subject::Changes(3), cause });
        let GrpcError { error: code, message, .. } = error.into();
        assert_eq!((code, &*message), (500, "data publish outcome unknown, changes=3"));
    }
}
