//! `/quorate/v1/backups`: reports on scheduled backups, and requests one.

use std::time::Duration;

use hyper::StatusCode;
use quorate_raft::node::alarms::AlarmKind;
use serde::Deserialize;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::backup::boolean_param;
use crate::api::http::error_code::WithErrorCode;
use crate::api::http::response::{PLAIN_JSON, Response, error_page, json};
use crate::api::native_types::backup::{BackupReport, BackupRequested, BackupRow};
use crate::api::state::App;
use crate::codec::bounded_json::parse_measured;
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
struct RunBackupBody {}

/// Handles `GET`.
pub(super) async fn report(app: &App, query: &str, path: &str) -> Response {
    let wants_list = match boolean_param(query, "list", path) {
        Ok(given) => given.unwrap_or(true),
        Err(rejection) => return *rejection,
    };
    let Some(settings) = &app.backup else {
        return json(StatusCode::OK, &PLAIN_JSON, &BackupReport::default());
    };
    let (mut backups, mut list_error) = (None, None);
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
        interval_ms: Some(schedule::millis(settings.interval)),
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
    json(StatusCode::OK, &PLAIN_JSON, &report)
}

async fn list(
    settings: &BackupSettings,
    cluster_id: u64,
) -> Result<Vec<BackupRow>, BackupStorageError> {
    // The semaphore is never closed.
    let _permit = LISTINGS.acquire().await;
    let storage = BackupStorage::open(&settings.location, &settings.s3, LIST_TIMEOUT).await?;
    let key = cluster_directory(cluster_id);
    let (backups, directory) = (storage.list(&key).await?.backups(), settings.location.join(&key));
    Ok(backups.into_iter().map(|backup| BackupRow::new(&directory, backup)).collect())
}

/// Handles `POST`. It responds when the request is replicated, because a backup can take minutes.
pub(super) async fn request(app: &App, body: &[u8], path: &str) -> Response {
    if !body.is_empty()
        && let Err(error) = parse_measured::<Option<RunBackupBody>>(body)
    {
        return error_page(StatusCode::BAD_REQUEST, &error.to_string(), path);
    }
    if app.backup.is_none() {
        let message = "scheduled backups are not configured: set backup_url on every voter, or \
                       download a backup with `quorate backup FILE`";
        return error_page(StatusCode::CONFLICT, message, path);
    }
    match status::request(&app.node, app.deadline()).await {
        Ok(revision) => {
            json(StatusCode::OK, &PLAIN_JSON, &BackupRequested { request_revision: revision.0 })
        }
        Err(failure) => {
            let message = failure.client_message().unwrap_or_else(|| failure.to_string());
            error_page(failure.status(), &message, path).with_code_of(&failure)
        }
    }
}
