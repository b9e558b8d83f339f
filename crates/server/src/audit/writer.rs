//! The thread that writes a node's audit files.

use std::collections::HashMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use prometheus_client::metrics::counter::Counter;
use tokio::sync::{mpsc, oneshot};

use super::chain::{self, Link};
use super::{Actor, AuditEvent, Bounds, Outcome, Record, files};
use crate::clock;

/// Maximum number of distinct events per minute. Further events are aggregated.
const DIFFERENT: usize = 10_000;
/// The part of that limit available to denials, which unauthenticated clients can cause.
const DIFFERENT_REFUSED: usize = 500;
/// Bytes read from the end of a file. It exceeds the maximum line length.
const TAIL_BYTES: u64 = 64 * 1024;

/// A message to the writer thread.
#[derive(Debug)]
pub(super) enum WriterTask {
    /// An event and its Unix time in milliseconds.
    Event(u64, AuditEvent),
    /// Replies when all earlier events are durable.
    Sync(oneshot::Sender<Option<Link>>),
    Minute,
}

/// The state of the writer thread.
pub(super) struct Writer {
    log: Log,
    node: String,
    lost: Counter,
    /// This minute's events, each with its number of repeats since it was last written.
    seen: HashMap<AuditEvent, u64>,
    /// Number of denials in `seen`.
    refused: usize,
    is_failing: bool,
}

impl Writer {
    pub(super) fn new((directory, bounds): (PathBuf, Bounds), node: String, lost: Counter) -> Self {
        let log = Log { directory, bounds, at: Link::default(), file: None };
        Self { log, node, lost, seen: HashMap::new(), refused: 0, is_failing: false }
    }

    pub(super) fn run(mut self, mut inbox: mpsc::Receiver<WriterTask>) {
        while let Some(message) = inbox.blocking_recv() {
            match message {
                WriterTask::Event(time_ms, event) => self.note(time_ms, event),
                WriterTask::Sync(answer) => {
                    self.repeat();
                    // The requester may have stopped waiting.
                    drop(answer.send(self.log.sync().ok()));
                }
                WriterTask::Minute => {
                    self.repeat();
                    (self.seen, self.refused) = Default::default();
                }
            }
        }
        self.repeat();
    }

    fn note(&mut self, time_ms: u64, mut event: AuditEvent) {
        let is_refused = matches!(event.outcome, Outcome::Refused | Outcome::Observed);
        let has_room =
            self.seen.len() < DIFFERENT && (!is_refused || self.refused < DIFFERENT_REFUSED);
        if !has_room && !self.seen.contains_key(&event) {
            // Aggregate the excess, so that a flood of distinct events cannot fill the log.
            event =
                AuditEvent { actor: Actor::default(), resource: "(others)".to_owned(), ..event };
        }
        if let Some(more) = self.seen.get_mut(&event) {
            *more += 1;
            return;
        }
        self.refused += usize::from(is_refused);
        self.write(&Record { time_ms, node: self.node.clone(), event: event.clone(), count: 1 });
        self.seen.insert(event, 0);
    }

    /// Writes the pending repeat counts.
    fn repeat(&mut self) {
        let more: Vec<_> = self
            .seen
            .iter_mut()
            .filter(|(_, more)| **more > 0)
            .map(|(event, more)| (event.clone(), std::mem::take(more)))
            .collect();
        for (event, count) in more {
            let node = self.node.clone();
            self.write(&Record { time_ms: clock::unix_ms(), node, event, count });
        }
    }

    fn write(&mut self, record: &Record) {
        match self.log.append(record) {
            Ok(()) => self.is_failing = false,
            Err(error) => {
                self.lost.inc_by(record.count);
                if !std::mem::replace(&mut self.is_failing, true) {
                    let directory = self.log.directory.display();
                    tracing::error!(%error, %directory, "cannot write the audit log; dropping events");
                }
            }
        }
    }
}

/// The rotating set of audit files.
struct Log {
    directory: PathBuf,
    bounds: Bounds,
    at: Link,
    /// The current file and its length.
    file: Option<(File, u64)>,
}

impl Log {
    fn append(&mut self, record: &Record) -> io::Result<()> {
        let (mut file, length) = match self.file.take() {
            Some(open) => open,
            None => self.open()?,
        };
        let (mut line, end) = chain::append(&self.at, record);
        line.push('\n');
        let mut after = length + line.len() as u64;
        if length > 0 && after > self.bounds.bytes {
            file.sync_data()?;
            (file, after) = (self.begin(end.number)?, line.len() as u64);
        }
        // After a failure the file is reopened, which truncates a partial line.
        file.write_all(line.as_bytes())?;
        (self.at, self.file) = (end, Some((file, after)));
        Ok(())
    }

    /// Opens the newest file and truncates it after its last complete line.
    fn open(&mut self) -> io::Result<(File, u64)> {
        fs::create_dir_all(&self.directory)?;
        let files = files::list(&self.directory)?;
        let Some((_, path)) = files.last() else {
            self.at = Link::default();
            return Ok((self.begin(1)?, 0));
        };
        let mut file = OpenOptions::new().read(true).write(true).open(path)?;
        let (length, last) = tail(&mut file)?;
        file.set_len(length)?;
        file.seek(SeekFrom::Start(length))?;
        self.at = match (last, files.iter().rev().nth(1)) {
            (Some(line), _) => link_of(path, &line)?,
            // The newest file is empty, so continue from the previous one.
            (None, Some((_, before))) => {
                let (_, line) = tail(&mut File::open(before)?)?;
                link_of(before, &line.unwrap_or_default())?
            }
            (None, None) => Link::default(),
        };
        Ok((file, length))
    }

    /// Creates a file, and deletes the oldest files beyond the limit.
    fn begin(&self, number: u64) -> io::Result<File> {
        let path = files::path(&self.directory, number);
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
        let files = files::list(&self.directory)?;
        for (_, old) in files.iter().rev().skip(self.bounds.files) {
            fs::remove_file(old)?;
        }
        Ok(file)
    }

    fn sync(&self) -> io::Result<Link> {
        if let Some((file, _)) = &self.file {
            file.sync_data()?;
        }
        Ok(self.at.clone())
    }
}

/// Returns the head of the chain from a file's last line. If that line is corrupt, nothing is
/// written until an operator moves the file away.
fn link_of(path: &Path, line: &str) -> io::Result<Link> {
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
    use super::super::{AuditFilter, files};
    use super::*;

    const ALL: AuditFilter = AuditFilter { since_ms: 0, user: None, is_refused: false };

    fn log(directory: &Path, files: usize, bytes: u64) -> Log {
        let (directory, bounds) = (directory.to_owned(), Bounds { files, bytes });
        Log { directory, bounds, at: Link::default(), file: None }
    }

    fn users(directory: &Path) -> Vec<String> {
        let (found, _) = files::newest(directory, &ALL, 99).unwrap();
        found.into_iter().map(|record| record.event.actor.user).collect()
    }

    #[test]
    fn it_goes_on_behind_its_last_whole_line() {
        let home = tempfile::tempdir().unwrap();
        let at = home.path().join("audit");
        assert_eq!(files::check(&at, None).unwrap().records, 0);
        log(&at, 2, 1 << 20).append(&record(1, "a")).unwrap();
        let path = files::path(&at, 1);
        // Simulate a crash in the middle of a write.
        let mut file = OpenOptions::new().append(true).open(&path).unwrap();
        file.write_all(b"{\"chain\":\"half").unwrap();
        assert_eq!(users(&at), ["a"]);
        log(&at, 2, 1 << 20).append(&record(2, "b")).unwrap();
        assert_eq!(users(&at), ["a", "b"]);
        assert_eq!(files::check(&at, None).unwrap(), ChainCheck { records: 2, fault: None });
    }

    #[test]
    fn the_oldest_file_goes_and_the_chain_goes_on() {
        let home = tempfile::tempdir().unwrap();
        let mut first = log(home.path(), 2, 500);
        for number in 0..9 {
            first.append(&record(number, &number.to_string())).unwrap();
        }
        assert_eq!(files::list(home.path()).unwrap().len(), 2);
        let before = users(home.path());
        assert!(before.len() < 9 && before.last().unwrap() == "8", "{before:?}");
        // Simulate a stop after a file is created but before its first record.
        drop(first.begin(10).unwrap());
        log(home.path(), 3, 500).append(&record(9, "9")).unwrap();
        assert_eq!(files::check(home.path(), None).unwrap().fault, None);
        let (found, is_cut) = files::newest(home.path(), &ALL, 1).unwrap();
        assert!(is_cut && found.len() == 1 && found[0].event.actor.user == "9");
    }

    #[test]
    fn what_cannot_be_written_is_counted() {
        let home = tempfile::tempdir().unwrap();
        let (at, bounds) = (home.path().join("audit"), Bounds { files: 2, bytes: 1 << 20 });
        fs::write(&at, "in the way").unwrap();
        let lost = Counter::default();
        let mut writer = Writer::new((at.clone(), bounds), "1".to_owned(), lost.clone());
        writer.note(1, record(1, "a").event);
        assert_eq!(lost.get(), 1);
        fs::remove_file(&at).unwrap();
        writer.note(1, record(1, "b").event);
        assert_eq!((lost.get(), users(&at)), (1, vec!["b".to_owned()]));
    }

    #[test]
    fn what_the_cluster_remembers_is_missed() {
        let home = tempfile::tempdir().unwrap();
        let mut log = log(home.path(), 2, 1 << 20);
        for user in ["a", "b", "c"] {
            log.append(&record(1, user)).unwrap();
        }
        let end = log.sync().unwrap();
        assert_eq!(files::check(home.path(), Some(&end)).unwrap().fault, None);
        let path = files::path(home.path(), 1);
        let text = fs::read_to_string(&path).unwrap();
        // Remove the newest records, then the oldest, then rewrite the whole chain.
        fs::write(&path, text.lines().take(1).map(|line| format!("{line}\n")).collect::<String>())
            .unwrap();
        let fault = files::check(home.path(), Some(&end)).unwrap().fault.unwrap();
        assert!(fault.contains("records 2 to 3 are missing"), "{fault}");
        fs::write(&path, text.lines().skip(2).map(|line| format!("{line}\n")).collect::<String>())
            .unwrap();
        let fault = files::check(home.path(), Some(&end)).unwrap().fault.unwrap();
        assert!(fault.ends_with("records 1 to 2 are missing"), "{fault}");
        fs::remove_file(&path).unwrap();
        let mut anew = Log { at: Link::default(), file: None, ..log };
        ["a", "x", "c"].iter().for_each(|user| anew.append(&record(1, user)).unwrap());
        let fault = files::check(home.path(), Some(&end)).unwrap().fault.unwrap();
        assert!(fault.contains("line 3") && fault.contains("replicated checkpoint"), "{fault}");
    }

    #[test]
    fn equal_events_of_a_minute_are_one_record_and_a_count() {
        let home = tempfile::tempdir().unwrap();
        let bounds = Bounds { files: 2, bytes: 1 << 20 };
        let mut writer =
            Writer::new((home.path().to_owned(), bounds), "1".into(), Counter::default());
        (0..5).for_each(|_| writer.note(7, record(0, "a").event));
        writer.note(7, record(0, "b").event);
        writer.repeat();
        writer.repeat();
        let (found, _) = files::newest(home.path(), &ALL, 99).unwrap();
        let seen: Vec<_> = found.iter().map(|it| (&*it.event.actor.user, it.count)).collect();
        assert_eq!(seen, [("a", 1), ("b", 1), ("a", 4)]);
        for number in 0..DIFFERENT {
            writer.note(7, record(0, &number.to_string()).event);
        }
        writer.repeat();
        let (found, _) = files::newest(home.path(), &ALL, usize::MAX).unwrap();
        let others = found.iter().filter(|it| it.event.resource == "(others)");
        assert_eq!(others.map(|it| it.count).sum::<u64>(), 2);
        // Denials cannot crowd out other events.
        (writer.seen, writer.refused) = Default::default();
        let before = found.len();
        for number in 0..2 * DIFFERENT_REFUSED {
            let event = record(0, &number.to_string()).event;
            writer.note(7, AuditEvent { outcome: Outcome::Refused, ..event });
        }
        let (found, _) = files::newest(home.path(), &ALL, usize::MAX).unwrap();
        assert_eq!(found.len() - before, DIFFERENT_REFUSED + 1);
    }
}
