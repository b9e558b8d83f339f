//! The thread that writes a node's audit files.

use std::collections::HashMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use prometheus_client::metrics::counter::Counter;
use tokio::sync::{mpsc, oneshot};

use super::chain::{self, ChainHead};
use super::{Actor, AuditEvent, AuditRecord, AuditRetention, Outcome, reader};
use crate::platform::clock;

/// Maximum number of distinct events that are recorded per minute. Further events are counted
/// together, without their actor and resource.
const MAX_DISTINCT_EVENTS: usize = 10_000;
/// Maximum number of distinct denials that are recorded per minute. It is lower than
/// [`MAX_DISTINCT_EVENTS`], so that unauthenticated clients cannot crowd out other events.
const MAX_DISTINCT_DENIALS: usize = 500;
/// Number of bytes read from the end of an audit file to find its last line. Every line is shorter.
const TAIL_BYTES: u64 = 64 * 1024;

/// A message to the writer thread.
#[derive(Debug)]
pub(super) enum WriterTask {
    /// An event and its Unix time in milliseconds.
    Event(u64, AuditEvent),
    /// Replies when all earlier events are durable.
    Sync(oneshot::Sender<Option<ChainHead>>),
    EndWindow,
}

/// The state of the writer thread.
pub(super) struct AuditWriter {
    log: RotatingLog,
    node: String,
    dropped: Counter,
    /// This minute's events, each with its number of repeats since it was last written.
    seen: HashMap<AuditEvent, u64>,
    /// Number of denials in `seen`.
    denials: usize,
    is_failing: bool,
}

impl AuditWriter {
    pub(super) fn new(
        directory: PathBuf,
        retention: AuditRetention,
        node: String,
        dropped: Counter,
    ) -> Self {
        let log = RotatingLog { directory, retention, head: ChainHead::default(), file: None };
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
            event =
                AuditEvent { actor: Actor::default(), resource: "(others)".to_owned(), ..event };
        }
        if let Some(more) = self.seen.get_mut(&event) {
            *more += 1;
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
        self.seen.insert(event, 0);
    }

    /// Writes one record, with a count, for each event that has recurred since it was last written.
    fn write_repeats(&mut self) {
        let more: Vec<_> = self
            .seen
            .iter_mut()
            .filter(|(_, more)| **more > 0)
            .map(|(event, more)| (event.clone(), std::mem::take(more)))
            .collect();
        for (event, count) in more {
            let node = self.node.clone();
            self.write(&AuditRecord {
                time_ms: clock::unix_ms(),
                node,
                event,
                count,
                gray_name: None,
            });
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

/// The rotating set of audit files.
struct RotatingLog {
    directory: PathBuf,
    retention: AuditRetention,
    head: ChainHead,
    /// The current file and its length.
    file: Option<(File, u64)>,
}

impl RotatingLog {
    fn append(&mut self, record: &AuditRecord) -> io::Result<()> {
        let (mut file, length) = match self.file.take() {
            Some(open) => open,
            None => self.open()?,
        };
        let (mut line, end) = chain::append(&self.head, record);
        line.push('\n');
        let mut after = length + line.len() as u64;
        if length > 0 && after > self.retention.bytes {
            file.sync_data()?;
            (file, after) = (self.create_file(end.number)?, line.len() as u64);
        }
        // If this write fails, the next append reopens the file and truncates the partial line.
        file.write_all(line.as_bytes())?;
        (self.head, self.file) = (end, Some((file, after)));
        Ok(())
    }

    /// Opens the newest file and truncates it after its last complete line.
    fn open(&mut self) -> io::Result<(File, u64)> {
        fs::create_dir_all(&self.directory)?;
        let files = reader::list(&self.directory)?;
        let Some((_, path)) = files.last() else {
            self.head = ChainHead::default();
            return Ok((self.create_file(1)?, 0));
        };
        let mut file = OpenOptions::new().read(true).write(true).open(path)?;
        let (length, last) = tail(&mut file)?;
        file.set_len(length)?;
        file.seek(SeekFrom::Start(length))?;
        self.head = match (last, files.iter().rev().nth(1)) {
            (Some(line), _) => parse_head(path, &line)?,
            // The newest file is empty, so continue the hash chain from the previous file.
            (None, Some((_, before))) => {
                let (_, line) = tail(&mut File::open(before)?)?;
                parse_head(before, &line.unwrap_or_default())?
            }
            (None, None) => ChainHead::default(),
        };
        Ok((file, length))
    }

    /// Creates the audit file that starts with record `number`, and deletes the oldest files beyond
    /// the retention limit.
    fn create_file(&self, number: u64) -> io::Result<File> {
        let path = reader::path(&self.directory, number);
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
        let files = reader::list(&self.directory)?;
        for (_, old) in files.iter().rev().skip(self.retention.files) {
            fs::remove_file(old)?;
        }
        Ok(file)
    }

    fn sync(&self) -> io::Result<ChainHead> {
        if let Some((file, _)) = &self.file {
            file.sync_data()?;
        }
        Ok(self.head.clone())
    }
}

/// Returns the head of the chain from a file's last line. If that line is corrupt, nothing is
/// written until an operator moves the file away.
fn parse_head(path: &Path, line: &str) -> io::Result<ChainHead> {
    match serde_json::from_str(line) {
        Ok(link) => Ok(link),
        Err(_) => {
            let text = format!(
                "the last line of {} is corrupt; move the file out of the audit directory",
                path.display()
            );
            Err(io::Error::new(io::ErrorKind::InvalidData, text))
        }
    }
}

/// Returns the length of a file's complete lines, and the last of those lines.
fn tail(file: &mut File) -> io::Result<(u64, Option<String>)> {
    let length = file.metadata()?.len();
    let start = length.saturating_sub(TAIL_BYTES);
    file.seek(SeekFrom::Start(start))?;
    let mut text = Vec::new();
    file.read_to_end(&mut text)?;
    let Some(end) = text.iter().rposition(|byte| *byte == b'\n') else { return Ok((start, None)) };
    let whole = text.get(..end).unwrap_or_default();
    let line = whole.rsplit(|byte| *byte == b'\n').next().unwrap_or_default();
    Ok((start + end as u64 + 1, Some(String::from_utf8_lossy(line).into_owned())))
}

#[cfg(test)]
mod tests {
    use super::super::chain::ChainCheck;
    use super::super::chain::tests::record;
    use super::super::{AuditFilter, reader};
    use super::*;

    fn log(directory: &Path, files: usize, bytes: u64) -> RotatingLog {
        let (directory, retention) = (directory.to_owned(), AuditRetention { files, bytes });
        RotatingLog { directory, retention, head: ChainHead::default(), file: None }
    }

    fn users(directory: &Path) -> Vec<String> {
        let (found, _) = reader::newest(directory, &AuditFilter::default(), 99).unwrap();
        found.into_iter().map(|record| record.event.actor.user).collect()
    }

    #[test]
    fn log_resumes_after_last_complete_line() {
        let temp_dir = tempfile::tempdir().unwrap();
        let at = temp_dir.path().join("audit");
        assert_eq!(reader::check(&at, None).unwrap().records, 0);
        log(&at, 2, 1 << 20).append(&record(1, "a")).unwrap();
        let path = reader::path(&at, 1);
        // Simulate a crash in the middle of a write.
        let mut file = OpenOptions::new().append(true).open(&path).unwrap();
        file.write_all(b"{\"chain\":\"half").unwrap();
        assert_eq!(users(&at), ["a"]);
        log(&at, 2, 1 << 20).append(&record(2, "b")).unwrap();
        assert_eq!(users(&at), ["a", "b"]);
        assert_eq!(reader::check(&at, None).unwrap(), ChainCheck { records: 2, fault: None });
    }

    #[test]
    fn rotation_deletes_oldest_file_and_continues_chain() {
        let temp_dir = tempfile::tempdir().unwrap();
        let mut first = log(temp_dir.path(), 2, 500);
        for number in 0..9 {
            first.append(&record(number, &number.to_string())).unwrap();
        }
        assert_eq!(reader::list(temp_dir.path()).unwrap().len(), 2);
        let before = users(temp_dir.path());
        assert!(before.len() < 9 && before.last().unwrap() == "8", "{before:?}");
        // Simulate a stop after a file is created but before its first record.
        drop(first.create_file(10).unwrap());
        log(temp_dir.path(), 3, 500).append(&record(9, "9")).unwrap();
        assert_eq!(reader::check(temp_dir.path(), None).unwrap().fault, None);
        let (found, is_truncated) =
            reader::newest(temp_dir.path(), &AuditFilter::default(), 1).unwrap();
        assert!(is_truncated && found.len() == 1 && found[0].event.actor.user == "9");
    }

    #[test]
    fn failed_writes_are_counted() {
        let temp_dir = tempfile::tempdir().unwrap();
        let (at, retention) =
            (temp_dir.path().join("audit"), AuditRetention { files: 2, bytes: 1 << 20 });
        fs::write(&at, "in the way").unwrap();
        let dropped = Counter::default();
        let mut writer = AuditWriter::new(at.clone(), retention, "1".to_owned(), dropped.clone());
        writer.record_event(1, record(1, "a").event);
        assert_eq!(dropped.get(), 1);
        fs::remove_file(&at).unwrap();
        writer.record_event(1, record(1, "b").event);
        assert_eq!((dropped.get(), users(&at)), (1, vec!["b".to_owned()]));
    }

    #[test]
    fn check_detects_truncation_against_replicated_checkpoint() {
        let temp_dir = tempfile::tempdir().unwrap();
        let mut log = log(temp_dir.path(), 2, 1 << 20);
        for user in ["a", "b", "c"] {
            log.append(&record(1, user)).unwrap();
        }
        let end = log.sync().unwrap();
        assert_eq!(reader::check(temp_dir.path(), Some(&end)).unwrap().fault, None);
        let path = reader::path(temp_dir.path(), 1);
        let text = fs::read_to_string(&path).unwrap();
        // Remove the newest records, then the oldest, then rewrite the whole chain.
        fs::write(&path, text.lines().take(1).map(|line| format!("{line}\n")).collect::<String>())
            .unwrap();
        let error = reader::check(temp_dir.path(), Some(&end)).unwrap().fault.unwrap();
        assert!(error.contains("records 2 to 3 are missing"), "{error}");
        fs::write(&path, text.lines().skip(2).map(|line| format!("{line}\n")).collect::<String>())
            .unwrap();
        let error = reader::check(temp_dir.path(), Some(&end)).unwrap().fault.unwrap();
        assert!(error.ends_with("records 1 to 2 are missing"), "{error}");
        fs::remove_file(&path).unwrap();
        let mut rewritten_log = RotatingLog { head: ChainHead::default(), file: None, ..log };
        ["a", "x", "c"].iter().for_each(|user| rewritten_log.append(&record(1, user)).unwrap());
        let error = reader::check(temp_dir.path(), Some(&end)).unwrap().fault.unwrap();
        assert!(error.contains("line 3") && error.contains("replicated checkpoint"), "{error}");
    }

    #[test]
    fn identical_events_are_aggregated_per_minute() {
        let temp_dir = tempfile::tempdir().unwrap();
        let retention = AuditRetention { files: 2, bytes: 1 << 20 };
        let mut writer =
            AuditWriter::new(temp_dir.path().to_owned(), retention, "1".into(), Counter::default());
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
