//! A webhook as the API receives and reports it.

use serde::{Deserialize, Serialize};

use super::chat::WebhookFormat;
use crate::domain::events::filter::FeedFilter;

/// The body of `PUT /quorate/v1/webhooks/{name}`.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "WebhookDefinition"))]
pub struct WebhookRequest {
    /// Name of an endpoint.
    pub endpoint: String,
    /// Patterns for event types, such as rollout.*. An empty list matches all, or for a chat format
    /// stands for policy.emergency, rollout.pending, rollout.paused, rollout.rolled_back,
    /// rollout.stalled, rollout.unrecovered, service.down and service.recovered.
    #[serde(default)]
    pub types: Vec<String>,
    /// Pattern for the namespace, in which * matches any characters.
    #[cfg_attr(test, schemars(extend("default" = "*")))]
    pub namespace: Option<String>,
    /// Pattern for the group, in which * matches any characters.
    #[cfg_attr(test, schemars(extend("default" = "*")))]
    pub group: Option<String>,
    /// Pattern for the data ID, in which * matches any characters.
    #[cfg_attr(test, schemars(extend("default" = "*")))]
    pub data_id: Option<String>,
    /// Without it, an existing webhook keeps its format and a new one is standard.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub format: Option<WebhookFormat>,
    /// Signing secret: whsec_ followed by 24 to 64 bytes in Base64, or the secret of a DingTalk or
    /// Feishu bot. Without it, a webhook keeps its secret unless its format changes, and a new
    /// standard webhook gets a generated one.
    pub secret: Option<String>,
}

/// The definition and status of a webhook.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Webhook"))]
pub struct WebhookSummary {
    pub name: String,
    pub endpoint: String,
    pub format: WebhookFormat,
    #[serde(flatten)]
    pub filter: FeedFilter,
    /// disabled follows a 410 response or a chat service's permanent error, and suspended a restore
    /// from a backup.
    pub state: WebhookState,
    /// The event ID after which delivery continues.
    pub cursor: String,
    /// Age of the oldest undelivered event.
    pub lag_seconds: u64,
    /// Unix time in milliseconds.
    pub(crate) last_delivery_time: Option<u64>,
    /// The error of the last delivery, even if its event was then skipped or discarded.
    pub last_error: Option<String>,
    pub(crate) last_error_cause: Option<DeliveryCause>,
    /// Unix time in milliseconds.
    pub(crate) failing_since: Option<u64>,
    /// Whether the secret was encrypted with a cluster secret that this node does not have.
    pub is_secret_unreadable: bool,
    /// Whether no existing namespace matches both the filter and the endpoint, so that the webhook
    /// receives no events.
    pub(crate) has_no_namespace: bool,
    /// The signing secret, only in the response that generated it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secret: Option<String>,
}

/// The state of a webhook.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum WebhookState {
    #[default]
    Active,
    /// The last delivery failed, and is being retried.
    Failing,
    /// The receiver responded with 410, or a chat service with a permanent error.
    Disabled,
    /// The cluster was restored from a backup.
    Suspended,
}

impl WebhookState {
    pub(super) const fn is_delivering(self) -> bool {
        matches!(self, Self::Active | Self::Failing)
    }
}

/// The cause of a failed delivery. Later releases can add codes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct DeliveryCause {
    #[cfg_attr(test, schemars(extend("enum" = [
        "endpoint", "dns", "address_denied", "secret_unreadable", "connect", "tls", "timeout",
        "invalid_response", "status", "chat_unavailable", "chat_rate_limit", "chat_message",
        "chat_bot", "chat_unexpected",
    ])))]
    pub(super) code: String,
    /// The receiver's HTTP status or error code.
    pub(super) response: Option<String>,
}
