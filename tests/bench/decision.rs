//! Microbenchmark of one authorization decision. Uses the server's policy code without running a
//! server.

#![allow(dead_code, unused_imports, reason = "the benchmark uses only part of the policy module")]

#[path = "../../crates/server/src/text/pattern.rs"]
pub(crate) mod pattern;
#[path = "../../crates/server/src/access/rules.rs"]
mod rules;

use std::hint::black_box;
use std::time::Instant;

use self::rules::{Action, Kind, Place, Rights};
use crate::report::{Table, at_most};

/// Target for one decision, in nanoseconds.
const CEILING: f64 = 1000.0;
const DECISIONS: u32 = 1_000_000;
/// Size of the largest permission set, which has one permission per group in each namespace.
const NAMESPACES: usize = 1000;
const GROUPS: usize = 100;

fn rights(permissions: impl Iterator<Item = String>) -> Rights {
    let mut rights = Rights::default();
    permissions.for_each(|resource| rights.grant(&resource, "r"));
    rights
}

/// Returns the mean time of one decision, in nanoseconds.
fn measure(rights: &Rights, place: Place<'_>) -> f64 {
    let begun = Instant::now();
    for _ in 0..DECISIONS {
        black_box(black_box(rights).may(Action::Read, black_box(place)));
    }
    begun.elapsed().as_secs_f64() * 1e9 / f64::from(DECISIONS)
}

/// Prints the decision time for small and large permission sets.
pub(crate) fn run() {
    let one = rights(std::iter::once("n-7:g-7:config/app-*".to_owned()));
    let all = (0..NAMESPACES * GROUPS)
        .map(|at| format!("n-{}:g-{}:config/app-*", at / GROUPS, at % GROUPS));
    let all = rights(all);
    let stars = rights((0..GROUPS).map(|at| format!("n-7:g-{at}*:config/app-*")));
    let place = |name| Place { namespace: "n-7", group: "g-7", kind: Kind::Config, name };
    let mut table = Table::new(&["permissions of the caller", "allowed, ns", "denied, ns"]);
    for (name, rights) in [
        ("1", &one),
        ("100,000 in 1,000 namespaces", &all),
        ("100 group patterns in one namespace", &stars),
    ] {
        let of = |name| at_most(measure(rights, place(name)), 0, Some(CEILING));
        table.row(vec![name.to_owned(), of("app-orders.yaml"), of("other.yaml")]);
    }
    table.print("authorization: one decision for one key");
}
