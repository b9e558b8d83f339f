//! Reads several configs in one request.

use quorate_core::key::GroupKey;
use quorate_core::model::config::ConfigEntry;

use crate::api::http::native::pipeline::reply::{Json, NativeResult, bad_request};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::native_types::batch_read::{
    BatchReadRequest, BatchReadResult, BatchReadRow, ConfigWithContent, MAX_BATCH_CONFIGS,
};
use crate::api::native_types::config::ConfigName;
use crate::api::params;
use crate::domain::config::batch_read::{self, ReadBatch};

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

pub(super) fn check_count(count: usize) -> NativeResult<()> {
    if (1..=MAX_BATCH_CONFIGS).contains(&count) {
        return Ok(());
    }
    Err(bad_request(&format!("a batch must have between 1 and {MAX_BATCH_CONFIGS} entries")))
}

pub(super) fn checked_key(name: &ConfigName) -> NativeResult<GroupKey> {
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
}
