//! Reads and changes gray releases by label expression, which only Quorate's own API has.

use anyhow::Result;
use hyper::Method;
use quorate::api::native_types::config::{GrayWithContent, LabelReleaseRequest};
use quorate::codec::form::encoded;
use quorate_core::model::gray::LABELS_PREFIX;
use quorate_core::model::label_expression::LabelExpression;

use crate::cli::context::CommandContext;
use crate::client::OutgoingRequest;
use crate::client::resource_name::ResourceName;
use crate::client::response::{check_response, parse_response};

fn path(name: &ResourceName) -> String {
    format!("/quorate/v1/gray/release?{}", name.query("dataId"))
}

fn release_path(name: &ResourceName, labels: &LabelExpression) -> String {
    format!("{}&name={}", path(name), encoded(&format!("{LABELS_PREFIX}{labels}")))
}

/// Returns the active release for `labels`, if there is one.
pub(super) async fn find(
    ctx: &CommandContext,
    name: &ResourceName,
    labels: &LabelExpression,
) -> Result<Option<GrayWithContent>> {
    let path = format!("{}&consistency=linearizable", release_path(name, labels));
    let response = ctx.server.get(&path).await?;
    Ok(if response.is_not_found() { None } else { Some(parse_response(&response)?) })
}

/// Starts or replaces a release.
pub(super) async fn start(
    ctx: &CommandContext,
    name: &ResourceName,
    release: &LabelReleaseRequest,
) -> Result<()> {
    let request = OutgoingRequest {
        method: Method::PUT,
        path: &path(name),
        content_type: "application/json",
        body: serde_json::to_vec(release)?.into(),
        headers: &[],
    };
    Ok(check_response(&ctx.server.send(&request).await?)?)
}

/// Stops the release for `labels`.
pub(super) async fn stop(
    ctx: &CommandContext,
    name: &ResourceName,
    labels: &LabelExpression,
) -> Result<()> {
    let note = encoded(ctx.note.as_deref().unwrap_or_default());
    let path = format!("{}&note={note}", release_path(name, labels));
    Ok(check_response(&ctx.server.delete(&path).await?)?)
}
