//! `/quorate/v1/import` and `/quorate/v1/import/plan`: the import of a ZIP archive, and its preview.
//! Both start with [`prepare`], so a plan describes exactly the import that follows it.

use hyper::StatusCode;
use quorate_core::command::{ChangeItem, ConfigMetadata, Transaction, WriteSource};
use quorate_core::key::{GroupKey, NamespaceId};
use serde::Serialize;

use super::errors::{change_error, change_failed};
use super::plan::{self as change_plan, PlanRequest};
use crate::api::http::archive_import::{self, ArchiveUpload, UploadError, UploadTarget};
use crate::api::http::native::pipeline::reply::{
    Json, NativeResult, bad_request, coded_error, error_response, failed, ok,
};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::http::response::EarlyResponse;
use crate::api::http::response::error_code::{ApiErrorCode, WithErrorCode};
use crate::api::native_types::plan::PlanReport;
use crate::auth::Action;
use crate::codec::archive::{ArchiveError, Unrecognized};
use crate::codec::excerpt::limit_message;
use crate::domain::access::import::metadata::keep_stored_types;
use crate::domain::config::bulk::{BulkError, BulkSelection, ConflictPolicy};
use crate::domain::config::omissions::Omission;
use crate::domain::config::{check_fields, into_change_items, read_note, write_report};
use crate::domain::namespace;
use crate::domain::operation::config_name::ConfigName;
use crate::domain::operation::error::OperationError;
use crate::domain::operation::query_snapshot::QuerySnapshot;
use crate::domain::plan::{DiffScope, PlanOptions};
use crate::platform::memory_budget::BudgetPermit;
use crate::platform::work_queue::{LARGE_MEMORY, WORK_QUEUE, WorkClass};

const CONFLICT_POLICIES: [(&str, ConflictPolicy); 3] = [
    ("abort", ConflictPolicy::Abort),
    ("skip", ConflictPolicy::Skip),
    ("overwrite", ConflictPolicy::Overwrite),
];

const OUTDATED_PLAN: &str = "a config in the archive changed after the plan";

/// What an import does with each file of an archive.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct ArchiveImportResult {
    /// Number of published configs, including unchanged ones.
    imported: usize,
    /// The configs that onConflict skips, and those that are never imported.
    skipped: Vec<ConfigName>,
    /// The existing config at which onConflict=abort stops.
    conflicting: Vec<ConfigName>,
    unrecognized: Vec<UnrecognizedFile>,
    /// The data that the import leaves out. Gaps in the AI registry are found only after the write.
    omissions: Vec<Omission>,
}

/// An entry of an archive that is not a config.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct UnrecognizedFile {
    name: String,
    /// unlisted: the metadata does not list the file. missing: only the metadata has it. misplaced:
    /// its name is not GROUP/DATA-ID. system: an operating system added it.
    #[cfg_attr(test, schemars(extend("enum" = ["unlisted", "missing", "misplaced", "system"])))]
    reason: &'static str,
}

impl From<Unrecognized> for UnrecognizedFile {
    fn from(entry: Unrecognized) -> Self {
        match entry {
            Unrecognized::NotInMetadata(name) => Self { name, reason: "unlisted" },
            Unrecognized::NotInFile(name) => Self { name, reason: "missing" },
            Unrecognized::Name(name) => Self { name, reason: "misplaced" },
            Unrecognized::SystemFile(name) => Self { name, reason: "system" },
        }
    }
}

/// The preview of an import.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct ArchiveImportPlan {
    /// The response that the import will get, unless the plan has refusals.
    result: ArchiveImportResult,
    /// The plan for the configs that the import publishes, without listener counts.
    plan: PlanReport,
    /// Warnings about the pending rollouts that a change of the policy affects.
    warnings: Vec<String>,
    /// Identifies the versions that the plan saw. Send it with the import.
    fingerprint: String,
}

/// An import whose writes are decided.
struct PreparedImport {
    selection: BulkSelection,
    result: ArchiveImportResult,
    writer: WriteSource,
    /// The memory reservation for `selection`.
    permit: BudgetPermit,
}

fn read_target(request: &NativeRequest) -> NativeResult<UploadTarget> {
    let parameters = request.parameters()?;
    let namespace = parameters.namespace()?.unwrap_or_else(NamespaceId::public);
    if !namespace::exists(&request.app.node, request.caller(), &namespace) {
        let text = format!("namespace {:?} not found", namespace.as_str());
        let missing = coded_error(StatusCode::NOT_FOUND, ApiErrorCode::NotFound, &text);
        return Err(Box::new(missing.with_detail("kind", "namespace")));
    }
    let writer = WriteSource {
        user: request.caller().author_name(None),
        ip: request.author_address(),
        note: read_note(parameters.text("note")?.as_deref()),
    };
    check_fields(&ConfigMetadata::default(), &writer).map_err(|it| bad_request(&it.to_string()))?;
    let policy = parameters.choice("onConflict", CONFLICT_POLICIES)?;
    Ok(UploadTarget { namespace, policy, writer })
}

fn reject_upload(error: UploadError) -> EarlyResponse {
    let text = error.to_string();
    let text = limit_message(&text);
    match error {
        UploadError::Denied(denied) => denied.into(),
        UploadError::Archive(ArchiveError::TooLarge(_)) => {
            error_response(StatusCode::PAYLOAD_TOO_LARGE, &text)
        }
        UploadError::Archive(_) | UploadError::Empty(_) | UploadError::Entries(_) => {
            coded_error(StatusCode::BAD_REQUEST, ApiErrorCode::InvalidArchive, &text)
        }
    }
}

/// Reads the archive, and decides what to do with each file, or with the config `only`.
async fn prepare(request: &NativeRequest, only: Option<GroupKey>) -> NativeResult<PreparedImport> {
    let app = request.app.clone();
    let barrier = app.node.read_barrier(app.deadline()).await;
    barrier.map_err(|error| failed(&OperationError::Read(error)))?;
    let target = read_target(request)?;
    let caller = request.caller().clone();
    let file = request.shared_body();
    let decide = move || {
        // The stored metadata is read after this snapshot, so a later change fails the write.
        let state = QuerySnapshot::take(&app.node);
        let upload = archive_import::read(&app, &caller, &file, &target).map_err(reject_upload)?;
        let ArchiveUpload { mut copies, unrecognized, declares_types, permit } = upload;
        copies.retain(|copy| only.as_ref().is_none_or(|key| *key == *copy.key));
        keep_stored_types(&state, &mut copies, declares_types);
        let mut omissions = Vec::new();
        let excluded = write_report::select_writes(&mut copies, &mut omissions);
        let (selection, outcome) =
            BulkSelection::new(&state, target.policy, into_change_items(copies));
        omissions.extend(write_report::overrides(&app.node, &caller, &selected_keys(&selection)));
        let result = ArchiveImportResult {
            imported: outcome.done,
            skipped: outcome.skipped.iter().chain(&excluded).map(ConfigName::from).collect(),
            conflicting: outcome.failed.iter().map(ConfigName::from).collect(),
            unrecognized: unrecognized.into_iter().map(UnrecognizedFile::from).collect(),
            omissions,
        };
        NativeResult::Ok(PreparedImport { selection, result, writer: target.writer, permit })
    };
    let job = WORK_QUEUE.run(WorkClass::Write, request.body().len(), LARGE_MEMORY, decide);
    job.await.map_err(|error| failed(&OperationError::Work(error)))?
}

fn selected_keys(selection: &BulkSelection) -> Vec<GroupKey> {
    selection.items().iter().map(ChangeItem::key).cloned().collect()
}

/// Returns what an import would do. Writes nothing.
pub(crate) async fn plan(request: NativeRequest) -> NativeResult<Json<ArchiveImportPlan>> {
    let app = &request.app;
    let parameters = request.parameters()?;
    let only = parameters.text("dataId")?.map(|_| parameters.key()).transpose()?;
    // The diffs of a whole archive could be far larger than a response may be.
    let diffs = if only.is_some() { DiffScope::All } else { DiffScope::None };
    let options =
        PlanOptions { diffs, is_revealed: parameters.is_reveal()?, ..PlanOptions::default() };
    let PreparedImport { selection, result, writer, permit: _permit } =
        prepare(&request, only).await?;
    let mut plan = PlanReport::default();
    let mut warnings = Vec::new();
    for Transaction { changes: items, expected, .. } in selection.batches() {
        let real =
            PlanRequest { items, expected, author: writer.clone(), ..PlanRequest::default() };
        let planned = change_plan::respond(&request, real, options).await?;
        warnings.extend(planned.warnings);
        append(&mut plan, planned.plan.unwrap_or_default());
    }
    // A quota or a duplicate name can fail the whole import, although each batch passes alone.
    // Without read permission, the check would test a guess: unchanged content passes the size limit.
    let may_read = |item: &ChangeItem| request.caller().can(item.key(), Action::Read);
    if plan.refusals.is_empty()
        && selection.items().iter().all(may_read)
        && let Err(failure) = selection.check(&app.node, || Some(app.deadline())).await
    {
        if failure.status().is_server_error() {
            return Err(failed(&failure));
        }
        plan.refusals.push(change_plan::refusal(&change_failed(&failure)));
    }
    let fingerprint = selection.fingerprint();
    request.reply(&ArchiveImportPlan { result, plan, warnings, fingerprint })
}

/// Adds the plan of the next batch.
fn append(whole: &mut PlanReport, mut batch: PlanReport) {
    let offset = whole.changes.len();
    let reason = batch.policy.as_mut().map(|verdict| &mut verdict.reason);
    for refusal in batch.refusals.iter_mut().chain(reason) {
        refusal.change = refusal.change.map(|position| offset + position);
    }
    whole.changes.extend(batch.changes);
    whole.refusals.extend(batch.refusals);
    whole.expected.extend(batch.expected);
    whole.policy = whole.policy.take().or(batch.policy);
}

/// Publishes the configs in an archive, in atomic batches.
pub(crate) async fn apply(request: NativeRequest) -> NativeResult<Json<ArchiveImportResult>> {
    let PreparedImport { selection, mut result, permit, .. } = prepare(&request, None).await?;
    if request.parameters()?.text("fingerprint")?.is_some_and(|it| it != selection.fingerprint()) {
        let text = format!("{OUTDATED_PLAN}; nothing was imported");
        return Err(error_response(StatusCode::CONFLICT, &text));
    }
    let keys = selected_keys(&selection);
    let app = request.app.clone();
    let write =
        async move { selection.write(&app.node, || archive_import::next_deadline(&app)).await };
    let written = archive_import::run_detached(&request.app, permit, write).await;
    let written = written
        .map_err(|error| error_response(StatusCode::INTERNAL_SERVER_ERROR, &error.to_string()))?;
    written.map_err(|error| import_failed(&error))?;
    let gaps = write_report::after_write(&request.app.node, request.caller(), keys).await;
    result.omissions.extend(gaps);
    Ok(ok(&result))
}

/// Returns the error of a write, with the number of configs that earlier batches have published.
fn import_failed(error: &BulkError) -> EarlyResponse {
    let BulkError { failure, done } = error;
    let text = if matches!(failure, OperationError::CasMismatch { .. }) {
        format!("{OUTDATED_PLAN}; {done} configs were imported before this error")
    } else {
        error.client_message()
    };
    let offset = u64::try_from(*done).unwrap_or_default();
    let part = if failure.part() == 0 { 0 } else { offset + failure.part() };
    let response = change_error(change_failed(failure).status(), part, &text);
    Box::new(response.with_code_of(failure).with_detail("imported", &done.to_string()))
}

#[cfg(test)]
pub(crate) mod docs {
    use super::*;
    use crate::api::http::native::openapi::prelude::*;

    fn with_archive(operation: OperationSpec) -> OperationSpec {
        let on_conflict = Param::choice(
            "onConflict",
            &CONFLICT_POLICIES.map(|(name, _)| name),
            "The treatment of existing configs. abort imports only the files before the first one.",
        );
        operation
            .param(Param::namespace())
            .param(on_conflict.default("abort"))
            .param(Param::text("note", "Reason for the change, stored in the history"))
            .archive_body()
            .response(404, "The namespace does not exist")
            .response(413, "The extracted archive exceeds a limit")
    }

    pub(crate) fn plan() -> OperationSpec {
        let summary = "Preview the import of a ZIP archive in Nacos's export format";
        with_archive(OperationSpec::new(Tag::Changes, "planImport", summary))
            .param(Param::text("group", "Group of the config that dataId selects"))
            .param(Param::text("dataId", "Plan only this config of the archive, with its diff"))
            .param(Param::reveal())
            .response(200, "The plan, also if the import would fail")
    }

    pub(crate) fn apply() -> OperationSpec {
        let summary = "Import a ZIP archive in Nacos's export format";
        let fingerprint =
            "The plan's fingerprint. The import fails if a version has changed since.";
        with_archive(OperationSpec::new(Tag::Changes, "importArchive", summary))
            .details(
                "A large archive is written in several atomic batches. If one fails, the error \
                 detail imported has the number of configs that were published before it.",
            )
            .param(Param::text("fingerprint", fingerprint))
            .response(200, "The configs are published")
            .response(409, "A version has changed, or a policy or a rollout blocks the import")
    }
}
