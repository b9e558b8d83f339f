//! Checks that draft content is well-formed for its config type.

use quorate_core::content::ContentType;
use serde::Deserialize;
use serde_json::{Value, json};

use super::bad_request;
use crate::api::http::body::{BufferedBody, LARGE_BYTES, off_thread};
use crate::api::http::response::EarlyResponse;
use crate::api::native_types::config::{SyntaxCheck, SyntaxProblem};
use crate::domain::config::validation::{SyntaxError, check_syntax};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct DraftForm {
    r#type: String,
    content: String,
}

pub(super) async fn handle(buffered: BufferedBody) -> Result<Value, EarlyResponse> {
    off_thread(buffered.bytes.len() > LARGE_BYTES / 4, move || {
        let draft = serde_json::from_slice(&buffered.bytes);
        let DraftForm { r#type: kind, content } =
            draft.map_err(|error| bad_request(&error.to_string()))?;
        let known = ContentType::parse_or_text(&kind);
        if known.as_str() != kind {
            return Err(bad_request(&format!("unknown config type {kind:?}")));
        }
        let found = check_syntax(known, &content);
        let mistake =
            found.map(|SyntaxError { text, line, column }| SyntaxProblem { line, column, text });
        Ok(json!(SyntaxCheck { mistake }))
    })
    .await
}
