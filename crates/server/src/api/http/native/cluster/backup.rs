//! Backups over HTTP. The client creates a backup and then downloads it in ranges.

use hyper::StatusCode;
use hyper::header::HeaderValue;
use quorate_raft::admin::backup::{Backup, BackupError, MAX_CHUNK_BYTES};

use crate::api::http::error_code::{ApiErrorCode, WithErrorCode};
use crate::api::http::response::{
    EarlyResponse, PLAIN_JSON, Response, error_page, json, malformed, missing, respond,
};
use crate::api::native_types::cluster::BackupInfo;
use crate::api::state::App;
use crate::codec::form::{Form, FormParams};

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

/// Handles `POST`: creates a backup.
pub(super) async fn begin(app: &App, path: &str) -> Response {
    match app.node.begin_backup(app.deadline()).await {
        Ok(Backup { name, size_bytes, index }) => {
            json(StatusCode::OK, &PLAIN_JSON, &BackupInfo { name, size_bytes, index })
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
