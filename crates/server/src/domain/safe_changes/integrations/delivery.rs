//! Delivers events to one webhook, in order and one at a time. The cursor is saved only after the
//! receiver's confirmation, so a new leader may repeat an event but never misses one. The exception
//! is a message that a chat service will never accept, which is discarded.

use std::time::Duration;

use aws_lc_rs::{hmac, rand};
use bytes::Bytes;
use hyper::{Method, StatusCode};
use quorate_core::store::State;
use quorate_core::time::Revision;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, sleep_until};

use super::chat::{ChatRequest, ChatService};
use super::chat_message::{TEST_EVENT, chat_text, has_chat_message};
use super::chat_response::{ChatError, ChatErrorKind, check_chat_response};
use super::endpoint::OutboundEndpoint;
use super::error::{IntegrationError, OutboundError};
use super::outbound::OutboundRequest;
use super::pacing::retry_delay;
use super::records::{self, IntegrationRecord as _, NamedRecord, version_key};
use super::signature::{parse_secret, sign};
use super::webhook::{DeliveryCause, DeliveryFailure, DeliveryProgress, Webhook, secret_context};
use super::{Integrations, endpoint};
use crate::auth::tokens::random_id;
use crate::codec::date::iso8601;
use crate::domain::operation::error::{OperationError, Subject};
use crate::domain::operation::propose::update_kv;
use crate::domain::safe_changes::events::event::FeedEvent;
use crate::domain::safe_changes::events::reader::{FeedReader, FeedStep, NextEvent};
use crate::domain::safe_changes::events::wait::wait_for_write;
use crate::platform::clock;

/// The released log target, which operators' filters name.
const LOG_TARGET: &str = "quorate::domain::integrations::delivery";
/// The delay after a chat service's rate limit error without `Retry-After`. The limits are per minute.
const RATE_LIMIT_DELAY: Duration = Duration::from_mins(1);
/// The number of consecutive failures, which take 4 to 9 minutes, from which a chat service's
/// unknown error is considered permanent.
const MAX_UNKNOWN_FAILURES: u32 = 10;
/// Minimum time between two writes of a webhook's progress while deliveries succeed.
const SAVE_INTERVAL: Duration = Duration::from_secs(1);
/// Interval at which a delivery that waits for a retry checks for administrative changes.
const CHANGE_CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Timeout for a write or a read barrier.
pub(super) const RAFT_TIMEOUT: Duration = Duration::from_secs(5);

/// The reason an event was not delivered.
#[derive(Debug, thiserror::Error)]
enum DeliveryError {
    #[error(transparent)]
    Outbound(#[from] OutboundError),
    #[error("the receiver responded with status {}", .status.as_u16())]
    Status { status: StatusCode, retry_after: Option<Duration> },
    #[error("{error}")]
    Chat { error: ChatError, retry_after: Option<Duration> },
}

/// The reaction to a failed delivery.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum DeliveryRecovery {
    /// Sends the event again, after the backoff and at least this delay.
    Retry(Duration),
    /// Continues with the next event.
    Discard,
    /// Keeps the event until the webhook is resumed.
    Disable,
}

impl DeliveryError {
    fn to_cause(&self) -> DeliveryCause {
        let (code, response) = match self {
            Self::Outbound(error) => (error.code(), None),
            Self::Status { status, .. } => ("status", Some(status.as_u16().to_string())),
            Self::Chat { error, .. } => {
                let code = match error.kind {
                    ChatErrorKind::Temporary => "chat_unavailable",
                    ChatErrorKind::RateLimit => "chat_rate_limit",
                    ChatErrorKind::Message => "chat_message",
                    ChatErrorKind::Bot => "chat_bot",
                    ChatErrorKind::Unknown => "chat_unexpected",
                };
                (code, Some(error.response.clone()))
            }
        };
        DeliveryCause { code: code.to_owned(), response }
    }

    /// Returns the reaction to this error, if it is the last of `failures` consecutive ones.
    fn recovery(&self, failures: u32) -> DeliveryRecovery {
        use DeliveryRecovery::{Disable, Discard, Retry};
        match self {
            Self::Outbound(_) => Retry(Duration::ZERO),
            Self::Status { status: StatusCode::GONE, .. } => Disable,
            Self::Status { retry_after, .. } => Retry(retry_after.unwrap_or_default()),
            Self::Chat { error, retry_after } => match error.kind {
                ChatErrorKind::Message => Discard,
                ChatErrorKind::Bot => Disable,
                ChatErrorKind::Unknown if failures >= MAX_UNKNOWN_FAILURES => Disable,
                ChatErrorKind::RateLimit => Retry(retry_after.unwrap_or(RATE_LIMIT_DELAY)),
                ChatErrorKind::Temporary | ChatErrorKind::Unknown => {
                    Retry(retry_after.unwrap_or_default())
                }
            },
        }
    }
}

/// The result of `POST /quorate/v1/webhooks/{name}/test`.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct TestDelivery {
    pub is_delivered: bool,
    pub error: Option<String>,
    pub(crate) cause: Option<DeliveryCause>,
}

fn unreadable_secret(hook: &NamedRecord<Webhook>) -> OutboundError {
    OutboundError::Decrypt { kind: Webhook::KIND, name: hook.name.clone() }
}

impl Integrations {
    /// Returns the keys to sign with: the current one, and the previous one during a rotation.
    fn signing_keys(&self, hook: &NamedRecord<Webhook>) -> Result<Vec<hmac::Key>, OutboundError> {
        let context = secret_context(&hook.name);
        let key = |ciphertext: &str| parse_secret(&self.cipher.decrypt(&context, ciphertext)?).ok();
        let current = key(&hook.record.secret).ok_or_else(|| unreadable_secret(hook))?;
        let previous = hook.record.previous_secret.as_ref();
        let previous = previous.filter(|it| clock::unix_ms() < it.until_ms);
        Ok(std::iter::once(current).chain(previous.and_then(|it| key(&it.secret))).collect())
    }

    async fn post_event(
        &self,
        hook: &NamedRecord<Webhook>,
        event: &FeedEvent,
    ) -> Result<(), DeliveryError> {
        match hook.record.format.chat_service() {
            Some(service) => self.post_chat(hook, service, &chat_text(event)).await,
            None => self.post_standard(hook, event).await,
        }
    }

    async fn post_chat(
        &self,
        hook: &NamedRecord<Webhook>,
        service: ChatService,
        text: &str,
    ) -> Result<(), DeliveryError> {
        let Webhook { endpoint: name, secret, .. } = &hook.record;
        let endpoint = endpoint::find(&self.node.store().snapshot(), name)?;
        let decrypted = self.cipher.decrypt(&secret_context(&hook.name), secret);
        if decrypted.is_none() && !secret.is_empty() {
            return Err(unreadable_secret(hook).into());
        }
        let ChatRequest { query, body } =
            service.request(text, decrypted.as_deref(), clock::unix_ms());
        let query: Vec<_> = query.iter().map(|(name, value)| (*name, value.as_str())).collect();
        let headers = vec![("content-type", "application/json; charset=utf-8")];
        let request =
            OutboundRequest { method: Method::POST, path: "", query: &query, headers, body };
        let response = self.send(name, &endpoint, request).await?;
        let (status, retry_after) = (response.status, response.retry_after());
        check_chat_response(service, status, &response.body().await?)
            .map_err(|error| DeliveryError::Chat { error, retry_after })
    }

    async fn post_standard(
        &self,
        hook: &NamedRecord<Webhook>,
        event: &FeedEvent,
    ) -> Result<(), DeliveryError> {
        let name = &hook.record.endpoint;
        let endpoint = endpoint::find(&self.node.store().snapshot(), name)?;
        // Serializing strings and numbers cannot fail.
        let body = serde_json::to_vec(event).map(Bytes::from).unwrap_or_default();
        let timestamp = (clock::unix_ms() / 1000).to_string();
        let signature = sign(&self.signing_keys(hook)?, &event.id, &timestamp, &body);
        let headers = vec![
            ("content-type", "application/json"),
            ("webhook-id", event.id.as_str()),
            ("webhook-timestamp", timestamp.as_str()),
            ("webhook-signature", signature.as_str()),
        ];
        let request = OutboundRequest { method: Method::POST, path: "", query: &[], headers, body };
        let response = self.send(name, &endpoint, request).await?;
        let (status, retry_after) = (response.status, response.retry_after());
        // Only the status matters. Reading the body lets the next request reuse the connection.
        drop(response.body().await);
        if status.is_success() {
            Ok(())
        } else {
            Err(DeliveryError::Status { status, retry_after })
        }
    }

    /// Sends a `webhook.test` event from this node. It does not affect the webhook's progress.
    ///
    /// # Errors
    /// The webhook does not exist, or this node cannot read the latest state.
    pub(crate) async fn test_webhook(
        &self,
        name: &str,
        actor: Option<&str>,
        deadline: Instant,
    ) -> Result<TestDelivery, IntegrationError> {
        self.require_level(deadline).await?;
        self.node.read_barrier(deadline).await.map_err(OperationError::Read)?;
        let hook = records::require::<Webhook>(&self.node.store().snapshot(), name)?;
        let random = random_id().map_err(|_| IntegrationError::Random)?;
        let event = FeedEvent {
            id: format!("{:016x}:test:{random}", self.cluster()),
            kind: TEST_EVENT.to_owned(),
            revision: self.node.store().revision().0,
            time: iso8601(clock::unix_ms()),
            actor: actor.map(str::to_owned),
            ..FeedEvent::default()
        };
        let failure = self.post_event(&hook, &event).await.err();
        let (error, cause) = failure.map(|error| (error.to_string(), error.to_cause())).unzip();
        Ok(TestDelivery { is_delivered: error.is_none(), error, cause })
    }
}

/// The leader's state for one webhook.
struct DeliveryWorker<'a> {
    integrations: &'a Integrations,
    name: &'a str,
    /// The revision that created the webhook, to distinguish it from a later one of that name.
    created: Revision,
    reader: FeedReader,
    delivered_ms: Option<u64>,
    failure: Option<DeliveryFailure>,
    discarded: Option<String>,
    failures: u32,
    is_disabled: bool,
    next_save: Instant,
}

/// Delivers a webhook's events while this node leads and the webhook is active.
pub(super) async fn run(integrations: &Integrations, name: &str) {
    let node = &integrations.node;
    // A new leader may not yet have applied the entry that deleted or changed the webhook.
    if node.read_barrier(Instant::now() + RAFT_TIMEOUT).await.is_err() {
        return;
    }
    let Some(hook) = records::find::<Webhook>(&node.store().snapshot(), name) else { return };
    let DeliveryProgress { cursor, delivered_ms, failure, discarded } = hook.record.progress;
    let mut worker = DeliveryWorker {
        integrations,
        name,
        created: hook.created,
        reader: FeedReader::new(integrations.cluster(), cursor),
        delivered_ms,
        failure,
        discarded,
        failures: 0,
        is_disabled: false,
        next_save: Instant::now(),
    };
    while node.is_leader() && !worker.is_disabled && worker.step().await {}
}

impl DeliveryWorker<'_> {
    fn find(&self, state: &State) -> Option<NamedRecord<Webhook>> {
        records::find::<Webhook>(state, self.name).filter(|hook| hook.created == self.created)
    }

    fn progress(&self) -> DeliveryProgress {
        let (cursor, failure) = (self.reader.cursor(), self.failure.clone());
        let (delivered_ms, discarded) = (self.delivered_ms, self.discarded.clone());
        DeliveryProgress { cursor, delivered_ms, failure, discarded }
    }

    /// Delivers or waits for one event. Returns false if the webhook is no longer active.
    async fn step(&mut self) -> bool {
        let (node, cluster) = (&self.integrations.node, self.integrations.cluster());
        let state = node.store().snapshot();
        let version = state.kv_entry(&version_key()).map(|entry| entry.modify_revision);
        let hook = self.find(&state).filter(|it| it.record.state(cluster).is_delivering());
        let Some(hook) = hook else { return false };
        let stored = &hook.record.progress;
        if stored.cursor > self.reader.cursor() {
            // An operator skipped events.
            self.reader = FeedReader::new(cluster, stored.cursor);
            (self.failure, self.failures) = (None, 0);
        }
        let step = hook.record.peek(&state, &mut self.reader);
        let service = hook.record.format.chat_service();
        let is_omitted = service.is_some()
            && matches!(&step, FeedStep::Event(next) if !has_chat_message(&state, &next.event));
        drop(state);
        match step {
            FeedStep::Event(next) if is_omitted => {
                self.reader.consume(next.cursor);
                tokio::task::yield_now().await;
            }
            FeedStep::Event(next) => {
                let (pacer, endpoint) = (&self.integrations.pacer, &hook.record.endpoint);
                if let Some(Err(until)) = service.map(|it| pacer.reserve(endpoint, it.interval())) {
                    // The next step reads the webhook again, because it may change meanwhile.
                    sleep_until(until).await;
                } else if let Some(min_delay) = self.deliver(&hook, *next).await {
                    self.save().await;
                    self.wait_for_retry(version, min_delay).await;
                    return true;
                }
            }
            FeedStep::Scanning => tokio::task::yield_now().await,
            FeedStep::CaughtUp(revision) => {
                // The failed event no longer matches, because the filter or the endpoint changed.
                (self.failure, self.failures) = (None, 0);
                wait_for_write(node, revision).await;
            }
        }
        if Instant::now() >= self.next_save && self.progress() != *stored {
            self.save().await;
        }
        true
    }

    /// Sends an event. If it remains undelivered, returns the minimum delay before a retry.
    async fn deliver(&mut self, hook: &NamedRecord<Webhook>, next: NextEvent) -> Option<Duration> {
        let (webhook, cursor) = (self.name, next.cursor);
        let event = self.integrations.authors.complete(next).await;
        let Err(error) = self.integrations.post_event(hook, &event).await else {
            if self.failure.take().is_some() {
                tracing::info!(target: LOG_TARGET, webhook, "webhook delivery recovered");
            }
            self.reader.consume(cursor);
            (self.delivered_ms, self.discarded, self.failures) = (Some(clock::unix_ms()), None, 0);
            return None;
        };
        self.failures = self.failures.saturating_add(1);
        let (event, mut message) = (event.id.as_str(), error.to_string());
        let min_delay = match error.recovery(self.failures) {
            DeliveryRecovery::Discard => {
                tracing::warn!(
                    target: LOG_TARGET, webhook, event, %error, "chat message discarded"
                );
                self.reader.consume(cursor);
                self.discarded = Some(format!("discarded event {event}: {error}"));
                (self.failure, self.failures) = (None, 0);
                return None;
            }
            DeliveryRecovery::Disable => {
                tracing::warn!(target: LOG_TARGET, webhook, event, %error, "webhook disabled");
                if !hook.record.format.is_standard() {
                    message =
                        format!("{error}; after fixing it, run `quorate webhook resume {webhook}`");
                }
                self.is_disabled = true;
                Duration::ZERO
            }
            DeliveryRecovery::Retry(min_delay) => {
                if self.failure.is_none() {
                    tracing::warn!(
                        target: LOG_TARGET, webhook, event, %error,
                        "webhook delivery failed; retrying"
                    );
                }
                min_delay
            }
        };
        let since_ms = self.failure.as_ref().map_or_else(clock::unix_ms, |it| it.since_ms);
        self.failure =
            Some(DeliveryFailure { since_ms, error: message, cause: Some(error.to_cause()) });
        Some(min_delay)
    }

    /// Waits for the retry delay, or until this webhook or its endpoint changes. `version` is that
    /// of all integrations before the request.
    async fn wait_for_retry(&self, version: Option<Revision>, min_delay: Duration) {
        let mut jitter = [0];
        // Without randomness the delay is merely the shortest one.
        rand::fill(&mut jitter).unwrap_or_default();
        let backoff = retry_delay(self.failures, u8::from_be_bytes(jitter));
        let until = Instant::now() + backoff.max(min_delay);
        let node = &self.integrations.node;
        let own_revisions = || {
            let state = node.store().snapshot();
            let hook = self.find(&state)?;
            let endpoint = records::find::<OutboundEndpoint>(&state, &hook.record.endpoint)?;
            Some((hook.written, endpoint.written))
        };
        let revisions = own_revisions();
        let is_current = node.store().kv_revision(&version_key()) == version;
        while Instant::now() < until
            && !self.is_disabled
            && node.is_leader()
            && is_current
            && own_revisions() == revisions
        {
            sleep(CHANGE_CHECK_INTERVAL).await;
        }
    }

    /// Stores the progress, unless the stored cursor is further ahead.
    async fn save(&mut self) {
        let progress = self.progress();
        let decide = |state: &State| -> Result<_, OperationError> {
            let hook = self.find(state).filter(|it| {
                let stored = &it.record.progress;
                stored.cursor <= progress.cursor && (*stored != progress || self.is_disabled)
            });
            let write = hook.map(|mut hook| {
                hook.record.progress = progress.clone();
                hook.record.is_disabled |= self.is_disabled;
                hook.write()
            });
            Ok((write.into_iter().collect(), ()))
        };
        let (node, deadline) = (&self.integrations.node, Instant::now() + RAFT_TIMEOUT);
        if let Err(error) = update_kv(node, Subject::Integrations, deadline, decide).await {
            tracing::debug!(
                target: LOG_TARGET, webhook = self.name, %error, "cannot save the webhook's cursor"
            );
        }
        self.next_save = Instant::now() + SAVE_INTERVAL;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chat_error(status: StatusCode, body: &str, retry_after: Option<Duration>) -> DeliveryError {
        let error = check_chat_response(ChatService::WeCom, status, body.as_bytes()).unwrap_err();
        DeliveryError::Chat { error, retry_after }
    }

    #[test]
    fn only_unknown_chat_errors_become_permanent() {
        let (retry, last) = (DeliveryRecovery::Retry(Duration::ZERO), MAX_UNKNOWN_FAILURES);
        let unknown = chat_error(StatusCode::OK, r#"{"errcode":7}"#, None);
        assert_eq!(unknown.recovery(last - 1), retry);
        assert_eq!(unknown.recovery(last), DeliveryRecovery::Disable);
        assert_eq!(chat_error(StatusCode::BAD_GATEWAY, "", None).recovery(last), retry);
        let standard = DeliveryError::Status { status: StatusCode::BAD_REQUEST, retry_after: None };
        assert_eq!(standard.recovery(last), retry);
    }

    #[test]
    fn rate_limit_waits_a_minute_unless_retry_after_is_set() {
        let (body, requested) = (r#"{"errcode":45009}"#, Duration::from_secs(7));
        for (header, delay) in [(None, RATE_LIMIT_DELAY), (Some(requested), requested)] {
            let recovery = chat_error(StatusCode::OK, body, header).recovery(1);
            assert_eq!(recovery, DeliveryRecovery::Retry(delay));
        }
    }
}
