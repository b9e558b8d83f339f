//! Import and export of configurations as a ZIP archive.

use std::collections::BTreeSet;
use std::fmt::Display;

use hyper::StatusCode;
use hyper::header::{CONTENT_DISPOSITION, HeaderValue};
use quorate_core::key::NamespaceId;
use quorate_raft::node::Node;
use serde_json::{Map, Value, json};

use super::super::config::publish_options::{NO_DRY_RUN, is_dry_run};
use super::super::envelope::{ApiError, ApiVersion, ResultCode};
use super::super::param_check;
use super::clone_and_import::{CopyOutcome, publish_all, read_policy, target};
use super::scan::{namespace_scope, scan};
use super::{AdminRequest, ConfigOperation, config};
use crate::api::http::archive_import::{self, ArchiveUpload, UploadError, UploadTarget};
use crate::api::http::request::body;
use crate::api::http::response::audit_subject::AuditSubject;
use crate::api::http::response::{Response, attach_permit, malformed, respond};
use crate::api::state::App;
use crate::auth::Caller;
use crate::codec::archive::{self, ArchiveError, Format, Unrecognized};
use crate::codec::date::{compact, zip_time};
use crate::codec::form::Form;
use crate::domain::config::bulk::ConflictPolicy;
use crate::domain::config::omissions::{Omission, OmissionReason};
use crate::domain::config::search::{self, ConfigFilter, NamespaceScope, SearchHit, TextMatcher};
use crate::domain::config::{to_archive_item, write_report};
use crate::domain::operation::error::OperationError;
use crate::domain::operation::scan_cancellation::Cancellation;
use crate::platform::clock;
use crate::platform::memory_budget::BudgetPermit;
use crate::platform::work_queue::{LARGE_MEMORY, WORK_QUEUE, WorkClass};

/// Maximum number of configurations in one export.
const MAX_EXPORTED: usize = 20_000;
/// Bytes added to an archive's size for the multipart form around it, when checking that an export
/// could be uploaded again.
const FORM_OVERHEAD: usize = 4096;

/// Responds with an archive of the configurations that `ids` or the filter selects.
pub(super) async fn export(request: AdminRequest) -> Result<Response, ApiError> {
    let selection = read_selection(&request)?;
    // Nacos cannot import an archive that has config tags, so v3 includes them only with
    // `withTags=true`.
    let with_tags = request.version == ApiVersion::V1 || request.params()?.is("withTags", "true");
    let is_v1_format = request.operation == ConfigOperation::Export;
    let format = if is_v1_format { Format::Old } else { Format::New { with_tags } };
    let now = clock::unix_ms();
    let caller = request.client.caller.clone();
    let zip_bytes = scan(&request.app, move |app, cancellation| {
        let mut found = selection.find(&app.node, &caller, cancellation);
        let bytes: usize = found.iter().map(|(_, datum)| datum.content_bytes()).sum();
        let mut permit = BudgetPermit::default();
        if found.len() > MAX_EXPORTED {
            let text = format!(
                "cannot export more than {MAX_EXPORTED} configurations; use a narrower filter"
            );
            return Err(ApiError::invalid(text));
        }
        let omitted =
            count_omissions(&write_report::select_copies(&app.node, &mut found, "exported"));
        if bytes > app.imports.large_capacity() {
            return Err(exceeds_import_memory(app));
        }
        if !app.responses.try_reserve(&mut permit, bytes) {
            return Err(OperationError::ResponsesInFlight.into());
        }
        let items = found.iter().map(|(key, datum)| to_archive_item(key, datum));
        // Compression takes longer than the search, so it also stops if the client disconnects.
        let items = cancellation.until_canceled(items);
        let zip_bytes = archive::write(items, format, zip_time(now)).map_err(|error| {
            if matches!(error, ArchiveError::Twice(_)) {
                return ApiError::invalid(error.to_string());
            }
            let status = StatusCode::INTERNAL_SERVER_ERROR;
            ApiError::Status(status, ResultCode::SERVER, error.to_string())
        });
        let zip_bytes = zip_bytes?;
        // Check that the archive could be imported again. Skip an empty archive, which is a valid
        // export although an import rejects it.
        if !found.is_empty() {
            check_importable(app, &zip_bytes)?;
        }
        // Shrink the memory reservation to the archive, which is all that stays until the response
        // is sent.
        permit.shrink_to(zip_bytes.len());
        let subject = AuditSubject::from_configs(&Vec::from_iter(found.iter().map(|it| &it.0)));
        Ok((zip_bytes, permit, omitted, subject))
    });
    let (zip_bytes, permit, omitted, subject) = zip_bytes.await?;
    let content_type = HeaderValue::from_static("application/octet-stream");
    let mut response = attach_permit(respond(StatusCode::OK, &content_type, zip_bytes), permit);
    let name = format!("attachment;filename=nacos_config_export_{}.zip", compact(now));
    if let Ok(name) = HeaderValue::try_from(name) {
        response.headers_mut().insert(CONTENT_DISPOSITION, name);
    }
    if let Some(omitted) = omitted {
        response.headers_mut().insert("quorate-omitted", omitted);
    }
    AuditSubject::attach(Some(subject), &mut response);
    Ok(response)
}

/// Returns the `Quorate-Omitted` header, such as `grayRelease=2, rollout=1`. The archive cannot have
/// a report, because Nacos would try to import it.
fn count_omissions(omissions: &[Omission]) -> Option<HeaderValue> {
    let reasons: BTreeSet<OmissionReason> = omissions.iter().map(|it| it.reason).collect();
    let counts = reasons.into_iter().map(|reason| {
        let count = omissions.iter().filter(|it| it.reason == reason).count();
        format!("{}={count}", json!(reason).as_str().unwrap_or_default())
    });
    HeaderValue::try_from(counts.collect::<Vec<_>>().join(", ")).ok().filter(|it| !it.is_empty())
}

/// Rejects an archive that this node would refuse to import, by reading it as an import does.
fn check_importable(app: &App, zip_bytes: &[u8]) -> Result<(), ApiError> {
    let mut needed = zip_bytes.len() + FORM_OVERHEAD;
    let limit = app.limits.body_bytes;
    if needed > limit {
        return Err(not_importable(format_args!(
            "the archive has {} bytes, and an upload is limited to {limit} bytes (form_body_max_bytes)",
            zip_bytes.len()
        )));
    }
    let capacity = app.imports.large_capacity();
    let read = archive::read(zip_bytes, &mut |bytes| {
        needed += bytes;
        needed <= capacity
    });
    match read {
        Ok(_) => Ok(()),
        Err(_) if needed > capacity => Err(exceeds_import_memory(app)),
        Err(error) => Err(not_importable(error)),
    }
}

fn exceeds_import_memory(app: &App) -> ApiError {
    not_importable(format_args!(
        "an import is limited to {} bytes, compressed and uncompressed together \
         (raise body_in_flight_max_bytes to increase the limit)",
        app.imports.large_capacity()
    ))
}

fn not_importable(reason: impl Display) -> ApiError {
    ApiError::invalid(format!(
        "the export is too large to be imported again: {reason}. Export fewer configurations at a \
         time, or use `quorate config export`."
    ))
}

/// The configurations to export. If the request lists IDs, its other filters are ignored, except
/// that v3 still applies the namespace.
enum ExportSelection {
    Ids(BTreeSet<u64>, Option<NamespaceId>),
    Matching(ConfigFilter),
}

impl ExportSelection {
    fn find(&self, node: &Node, caller: &Caller, cancellation: &Cancellation) -> Vec<SearchHit> {
        match self {
            Self::Ids(ids, scope) => {
                search::by_ids(node, caller, ids, scope.as_ref(), cancellation)
            }
            Self::Matching(filter) => {
                let page = search::PageRequest { number: 1, size: MAX_EXPORTED + 1 };
                search::search(node, caller, filter, page, cancellation).items
            }
        }
    }
}

fn read_selection(request: &AdminRequest) -> Result<ExportSelection, ApiError> {
    let params = request.params()?;
    param_check::namespace(&params)?;
    let ids = config::ids(&params)?;
    if !ids.is_empty() {
        return Ok(ExportSelection::Ids(ids, namespace_scope(request, &params)?));
    }
    let non_blank =
        |name: &str| Ok::<_, ApiError>(request.non_blank(&params, name)?.unwrap_or_default());
    Ok(ExportSelection::Matching(ConfigFilter {
        scope: NamespaceScope::One(request.namespace(&params, request.version.namespace())?),
        data_id: TextMatcher::like(&non_blank("dataId")?),
        group: TextMatcher::exact(&non_blank(request.version.group())?),
        app: TextMatcher::exact(&non_blank("appName")?),
        content: TextMatcher::Any,
        tags: Vec::new(),
        types: Vec::new(),
    }))
}

/// Publishes the configurations in an archive. Validates all of them before publishing any.
pub(super) async fn import(request: AdminRequest) -> Result<Response, ApiError> {
    request.read_barrier().await?;
    let bytes = request.body.bytes.len();
    let job = WORK_QUEUE.run(WorkClass::Write, bytes, LARGE_MEMORY, move || read_import(request));
    let (request, policy, ArchiveUpload { copies, unrecognized, permit, .. }) =
        job.await.map_err(OperationError::Work)??;
    let mut counts = publish_all(&request, policy, copies, Vec::new(), permit).await?;
    add_unrecognized(&mut counts, request.version, unrecognized);
    Ok(CopyOutcome::IMPORTED.respond(request.version, counts))
}

/// The error for a request without a multipart file.
const MULTIPART_REQUIRED: &str =
    "upload the archive as multipart form data, for example with curl --form file=@archive.zip";

fn read_import(
    request: AdminRequest,
) -> Result<(AdminRequest, ConflictPolicy, ArchiveUpload), ApiError> {
    let form = body::form(&request.parts.headers, &request.body.bytes);
    if !matches!(form, Form::Multipart { .. }) && request.body.bytes.starts_with(b"PK") {
        return Err(ApiError::invalid(MULTIPART_REQUIRED));
    }
    let params = request.checked_params()?;
    if is_dry_run(&params).map_err(malformed)? {
        return Err(ApiError::invalid(NO_DRY_RUN));
    }
    let api_version = request.version;
    let Some(file) = params.file() else {
        return Err(CopyOutcome::NO_DATA.reject_with_reason(api_version, MULTIPART_REQUIRED));
    };
    let name = if api_version == ApiVersion::V1 { "namespace" } else { "namespaceId" };
    let namespace = target(&request, &params, name)?;
    let policy = read_policy(&request, &params)?;
    let writer = request.write_source(&params)?;
    let target = UploadTarget { namespace, policy, writer };
    let upload = archive_import::read(&request.app, &request.client.caller, file, &target);
    let upload = upload.map_err(|error| reject_upload(error, api_version))?;
    drop(params);
    Ok((request, policy, upload))
}

fn reject_upload(error: UploadError, api_version: ApiVersion) -> ApiError {
    let text = error.to_string();
    let outcome = match error {
        UploadError::Denied(denied) => return denied.into(),
        UploadError::Entries(_) => return ApiError::invalid(text),
        UploadError::Archive(ArchiveError::TooLarge(_)) => {
            return ApiError::Status(StatusCode::PAYLOAD_TOO_LARGE, ResultCode::INVALID, text);
        }
        UploadError::Archive(ArchiveError::Metadata(_)) => CopyOutcome::METADATA,
        UploadError::Archive(
            ArchiveError::Unreadable(_) | ArchiveError::Twice(_) | ArchiveError::Write(_),
        ) => CopyOutcome::UNREADABLE,
        UploadError::Empty(_) => CopyOutcome::NO_DATA,
    };
    outcome.reject_with_reason(api_version, &text)
}

/// Adds the entries that were not imported to the response, with Nacos's texts for the API version.
fn add_unrecognized(
    counts: &mut Map<String, Value>,
    api_version: ApiVersion,
    unrecognized: Vec<Unrecognized>,
) {
    if unrecognized.is_empty() {
        return;
    }
    let is_english = api_version == ApiVersion::Admin;
    let rows: Vec<Value> = unrecognized
        .into_iter()
        .map(|it| {
            json!({"itemName": match it {
                Unrecognized::NotInMetadata(name) if is_english => {
                    format!("Item not found in metadata: {name}")
                }
                Unrecognized::NotInMetadata(name) => format!("未在元数据中找到: {name}"),
                Unrecognized::NotInFile(name) if is_english => {
                    format!("Item not found in file: {name}")
                }
                Unrecognized::NotInFile(name) => format!("未在文件中找到: {name}"),
                Unrecognized::Name(name) | Unrecognized::SystemFile(name) => name,
            }})
        })
        .collect();
    counts.insert("unrecognizedCount".to_owned(), rows.len().into());
    counts.insert("unrecognizedData".to_owned(), rows.into());
}

#[cfg(test)]
mod tests {
    use zip::DateTime;

    use super::*;
    use crate::codec::archive::ArchiveItem;
    use crate::domain::operation::scan_cancellation::CancelGuard;

    #[test]
    fn export_stops_when_client_disconnects() {
        let mut cancel_guard = Some(CancelGuard::default());
        let cancellation = cancel_guard.as_ref().unwrap().cancellation();
        // The iterator is infinite, so the test ends only if cancellation stops it.
        let items = (0..).map(|at| {
            drop(cancel_guard.take_if(|_| at == 3));
            ArchiveItem { group: "G".to_owned(), data_id: at.to_string(), ..ArchiveItem::default() }
        });
        let items = cancellation.until_canceled(items);
        let zip_bytes = archive::write(items, Format::Old, DateTime::default()).unwrap();
        assert_eq!(archive::read(&zip_bytes, &mut |_| true).unwrap().items.len(), 3);
    }
}
