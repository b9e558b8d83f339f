//! Handlers that show and stop beta gray releases.

use hyper::StatusCode;
use quorate_core::command::{Outcome, Reply};
use quorate_core::model::gray::BETA;

use super::super::envelope::{ApiError, ApiVersion, ResultCode, rest, result, success};
use super::{AdminRequest, responses};
use crate::api::http::response::Response;
use crate::api::http::response::budget::with_content;
use crate::auth::{Allowed, Read};
use crate::codec::json_size::escaped_bytes;
use crate::domain::config;

pub(super) async fn beta(request: &AdminRequest) -> Result<Response, ApiError> {
    let key: Allowed<Read, _> = request.authorized_key(&request.checked_params()?)?;
    let node = &request.app.node;
    let version = request.version;
    let releases = config::published_versions(node, &key).releases;
    // Show only an active beta release. One that ended when its config was deleted is still stored,
    // for rollback.
    let gray =
        releases.and_then(|releases| releases.get(BETA).filter(|gray| gray.is_active()).cloned());
    if gray.is_none() && !matches!(version, ApiVersion::V1 | ApiVersion::Console) {
        return Err(ApiError::not_found("Config is not in beta."));
    }
    let formal = config::entry(node, &key).filter(|_| version == ApiVersion::Console);
    let bytes = gray.as_ref().map_or(0, |gray| escaped_bytes(&gray.content));
    let write = move || {
        let gray = gray.as_ref();
        let kind = formal.map(|entry| entry.content_type().as_str());
        if version == ApiVersion::V1 {
            return rest(
                200,
                Some("query beta ok"),
                gray.map(|gray| responses::beta_v1(&key, gray)),
            );
        }
        success(gray.map(|gray| responses::gray_v3(&key, gray, kind)))
    };
    Ok(with_content(&request.app, bytes, write).await?)
}

pub(super) async fn stop_beta(request: AdminRequest) -> Result<Response, ApiError> {
    let (key, write_source) = {
        let params = request.checked_params()?;
        (request.authorized_key(&params)?, request.write_source(&params)?)
    };
    let has_note = !write_source.note.is_empty();
    let node = &request.app.node;
    let deadline = request.app.deadline();
    let ended = config::stop_gray(node, key, vec![BETA.to_owned()], write_source, deadline).await;
    Ok(match (request.version, ended) {
        (ApiVersion::Admin, Ok(Reply { outcome: Outcome::Absent, .. })) => {
            result(StatusCode::OK, ResultCode(30000, "remove beta data error"), false)
        }
        (ApiVersion::V1, Ok(_)) => rest(200, Some("stop beta ok"), true),
        (_, Ok(_)) => success(true),
        // If the request has a change note, return the actual error. The note may be the cause, and
        // Nacos's fixed error text would not report that. The same holds for a policy or a rollout.
        (_, Err(failure)) if has_note || failure.is_blocked() => return Err(failure.into()),
        (ApiVersion::V1, Err(failure)) => {
            tracing::warn!(%failure, "failed to stop beta release");
            rest(500, Some("remove beta data error"), false)
        }
        (_, Err(failure)) => {
            tracing::warn!(%failure, "failed to stop beta release");
            result(StatusCode::OK, ResultCode(30000, "remove beta data error"), false)
        }
    })
}
