//! Tests of which history entries a size limit evicts, and of the namespaces' floors.

use super::change_log::{apply, reloaded, store_at_level, trim};
use super::publish;
use crate::command::{Command, Publish, Remove, WriteSource};
use crate::key::GroupKey;
use crate::model::history::{MAX_BYTES, MAX_NAMESPACE_FLOORS};
use crate::store::{HistoryMeasure, Store};

fn key(namespace: &str, number: usize) -> GroupKey {
    GroupKey::parse(namespace, "G", &number.to_string()).unwrap()
}

fn write(store: &Store, key: &GroupKey, content: &str, times: usize) {
    let Command::Publish(template) = publish(0, content, None) else { unreachable!() };
    for _ in 0..times {
        apply(store, Command::Publish(Publish { key: key.clone(), ..template.clone() }));
    }
}

/// Reduces the history to the size of this number of small entries.
fn evict_to(store: &Store, entries: u64) {
    let ids = store.snapshot().select_history_evictions(HistoryMeasure::Stored, entries * 2060);
    apply(store, Command::EvictHistory(ids));
}

#[test]
fn rarely_changed_configs_keep_versions_during_any_loop() {
    for (keys, deletes) in [(10, false), (usize::MAX, false), (usize::MAX, true)] {
        let store = store_at_level(11);
        let rare = [key("pay", 0), key("shop", 9999)];
        rare.iter().for_each(|key| write(&store, key, "x", 5));
        for number in 0..1000 {
            let key = key("shop", number % keys);
            write(&store, &key, "x", 1);
            if deletes {
                apply(&store, Command::Remove(Remove::new(key, WriteSource::default())));
            }
            evict_to(&store, 100);
        }
        let state = store.snapshot();
        assert_eq!(state.history_count(), 100);
        assert_eq!(rare.map(|key| state.config_history(&key).count()), [5, 5]);
        assert_eq!(state.history_loss(|it| it == "pay").removed_id, 0);
        assert_eq!(state.history_loss(|it| it == "shop").floor.id > 0, keys > 10);
        assert_eq!(reloaded(&state).hash(), state.hash());
    }
}

#[test]
fn larger_namespace_keeps_equal_share() {
    let store = store_at_level(11);
    let keys = [key("pay", 0), key("pay", 1), key("shop", 0)];
    keys.iter().zip([85, 5, 90]).for_each(|(key, times)| write(&store, key, "x", times));
    evict_to(&store, 100);
    assert_eq!(keys.map(|key| store.snapshot().config_history(&key).count()), [45, 5, 50]);
}

#[test]
fn eviction_skips_newest_entry_and_leaves_no_hole_in_config() {
    let store = store_at_level(11);
    write(&store, &key("pay", 0), "x", 3);
    write(&store, &key("pay", 1), "x", 1);
    apply(&store, Command::EvictHistory(vec![2, 4, 99, 1, 1]));
    assert_eq!(store.snapshot().all_history().map(|it| it.id).collect::<Vec<_>>(), [2, 3, 4]);
}

#[test]
fn floors_are_bounded_and_expire_with_history() {
    let store = store_at_level(11);
    (1..=1000).for_each(|id| write(&store, &key(&format!("n{id}"), 0), "x", 1));
    evict_to(&store, 0);
    let state = reloaded(&store.snapshot());
    assert!(state.header_record().len() < MAX_NAMESPACE_FLOORS * 32);
    for id in 1..1000 {
        let name = format!("n{id}");
        assert!(state.history_loss(|it| it == name).floor.id >= id);
    }
    apply(&store, trim(u64::MAX, 0));
    assert!(store.snapshot().header_record().len() < 200);
}

#[test]
#[ignore = "long-faults: holds more than 1 GiB of history in memory"]
fn apply_evicts_oldest_below_level_11_and_then_largest_namespace() {
    for (level, kept) in [(10, 0), (11, 2)] {
        let store = store_at_level(level);
        write(&store, &key("pay", 0), "x", 2);
        (0..2).for_each(|number| write(&store, &key("shop", number), &"x".repeat(8 << 20), 72));
        let state = store.snapshot();
        assert!(state.history_bytes() <= MAX_BYTES);
        assert_eq!(state.config_history(&key("pay", 0)).count(), kept);
    }
}
