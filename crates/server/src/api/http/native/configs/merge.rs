//! Merges two edits of a config's content by key.

use std::collections::BTreeSet;

use serde::Deserialize;

use crate::api::http::native::pipeline::reply::{Json, NativeResult, bad_request, failed};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::http::request::body::BufferedBody;
use crate::api::params;
use crate::codec::json_body;
use crate::document::format::DocumentFormat;
use crate::document::three_way::{self, EditedTexts, MergedByKey};
use crate::platform::work_queue::{LARGE_MEMORY, WORK_QUEUE, WorkClass};

/// The body of `POST /quorate/v1/configs/merge`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct MergeEditsRequest {
    /// With type, it determines the format.
    data_id: String,
    r#type: String,
    /// The content on which both edits are based.
    base: String,
    mine: String,
    theirs: String,
    /// The result of merging the lines. Its layout and comments are kept where possible.
    by_line: String,
    /// The conflicting keys that get their value. The others get mine.
    #[serde(default)]
    keep_theirs: Vec<String>,
    /// The conflicting keys that get the value in byLine, if they have canKeepBoth.
    #[serde(default)]
    keep_both: Vec<String>,
}

/// Merges the texts in the request. It reads no stored data, so there is nothing to mask.
pub(crate) async fn merge_edits(mut request: NativeRequest) -> NativeResult<Json<MergedByKey>> {
    let body = request.take_body();
    let bytes = body.bytes.len();
    let job = WORK_QUEUE.run(WorkClass::Draft, bytes, LARGE_MEMORY, move || parse_and_merge(&body));
    let merged = job.await.map_err(|error| failed(&error.into()))??;
    request.reply(&merged)
}

fn parse_and_merge(body: &BufferedBody) -> NativeResult<MergedByKey> {
    let form: MergeEditsRequest = json_body::parse_within(&body.bytes, LARGE_MEMORY / 2)
        .map_err(|error| bad_request(&error.to_string()))?;
    let kind =
        params::config_type(&form.r#type).map_err(|error| bad_request(&error.to_string()))?;
    let keep_theirs: BTreeSet<String> = form.keep_theirs.into_iter().collect();
    let keep_both: BTreeSet<String> = form.keep_both.into_iter().collect();
    let texts = EditedTexts {
        base: &form.base,
        mine: &form.mine,
        theirs: &form.theirs,
        by_line: &form.by_line,
        keep_theirs: &keep_theirs,
        keep_both: &keep_both,
    };
    Ok(three_way::merge_edits(DocumentFormat::of(&form.data_id, kind), &texts))
}

#[cfg(test)]
pub(crate) mod docs {
    use super::*;
    use crate::api::http::native::openapi::prelude::*;

    pub(crate) fn merge_edits() -> OperationSpec {
        OperationSpec::new(Tag::Configs, "mergeEdits", "Merge two edits of one content by key")
            .details("Reads and writes no stored data.")
            .body::<MergeEditsRequest>()
            .response(200, "The conflicts, and the content that results from the choices")
    }
}
