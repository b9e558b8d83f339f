//! `/quorate/v1/endpoints` and `/quorate/v1/webhooks`. Requests and responses are JSON, as described
//! in `docs/openapi.json`.

use bytes::Bytes;
use hyper::StatusCode;
use hyper::body::Body;
use hyper::http::request::Parts;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::api::http::audit_subject::AuditSubject;
use crate::api::http::body;
use crate::api::http::denial::forbidden;
use crate::api::http::error_code::{ApiErrorCode, WithErrorCode};
use crate::api::http::nacos::users::is_permitted_or_local;
use crate::api::http::request_sender::{Client, LOCAL_ONLY};
use crate::api::http::response::{PLAIN_JSON, Response, json as json_response, set_revision};
use crate::api::state::App;
use crate::codec::bounded_json::parse_measured;
use crate::domain::safe_changes::events::filter::FilterError;
use crate::domain::safe_changes::integrations::endpoint::EndpointSummary;
use crate::domain::safe_changes::integrations::error::IntegrationError;
use crate::domain::safe_changes::integrations::webhook::SkipScope;
use crate::platform::http_client::Url;

/// Maximum size of a request body, which exceeds the sum of the limits of its fields.
const MAX_BODY_BYTES: usize = 64 << 10;

/// The endpoint and webhook routes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum IntegrationRoute {
    ListEndpoints,
    GetEndpoint,
    SetEndpoint,
    DeleteEndpoint,
    ListWebhooks,
    GetWebhook,
    SetWebhook,
    DeleteWebhook,
    Resume,
    Rotate,
    Skip,
    Test,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RotateRequest {
    secret: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SkipRequest {
    #[serde(default)]
    all: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NoParameters {}

#[derive(Debug, thiserror::Error)]
enum IntegrationApiError {
    #[error("invalid request body: {0}")]
    Json(#[from] serde_json::Error),
    #[error("the request body exceeds {MAX_BODY_BYTES} bytes")]
    TooLarge,
    #[error(transparent)]
    Domain(#[from] IntegrationError),
}

/// The result of a successful request.
struct IntegrationReply {
    body: Value,
    /// The details for the audit record. The request body is not recorded, because it holds secrets.
    audited: Value,
}

impl From<Value> for IntegrationReply {
    fn from(body: Value) -> Self {
        Self { body, audited: Value::Null }
    }
}

/// Handles a request to any `IntegrationRoute`.
pub(crate) async fn handle<B>(
    app: App,
    client: Client,
    route: IntegrationRoute,
    parts: Parts,
    body: B,
) -> Response
where
    B: Body<Data = Bytes> + Unpin,
{
    let path = parts.uri.path();
    // An endpoint makes the cluster send requests, so it is restricted even without access control.
    if !client.caller.is_enforced() && !is_permitted_or_local(&client, &parts) {
        return forbidden(LOCAL_ONLY, path);
    }
    let buffered = match body::read_json(&app, body, path).await {
        Ok(buffered) => buffered,
        Err(rejection) => return *rejection,
    };
    // The name follows `/quorate/v1/endpoints/` or `/quorate/v1/webhooks/`.
    let name = path.split('/').nth(4).unwrap_or_default();
    // The revision of a query must not be ahead of its result.
    let read_at = parts.method.is_safe().then(|| app.node.store().revision());
    let mut response = match execute(&app, &client, route, name, &buffered.bytes).await {
        Ok(IntegrationReply { body, audited }) => {
            let mut response = json_response(StatusCode::OK, &PLAIN_JSON, &body);
            let subject = AuditSubject::from_body(&client, audited.to_string().as_bytes());
            AuditSubject::attach(subject, &mut response);
            response
        }
        Err(error) => error_response(&error),
    };
    set_revision(response.headers_mut(), read_at.unwrap_or_else(|| app.node.store().revision()));
    response
}

/// Parses a JSON body. An empty body is an empty object.
fn parse<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, IntegrationApiError> {
    if bytes.len() > MAX_BODY_BYTES {
        return Err(IntegrationApiError::TooLarge);
    }
    Ok(parse_measured(if bytes.is_empty() { b"{}".as_slice() } else { bytes })?)
}

async fn execute(
    app: &App,
    client: &Client,
    route: IntegrationRoute,
    name: &str,
    bytes: &[u8],
) -> Result<IntegrationReply, IntegrationApiError> {
    let (integrations, deadline) = (&app.integrations, app.deadline());
    Ok(match route {
        IntegrationRoute::ListEndpoints => json!({"endpoints": integrations.endpoints()}).into(),
        IntegrationRoute::GetEndpoint => json!(integrations.endpoint(name)?).into(),
        IntegrationRoute::SetEndpoint => {
            let endpoint = integrations.set_endpoint(name, &parse(bytes)?, deadline).await?;
            IntegrationReply { audited: audited_endpoint(&endpoint), body: json!(endpoint) }
        }
        IntegrationRoute::DeleteEndpoint => {
            integrations.delete_endpoint(name, deadline).await?;
            json!({"name": name}).into()
        }
        IntegrationRoute::ListWebhooks => json!({"webhooks": integrations.webhooks()}).into(),
        IntegrationRoute::GetWebhook => json!(integrations.webhook(name)?).into(),
        IntegrationRoute::SetWebhook => {
            let webhook = integrations.set_webhook(name, parse(bytes)?, deadline).await?;
            let audited = json!({
                "endpoint": webhook.endpoint, "filter": webhook.filter, "format": webhook.format,
            });
            IntegrationReply { audited, body: json!(webhook) }
        }
        IntegrationRoute::DeleteWebhook => {
            integrations.delete_webhook(name, deadline).await?;
            json!({"name": name}).into()
        }
        IntegrationRoute::Resume => {
            let NoParameters {} = parse(bytes)?;
            let webhook = integrations.resume_webhook(name, deadline).await?;
            json!(webhook).into()
        }
        IntegrationRoute::Rotate => {
            let RotateRequest { secret } = parse(bytes)?;
            let webhook = integrations.rotate_secret(name, secret.as_deref(), deadline).await?;
            json!(webhook).into()
        }
        IntegrationRoute::Skip => {
            let SkipRequest { all } = parse(bytes)?;
            let scope = if all { SkipScope::Backlog } else { SkipScope::NextEvent };
            let webhook = integrations.skip_events(name, scope, deadline).await?;
            IntegrationReply { audited: json!({"cursor": webhook.cursor}), body: json!(webhook) }
        }
        IntegrationRoute::Test => {
            let NoParameters {} = parse(bytes)?;
            let result = integrations.test_webhook(name, client.caller.user(), deadline).await?;
            json!(result).into()
        }
    })
}

/// Describes an endpoint by its origin, because some services put a token in the URL's path.
fn audited_endpoint(endpoint: &EndpointSummary) -> Value {
    let origin = Url::parse(&endpoint.url).ok().map(|url| url.origin().ascii_serialization());
    json!({"origin": origin, "namespaces": endpoint.namespaces, "headers": endpoint.header_names})
}

fn error_response(error: &IntegrationApiError) -> Response {
    let render = |status: StatusCode, code: ApiErrorCode| {
        json_response(status, &PLAIN_JSON, &json!({"error": error.to_string()})).with_code(code)
    };
    let invalid = || render(StatusCode::BAD_REQUEST, ApiErrorCode::InvalidRequest);
    let cause = match error {
        IntegrationApiError::Json(_) => return invalid(),
        IntegrationApiError::TooLarge => {
            return render(StatusCode::PAYLOAD_TOO_LARGE, ApiErrorCode::TooLarge);
        }
        IntegrationApiError::Domain(cause) => cause,
    };
    match cause {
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
        IntegrationError::Operation(failure) => {
            let text = failure.client_message().unwrap_or_else(|| failure.to_string());
            json_response(failure.status(), &PLAIN_JSON, &json!({"error": text}))
                .with_code_of(failure)
        }
    }
}
