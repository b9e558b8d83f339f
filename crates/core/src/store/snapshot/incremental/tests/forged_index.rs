//! Feeds the readers indexes that have valid checksums and arbitrary numbers. A fuzzer that mutates
//! bytes would not get past the checksums.

use prost::Message as _;

use super::*;
use crate::proto::{self, encode_exact};
use crate::store::snapshot::layout::{Layout, tail};
use crate::store::snapshot::section_reader::SectionReader;
use crate::store::snapshot::section_writer::{SectionSink, SectionWriter};

/// The parsed index of a snapshot, and the bytes before it.
struct ParsedIndex {
    rows: Vec<u8>,
    header: proto::SnapshotHeader,
    parts: Vec<proto::PartEntries>,
}

impl ParsedIndex {
    fn read(path: &Path) -> Self {
        let mut rows = fs::read(path).unwrap();
        let rows_bytes = stored_extents(path).unwrap()[0].bytes;
        let index = rows.split_off(usize::try_from(rows_bytes).unwrap());
        let mut reader = SectionReader::new(index.as_slice(), path, 0).unwrap();
        let header = proto::SnapshotHeader::decode(reader.read_headers().unwrap().data).unwrap();
        let file = fs::File::open(path).unwrap();
        let layout = Layout::read_if_incremental(&file, path).unwrap().unwrap();
        Self { rows, header, parts: layout.read_index(&Keys::default()).unwrap() }
    }

    /// Returns every 64-bit number in the index.
    fn numbers(&mut self) -> Vec<&mut u64> {
        let mut numbers: Vec<_> = self.header.sections.iter_mut().map(|it| &mut it.bytes).collect();
        for part in &mut self.parts {
            numbers.extend([&mut part.created_ms, &mut part.weight]);
            for block in &mut part.blocks {
                numbers.extend(&mut block.ids);
                numbers
                    .extend(block.place.iter_mut().flat_map(|it| [&mut it.number, &mut it.offset]));
            }
        }
        numbers
    }

    fn write(&self, path: &Path) {
        let mut index = Vec::new();
        let mut throttle = |_| Ok(());
        let sink = SectionSink::Stream(&mut index);
        let mut writer = SectionWriter::begin(sink, &mut throttle, &self.header, None).unwrap();
        self.parts.iter().for_each(|part| writer.row(&encode_exact(part)).unwrap());
        let index_bytes = writer.finish().unwrap().id.bytes;
        fs::write(path, [self.rows.clone(), index, tail(index_bytes)].concat()).unwrap();
    }
}

fn number() -> impl Strategy<Value = u64> {
    prop_oneof![0..16_u64, 0..2_000_000_u64, u64::MAX - 2..=u64::MAX, any::<u64>()]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]
    #[test]
    fn forged_index_gives_an_error_or_the_right_state(
        changes in prop::collection::vec((any::<prop::sample::Index>(), number()), 1..4),
    ) {
        let mut snapshots = Snapshots::new();
        // The first part's block is large enough to be copied.
        snapshots.publish(0, 6, LARGE);
        snapshots.take();
        snapshots.publish(1, 2, SMALL);
        snapshots.take();
        let path = snapshots.path().to_owned();
        let original = fs::read(&path).unwrap();
        let mut index = ParsedIndex::read(&path);
        index.write(&path);
        prop_assert!(fs::read(&path).unwrap() == original);

        for (position, value) in changes {
            **position.get_mut(&mut index.numbers()) = value;
        }
        index.write(&path);
        if let Ok((state, _)) = read(&path) {
            assert_same(&state, &snapshots.source.state());
        }
        drop(verify_checksums(&path));
        drop(has_overdue_part(&path, &Keys::default(), snapshots.source.state(), snapshots.now));
        // A backup and the next snapshot must have the whole state, whatever the index says.
        snapshots.backup();
        snapshots.take();
    }
}
