//! The `lastRefTime` of instance lists when the date changes.

use super::*;

/// Returns a registry and its date.
fn registry_at(epoch: u64, date_ms: u64) -> (Registry, Arc<AtomicU64>) {
    let date = Arc::new(AtomicU64::new(date_ms));
    let shared = Arc::clone(&date);
    (Registry::new(1, epoch, WallClock::new(move || shared.load(Ordering::Relaxed))), date)
}

#[tokio::test]
async fn list_time_increases_with_each_change_until_date_catches_up() {
    let (registry, date) = registry_at(1, 1000);
    let key = service("s");
    let client = ClientId::for_connection("a");
    let now = Instant::now();
    date.store(60_000, Ordering::Relaxed);
    let renewed = registry.refreshed_ms_if_unchanged(&key, registry.last_change(&key));
    assert_eq!(renewed, Some(60_000));
    date.store(2000, Ordering::Relaxed);
    let changes: [&dyn Fn(); 8] = [
        &|| registry.touch(&key),
        &|| registry.touch_all(),
        &|| _ = registry.register(&key, &client, [instance(80)].into(), now),
        &|| registry.touch(&key),
        &|| registry.touch_all(),
        &|| _ = registry.deregister(&key, &client, None, now),
        // Purging the tombstone drops the service's entry.
        &|| registry.write(|state| state.purge(state.local_set, u64::MAX)),
        &|| _ = registry.register(&key, &client, [instance(80)].into(), now),
    ];
    for (expected, change) in (60_001..).zip(changes) {
        change();
        assert_eq!(registry.view(&key).refreshed_ms, expected);
    }
    date.store(61_000, Ordering::Relaxed);
    assert_eq!(registry.view(&key).refreshed_ms, 61_000);
}

#[tokio::test]
async fn changes_of_other_services_barely_advance_list_time() {
    let (registry, _) = registry_at(1, 1000);
    (0..10_000).for_each(|number| registry.touch(&service(&number.to_string())));
    assert!(registry.view(&service("s")).refreshed_ms < 1050);
}

#[tokio::test]
async fn restored_records_carry_highest_date() {
    let (before, date) = registry_at(1, 60_000);
    assert_eq!(before.view(&service("s")).refreshed_ms, 60_000);
    date.store(2000, Ordering::Relaxed);
    let (after, _) = registry_at(2, 2000);
    assert!(before.parts().into_iter().all(|part| after.restore_orphaned(part, Instant::now())));
    assert_eq!(after.view(&service("s")).refreshed_ms, 60_000);
}
