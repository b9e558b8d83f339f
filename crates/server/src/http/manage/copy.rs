//! Bulk publishing into a namespace, for clone and import.

use std::collections::BTreeMap;

use hyper::StatusCode;
use quorate_core::command::{Cause, ChangeItem, Describe, Writer};
use quorate_core::key::{GroupKey, NamespaceId};
use quorate_core::kind::config::ConfigDatum;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::super::envelope::{Code, Dialect, Trouble, rest, result};
use super::super::response::{self, PLAIN_JSON, Response};
use super::ManageRequest;
use super::config::{walk, within};
use crate::access::{Allowed, Denied, Write};
use crate::budget::Share;
use crate::operations::bulk::{self, Broken, BulkOutcome, Policy};
use crate::operations::config::{PublishRequest, check_fields, cloned, items};
use crate::operations::namespace;
use crate::operations::search::{self, SearchHit};
use crate::operations::waited::IsWaited;
use crate::parameters;
use crate::text::pairs::Pairs;

/// The result code and message of a clone or import, in v1 and v3. The HTTP status is always 200.
#[derive(Debug, Clone, Copy)]
pub(super) struct CopyOutcome {
    v1: (u32, &'static str),
    v3: Code,
}

impl CopyOutcome {
    const fn new(code: u32, v1: &'static str, v3: &'static str) -> Self {
        Self { v1: (code, v1), v3: Code(code, v3) }
    }

    pub(super) const CLONED: Self =
        Self { v1: (200, "Clone Completed Successfully"), v3: Code::SUCCESS };
    pub(super) const IMPORTED: Self = Self { v1: (200, "import success"), v3: Code::SUCCESS };
    pub(super) const NO_NAMESPACE: Self =
        Self { v1: (100_001, "目标 namespace 不存在"), v3: Code::NO_NAMESPACE };
    pub(super) const METADATA: Self =
        Self::new(100_002, "导入的元数据非法", "Imported metadata is invalid");
    pub(super) const UNREADABLE: Self = Self::new(100_004, "解析数据失败", "Failed to parse data");
    pub(super) const NO_DATA: Self =
        Self::new(100_005, "导入的文件数据为空", "Imported file data is empty");
    pub(super) const NOTHING_SELECTED: Self =
        Self::new(100_006, "没有选择任何配置", "No configuration selected");

    pub(super) fn answer(self, dialect: Dialect, data: impl Serialize) -> Response {
        let (code, text) = self.v1;
        match dialect {
            Dialect::V1 => rest(code, Some(text), data),
            Dialect::V2 | Dialect::Admin | Dialect::Console => {
                result(StatusCode::OK, self.v3, data)
            }
        }
    }

    /// Returns this outcome as an error with a reason. Nothing has been changed.
    pub(super) fn refuse_because(self, dialect: Dialect, why: &str) -> Trouble {
        let (Code(code, text), (code_of_v1, own)) = (self.v3, self.v1);
        let data = json!({"succCount": 0});
        Trouble::Written(Box::new(match dialect {
            Dialect::V1 => rest(code_of_v1, Some(&format!("{text}: {why} ({own})")), data),
            Dialect::V2 | Dialect::Admin | Dialect::Console => {
                let message = format!("{text}: {why}");
                let body = json!({"code": code, "message": message, "data": data});
                response::json(StatusCode::OK, &PLAIN_JSON, &body)
            }
        }))
    }

    /// Returns this outcome as an error. Nothing has been changed.
    pub(super) fn refuse(self, dialect: Dialect) -> Trouble {
        Trouble::Written(Box::new(self.answer(dialect, json!({"succCount": 0}))))
    }
}

/// Parses the conflict policy for configs that already exist.
pub(super) fn read_policy(request: &ManageRequest, pairs: &Pairs<'_>) -> Result<Policy, Trouble> {
    Ok(match request.filled(pairs, "policy")?.as_deref() {
        None | Some("ABORT") => Policy::Abort,
        Some("SKIP") => Policy::Skip,
        Some("OVERWRITE") => Policy::Overwrite,
        Some(other) => {
            return Err(Trouble::invalid(format!(
                "invalid policy {other:?}: expected ABORT, SKIP or OVERWRITE"
            )));
        }
    })
}

/// Returns the target namespace of a clone or import, which must exist.
pub(super) fn target(
    request: &ManageRequest,
    pairs: &Pairs<'_>,
    name: &str,
) -> Result<NamespaceId, Trouble> {
    let namespace = request.namespace(pairs, name)?;
    if namespace::exists(&request.app.node, &request.client.caller, &namespace) {
        Ok(namespace)
    } else {
        Err(CopyOutcome::NO_NAMESPACE.refuse(request.dialect))
    }
}

/// Applies a bulk change to completion, even if the client disconnects. `share` is the memory
/// reservation, which is held until then.
pub(super) async fn change_all(
    request: &ManageRequest,
    policy: Policy,
    items: Allowed<Write, Vec<ChangeItem>>,
    share: Share,
) -> Result<Result<BulkOutcome, Broken>, Trouble> {
    let app = request.app.clone();
    let changing = request.app.changing.spawn(async move {
        let next = || (!app.changing.is_closed()).then(|| app.deadline());
        let changed = bulk::change_all(&app.node, policy, items, next).await;
        drop(share);
        changed
    });
    let stopped = |_| {
        let text =
            "internal error: the bulk change was interrupted and may be partly applied".to_owned();
        Trouble::Known(StatusCode::INTERNAL_SERVER_ERROR, Code::SERVER, text)
    };
    changing.await.map_err(stopped)
}

/// Publishes the configs, and returns the counts in Nacos's response format.
pub(super) async fn publish_all(
    request: &ManageRequest,
    policy: Policy,
    copies: Vec<PublishRequest>,
    share: Share,
) -> Result<Map<String, Value>, Trouble> {
    let changed = change_all(request, policy, items(copies), share).await?;
    let BulkOutcome { done, failed, skipped } = changed.map_err(|broken| match broken.done {
        0 => Trouble::from(broken.failure),
        _ => Trouble::Known(broken.failure.status(), Code::SERVER, broken.text()),
    })?;
    let rows = |keys: Vec<GroupKey>| -> Vec<Value> {
        let row = |key: &GroupKey| json!({"dataId": key.data_id(), "group": key.group()});
        keys.iter().map(row).collect()
    };
    let mut counts = Map::new();
    counts.insert("succCount".to_owned(), done.into());
    counts.insert("skipCount".to_owned(), skipped.len().into());
    if !failed.is_empty() {
        counts.insert("failData".to_owned(), rows(failed).into());
    }
    if !skipped.is_empty() {
        counts.insert("skipData".to_owned(), rows(skipped).into());
    }
    Ok(counts)
}

/// A config to clone.
#[derive(Deserialize)]
struct Copied {
    #[serde(alias = "cfgId", alias = "configId")]
    id: Number,
    #[serde(default, alias = "dataId", alias = "targetDataId")]
    data_id: Option<String>,
    #[serde(default, alias = "targetGroupName")]
    group: Option<String>,
}

/// A config ID as a number or a string. IDs have more digits than a JavaScript number can hold.
#[derive(Deserialize)]
#[serde(untagged)]
enum Number {
    Digits(u64),
    Text(String),
}

impl Number {
    fn value(&self) -> u64 {
        match self {
            Self::Digits(number) => *number,
            Self::Text(text) => text.trim().parse().unwrap_or_default(),
        }
    }
}

pub(super) async fn clone(request: ManageRequest) -> Result<Response, Trouble> {
    request.settled().await?;
    let app = request.app.clone();
    let read = walk(&app, move |_, is_waited| {
        let (policy, copies) = read_clone(&request, is_waited)?;
        Ok((request, policy, copies))
    });
    let (request, policy, copies) = read.await?;
    let counts = publish_all(&request, policy, copies, Share::default()).await?;
    Ok(CopyOutcome::CLONED.answer(request.dialect, counts))
}

fn read_clone(
    request: &ManageRequest,
    is_waited: &IsWaited,
) -> Result<(Policy, Vec<PublishRequest>), Trouble> {
    let pairs = request.checked()?;
    let dialect = request.dialect;
    let name = match dialect {
        Dialect::V1 => "tenant",
        Dialect::Console => "targetNamespaceId",
        Dialect::V2 | Dialect::Admin => "namespaceId",
    };
    // Require the parameter: its name differs between API versions, and a wrong name must not clone
    // into `public`.
    request.sent(&pairs, name)?;
    let wanted: Vec<Copied> = serde_json::from_slice(&request.whole.bytes).map_err(|error| {
        Trouble::missing(format!(
            "the request body must be a JSON array of configs to clone: {error}"
        ))
    })?;
    if wanted.is_empty() {
        return Err(CopyOutcome::NOTHING_SELECTED.refuse(dialect));
    }
    let namespace = target(request, &pairs, name)?;
    let within = if dialect == Dialect::Console { within(request, &pairs)? } else { None };
    let policy = read_policy(request, &pairs)?;
    let writer = request.writer(&pairs)?;
    check_fields(&Describe::default(), &writer)?;
    let numbers = wanted.iter().map(|copied| copied.id.value()).collect();
    let (node, caller) = (&request.app.node, &request.client.caller);
    let found = search::by_ids(node, caller, (&numbers, within.as_ref()), is_waited);
    let mut found: BTreeMap<u64, SearchHit> =
        found.into_iter().map(|found| (search::id_of(&found.0), found)).collect();
    let mut copies = Vec::new();
    for copied in wanted {
        // If an ID appears more than once, only its first entry is used.
        let Some((key, datum)) = found.remove(&copied.id.value()) else { continue };
        let or = |text: Option<String>, old: &str| {
            text.filter(|text| !text.trim().is_empty()).unwrap_or_else(|| old.to_owned())
        };
        let (data_id, group) = (or(copied.data_id, key.data_id()), or(copied.group, key.group()));
        let key = parameters::named(namespace.as_str(), &data_id, &group);
        let key = request.client.caller.may(key.map_err(Trouble::invalid)?);
        let key = key.map_err(Denied::redacted)?;
        copies.push(copy_of(key, &datum, writer.clone(), policy));
    }
    if copies.is_empty() {
        return Err(CopyOutcome::NO_DATA.refuse(dialect));
    }
    Ok((policy, copies))
}

/// Builds the publish request for a clone. It keeps the type, content, application and description,
/// but not the tags.
fn copy_of(
    key: Allowed<Write, GroupKey>,
    datum: &ConfigDatum,
    writer: Writer,
    policy: Policy,
) -> PublishRequest {
    PublishRequest {
        describe: cloned(datum),
        presence: policy.presence(),
        cause: Cause::Clone,
        ..PublishRequest::copy_of(key, datum, writer)
    }
}
