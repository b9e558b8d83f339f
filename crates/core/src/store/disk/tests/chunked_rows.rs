//! Tests of stores in the layout of releases up to 0.6, which kept large rows in sled.

use super::encryption::{load_with, with_keys};
use super::row_files::row_files;
use super::*;
use crate::store::disk::row_cipher::RowCipher;
use crate::store::disk::rows::{
    self, CHUNKED_FORMAT, ENCRYPTED_CHUNKED_FORMAT, FORMAT_KEY, HEADER_KEY, HeaderRow, Totals,
};

/// Writes a state without history as those releases did.
pub(super) fn write_chunked(dir: &Path, options: &DiskOptions, state: &State) {
    let chunk_bytes = rows::CHUNK_BYTES as usize;
    let mut cipher = RowCipher::create(&options.keys).unwrap();
    let mut batch = sled::Batch::default();
    let mut totals = Totals::default();
    for change in state.changes_since(&State::default()) {
        let key = rows::key_for_change(&change);
        let row = rows::encode_change(&change).unwrap();
        let row = cipher.encrypt(&key, &row).unwrap();
        let crc = rows::entry_crc(&key, &row);
        totals.add(&key, crc);
        if row.len() <= chunk_bytes {
            batch.insert(key, [&[0], crc.to_be_bytes().as_slice(), &row].concat());
            continue;
        }
        for (index, chunk) in (0..).zip(row.chunks(chunk_bytes)) {
            batch.insert(rows::chunk_key(&key, index), chunk);
        }
        let length = u32::try_from(row.len()).unwrap();
        let fields = [crc, length, length.div_ceil(rows::CHUNK_BYTES)].map(u32::to_be_bytes);
        batch.insert(key, [&[1], fields.as_flattened()].concat());
    }
    cipher.put_metadata(&mut batch);
    let is_encrypted = options.keys.write_key().is_some();
    let format = if is_encrypted { ENCRYPTED_CHUNKED_FORMAT } else { CHUNKED_FORMAT };
    batch.insert(FORMAT_KEY, &format.to_be_bytes());
    batch.insert(HEADER_KEY, HeaderRow::encode(totals, &state.header_record()));
    let db = open_db(dir, options).unwrap();
    db.apply_batch(batch).unwrap();
    db.flush().unwrap();
}

#[tokio::test]
async fn chunked_store_is_converted_as_its_rows_change() {
    for masks in [&[][..], &[1]] {
        let temp_dir = tempfile::tempdir().unwrap();
        let dir = temp_dir.path().join("sled");
        let mut source = BatchSource::default();
        for (number, bytes) in (0..).zip([20_000, 20_000, 20_000, 20_000, 4000, 4000]) {
            source.step(publish(number, noise(number.into(), bytes)));
        }
        write_chunked(&dir, &with_keys(masks), &source.state());
        let (keys, _) = sled_stats(&dir);
        let loaded = load_with(&dir, masks);
        assert_same(&loaded, &source.state());

        let disk = DiskStore::open(&dir, &with_keys(masks), &loaded).unwrap();
        for (number, bytes) in [(0, 10), (1, 30_000), (4, 4000)] {
            disk.submit(source.step(publish(number, noise(9, bytes)))).await;
        }
        disk.submit(source.step(remove(2))).await;
        disk.close().await;
        assert_same(&load_with(&dir, masks), &source.state());
        assert!(!row_files(&dir).is_empty());
        // Three rows lost their four chunks, one of them its entry too, and the extent is new.
        assert_eq!(sled_stats(&dir).0, keys - 3 * 4 - 1 + 1);
    }
}

#[test]
fn scan_resumes_at_slice_boundary() {
    let temp_dir = tempfile::tempdir().unwrap();
    let dir = temp_dir.path().join("sled");
    let mut source = BatchSource::default();
    (0..60).for_each(|index| drop(source.step(nth_command(index))));
    write_chunked(&dir, &options(), &source.state());
    // These sizes make the scan reopen sled after every key, within a chunked row, and between
    // rows.
    for (unread_bytes, min_bytes) in [(0, 1), (0, 5_000), (0, 6_144), (400_000, 40_000)] {
        let slices = Slices { unread_bytes, min_bytes };
        assert_same(&load::read_sliced(&dir, &options(), slices).unwrap(), &source.state());
    }
}
