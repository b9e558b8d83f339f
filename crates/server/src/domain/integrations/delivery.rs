//! Delivers events to one webhook: in order and one at a time, or through a chat's backlog. The cursor
//! is saved only after the receiver's confirmation, so a new leader may repeat an event but never
//! misses one. The exception is a message that a chat service will never accept, which is discarded.

use std::time::Duration;

use aws_lc_rs::{hmac, rand};
use bytes::Bytes;
use hyper::Method;
use quorate_core::store::State;
use quorate_core::time::Revision;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, sleep_until};

use super::chat::{ChatRequest, ChatService};
use super::chat_backlog::ChatBacklog;
use super::chat_message::{TEST_EVENT, chat_text, has_chat_message};
use super::chat_response::check_chat_response;
use super::delivery_error::{DeliveryError, DeliveryRecovery};
use super::endpoint::OutboundEndpoint;
use super::error::{IntegrationError, OutboundError};
use super::outbound::OutboundRequest;
use super::pacing::retry_delay;
use super::records::{self, IntegrationRecord as _, NamedRecord, version_key};
use super::signature::{parse_secret, sign};
use super::webhook::{DeliveryFailure, DeliveryProgress, Webhook, secret_context};
use super::webhook_api::DeliveryCause;
use super::{Integrations, endpoint};
use crate::auth::credentials::tokens::random_id;
use crate::codec::date::iso8601;
use crate::codec::shell;
use crate::domain::events::event::FeedEvent;
use crate::domain::events::filter::FeedFilter;
use crate::domain::events::reader::{FeedReader, FeedStep};
use crate::domain::events::wait::wait_for_write;
use crate::domain::operation::error::{OperationError, Subject};
use crate::domain::operation::propose::update_kv;
use crate::platform::clock;

/// The released log target, which operators' filters name.
const LOG_TARGET: &str = "quorate::domain::integrations::delivery";
/// Minimum time between two writes of a webhook's progress while deliveries succeed.
const SAVE_INTERVAL: Duration = Duration::from_secs(1);
/// Interval at which a delivery that waits for a retry checks for administrative changes.
const CHANGE_CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Timeout for a write or a read barrier.
pub(super) const RAFT_TIMEOUT: Duration = Duration::from_secs(5);

/// The result of `POST /quorate/v1/webhooks/{name}/test`.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TestDelivery {
    pub is_delivered: bool,
    /// The reason the delivery failed.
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
        let status = response.status;
        let retry_after = response.retry_after();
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
        let status = response.status;
        let retry_after = response.retry_after();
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
    backlog: ChatBacklog,
    /// The filter and the endpoint's namespaces that selected the backlog.
    selection: Option<(FeedFilter, String)>,
    /// Whether the last step waited for its turn at the endpoint.
    has_turn: bool,
    delivered_ms: Option<u64>,
    failure: Option<DeliveryFailure>,
    discarded: Option<String>,
    abandoned: Option<DeliveryFailure>,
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
    let DeliveryProgress { cursor, delivered_ms, failure, discarded, abandoned } =
        hook.record.progress;
    let mut worker = DeliveryWorker {
        integrations,
        name,
        created: hook.created,
        reader: FeedReader::new(integrations.cluster(), cursor),
        backlog: ChatBacklog::default(),
        selection: None,
        has_turn: false,
        delivered_ms,
        failure,
        discarded,
        abandoned,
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
        DeliveryProgress {
            cursor: self.backlog.start().unwrap_or(self.reader.cursor()),
            delivered_ms: self.delivered_ms,
            failure: self.failure.clone(),
            discarded: self.discarded.clone(),
            abandoned: self.abandoned.clone(),
        }
    }

    /// Stops retrying, and keeps the error, because nothing shows that the receiver has recovered.
    fn abandon_failure(&mut self) {
        if let Some(failure) = self.failure.take() {
            self.abandoned = Some(failure);
        }
        self.failures = 0;
    }

    /// Delivers or waits for one event. Returns false if the webhook is no longer active.
    async fn step(&mut self) -> bool {
        let node = &self.integrations.node;
        let cluster = self.integrations.cluster();
        let state = node.store().snapshot();
        let version = state.kv_entry(&version_key()).map(|entry| entry.modify_revision);
        let hook = self.find(&state).filter(|it| it.record.state(cluster).is_delivering());
        let Some(hook) = hook else { return false };
        let stored = &hook.record.progress;
        if stored.cursor > self.progress().cursor {
            // An operator skipped events.
            self.backlog.remove(|start| start < stored.cursor);
            self.reader = FeedReader::new(cluster, stored.cursor.max(self.reader.cursor()));
            self.abandon_failure();
        }
        let step = self.read(&state, &hook.record).await;
        drop(state);
        let has_turn = std::mem::take(&mut self.has_turn);
        let mut retry = None;
        match (step, hook.record.format.chat_service().filter(|_| self.backlog.start().is_some())) {
            (_, Some(_)) if !self.backlog.has_due_message() => sleep(CHANGE_CHECK_INTERVAL).await,
            (_, Some(service)) if has_turn => retry = self.send_message(&hook, service).await,
            (_, Some(service)) => {
                // The next step reads the webhook and the feed again, which may change meanwhile.
                let pacer = &self.integrations.pacer;
                sleep_until(pacer.reserve(&hook.record.endpoint, service.interval())).await;
                self.has_turn = true;
                return true;
            }
            (FeedStep::Event(next), None) => {
                let cursor = next.cursor;
                let event = self.integrations.authors.complete(*next).await;
                let result = self.integrations.post_standard(&hook, &event).await;
                retry = self.record(&hook, &event.id, result);
                if retry.is_none() {
                    self.reader.consume(cursor);
                }
            }
            (FeedStep::Scanning, None) => tokio::task::yield_now().await,
            (FeedStep::CaughtUp(revision), None) => {
                // The failed event no longer matches, because the filter or the endpoint changed.
                self.abandon_failure();
                wait_for_write(node, revision).await;
            }
        }
        if let Some(min_delay) = retry {
            self.save().await;
            self.wait_for_retry(version, min_delay).await;
        } else if Instant::now() >= self.next_save && self.progress() != *stored {
            self.save().await;
        }
        true
    }

    /// Returns the next step of the feed, after moving a chat's events to its backlog.
    async fn read(&mut self, state: &State, hook: &Webhook) -> FeedStep {
        let namespaces = || endpoint::find(state, &hook.endpoint).unwrap_or_default().namespaces;
        let selection = hook.format.chat_service().map(|_| (hook.filter.clone(), namespaces()));
        if self.selection != selection {
            self.reader = FeedReader::new(self.integrations.cluster(), self.progress().cursor);
            self.selection = selection;
            self.backlog = ChatBacklog::default();
        }
        loop {
            match hook.peek(state, &mut self.reader) {
                step if hook.format.is_standard() || self.backlog.is_full() => return step,
                step @ FeedStep::CaughtUp(_) => return step,
                FeedStep::Scanning => tokio::task::yield_now().await,
                FeedStep::Event(next) => {
                    let start = self.reader.cursor();
                    self.reader.consume(next.cursor);
                    if has_chat_message(state, &next.event) && !self.backlog.combine(&next.event) {
                        self.backlog.push(start, &self.integrations.authors.complete(*next).await);
                    }
                    // Yielding after each event would let a busy node write faster than this reads.
                    tokio::task::consume_budget().await;
                }
            }
        }
    }

    async fn send_message(
        &mut self,
        hook: &NamedRecord<Webhook>,
        service: ChatService,
    ) -> Option<Duration> {
        let message = self.backlog.take_turn()?;
        let start = message.start;
        let id = message.first_id.clone();
        let result = self.integrations.post_chat(hook, service, &message.text()).await;
        let retry = self.record(hook, &id, result);
        self.backlog.remove(|it| it == start && retry.is_none());
        retry
    }

    /// Records the result of a request. If it must be repeated, returns the minimum delay.
    fn record(
        &mut self,
        hook: &NamedRecord<Webhook>,
        event: &str,
        result: Result<(), DeliveryError>,
    ) -> Option<Duration> {
        let webhook = self.name;
        let Err(error) = result else {
            if self.failure.take().is_some() {
                tracing::info!(target: LOG_TARGET, webhook, "webhook delivery recovered");
            }
            self.delivered_ms = Some(clock::unix_ms());
            self.discarded = None;
            self.abandoned = None;
            self.failures = 0;
            return None;
        };
        self.failures = self.failures.saturating_add(1);
        let mut message = error.to_string();
        let min_delay = match error.recovery() {
            DeliveryRecovery::Discard => {
                tracing::warn!(
                    target: LOG_TARGET, webhook, event, %error, "chat message discarded"
                );
                self.discarded = Some(format!("discarded event {event}: {error}"));
                self.abandoned = None;
                self.failure = None;
                self.failures = 0;
                return None;
            }
            DeliveryRecovery::Disable => {
                tracing::warn!(target: LOG_TARGET, webhook, event, %error, "webhook disabled");
                if !hook.record.format.is_standard() {
                    message = format!(
                        "{error}; after fixing it, run `quorate webhook resume {}`",
                        shell::quote(webhook)
                    );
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
        let node = &self.integrations.node;
        let deadline = Instant::now() + RAFT_TIMEOUT;
        if let Err(error) = update_kv(node, Subject::Integrations, deadline, decide).await {
            tracing::debug!(
                target: LOG_TARGET, webhook = self.name, %error, "cannot save the webhook's cursor"
            );
        }
        self.next_save = Instant::now() + SAVE_INTERVAL;
    }
}
