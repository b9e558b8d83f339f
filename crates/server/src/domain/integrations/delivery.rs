//! Delivers events to one webhook, in order and one at a time. The cursor is saved only after a 2xx
//! response, so a new leader may repeat an event but never misses one.

use std::time::Duration;

use aws_lc_rs::{hmac, rand};
use bytes::Bytes;
use hyper::{Method, StatusCode};
use quorate_core::store::State;
use quorate_core::time::Revision;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::error::{IntegrationError, OutboundError};
use super::outbound::OutboundRequest;
use super::records::{self, IntegrationRecord as _, NamedRecord, version_key};
use super::signature::{parse_secret, sign};
use super::webhook::{DeliveryFailure, DeliveryProgress, Webhook, secret_context};
use super::{Integrations, endpoint};
use crate::auth::tokens::random_id;
use crate::codec::date::iso8601;
use crate::domain::error::{OperationError, Subject};
use crate::domain::events::event::FeedEvent;
use crate::domain::events::reader::{FeedReader, FeedStep, NextEvent};
use crate::domain::events::wait::wait_for_write;
use crate::domain::propose::update_kv;
use crate::platform::clock;

const MIN_RETRY_DELAY: Duration = Duration::from_secs(1);
const MAX_RETRY_DELAY: Duration = Duration::from_mins(5);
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
    #[error("the receiver responded with status {}", .0.as_u16())]
    Status(StatusCode),
}

/// The result of `POST /quorate/v1/webhooks/{name}/test`.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct TestDelivery {
    pub(crate) is_delivered: bool,
    pub(crate) error: Option<String>,
}

/// Returns the delay after this many consecutive failures. The upper bound doubles with each
/// failure, and `jitter` selects a delay between half of it and all of it.
fn retry_delay(failures: u32, jitter: u8) -> Duration {
    let factor = 2_u32.saturating_pow(failures.saturating_sub(1));
    let half = MIN_RETRY_DELAY.saturating_mul(factor).min(MAX_RETRY_DELAY) / 2;
    (half + half * u32::from(jitter) / u32::from(u8::MAX)).max(MIN_RETRY_DELAY)
}

impl Integrations {
    /// Returns the keys to sign with: the current one, and the previous one during a rotation.
    fn signing_keys(&self, hook: &NamedRecord<Webhook>) -> Result<Vec<hmac::Key>, OutboundError> {
        let context = secret_context(&hook.name);
        let key = |ciphertext: &str| parse_secret(&self.cipher.decrypt(&context, ciphertext)?).ok();
        let current = key(&hook.record.secret).ok_or_else(|| OutboundError::Decrypt {
            kind: Webhook::KIND,
            name: hook.name.clone(),
        })?;
        let previous = hook.record.previous_secret.as_ref();
        let previous = previous.filter(|it| clock::unix_ms() < it.until_ms);
        Ok(std::iter::once(current).chain(previous.and_then(|it| key(&it.secret))).collect())
    }

    async fn post_event(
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
        // Only the status matters. Reading the body lets the next request reuse the connection.
        drop(response.body().await);
        if status.is_success() { Ok(()) } else { Err(DeliveryError::Status(status)) }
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
            kind: "webhook.test".to_owned(),
            revision: self.node.store().revision().0,
            time: iso8601(clock::unix_ms()),
            actor: actor.map(str::to_owned),
            ..FeedEvent::default()
        };
        let error = self.post_event(&hook, &event).await.err().map(|error| error.to_string());
        Ok(TestDelivery { is_delivered: error.is_none(), error })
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
    let DeliveryProgress { cursor, delivered_ms, failure } = hook.record.progress;
    let mut worker = DeliveryWorker {
        integrations,
        name,
        created: hook.created,
        reader: FeedReader::new(integrations.cluster(), cursor),
        delivered_ms,
        failure,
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
        DeliveryProgress { cursor, delivered_ms: self.delivered_ms, failure }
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
        drop(state);
        match step {
            FeedStep::Event(next) => {
                if !self.deliver(&hook, *next).await {
                    self.save().await;
                    self.wait_for_retry(version).await;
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

    /// Sends an event, and returns whether the receiver accepted it.
    async fn deliver(&mut self, hook: &NamedRecord<Webhook>, next: NextEvent) -> bool {
        let (webhook, cursor) = (self.name, next.cursor);
        let event = self.integrations.authors.complete(next).await;
        let Err(error) = self.integrations.post_event(hook, &event).await else {
            if self.failure.take().is_some() {
                tracing::info!(webhook, "webhook delivery recovered");
            }
            self.reader.consume(cursor);
            (self.delivered_ms, self.failures) = (Some(clock::unix_ms()), 0);
            return true;
        };
        self.is_disabled = matches!(error, DeliveryError::Status(StatusCode::GONE));
        if self.is_disabled {
            tracing::warn!(webhook, "webhook disabled because its receiver responded with 410");
        } else if self.failure.is_none() {
            tracing::warn!(webhook, event = %event.id, %error, "webhook delivery failed; retrying");
        }
        let since_ms = self.failure.as_ref().map_or_else(clock::unix_ms, |it| it.since_ms);
        self.failure = Some(DeliveryFailure { since_ms, error: error.to_string() });
        self.failures = self.failures.saturating_add(1);
        false
    }

    /// Waits for the retry delay, or until an endpoint or webhook changes after `version`.
    async fn wait_for_retry(&self, version: Option<Revision>) {
        let mut jitter = [0];
        // Without randomness the delay is merely the shortest one.
        rand::fill(&mut jitter).unwrap_or_default();
        let until = Instant::now() + retry_delay(self.failures, u8::from_be_bytes(jitter));
        let node = &self.integrations.node;
        while Instant::now() < until
            && !self.is_disabled
            && node.is_leader()
            && node.store().kv_revision(&version_key()) == version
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
            tracing::debug!(webhook = self.name, %error, "cannot save the webhook's cursor");
        }
        self.next_save = Instant::now() + SAVE_INTERVAL;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_delay_grows_from_one_second_to_five_minutes() {
        let range = |failures| [0, u8::MAX].map(|jitter| retry_delay(failures, jitter).as_secs());
        let expected = [[1, 1], [1, 2], [4, 8], [150, 300], [150, 300]];
        assert_eq!([1, 2, 4, 10, u32::MAX].map(range), expected);
    }
}
