//! Checks that draft content is well-formed for its config type.

use quorate_core::content::ContentType;
use serde::Deserialize;
use serde_json::{Value, json};

use super::super::body::{LARGE_BYTES, Whole, off_thread};
use super::super::response::Refused;
use super::bad;
use crate::operations::validation::{Mistake, mistake};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct DraftForm {
    r#type: String,
    content: String,
}

pub(super) async fn answer(whole: Whole) -> Result<Value, Refused> {
    off_thread(whole.bytes.len() > LARGE_BYTES / 4, move || {
        let draft = serde_json::from_slice(&whole.bytes);
        let DraftForm { r#type: kind, content } = draft.map_err(|error| bad(&error.to_string()))?;
        let known = ContentType::parse_or_text(&kind);
        if known.as_str() != kind {
            return Err(bad(&format!("unknown config type {kind:?}")));
        }
        let found = mistake(known, &content);
        let found = found.map(
            |Mistake { text, line, column }| json!({"line": line, "column": column, "text": text}),
        );
        Ok(json!({"mistake": found}))
    })
    .await
}
