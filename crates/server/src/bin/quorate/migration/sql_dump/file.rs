//! Loads a table file: decompresses gzip, converts UTF-16 and rejects binary formats.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use anyhow::{Context, bail, ensure};
use encoding_rs::{Encoding, UTF_8};
use flate2::read::MultiGzDecoder;
use quorate::codec::text_encoding::{Nul, decode};

/// Limit for one file, before and after decompression. The whole file is held in memory.
const MAX_FILE_BYTES: u64 = 1 << 30;
const TOO_LARGE: &str = "the file is larger than 1 GiB. Dump only the Nacos database, and leave \
                         out the table his_config_info if necessary";

/// Returns the contents without a byte order mark. They are not checked to be UTF-8, because
/// unrelated tables may hold binary data.
pub(super) fn load(path: &Path) -> anyhow::Result<Vec<u8>> {
    let file = File::open(path)?;
    ensure!(file.metadata()?.len() <= MAX_FILE_BYTES, TOO_LARGE);
    let mut bytes = read_limited(file)?;
    if bytes.starts_with(b"\x1f\x8b") {
        bytes = read_limited(MultiGzDecoder::new(&*bytes)).context("cannot decompress gzip")?;
    }
    if bytes.starts_with(b"PGDMP") || bytes.starts_with(b"toc.dat\0") {
        bail!(
            "the file is a pg_dump archive. Convert it to SQL with pg_restore -f nacos.sql ARCHIVE"
        );
    }
    let formats: [(&[u8], &str); 4] = [
        (b"PK\x03\x04", "ZIP"),
        (b"BZh", "bzip2"),
        (b"\xfd7zXZ", "xz"),
        (b"\x28\xb5\x2f\xfd", "Zstandard"),
    ];
    if let Some((_, format)) = formats.iter().find(|(magic, _)| bytes.starts_with(magic)) {
        bail!("the file is compressed with {format}. Decompress it first");
    }
    let is_tar = bytes.get(256..).is_some_and(|header| header.starts_with(b"\0ustar"));
    ensure!(!is_tar, "the file is a tar archive. Extract it first");
    match Encoding::for_bom(&bytes) {
        Some((encoding, length)) if encoding == UTF_8 => drop(bytes.drain(..length)),
        Some((utf16, _)) => bytes = decode(&bytes, utf16, Nul::Allowed)?.into_owned().into_bytes(),
        None => {}
    }
    ensure!(
        !bytes.iter().take(2).any(|byte| *byte == 0),
        "the file is binary, or UTF-16 without a byte order mark. Convert it to UTF-8"
    );
    Ok(bytes)
}

fn read_limited(reader: impl Read) -> anyhow::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut limited = reader.take(MAX_FILE_BYTES + 1);
    limited.read_to_end(&mut bytes)?;
    ensure!(limited.limit() > 0, TOO_LARGE);
    Ok(bytes)
}
