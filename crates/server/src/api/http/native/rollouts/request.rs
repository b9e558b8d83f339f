//! Parses the bodies and query parameters of the rollout routes.

use std::collections::BTreeSet;

use quorate_core::command::WriteSource;
use quorate_core::key::NamespaceId;
#[cfg(test)]
use quorate_core::model::history::MAX_NOTE_CHARS;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::api::http::native::changes::part::{ChangePart, read_expected, read_part};
use crate::api::http::native::pipeline::write_query::WriteQuery;
use crate::api::native_types::plan::ExpectedVersion;
use crate::auth::Caller;
#[cfg(test)]
use crate::auth::MAX_AUTHOR_UNITS;
use crate::codec::form::FormParams;
use crate::codec::json_body::{self, Alternatives};
use crate::codec::time::rfc3339_ms;
use crate::domain::config::atomic_changes::MAX_PARTS;
use crate::domain::config::{check_author, read_note};
use crate::domain::operation::error::OperationError;
use crate::domain::operation::propose::WriteMode;
use crate::domain::policy::strategy::timing::RolloutTiming;
use crate::domain::policy::strategy::{InvalidStrategy, Strategy};
use crate::domain::rollout::actions::{ActionRequest, RolloutAction};
#[cfg(test)]
use crate::domain::rollout::create::MAX_REQUEST_ID_BYTES;
use crate::domain::rollout::create::{NewRollout, StrategyChoice};
use crate::domain::rollout::error::RolloutError;
use crate::domain::rollout::progress::RolloutState;
use crate::domain::rollout::query::RolloutFilter;

pub(super) const DEFAULT_PAGE_SIZE: usize = 50;
pub(super) const MAX_PAGE_SIZE: usize = 200;

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "RolloutRequest"))]
pub(super) struct CreateRolloutBody {
    /// The changes to apply. Each config may appear only once.
    #[cfg_attr(test, schemars(length(min = 1, max = MAX_PARTS)))]
    changes: Vec<ChangePart>,
    /// The expected field of a plan. The request fails with 409 if one of its configs has another
    /// revision.
    #[serde(default)]
    expected: Vec<ExpectedVersion>,
    /// A name, default, none, or an inline strategy. If omitted, the strategy that the policy
    /// requires, or else no steps.
    #[cfg_attr(test, schemars(with = "Option<super::request_schema::RequestedStrategy>"))]
    strategy: Option<Value>,
    /// Earliest start. Unix milliseconds or RFC 3339.
    #[cfg_attr(test, schemars(with = "Option<super::request_schema::RequestedTime>"))]
    not_before: Option<Value>,
    /// Latest start; by default 1 hour after notBefore, or else in 7 days. Unix milliseconds or RFC
    /// 3339.
    #[cfg_attr(test, schemars(with = "Option<super::request_schema::RequestedTime>"))]
    not_after: Option<Value>,
    /// One line without control characters.
    #[cfg_attr(test, schemars(length(max = MAX_NOTE_CHARS)))]
    reason: Option<String>,
    /// A repeated request with this ID returns the author's existing rollout.
    #[cfg_attr(test, schemars(length(min = 1, max = MAX_REQUEST_ID_BYTES)))]
    request_id: Option<String>,
    /// Return an open rollout with the same changes, strategy and schedule, if the caller may read
    /// it. Fail with 409 if another open rollout changes one of the configs.
    #[serde(default)]
    attach: bool,
    /// Allow a change to the policy to end a freeze early.
    #[serde(default)]
    end_freeze: bool,
    /// Check the request without storing it.
    #[serde(default)]
    dry_run: bool,
    /// Author to record in the history. An authenticated user's name takes precedence, and the
    /// field is ignored when access control is enforced.
    #[cfg_attr(test, schemars(length(max = MAX_AUTHOR_UNITS)))]
    user: Option<String>,
}

#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "RolloutAction"))]
pub(super) struct RolloutActionBody {
    /// Only for an approval: publish without steps if no client listens to the configs at the
    /// start.
    #[serde(default, rename = "skipSteps")]
    skips_steps: bool,
    /// Only for a revert: make every check, write nothing, and return the rollout as it is.
    #[serde(default, rename = "dryRun")]
    is_dry_run: bool,
    /// Only for a revert: do not restart the gray releases that the rollout's deletions withdrew.
    #[serde(default, rename = "keepGrayWithdrawn")]
    keeps_gray_withdrawn: bool,
    /// One line without control characters.
    #[cfg_attr(test, schemars(length(max = MAX_NOTE_CHARS)))]
    reason: Option<String>,
    /// Author to record in the history. An authenticated user's name takes precedence, and the
    /// field is ignored when access control is enforced.
    #[cfg_attr(test, schemars(length(max = MAX_AUTHOR_UNITS)))]
    user: Option<String>,
}

fn parse_json<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, RolloutError> {
    json_body::parse(bytes).map_err(|error| RolloutError::invalid("body", error.to_string()))
}

fn author(
    caller: &Caller,
    ip: String,
    reason: Option<&str>,
    user: Option<String>,
) -> Result<WriteSource, RolloutError> {
    let source = WriteSource { user: caller.author_name(user), ip, note: read_note(reason) };
    check_author(&source).map_err(|error| {
        let field = if matches!(error, OperationError::InvalidNote) { "reason" } else { "user" };
        RolloutError::invalid(field, error.to_string().trim_start_matches("invalid note: "))
    })?;
    Ok(source)
}

/// A valid request for an action.
pub(super) struct ParsedAction<'a> {
    pub(super) action: ActionRequest<'a>,
    pub(super) mode: WriteMode,
}

/// Parses the optional body of an action.
pub(super) fn action<'a>(
    id: u64,
    action: RolloutAction,
    bytes: &[u8],
    caller: &'a Caller,
    ip: String,
) -> Result<ParsedAction<'a>, RolloutError> {
    let body: Option<RolloutActionBody> =
        if bytes.trim_ascii().is_empty() { None } else { parse_json(bytes)? };
    let RolloutActionBody { skips_steps, is_dry_run, keeps_gray_withdrawn, reason, user } =
        body.unwrap_or_default();
    if is_dry_run && action != RolloutAction::Revert {
        return Err(RolloutError::invalid("dryRun", "applies only to a revert"));
    }
    if keeps_gray_withdrawn && action != RolloutAction::Revert {
        return Err(RolloutError::invalid("keepGrayWithdrawn", "applies only to a revert"));
    }
    let source = author(caller, ip, reason.as_deref(), user)?;
    Ok(ParsedAction {
        action: ActionRequest { id, action, caller, source, skips_steps, keeps_gray_withdrawn },
        mode: WriteMode::from_dry_run(is_dry_run),
    })
}

/// Parses and authorizes the request for a new rollout.
pub(super) fn new_rollout(
    bytes: &[u8],
    query: &WriteQuery,
    caller: &Caller,
    ip: String,
) -> Result<NewRollout, RolloutError> {
    let body: CreateRolloutBody = parse_json(bytes)?;
    if body.changes.is_empty() || body.changes.len() > MAX_PARTS {
        return Err(RolloutError::invalid(
            "changes",
            format!("must have 1 to {MAX_PARTS} entries"),
        ));
    }
    let author = author(caller, ip, body.reason.as_deref(), body.user)?;
    let mut items = Vec::new();
    let mut applied = Vec::new();
    let mut keys = BTreeSet::new();
    for (index, change) in body.changes.into_iter().enumerate() {
        let invalid = |reason: String| RolloutError::invalid(format!("changes[{index}]"), reason);
        let item = read_part(change, &mut applied, query, &author)
            .map_err(|error| invalid(error.to_string()))?;
        if !keys.insert(item.key().clone()) {
            return Err(invalid(format!("config {} appears more than once", item.key())));
        }
        items.push(item);
    }
    let expected = read_expected(body.expected, &items)
        .map_err(|error| RolloutError::invalid("expected", error.to_string()))?;
    Ok(NewRollout {
        strategy: strategy_choice(body.strategy)?,
        not_before: body.not_before.map(|value| time("notBefore", &value)).transpose()?,
        not_after: body.not_after.map(|value| time("notAfter", &value)).transpose()?,
        items: caller.authorize_submission(items).map_err(RolloutError::Denied)?,
        registry_name: None,
        expected,
        applied,
        author,
        person: caller.person(),
        is_auth_enforced: caller.is_enforced(),
        request_id: body.request_id,
        attaches: body.attach,
        ends_freeze: body.end_freeze,
        is_dry_run: body.dry_run,
    })
}

fn strategy_choice(value: Option<Value>) -> Result<StrategyChoice, RolloutError> {
    let Some(mut value) = value else { return Ok(StrategyChoice::Unspecified) };
    remove_unset_selectors(&mut value);
    match value.as_str() {
        Some("default") => Ok(StrategyChoice::Default),
        Some("none") => Ok(StrategyChoice::None),
        Some(name) => Ok(StrategyChoice::Named(name.to_owned())),
        None if !value.is_object() => {
            Err(RolloutError::invalid("strategy", "must be a name or an object"))
        }
        // Responses show `none` in this form.
        None if value == serde_json::json!(Strategy::default()) => Ok(StrategyChoice::None),
        None => Strategy::parse(&value, RolloutTiming::current().min_bake())
            .map(StrategyChoice::Inline)
            .map_err(|InvalidStrategy { field, reason }| {
                let separator = if field.is_empty() { "" } else { "." };
                RolloutError::invalid(format!("strategy{separator}{field}"), reason)
            }),
    }
}

/// Removes an empty `addresses` beside another selector. A policy may not have one, because it is
/// stored as written, and release 0.8.0 rejects it.
fn remove_unset_selectors(strategy: &mut Value) {
    const SELECTORS: Alternatives =
        Alternatives { lists: &["addresses"], others: &["count", "percent", "labels"] };
    for step in strategy.get_mut("steps").and_then(Value::as_array_mut).into_iter().flatten() {
        SELECTORS.remove_unset_lists(step);
    }
}

fn time(field: &str, value: &Value) -> Result<u64, RolloutError> {
    const EXPECTED: &str = "must be Unix milliseconds, or a time such as 2027-02-05T02:00:00+08:00";
    let from_text = || rfc3339_ms(value.as_str()?);
    value.as_u64().or_else(from_text).ok_or_else(|| RolloutError::invalid(field, EXPECTED))
}

/// Returns a query parameter, or `None` if it is missing.
fn parameter(query: &FormParams<'_>, name: &str) -> Result<Option<String>, RolloutError> {
    let value = query.first(name).map_err(|_| RolloutError::invalid(name, "malformed encoding"))?;
    Ok(value.map(|value| value.trim().to_owned()))
}

/// Like [`parameter`], but a blank parameter counts as missing.
fn filled(query: &FormParams<'_>, name: &str) -> Result<Option<String>, RolloutError> {
    Ok(parameter(query, name)?.filter(|value| !value.is_empty()))
}

pub(super) fn flag(query: &FormParams<'_>, name: &str) -> Result<bool, RolloutError> {
    let value = filled(query, name)?.map_or(Ok(false), |value| value.parse());
    value.map_err(|_| RolloutError::invalid(name, "must be true or false"))
}

pub(super) fn page_size(query: &FormParams<'_>) -> Result<usize, RolloutError> {
    let Some(text) = filled(query, "limit")? else { return Ok(DEFAULT_PAGE_SIZE) };
    let limit = text.parse().ok().filter(|limit| (1..=MAX_PAGE_SIZE).contains(limit));
    limit.ok_or_else(|| RolloutError::invalid("limit", format!("must be 1 to {MAX_PAGE_SIZE}")))
}

pub(super) fn namespace(query: &FormParams<'_>) -> Result<Option<NamespaceId>, RolloutError> {
    let malformed = |_| RolloutError::invalid("namespace", "malformed encoding");
    let sent = query.namespace("namespace").map_err(malformed)?;
    let namespace = sent.map(|it| NamespaceId::parse_or_public(it.trim()));
    namespace.transpose().map_err(|error| RolloutError::invalid("namespace", error.to_string()))
}

pub(super) fn filter(query: &FormParams<'_>) -> Result<RolloutFilter, RolloutError> {
    let after = filled(query, "after")?.map(|text| text.parse()).transpose();
    Ok(RolloutFilter {
        namespace: namespace(query)?,
        states: filled(query, "state")?.map_or(Ok(RolloutState::ALL.into()), |it| states(&it))?,
        group: filled(query, "group")?,
        data_id: filled(query, "dataId")?,
        after: after.map_err(|_| {
            RolloutError::invalid("after", "use the value of next from a previous response")
        })?,
    })
}

/// Parses a comma-separated list of states, in which `open` stands for all that have not ended.
fn states(text: &str) -> Result<Vec<RolloutState>, RolloutError> {
    let mut states = Vec::new();
    for name in text.split(',').map(str::trim) {
        let is_named = |it: &RolloutState| it.as_str() == name || name == "open" && !it.has_ended();
        if !RolloutState::ALL.iter().any(is_named) {
            let names = RolloutState::ALL.map(RolloutState::as_str).join(", ");
            return Err(RolloutError::invalid("state", format!("must be open or one of {names}")));
        }
        states.extend(RolloutState::ALL.into_iter().filter(is_named));
    }
    Ok(states)
}
