//! Gray releases by label expression in Quorate. Migration finds Nacos's only in a database dump.

use hyper::Method;
use quorate::api::native_types::config::{GrayWithContent, LabelReleaseRequest};
use quorate::codec::form::encoded;
use quorate_core::model::gray::LABELS_PREFIX;
use serde_json::json;

use super::session::Body;
use super::{GrayRelease, GrayRule, NacosApiError, NacosClient};
use crate::client::OutgoingRequest;
use crate::client::resource_name::ResourceName;

fn release_path(name: &ResourceName) -> String {
    format!("/quorate/v1/gray/release?{}", name.query("dataId"))
}

impl NacosClient {
    /// Returns the release of a config for one label expression.
    pub(crate) async fn label_release(
        &self,
        name: &ResourceName,
        labels: &str,
    ) -> Result<Option<GrayRelease>, NacosApiError> {
        let path = format!("{}&name={LABELS_PREFIX}{}", release_path(name), encoded(labels));
        let found: Option<GrayWithContent> = serde_json::from_value(self.find(&path).await?)
            .map_err(|error| self.malformed(&path, error.to_string()))?;
        Ok(found.map(|found| GrayRelease {
            rule: GrayRule::Labels(labels.to_owned()),
            content: found.content,
            data_key: Some(found.encrypted_data_key),
        }))
    }

    pub(super) async fn publish_label_release(
        &self,
        name: &ResourceName,
        labels: &str,
        content: &str,
        data_key: Option<&str>,
    ) -> Result<(), NacosApiError> {
        let release = LabelReleaseRequest {
            labels: labels.to_owned(),
            content: content.to_owned(),
            encrypted_data_key: data_key.unwrap_or_default().to_owned(),
            ..LabelReleaseRequest::default()
        };
        let request = OutgoingRequest {
            method: Method::PUT,
            path: &release_path(name),
            content_type: "application/json",
            body: json!(release).to_string().into(),
            headers: &[],
        };
        self.payload(request.path, &self.send(&request, Body::Json).await?).map(drop)
    }
}
