//! Starts a gray release by label expression, and stops a gray release by name. The Nacos routes
//! know only beta and tag releases.

use std::iter::once;

use bytes::Bytes;
use hyper::StatusCode;
use quorate_core::command::{ConfigMetadata, Outcome, WriteSource};
use quorate_core::key::GroupKey;
use quorate_core::model::gray::GrayRule;
use quorate_core::model::label_expression::LabelExpression;

use crate::api::http::nacos::config::publish_options::{NO_DRY_RUN, is_dry_run};
use crate::api::http::native::pipeline::parameters::{QueryParameters, malformed};
use crate::api::http::native::pipeline::reply::{
    Json, NativeResult, bad_request, error_response, failed, ok,
};
use crate::api::http::native::pipeline::request::NativeRequest;
use crate::api::http::native::policy::emergency;
use crate::api::http::request::body;
use crate::api::native_types::config::{GrayChangeResult, LabelReleaseRequest};
use crate::api::params;
use crate::auth::{Allowed, Caller, Write};
use crate::codec::json_body;
use crate::domain::config::{self, PublishRequest, read_note};

/// Starts or replaces a gray release by label expression.
pub(crate) async fn start(mut request: NativeRequest) -> NativeResult<Json<GrayChangeResult>> {
    let key = writable_key(request.caller(), &request.parameters()?)?;
    let caller = request.caller().clone();
    let ip = request.author_address();
    let buffered = request.take_body();
    let (name, publish) = body::parse_write(buffered.bytes.len(), move || {
        let LabelReleaseRequest { labels, content, encrypted_data_key, note, user } =
            json_body::parse(&buffered.bytes)
                .map_err(|error| bad_request(&format!("invalid request body: {error}")))?;
        let labels = LabelExpression::parse(&labels)
            .map_err(|error| bad_request(&format!("invalid labels: {error}")))?;
        params::content(&content).map_err(|reason| bad_request(&reason.to_string()))?;
        let content = Bytes::from(content.into_bytes().into_boxed_slice());
        let source =
            WriteSource { user: caller.author_name(user), ip, note: read_note(note.as_deref()) };
        let rule = GrayRule::Labels(labels);
        let name = rule.release_name();
        let publish = PublishRequest {
            rule: Some(rule),
            lacks_type: true,
            metadata: ConfigMetadata { encrypted_data_key, ..ConfigMetadata::default() },
            ..PublishRequest::new(key, content, source)
        };
        Ok((name, publish))
    })
    .await?;
    let reply = config::publish(&request.app.node, publish, request.app.deadline()).await;
    Ok(ok(&GrayChangeResult { name, revision: reply.map_err(|it| failed(&it))?.revision.0 }))
}

/// Stops a gray release.
pub(crate) async fn stop(request: NativeRequest) -> NativeResult<Json<GrayChangeResult>> {
    let app = &request.app;
    let parameters = &request.parameters()?;
    let key = writable_key(request.caller(), parameters)?;
    let name = parameters.text("name")?;
    let name = name.ok_or_else(|| bad_request("the name parameter is required"))?.into_owned();
    let source = WriteSource {
        user: request.caller().author_name(parameters.text("user")?.map(String::from)),
        ip: request.author_address(),
        note: read_note(parameters.text("note")?.as_deref()),
    };
    let missing = format!("config {} has no gray release named {name:?}", *key);
    let actor = request.actor();
    let reason = parameters.0.first("emergency").map_err(malformed)?;
    let emergency = emergency::authorize(request.caller(), &actor, reason.as_deref(), once(&*key))?;
    let names = vec![name.clone()];
    let deadline = app.deadline();
    let stopped =
        config::stop_gray_or_bypass(&app.node, key, names, source, emergency.as_ref(), deadline);
    let reply = stopped.await.map_err(|it| failed(&it))?;
    if reply.outcome == Outcome::Absent {
        return Err(error_response(StatusCode::NOT_FOUND, &missing));
    }
    Ok(ok(&GrayChangeResult { name, revision: reply.revision.0 }))
}

/// Authorizes the request's config, and rejects a dry run.
fn writable_key(
    caller: &Caller,
    parameters: &QueryParameters<'_>,
) -> NativeResult<Allowed<Write, GroupKey>> {
    let key = caller.authorize(parameters.key()?)?;
    if is_dry_run(&parameters.0) == Ok(false) { Ok(key) } else { Err(bad_request(NO_DRY_RUN)) }
}

#[cfg(test)]
pub(crate) mod docs {
    use super::*;
    use crate::api::http::native::openapi::prelude::*;

    pub(crate) fn start() -> OperationSpec {
        OperationSpec::new(
            Tag::Gray,
            "startGrayRelease",
            "Start or replace a gray release for the gRPC clients whose labels match",
        )
        .params(Param::config_key())
        .body::<LabelReleaseRequest>()
        .response(200, "The gray release was published")
        .response(409, "A policy or a running rollout blocks the change")
    }

    pub(crate) fn stop() -> OperationSpec {
        OperationSpec::new(Tag::Gray, "stopGrayRelease", "Stop a gray release")
            .params(Param::config_key())
            .param(Param::gray_name())
            .param(Param::text("note", "Note for the history"))
            .param(Param::text(
                "user",
                "Author for the history, if the caller is not authenticated",
            ))
            .param(Param::text(
                "emergency",
                "Reason for bypassing the namespace's policy, as one line of 1 to 256 \
                 characters. Requires the administer permission on every config, and is recorded \
                 in the audit log and as an event.",
            ))
            .response(200, "The gray release was stopped")
            .response(404, "The config has no gray release with this name")
            .response(409, "A policy or a running rollout blocks the change")
    }
}
