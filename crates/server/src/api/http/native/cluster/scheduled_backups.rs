//! `/quorate/v1/backups`: reports on scheduled backups, and requests one.

use std::time::Duration;

use hyper::StatusCode;
use quorate_core::time::to_millis;
use quorate_raft::node::alarms::AlarmKind;
use serde::Deserialize;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::backup::boolean_param;
use super::parse_body;
use crate::api::http::native::pipeline::reply::{Json, NativeResult, ok};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::native_types::backup::{BackupReport, BackupRequested, BackupRow};
use crate::domain::cluster::backup::schedule;
use crate::domain::cluster::backup::status::{self, BackupStatus};
use crate::platform::backup_storage::BackupStorage;
use crate::platform::backup_storage::error::BackupStorageError;
use crate::platform::backup_storage::name::cluster_directory;
use crate::platform::clock;
use crate::settings::BackupSettings;

/// Timeout for listing the destination. The CLI gives up on a node after 10 s.
const LIST_TIMEOUT: Duration = Duration::from_secs(8);
/// Limits concurrent listings, so that requests cannot flood the destination.
static LISTINGS: Semaphore = Semaphore::const_new(2);

/// The request body of `POST`, which has no fields.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
struct RunBackupBody {}

/// Reports on scheduled backups.
pub(crate) async fn report(request: NativeRequest) -> NativeResult<Json<BackupReport>> {
    let app = &request.app;
    let wants_list = boolean_param(&request, "list")?.unwrap_or(true);
    let Some(settings) = &app.backup else {
        return Ok(ok(&BackupReport::default()));
    };
    let mut backups = None;
    let mut list_error = None;
    if wants_list && let Some(cluster_id) = app.node.cluster_id() {
        match timeout(LIST_TIMEOUT, list(settings, cluster_id)).await {
            Ok(Ok(rows)) => backups = Some(rows),
            Ok(Err(error)) => list_error = Some(error.to_string()),
            Err(_) => {
                let url = settings.location.url("");
                list_error =
                    Some(format!("cannot list {url}: no response within {LIST_TIMEOUT:?}"));
            }
        }
    }
    let status = BackupStatus::read(&app.node);
    let report = BackupReport {
        enabled: true,
        destination: Some(settings.location.url("")),
        interval_ms: Some(to_millis(settings.interval)),
        keep: Some(settings.keep),
        keep_daily: Some(settings.keep_daily),
        next_run_at: Some(schedule::next_run(&status, settings, clock::unix_ms())),
        is_requested: status.is_requested,
        is_overdue: app.node.alarms_by_kind().contains_key(&AlarmKind::Backup),
        attempt_revision: status.attempt.revision,
        last_success: status.last_success,
        last_failure: status.last_failure,
        consecutive_failures: status.consecutive_failures,
        retention_warning: status.retention_warning,
        backups,
        list_error,
    };
    Ok(ok(&report))
}

async fn list(
    settings: &BackupSettings,
    cluster_id: u64,
) -> Result<Vec<BackupRow>, BackupStorageError> {
    // The semaphore is never closed.
    let _permit = LISTINGS.acquire().await;
    let storage = BackupStorage::open(&settings.location, &settings.s3, LIST_TIMEOUT).await?;
    let key = cluster_directory(cluster_id);
    let backups = storage.list(&key).await?.backups();
    let directory = settings.location.join(&key);
    Ok(backups.into_iter().map(|backup| BackupRow::new(&directory, backup)).collect())
}

/// Requests a backup. It responds when the request is replicated, because a backup can take minutes.
pub(crate) async fn run_now(request: NativeRequest) -> NativeResult<Json<BackupRequested>> {
    let app = &request.app;
    if !request.body().is_empty() {
        parse_body::<Option<RunBackupBody>>(&request)?;
    }
    if app.backup.is_none() {
        let message = "scheduled backups are not configured: set backup_url on every voter, or \
                       download a backup with `quorate backup FILE`";
        return Err(request.error_page(StatusCode::CONFLICT, message));
    }
    match status::request(&app.node, app.deadline()).await {
        Ok(revision) => Ok(ok(&BackupRequested { request_revision: revision.0 })),
        Err(failure) => Err(request.failure_page(&failure)),
    }
}

#[cfg(test)]
pub(crate) mod docs {
    use super::*;
    use crate::api::http::native::openapi::prelude::*;

    pub(crate) fn report() -> OperationSpec {
        OperationSpec::new(
            Tag::Backups,
            "getScheduledBackups",
            "Get the status of scheduled backups",
        )
        .param(
            Param::flag("list", "Also list the destination, which can take 8 seconds")
                .default(true),
        )
        .response(200, "The status")
    }

    pub(crate) fn run_now() -> OperationSpec {
        OperationSpec::new(Tag::Backups, "requestScheduledBackup", "Request a scheduled backup now")
            .details(
                "The request is finished when attemptRevision reaches requestRevision, and has \
                 succeeded when lastSuccess.revision does.",
            )
            .optional_body::<RunBackupBody>()
            .response(200, "The request is stored")
            .response(409, "This node has no backup_url")
    }
}
