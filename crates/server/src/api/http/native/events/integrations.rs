//! `/quorate/v1/endpoints` and `/quorate/v1/webhooks`.

use hyper::StatusCode;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::api::http::native::pipeline::reply::{Json, NativeResult, coded_error, failed, ok};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::http::response::audit_subject::AuditSubject;
use crate::api::http::response::error_code::{ApiErrorCode, WithErrorCode};
use crate::api::http::response::{EarlyResponse, Response};
use crate::api::native_types::integrations::{EndpointList, WebhookList};
use crate::codec::json_body;
use crate::domain::events::filter::FilterError;
use crate::domain::integrations::delivery::TestDelivery;
use crate::domain::integrations::endpoint::EndpointSummary;
use crate::domain::integrations::error::IntegrationError;
use crate::domain::integrations::webhook::SkipScope;
use crate::domain::integrations::webhook_api::WebhookSummary;
use crate::platform::http_client::Url;

/// Maximum size of a request body, which exceeds the sum of the limits of its fields.
const MAX_BODY_BYTES: usize = 64 << 10;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "RotateSecret"))]
struct RotateRequest {
    /// Signing secret: whsec_ followed by 24 to 64 bytes in Base64, or the secret of a DingTalk or
    /// Feishu bot, for which it is required.
    secret: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "SkipEvents"))]
struct SkipRequest {
    /// Discard all undelivered events.
    #[serde(default)]
    all: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
struct NoParameters {}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct DeletedIntegration {
    name: String,
}

/// Returns the name that follows `/quorate/v1/endpoints/` or `/quorate/v1/webhooks/`.
fn name(request: &NativeRequest) -> &str {
    request.path().split('/').nth(4).unwrap_or_default()
}

/// Returns a response with the details for the audit record. The request body is not recorded,
/// because it holds secrets.
fn audited<T: Serialize>(body: &T, details: &Value) -> Json<T> {
    ok(body).audited(Some(AuditSubject::from_json(details)))
}

/// Parses a JSON body. An empty body is an empty object.
fn parse<T: DeserializeOwned>(request: &NativeRequest) -> NativeResult<T> {
    let bytes = request.body();
    if bytes.len() > MAX_BODY_BYTES {
        let text = format!("the request body exceeds {MAX_BODY_BYTES} bytes");
        return Err(coded_error(StatusCode::PAYLOAD_TOO_LARGE, ApiErrorCode::TooLarge, &text));
    }
    json_body::parse(if bytes.is_empty() { b"{}".as_slice() } else { bytes }).map_err(|error| {
        let text = format!("invalid request body: {error}");
        coded_error(StatusCode::BAD_REQUEST, ApiErrorCode::InvalidRequest, &text)
    })
}

pub(crate) async fn list_endpoints(request: NativeRequest) -> NativeResult<Json<EndpointList>> {
    Ok(ok(&EndpointList { endpoints: request.app.integrations.endpoints() }))
}

pub(crate) async fn get_endpoint(request: NativeRequest) -> NativeResult<Json<EndpointSummary>> {
    let endpoint = request.app.integrations.endpoint(name(&request))?;
    Ok(ok(&endpoint))
}

pub(crate) async fn set_endpoint(request: NativeRequest) -> NativeResult<Json<EndpointSummary>> {
    let app = &request.app;
    let settings = parse(&request)?;
    let endpoint = app.integrations.set_endpoint(name(&request), &settings, app.deadline()).await?;
    Ok(audited(&endpoint, &audited_endpoint(&endpoint)))
}

pub(crate) async fn delete_endpoint(
    request: NativeRequest,
) -> NativeResult<Json<DeletedIntegration>> {
    let app = &request.app;
    let name = name(&request);
    app.integrations.delete_endpoint(name, app.deadline()).await?;
    Ok(ok(&DeletedIntegration { name: name.to_owned() }))
}

pub(crate) async fn list_webhooks(request: NativeRequest) -> NativeResult<Json<WebhookList>> {
    Ok(ok(&WebhookList { webhooks: request.app.integrations.webhooks() }))
}

pub(crate) async fn get_webhook(request: NativeRequest) -> NativeResult<Json<WebhookSummary>> {
    let webhook = request.app.integrations.webhook(name(&request))?;
    Ok(ok(&webhook))
}

pub(crate) async fn set_webhook(request: NativeRequest) -> NativeResult<Json<WebhookSummary>> {
    let app = &request.app;
    let settings = parse(&request)?;
    let webhook = app.integrations.set_webhook(name(&request), settings, app.deadline()).await?;
    let details = json!({
        "endpoint": webhook.endpoint, "filter": webhook.filter, "format": webhook.format,
    });
    Ok(audited(&webhook, &details))
}

pub(crate) async fn delete_webhook(
    request: NativeRequest,
) -> NativeResult<Json<DeletedIntegration>> {
    let app = &request.app;
    let name = name(&request);
    app.integrations.delete_webhook(name, app.deadline()).await?;
    Ok(ok(&DeletedIntegration { name: name.to_owned() }))
}

pub(crate) async fn resume_webhook(request: NativeRequest) -> NativeResult<Json<WebhookSummary>> {
    let app = &request.app;
    let NoParameters {} = parse(&request)?;
    let webhook = app.integrations.resume_webhook(name(&request), app.deadline()).await?;
    Ok(ok(&webhook))
}

pub(crate) async fn rotate_secret(request: NativeRequest) -> NativeResult<Json<WebhookSummary>> {
    let app = &request.app;
    let RotateRequest { secret } = parse(&request)?;
    let webhook =
        app.integrations.rotate_secret(name(&request), secret.as_deref(), app.deadline()).await?;
    Ok(ok(&webhook))
}

pub(crate) async fn skip_events(request: NativeRequest) -> NativeResult<Json<WebhookSummary>> {
    let app = &request.app;
    let SkipRequest { all } = parse(&request)?;
    let scope = if all { SkipScope::Backlog } else { SkipScope::NextEvent };
    let webhook = app.integrations.skip_events(name(&request), scope, app.deadline()).await?;
    Ok(audited(&webhook, &json!({"cursor": webhook.cursor})))
}

pub(crate) async fn test_webhook(request: NativeRequest) -> NativeResult<Json<TestDelivery>> {
    let app = &request.app;
    let NoParameters {} = parse(&request)?;
    let user = request.caller().user();
    let result = app.integrations.test_webhook(name(&request), user, app.deadline()).await?;
    Ok(ok(&result))
}

/// Describes an endpoint by its origin, because some services put a token in the URL's path.
fn audited_endpoint(endpoint: &EndpointSummary) -> Value {
    let origin = Url::parse(&endpoint.url).ok().map(|url| url.origin().ascii_serialization());
    json!({"origin": origin, "namespaces": endpoint.namespaces, "headers": endpoint.header_names})
}

impl From<IntegrationError> for EarlyResponse {
    fn from(error: IntegrationError) -> Self {
        Self::new(render_error(&error))
    }
}

fn render_error(error: &IntegrationError) -> Response {
    let render = |status, code| *coded_error(status, code, &error.to_string());
    let invalid = || render(StatusCode::BAD_REQUEST, ApiErrorCode::InvalidRequest);
    match error {
        IntegrationError::Invalid { field, .. }
        | IntegrationError::Filter(FilterError::Pattern(field)) => {
            invalid().with_detail("kind", "integration").with_detail("field", field)
        }
        IntegrationError::Filter(_) => {
            invalid().with_detail("kind", "integration").with_detail("field", "types")
        }
        IntegrationError::NotFound { kind, name } => {
            let response = render(StatusCode::NOT_FOUND, ApiErrorCode::NotFound);
            response.with_detail("kind", kind).with_detail("name", name)
        }
        IntegrationError::InUse { .. } => {
            render(StatusCode::CONFLICT, ApiErrorCode::InUse).with_detail("kind", "endpoint")
        }
        IntegrationError::Limit { kind, .. } => {
            render(StatusCode::CONFLICT, ApiErrorCode::QuotaExceeded).with_detail("limit", kind)
        }
        IntegrationError::NothingToSkip(_) => render(StatusCode::CONFLICT, ApiErrorCode::Conflict)
            .with_detail("kind", "nothing_to_skip"),
        IntegrationError::NoClusterSecret => render(StatusCode::CONFLICT, ApiErrorCode::Conflict)
            .with_detail("kind", "no_cluster_secret"),
        IntegrationError::Random => {
            render(StatusCode::INTERNAL_SERVER_ERROR, ApiErrorCode::Internal)
        }
        IntegrationError::Operation(failure) => *failed(failure),
    }
}

#[cfg(test)]
pub(crate) mod docs {
    use super::*;
    use crate::api::http::native::openapi::prelude::*;
    use crate::domain::integrations::endpoint::EndpointRequest;
    use crate::domain::integrations::webhook_api::WebhookRequest;

    fn name() -> Param {
        let name = Param::text("name", "Name of the endpoint or webhook").in_path();
        name.with("pattern", "^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$")
    }

    pub(crate) fn list_endpoints() -> OperationSpec {
        OperationSpec::new(Tag::Integrations, "listEndpoints", "List the endpoints")
            .response(200, "The endpoints, sorted by name")
    }

    pub(crate) fn get_endpoint() -> OperationSpec {
        OperationSpec::new(Tag::Integrations, "getEndpoint", "Get an endpoint")
            .param(name())
            .response(200, "The endpoint")
            .response(404, "The endpoint does not exist")
    }

    pub(crate) fn set_endpoint() -> OperationSpec {
        OperationSpec::new(Tag::Integrations, "setEndpoint", "Create or replace an endpoint")
            .param(name())
            .body::<EndpointRequest>()
            .response(200, "The endpoint")
            .response(404, "The request keeps a part of an endpoint that does not exist")
            .response(409, "There are too many endpoints, or the node has no cluster secret")
            .response(413, "The request body exceeds 64 KiB")
    }

    pub(crate) fn delete_endpoint() -> OperationSpec {
        OperationSpec::new(Tag::Integrations, "deleteEndpoint", "Delete an endpoint")
            .param(name())
            .response(200, "The name that was deleted")
            .response(404, "The endpoint does not exist")
            .response(409, "The endpoint is in use")
    }

    pub(crate) fn list_webhooks() -> OperationSpec {
        OperationSpec::new(Tag::Integrations, "listWebhooks", "List the webhooks")
            .response(200, "The webhooks, sorted by name")
    }

    pub(crate) fn get_webhook() -> OperationSpec {
        OperationSpec::new(Tag::Integrations, "getWebhook", "Get a webhook")
            .param(name())
            .response(200, "The webhook")
            .response(404, "The webhook does not exist")
    }

    pub(crate) fn set_webhook() -> OperationSpec {
        OperationSpec::new(Tag::Integrations, "setWebhook", "Create or replace a webhook")
            .param(name())
            .body::<WebhookRequest>()
            .response(200, "The webhook")
            .response(404, "The endpoint does not exist")
            .response(409, "There are too many webhooks, or the node has no cluster secret")
            .response(413, "The request body exceeds 64 KiB")
    }

    pub(crate) fn delete_webhook() -> OperationSpec {
        OperationSpec::new(Tag::Integrations, "deleteWebhook", "Delete a webhook")
            .param(name())
            .response(200, "The name that was deleted")
            .response(404, "The webhook does not exist")
    }

    pub(crate) fn resume_webhook() -> OperationSpec {
        OperationSpec::new(
            Tag::Integrations,
            "resumeWebhook",
            "Resume a disabled or suspended webhook, or retry a failing one now",
        )
        .param(name())
        .optional_body::<NoParameters>()
        .response(200, "The webhook")
        .response(404, "The webhook does not exist")
    }

    pub(crate) fn rotate_secret() -> OperationSpec {
        OperationSpec::new(
            Tag::Integrations,
            "rotateWebhookSecret",
            "Replace the signing secret, and sign with both for 24 hours",
        )
        .param(name())
        .optional_body::<RotateRequest>()
        .response(200, "The webhook")
        .response(404, "The webhook does not exist")
        .response(409, "The node has no cluster secret")
        .response(413, "The request body exceeds 64 KiB")
    }

    pub(crate) fn skip_events() -> OperationSpec {
        OperationSpec::new(
            Tag::Integrations,
            "skipWebhookEvents",
            "Discard the next undelivered event",
        )
        .param(name())
        .optional_body::<SkipRequest>()
        .response(200, "The webhook")
        .response(404, "The webhook does not exist")
        .response(409, "There is no undelivered event")
        .response(413, "The request body exceeds 64 KiB")
    }

    pub(crate) fn test_webhook() -> OperationSpec {
        OperationSpec::new(
            Tag::Integrations,
            "testWebhook",
            "Send a webhook.test event from this node",
        )
        .param(name())
        .optional_body::<NoParameters>()
        .response(200, "The result of the delivery")
        .response(404, "The webhook does not exist")
    }
}
