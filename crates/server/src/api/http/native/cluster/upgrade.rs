//! `POST /quorate/v1/cluster/finish-upgrade`: raises a held feature level.

use hyper::StatusCode;
use quorate_raft::membership::UpgradeError;

use crate::api::http::error_code::{ApiErrorCode, WithErrorCode};
use crate::api::http::response::{PLAIN_JSON, Response, error_page, json};
use crate::api::native_types::cluster::ChangeBody;
use crate::api::state::App;

pub(super) async fn finish(app: &App, path: &str) -> Response {
    let success = |done| json(StatusCode::OK, &PLAIN_JSON, &ChangeBody { done, cluster_id: None });
    match app.node.finish_upgrade(app.deadline()).await {
        Ok(Some(level)) => success(format!("raised the feature level to {level}")),
        Ok(None) => {
            let level = app.node.feature_level();
            success(format!("nothing to do: the cluster is at feature level {level}"))
        }
        Err(error @ (UpgradeError::Unreachable(_) | UpgradeError::NotUpgraded(_))) => {
            error_page(StatusCode::CONFLICT, &error.to_string(), path)
        }
        Err(UpgradeError::Read(cause)) => {
            error_page(StatusCode::SERVICE_UNAVAILABLE, &cause.to_string(), path)
                .with_code(ApiErrorCode::for_read(&cause))
        }
        Err(UpgradeError::Write(cause)) => {
            error_page(StatusCode::SERVICE_UNAVAILABLE, &cause.to_string(), path)
                .with_code(ApiErrorCode::for_proposal(&cause))
        }
    }
}
