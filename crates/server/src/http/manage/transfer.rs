//! Import and export of configurations as a ZIP archive.

use std::collections::BTreeSet;
use std::fmt::Display;

use hyper::StatusCode;
use hyper::header::{CONTENT_DISPOSITION, HeaderValue};
use quorate_core::command::{Cause, Writer};
use quorate_core::key::NamespaceId;
use quorate_raft::node::Node;
use serde_json::{Map, Value, json};

use super::super::body;
use super::super::check;
use super::super::envelope::{Code, Dialect, Trouble};
use super::super::options::{NO_DRY_RUN, is_dry_run};
use super::super::response::{Response, hold, malformed, respond};
use super::copy::{CopyOutcome, publish_all, read_policy, target};
use super::{ConfigOperation, ManageRequest, config};
use crate::access::Caller;
use crate::app::App;
use crate::archive::{self, Archive, ArchiveError, Format, Item, Unrecognized};
use crate::budget::Share;
use crate::clock;
use crate::failure::Failure;
use crate::operations::bulk::Policy;
use crate::operations::config::{PublishRequest, archived, check_fields, unarchived};
use crate::operations::import::metadata::keep_stored_metadata;
use crate::operations::search::{self, Filter, SearchHit, TextMatcher, Within};
use crate::operations::waited::IsWaited;
use crate::parameters;
use crate::text::date::{compact, zip_time};
use crate::text::pairs::Form;

/// Maximum number of configurations in one export.
const MAX_EXPORTED: usize = 20_000;
/// Maximum number of invalid entries that an error response lists.
const MAX_LISTED: usize = 100;
/// Allowance for the multipart form around an uploaded archive, in bytes.
const FORM_OVERHEAD: usize = 4096;

/// Responds with an archive of the configurations that `ids` or the filter selects.
pub(super) async fn export(request: ManageRequest) -> Result<Response, Trouble> {
    let selection = read_selection(&request)?;
    // Nacos cannot import an archive that has tags, so the v3 API includes them only on request.
    let with_tags = request.dialect == Dialect::V1 || request.pairs()?.is("withTags", "true");
    let is_old = request.operation == ConfigOperation::Export;
    let format = if is_old { Format::Old } else { Format::New { with_tags } };
    let now = clock::unix_ms();
    let caller = request.client.caller.clone();
    let packed = config::walk(&request.app, move |app, is_waited| {
        let found = selection.find(&app.node, &caller, is_waited);
        let bytes: usize = found.iter().map(|(_, datum)| datum.content_bytes()).sum();
        let mut share = Share::default();
        if found.len() > MAX_EXPORTED {
            let text = format!(
                "cannot export more than {MAX_EXPORTED} configurations; use a narrower filter"
            );
            return Err(Trouble::invalid(text));
        }
        if bytes > app.imports.large_capacity() {
            return Err(exceeds_import_memory(app));
        }
        if !app.answers.take(&mut share, bytes) {
            return Err(Failure::AnswersInFlight.into());
        }
        let items = found.iter().map(|(key, datum)| archived(key, datum));
        // Compression takes longer than the search, so it also stops if the client disconnects.
        let items = is_waited.during(items);
        let packed = archive::write(items, format, zip_time(now)).map_err(|error| {
            if matches!(error, ArchiveError::Twice(_)) {
                return Trouble::invalid(error.to_string());
            }
            let status = StatusCode::INTERNAL_SERVER_ERROR;
            Trouble::Known(status, Code::SERVER, error.to_string())
        });
        let packed = packed?;
        // An empty selection is a valid export, although import has no use for it.
        if !found.is_empty() {
            check_importable(app, &packed)?;
        }
        // Only the archive stays in memory until the response is sent.
        share.keep(packed.len());
        Ok((packed, share))
    });
    let (packed, share) = packed.await?;
    let octets = HeaderValue::from_static("application/octet-stream");
    let mut response = hold(respond(StatusCode::OK, &octets, packed), share);
    let name = format!("attachment;filename=nacos_config_export_{}.zip", compact(now));
    if let Ok(name) = HeaderValue::try_from(name) {
        response.headers_mut().insert(CONTENT_DISPOSITION, name);
    }
    Ok(response)
}

/// Rejects an archive that this node would refuse to import, by reading it as an import does.
fn check_importable(app: &App, packed: &[u8]) -> Result<(), Trouble> {
    let mut needed = packed.len() + FORM_OVERHEAD;
    let limit = app.limits.body_bytes;
    if needed > limit {
        return Err(not_importable(format_args!(
            "the archive has {} bytes, and an upload is limited to {limit} bytes (form_body_max_bytes)",
            packed.len()
        )));
    }
    let capacity = app.imports.large_capacity();
    let read = archive::read(packed, &mut |bytes| {
        needed += bytes;
        needed <= capacity
    });
    match read {
        Ok(_) => Ok(()),
        Err(_) if needed > capacity => Err(exceeds_import_memory(app)),
        Err(error) => Err(not_importable(error)),
    }
}

fn exceeds_import_memory(app: &App) -> Trouble {
    not_importable(format_args!(
        "an import is limited to {} bytes, compressed and uncompressed together \
         (raise body_in_flight_max_bytes to increase the limit)",
        app.imports.large_capacity()
    ))
}

fn not_importable(reason: impl Display) -> Trouble {
    Trouble::invalid(format!(
        "the export is too large to be imported again: {reason}. Export fewer configurations at a \
         time, or use `quorate config export`."
    ))
}

/// The configurations to export. IDs override every filter except, in the v3 API, the namespace.
enum Selection {
    Ids(BTreeSet<u64>, Option<NamespaceId>),
    Matching(Filter),
}

impl Selection {
    fn find(&self, node: &Node, caller: &Caller, is_waited: &IsWaited) -> Vec<SearchHit> {
        match self {
            Self::Ids(ids, within) => {
                search::by_ids(node, caller, (ids, within.as_ref()), is_waited)
            }
            Self::Matching(filter) => {
                search::search(node, caller, filter, (1, MAX_EXPORTED + 1), is_waited).items
            }
        }
    }
}

fn read_selection(request: &ManageRequest) -> Result<Selection, Trouble> {
    let pairs = request.pairs()?;
    check::namespace(&pairs)?;
    let ids = config::ids(&pairs)?;
    if !ids.is_empty() {
        return Ok(Selection::Ids(ids, config::within(request, &pairs)?));
    }
    let filled = |name: &str| Ok::<_, Trouble>(request.filled(&pairs, name)?.unwrap_or_default());
    Ok(Selection::Matching(Filter {
        within: Within::One(request.namespace(&pairs, request.dialect.namespace())?),
        data_id: TextMatcher::like(&filled("dataId")?),
        group: TextMatcher::exact(&filled(request.dialect.group())?),
        app: TextMatcher::exact(&filled("appName")?),
        content: TextMatcher::Any,
        tags: Vec::new(),
        types: Vec::new(),
    }))
}

/// Publishes the configurations in an archive. Validates all of them before publishing any.
pub(super) async fn import(request: ManageRequest) -> Result<Response, Trouble> {
    request.settled().await?;
    let ArchiveUpload { request, policy, copies, unrecognized, share } =
        body::off_thread(true, move || Ok(read_import(request))).await??;
    let mut counts = publish_all(&request, policy, copies, share).await?;
    add_unrecognized(&mut counts, request.dialect, unrecognized);
    Ok(CopyOutcome::IMPORTED.answer(request.dialect, counts))
}

/// A parsed and validated upload.
struct ArchiveUpload {
    request: ManageRequest,
    policy: Policy,
    copies: Vec<PublishRequest>,
    unrecognized: Vec<Unrecognized>,
    /// The memory reservation for `copies`.
    share: Share,
}

/// The error for a request without a multipart file.
const AS_A_FILE: &str =
    "upload the archive as multipart form data, for example with curl --form file=@archive.zip";

fn read_import(request: ManageRequest) -> Result<ArchiveUpload, Trouble> {
    let form = body::form(&request.head.headers, &request.whole.bytes);
    if !matches!(form, Form::Multipart { .. }) && request.whole.bytes.starts_with(b"PK") {
        return Err(Trouble::invalid(AS_A_FILE));
    }
    let pairs = request.checked()?;
    if is_dry_run(&pairs).map_err(malformed)? {
        return Err(Trouble::invalid(NO_DRY_RUN));
    }
    let dialect = request.dialect;
    let Some(file) = pairs.file() else {
        return Err(CopyOutcome::NO_DATA.refuse_because(dialect, AS_A_FILE));
    };
    let name = if dialect == Dialect::V1 { "namespace" } else { "namespaceId" };
    let namespace = target(&request, &pairs, name)?;
    let policy = read_policy(&request, &pairs)?;
    let writer = request.writer(&pairs)?;
    let mut share = Share::default();
    let read = archive::read(file, &mut |bytes| request.app.imports.take(&mut share, bytes));
    let archive = read.map_err(|error| match error {
        ArchiveError::Metadata(_) => {
            CopyOutcome::METADATA.refuse_because(dialect, &error.to_string())
        }
        ArchiveError::TooLarge(_) => {
            Trouble::Known(StatusCode::PAYLOAD_TOO_LARGE, Code::INVALID, error.to_string())
        }
        ArchiveError::Unreadable(_) | ArchiveError::Twice(_) | ArchiveError::Write(_) => {
            CopyOutcome::UNREADABLE.refuse_because(dialect, &error.to_string())
        }
    })?;
    if archive.items.is_empty() {
        return Err(CopyOutcome::NO_DATA.refuse_because(dialect, &archive.explain_empty(file)));
    }
    let Archive { items, unrecognized, .. } = archive;
    let mut copies = publish_requests(&request.client.caller, &namespace, items, &writer, policy)?;
    if policy == Policy::Overwrite {
        keep_stored_metadata(&request.app.node, &mut copies);
    }
    drop(pairs);
    Ok(ArchiveUpload { request, policy, copies, unrecognized, share })
}

/// Converts archive entries to publish requests. The error lists the invalid entries.
fn publish_requests(
    caller: &Caller,
    namespace: &NamespaceId,
    items: Vec<Item>,
    writer: &Writer,
    policy: Policy,
) -> Result<Vec<PublishRequest>, Trouble> {
    let (mut requests, mut problems, mut keys) = (Vec::new(), Vec::new(), BTreeSet::new());
    for item in items {
        let name = format!("{}/{}", item.group, item.data_id);
        let key = parameters::named(namespace.as_str(), &item.data_id, &item.group);
        let (content, content_type, describe) = unarchived(item);
        let key = key.and_then(|key| {
            parameters::content(&String::from_utf8_lossy(&content))?;
            check_fields(&describe, writer).map_err(|failure| failure.to_string())?;
            // Names that differ only in surrounding whitespace have the same key.
            if !keys.insert(key.clone()) {
                return Err("another entry has the same group and data ID".to_owned());
            }
            Ok(key)
        });
        match key {
            Ok(key) => requests.push(PublishRequest {
                content_type,
                describe,
                presence: policy.presence(),
                cause: Cause::Import,
                ..PublishRequest::new(caller.may(key)?, content, writer.clone())
            }),
            Err(reason) => problems.push(format!("{name}: {}", reason.trim_end())),
        }
    }
    if problems.len() > MAX_LISTED {
        let more = problems.split_off(MAX_LISTED).len();
        problems.push(format!("and {more} more"));
    }
    if problems.is_empty() { Ok(requests) } else { Err(Trouble::invalid(problems.join("; "))) }
}

/// Adds the entries that were not imported to the response, with Nacos's texts for the API version.
fn add_unrecognized(
    counts: &mut Map<String, Value>,
    dialect: Dialect,
    unrecognized: Vec<Unrecognized>,
) {
    if unrecognized.is_empty() {
        return;
    }
    let is_english = dialect == Dialect::Admin;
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
    use crate::operations::waited::Waited;

    #[test]
    fn export_stops_when_client_disconnects() {
        let mut waited = Some(Waited::default());
        let is_waited = waited.as_ref().unwrap().watch();
        // Only the disconnect ends this iterator.
        let items = (0..).map(|at| {
            drop(waited.take_if(|_| at == 3));
            Item { group: "G".to_owned(), data_id: at.to_string(), ..Item::default() }
        });
        let items = is_waited.during(items);
        let packed = archive::write(items, Format::Old, DateTime::default()).unwrap();
        assert_eq!(archive::read(&packed, &mut |_| true).unwrap().items.len(), 3);
    }
}
