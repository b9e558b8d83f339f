//! Tests the limits of the usage table, and the search for its records.

use std::net::Ipv4Addr;

use super::super::record::ReadProtocol;
use super::*;

const START: u64 = 1_800_000_000_000;

impl UsageKey for u32 {
    fn namespace_and_name(&self) -> [&str; 2] {
        [if *self < 3 { "small" } else { "large" }, "a"]
    }
}

fn source(client: u32) -> ReadSource<'static> {
    ReadSource::new(ReadProtocol::Http, None, Ipv4Addr::from(client).into())
}

fn version(revision: u64) -> ReadVersion {
    ReadVersion { revision, md5: quorate_core::content::Md5([0; 16]) }
}

fn has_reader(table: &UsageTable<u32>, key: u32, client: u32) -> bool {
    let address = Ipv4Addr::from(client).to_string();
    table.get(&key).reads().any(|read| read.client.address == address)
}

fn assert_bounded(table: &UsageTable<u32>) {
    for pair in &table.shards {
        let pair = pair.lock();
        for shard in [&pair.existing, &pair.missing] {
            let bytes: usize = shard.records.values().map(UsageRecord::reader_bytes).sum();
            assert_eq!(shard.reader_bytes, bytes);
            assert!(bytes <= shard.limits.reader_bytes);
            assert!(shard.records.len() <= shard.limits.keys);
        }
    }
}

#[test]
fn reader_keeps_first_read_of_its_revision() {
    let table = UsageTable::default();
    for (ms, revision) in [(0, None), (1, Some(7)), (2, Some(7))] {
        table.record(&1, &source(1), revision.map(version), START + ms, || revision.is_some());
    }
    let mut reads = Vec::new();
    table.visit(0, |_, it| reads.push((it.revision, it.is_update, it.first_ms, it.last_ms)));
    assert_eq!(reads, [(Some(7), true, START + 1, START + 2)]);
    assert_bounded(&table);
}

#[test]
fn signature_selects_existing_missing_and_restored_records() {
    let table = UsageTable::<u32>::default();
    for key in 1..100 {
        table.record(&key, &source(key), None, START, || key != 1);
    }
    table.restore(&0, table.get(&99));
    let small = 0_u32.signature();
    let mut keys = Vec::new();
    table.visit_items(0, |_, item, _| item == small, |key, _| keys.push(*key));
    keys.sort_unstable();
    assert_eq!(keys, [0, 1, 2]);
}

#[test]
fn missing_keys_evict_no_existing_record() {
    let table = UsageTable::default();
    table.record(&0, &source(0), Some(version(1)), START, || true);
    for key in 1..30_000 {
        table.record(&key, &source(key), None, START + u64::from(key), || false);
    }
    assert!(has_reader(&table, 0, 0) && has_reader(&table, 29_999, 29_999));
    assert_eq!(table.evicted_ms(u64::MAX), 0);
    assert_bounded(&table);
}

#[test]
fn pod_churn_keeps_current_and_rare_readers() {
    let table = UsageTable::default();
    table.record(&1000, &source(0), Some(version(1)), START, || true);
    for pod in 1..=100_000 {
        let now_ms = START + u64::from(pod) * 1000;
        table.record(&(pod % 40), &source(pod), Some(version(1)), now_ms, || true);
    }
    assert!(has_reader(&table, 1000, 0));
    assert!((99_960..=100_000).all(|pod| has_reader(&table, pod % 40, pod)));
    assert!(table.get(&1).is_cut && !table.get(&1000).is_cut);
    assert_bounded(&table);
}

#[test]
fn flood_of_readers_loses_no_read_time_or_first_reader() {
    let table = UsageTable::default();
    for client in 0..5000 {
        table.record(&0, &source(client), Some(version(1)), START, || true);
    }
    table.record(&0, &source(5000), Some(version(1)), START + 1, || true);
    assert_eq!((table.get(&0).read_ms, table.get(&0).is_cut), (START + 1, true));
    assert!(!has_reader(&table, 0, 5000));
    for key in 1..200 {
        table.record(&key, &source(0), Some(version(1)), START + 1, || true);
        assert!(has_reader(&table, key, 0));
    }
}

#[test]
fn eviction_time_covers_every_evicted_record() {
    let mut shard = UsageShard::new(ShardLimits { keys: 100, reader_bytes: 0 });
    shard.insert(&0, UsageRecord::default()).is_listened = true;
    (1..1000).for_each(|key| shard.insert(&key, UsageRecord::default()).read_ms = u64::from(key));
    assert!(shard.records.len() <= 100 && shard.records.contains_key(&0));
    assert!(shard.evicted_ms < 950);
    let first_kept = u32::try_from(shard.evicted_ms + 1).unwrap();
    assert!((first_kept..1000).all(|key| shard.records.contains_key(&key)));
}

#[test]
fn connections_of_one_job_do_not_displace_other_readers() {
    let table = UsageTable::<u32>::default();
    let md5 = quorate_core::content::Md5::compute(b"a");
    for run in 0..3000_u64 {
        let address = if run == 0 { "127.0.0.2" } else { "127.0.0.3" };
        let connection = &run.to_string();
        let source = ReadSource::new(ReadProtocol::Grpc, Some(address), [127, 0, 0, 1].into());
        let version = Some(ReadVersion { revision: 1, md5 });
        table.record(
            &1,
            &ReadSource { connection, ..source },
            version,
            (run + 1) * BURST_MS,
            || true,
        );
    }
    let record = table.get(&1);
    assert_eq!((record.readers.len(), record.is_cut), (MAX_CONNECTIONS + 1, false));
    assert!(record.reads().any(|it| it.client.address == "127.0.0.2"));
    assert_eq!(table.lock(&1).existing.reader_bytes, record.reader_bytes());
}
