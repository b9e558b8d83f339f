//! The replicated audit log of access control changes. Each record is written in the same
//! transaction as its change. The head is updated by compare-and-set, so the chain has no gaps or
//! forks.

use bytes::Bytes;
use quorate_core::kind::cell::{CellKey, CellWrite, Expected, Fate, Table};
use quorate_core::store::State;

use super::Record;
use super::chain::{self, ChainCheck, Link};

/// Maximum number of records. At the limit, each new record evicts the oldest.
const MOST: u64 = 50_000;
const RECORDS: &str = "record\u{2}";

fn head() -> CellKey {
    CellKey::new(Table::Audit, "head")
}

fn of_number(number: u64) -> CellKey {
    CellKey::new(Table::Audit, &format!("{RECORDS}{number:016}"))
}

/// Returns the key of a node's checkpoint.
fn anchor(node: &str) -> CellKey {
    CellKey::new(Table::Audit, &format!("node\u{2}{node}"))
}

fn put(key: CellKey, expected: Expected, value: impl Into<Bytes>) -> CellWrite {
    CellWrite { key, expected, fate: Fate::Put { value: value.into(), lifetime_ms: None } }
}

fn link(state: &State, key: &CellKey) -> Option<Link> {
    serde_json::from_slice(&state.cell(key)?.value).ok()
}

/// Returns the writes that append a record.
pub(crate) fn writes(state: &State, record: &Record) -> Vec<CellWrite> {
    let held = state.cell(&head()).map(|cell| cell.modify_revision);
    let (line, end) = chain::append(&link(state, &head()).unwrap_or_default(), record);
    let mut writes = vec![
        put(
            head(),
            held.map_or(Expected::Absent, Expected::Written),
            serde_json::to_vec(&end).unwrap_or_default(),
        ),
        put(of_number(end.number), Expected::Any, line),
    ];
    if let Some(old) = end.number.checked_sub(MOST).filter(|old| *old > 0) {
        let key = of_number(old);
        writes.push(CellWrite { key, expected: Expected::Any, fate: Fate::Removed });
    }
    writes
}

/// Returns the write that stores a node's checkpoint.
pub(crate) fn remember(node: &str, end: &Link) -> CellWrite {
    put(anchor(node), Expected::Any, serde_json::to_vec(end).unwrap_or_default())
}

/// Returns a node's last replicated checkpoint.
pub(crate) fn remembered(state: &State, node: &str) -> Option<Link> {
    link(state, &anchor(node))
}

/// Returns the records, oldest first.
pub(crate) fn records(state: &State) -> impl Iterator<Item = Record> {
    let lines = state.cells_under(Table::Audit, RECORDS).map(|(_, cell)| &cell.value);
    lines.filter_map(|line| serde_json::from_slice(line).ok())
}

/// Verifies the chain.
pub(crate) fn check(state: &State) -> ChainCheck {
    let (mut before, mut records) = (None, 0);
    for (key, cell) in state.cells_under(Table::Audit, RECORDS) {
        let line = String::from_utf8_lossy(&cell.value);
        match chain::follow(before.as_ref(), &line) {
            Ok((_, link)) => (before, records) = (Some(link), records + 1),
            Err(why) => {
                let number = key.name.trim_start_matches(RECORDS).trim_start_matches('0');
                return ChainCheck {
                    records,
                    fault: Some(format!("replicated record {number}: {why}")),
                };
            }
        }
    }
    let is_whole = before == link(state, &head());
    let fault = (!is_whole).then(|| "the newest replicated records are missing".to_owned());
    ChainCheck { records, fault }
}
