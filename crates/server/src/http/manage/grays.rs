//! Handlers that show and stop beta gray releases.

use hyper::StatusCode;
use quorate_core::command::{Outcome, Reply};
use quorate_core::kind::gray::BETA;

use super::super::envelope::{Code, Dialect, Trouble, rest, result, success};
use super::super::large::with_content;
use super::super::response::Response;
use super::{ManageRequest, rows};
use crate::access::{Allowed, Read};
use crate::operations::config;

pub(super) async fn beta(request: &ManageRequest) -> Result<Response, Trouble> {
    let key: Allowed<Read, _> = request.allowed(&request.checked()?)?;
    let (node, dialect) = (&request.app.node, request.dialect);
    let held = config::standing(node, &key).releases;
    // A gray release that ended when its config was deleted is kept for rollback, but is not
    // served.
    let gray = held.and_then(|held| held.named(BETA).filter(|gray| gray.is_in_force()).cloned());
    if gray.is_none() && !matches!(dialect, Dialect::V1 | Dialect::Console) {
        return Err(Trouble::not_found("Config is not in beta."));
    }
    let formal = config::datum(node, &key).filter(|_| dialect == Dialect::Console);
    let bytes = gray.as_ref().map_or(0, |gray| gray.content.len());
    let write = move || {
        let (gray, kind) = (gray.as_ref(), formal.map(|datum| datum.content_type().as_str()));
        if dialect == Dialect::V1 {
            return rest(200, Some("query beta ok"), gray.map(|gray| rows::beta_v1(&key, gray)));
        }
        success(gray.map(|gray| rows::gray_v3(&key, gray, kind)))
    };
    Ok(with_content(&request.app, bytes, write).await?)
}

pub(super) async fn stop_beta(request: ManageRequest) -> Result<Response, Trouble> {
    let (key, writer) = {
        let pairs = request.checked()?;
        (request.allowed(&pairs)?, request.writer(&pairs)?)
    };
    let (node, deadline) = (&request.app.node, request.app.deadline());
    let ended = config::end_release(node, key, vec![BETA.to_owned()], writer, deadline).await;
    Ok(match (request.dialect, ended) {
        (Dialect::Admin, Ok(Reply { outcome: Outcome::Absent, .. })) => {
            result(StatusCode::OK, Code(30000, "remove beta data error"), false)
        }
        (Dialect::V1, Ok(_)) => rest(200, Some("stop beta ok"), true),
        (_, Ok(_)) => success(true),
        (Dialect::V1, Err(failure)) => {
            tracing::warn!(%failure, "failed to stop beta release");
            rest(500, Some("remove beta data error"), false)
        }
        (_, Err(failure)) => {
            tracing::warn!(%failure, "failed to stop beta release");
            result(StatusCode::OK, Code(30000, "remove beta data error"), false)
        }
    })
}
