//! Shows and compares versions of configs, with their secrets masked unless the caller reveals them.

use hyper::StatusCode;
use quorate_core::key::{GroupKey, NamespaceId};

use crate::api::http::native::pipeline::parameters::QueryParameters;
use crate::api::http::native::pipeline::reply::{
    Json, NativeResult, bad_request, error_response, failed, scan_failed,
};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::http::response::EarlyResponse;
use crate::api::native_types::config::{ConfigView, MaskingInfo};
use crate::api::params;
use crate::auth::permissions::RULES_GROUP;
use crate::domain::config::masking::versions::{
    self, SelectedVersion, VersionError, VersionSelector,
};
use crate::domain::config::masking::{self, ContentDiff, RevealAuditor, SECRETS_DATA_ID};

impl QueryParameters<'_> {
    fn version(&self, name: &str) -> NativeResult<VersionSelector> {
        let Some(text) = self.text(name)? else { return Ok(VersionSelector::Current) };
        VersionSelector::parse(&text).ok_or_else(|| {
            bad_request(&format!("{name} must be one of: current, absent, history:ID, gray:NAME"))
        })
    }

    /// Returns the key of a diff's second side. Each part defaults to that of the first side.
    fn second_key(&self, first: &GroupKey) -> NativeResult<GroupKey> {
        let [namespace, group, data_id] =
            ["toNamespace", "toGroup", "toDataId"].map(|name| self.text(name));
        let namespace = namespace?;
        let group = group?;
        let data_id = data_id?;
        let key = params::checked_key(
            namespace.as_deref().unwrap_or(first.namespace()),
            data_id.as_deref().unwrap_or(first.data_id()),
            group.as_deref().unwrap_or(first.group()),
        );
        key.map_err(|reason| bad_request(&reason.to_string()))
    }
}

pub(super) fn version_error(error: VersionError) -> EarlyResponse {
    match error {
        VersionError::Operation(failure) => failed(&failure),
        VersionError::NoConfig(_)
        | VersionError::NoHistoryEntry(..)
        | VersionError::NoGrayRelease(..) => {
            error_response(StatusCode::NOT_FOUND, &error.to_string())
        }
    }
}

/// Returns one version of a config.
pub(crate) async fn view(request: NativeRequest) -> NativeResult<Json<ConfigView>> {
    let state = request.snapshot();
    let caller = request.caller().clone();
    let parameters = &request.parameters()?;
    let key = parameters.key()?;
    let selector = parameters.version("version")?;
    if selector == VersionSelector::Absent {
        return Err(bad_request("version must be one of: current, history:ID, gray:NAME"));
    }
    let name = (&key).into();
    let may_write = caller.can_write(&key);
    let has_source_lines = parameters.choice("sourceLines", [("false", false), ("true", true)])?;
    let version = if parameters.is_reveal()? {
        let key = caller.authorize(key)?;
        let actor = request.actor();
        request
            .scan(move |app, _| {
                let auditor = RevealAuditor { audit: &app.audit, actor };
                versions::reveal(&state, &auditor, &key, &selector)
            })
            .await?
    } else {
        let key = caller.authorize_masked(key)?;
        let default = parameters.default_masking()?;
        let view = request
            .app
            .scan_documents(move |_, _| versions::view(&state, &caller, &key, &selector, default));
        view.await.map_err(scan_failed)?
    };
    let mut version = version.map_err(version_error)?;
    version.source_lines.take_if(|_| !has_source_lines);
    request.reply(&ConfigView { name, version, may_write })
}

/// Compares two versions.
pub(crate) async fn diff(request: NativeRequest) -> NativeResult<Json<ContentDiff>> {
    let state = request.snapshot();
    let caller = request.caller().clone();
    let parameters = &request.parameters()?;
    let first = parameters.key()?;
    let second = parameters.second_key(&first)?;
    let from = parameters.version("from")?;
    let to = parameters.version("to")?;
    // The console sends such a request for every config that it opens, to learn whether it is
    // masked. There is nothing to read or parse, so the request need not wait behind searches.
    let is_empty = from == VersionSelector::Absent && to == VersionSelector::Absent;
    let diff = if parameters.is_reveal()? {
        let sides = [
            SelectedVersion { key: caller.authorize(first)?, selector: from },
            SelectedVersion { key: caller.authorize(second)?, selector: to },
        ];
        let actor = request.actor();
        request
            .scan(move |app, _| {
                let auditor = RevealAuditor { audit: &app.audit, actor };
                versions::compare_revealed(&state, &auditor, &sides)
            })
            .await?
    } else {
        let sides = [
            SelectedVersion { key: caller.authorize_masked(first)?, selector: from },
            SelectedVersion { key: caller.authorize_masked(second)?, selector: to },
        ];
        let default = parameters.default_masking()?;
        if is_empty {
            versions::compare(&state, &caller, &sides, default)
        } else {
            let diff = request
                .app
                .scan_documents(move |_, _| versions::compare(&state, &caller, &sides, default));
            diff.await.map_err(scan_failed)?
        }
    };
    request.reply(&diff.map_err(version_error)?)
}

/// Returns a namespace's masking rules.
pub(crate) async fn rules(request: NativeRequest) -> NativeResult<Json<MaskingInfo>> {
    let state = request.snapshot();
    let namespace = request.parameters()?.namespace()?.unwrap_or_else(NamespaceId::public);
    let key = GroupKey::parse(namespace.as_str(), RULES_GROUP, SECRETS_DATA_ID);
    let key = key.map_err(|reason| bad_request(&format!("invalid namespace: {reason}")))?;
    request.reply(&MaskingInfo { rules: masking::patterns(&state, request.caller(), &key)? })
}

#[cfg(test)]
pub(crate) mod docs {
    use crate::api::http::native::openapi::prelude::*;

    pub(crate) fn view() -> OperationSpec {
        OperationSpec::new(
            Tag::Configs,
            "viewConfig",
            "Get one version of a config, with its secrets masked",
        )
        .params(Param::config_key())
        .param(Param::text("version", "current, history:ID or gray:NAME").default("current"))
        .param(Param::reveal())
        .param(Param::mask())
        .param(
            Param::flag("sourceLines", "Also map a masked view's lines to the stored ones")
                .default(false),
        )
        .response(200, "The version")
        .response(404, "The config or the version does not exist")
    }

    pub(crate) fn diff() -> OperationSpec {
        OperationSpec::new(
            Tag::Configs,
            "diffConfigs",
            "Get the two texts of a diff, with their secrets masked",
        )
        .params(Param::config_key())
        .param(
            Param::text("from", "First version: current, absent, history:ID or gray:NAME")
                .default("current"),
        )
        .param(Param::text("to", "Second version, in the same form").default("current"))
        .param(Param::text(
            "toNamespace",
            "Namespace of the second version. Default: that of the first.",
        ))
        .param(Param::text("toGroup", "Group of the second version. Default: that of the first."))
        .param(Param::text(
            "toDataId",
            "Data ID of the second version. Default: that of the first.",
        ))
        .param(Param::reveal())
        .param(Param::mask())
        .response(200, "The texts")
        .response(404, "A version does not exist")
    }

    pub(crate) fn rules() -> OperationSpec {
        OperationSpec::new(Tag::Configs, "getMaskingRules", "Get a namespace's masking rules")
            .param(Param::namespace())
            .response(200, "The rules")
    }
}
