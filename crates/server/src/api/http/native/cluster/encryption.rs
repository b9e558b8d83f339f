//! `/quorate/v1/encryption`: reports on encryption at rest, and changes the active key.

use hyper::StatusCode;
use quorate_core::encryption::KeyFingerprint;
use quorate_raft::encryption::report::Leftover;
use quorate_raft::encryption::rotation::MemberKeys;

use super::parse_body;
use crate::api::http::native::pipeline::reply::{Json, NativeResult, ok};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::http::response::error_code::ApiErrorCode;
use crate::api::native_types::encryption::{
    EncryptionStatus, KeyRotated, LeftoverDirectory, NodeEncryption, RotateKey,
};
use crate::domain::cluster::backup::status::retained_key_ids;
use crate::domain::cluster::encryption::{self, NodeEncryptionState, RotateKeyError};

/// Reports on encryption at rest.
pub(crate) async fn status(request: NativeRequest) -> NativeResult<Json<EncryptionStatus>> {
    let app = &request.app;
    let members = app.node.member_keys().await;
    // Read the active key last, so that no member can have seen a newer one than this node had.
    let active = app.node.active_key();
    let nodes: Vec<_> = members.into_iter().map(|it| describe(active.as_ref(), it)).collect();
    let backups = retained_key_ids(&app.node);
    let status = EncryptionStatus {
        is_complete: active.is_some()
            && nodes.iter().all(|node| node.state == NodeEncryptionState::Complete),
        active_key: active.map(|key| key.id.to_string()),
        has_plaintext_backups: backups.contains(&None),
        backup_keys: backups.into_iter().flatten().collect(),
        nodes,
    };
    Ok(ok(&status))
}

fn describe(active: Option<&KeyFingerprint>, member: MemberKeys) -> NodeEncryption {
    let node = NodeEncryption {
        id: format!("{:016x}", member.id),
        address: member.member.http,
        ..NodeEncryption::default()
    };
    let report = match member.report {
        Ok(report) => report,
        Err(reason) => return NodeEncryption { error: Some(format!("the node {reason}")), ..node },
    };
    let key_error = report.check_needed_keys().err().map(|reason| format!("the node {reason}"));
    let leftover = |Leftover { path, keys, has_plaintext }| LeftoverDirectory {
        path,
        keys: keys.iter().map(ToString::to_string).collect(),
        has_plaintext,
    };
    NodeEncryption {
        state: NodeEncryptionState::new(active, &report),
        error: key_error.or(report.progress.error),
        available_keys: report.available.iter().map(|key| key.id.to_string()).collect(),
        needed_keys: report.progress.needed.iter().map(|key| key.id.to_string()).collect(),
        plaintext_files: report.progress.plaintext_files,
        pending_files: report.progress.pending_files,
        leftovers: report.progress.leftovers.into_iter().map(leftover).collect(),
        ..node
    }
}

/// Changes the active key. It responds when the new key is active, before any file is rewritten.
pub(crate) async fn rotate(request: NativeRequest) -> NativeResult<Json<KeyRotated>> {
    let app = &request.app;
    let RotateKey { key_id } = parse_body(&request)?;
    match encryption::rotate(&app.node, &key_id, app.deadline()).await {
        Ok(revision) => {
            let rotated = KeyRotated { active_key: key_id.to_string(), revision: revision.0 };
            Ok(ok(&rotated))
        }
        Err(RotateKeyError::Read(cause)) => Err(request.coded_page(
            StatusCode::SERVICE_UNAVAILABLE,
            ApiErrorCode::for_read(&cause),
            &cause.to_string(),
        )),
        Err(RotateKeyError::Rejected(reason)) => {
            Err(request.error_page(StatusCode::CONFLICT, &reason.to_string()))
        }
        Err(RotateKeyError::Write(failure)) => Err(request.failure_page(&failure)),
    }
}

#[cfg(test)]
pub(crate) mod docs {
    use super::*;
    use crate::api::http::native::openapi::prelude::*;

    pub(crate) fn status() -> OperationSpec {
        OperationSpec::new(Tag::Cluster, "getEncryption", "Get the status of encryption at rest")
            .response(200, "The active key, and the keys and files of each member")
    }

    pub(crate) fn rotate() -> OperationSpec {
        OperationSpec::new(
            Tag::Cluster,
            "rotateEncryptionKey",
            "Enable encryption at rest, or change its active key",
        )
        .details("The members rewrite their files in the background.")
        .body::<RotateKey>()
        .response(200, "The key is active")
        .response(409, "A member lacks the key or does not respond")
    }
}
