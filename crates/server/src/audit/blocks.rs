//! Reads an audit file in blocks, so that a query can start at the end and skip what it does not need.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read as _, Seek as _, SeekFrom};
use std::path::Path;

/// The size of a block. A line belongs to the block in which it starts.
const BLOCK_BYTES: u64 = 128 * 1024;

/// An open audit file.
pub(super) struct BlockFile {
    file: BufReader<File>,
    /// The number of blocks when the file was opened.
    pub(super) blocks: u64,
}

impl BlockFile {
    /// Returns `None` if rotation has deleted the file.
    pub(super) fn open(path: &Path) -> io::Result<Option<Self>> {
        let file = match File::open(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            opened => opened?,
        };
        let blocks = file.metadata()?.len().div_ceil(BLOCK_BYTES);
        Ok(Some(Self { file: BufReader::new(file), blocks }))
    }

    /// Returns the complete lines of a block.
    pub(super) fn lines(&mut self, block: u64) -> io::Result<Vec<u8>> {
        self.read(block, BLOCK_BYTES)
    }

    /// Returns the first of [`Self::lines`], which is empty if there is none.
    pub(super) fn first_line(&mut self, block: u64) -> io::Result<Vec<u8>> {
        self.read(block, 1)
    }

    /// Returns whether the last read has reached the end of the file.
    pub(super) fn is_at_end(&mut self) -> io::Result<bool> {
        Ok(self.file.fill_buf()?.is_empty())
    }

    /// Reads up to `bytes` of a block's lines, and the rest of the line in which they end.
    fn read(&mut self, block: u64, bytes: u64) -> io::Result<Vec<u8>> {
        let start = block * BLOCK_BYTES;
        let mut offset = self.file.seek(SeekFrom::Start(start.saturating_sub(1)))?;
        if block > 0 {
            offset += self.file.skip_until(b'\n')? as u64;
        }
        let bytes = (start + BLOCK_BYTES).saturating_sub(offset).min(bytes);
        let mut text = Vec::with_capacity(usize::try_from(bytes).unwrap_or_default());
        (&mut self.file).take(bytes).read_to_end(&mut text)?;
        if text.last().is_some_and(|last| *last != b'\n') {
            self.file.read_until(b'\n', &mut text)?;
        }
        // A line without a line break is still being written.
        text.truncate(memchr::memrchr(b'\n', &text).map_or(0, |at| at + 1));
        Ok(text)
    }
}

/// Splits the result of [`BlockFile::lines`], starting with the last line.
pub(super) fn last_to_first(lines: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut rest = lines.strip_suffix(b"\n");
    std::iter::from_fn(move || {
        let text = rest?;
        let at = memchr::memrchr(b'\n', text);
        rest = at.and_then(|at| text.get(..at));
        text.get(at.map_or(0, |at| at + 1)..)
    })
}
