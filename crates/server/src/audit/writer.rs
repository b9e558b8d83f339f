//! The thread that writes a node's audit files.

use std::collections::HashMap;

use prometheus_client::metrics::counter::Counter;
use tokio::sync::{mpsc, oneshot};

use super::chain::ChainHead;
use super::files::RotatingLog;
use super::{AuditEvent, AuditRecord, Outcome};

/// Maximum number of distinct events that are recorded per minute. Further events are counted
/// together, without their actor and resource.
const MAX_DISTINCT_EVENTS: usize = 10_000;
/// Maximum number of distinct denials that are recorded per minute. It is lower than
/// [`MAX_DISTINCT_EVENTS`], so that unauthenticated clients cannot crowd out other events.
const MAX_DISTINCT_DENIALS: usize = 500;

/// A message to the writer thread.
#[derive(Debug)]
pub(super) enum WriterTask {
    /// An event and its Unix time in milliseconds.
    Event(u64, AuditEvent),
    /// Replies when all earlier events are durable.
    Sync(oneshot::Sender<Option<ChainHead>>),
    EndWindow,
}

/// The occurrences of an event since it was last written.
#[derive(Default)]
struct EventRepeats {
    count: u64,
    /// Unix time of the last one, in milliseconds.
    last_ms: u64,
}

/// The state of the writer thread.
pub(super) struct AuditWriter {
    log: RotatingLog,
    node: String,
    dropped: Counter,
    /// This minute's events.
    seen: HashMap<AuditEvent, EventRepeats>,
    /// Number of denials in `seen`.
    denials: usize,
    is_failing: bool,
}

impl AuditWriter {
    pub(super) fn new(log: RotatingLog, node: String, dropped: Counter) -> Self {
        Self { log, node, dropped, seen: HashMap::new(), denials: 0, is_failing: false }
    }

    pub(super) fn run(mut self, mut inbox: mpsc::Receiver<WriterTask>) {
        while let Some(message) = inbox.blocking_recv() {
            match message {
                WriterTask::Event(time_ms, event) => self.record_event(time_ms, event),
                WriterTask::Sync(response) => {
                    self.write_repeats();
                    // The requester may have stopped waiting.
                    drop(response.send(self.log.sync().ok()));
                }
                WriterTask::EndWindow => {
                    self.write_repeats();
                    (self.seen, self.denials) = Default::default();
                }
            }
        }
        self.write_repeats();
    }

    fn record_event(&mut self, time_ms: u64, mut event: AuditEvent) {
        let is_denied = matches!(event.outcome, Outcome::Refused | Outcome::Observed);
        let has_room = self.seen.len() < MAX_DISTINCT_EVENTS
            && (!is_denied || self.denials < MAX_DISTINCT_DENIALS);
        if !has_room && !self.seen.contains_key(&event) {
            // Aggregate the excess, so that a flood of distinct events cannot fill the log.
            let AuditEvent { action, outcome, .. } = event;
            let resource = "(others)".to_owned();
            event = AuditEvent { action, resource, outcome, ..AuditEvent::default() };
        }
        if let Some(more) = self.seen.get_mut(&event) {
            more.count += 1;
            more.last_ms = more.last_ms.max(time_ms);
            return;
        }
        self.denials += usize::from(is_denied);
        self.write(&AuditRecord {
            time_ms,
            node: self.node.clone(),
            event: event.clone(),
            count: 1,
            gray_name: None,
        });
        self.seen.insert(event, EventRepeats::default());
    }

    /// Writes one record, with a count, for each event that has recurred since it was last written.
    fn write_repeats(&mut self) {
        let mut more: Vec<_> = self
            .seen
            .iter_mut()
            .filter(|(_, more)| more.count > 0)
            .map(|(event, more)| (event.clone(), std::mem::take(more)))
            .collect();
        more.sort_by_key(|(_, repeats)| repeats.last_ms);
        for (event, EventRepeats { count, last_ms }) in more {
            let node = self.node.clone();
            self.write(&AuditRecord { time_ms: last_ms, node, event, count, gray_name: None });
        }
    }

    fn write(&mut self, record: &AuditRecord) {
        match self.log.append(record) {
            Ok(()) => self.is_failing = false,
            Err(error) => {
                self.dropped.inc_by(record.count);
                if !std::mem::replace(&mut self.is_failing, true) {
                    let directory = self.log.directory.display();
                    tracing::error!(%error, %directory, "cannot write the audit log; dropping events");
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::super::chain::tests::record;
    use super::super::files::tests::users;
    use super::super::{AuditFilter, AuditRetention, reader};
    use super::*;

    #[test]
    fn failed_writes_are_counted() {
        let temp_dir = tempfile::tempdir().unwrap();
        let at = temp_dir.path().join("audit");
        let retention = AuditRetention { files: 2, bytes: 1 << 20 };
        fs::write(&at, "in the way").unwrap();
        let dropped = Counter::default();
        let mut writer = AuditWriter::new(
            RotatingLog::new(at.clone(), retention, ChainHead::default()),
            "1".to_owned(),
            dropped.clone(),
        );
        writer.record_event(1, record(1, "a").event);
        assert_eq!(dropped.get(), 1);
        fs::remove_file(&at).unwrap();
        writer.record_event(1, record(1, "b").event);
        assert_eq!((dropped.get(), users(&at)), (1, vec!["b".to_owned()]));
    }

    #[test]
    fn repeats_have_time_of_last_occurrence_and_hide_no_newer_record() {
        let temp_dir = tempfile::tempdir().unwrap();
        // Each record gets its own file.
        let retention = AuditRetention { files: 9, bytes: 1 };
        let log = RotatingLog::new(temp_dir.path().to_owned(), retention, ChainHead::default());
        let mut writer = AuditWriter::new(log, "1".into(), Counter::default());
        for (time_ms, user) in [(10, "a"), (20, "a"), (30, "a"), (40, "b")] {
            writer.record_event(time_ms, record(0, user).event);
        }
        writer.write_repeats();
        let newest = |since_ms, max| {
            let filter = AuditFilter { since_ms, ..AuditFilter::default() };
            let (found, _) = reader::newest(temp_dir.path(), &filter, max).unwrap();
            found.iter().map(|it| (it.time_ms, it.count)).collect::<Vec<_>>()
        };
        assert_eq!(newest(0, 9), [(10, 1), (30, 2), (40, 1)]);
        assert_eq!(newest(0, 1), [(40, 1)]);
        assert_eq!(newest(35, 9), [(40, 1)]);
    }

    #[test]
    fn identical_events_are_aggregated_per_minute() {
        let temp_dir = tempfile::tempdir().unwrap();
        let retention = AuditRetention { files: 2, bytes: 1 << 20 };
        let mut writer = AuditWriter::new(
            RotatingLog::new(temp_dir.path().to_owned(), retention, ChainHead::default()),
            "1".into(),
            Counter::default(),
        );
        (0..5).for_each(|_| writer.record_event(7, record(0, "a").event));
        writer.record_event(7, record(0, "b").event);
        writer.write_repeats();
        writer.write_repeats();
        let (found, _) = reader::newest(temp_dir.path(), &AuditFilter::default(), 99).unwrap();
        let seen: Vec<_> = found.iter().map(|it| (&*it.event.actor.user, it.count)).collect();
        assert_eq!(seen, [("a", 1), ("b", 1), ("a", 4)]);
        for number in 0..MAX_DISTINCT_EVENTS {
            writer.record_event(7, record(0, &number.to_string()).event);
        }
        writer.write_repeats();
        let (found, _) =
            reader::newest(temp_dir.path(), &AuditFilter::default(), usize::MAX).unwrap();
        let others = found.iter().filter(|it| it.event.resource == "(others)");
        assert_eq!(others.map(|it| it.count).sum::<u64>(), 2);
        // Denials cannot crowd out other events.
        (writer.seen, writer.denials) = Default::default();
        let before = found.len();
        for number in 0..2 * MAX_DISTINCT_DENIALS {
            let event = record(0, &number.to_string()).event;
            writer.record_event(7, AuditEvent { outcome: Outcome::Refused, ..event });
        }
        let (found, _) =
            reader::newest(temp_dir.path(), &AuditFilter::default(), usize::MAX).unwrap();
        assert_eq!(found.len() - before, MAX_DISTINCT_DENIALS + 1);
    }
}
