//! The periods of weekly freezes that were ended early.
//!
//! They are stored beside the policy, not in it, so publishing a copy of the policy neither drops
//! nor adds one. Every write of them also publishes the policy, whose revision therefore guards both.

use quorate_core::model::kv::{KvKey, KvOp, Mutation, Precondition, SEPARATOR, Table};
use quorate_core::store::State;
use serde::{Deserialize, Serialize};

/// The feature level from which a period can be ended. An older node would still enforce it.
pub(crate) const LEVEL: u32 = 12;

/// The lifetime of a namespace's entry. A period is shorter than a week.
const TTL_MS: u64 = 8 * 24 * 60 * 60 * 1000;

/// One period of a weekly freeze.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct FreezePeriod {
    /// Start, in Unix milliseconds.
    pub from: u64,
    /// Planned end, in Unix milliseconds.
    pub until: u64,
}

fn key(namespace: &str) -> KvKey {
    KvKey::new(Table::Operations, &format!("ended-periods{SEPARATOR}{namespace}"))
}

/// Returns the ended periods of a namespace. An unreadable entry ends none.
pub(crate) fn load(state: &State, namespace: &str) -> Vec<FreezePeriod> {
    let entry = state.kv_entry(&key(namespace));
    entry.and_then(|entry| serde_json::from_slice(&entry.value).ok()).unwrap_or_default()
}

/// Returns the write that ends `periods`, and forgets those that are over. `None` if there are none.
pub(crate) fn add(
    state: &State,
    namespace: &str,
    periods: &[FreezePeriod],
    now_ms: u64,
) -> Option<KvOp> {
    if periods.is_empty() {
        return None;
    }
    let mut all = load(state, namespace);
    all.retain(|it| it.until > now_ms && !periods.contains(it));
    all.extend_from_slice(periods);
    Some(put(namespace, &all))
}

/// Returns the write that puts a period into effect again, or `None` if it was not ended.
pub(crate) fn remove(state: &State, namespace: &str, period: FreezePeriod) -> Option<KvOp> {
    let mut all = load(state, namespace);
    let index = all.iter().position(|it| *it == period)?;
    all.remove(index);
    Some(put(namespace, &all))
}

fn put(namespace: &str, periods: &[FreezePeriod]) -> KvOp {
    // Serializing numbers cannot fail.
    let value = serde_json::to_vec(periods).unwrap_or_default().into();
    let mutation = Mutation::Put { value, ttl_ms: Some(TTL_MS) };
    KvOp { key: key(namespace), precondition: Precondition::Any, mutation }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// No data fixture can check this, because the API shows only the current period.
    #[test]
    fn stored_periods_keep_the_format_of_level_12() {
        let stored = r#"[{"from":1,"until":2}]"#;
        let periods = [FreezePeriod { from: 1, until: 2 }];
        assert_eq!(serde_json::from_str::<Vec<FreezePeriod>>(stored).unwrap(), periods);

        let write = put("dev", &periods);
        assert_eq!(write.key, KvKey::new(Table::Operations, "ended-periods\u{2}dev"));
        assert_eq!(write.mutation, Mutation::Put { value: stored.into(), ttl_ms: Some(TTL_MS) });
    }
}
