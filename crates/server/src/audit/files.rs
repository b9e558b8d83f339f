//! Appends records to a node's rotating audit files.
//!
//! Cleanup jobs delete and truncate files. The chain then continues in a new file, whose name tells
//! [`reader::check`] which records are missing.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use quorate_core::file_io::{create_subdir, is_at_path};
use serde::Serialize;

use super::chain::{self, ChainHead};
use super::{AuditRetention, reader};

/// Number of bytes read from the end of an audit file to find its last line. Every line is shorter.
const TAIL_BYTES: u64 = 256 * 1024;

/// The rotating set of audit files.
pub(super) struct RotatingLog {
    pub(super) directory: PathBuf,
    retention: AuditRetention,
    head: ChainHead,
    /// The last head that an earlier process replicated.
    checkpoint: ChainHead,
    current: Option<OpenFile>,
}

/// The file that receives the next record.
struct OpenFile {
    path: PathBuf,
    file: File,
    length: u64,
}

impl OpenFile {
    /// Returns whether no other process has deleted, replaced or truncated the file.
    fn is_intact(&self) -> bool {
        is_at_path(&self.file, &self.path) == Some(true)
            && self.file.metadata().is_ok_and(|open| open.len() == self.length)
    }
}

impl RotatingLog {
    pub(super) fn new(
        directory: PathBuf,
        retention: AuditRetention,
        checkpoint: ChainHead,
    ) -> Self {
        Self { directory, retention, checkpoint, head: ChainHead::default(), current: None }
    }

    pub(super) fn append(&mut self, record: &impl Serialize) -> io::Result<()> {
        let mut current = self.take_current()?;
        let (mut line, end) = chain::append(&self.head, record);
        line.push('\n');
        if current.length > 0 && current.length + line.len() as u64 > self.retention.bytes {
            current.file.sync_data()?;
            current = self.create_file(end.number)?;
            for (_, old) in reader::list(&self.directory)?.iter().rev().skip(self.retention.files) {
                fs::remove_file(old)?;
            }
        }
        // If this write fails, the next append reopens the file and truncates the partial line.
        current.file.write_all(line.as_bytes())?;
        current.length += line.len() as u64;
        self.head = end;
        self.current = Some(current);
        Ok(())
    }

    /// Makes the records durable, and returns the head of the chain.
    pub(super) fn sync(&mut self) -> io::Result<ChainHead> {
        let current = self.take_current()?;
        self.current.insert(current).file.sync_data()?;
        Ok(self.head.clone())
    }

    fn take_current(&mut self) -> io::Result<OpenFile> {
        self.current.take().filter(OpenFile::is_intact).map_or_else(|| self.open(), Ok)
    }

    /// Opens the newest file after its last complete line, or a new file if the chain does not end there.
    fn open(&mut self) -> io::Result<OpenFile> {
        create_subdir(&self.directory)?;
        let mut files = reader::list(&self.directory)?;
        // Trust the files only until this process knows the head, because they can be rewritten.
        if self.head.number == 0 {
            let stored = stored_head(&files)?;
            let is_truncated = stored.number < self.checkpoint.number;
            self.head = if is_truncated { self.checkpoint.clone() } else { stored };
        }
        let next = self.head.number + 1;
        let is_empty = files.is_empty();
        if let Some((begins, path)) = files.pop() {
            let mut file = OpenOptions::new().read(true).write(true).open(&path)?;
            let (length, last) = tail(&mut file)?;
            let is_head = |line: String| parse_head(&path, &line).is_ok_and(|it| it == self.head);
            if last.map_or(begins == next, is_head) {
                file.set_len(length)?;
                file.seek(SeekFrom::Start(length))?;
                return Ok(OpenFile { path, file, length });
            }
        }
        if next > 1 {
            if is_empty {
                // Without an earlier file, the gap would look like the effect of the retention limit.
                self.create_file(1)?;
            }
            tracing::warn!(
                directory = %self.directory.display(), next_record = next,
                "another process deleted or changed the audit file; continuing in a new file"
            );
        }
        self.create_file(next)
    }

    /// Creates the audit file that starts with record `number`.
    fn create_file(&self, number: u64) -> io::Result<OpenFile> {
        let path = reader::path(&self.directory, number);
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path)?;
        Ok(OpenFile { path, file, length: 0 })
    }
}

/// Returns the head of the chain in `files`.
fn stored_head(files: &[(u64, PathBuf)]) -> io::Result<ChainHead> {
    let Some(((begins, path), earlier)) = files.split_last() else {
        return Ok(ChainHead::default());
    };
    match tail(&mut File::open(path)?)? {
        (_, Some(line)) => parse_head(path, &line),
        (_, None) => Ok(ChainHead { number: begins.saturating_sub(1), ..stored_head(earlier)? }),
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
pub(super) mod tests {
    use super::super::AuditFilter;
    use super::super::chain::ChainCheck;
    use super::super::chain::tests::record;
    use super::*;

    fn log(directory: &Path, files: usize, bytes: u64) -> RotatingLog {
        RotatingLog::new(
            directory.to_owned(),
            AuditRetention { files, bytes },
            ChainHead::default(),
        )
    }

    pub(in crate::audit) fn users(directory: &Path) -> Vec<String> {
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
        let mut rewritten_log = RotatingLog { head: ChainHead::default(), current: None, ..log };
        ["a", "x", "c"].iter().for_each(|user| rewritten_log.append(&record(1, user)).unwrap());
        let error = reader::check(temp_dir.path(), Some(&end)).unwrap().fault.unwrap();
        assert!(error.contains("line 3") && error.contains("replicated checkpoint"), "{error}");
    }

    #[test]
    fn log_continues_and_reports_gap_after_cleanup() {
        let cleanups: [fn(&Path) -> io::Result<()>; 5] = [
            |file| fs::remove_file(file),
            |file| fs::remove_dir_all(file.parent().unwrap()),
            |file| fs::write(file, ""),
            |file| fs::rename(file, file.with_extension("jsonl.1")),
            |file| fs::rename(file, file.with_extension("1")).and_then(|()| fs::write(file, "")),
        ];
        for (cleanup, is_restarted) in cleanups.into_iter().flat_map(|it| [(it, false), (it, true)])
        {
            let temp_dir = tempfile::tempdir().unwrap();
            let at = temp_dir.path().join("audit");
            let fault = || reader::check(&at, None).unwrap().fault;
            let mut writer = log(&at, 1, 1 << 20);
            ["a", "b"].iter().for_each(|user| writer.append(&record(1, user)).unwrap());
            cleanup(&reader::path(&at, 1)).unwrap();
            if is_restarted {
                writer.sync().unwrap();
                assert!(fault().unwrap().contains("records 1 to 2 are missing"));
                writer = log(&at, 1, 1 << 20);
            }
            writer.append(&record(2, "c")).unwrap();
            assert_eq!(users(&at), ["c"]);
            assert!(fault().unwrap().contains("records 1 to 2 are missing"));
            // An operator acknowledges the gap.
            fs::remove_file(reader::path(&at, 1)).unwrap();
            assert_eq!(fault(), None);
        }
    }

    #[test]
    fn checkpoint_reveals_cleanup_while_node_was_stopped() {
        let temp_dir = tempfile::tempdir().unwrap();
        let at = temp_dir.path();
        let mut first = log(temp_dir.path(), 8, 1 << 20);
        first.append(&record(1, "a")).unwrap();
        let checkpoint = first.sync().unwrap();
        let fault = || reader::check(at, Some(&checkpoint)).unwrap().fault;
        let restart = || RotatingLog { checkpoint: checkpoint.clone(), ..log(at, 8, 1 << 20) };
        restart().append(&record(1, "b")).unwrap();
        assert_eq!((fault(), reader::list(at).unwrap().len()), (None, 1));
        fs::remove_file(reader::path(at, 1)).unwrap();
        restart().sync().unwrap();
        assert!(fault().unwrap().contains("records 1 to 1 are missing"));
        fs::remove_file(reader::path(at, 1)).unwrap();
        assert_eq!(fault(), None);
    }

    #[test]
    fn only_cleanup_of_newer_files_is_a_gap() {
        let temp_dir = tempfile::tempdir().unwrap();
        let at = temp_dir.path();
        let mut log = log(temp_dir.path(), 8, 1);
        let fault = || reader::check(at, None).unwrap().fault;
        ["a", "b", "c"].iter().for_each(|user| log.append(&record(1, user)).unwrap());
        fs::remove_file(reader::path(at, 1)).unwrap();
        // A tool replaces the current file with an identical copy.
        fs::copy(reader::path(at, 3), at.join("copy")).unwrap();
        fs::rename(at.join("copy"), reader::path(at, 3)).unwrap();
        log.append(&record(1, "d")).unwrap();
        assert_eq!((fault(), users(at).len()), (None, 3));
        fs::remove_file(reader::path(at, 4)).unwrap();
        log.sync().unwrap();
        assert!(fault().unwrap().contains("records 4 to 4 are missing"));
    }
}
