//! Bulk publishing into a namespace, for clone and import.

use std::collections::{BTreeMap, BTreeSet};

use hyper::StatusCode;
use quorate_core::command::{Cause, ChangeItem, ConfigMetadata, WriteSource};
use quorate_core::key::{GroupKey, NamespaceId};
use quorate_core::model::config::ConfigEntry;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::super::envelope::{ApiError, ApiVersion, ResultCode, rest, result};
use super::AdminRequest;
use super::scan::{namespace_scope, scan};
use crate::api::http::archive_import;
use crate::api::http::response::audit_subject::{AuditSubject, FailedMarker, list_configs};
use crate::api::http::response::error_code::{ApiErrorCode, WithErrorCode};
use crate::api::http::response::{self, PLAIN_JSON, Response};
use crate::api::params;
use crate::auth::{Allowed, Denied, Write};
use crate::codec::bounded_json::{self, REQUEST_MEMORY};
use crate::codec::excerpt::{excerpt, limit_message};
use crate::codec::form::FormParams;
use crate::domain::config::bulk::{self, BulkError, BulkOutcome, ConflictPolicy};
use crate::domain::config::omissions::Omission;
use crate::domain::config::search::{self, SearchHit};
use crate::domain::config::{
    PublishRequest, check_fields, clone_metadata, into_change_items, write_report,
};
use crate::domain::namespace;
use crate::domain::operation::scan_cancellation::Cancellation;
use crate::platform::memory_budget::BudgetPermit;

/// The result code and message of a clone or import, in v1 and v3. The HTTP status is always 200.
#[derive(Debug, Clone, Copy)]
pub(super) struct CopyOutcome {
    v1: (u32, &'static str),
    v3: ResultCode,
}

impl CopyOutcome {
    const fn new(code: u32, v1: &'static str, v3: &'static str) -> Self {
        Self { v1: (code, v1), v3: ResultCode(code, v3) }
    }

    pub(super) const CLONED: Self =
        Self { v1: (200, "Clone Completed Successfully"), v3: ResultCode::SUCCESS };
    pub(super) const IMPORTED: Self = Self { v1: (200, "import success"), v3: ResultCode::SUCCESS };
    pub(super) const NO_NAMESPACE: Self =
        Self { v1: (100_001, "目标 namespace 不存在"), v3: ResultCode::NO_NAMESPACE };
    pub(super) const METADATA: Self =
        Self::new(100_002, "导入的元数据非法", "Imported metadata is invalid");
    pub(super) const UNREADABLE: Self = Self::new(100_004, "解析数据失败", "Failed to parse data");
    pub(super) const NO_DATA: Self =
        Self::new(100_005, "导入的文件数据为空", "Imported file data is empty");
    pub(super) const NOTHING_SELECTED: Self =
        Self::new(100_006, "没有选择任何配置", "No configuration selected");

    pub(super) fn respond(self, version: ApiVersion, data: impl Serialize) -> Response {
        let (code, text) = self.v1;
        match version {
            ApiVersion::V1 => rest(code, Some(text), data),
            ApiVersion::V2 | ApiVersion::Admin | ApiVersion::Console => {
                result(StatusCode::OK, self.v3, data)
            }
        }
    }

    /// Converts this outcome to an error response that includes `reason` and reports zero copied
    /// configs.
    pub(super) fn reject_with_reason(self, version: ApiVersion, reason: &str) -> ApiError {
        let ResultCode(code, text) = self.v3;
        let (v1_code, own) = self.v1;
        let reason = limit_message(reason);
        let data = json!({"succCount": 0});
        let response = match version {
            ApiVersion::V1 => rest(v1_code, Some(&format!("{text}: {reason} ({own})")), data),
            ApiVersion::V2 | ApiVersion::Admin | ApiVersion::Console => {
                let message = format!("{text}: {reason}");
                let body = json!({"code": code, "message": message, "data": data});
                response::json(StatusCode::OK, &PLAIN_JSON, &body)
            }
        };
        ApiError::Rendered(Box::new(self.classify(response)))
    }

    /// Converts this outcome to an error response that reports zero copied configs.
    pub(super) fn reject(self, version: ApiVersion) -> ApiError {
        let response = self.respond(version, json!({"succCount": 0}));
        ApiError::Rendered(Box::new(self.classify(response)))
    }

    /// Adds Quorate's error code header. It cannot be derived from the HTTP status, which is always
    /// 200.
    fn classify(self, response: Response) -> Response {
        let response = FailedMarker::mark(response);
        if self.v3 == ResultCode::NO_NAMESPACE {
            response.with_code(ApiErrorCode::NotFound).with_detail("kind", "namespace")
        } else if self.v3 == Self::NOTHING_SELECTED.v3 {
            response.with_code(ApiErrorCode::InvalidRequest)
        } else {
            response.with_code(ApiErrorCode::InvalidArchive)
        }
    }
}

/// Parses the conflict policy for configs that already exist.
pub(super) fn read_policy(
    request: &AdminRequest,
    params: &FormParams<'_>,
) -> Result<ConflictPolicy, ApiError> {
    Ok(match request.non_blank(params, "policy")?.as_deref() {
        None | Some("ABORT") => ConflictPolicy::Abort,
        Some("SKIP") => ConflictPolicy::Skip,
        Some("OVERWRITE") => ConflictPolicy::Overwrite,
        Some(other) => {
            return Err(ApiError::invalid(format!(
                "invalid policy {other:?}: expected ABORT, SKIP or OVERWRITE",
                other = excerpt(&other)
            )));
        }
    })
}

/// Returns the target namespace of a clone or import, which must exist.
pub(super) fn target(
    request: &AdminRequest,
    params: &FormParams<'_>,
    name: &str,
) -> Result<NamespaceId, ApiError> {
    let namespace = request.namespace(params, name)?;
    if namespace::exists(&request.app.node, &request.client.caller, &namespace) {
        Ok(namespace)
    } else {
        Err(CopyOutcome::NO_NAMESPACE.reject(request.version))
    }
}

/// Applies a bulk change to completion, even if the client disconnects. `permit` is the memory
/// reservation, which is held until then.
pub(super) async fn change_all(
    request: &AdminRequest,
    policy: ConflictPolicy,
    items: Allowed<Write, Vec<ChangeItem>>,
    permit: BudgetPermit,
) -> Result<Result<BulkOutcome, BulkError>, ApiError> {
    let app = request.app.clone();
    let change = async move {
        bulk::change_all(&app.node, policy, items, || archive_import::next_deadline(&app)).await
    };
    archive_import::run_detached(&request.app, permit, change).await.map_err(|error| {
        ApiError::Status(StatusCode::INTERNAL_SERVER_ERROR, ResultCode::SERVER, error.to_string())
    })
}

/// Publishes the configs, and returns the counts in Nacos's response format, with the omissions added.
pub(super) async fn publish_all(
    request: &AdminRequest,
    policy: ConflictPolicy,
    mut copies: Vec<PublishRequest>,
    mut omissions: Vec<Omission>,
    permit: BudgetPermit,
) -> Result<Map<String, Value>, ApiError> {
    let excluded = write_report::select_writes(&mut copies, &mut omissions);
    let mut written: BTreeSet<_> = copies.iter().map(|copy| GroupKey::clone(&copy.key)).collect();
    let changed = change_all(request, policy, into_change_items(copies), permit).await?;
    let BulkOutcome { done: result, failed, mut skipped } = changed.map_err(|error| match error
        .done
    {
        0 => ApiError::from(error.failure),
        _ => ApiError::Status(error.failure.status(), ResultCode::SERVER, error.client_message()),
    })?;
    failed.iter().chain(&skipped).for_each(|key| _ = written.remove(key));
    skipped.extend(excluded);
    let node = &request.app.node;
    let caller = &request.client.caller;
    let written = Vec::from_iter(written);
    omissions.extend(write_report::overrides(node, caller, &written));
    omissions.extend(write_report::after_write(node, caller, written).await);
    let rows = |keys: Vec<GroupKey>| -> Vec<Value> {
        let row = |key: &GroupKey| json!({"dataId": key.data_id(), "group": key.group()});
        keys.iter().map(row).collect()
    };
    let mut counts = Map::new();
    counts.insert("succCount".to_owned(), result.into());
    counts.insert("skipCount".to_owned(), skipped.len().into());
    if !failed.is_empty() {
        counts.insert("failData".to_owned(), rows(failed).into());
    }
    if !skipped.is_empty() {
        counts.insert("skipData".to_owned(), rows(skipped).into());
    }
    if !omissions.is_empty() {
        counts.insert("omissions".to_owned(), omissions.iter().map(omission_row).collect());
    }
    Ok(counts)
}

/// Renders an omission like Nacos's other rows, which have no namespace.
fn omission_row(Omission { reason, namespace, group, data_id, message }: &Omission) -> Value {
    let message = message.strip_prefix(format!("{namespace}/").as_str()).unwrap_or(message);
    json!({"dataId": data_id, "group": group, "reason": reason, "message": message})
}

/// A config to clone.
#[derive(Deserialize)]
struct CloneItem {
    #[serde(alias = "cfgId", alias = "configId")]
    id: ConfigId,
    #[serde(default, alias = "dataId", alias = "targetDataId")]
    data_id: Option<String>,
    #[serde(default, alias = "targetGroupName")]
    group: Option<String>,
}

/// A config ID in JSON. A string is accepted too, because IDs have more digits than a JavaScript
/// number can hold.
#[derive(Deserialize)]
#[serde(untagged)]
enum ConfigId {
    Digits(u64),
    Text(String),
}

impl ConfigId {
    fn value(&self) -> u64 {
        match self {
            Self::Digits(number) => *number,
            Self::Text(text) => text.trim().parse().unwrap_or_default(),
        }
    }
}

pub(super) async fn clone(request: AdminRequest) -> Result<Response, ApiError> {
    request.read_barrier().await?;
    let app = request.app.clone();
    let read = scan(&app, move |_, cancellation| {
        let plan = read_clone(&request, cancellation)?;
        Ok((request, plan))
    });
    let (request, ClonePlan { policy, copies, omissions, sources }) = read.await?;
    let mut subject = AuditSubject::from_configs(&Vec::from_iter(copies.iter().map(|it| &*it.key)));
    let mut response =
        match publish_all(&request, policy, copies, omissions, BudgetPermit::default()).await {
            Ok(counts) => {
                subject
                    .add("written", &counts.get("succCount").unwrap_or(&Value::Null).to_string());
                CopyOutcome::CLONED.respond(request.version, counts)
            }
            Err(error) => error.render(request.version),
        };
    subject.add("from", &list_configs(&Vec::from_iter(&sources)));
    AuditSubject::attach(Some(subject), &mut response);
    Ok(response)
}

/// The writes of a clone, and the data of its sources that they lack.
struct ClonePlan {
    policy: ConflictPolicy,
    copies: Vec<PublishRequest>,
    omissions: Vec<Omission>,
    sources: Vec<GroupKey>,
}

fn read_clone(request: &AdminRequest, cancellation: &Cancellation) -> Result<ClonePlan, ApiError> {
    let params = request.checked_params()?;
    let version = request.version;
    let name = match version {
        ApiVersion::V1 => "tenant",
        ApiVersion::Console => "targetNamespaceId",
        ApiVersion::V2 | ApiVersion::Admin => "namespaceId",
    };
    // Require the target namespace parameter. Its name differs between API versions, and using the
    // wrong name must not silently clone into `public`.
    request.require_present(&params, name)?;
    let items: Vec<CloneItem> =
        bounded_json::parse(&request.body.bytes, REQUEST_MEMORY).map_err(|error| {
            ApiError::missing(format!(
                "the request body must be a JSON array of configs to clone: {error}"
            ))
        })?;
    if items.is_empty() {
        return Err(CopyOutcome::NOTHING_SELECTED.reject(version));
    }
    let namespace = target(request, &params, name)?;
    let within =
        if version == ApiVersion::Console { namespace_scope(request, &params)? } else { None };
    let policy = read_policy(request, &params)?;
    let write_source = request.write_source(&params)?;
    check_fields(&ConfigMetadata::default(), &write_source)?;
    let numbers = items.iter().map(|item| item.id.value()).collect();
    let node = &request.app.node;
    let caller = &request.client.caller;
    let mut found = search::by_ids(node, caller, &numbers, within.as_ref(), cancellation);
    let omissions = write_report::select_copies(node, &mut found, "cloned");
    let mut found: BTreeMap<u64, SearchHit> =
        found.into_iter().map(|found| (search::config_id(&found.0), found)).collect();
    let mut copies = Vec::new();
    let mut sources = Vec::new();
    for item in items {
        // If an ID appears more than once, only its first entry is used.
        let Some((key, entry)) = found.remove(&item.id.value()) else { continue };
        let or = |text: Option<String>, old: &str| {
            text.filter(|text| !text.trim().is_empty()).unwrap_or_else(|| old.to_owned())
        };
        let data_id = or(item.data_id, key.data_id());
        let group = or(item.group, key.group());
        sources.push(key);
        let key = params::checked_key(namespace.as_str(), &data_id, &group);
        let key = request.client.caller.authorize(key?);
        let key = key.map_err(Denied::redacted)?;
        copies.push(clone_request(key, &entry, write_source.clone(), policy));
    }
    if copies.is_empty() && omissions.is_empty() {
        return Err(CopyOutcome::NO_DATA.reject(version));
    }
    Ok(ClonePlan { policy, copies, omissions, sources })
}

/// Builds the publish request for a clone. It keeps the type, content, application and description,
/// but not the tags.
fn clone_request(
    key: Allowed<Write, GroupKey>,
    entry: &ConfigEntry,
    write_source: WriteSource,
    policy: ConflictPolicy,
) -> PublishRequest {
    PublishRequest {
        metadata: clone_metadata(entry),
        presence: policy.presence(),
        cause: Cause::Clone,
        ..PublishRequest::copy_of(key, entry, write_source)
    }
}
