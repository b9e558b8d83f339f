//! Tests of the sharing rule, with a shared capacity of 320 and a reserve of 10.

use std::sync::Arc;

use super::*;

fn pool(retention: Duration) -> Arc<CapacityPool> {
    CapacityPool::new("items", SharedCapacity::new(320, retention))
}

/// Takes single items until the namespace is rejected or has `count` more.
fn take(pool: &Arc<CapacityPool>, namespace: &str, count: usize) -> Vec<CapacityPermit> {
    (0..count).map_while(|_| pool.acquire(Tenant::namespace(namespace), 1).ok()).collect()
}

#[test]
fn growing_namespace_is_rejected_and_named_whatever_its_size() {
    for healthy in [0, 20, 300] {
        let pool = pool(RECONNECT_TIME);
        let _pay = take(&pool, "pay", healthy);
        let shop = take(&pool, "shop", 3200);
        assert_eq!(shop.len(), 330 - healthy);
        assert_eq!(take(&pool, "pay", 10).len(), 10);
        let report = pool.observe(Duration::from_hours(1)).unwrap();
        assert_eq!(report.describe_tenants(), "Growth has been rejected for namespace \"shop\"");
        assert_eq!(take(&pool, "shop", 1).len(), 0);
    }
}

#[test]
fn level_outlasts_a_reconnect_but_not_a_departure() {
    let pool = pool(RECONNECT_TIME);
    let pay = take(&pool, "pay", 300);
    let _shop = take(&pool, "shop", 3200);
    drop(pay);
    pool.observe(RECONNECT_TIME / 2);
    assert_eq!(take(&pool, "shop", 3200).len(), 0);
    assert_eq!(take(&pool, "pay", 310).len(), 310);

    pool.observe(RECONNECT_TIME);
    pool.observe(RECONNECT_TIME);
    assert_eq!(take(&pool, "shop", 3200).len(), 300);
}

#[test]
fn room_of_a_stopped_leak_is_available_at_once() {
    let pool = pool(RECONNECT_TIME);
    let shop = take(&pool, "shop", 3200);
    assert_eq!(take(&pool, "pay", 20).len(), 10);
    drop(shop);
    assert_eq!(pool.observe(Duration::ZERO), None);
    assert_eq!(take(&pool, "pay", 3200).len(), 330);
}

#[test]
fn without_retention_any_namespace_can_use_freed_room() {
    let pool = pool(Duration::ZERO);
    let pay = take(&pool, "pay", 300);
    let _shop = take(&pool, "shop", 3200);
    drop(pay);
    assert_eq!(take(&pool, "shop", 3200).len(), 300);
}

#[test]
fn total_bounds_many_namespaces() {
    let pool = pool(RECONNECT_TIME);
    let all: Vec<_> = (0..100).flat_map(|n| take(&pool, &n.to_string(), 3200)).collect();
    assert_eq!(all.len(), 400);
}

#[test]
fn alarm_names_the_largest_namespaces_from_80_percent() {
    let pool = pool(RECONNECT_TIME);
    let _held = (take(&pool, "", 64), take(&pool, "shop", 191));
    assert_eq!(pool.observe(Duration::ZERO), None);
    let _one_more = take(&pool, "shop", 1);
    assert_eq!(
        pool.observe(Duration::ZERO).unwrap().describe_tenants(),
        "Largest: namespace \"shop\" (75%), namespace \"public\" (25%)"
    );
}

#[test]
fn usage_that_was_not_admitted_leaves_the_reserves() {
    let capacity = SharedCapacity::new(320, Duration::ZERO);
    let mut guard = CapacityGuard::default();
    let [shop, pay] = ["shop", "pay"].map(Tenant::namespace);
    let mut usage = TenantUsage::from_iter([(shop.clone(), 320)]);
    assert!(guard.admit(capacity, &usage, &shop, 1));
    usage.add(&shop, 200);
    assert!(!guard.admit(capacity, &usage, &shop, 1));
    assert!(guard.admit(capacity, &usage, &pay, 10));
}
