//! Each key is a linearizable register: its operations have a total order that respects real time
//! and explains every result.
//!
//! The search is the Wing and Gong algorithm with Lowe's memoization. It appends one operation at a
//! time, and visits each combination of linearized operations and register value once. Three rules
//! prune it:
//!
//! - An operation with an unknown outcome may take effect at any time after its invocation, or
//!   never. It is tried only where the next operation is invalid without it; elsewhere it could
//!   equally be delayed or omitted.
//! - An order is dropped if another reached the same state with a subset of its unknown operations.
//! - Acknowledged writes are tried only in revision order, which is itself a guarantee.

use std::collections::{HashMap, HashSet};

use quorate_core::time::Revision;

use crate::history::{Action, History, Operation, Outcome, Value};

/// Maximum number of states to visit before the search aborts.
const MAX_STATES: usize = 4_000_000;

/// The result of a search.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Linearizable,
    /// Not linearizable. Holds the length and final register value of the longest valid order.
    NotLinearizable {
        linearized: usize,
        register: Option<Value>,
    },
    SearchLimitReached,
}

/// Checks every key of the history and returns the violations.
pub(crate) fn check(history: &History, keys: usize) -> Vec<String> {
    let mut violations = Vec::new();
    for key in 0..keys {
        let operations: Vec<_> = history
            .operations
            .iter()
            .filter(|it| it.key == key && is_relevant(it))
            .copied()
            .collect();
        match search(&operations) {
            Verdict::Linearizable => {}
            verdict @ (Verdict::NotLinearizable { .. } | Verdict::SearchLimitReached) => {
                let around = operations.len().saturating_sub(40);
                let shown: Vec<_> =
                    operations[around..].iter().map(|it| format!("\n  {it:?}")).collect();
                let shown = shown.concat();
                violations.push(format!("key{key} is not linearizable: {verdict:?}{shown}"));
            }
        }
    }
    violations
}

/// Returns whether the search must consider an operation. A read without a response constrains
/// nothing, and a rejected write must have no effect.
fn is_relevant(operation: &Operation) -> bool {
    match operation.outcome {
        Outcome::Unknown => operation.action != Action::Read,
        Outcome::Rejected => false,
        Outcome::Done(_)
        | Outcome::RemovedOrAbsent(_)
        | Outcome::Mismatch(_)
        | Outcome::MismatchAtUnknownRevision
        | Outcome::Absent(_)
        | Outcome::Value(_) => true,
    }
}

/// Returns the register value after an operation, or `None` if its outcome is impossible in this
/// state.
fn step(operation: &Operation, register: Option<Value>) -> Option<Option<Value>> {
    let fits = |fits: bool, after: Option<Value>| fits.then_some(after);
    match (operation.action, operation.outcome) {
        (Action::Publish(value), Outcome::Done(_) | Outcome::Unknown) => Some(Some(value)),
        (Action::CompareAndSet { expected, value }, Outcome::Done(_) | Outcome::Unknown) => {
            fits(register.is_none_or(|stored| stored == expected), Some(value))
        }
        (
            Action::CompareAndSet { expected, .. },
            Outcome::Mismatch(_) | Outcome::MismatchAtUnknownRevision,
        ) => fits(register.is_some_and(|stored| stored != expected), register),
        (Action::Remove, Outcome::Done(_) | Outcome::Unknown) => fits(register.is_some(), None),
        (Action::Remove, Outcome::RemovedOrAbsent(_)) => Some(None),
        (Action::Remove, Outcome::Absent(_)) => fits(register.is_none(), None),
        (Action::Read, Outcome::Value(value)) => fits(register == value, register),
        _ => None,
    }
}

type OperationSet = Vec<u64>;

/// A partial linearization and the resulting register value.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Order {
    linearized: OperationSet,
    register: Option<Value>,
    /// If the last linearized operation has an unknown outcome, the register value before it. The
    /// search tries such an operation only where the next one needs it, so the next one must be
    /// invalid for this value.
    without_last: Option<Option<Value>>,
}

fn contains(linearized: &OperationSet, at: usize) -> bool {
    linearized[at / 64] & (1 << (at % 64)) != 0
}

/// The partial linearizations visited so far, grouped by their operations with known outcomes and
/// their register value.
struct VisitedOrders {
    known: OperationSet,
    orders: HashMap<(OperationSet, Option<Value>), Vec<OperationSet>>,
}

impl VisitedOrders {
    fn new(operations: &[Operation], words: usize) -> Self {
        let mut known = vec![0; words];
        for at in (0..operations.len()).filter(|at| operations[*at].outcome != Outcome::Unknown) {
            known[at / 64] |= 1 << (at % 64);
        }
        Self { known, orders: HashMap::new() }
    }

    /// Records a partial linearization. Returns false if another one reached the same state with a
    /// subset of its operations with unknown outcomes.
    fn record_if_minimal(&mut self, Order { linearized, register, .. }: &Order) -> bool {
        let known = linearized
            .iter()
            .zip(&self.known)
            .map(|(linearized, known)| linearized & known)
            .collect();
        let others = self.orders.entry((known, *register)).or_default();
        let is_subset =
            |part: &OperationSet| part.iter().zip(linearized).all(|(part, all)| part & !all == 0);
        let is_minimal = !others.iter().any(|other| other != linearized && is_subset(other));
        if is_minimal {
            others.push(linearized.clone());
        }
        is_minimal
    }
}

/// Searches for a linearization.
pub(crate) fn search(operations: &[Operation]) -> Verdict {
    let words = operations.len().div_ceil(64).max(1);
    let mut visited: HashSet<Order> = HashSet::new();
    let mut reached = VisitedOrders::new(operations, words);
    let nothing = Order { linearized: vec![0; words], register: None, without_last: None };
    let mut open: Vec<(Order, usize)> = vec![(nothing, 0)];
    let mut longest = (0, None);
    while let Some((Order { linearized, register, without_last }, count)) = open.pop() {
        if count > longest.0 {
            longest = (count, register);
        }
        // The earliest return among the remaining operations. Nothing invoked after it can go next.
        let left = || (0..operations.len()).filter(|at| !contains(&linearized, *at));
        let Some(bound) = left().filter_map(|at| operations[at].definite_return_time()).min()
        else {
            return Verdict::Linearizable;
        };
        let min_revision: Option<Revision> =
            left().filter_map(|at| operations[at].outcome.revision()).min();
        let mut next: Vec<usize> = left()
            .filter(|at| operations[*at].invoked < bound)
            .filter(|at| {
                operations[*at].outcome.revision().is_none_or(|it| Some(it) == min_revision)
            })
            .collect();
        // Removals with unknown outcomes are interchangeable, so try only one.
        let is_removal = |at: usize| {
            (operations[at].action, operations[at].outcome) == (Action::Remove, Outcome::Unknown)
        };
        let removal = next.iter().copied().find(|at| is_removal(*at));
        next.retain(|at| !is_removal(*at) || Some(*at) == removal);
        // The stack pops the last entry first, so known outcomes are tried first, by return time.
        next.sort_by_key(|at| {
            std::cmp::Reverse(operations[*at].definite_return_time().unwrap_or(u64::MAX))
        });
        for at in next {
            let Some(after) = step(&operations[at], register) else { continue };
            if without_last.is_some_and(|before| step(&operations[at], before).is_some()) {
                continue;
            }
            let mut more = linearized.clone();
            more[at / 64] |= 1 << (at % 64);
            let is_unknown = operations[at].outcome == Outcome::Unknown;
            let without_last = is_unknown.then_some(register);
            let order = Order { linearized: more, register: after, without_last };
            if visited.insert(order.clone()) && reached.record_if_minimal(&order) {
                open.push((order, count + 1));
            }
        }
        if visited.len() > MAX_STATES {
            return Verdict::SearchLimitReached;
        }
    }
    Verdict::NotLinearizable { linearized: longest.0, register: longest.1 }
}

impl Operation {
    /// Returns the completion time if the outcome is known.
    fn definite_return_time(&self) -> Option<u64> {
        self.returned.filter(|_| self.outcome != Outcome::Unknown)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn operation(action: Action, invoked: u64, returned: u64, outcome: Outcome) -> Operation {
        Operation { client: 0, key: 0, action, invoked, returned: Some(returned), outcome }
    }

    #[test]
    fn search_accepts_only_linearizable_histories() {
        let done = |revision| Outcome::Done(Revision(revision));
        let publish = |value, invoked, returned, outcome| {
            operation(Action::Publish(value), invoked, returned, outcome)
        };
        let read = |value, invoked, returned| {
            operation(Action::Read, invoked, returned, Outcome::Value(value))
        };
        let compare = |expected, value, invoked, returned, outcome| {
            let action = Action::CompareAndSet { expected, value };
            operation(action, invoked, returned, outcome)
        };
        let mismatch = Outcome::Mismatch(Revision(2));
        let cases: Vec<(&str, Vec<Operation>, bool)> = vec![
            ("empty history", vec![], true),
            ("write, read", vec![publish(1, 1, 2, done(1)), read(Some(1), 3, 4)], true),
            ("stale read", vec![publish(1, 1, 2, done(1)), read(None, 3, 4)], false),
            (
                "read concurrent with a write",
                vec![publish(1, 1, 9, done(1)), read(None, 2, 3)],
                true,
            ),
            (
                "new value, then old value",
                vec![publish(1, 1, 9, done(1)), read(Some(1), 2, 3), read(None, 4, 5)],
                false,
            ),
            (
                "an unknown write appears late",
                vec![publish(1, 1, 2, Outcome::Unknown), read(None, 3, 4), read(Some(1), 5, 6)],
                true,
            ),
            (
                "an unknown write disappears",
                vec![publish(1, 1, 2, Outcome::Unknown), read(Some(1), 3, 4), read(None, 5, 6)],
                false,
            ),
            (
                "revisions contradict real time",
                vec![publish(1, 1, 2, done(7)), publish(2, 3, 4, done(6))],
                false,
            ),
            (
                "compare and set",
                vec![publish(1, 1, 2, done(1)), compare(1, 2, 3, 4, done(2)), read(Some(2), 5, 6)],
                true,
            ),
            (
                "compare-and-set succeeds with the wrong value",
                vec![publish(1, 1, 2, done(1)), compare(9, 2, 3, 4, done(2))],
                false,
            ),
            (
                "spurious mismatch",
                vec![publish(1, 1, 2, done(1)), compare(1, 2, 3, 4, mismatch)],
                false,
            ),
        ];
        for (name, operations, is_good) in cases {
            assert_eq!(search(&operations) == Verdict::Linearizable, is_good, "{name}");
        }
    }

    /// Without pruning, the search would try each write at every position and exceed `MAX_STATES`.
    #[test]
    fn search_terminates_with_many_unknown_writes() {
        let unknown = |value| operation(Action::Publish(value), 1, 2, Outcome::Unknown);
        let read = |value, at| operation(Action::Read, at, at + 1, Outcome::Value(value));
        let mut operations: Vec<_> = (1..=60).map(unknown).collect();
        for value in 1..=30 {
            operations.push(read(Some(value), 10 * u64::from(value)));
        }
        assert_eq!(search(&operations), Verdict::Linearizable);
        operations.push(read(Some(7), 1000));
        assert!(
            matches!(search(&operations), Verdict::NotLinearizable { .. }),
            "an overwritten value must not reappear"
        );
    }

    /// After a removal any compare-and-set can succeed, and after that any removal can. With
    /// unknown outcomes, there are too many such chains to enumerate.
    #[test]
    fn search_terminates_with_mutually_enabling_unknown_writes() {
        let unknown = |action| operation(action, 3, 4, Outcome::Unknown);
        let mut operations = vec![operation(Action::Publish(1), 1, 2, Outcome::Done(Revision(1)))];
        for value in 10..40 {
            operations.push(unknown(Action::Remove));
            operations.push(unknown(Action::CompareAndSet { expected: 99, value }));
        }
        for (read, is_good) in [(10, true), (39, true), (77, false)] {
            let read = operation(Action::Read, 5, 6, Outcome::Value(Some(read)));
            let verdict = search(&[&operations[..], &[read]].concat());
            assert_ne!(verdict, Verdict::SearchLimitReached);
            assert_eq!(verdict == Verdict::Linearizable, is_good);
        }
    }
}
