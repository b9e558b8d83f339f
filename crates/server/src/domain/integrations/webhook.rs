//! Webhooks: their stored record, their status, and the operations that change them.

use std::time::Duration;

use quorate_core::model::kv::KvOp;
use quorate_core::store::State;
use quorate_core::time::Revision;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::Integrations;
use super::chat::WebhookFormat;
use super::chat_message::DEFAULT_CHAT_TYPES;
use super::endpoint::{self, OutboundEndpoint};
use super::error::IntegrationError;
use super::namespace_scope::{check_filter, matches_existing};
use super::records::{self, IntegrationRecord, NamedRecord};
use super::signature::{generate_secret, parse_secret};
use super::webhook_api::{DeliveryCause, WebhookRequest, WebhookState, WebhookSummary};
use crate::auth::Caller;
use crate::domain::events::cursor::{EventId, FeedCursor};
use crate::domain::events::filter::{FeedConsumer, FeedFilter};
use crate::domain::events::reader::{FeedReader, FeedStep};
use crate::platform::clock;

/// Time after a rotation for which requests are also signed with the previous secret.
const ROTATION_OVERLAP: Duration = Duration::from_hours(24);

/// The stored definition and progress of a webhook.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Webhook {
    pub(super) endpoint: String,
    pub(super) filter: FeedFilter,
    #[serde(skip_serializing_if = "WebhookFormat::is_standard")]
    pub(super) format: WebhookFormat,
    /// The encrypted signing secret. It is empty if a chat bot has none.
    pub(super) secret: String,
    pub(super) previous_secret: Option<PreviousSecret>,
    /// The cluster that may call the webhook. A cluster restored from a backup has another ID.
    cluster: u64,
    /// Whether the receiver responded with 410, or a chat service with a permanent error.
    pub(super) is_disabled: bool,
    pub(super) progress: DeliveryProgress,
}

/// The encrypted secret from before the last rotation.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct PreviousSecret {
    pub(super) secret: String,
    pub(super) until_ms: u64,
}

/// The part of a webhook that deliveries change.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct DeliveryProgress {
    pub(super) cursor: FeedCursor,
    pub(super) delivered_ms: Option<u64>,
    pub(super) failure: Option<DeliveryFailure>,
    /// The error for which a chat message was discarded, until a later one is delivered.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) discarded: Option<String>,
    /// The failure of an event that is no longer retried, until a later one is delivered.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) abandoned: Option<DeliveryFailure>,
}

/// An unbroken series of failed deliveries.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct DeliveryFailure {
    pub(super) since_ms: u64,
    /// The message of the last error.
    pub(super) error: String,
    /// Absent from the records that earlier releases stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) cause: Option<DeliveryCause>,
}

impl DeliveryProgress {
    fn last_failure(&self) -> Option<&DeliveryFailure> {
        self.failure.as_ref().or(self.abandoned.as_ref())
    }

    fn last_error(&self) -> Option<String> {
        self.last_failure().map(|it| it.error.clone()).or_else(|| self.discarded.clone())
    }

    fn last_cause(&self) -> Option<DeliveryCause> {
        if let Some(failure) = self.last_failure() {
            return failure.cause.clone();
        }
        self.discarded
            .as_ref()
            .map(|_| DeliveryCause { code: "chat_message".to_owned(), response: None })
    }
}

impl IntegrationRecord for Webhook {
    const KIND: &'static str = "webhook";
    const LIMIT: usize = 20;
}

/// Returns the encryption context of a webhook's secrets.
pub(super) fn secret_context(name: &str) -> String {
    format!("webhook\u{2}{name}")
}

/// Returns the names of the webhooks that are suspended in the cluster with this ID.
pub(crate) fn suspended_names(state: &State, cluster: u64) -> Vec<String> {
    let all = records::list::<Webhook>(state).into_iter();
    all.filter(|it| it.record.state(cluster) == WebhookState::Suspended).map(|it| it.name).collect()
}

impl Webhook {
    pub(super) const fn state(&self, cluster: u64) -> WebhookState {
        if self.cluster != cluster {
            WebhookState::Suspended
        } else if self.is_disabled {
            WebhookState::Disabled
        } else if self.progress.failure.is_some() {
            WebhookState::Failing
        } else {
            WebhookState::Active
        }
    }

    /// Returns the next event that matches the webhook's filter and its endpoint's namespaces.
    pub(super) fn peek(&self, state: &State, reader: &mut FeedReader) -> FeedStep {
        // An endpoint cannot be deleted while a webhook uses it.
        let namespaces = endpoint::find(state, &self.endpoint).unwrap_or_default().namespaces;
        let filter = &self.filter;
        let caller = &Caller::unrestricted();
        reader.peek(state, FeedConsumer { filter, namespaces: &namespaces, caller })
    }
}

/// The events that a skip passes over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SkipScope {
    NextEvent,
    Backlog,
}

/// A signing secret that is about to be stored.
#[derive(Default)]
struct NewSecret {
    ciphertext: String,
    /// The secret itself if the server generated it, because the caller must then learn it.
    generated: Option<String>,
}

impl Integrations {
    pub(super) fn cluster(&self) -> u64 {
        self.node.cluster_id().unwrap_or_default()
    }

    fn summarize_webhook(&self, state: &State, name: &str, webhook: &Webhook) -> WebhookSummary {
        let DeliveryProgress { cursor, delivered_ms, failure, .. } = &webhook.progress;
        let mut reader = FeedReader::new(self.cluster(), *cursor);
        let lag_ms = match webhook.peek(state, &mut reader) {
            FeedStep::Event(next) => clock::unix_ms().saturating_sub(next.time_ms),
            // No event was found within the scan limit, so use the age of the first one not scanned.
            FeedStep::Scanning => {
                let after = Revision(reader.cursor().revision);
                let next = state.history_after(after).next();
                next.map_or(0, |entry| clock::unix_ms().saturating_sub(entry.time.0))
            }
            FeedStep::CaughtUp(_) => 0,
        };
        let secret = self.cipher.decrypt(&secret_context(name), &webhook.secret);
        let allowed = endpoint::find(state, &webhook.endpoint).unwrap_or_default().namespaces;
        let patterns = [webhook.filter.namespace.as_str(), allowed.as_str()];
        WebhookSummary {
            name: name.to_owned(),
            endpoint: webhook.endpoint.clone(),
            format: webhook.format,
            filter: webhook.filter.clone(),
            state: webhook.state(self.cluster()),
            cursor: EventId::new(webhook.cluster, *cursor).to_string(),
            lag_seconds: lag_ms / 1000,
            last_delivery_time: *delivered_ms,
            last_error: webhook.progress.last_error(),
            last_error_cause: webhook.progress.last_cause(),
            failing_since: failure.as_ref().map(|it| it.since_ms),
            is_secret_unreadable: secret.is_none() && !webhook.secret.is_empty(),
            has_no_namespace: !matches_existing(&self.node, state, patterns),
            secret: None,
        }
    }

    /// Returns all webhooks, sorted by name.
    pub(crate) fn webhooks(&self) -> Vec<WebhookSummary> {
        let state = self.node.store().snapshot();
        let all = records::list::<Webhook>(&state);
        all.iter().map(|it| self.summarize_webhook(&state, &it.name, &it.record)).collect()
    }

    /// Returns one webhook.
    ///
    /// # Errors
    /// [`IntegrationError::NotFound`].
    pub(crate) fn webhook(&self, name: &str) -> Result<WebhookSummary, IntegrationError> {
        let state = self.node.store().snapshot();
        Ok(self.summarize_webhook(&state, name, &records::require::<Webhook>(&state, name)?.record))
    }

    fn new_secret(
        &self,
        name: &str,
        format: WebhookFormat,
        given: Option<&str>,
    ) -> Result<NewSecret, IntegrationError> {
        let secret = match (format.chat_service(), given) {
            (None, None) => generate_secret()?,
            (None, Some(secret)) => parse_secret(secret).map(|_| secret.to_owned())?,
            // Only the chat service can issue a bot's secret.
            (Some(_), None) => return Ok(NewSecret::default()),
            (Some(chat), Some(secret)) => chat.check_secret(secret).map(|()| secret.to_owned())?,
        };
        let ciphertext = self.encrypt(&secret_context(name), &secret)?;
        Ok(NewSecret { ciphertext, generated: given.is_none().then_some(secret) })
    }

    /// Creates a webhook, which receives the events from now on, or redefines one without changing
    /// its progress.
    ///
    /// # Errors
    /// The request is invalid, the limit is reached, or the write failed.
    pub(crate) async fn set_webhook(
        &self,
        name: &str,
        request: WebhookRequest,
        deadline: Instant,
    ) -> Result<WebhookSummary, IntegrationError> {
        let WebhookRequest { endpoint, types, namespace, group, data_id, format, secret } = request;
        let filter = FeedFilter::new(types, [namespace, group, data_id])?;
        let decide = |state: &State| -> Result<_, IntegrationError> {
            let allowed = records::require::<OutboundEndpoint>(state, &endpoint)?.record.namespaces;
            let existing = records::find::<Webhook>(state, name).map(|it| it.record);
            let has_same_scope = existing.as_ref().is_some_and(|it| {
                it.endpoint == endpoint && it.filter.namespace == filter.namespace
            });
            if !has_same_scope {
                check_filter(&filter.namespace, &allowed)?;
            }
            let old_format = existing.as_ref().map(|it| it.format);
            let format = format.or(old_format).unwrap_or_default();
            let mut webhook = existing.unwrap_or_else(|| {
                let cursor = FeedCursor::at(state.header().revision);
                let progress = DeliveryProgress { cursor, ..DeliveryProgress::default() };
                Webhook { cluster: self.cluster(), progress, ..Webhook::default() }
            });
            webhook.endpoint = endpoint.clone();
            webhook.filter = filter.clone();
            webhook.format = format;
            if !format.is_standard() && filter.types.is_empty() {
                webhook.filter.types = DEFAULT_CHAT_TYPES.map(str::to_owned).into();
            }
            let mut generated = None;
            if old_format != Some(format) || secret.is_some() {
                let new = self.new_secret(name, format, secret.as_deref())?;
                webhook.secret = new.ciphertext;
                webhook.previous_secret = None;
                generated = new.generated;
            }
            let summary = self.summarize_webhook(state, name, &webhook);
            let write = records::upsert(state, name, &webhook)?;
            Ok((write, WebhookSummary { secret: generated, ..summary }))
        };
        self.administer(deadline, decide).await
    }

    /// Changes an existing webhook. `change` returns the secret to show, if it generated one.
    async fn change_webhook(
        &self,
        name: &str,
        deadline: Instant,
        change: impl Fn(&State, &mut Webhook) -> Result<Option<String>, IntegrationError>,
    ) -> Result<WebhookSummary, IntegrationError> {
        let decide = |state: &State| -> Result<_, IntegrationError> {
            let mut found = records::require::<Webhook>(state, name)?;
            let secret = change(state, &mut found.record)?;
            let summary = self.summarize_webhook(state, name, &found.record);
            Ok((found.write(), WebhookSummary { secret, ..summary }))
        };
        self.administer(deadline, decide).await
    }

    /// Replaces a webhook's secret. The standard format also signs with the previous one for 24
    /// hours.
    ///
    /// # Errors
    /// The webhook does not exist, the secret is invalid, or the write failed.
    pub(crate) async fn rotate_secret(
        &self,
        name: &str,
        secret: Option<&str>,
        deadline: Instant,
    ) -> Result<WebhookSummary, IntegrationError> {
        let rotate = |_: &State, webhook: &mut Webhook| -> Result<_, IntegrationError> {
            let is_standard = webhook.format.is_standard();
            if !is_standard && secret.is_none() {
                let reason = "a chat service issues the secret of its bot, so you must supply it";
                return Err(IntegrationError::Invalid { field: "secret", reason });
            }
            let NewSecret { ciphertext, generated } =
                self.new_secret(name, webhook.format, secret)?;
            let secret = std::mem::replace(&mut webhook.secret, ciphertext);
            let until_ms = clock::unix_ms().saturating_add(ROTATION_OVERLAP.as_secs() * 1000);
            webhook.previous_secret = is_standard.then_some(PreviousSecret { secret, until_ms });
            Ok(generated)
        };
        self.change_webhook(name, deadline, rotate).await
    }

    /// Resumes a disabled or suspended webhook at its cursor. A failing one is retried immediately.
    ///
    /// # Errors
    /// The webhook does not exist, or the write failed.
    pub(crate) async fn resume_webhook(
        &self,
        name: &str,
        deadline: Instant,
    ) -> Result<WebhookSummary, IntegrationError> {
        let resume = |_: &State, webhook: &mut Webhook| -> Result<_, IntegrationError> {
            if !webhook.state(self.cluster()).is_delivering() {
                webhook.progress.failure = None;
            }
            webhook.cluster = self.cluster();
            webhook.is_disabled = false;
            Ok(None)
        };
        self.change_webhook(name, deadline, resume).await
    }

    /// Moves a webhook's cursor past undelivered events.
    ///
    /// # Errors
    /// The webhook does not exist or has nothing to skip, or the write failed.
    pub(crate) async fn skip_events(
        &self,
        name: &str,
        scope: SkipScope,
        deadline: Instant,
    ) -> Result<WebhookSummary, IntegrationError> {
        let skip = |state: &State, webhook: &mut Webhook| -> Result<_, IntegrationError> {
            let mut reader = FeedReader::new(self.cluster(), webhook.progress.cursor);
            let cursor = match (webhook.peek(state, &mut reader), scope) {
                (FeedStep::Event(next), SkipScope::NextEvent) => next.cursor,
                (FeedStep::Event(_) | FeedStep::Scanning, SkipScope::Backlog) => {
                    FeedCursor::at(state.header().revision)
                }
                (FeedStep::Scanning, SkipScope::NextEvent) | (FeedStep::CaughtUp(_), _) => {
                    return Err(IntegrationError::NothingToSkip(name.to_owned()));
                }
            };
            webhook.progress.cursor = cursor;
            if let Some(failure) = webhook.progress.failure.take() {
                webhook.progress.abandoned = Some(failure);
            }
            Ok(None)
        };
        self.change_webhook(name, deadline, skip).await
    }

    /// Deletes a webhook.
    ///
    /// # Errors
    /// The webhook does not exist, or the write failed.
    pub(crate) async fn delete_webhook(
        &self,
        name: &str,
        deadline: Instant,
    ) -> Result<(), IntegrationError> {
        let decide =
            |state: &State| records::require::<Webhook>(state, name).map(|it| (it.delete(), ()));
        self.administer(deadline, decide).await
    }

    /// Deletes an endpoint that no webhook uses.
    ///
    /// # Errors
    /// The endpoint does not exist or is in use, or the write failed.
    pub(crate) async fn delete_endpoint(
        &self,
        name: &str,
        deadline: Instant,
    ) -> Result<(), IntegrationError> {
        let decide = |state: &State| -> Result<_, IntegrationError> {
            let found = records::require::<OutboundEndpoint>(state, name)?;
            let mut webhooks = records::list::<Webhook>(state).into_iter();
            match webhooks.find(|it| it.record.endpoint == name) {
                Some(user) => {
                    Err(IntegrationError::InUse { endpoint: found.name, webhook: user.name })
                }
                None => Ok((found.delete(), ())),
            }
        };
        self.administer(deadline, decide).await
    }

    /// Returns the writes that encrypt the signing secrets with the primary cluster secret.
    pub(super) fn reencrypt_webhooks(&self, state: &State) -> Vec<KvOp> {
        let refresh = |mut it: NamedRecord<Webhook>| {
            let context = secret_context(&it.name);
            let mut is_changed = self.cipher.refresh(&context, &mut it.record.secret);
            if let Some(previous) = &mut it.record.previous_secret {
                is_changed |= self.cipher.refresh(&context, &mut previous.secret);
            }
            is_changed.then(|| it.write())
        };
        records::list::<Webhook>(state).into_iter().filter_map(refresh).collect()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn failure_without_cause_keeps_released_json() {
        let released = json!({"sinceMs": 1, "error": "the receiver responded with status 500"});
        let failure: DeliveryFailure = serde_json::from_value(released.clone()).unwrap();
        assert_eq!(json!(failure), released);
    }

    #[test]
    fn standard_webhook_keeps_released_json() {
        let released = json!({
            "endpoint": "e",
            "filter": {"types": [], "namespace": "*", "group": "*", "dataId": "*"},
            "secret": "s", "previousSecret": null, "cluster": 7, "isDisabled": false,
            "progress": {"cursor": FeedCursor::default(), "deliveredMs": 1, "failure": null},
        });
        let webhook: Webhook = serde_json::from_value(released.clone()).unwrap();
        assert_eq!(webhook.format, WebhookFormat::Standard);
        assert_eq!(json!(webhook), released);
    }
}
