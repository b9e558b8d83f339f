//! Shows and compares versions of configs, with their secrets masked unless the caller reveals them.

use hyper::StatusCode;
use quorate_core::key::{GroupKey, NamespaceId};
use serde_json::{Value, json};

use super::{ViewParameters, bad_request, error_response, failed, scan, scan_failed};
use crate::api::http::response::EarlyResponse;
use crate::api::native_types::config::{ConfigView, MaskingInfo};
use crate::api::params;
use crate::api::state::App;
use crate::audit::Actor;
use crate::auth::Caller;
use crate::auth::permissions::RULES_GROUP;
use crate::domain::config::masking::versions::{
    self, SelectedVersion, VersionError, VersionSelector,
};
use crate::domain::config::masking::{self, RevealAuditor, SECRETS_DATA_ID};
use crate::domain::operation::query_snapshot::QuerySnapshot;

impl ViewParameters<'_> {
    /// Returns whether the request has `reveal=true`.
    pub(super) fn is_reveal(&self) -> Result<bool, EarlyResponse> {
        self.choice("reveal", [("false", false), ("true", true)])
    }

    fn version(&self, name: &str) -> Result<VersionSelector, EarlyResponse> {
        let Some(text) = self.text(name)? else { return Ok(VersionSelector::Current) };
        VersionSelector::parse(&text).ok_or_else(|| {
            bad_request(&format!("{name} must be one of: current, absent, history:ID, gray:NAME"))
        })
    }

    /// Returns the key of a diff's second side. Each part defaults to that of the first side.
    fn second_key(&self, first: &GroupKey) -> Result<GroupKey, EarlyResponse> {
        let [namespace, group, data_id] =
            ["toNamespace", "toGroup", "toDataId"].map(|name| self.text(name));
        let (namespace, group, data_id) = (namespace?, group?, data_id?);
        let key = params::checked_key(
            namespace.as_deref().unwrap_or(first.namespace()),
            data_id.as_deref().unwrap_or(first.data_id()),
            group.as_deref().unwrap_or(first.group()),
        );
        key.map_err(|reason| bad_request(&reason.to_string()))
    }
}

fn version_error(error: VersionError) -> EarlyResponse {
    match error {
        VersionError::Operation(failure) => failed(&failure),
        VersionError::NoConfig(_)
        | VersionError::NoHistoryEntry(..)
        | VersionError::NoGrayRelease(..) => {
            error_response(StatusCode::NOT_FOUND, &error.to_string())
        }
    }
}

pub(super) async fn view(
    app: &App,
    state: QuerySnapshot,
    caller: Caller,
    actor: Actor,
    parameters: &ViewParameters<'_>,
) -> Result<Value, EarlyResponse> {
    let (key, selector) = (parameters.key()?, parameters.version("version")?);
    if selector == VersionSelector::Absent {
        return Err(bad_request("version must be one of: current, history:ID, gray:NAME"));
    }
    let (name, may_write) = ((&key).into(), caller.can_write(&key));
    let version = if parameters.is_reveal()? {
        let key = caller.authorize(key)?;
        scan(app, move |app, _| {
            let auditor = RevealAuditor { audit: &app.audit, actor };
            versions::reveal(&state, &auditor, &key, &selector)
        })
        .await?
    } else {
        let key = caller.authorize_masked(key)?;
        let view = app.scan_documents(move |_, _| versions::view(&state, &caller, &key, &selector));
        view.await.map_err(scan_failed)?
    };
    Ok(json!(ConfigView { name, version: version.map_err(version_error)?, may_write }))
}

pub(super) async fn diff(
    app: &App,
    state: QuerySnapshot,
    caller: Caller,
    actor: Actor,
    parameters: &ViewParameters<'_>,
) -> Result<Value, EarlyResponse> {
    let first = parameters.key()?;
    let second = parameters.second_key(&first)?;
    let (from, to) = (parameters.version("from")?, parameters.version("to")?);
    // The console sends such a request for every config that it opens, to learn whether it is
    // masked. There is nothing to read or parse, so the request need not wait behind searches.
    let is_empty = from == VersionSelector::Absent && to == VersionSelector::Absent;
    let diff = if parameters.is_reveal()? {
        let sides = [
            SelectedVersion { key: caller.authorize(first)?, selector: from },
            SelectedVersion { key: caller.authorize(second)?, selector: to },
        ];
        scan(app, move |app, _| {
            let auditor = RevealAuditor { audit: &app.audit, actor };
            versions::compare_revealed(&state, &auditor, &sides)
        })
        .await?
    } else {
        let sides = [
            SelectedVersion { key: caller.authorize_masked(first)?, selector: from },
            SelectedVersion { key: caller.authorize_masked(second)?, selector: to },
        ];
        if is_empty {
            versions::compare(&state, &caller, &sides)
        } else {
            let diff = app.scan_documents(move |_, _| versions::compare(&state, &caller, &sides));
            diff.await.map_err(scan_failed)?
        }
    };
    Ok(json!(diff.map_err(version_error)?))
}

pub(super) fn rules(
    state: &QuerySnapshot,
    caller: &Caller,
    parameters: &ViewParameters<'_>,
) -> Result<Value, EarlyResponse> {
    let namespace = parameters.namespace()?.unwrap_or_else(NamespaceId::public);
    let key = GroupKey::parse(namespace.as_str(), RULES_GROUP, SECRETS_DATA_ID);
    let key = key.map_err(|reason| bad_request(&format!("invalid namespace: {reason}")))?;
    Ok(json!(MaskingInfo { rules: masking::patterns(state, caller, &key)? }))
}
