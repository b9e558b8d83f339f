//! Downloads a backup from a node in chunks, and verifies a stream while it is written.

use std::io::{self, Read};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use bytes::{Buf as _, Bytes};
use quorate::api::native_types::cluster::BackupInfo;
use quorate_core::store::snapshot::{self, SnapshotFileHeader};
use quorate_raft::blocking::spawn_blocking;
use tokio::sync::mpsc;

use crate::client::ApiClient;
use crate::client::response::check_response;
use crate::terminal::destination::{BinaryStream, cannot_write, name_of};

/// Number of bytes of the backup to download per request.
const CHUNK_BYTES: u64 = 4 << 20;

/// A download in progress.
pub(super) struct BackupDownload<'a> {
    server: &'a ApiClient,
    backup: &'a BackupInfo,
    offset: u64,
}

impl<'a> BackupDownload<'a> {
    pub(super) const fn new(server: &'a ApiClient, backup: &'a BackupInfo) -> Self {
        Self { server, backup, offset: 0 }
    }

    /// Returns the next chunk, or `None` after the last one.
    pub(super) async fn next_chunk(&mut self) -> Result<Option<Bytes>> {
        let BackupInfo { name, size_bytes, .. } = self.backup;
        let offset = self.offset;
        if offset >= *size_bytes {
            return Ok(None);
        }
        let path = format!("/quorate/v1/backup?name={name}&offset={offset}&length={CHUNK_BYTES}");
        let chunk = self.server.get(&path).await?;
        if chunk.status != 200 {
            check_response(&chunk)?;
        }
        ensure!(
            !chunk.body.is_empty(),
            "the download ended after {offset} of {size_bytes} bytes: run the backup again"
        );
        self.offset += chunk.body.len() as u64;
        Ok(Some(chunk.body))
    }

    /// Writes the backup to `stream`, whose path is `out`, and verifies its checksums.
    pub(super) async fn stream_to(
        mut self,
        mut stream: BinaryStream,
        out: &Path,
    ) -> Result<SnapshotFileHeader> {
        let (sender, chunks) = mpsc::channel(1);
        let name = PathBuf::from("the backup");
        let source = ChunkReader { chunks, current: Bytes::new() };
        let verifier = spawn_blocking(move || snapshot::verify_stream(source, &name));
        while let Some(chunk) = self.next_chunk().await? {
            stream.write(&chunk).with_context(|| cannot_write(out))?;
            if sender.send(chunk).await.is_err() {
                // The verification has failed.
                break;
            }
        }
        drop(sender);
        let context = || format!("discard the data written to {}", name_of(out));
        let header = verifier.await?.with_context(context)?;
        stream.finish().with_context(|| cannot_write(out))?;
        Ok(header)
    }
}

/// A blocking reader of the downloaded chunks.
struct ChunkReader {
    chunks: mpsc::Receiver<Bytes>,
    current: Bytes,
}

impl Read for ChunkReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.current.is_empty() {
            self.current = self.chunks.blocking_recv().unwrap_or_default();
        }
        (&mut self.current).reader().read(buffer)
    }
}
