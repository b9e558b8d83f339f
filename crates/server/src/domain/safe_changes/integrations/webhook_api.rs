//! A webhook as the API receives and reports it.

use serde::{Deserialize, Serialize};

use super::chat::WebhookFormat;
use crate::domain::safe_changes::events::filter::FeedFilter;

/// The body of `PUT /quorate/v1/webhooks/{name}`.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct WebhookRequest {
    pub endpoint: String,
    #[serde(default)]
    pub types: Vec<String>,
    pub namespace: Option<String>,
    pub group: Option<String>,
    pub data_id: Option<String>,
    /// Without it, an existing webhook keeps its format. Older servers reject the field.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub format: Option<WebhookFormat>,
    /// The signing secret. Without it, a webhook keeps its secret unless its format changes, and a
    /// new one in the standard format gets a generated secret.
    pub secret: Option<String>,
}

/// The definition and status of a webhook.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct WebhookSummary {
    pub name: String,
    pub endpoint: String,
    pub format: WebhookFormat,
    #[serde(flatten)]
    pub filter: FeedFilter,
    pub state: WebhookState,
    /// The ID of the event after which delivery continues.
    pub cursor: String,
    /// The age of the oldest undelivered event, or 0 if there is none.
    pub lag_seconds: u64,
    pub(crate) last_delivery_time: Option<u64>,
    pub last_error: Option<String>,
    pub(crate) last_error_cause: Option<DeliveryCause>,
    pub(crate) failing_since: Option<u64>,
    pub is_secret_unreadable: bool,
    /// The signing secret, only in the response to the request that generated it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secret: Option<String>,
}

/// The state of a webhook.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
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

/// A delivery error in a form that a client can translate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DeliveryCause {
    pub(super) code: String,
    /// The receiver's HTTP status or error code.
    pub(super) response: Option<String>,
}
