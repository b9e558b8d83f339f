//! Reads or compares several configs in one request.

use quorate_core::key::GroupKey;
use quorate_core::model::config::ConfigEntry;

use super::masked::version_error;
use crate::api::http::native::pipeline::reply::{Json, NativeResult, bad_request, scan_failed};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::native_types::batch_read::{
    BatchDiffRequest, BatchDiffResult, BatchReadRequest, BatchReadResult, BatchReadRow,
    ConfigPairRequest, ConfigWithContent, MAX_BATCH_CONFIGS,
};
use crate::api::native_types::config::ConfigName;
use crate::api::params;
use crate::auth::{Allowed, Denied, Read};
use crate::domain::config::batch_read::{self, ReadBatch};
use crate::domain::config::masking::RevealAuditor;
use crate::domain::config::masking::versions::{self, SelectedVersion, VersionSelector};

/// Returns the content and metadata of several configs.
pub(crate) async fn read(request: NativeRequest) -> NativeResult<Json<BatchReadResult>> {
    let state = request.snapshot();
    let BatchReadRequest { configs } = request.json()?;
    check_count(configs.len())?;
    let keys = configs.iter().map(checked_key).collect::<NativeResult<Vec<_>>>()?;
    let keys = request.caller().authorize_all(keys)?;
    let ReadBatch { entries, bytes } =
        request.scan(move |_, _| batch_read::read(&state, &keys)).await?;
    let render = move || {
        let rows = entries.iter().map(|(key, entry)| BatchReadRow {
            name: key.into(),
            current: entry.as_ref().map(with_content),
        });
        BatchReadResult { configs: rows.collect() }
    };
    Json::awaiting_budget(&request.app, bytes, render).await
}

/// Compares several pairs of configs, each as [`super::masked::diff`] does.
pub(crate) async fn diffs(request: NativeRequest) -> NativeResult<Json<BatchDiffResult>> {
    let state = request.snapshot();
    let caller = request.caller().clone();
    let BatchDiffRequest { pairs } = request.json()?;
    check_count(pairs.len())?;
    let is_reveal = request.parameters()?.is_reveal()?;
    let default = request.parameters()?.default_masking()?;
    let diffs = if is_reveal {
        let pairs = authorize_pairs(&pairs, |key| caller.authorize::<Read, _>(key))?;
        let actor = request.actor();
        let job = request.app.scan_documents(move |app, cancellation| {
            let auditor = RevealAuditor { audit: &app.audit, actor };
            batch_read::compare(&pairs, cancellation, |sides| {
                versions::compare_revealed(&state, &auditor, sides)
            })
        });
        job.await
    } else {
        let pairs = authorize_pairs(&pairs, |key| caller.authorize_masked(key))?;
        let job = request.app.scan_documents(move |_, cancellation| {
            batch_read::compare(&pairs, cancellation, |sides| {
                versions::compare(&state, &caller, sides, default)
            })
        });
        job.await
    };
    let diffs = diffs.map_err(scan_failed)?.map_err(version_error)?;
    request.reply(&BatchDiffResult { diffs })
}

fn authorize_pairs<A>(
    pairs: &[ConfigPairRequest],
    authorize: impl Fn(GroupKey) -> Result<Allowed<A, GroupKey>, Denied>,
) -> NativeResult<Vec<[SelectedVersion<A>; 2]>> {
    let side = |name: &ConfigName| -> NativeResult<SelectedVersion<A>> {
        let key = authorize(checked_key(name)?)?;
        Ok(SelectedVersion { key, selector: VersionSelector::Current })
    };
    pairs.iter().map(|pair| Ok([side(&pair.from)?, side(&pair.to)?])).collect()
}

fn check_count(count: usize) -> NativeResult<()> {
    if (1..=MAX_BATCH_CONFIGS).contains(&count) {
        return Ok(());
    }
    Err(bad_request(&format!("a batch must have between 1 and {MAX_BATCH_CONFIGS} entries")))
}

fn checked_key(name: &ConfigName) -> NativeResult<GroupKey> {
    params::checked_key(&name.namespace, &name.data_id, &name.group)
        .map_err(|reason| bad_request(&format!("{}: {reason}", name.parts().join("/"))))
}

fn with_content(entry: &ConfigEntry) -> ConfigWithContent {
    let detail = entry.detail();
    ConfigWithContent {
        content: String::from_utf8_lossy(&entry.content()).into_owned(),
        md5: entry.md5().to_string(),
        r#type: entry.content_type().as_str().to_owned(),
        description: detail.description,
        tags: detail.tags,
        app: detail.app,
        r#use: detail.used_for,
        effect: detail.effect,
        schema: detail.schema,
        encrypted_data_key: detail.encrypted_data_key,
        revision: entry.modify_revision().0,
        time: entry.modified().0,
        user: detail.source.user,
        address: detail.source.ip,
    }
}

#[cfg(test)]
pub(crate) mod docs {
    use super::*;
    use crate::api::http::native::openapi::prelude::*;

    pub(crate) fn read() -> OperationSpec {
        OperationSpec::new(
            Tag::Configs,
            "readConfigs",
            "Get the content and metadata of several configs",
        )
        .details(
            "Writes nothing, and requires read permission on each config. The configs of one \
             response come from one revision. Their content is not masked.",
        )
        .body::<BatchReadRequest>()
        .response(200, "The configs that fit in one response")
    }

    pub(crate) fn diffs() -> OperationSpec {
        OperationSpec::new(
            Tag::Configs,
            "diffConfigPairs",
            "Get the texts of several diffs, with their secrets masked",
        )
        .details("Writes nothing, and requires masked read permission on each config.")
        .param(Param::reveal())
        .param(Param::mask())
        .body::<BatchDiffRequest>()
        .response(200, "The diffs that fit in one response")
    }
}
