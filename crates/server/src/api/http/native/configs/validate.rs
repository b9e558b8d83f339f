//! Checks draft content for syntax errors and likely mistakes.

use serde::Deserialize;

use crate::api::http::native::pipeline::reply::{Json, NativeResult, bad_request, failed};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::http::request::body::BufferedBody;
use crate::api::native_types::config::{SyntaxCheck, SyntaxProblem};
use crate::api::params;
use crate::codec::json_body;
use crate::document::error::SyntaxError;
use crate::document::findings::ContentWarning;
use crate::document::format::DocumentFormat;
use crate::domain::config::validation::{Inspection, inspect, is_over_limit};
use crate::platform::work_queue::{WORK_QUEUE, WorkClass};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Draft"))]
struct DraftForm {
    r#type: String,
    content: String,
}

/// Checks the syntax of unpublished content.
pub(crate) async fn check_draft(
    mut request: NativeRequest,
) -> NativeResult<Json<SyntaxCheck<ContentWarning>>> {
    let buffered = request.take_body();
    let bytes = buffered.bytes.len();
    let check = move |memory| check(&buffered, memory);
    let job = WORK_QUEUE.run_growing(WorkClass::Draft, bytes, check, |found| {
        found.as_ref().is_ok_and(is_over_limit)
    });
    let (mistake, warnings) = match job.await.map_err(|error| failed(&error.into()))?? {
        Ok(warnings) => (None, warnings),
        Err(SyntaxError { text, line, column, .. }) => {
            (Some(SyntaxProblem { line, column, text }), Vec::new())
        }
    };
    request.reply(&SyntaxCheck { mistake, warnings })
}

fn check(buffered: &BufferedBody, memory: usize) -> NativeResult<Inspection> {
    let DraftForm { r#type: kind, content } =
        json_body::parse(&buffered.bytes).map_err(|error| bad_request(&error.to_string()))?;
    let known = params::config_type(&kind).map_err(|error| bad_request(&error.to_string()))?;
    Ok(inspect(DocumentFormat::named(known), content.as_bytes(), memory))
}

#[cfg(test)]
pub(crate) mod docs {
    use super::*;
    use crate::api::http::native::openapi::prelude::*;

    pub(crate) fn check_draft() -> OperationSpec {
        OperationSpec::new(
            Tag::Configs,
            "checkContent",
            "Check content for syntax errors and likely mistakes",
        )
        .body::<DraftForm>()
        .response(200, "The first syntax error in mistake, or null if there is none")
    }
}
