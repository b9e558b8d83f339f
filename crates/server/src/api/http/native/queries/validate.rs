//! Checks that draft content is well-formed for its config type.

use quorate_core::content::ContentType;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{bad_request, failed};
use crate::api::http::body::BufferedBody;
use crate::api::http::response::EarlyResponse;
use crate::api::native_types::config::{SyntaxCheck, SyntaxProblem};
use crate::codec::bounded_json::parse_measured;
use crate::codec::excerpt::excerpt;
use crate::domain::config::validation::{SyntaxError, check_syntax};
use crate::platform::work_queue::{WORK_QUEUE, WorkClass};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct DraftForm {
    r#type: String,
    content: String,
}

pub(super) async fn handle(buffered: BufferedBody) -> Result<Value, EarlyResponse> {
    let bytes = buffered.bytes.len();
    let check = move |memory| check(&buffered, memory);
    let job = WORK_QUEUE.run_growing(WorkClass::Draft, bytes, check, |found| {
        matches!(found, Ok(Some(SyntaxError { is_over_limit: true, .. })))
    });
    let found = job.await.map_err(|error| failed(&error.into()))??;
    let mistake =
        found.map(|SyntaxError { text, line, column, .. }| SyntaxProblem { line, column, text });
    Ok(json!(SyntaxCheck { mistake }))
}

fn check(buffered: &BufferedBody, memory: usize) -> Result<Option<SyntaxError>, EarlyResponse> {
    let DraftForm { r#type: kind, content } =
        parse_measured(&buffered.bytes).map_err(|error| bad_request(&error.to_string()))?;
    let known = ContentType::parse_or_text(&kind);
    if known.as_str() != kind {
        return Err(bad_request(&format!("unknown config type {kind:?}", kind = excerpt(&kind))));
    }
    Ok(check_syntax(known, &content, memory))
}
