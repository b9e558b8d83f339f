//! Backups over HTTP. The client creates a backup and then downloads it in ranges.

use hyper::StatusCode;
use hyper::header::HeaderValue;
use quorate_raft::admin::backup::{Backup, BackupError, MAX_CHUNK_BYTES};

use crate::api::http::error_code::{ApiErrorCode, WithErrorCode};
use crate::api::http::response::{
    EarlyResponse, PLAIN_JSON, Response, error_page, json, malformed, missing, respond,
};
use crate::api::native_types::cluster::{BackupInfo, BackupStaleness};
use crate::api::state::App;
use crate::codec::boolean;
use crate::codec::form::{Form, FormParams};
use crate::domain::cluster::backup::schedule::millis;
use crate::domain::cluster::health;
use crate::platform::clock;

static BYTES: HeaderValue = HeaderValue::from_static("application/octet-stream");

fn failed(error: &BackupError, path: &str) -> Response {
    let status = match error {
        BackupError::Read(_) => StatusCode::SERVICE_UNAVAILABLE,
        BackupError::Io(_) => StatusCode::INTERNAL_SERVER_ERROR,
        BackupError::NotFound(_) => StatusCode::NOT_FOUND,
    };
    let response = error_page(status, &error.to_string(), path);
    let BackupError::Read(cause) = error else { return response };
    response.with_code(ApiErrorCode::for_read(cause))
}

/// Returns the value of an optional boolean query parameter.
pub(super) fn boolean_param(
    query: &str,
    key: &'static str,
    path: &str,
) -> Result<Option<bool>, EarlyResponse> {
    let params = FormParams::parse(query, Form::None).map_err(malformed)?;
    let Some(text) = params.first(key).map_err(malformed)? else { return Ok(None) };
    let message = || format!("{key} must be true or false");
    let rejection = || Box::new(error_page(StatusCode::BAD_REQUEST, &message(), path));
    boolean::parse(&text).map(Some).ok_or_else(rejection)
}

/// Handles `POST`: creates a backup. With `stale=true`, it needs no leader.
pub(super) async fn begin(app: &App, query: &str, path: &str) -> Response {
    let is_stale = match boolean_param(query, "stale", path) {
        Ok(given) => given.unwrap_or(false),
        Err(rejection) => return *rejection,
    };
    if is_stale && !app.node.has_state() {
        let message = "cannot take a stale backup: this node has not copied the cluster's data yet";
        return error_page(StatusCode::SERVICE_UNAVAILABLE, message, path)
            .with_code(ApiErrorCode::Starting);
    }
    let stale = is_stale.then(|| {
        let age = app.node.leader_contact_age();
        BackupStaleness {
            last_leader_contact_at: age.map(|age| clock::unix_ms().saturating_sub(millis(age))),
            last_entry_at: health::last_entry_time(&app.node),
        }
    });
    let begun = if is_stale {
        app.node.begin_stale_backup().await
    } else {
        app.node.begin_backup(app.deadline()).await
    };
    match begun {
        Ok(Backup { name, size_bytes, index }) => {
            json(StatusCode::OK, &PLAIN_JSON, &BackupInfo { name, size_bytes, index, stale })
        }
        Err(error) => failed(&error, path),
    }
}

/// Handles `GET`: returns a byte range of a backup.
pub(super) async fn part(app: &App, query: &str, path: &str) -> Response {
    let (name, offset, length) = match BackupRange::parse(query, path) {
        Ok(BackupRange { name, offset, length }) => (name, offset, length),
        Err(rejection) => return *rejection,
    };
    match app.node.read_backup(&name, offset, length).await {
        Ok(bytes) => respond(StatusCode::OK, &BYTES, bytes),
        Err(error) => failed(&error, path),
    }
}

struct BackupRange {
    name: String,
    offset: u64,
    length: usize,
}

impl BackupRange {
    fn parse(query: &str, path: &str) -> Result<Self, EarlyResponse> {
        let params = FormParams::parse(query, Form::None).map_err(malformed)?;
        let text = |key: &'static str| {
            let text = params.first(key).map_err(malformed)?;
            text.map(|text| text.to_string()).ok_or_else(|| missing(key, path))
        };
        let number = |key: &'static str| {
            text(key)?.parse::<u64>().map_err(|_| {
                let message = format!("{key} must be a non-negative integer");
                Box::new(error_page(StatusCode::BAD_REQUEST, &message, path))
            })
        };
        let length = usize::try_from(number("length")?).unwrap_or(MAX_CHUNK_BYTES);
        Ok(Self { name: text("name")?, offset: number("offset")?, length })
    }
}
