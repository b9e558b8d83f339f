//! The key and value layout of the sled tree.
//!
//! Key `f` holds the format version, key `h` the state header, and key `r` the extent of the row
//! files. Each row has one sled entry, keyed by `c` + group key, `o` + proposing node ID, `g` + group
//! key + 0x02 + gray release name, `n` + namespace ID, or `v` + table + KV name. Zero bytes in
//! strings are escaped ([`text_key`]). History is stored in separate files.
//!
//! An entry's value is `tag | crc32c | row`. For a row larger than [`MAX_INLINE_BYTES`], it is `tag |
//! crc32c | file | offset | length`, which locates a record in the row files. The checksum covers
//! the key and the row. Entry `h` also holds the count and sum of all checksums, which detects a
//! missing or stale row of any type.
//!
//! Releases up to 0.6 had no row files. They stored rows of up to [`CHUNK_BYTES`] inline, and larger
//! ones as `tag | crc32c | length | chunks`, with the chunks under the keys that sort next. Such an
//! entry stays valid until its row changes, so an upgrade needs no rebuild.

use bytes::Bytes;

use super::StorageError;
use crate::key::GroupKey;
use crate::model::kv::{self, KvKey};
use crate::model::{config, dedup, gray, namespace};
use crate::store::RowChange;

/// The version of the sled tree's key and value layout.
pub(super) const FORMAT: u32 = 3;
/// The version of the same layout with encrypted rows ([`super::row_cipher`]).
pub(super) const ENCRYPTED_FORMAT: u32 = 4;
/// The version that releases up to 0.6 wrote.
pub(super) const CHUNKED_FORMAT: u32 = 1;
/// The version that releases up to 0.6 wrote with encrypted rows.
pub(super) const ENCRYPTED_CHUNKED_FORMAT: u32 = 2;
/// The sled key under which the layout version is stored.
pub(super) const FORMAT_KEY: &[u8] = b"f";
/// The sled key under which every batch writes the state header and the row totals.
pub(super) const HEADER_KEY: &[u8] = b"h";
/// The sled key under which every batch writes the [`RowExtent`].
pub(super) const EXTENT_KEY: &[u8] = b"r";
/// Maximum size of a row in a sled value. sled reads, caches and rewrites tree nodes of up to 17
/// entries as a whole, so their size determines its CPU time and memory.
pub(super) const MAX_INLINE_BYTES: usize = 512;
/// Size of the chunks in which releases up to 0.6 stored a large row.
pub(super) const CHUNK_BYTES: u32 = 6 * 1024;

const INLINE: u8 = 0;
const CHUNKED: u8 = 1;
const IN_FILE: u8 = 2;

/// The byte that replaces 0x00 in the text of a sled key. UTF-8 never contains 0xff, so keys stay
/// distinct.
const ESCAPED_ZERO: u8 = 0xff;

/// Concatenates `parts` into a sled key. Zero bytes are escaped, because [`chunk_key`] uses one as
/// its separator.
fn text_key(parts: &[&[u8]]) -> Vec<u8> {
    let mut key = parts.concat();
    key.iter_mut().filter(|byte| **byte == 0).for_each(|byte| *byte = ESCAPED_ZERO);
    key
}

/// Returns whether an earlier release stored this entry's key without escaping its zero bytes.
pub(super) fn is_unescaped(entry: &[u8]) -> bool {
    matches!(entry.first(), Some(b'c' | b'g' | b'n' | b'v')) && entry.contains(&0)
}

/// Returns the sled key of a config.
pub(super) fn config_key(key: &GroupKey) -> Vec<u8> {
    text_key(&[b"c", key.as_str().as_bytes()])
}

/// Returns the sled key of a proposing node's cached replies.
pub(super) fn origin_key(id: u64) -> Vec<u8> {
    [b"o".as_slice(), &id.to_be_bytes()].concat()
}

/// Returns the sled key of a gray release.
fn gray_key(key: &GroupKey, name: &str) -> Vec<u8> {
    text_key(&[b"g", key.as_str().as_bytes(), b"\x02", name.as_bytes()])
}

/// Returns the key of a history entry. It is never written to sled.
fn history_key(id: u64) -> Vec<u8> {
    [b"i".as_slice(), &id.to_be_bytes()].concat()
}

/// Returns the sled key of a namespace.
fn namespace_key(id: &str) -> Vec<u8> {
    text_key(&[b"n", id.as_bytes()])
}

/// Returns the sled key of a KV entry.
fn kv_key(key: &KvKey) -> Vec<u8> {
    text_key(&[b"v", &[key.table as u8], key.name.as_bytes()])
}

/// Returns the sled key of chunk `index` of the row at key `entry`. It sorts between `entry` and
/// the next row's key, because [`text_key`] leaves no zero byte in a key and numeric keys have a
/// fixed length.
pub(super) fn chunk_key(entry: &[u8], index: u32) -> Vec<u8> {
    [entry, &[0], &index.to_be_bytes()].concat()
}

/// Returns the sled key that a change affects.
pub(super) fn key_for_change(change: &RowChange) -> Vec<u8> {
    match change {
        RowChange::Config(key, _) => config_key(key),
        RowChange::Origin(id, _) => origin_key(*id),
        RowChange::Gray(key, name, _) => gray_key(key, name),
        RowChange::History(id, _) => history_key(*id),
        RowChange::Namespace(id, _) => namespace_key(id.as_str()),
        RowChange::Kv(key, _) => kv_key(key),
    }
}

/// Returns the encoded row of a change, or `None` for a deletion.
pub(super) fn encode_change(change: &RowChange) -> Option<Bytes> {
    match change {
        RowChange::Config(key, value) => value.as_ref().map(|value| config::row(key, value)),
        RowChange::Origin(id, value) => value.as_ref().map(|value| dedup::row(*id, value)),
        RowChange::Gray(key, _, value) => value.as_ref().map(|value| gray::row(key, value)),
        // History is not stored in sled.
        RowChange::History(..) => None,
        RowChange::Namespace(_, value) => value.as_ref().map(|value| namespace::row(value)),
        RowChange::Kv(key, value) => value.as_ref().map(|value| kv::row(key, value)),
    }
}

/// The number of rows in the sled tree and the sum of their checksums.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Totals {
    rows: u64,
    sum: u64,
}

impl Totals {
    pub(super) fn add(&mut self, entry: &[u8], crc: u32) {
        self.rows = self.rows.wrapping_add(1);
        self.sum = self.sum.wrapping_add(checksum_term(entry, crc));
    }

    pub(super) fn subtract(&mut self, entry: &[u8], crc: u32) {
        self.rows = self.rows.wrapping_sub(1);
        self.sum = self.sum.wrapping_sub(checksum_term(entry, crc));
    }
}

/// Returns an entry's contribution to the combined checksum. The key's and the entry's checksums
/// are mixed, so that contributions do not cancel out.
fn checksum_term(entry: &[u8], crc: u32) -> u64 {
    let mut mixed = u64::from(crc32c::crc32c(entry)) << 32 | u64::from(crc);
    mixed = (mixed ^ (mixed >> 33)).wrapping_mul(0xff51_afd7_ed55_8ccd);
    mixed = (mixed ^ (mixed >> 33)).wrapping_mul(0xc4ce_b9fe_1a85_ec53);
    mixed ^ (mixed >> 33)
}

/// The decoded value of `HEADER_KEY`: the row totals and the encoded state header.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct HeaderRow {
    pub(super) totals: Totals,
    pub(super) header: Bytes,
}

impl HeaderRow {
    pub(super) fn encode(totals: Totals, header: &[u8]) -> Vec<u8> {
        let Totals { rows, sum } = totals;
        let body = [&rows.to_be_bytes(), &sum.to_be_bytes(), header].concat();
        [&crc32c::crc32c(&body).to_be_bytes(), body.as_slice()].concat()
    }

    pub(super) fn decode(value: &[u8]) -> Result<Self, StorageError> {
        let (crc, body) = take_u32(value).ok_or(StorageError::Malformed("header"))?;
        if crc != crc32c::crc32c(body) {
            return Err(StorageError::Malformed("header checksum"));
        }
        let (rows, rest) = take_u64(body).ok_or(StorageError::Malformed("header"))?;
        let (sum, header) = take_u64(rest).ok_or(StorageError::Malformed("header"))?;
        Ok(Self { totals: Totals { rows, sum }, header: Bytes::copy_from_slice(header) })
    }
}

fn take_u32(bytes: &[u8]) -> Option<(u32, &[u8])> {
    bytes.split_first_chunk().map(|(first, rest)| (u32::from_be_bytes(*first), rest))
}

fn take_u64(bytes: &[u8]) -> Option<(u64, &[u8])> {
    bytes.split_first_chunk().map(|(first, rest)| (u64::from_be_bytes(*first), rest))
}

/// The place of a record in the row files. Locations sort in the order of their records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RowLocation {
    pub(super) file: u32,
    pub(super) offset: u32,
    /// The length of the complete record.
    pub(super) bytes: u32,
}

/// The decoded value of `EXTENT_KEY`: the end of the row files, and the size of their live records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct RowExtent {
    /// The number of the file that receives the next record.
    pub(super) newest: u32,
    /// The offset of the next record in that file.
    pub(super) end: u64,
    pub(super) live_bytes: u64,
}

impl RowExtent {
    pub(super) fn encode(self) -> Vec<u8> {
        let Self { newest, end, live_bytes } = self;
        [newest.to_be_bytes().as_slice(), &end.to_be_bytes(), &live_bytes.to_be_bytes()].concat()
    }

    pub(super) fn decode(value: &[u8]) -> Result<Self, StorageError> {
        let malformed = || StorageError::Malformed("extent of the row files");
        let (newest, rest) = take_u32(value).ok_or_else(malformed)?;
        let (end, rest) = take_u64(rest).ok_or_else(malformed)?;
        let Some((live_bytes, [])) = take_u64(rest) else { return Err(malformed()) };
        Ok(Self { newest, end, live_bytes })
    }
}

/// The decoded sled value of a row: its checksum, and the row or the place that holds it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct EntryValue<'a> {
    pub(super) crc: u32,
    pub(super) body: Body<'a>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Body<'a> {
    /// The row itself.
    Inline(&'a [u8]),
    /// The location of a large row.
    InFile(RowLocation),
    /// The length of a large row that an earlier release wrote, and the number of chunks stored
    /// under the keys that follow.
    Chunked { length: u32, chunks: u32 },
}

impl<'a> EntryValue<'a> {
    pub(super) fn encode(&self) -> Vec<u8> {
        let crc = self.crc.to_be_bytes();
        let value = |tag: u8, body: &[u8]| [&[tag], crc.as_slice(), body].concat();
        match self.body {
            Body::Inline(row) => value(INLINE, row),
            Body::InFile(RowLocation { file, offset, bytes }) => {
                value(IN_FILE, [file, offset, bytes].map(u32::to_be_bytes).as_flattened())
            }
            Body::Chunked { length, chunks } => {
                value(CHUNKED, [length, chunks].map(u32::to_be_bytes).as_flattened())
            }
        }
    }

    pub(super) fn decode(value: &'a [u8]) -> Result<Self, StorageError> {
        let malformed = || StorageError::Malformed("entry");
        let (tag, rest) = value.split_first().ok_or_else(malformed)?;
        let (crc, rest) = take_u32(rest).ok_or_else(malformed)?;
        let body = match *tag {
            INLINE => Body::Inline(rest),
            IN_FILE => {
                let (file, rest) = take_u32(rest).ok_or_else(malformed)?;
                let (offset, rest) = take_u32(rest).ok_or_else(malformed)?;
                let Some((bytes, [])) = take_u32(rest) else { return Err(malformed()) };
                Body::InFile(RowLocation { file, offset, bytes })
            }
            CHUNKED => {
                let (length, rest) = take_u32(rest).ok_or_else(malformed)?;
                let (chunks, rest) = take_u32(rest).ok_or_else(malformed)?;
                if !rest.is_empty() || chunks != length.div_ceil(CHUNK_BYTES) {
                    return Err(malformed());
                }
                Body::Chunked { length, chunks }
            }
            _ => return Err(malformed()),
        };
        Ok(Self { crc, body })
    }
}

/// Returns the checksum of an entry's key and complete row.
pub(super) fn entry_crc(entry: &[u8], row: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(entry), row)
}
