//! The lists of endpoints and webhooks.

use serde::{Deserialize, Serialize};

use crate::domain::integrations::endpoint::EndpointSummary;
use crate::domain::integrations::webhook_api::WebhookSummary;

/// The response of `GET /quorate/v1/endpoints`.
#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct EndpointList<R = EndpointSummary> {
    pub endpoints: Vec<R>,
}

/// The response of `GET /quorate/v1/webhooks`.
#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct WebhookList<R = WebhookSummary> {
    pub webhooks: Vec<R>,
}
