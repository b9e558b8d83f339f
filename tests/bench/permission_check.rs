//! Microbenchmark of one authorization decision, without a running server.

use std::hint::black_box;
use std::time::Instant;

use quorate::testing::permissions::{Action, PermissionSet, ResourceKind, ResourcePath};

use crate::report::{Table, at_most};

/// Target for one decision, in nanoseconds.
const TARGET_NANOS: f64 = 1000.0;
const DECISIONS: u32 = 1_000_000;
/// Size of the largest permission set, which has one permission per group in each namespace.
const NAMESPACES: usize = 1000;
const GROUPS: usize = 100;

fn permission_set(permissions: impl Iterator<Item = String>) -> PermissionSet {
    let mut permission_set = PermissionSet::default();
    permissions.for_each(|resource| permission_set.grant(&resource, "r"));
    permission_set
}

/// Returns the mean time of one decision, in nanoseconds.
fn measure(permission_set: &PermissionSet, resource_path: ResourcePath<'_>) -> f64 {
    let started = Instant::now();
    for _ in 0..DECISIONS {
        black_box(black_box(permission_set).allows(Action::Read, black_box(resource_path)));
    }
    started.elapsed().as_secs_f64() * 1e9 / f64::from(DECISIONS)
}

/// Prints the decision time for small and large permission sets.
pub(crate) fn run() {
    let one = permission_set(std::iter::once("n-7:g-7:config/app-*".to_owned()));
    let all = (0..NAMESPACES * GROUPS)
        .map(|at| format!("n-{}:g-{}:config/app-*", at / GROUPS, at % GROUPS));
    let all = permission_set(all);
    let patterns = permission_set((0..GROUPS).map(|at| format!("n-7:g-{at}*:config/app-*")));
    let resource_path =
        |name| ResourcePath { namespace: "n-7", group: "g-7", kind: ResourceKind::Config, name };
    let mut table = Table::new(&["permissions of the caller", "allowed, ns", "denied, ns"]);
    for (name, permission_set) in [
        ("1", &one),
        ("100,000 in 1,000 namespaces", &all),
        ("100 group patterns in one namespace", &patterns),
    ] {
        let cell =
            |name| at_most(measure(permission_set, resource_path(name)), 0, Some(TARGET_NANOS));
        table.row(vec![name.to_owned(), cell("app-orders.yaml"), cell("other.yaml")]);
    }
    table.print("authorization: one decision for one key");
}
