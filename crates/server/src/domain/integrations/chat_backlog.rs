//! The messages that wait for a chat's rate limit. Namespaces take turns, and a flood of events
//! becomes a summary, so that one namespace cannot delay the messages of another.

use std::time::Duration;

use tokio::time::Instant;

use super::chat_message::{ChatSummary, chat_text};
use crate::domain::events::cursor::FeedCursor;
use crate::domain::events::event::{FeedEvent, GAP};

/// Time for which a service event waits for those of the process's other services, which several
/// checks of the outage monitor may announce.
const GROUP_WAIT: Duration = Duration::from_secs(3);
/// The number of a namespace's messages, except that about services, from which the last one
/// becomes a summary.
const MAX_PER_NAMESPACE: usize = 10;
/// Maximum number of messages. Further events wait in the feed.
const MAX_MESSAGES: usize = 1000;

/// An undelivered message.
pub(super) struct WaitingMessage {
    /// The position before its first event.
    pub(super) start: FeedCursor,
    pub(super) first_id: String,
    first_text: String,
    namespace: String,
    summary: ChatSummary,
    is_gap: bool,
    due: Instant,
}

impl WaitingMessage {
    pub(super) fn text(&self) -> String {
        if self.summary.events > 1 {
            self.summary.text(&self.namespace)
        } else {
            self.first_text.clone()
        }
    }
}

/// The events that a chat webhook has read from the feed, but not delivered.
#[derive(Default)]
pub(super) struct ChatBacklog {
    messages: Vec<WaitingMessage>,
    /// The namespace that had the last turn.
    served: Option<String>,
}

fn namespace(event: &FeedEvent) -> &str {
    let key = event.configs.first().or(event.changes.first().map(|it| &it.key));
    event.namespace.as_deref().or(key.map(|it| &*it.namespace)).unwrap_or_default()
}

impl ChatBacklog {
    pub(super) const fn is_full(&self) -> bool {
        self.messages.len() >= MAX_MESSAGES
    }

    /// Returns the position before the oldest undelivered event.
    pub(super) fn start(&self) -> Option<FeedCursor> {
        self.messages.iter().map(|it| it.start).min()
    }

    /// Adds an event to a waiting message. Returns false if it needs a message of its own.
    pub(super) fn combine(&mut self, event: &FeedEvent) -> bool {
        if event.kind == GAP {
            return self.messages.iter().any(|it| it.is_gap);
        }
        let namespace = namespace(event);
        let is_service = event.service.is_some();
        let mut similar = self
            .messages
            .iter_mut()
            .filter(|it| it.namespace == namespace && it.summary.is_about_services() == is_service);
        let position = if is_service { 0 } else { MAX_PER_NAMESPACE - 1 };
        similar.nth(position).map(|it| it.summary.add(event)).is_some()
    }

    /// Adds a message for the event that follows `start`.
    pub(super) fn push(&mut self, start: FeedCursor, event: &FeedEvent) {
        let mut summary = ChatSummary::default();
        summary.add(event);
        let wait = if event.service.is_some() { GROUP_WAIT } else { Duration::ZERO };
        self.messages.push(WaitingMessage {
            start,
            first_id: event.id.clone(),
            first_text: chat_text(event),
            namespace: namespace(event).to_owned(),
            summary,
            is_gap: event.kind == GAP,
            due: Instant::now() + wait,
        });
    }

    pub(super) fn has_due_message(&self) -> bool {
        self.messages.iter().any(|it| it.due <= Instant::now())
    }

    /// Returns the message to send now, and ends its namespace's turn.
    pub(super) fn take_turn(&mut self) -> Option<&WaitingMessage> {
        self.messages.sort_by_key(|it| Some(&it.namespace) == self.served.as_ref());
        let message = self.messages.iter().find(|it| it.due <= Instant::now())?;
        self.served = Some(message.namespace.clone());
        Some(message)
    }

    /// Removes the messages whose start satisfies a condition.
    pub(super) fn remove(&mut self, condition: impl Fn(FeedCursor) -> bool) {
        self.messages.retain(|it| !condition(it.start));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::events::event::{EventService, SERVICE_DOWN, SERVICE_RECOVERED};

    fn add(backlog: &mut ChatBacklog, revision: u64, event: &FeedEvent) {
        if !backlog.combine(event) {
            backlog.push(FeedCursor { revision, is_after_gap: false }, event);
        }
    }

    fn send(backlog: &mut ChatBacklog) -> Option<String> {
        let (start, text) = backlog.take_turn().map(|it| (it.start, it.text()))?;
        backlog.remove(|it| it == start);
        Some(text)
    }

    fn event(namespace: &str, kind: &str) -> FeedEvent {
        FeedEvent { namespace: Some(namespace.into()), kind: kind.into(), ..FeedEvent::default() }
    }

    #[test]
    fn flood_is_summarized_and_other_namespace_is_next() {
        let mut backlog = ChatBacklog::default();
        let request =
            |namespace, id| FeedEvent { rollout: Some(id), ..event(namespace, "rollout.pending") };
        (0..5000).for_each(|id| add(&mut backlog, id, &request("shop", id)));
        assert!(send(&mut backlog).unwrap().contains("rollout approve 0"));
        add(&mut backlog, 5000, &request("pay", 5000));
        assert!(send(&mut backlog).unwrap().contains("rollout approve 5000"));
        assert_eq!(backlog.start().unwrap().revision, 1);
        let rest: Vec<_> = std::iter::from_fn(|| send(&mut backlog)).collect();
        assert_eq!(rest.len(), 9);
        assert!(rest[8].contains("4991 events\nNamespace: shop\nrollout 9 needs approval\n"));
    }

    #[tokio::test(start_paused = true)]
    async fn service_summary_has_latest_state_and_fits_wecom_limit() {
        let mut backlog = ChatBacklog::default();
        let long = "@".repeat(500);
        let changes = (0..60).map(|number| (number, SERVICE_DOWN));
        for (number, kind) in
            changes.chain([(59, SERVICE_RECOVERED), (58, SERVICE_RECOVERED), (58, SERVICE_DOWN)])
        {
            let name = format!("{number}{long}");
            let subscribers = 1_000_000 + number;
            let service = Some(EventService { name, subscribers, ..EventService::default() });
            add(&mut backlog, 0, &FeedEvent { service, ..event(&long, kind) });
        }
        assert_eq!(send(&mut backlog), None);
        tokio::time::advance(GROUP_WAIT).await;
        let text = send(&mut backlog).unwrap();
        assert!(text.lines().nth(2).unwrap().starts_with("Down: //58"), "{text}");
        assert!(text.contains("Recovered: //59") && !text.contains("Down: //59"), "{text}");
        assert!(text.len() <= 2048 && !text.contains('@'), "{text}");
    }
}
