//! `POST /quorate/v1/cluster/finish-upgrade`: raises a held feature level.

use hyper::StatusCode;
use quorate_raft::membership::UpgradeError;

use crate::api::http::native::pipeline::reply::{Json, NativeResult, ok};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::http::response::error_code::ApiErrorCode;
use crate::api::native_types::cluster::ChangeBody;

/// Raises the feature level, if it is held.
pub(crate) async fn finish(request: NativeRequest) -> NativeResult<Json<ChangeBody>> {
    let app = &request.app;
    let success = |done| Ok(ok(&ChangeBody { done, cluster_id: None }));
    match app.node.finish_upgrade(app.deadline()).await {
        Ok(Some(level)) => success(format!("raised the feature level to {level}")),
        Ok(None) => {
            let level = app.node.feature_level();
            success(format!("nothing to do: the cluster is at feature level {level}"))
        }
        Err(error @ (UpgradeError::Unreachable(_) | UpgradeError::NotUpgraded(_))) => {
            Err(request.error_page(StatusCode::CONFLICT, &error.to_string()))
        }
        Err(UpgradeError::Read(cause)) => Err(request.coded_page(
            StatusCode::SERVICE_UNAVAILABLE,
            ApiErrorCode::for_read(&cause),
            &cause.to_string(),
        )),
        Err(UpgradeError::Write(cause)) => Err(request.coded_page(
            StatusCode::SERVICE_UNAVAILABLE,
            ApiErrorCode::for_proposal(&cause),
            &cause.to_string(),
        )),
    }
}

#[cfg(test)]
pub(crate) mod docs {
    use crate::api::http::native::openapi::prelude::*;

    pub(crate) fn finish() -> OperationSpec {
        OperationSpec::new(Tag::Cluster, "finishUpgrade", "Raise a held feature level")
            .response(200, "The level was raised, or was already current")
            .response(409, "A member is unreachable or not upgraded")
    }
}
