//! Backups over HTTP. The client creates a backup and then downloads it in ranges.

use hyper::StatusCode;
use hyper::header::HeaderValue;
use quorate_core::time::to_millis;
use quorate_raft::admin::backup::{Backup, BackupError, MAX_CHUNK_BYTES};

use crate::api::http::native::pipeline::reply::{Json, NativeResult, ok};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::http::response::error_code::{ApiErrorCode, WithErrorCode};
use crate::api::http::response::{
    EarlyResponse, Response, error_page, malformed, missing, respond,
};
use crate::api::native_types::cluster::{BackupInfo, BackupStaleness};
use crate::codec::boolean;
use crate::codec::form::{Form, FormParams};
use crate::domain::cluster::health;
use crate::platform::clock;

static BYTES: HeaderValue = HeaderValue::from_static("application/octet-stream");

fn backup_error(request: &NativeRequest, error: &BackupError) -> EarlyResponse {
    let status = match error {
        BackupError::Read(_) => StatusCode::SERVICE_UNAVAILABLE,
        BackupError::Io(_) => StatusCode::INTERNAL_SERVER_ERROR,
        BackupError::NotFound(_) => StatusCode::NOT_FOUND,
    };
    let page = request.error_page(status, &error.to_string());
    let BackupError::Read(cause) = error else { return page };
    Box::new(page.with_code(ApiErrorCode::for_read(cause)))
}

/// Returns the value of an optional boolean query parameter.
pub(super) fn boolean_param(
    request: &NativeRequest,
    key: &'static str,
) -> NativeResult<Option<bool>> {
    let params = FormParams::parse(request.query(), Form::None).map_err(malformed)?;
    let Some(text) = params.first(key).map_err(malformed)? else { return Ok(None) };
    let message = || format!("{key} must be true or false");
    let rejection = || request.error_page(StatusCode::BAD_REQUEST, &message());
    boolean::parse(&text).map(Some).ok_or_else(rejection)
}

/// Creates a backup. With `stale=true`, it needs no leader.
pub(crate) async fn begin(request: NativeRequest) -> NativeResult<Json<BackupInfo>> {
    let app = &request.app;
    let is_stale = boolean_param(&request, "stale")?.unwrap_or(false);
    if is_stale && !app.node.has_state() {
        let message = "cannot take a stale backup: this node has not copied the cluster's data yet";
        return Err(request.coded_page(
            StatusCode::SERVICE_UNAVAILABLE,
            ApiErrorCode::Starting,
            message,
        ));
    }
    let stale = is_stale.then(|| {
        let age = app.node.leader_contact_age();
        BackupStaleness {
            last_leader_contact_at: age.map(|age| clock::unix_ms().saturating_sub(to_millis(age))),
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
            Ok(ok(&BackupInfo { name, size_bytes, index, stale }))
        }
        Err(error) => Err(backup_error(&request, &error)),
    }
}

/// Returns a byte range of a backup.
pub(crate) async fn download(request: NativeRequest) -> NativeResult<Response> {
    let BackupRange { name, offset, length } = BackupRange::parse(request.query(), request.path())?;
    let read = request.app.node.read_backup(&name, offset, length).await;
    let bytes = read.map_err(|error| backup_error(&request, &error))?;
    Ok(respond(StatusCode::OK, &BYTES, bytes))
}

struct BackupRange {
    name: String,
    offset: u64,
    length: usize,
}

impl BackupRange {
    fn parse(query: &str, path: &str) -> NativeResult<Self> {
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

#[cfg(test)]
pub(crate) mod docs {
    use crate::api::http::native::openapi::prelude::*;

    const FILE: BodySpec = BodySpec {
        media_type: "application/octet-stream",
        schema: |_| schemars::json_schema!({"type": "string", "format": "binary"}),
    };

    pub(crate) fn begin() -> OperationSpec {
        OperationSpec::new(
            Tag::Backups,
            "createBackup",
            "Create a backup on this node for download",
        )
        .param(
            Param::flag("stale", "Save this node's applied state without contacting the leader")
                .default(false),
        )
        .response(200, "The backup")
        .response(500, "The backup could not be written")
    }

    pub(crate) fn download() -> OperationSpec {
        OperationSpec::new(
            Tag::Backups,
            "downloadBackup",
            "Download up to 8 MiB of a backup from the node that created it",
        )
        .param(
            Param::text("name", "Name of the backup, from the response that created it").required(),
        )
        .param(Param::integer("offset", "Position of the first byte").required())
        .param(Param::integer("length", "Maximum number of bytes").required())
        .raw(200, FILE, "The bytes")
        .response(404, "This node has no backup with the name")
    }
}
