//! Serves backups without writing a file, for a node that has lost its data directory.
//!
//! A backup can be larger than the free memory, because the history is read from files that are still
//! open. It is therefore encoded twice: once to learn its size, and again while it is downloaded.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_core::encryption::Keys;
use quorate_core::store::State;
use quorate_core::store::snapshot::write_stream;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::backup::{Backup, MAX_BACKUPS, MAX_CHUNK_BYTES, nothing_applied};
use crate::blocking::spawn_blocking;

/// Time without a request after which a backup is dropped, which releases its state.
const IDLE_TIMEOUT: Duration = Duration::from_mins(10);
const EXPIRY_INTERVAL: Duration = Duration::from_mins(1);

/// Everything that a backup is encoded from.
#[derive(Clone)]
pub(crate) struct BackupState {
    pub(crate) state: State,
    pub(crate) cluster_id: u64,
    pub(crate) keys: Keys,
}

impl BackupState {
    /// Writes the backup, and returns its size. Blocking.
    fn encode(self, out: impl Write) -> io::Result<u64> {
        write_stream(self.state, self.cluster_id, &self.keys, out)
    }
}

/// The streamed backups that await download, oldest first.
#[derive(Default)]
pub(crate) struct StreamedBackups {
    backups: Mutex<VecDeque<Arc<StreamedBackup>>>,
    next_number: AtomicU64,
}

impl StreamedBackups {
    /// Retains a state for download.
    pub(crate) async fn add(&self, source: BackupState) -> io::Result<Backup> {
        let Some((term, index)) = source.state.header().applied else {
            return Err(nothing_applied());
        };
        let measured = source.clone();
        let size_bytes = spawn_blocking(|| measured.encode(io::sink())).await??;
        // Each download has its own position, so two backups of one state need different names.
        let number = self.next_number.fetch_add(1, Ordering::Relaxed);
        let name = format!("{term:020}-{index:020}-{number}");
        let mut backups = self.backups.lock();
        if backups.len() == MAX_BACKUPS {
            backups.pop_front();
        }
        backups.push_back(Arc::new(StreamedBackup {
            name: name.clone(),
            source,
            requested_at: Mutex::new(Instant::now()),
            download: tokio::sync::Mutex::default(),
        }));
        Ok(Backup { name, size_bytes, index })
    }

    pub(crate) fn get(&self, name: &str) -> Option<Arc<StreamedBackup>> {
        self.backups.lock().iter().find(|backup| backup.name == name).cloned()
    }

    /// Drops idle backups, until the node stops.
    pub(crate) async fn expire(self: Arc<Self>) {
        loop {
            tokio::time::sleep(EXPIRY_INTERVAL).await;
            self.backups.lock().retain(|it| it.requested_at.lock().elapsed() < IDLE_TIMEOUT);
        }
    }
}

/// One backup, and the progress of its download.
pub(crate) struct StreamedBackup {
    name: String,
    source: BackupState,
    requested_at: Mutex<Instant>,
    download: tokio::sync::Mutex<Option<RunningEncoder>>,
}

impl StreamedBackup {
    /// Reads a chunk of at most [`MAX_CHUNK_BYTES`]. A download may repeat its last chunk or start
    /// again, but cannot otherwise go back: a second encoding would be encrypted differently.
    pub(crate) async fn read(&self, offset: u64, length: usize) -> io::Result<Bytes> {
        *self.requested_at.lock() = Instant::now();
        let mut download = self.download.lock().await;
        download.take_if(|encoder| offset == 0 && encoder.start > 0);
        let encoder = match &mut *download {
            Some(encoder) => encoder,
            None => download.insert(RunningEncoder::start(self.source.clone())?),
        };
        encoder.read(offset, length.min(MAX_CHUNK_BYTES)).await
    }
}

/// The output of a thread that encodes a backup. The thread ends when this value is dropped.
struct RunningEncoder {
    blocks: mpsc::Receiver<io::Result<Vec<u8>>>,
    /// The offset of `buffer` in the backup.
    start: u64,
    /// The last chunk, and the rest of the block in which it ends.
    buffer: Vec<u8>,
}

impl RunningEncoder {
    fn start(source: BackupState) -> io::Result<Self> {
        let (sender, blocks) = mpsc::channel(1);
        // The runtime would wait for a blocking task at shutdown, so use a thread.
        std::thread::Builder::new().name("backup".to_owned()).spawn(move || {
            if let Err(error) = source.encode(BlockSender(&sender)) {
                // Ignore a send error, which means that the download was abandoned.
                drop(sender.blocking_send(Err(error)));
            }
        })?;
        Ok(Self { blocks, start: 0, buffer: Vec::new() })
    }

    async fn read(&mut self, offset: u64, length: usize) -> io::Result<Bytes> {
        if offset < self.start {
            return Err(io::Error::other("this backup must be downloaded in order"));
        }
        loop {
            let before = usize::try_from(offset - self.start).unwrap_or(usize::MAX);
            self.start += self.buffer.drain(..before.min(self.buffer.len())).len() as u64;
            if let Some(chunk) = self.buffer.get(..length) {
                return Ok(Bytes::copy_from_slice(chunk));
            }
            match self.blocks.recv().await {
                Some(block) => self.buffer.extend(block?),
                None => return Ok(Bytes::copy_from_slice(&self.buffer)),
            }
        }
    }
}

/// A writer that blocks until the download has taken the previous write.
struct BlockSender<'a>(&'a mpsc::Sender<io::Result<Vec<u8>>>);

impl Write for BlockSender<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.blocking_send(Ok(bytes.to_vec())).map_err(|_| io::ErrorKind::BrokenPipe)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use quorate_core::store::Store;
    use quorate_core::time::Revision;

    use super::*;

    fn source() -> BackupState {
        let store = Store::default();
        store.apply().set_applied(1, 1, Revision(2));
        BackupState { state: store.snapshot(), cluster_id: 7, keys: Keys::default() }
    }

    #[tokio::test]
    async fn download_may_repeat_skip_or_restart_but_not_go_back() {
        let backups = StreamedBackups::default();
        let Backup { name, size_bytes, .. } = backups.add(source()).await.unwrap();
        let backup = backups.get(&name).unwrap();
        let whole = backup.read(0, usize::MAX).await.unwrap();
        assert_eq!(whole.len() as u64, size_bytes);
        for offset in [0, 10, 10, 40, 0, 20] {
            assert_eq!(backup.read(offset as u64, 10).await.unwrap(), whole[offset..offset + 10]);
        }
        assert!(backup.read(10, 10).await.unwrap_err().to_string().contains("in order"));
        assert_eq!(backup.read(size_bytes - 1, 10).await.unwrap().len(), 1);
        assert_eq!(backup.read(u64::MAX, 10).await.unwrap().len(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn oldest_and_idle_backups_are_dropped() {
        let backups = Arc::new(StreamedBackups::default());
        let mut names = Vec::new();
        for _ in 0..3 {
            names.push(backups.add(source()).await.unwrap().name);
        }
        let retained = || names.iter().map(|it| backups.get(it).is_some()).collect::<Vec<_>>();
        let expire = |time| tokio::time::timeout(time, Arc::clone(&backups).expire());
        expire(IDLE_TIMEOUT / 2).await.unwrap_err();
        assert_eq!(retained(), [false, true, true]);
        backups.get(&names[1]).unwrap().read(0, 0).await.unwrap();
        expire(IDLE_TIMEOUT * 3 / 4).await.unwrap_err();
        assert_eq!(retained(), [false, true, false]);
    }
}
