//! The errors for AI registry routes that this node does not serve.

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::StatusCode;
use hyper::body::Body;
use tokio::time::timeout_at;

use crate::api::http::nacos::envelope::{ResultCode, result};
use crate::api::http::response::error_code::{ApiErrorCode, WithErrorCode};
use crate::api::http::response::{Response, error_page};
use crate::api::state::App;
use crate::settings::AiSettings;

const HTTP_CLIENTS: &str = "client requests over HTTP";

/// Returns the response of an MCP or agent route while the AI registry is disabled.
pub(super) fn disabled(path: &str) -> Response {
    error_page(StatusCode::NOT_FOUND, AiSettings::DISABLED, path)
        .with_code(ApiErrorCode::FeatureDisabled)
}

/// Returns the part of Nacos's AI registry that a path belongs to, if Quorate lacks that part.
pub(super) fn unsupported_feature(path: &str) -> Option<&'static str> {
    let path = path.strip_prefix("/nacos").unwrap_or(path).strip_prefix("/v3/")?;
    let (api, rest) = path
        .split_once("/ai/")
        .filter(|(api, _)| matches!(*api, "admin" | "client" | "console"))?;
    match rest.split('/').next()? {
        "prompt" => Some("prompts"),
        "skills" => Some("skills"),
        "agentspecs" => Some("agent specs"),
        "mcp" | "a2a" | "agents" if api == "client" => Some(HTTP_CLIENTS),
        _ => None,
    }
}

/// Returns the response of an unsupported route. It first discards the body, because
/// a client that is still uploading an archive would see a reset connection instead of the error.
pub(super) async fn unsupported<B>(app: App, feature: &'static str, mut body: B) -> Response
where
    B: Body<Data = Bytes> + Unpin,
{
    let discard = async { while body.frame().await.is_some_and(|frame| frame.is_ok()) {} };
    // After the deadline, respond anyway.
    timeout_at(app.deadline(), discard).await.unwrap_or_default();
    let message = if feature == HTTP_CLIENTS {
        format!("{feature} are not supported by the AI registry: set nacosAiTransportMode to grpc")
    } else {
        AiSettings::unsupported(feature)
    };
    result(StatusCode::NOT_IMPLEMENTED, ResultCode(501, "not supported"), message)
        .with_code(ApiErrorCode::NotSupported)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_missing_ai_routes_are_unsupported() {
        for (path, expected) in [
            ("/nacos/v3/client/ai/prompt", Some("prompts")),
            ("/nacos/v3/admin/ai/skills/version/download", Some("skills")),
            ("/v3/console/ai/agentspecs/", Some("agent specs")),
            ("/nacos/v3/admin/ai/mcp/other", None),
            ("/nacos/v3/admin/ai/prompts", None),
            ("/nacos/v3/admin/cs/ai/prompt", None),
            ("/nacos/v2/admin/ai/prompt", None),
        ] {
            assert_eq!(unsupported_feature(path), expected, "{path}");
        }
    }
}
