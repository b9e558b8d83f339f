//! The replicated audit log of access control changes. Each record is written in the same
//! transaction as its change. The head is updated by compare-and-set, so the chain has no gaps or
//! forks.

use bytes::Bytes;
use quorate_core::model::kv::{KvKey, KvOp, Mutation, Precondition, Table};
use quorate_core::store::State;

use super::chain::{self, ChainCheck, ChainHead};
use super::newest::NewestRecords;
use super::{AuditFilter, AuditRecord, FileChain};

/// Maximum number of records. At the limit, each new record evicts the oldest.
const MAX_RECORDS: u64 = 50_000;
const RECORDS: &str = "record\u{2}";

fn head_key() -> KvKey {
    KvKey::new(Table::Audit, "head")
}

fn record_key(number: u64) -> KvKey {
    KvKey::new(Table::Audit, &format!("{RECORDS}{number:016}"))
}

/// Returns the KV key of a node's checkpoint, which is the last replicated head of the hash chain
/// in that node's audit files.
fn checkpoint_key(node: &str, chain: FileChain) -> KvKey {
    let prefix = match chain {
        FileChain::Events => "node",
        FileChain::ConfigChanges => "changes",
    };
    KvKey::new(Table::Audit, &format!("{prefix}\u{2}{node}"))
}

fn put(key: KvKey, expected: Precondition, value: impl Into<Bytes>) -> KvOp {
    KvOp {
        key,
        precondition: expected,
        mutation: Mutation::Put { value: value.into(), ttl_ms: None },
    }
}

fn read_head(state: &State, key: &KvKey) -> Option<ChainHead> {
    serde_json::from_slice(&state.kv_entry(key)?.value).ok()
}

/// Returns the KV writes that append a record to the replicated audit log and advance its head.
pub(crate) fn writes(state: &State, record: &AuditRecord) -> Vec<KvOp> {
    writes_of_all(state, std::slice::from_ref(record))
}

/// Like [`writes`], for several records in one transaction.
pub(crate) fn writes_of_all(state: &State, records: &[AuditRecord]) -> Vec<KvOp> {
    let mut head = read_head(state, &head_key()).unwrap_or_default();
    let mut writes = Vec::new();
    for record in records {
        let (line, end) = chain::append(&head, record);
        writes.push(put(record_key(end.number), Precondition::Any, line));
        if let Some(old) = end.number.checked_sub(MAX_RECORDS).filter(|old| *old > 0) {
            let key = record_key(old);
            writes.push(KvOp { key, precondition: Precondition::Any, mutation: Mutation::Delete });
        }
        head = end;
    }
    let revision = state.kv_entry(&head_key()).map(|entry| entry.modify_revision);
    let expected = revision.map_or(Precondition::Absent, Precondition::Written);
    writes.insert(0, put(head_key(), expected, serde_json::to_vec(&head).unwrap_or_default()));
    writes
}

/// Returns the KV write that stores `end`, the head of a node's audit file chain, as that node's
/// checkpoint.
pub(crate) fn store_checkpoint(node: &str, chain: FileChain, end: &ChainHead) -> KvOp {
    put(checkpoint_key(node, chain), Precondition::Any, serde_json::to_vec(end).unwrap_or_default())
}

/// Returns a node's last replicated checkpoint.
pub(crate) fn checkpoint(state: &State, node: &str, chain: FileChain) -> Option<ChainHead> {
    read_head(state, &checkpoint_key(node, chain))
}

/// Returns the matching records, oldest first.
pub(crate) fn records(state: &State, filter: &AuditFilter) -> Vec<AuditRecord> {
    let lines = Vec::from_iter(state.kv_entries_with_prefix(Table::Audit, RECORDS));
    let mut found = NewestRecords::new(filter, usize::MAX);
    lines.iter().rev().for_each(|(_, entry)| found.offer(&entry.value));
    found.finish().0
}

/// Verifies the hash chain of the replicated audit log, and that it ends at the stored head.
pub(crate) fn check(state: &State) -> ChainCheck {
    let mut before = None;
    let mut records = 0;
    for (key, entry) in state.kv_entries_with_prefix(Table::Audit, RECORDS) {
        let line = String::from_utf8_lossy(&entry.value);
        match chain::verify_line(before.as_ref(), &line) {
            Ok((_, chain_head)) => (before, records) = (Some(chain_head), records + 1),
            Err(reason) => {
                let number = key.name.trim_start_matches(RECORDS).trim_start_matches('0');
                return ChainCheck {
                    records,
                    fault: Some(format!("replicated record {number}: {reason}")),
                };
            }
        }
    }
    let is_complete = before == read_head(state, &head_key());
    let error = (!is_complete).then(|| "the newest replicated records are missing".to_owned());
    ChainCheck { records, fault: error }
}
