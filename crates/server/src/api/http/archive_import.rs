//! The steps that the Nacos routes and the native routes of a ZIP import share.

use std::collections::BTreeSet;

use quorate_core::command::{Cause, WriteSource};
use quorate_core::key::NamespaceId;
use tokio::time::Instant;

use crate::api::params;
use crate::api::state::App;
use crate::auth::{Caller, Denied};
use crate::codec::archive::{self, Archive, ArchiveError, ArchiveItem, Unrecognized};
use crate::domain::access::import::metadata::keep_stored_metadata;
use crate::domain::config::bulk::ConflictPolicy;
use crate::domain::config::{PublishRequest, check_fields, from_archive_item};
use crate::domain::operation::error::OperationError;
use crate::platform::memory_budget::BudgetPermit;
use crate::platform::request_tenant;

/// Maximum number of invalid archive entries that an error lists.
const MAX_LISTED: usize = 100;

/// The parameters of an import.
pub(super) struct UploadTarget {
    pub(super) namespace: NamespaceId,
    pub(super) policy: ConflictPolicy,
    pub(super) writer: WriteSource,
}

/// A parsed, validated and authorized archive.
pub(super) struct ArchiveUpload {
    pub(super) copies: Vec<PublishRequest>,
    pub(super) unrecognized: Vec<Unrecognized>,
    /// As in [`Archive`].
    pub(super) declares_types: bool,
    /// The memory reservation for `copies`.
    pub(super) permit: BudgetPermit,
}

/// The reason that nothing in an archive can be imported.
#[derive(Debug, thiserror::Error)]
pub(super) enum UploadError {
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    /// The file has no configs, for this reason.
    #[error("{0}")]
    Empty(String),
    /// Each invalid entry with its reason.
    #[error("{}", .0.join("; "))]
    Entries(Vec<String>),
    #[error("permission denied")]
    Denied(Denied),
}

/// Converts an archive to publish requests. Blocking.
pub(super) fn read(
    app: &App,
    caller: &Caller,
    file: &[u8],
    target: &UploadTarget,
) -> Result<ArchiveUpload, UploadError> {
    let mut permit = BudgetPermit::default();
    let archive = archive::read(file, &mut |bytes| app.imports.try_reserve(&mut permit, bytes))?;
    if archive.items.is_empty() {
        return Err(UploadError::Empty(archive.explain_empty(file)));
    }
    let Archive { items, unrecognized, declares_types, .. } = archive;
    let mut copies = publish_requests(caller, items, target)?;
    if target.policy == ConflictPolicy::Overwrite {
        keep_stored_metadata(&app.node, &mut copies);
    }
    Ok(ArchiveUpload { copies, unrecognized, declares_types, permit })
}

/// The reason an entry of an archive cannot be imported.
#[derive(Debug, thiserror::Error)]
enum ArchiveItemError {
    #[error(transparent)]
    Param(#[from] params::ParamError),
    #[error(transparent)]
    Metadata(#[from] OperationError),
    #[error("another entry has the same group and data ID")]
    Duplicate,
}

fn publish_requests(
    caller: &Caller,
    items: Vec<ArchiveItem>,
    UploadTarget { namespace, policy, writer }: &UploadTarget,
) -> Result<Vec<PublishRequest>, UploadError> {
    let mut requests = Vec::new();
    let mut problems = Vec::new();
    let mut keys = BTreeSet::new();
    for item in items {
        let name = format!("{}/{}", item.group, item.data_id);
        let key = params::checked_key(namespace.as_str(), &item.data_id, &item.group);
        let (content, content_type, describe) = from_archive_item(item);
        let key = key.map_err(ArchiveItemError::from).and_then(|key| {
            params::content(&String::from_utf8_lossy(&content))?;
            check_fields(&describe, writer)?;
            // Check for duplicates by key, because names that differ only in surrounding whitespace
            // have the same key.
            if !keys.insert(key.clone()) {
                return Err(ArchiveItemError::Duplicate);
            }
            Ok(key)
        });
        match key {
            Ok(key) => {
                let key = caller.authorize(key).map_err(UploadError::Denied)?;
                requests.push(PublishRequest {
                    content_type,
                    metadata: describe,
                    presence: policy.presence(),
                    cause: Cause::Import,
                    ..PublishRequest::new(key, content, writer.clone())
                });
            }
            Err(reason) => problems.push(format!("{name}: {}", reason.to_string().trim_end())),
        }
    }
    if problems.len() > MAX_LISTED {
        let more = problems.split_off(MAX_LISTED).len();
        problems.push(format!("and {more} more"));
    }
    if problems.is_empty() { Ok(requests) } else { Err(UploadError::Entries(problems)) }
}

/// A bulk change whose task has panicked or was canceled.
#[derive(Debug, thiserror::Error)]
#[error("internal error: the bulk change was interrupted and may be partly applied")]
pub(super) struct BulkInterrupted;

/// Returns the deadline of a bulk change's next batch, or `None` if the node is stopping.
pub(super) fn next_deadline(app: &App) -> Option<Instant> {
    (!app.detached_writes.is_closed()).then(|| app.deadline())
}

/// Runs a bulk change to completion, even if the client disconnects. `permit` is the memory
/// reservation, which is held until then.
pub(super) async fn run_detached<T: Send + 'static>(
    app: &App,
    permit: BudgetPermit,
    change: impl Future<Output = T> + Send + 'static,
) -> Result<T, BulkInterrupted> {
    let changing = app.detached_writes.spawn(request_tenant::in_task(async move {
        let changed = change.await;
        drop(permit);
        changed
    }));
    changing.await.map_err(|_| BulkInterrupted)
}
