//! The background task of the integrations. Every node reports webhook lag and failures. The leader
//! also runs the deliveries, trims the event ring, and encrypts secrets again after the cluster
//! secret has changed.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use quorate_core::model::kv::KvOp;
use quorate_core::store::State;
use quorate_raft::node::alarms::Alarm;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};

use super::Integrations;
use super::delivery::{self, RAFT_TIMEOUT};
use super::webhook_api::{WebhookState, WebhookSummary};
use crate::domain::events::ring::{RING_LIMITS, trim_writes};
use crate::domain::operation::error::{OperationError, Subject};
use crate::domain::operation::propose::update_kv;
use crate::platform::clock;
use crate::telemetry::metrics::Metrics;

/// The released log target, which operators' filters name.
const LOG_TARGET: &str = "quorate::domain::integrations::supervisor";
/// Interval at which the list of webhooks and the cluster secret are checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const TRIM_INTERVAL: Duration = Duration::from_secs(10);
/// Time for which a webhook must fail before it raises an alarm.
const ALARM_DELAY: Duration = Duration::from_mins(15);

/// Runs until it is dropped.
pub(crate) async fn run(integrations: Arc<Integrations>, metrics: Arc<Metrics>) {
    let integrations = &*integrations;
    tokio::join!(
        supervise(integrations, &metrics),
        trim_ring(integrations),
        reencrypt(integrations)
    );
}

/// Runs one delivery per webhook concurrently, so that a stalled receiver delays no other.
async fn supervise(integrations: &Integrations, metrics: &Metrics) {
    let mut ticks = interval(CHECK_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut deliveries = FuturesUnordered::new();
    let mut running = BTreeSet::<String>::new();
    let mut reported = Vec::<WebhookSummary>::new();
    loop {
        tokio::select! {
            _ = ticks.tick() => {}
            Some(name) = deliveries.next() => {
                running.remove::<String>(&name);
                continue;
            }
        }
        let webhooks = integrations.webhooks();
        for deleted in reported.iter().filter(|old| webhooks.iter().all(|it| it.name != old.name)) {
            metrics.events.remove_webhook(&deleted.name);
        }
        for webhook in &webhooks {
            metrics.events.set_webhook_lag(&webhook.name, webhook.lag_seconds);
            if webhook.state.is_delivering()
                && integrations.node.is_leader()
                && running.insert(webhook.name.clone())
            {
                deliveries.push(deliver(integrations, webhook.name.clone()));
            }
        }
        integrations.node.set_webhook_alarm(alarm(&webhooks, clock::unix_ms()));
        reported = webhooks;
    }
}

/// Runs a webhook's delivery, and returns its name when it ends.
async fn deliver(integrations: &Integrations, name: String) -> String {
    delivery::run(integrations, &name).await;
    name
}

/// Returns the alarm for the webhooks that have been failing for too long. It names none of them,
/// because health probes show alarms to unauthenticated callers.
fn alarm(webhooks: &[WebhookSummary], now_ms: u64) -> Option<Alarm> {
    let is_overdue =
        |since: u64| Duration::from_millis(now_ms.saturating_sub(since)) >= ALARM_DELAY;
    // A 410 is the receiver's decision, but a disabled chat webhook hides a fault from its readers.
    let failing = webhooks.iter().filter(|it| {
        it.state == WebhookState::Failing
            || it.state == WebhookState::Disabled && !it.format.is_standard()
    });
    let count = failing.filter(|it| it.failing_since.is_some_and(is_overdue)).count();
    (count > 0).then(|| Alarm {
        condition: format!(
            "webhook delivery is failing: {count} of {} webhooks have accepted no event for 15 \
             minutes",
            webhooks.len()
        ),
        remedy:
            "run `quorate webhook ls` to see the error, then fix the receiver or skip the event"
                .to_owned(),
    })
}

/// Commits the writes that `decide` returns, if this node leads. Returns whether there were any.
async fn write_as_leader(
    integrations: &Integrations,
    decide: impl Fn(&State) -> Vec<KvOp>,
) -> Result<bool, OperationError> {
    if !integrations.node.is_leader() {
        return Ok(false);
    }
    let with_result = |state: &State| -> Result<_, OperationError> {
        let writes = decide(state);
        let has_writes = !writes.is_empty();
        Ok((writes, has_writes))
    };
    let node = &integrations.node;
    let deadline = Instant::now() + RAFT_TIMEOUT;
    let (has_writes, _) = update_kv(node, Subject::Integrations, deadline, with_result).await?;
    Ok(has_writes)
}

async fn trim_ring(integrations: &Integrations) {
    loop {
        match write_as_leader(integrations, |state| trim_writes(state, RING_LIMITS)).await {
            // More events than one batch may be over the limit.
            Ok(true) => continue,
            Ok(false) => {}
            Err(error) => tracing::warn!(target: LOG_TARGET, %error, "cannot trim the event ring"),
        }
        sleep(TRIM_INTERVAL).await;
    }
}

async fn reencrypt(integrations: &Integrations) {
    let writes = |state: &State| {
        [integrations.reencrypt_endpoints(state), integrations.reencrypt_webhooks(state)].concat()
    };
    while integrations.cipher.is_rotating() {
        sleep(CHECK_INTERVAL).await;
        match write_as_leader(integrations, writes).await {
            Ok(true) => {
                tracing::info!(
                    target: LOG_TARGET,
                    "endpoint and webhook secrets encrypted with the new cluster secret"
                )
            }
            Ok(false) => {}
            Err(error) => {
                tracing::warn!(
                    target: LOG_TARGET, %error,
                    "cannot encrypt endpoint and webhook secrets with the new cluster secret"
                );
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::integrations::chat::WebhookFormat;

    #[test]
    fn alarm_is_raised_after_15_minutes_of_failures() {
        let webhook =
            |state| WebhookSummary { state, failing_since: Some(0), ..WebhookSummary::default() };
        let webhooks = [WebhookState::Failing, WebhookState::Disabled].map(webhook);
        assert_eq!(alarm(&webhooks, 899_999), None);
        assert!(alarm(&webhooks, 900_000).unwrap().condition.contains("1 of 2 webhooks"));
        assert_eq!(alarm(&webhooks[1..], 900_000), None);
        let chat =
            WebhookSummary { format: WebhookFormat::Slack, ..webhook(WebhookState::Disabled) };
        assert!(alarm(&[chat], 900_000).is_some());
    }
}
