//! A namespace's stored policy, and its requirements for a change.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use parking_lot::Mutex;
use quorate_core::content::Md5;
use quorate_core::key::GroupKey;
use quorate_core::model::config::ConfigEntry;
use quorate_core::model::policy::is_policy_key;
use quorate_core::store::State;
use quorate_core::time::Revision;
use quorate_raft::node::Node;

use super::document::PolicyDocument;
use super::ended_periods::{self, FreezePeriod};
use super::freeze;
use super::parser::{built_in_strategies, parse_stored};
use crate::domain::operation::config_kind::ConfigKind;
use crate::domain::operation::policy_violation::ActiveFreeze;
use crate::domain::operation::policy_violation::InvalidPolicy;
use crate::domain::operation::policy_violation::{DirectWrite, PolicyViolation};
use crate::domain::operation::query_snapshot::QuerySnapshot;
use crate::domain::policy::strategy::Strategy;

/// Maximum number of namespaces whose parsed policy is cached. At the limit the cache is cleared.
const MAX_CACHED_POLICIES: usize = 256;

type ParsedPolicy = Arc<Result<PolicyDocument, InvalidPolicy>>;

/// A parsed policy and the version of the config that it was parsed from.
struct CachedPolicy {
    revision: Revision,
    /// Distinguishes clusters that share a process and reach the same revision, as in tests.
    md5: Md5,
    parsed: ParsedPolicy,
}

static CACHE: Mutex<BTreeMap<String, CachedPolicy>> = Mutex::new(BTreeMap::new());

/// The policy of a namespace that has none.
static EMPTY: LazyLock<ParsedPolicy> = LazyLock::new(|| {
    Arc::new(Ok(PolicyDocument { strategies: built_in_strategies(), ..PolicyDocument::default() }))
});

fn parse_cached(namespace: &str, entry: &ConfigEntry) -> ParsedPolicy {
    let revision = entry.modify_revision();
    let md5 = entry.md5();
    if let Some(cached) = CACHE.lock().get(namespace)
        && (cached.revision, cached.md5) == (revision, md5)
    {
        return Arc::clone(&cached.parsed);
    }
    let parsed = Arc::new(parse_stored(&entry.content()));
    let mut cache = CACHE.lock();
    if cache.len() >= MAX_CACHED_POLICIES && !cache.contains_key(namespace) {
        cache.clear();
    }
    cache.insert(namespace.to_owned(), CachedPolicy { revision, md5, parsed: Arc::clone(&parsed) });
    parsed
}

/// The policy of one namespace at one revision.
#[derive(Debug, Clone)]
pub(crate) struct NamespacePolicy {
    namespace: String,
    revision: Option<Revision>,
    parsed: ParsedPolicy,
    ended_periods: Vec<FreezePeriod>,
}

/// The protection of one config.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Protection<'a> {
    /// The index of the rule that applies.
    pub(crate) rule: Option<usize>,
    pub(crate) approvals: u32,
    pub(crate) strategy: Option<&'a str>,
    /// Whether the policy's freezes apply.
    pub(crate) is_freezable: bool,
}

/// A policy's requirements for a change of several configs.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Requirements {
    /// The highest number of approvals that one of the configs needs.
    pub(crate) approvals: u32,
    /// The name of the strategy with which updates must be rolled out.
    pub(crate) strategy: Option<String>,
    pub(crate) freeze: Option<ActiveFreeze>,
    /// Whether one of the configs is the policy, which is never staged.
    pub(crate) changes_policy: bool,
}

impl NamespacePolicy {
    /// Returns a namespace's policy. Without one, the result requires nothing.
    pub(crate) fn load(state: &State, namespace: &str) -> Self {
        let ended_periods = ended_periods::load(state, namespace);
        Self { ended_periods, ..Self::from_entry(namespace, state.policy(namespace)) }
    }

    /// Like [`Self::load`], for the state that this node has applied.
    pub(crate) fn current(node: &Node, namespace: &str) -> Self {
        // Copy the entry, so that the policy is not parsed under the store's lock.
        let (entry, ended_periods) = node.store().with_state(|state| {
            (state.policy(namespace).cloned(), ended_periods::load(state, namespace))
        });
        Self { ended_periods, ..Self::from_entry(namespace, entry.as_ref()) }
    }

    /// Like [`Self::load`], for the state that a query reads.
    pub(crate) fn at(snapshot: &QuerySnapshot, namespace: &str) -> Self {
        Self::load(&snapshot.state, namespace)
    }

    /// Like [`Self::load`], for the policy's config alone, without the ended periods.
    pub(crate) fn from_entry(namespace: &str, entry: Option<&ConfigEntry>) -> Self {
        Self {
            namespace: namespace.to_owned(),
            revision: entry.map(ConfigEntry::modify_revision),
            parsed: entry.map_or_else(|| Arc::clone(&EMPTY), |it| parse_cached(namespace, it)),
            ended_periods: Vec::new(),
        }
    }

    /// Returns the policy that a namespace would have with this content, or without a policy. It has
    /// no revision.
    pub(crate) fn draft(namespace: &str, content: Option<&[u8]>) -> Self {
        let parsed = content.map_or_else(|| Arc::clone(&EMPTY), |it| Arc::new(parse_stored(it)));
        Self { namespace: namespace.to_owned(), revision: None, parsed, ended_periods: Vec::new() }
    }

    /// Returns the policy with these periods of its weekly freezes ended too.
    pub(crate) fn ending(mut self, periods: &[FreezePeriod]) -> Self {
        self.ended_periods.extend_from_slice(periods);
        self
    }

    /// Returns the periods of weekly freezes that were ended early. Some may be over.
    pub(crate) fn ended_periods(&self) -> &[FreezePeriod] {
        &self.ended_periods
    }

    /// Returns the periods that would be in effect at `now_ms`, had they not been ended.
    pub(crate) fn ended_periods_at(&self, now_ms: u64) -> Vec<FreezePeriod> {
        let freezes = self.document().map(|it| it.freezes.as_slice()).unwrap_or_default();
        let is_current = |period: &FreezePeriod| {
            freezes.iter().any(|it| it.window.period_at(now_ms) == Some(*period))
        };
        self.ended_periods.iter().copied().filter(is_current).collect()
    }

    /// Returns the revision of the policy's config, or `None` if the namespace has no policy.
    pub(crate) const fn revision(&self) -> Option<Revision> {
        self.revision
    }

    /// Returns the parsed policy.
    ///
    /// # Errors
    /// The stored policy is invalid. A version without policies may have stored it.
    pub(crate) fn document(&self) -> Result<&PolicyDocument, PolicyViolation> {
        self.parsed.as_ref().as_ref().map_err(|cause| PolicyViolation::InvalidStoredPolicy {
            namespace: self.namespace.clone(),
            cause: cause.clone(),
        })
    }

    /// Returns a strategy of the policy, or the built-in one.
    pub(crate) fn strategy(&self, name: &str) -> Option<&Strategy> {
        self.parsed.as_ref().as_ref().ok()?.strategies.get(name)
    }

    /// Returns the protection of a config in this namespace.
    ///
    /// # Errors
    /// The stored policy is invalid. That blocks every config but the policy itself, which an
    /// administrator must be able to repair.
    pub(crate) fn protection(&self, key: &GroupKey) -> Result<Protection<'_>, PolicyViolation> {
        // No rule applies to the policy. Otherwise a rule could exempt it, or a freeze could block
        // the change that ends the freeze.
        if is_policy_key(key) {
            let approvals = self.document().map_or(0, PolicyDocument::max_approvals);
            return Ok(Protection { approvals, ..Protection::default() });
        }
        let has_clients = match ConfigKind::by_name(key.parts()) {
            ConfigKind::Ordinary | ConfigKind::McpServer | ConfigKind::Agent => true,
            // Only the server reads these, so there are no clients to stage a change for.
            ConfigKind::Rules => false,
            // This is the progress for all namespaces, and no application reads it.
            ConfigKind::MigrationState => return Ok(Protection::default()),
        };
        let Some((index, rule)) = self.document()?.rule_for(key) else {
            return Ok(Protection::default());
        };
        Ok(Protection {
            rule: Some(index),
            approvals: rule.approvals,
            strategy: rule.strategy.as_deref().filter(|_| has_clients),
            is_freezable: rule.freeze,
        })
    }

    /// Returns the requirements for changing these configs at `now_ms`.
    ///
    /// # Errors
    /// The stored policy is invalid, or the configs require different strategies.
    pub(crate) fn requirements<'a>(
        &self,
        keys: impl IntoIterator<Item = &'a GroupKey>,
        now_ms: u64,
    ) -> Result<Requirements, PolicyViolation> {
        let mut required = Requirements::default();
        let mut is_freezable = false;
        for key in keys {
            let protection = self.protection(key)?;
            required.approvals = required.approvals.max(protection.approvals);
            required.changes_policy |= is_policy_key(key);
            is_freezable |= protection.is_freezable;
            if let Some(strategy) = protection.strategy {
                let first = required.strategy.get_or_insert_with(|| strategy.to_owned());
                if first != strategy {
                    let first = first.clone();
                    let second = strategy.to_owned();
                    return Err(PolicyViolation::DifferentStrategies { first, second });
                }
            }
        }
        required.freeze = self.active_freeze(now_ms).filter(|_| is_freezable);
        Ok(required)
    }

    /// Returns the freeze that applies to any of these configs at `now_ms`.
    ///
    /// # Errors
    /// The stored policy is invalid.
    pub(crate) fn freeze<'a>(
        &self,
        keys: impl IntoIterator<Item = &'a GroupKey>,
        now_ms: u64,
    ) -> Result<Option<ActiveFreeze>, PolicyViolation> {
        for key in keys {
            if self.protection(key)?.is_freezable {
                return Ok(self.active_freeze(now_ms));
            }
        }
        Ok(None)
    }

    /// Returns the freeze that is in effect at `now_ms` for the rules that allow freezes.
    pub(crate) fn active_freeze(&self, now_ms: u64) -> Option<ActiveFreeze> {
        let document = self.document().ok().filter(|it| it.has_freezable_rule())?;
        freeze::active(&document.freezes, &self.ended_periods, now_ms)
    }

    /// Returns the number of approvals needed to replace the policy with `content`. Adding a freeze
    /// needs none.
    pub(crate) fn approvals_to_publish(&self, content: &[u8], now_ms: u64) -> u32 {
        let Ok(current) = self.document() else { return 0 };
        let next = parse_stored(content);
        let is_extension = next.is_ok_and(|next| current.is_only_extended_by(&next, now_ms));
        if is_extension { 0 } else { current.max_approvals() }
    }

    /// Checks that a config may be changed without a rollout.
    ///
    /// # Errors
    /// [`PolicyViolation`].
    pub(crate) fn check_direct_write(
        &self,
        key: &GroupKey,
        write: DirectWrite,
        now_ms: u64,
    ) -> Result<(), PolicyViolation> {
        let Protection { approvals, strategy, is_freezable, rule: _ } = self.protection(key)?;
        if is_freezable && let Some(freeze) = self.active_freeze(now_ms) {
            Err(PolicyViolation::Frozen { key: key.clone(), freeze })
        } else if approvals > 0 {
            Err(PolicyViolation::ApprovalRequired { key: key.clone(), approvals, write })
        } else if let Some(strategy) = strategy {
            Err(PolicyViolation::RolloutRequired {
                key: key.clone(),
                strategy: strategy.to_owned(),
                write,
            })
        } else {
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const POLICY: &str = r#"{
        "rules": [
            {"group": "dubbo"},
            {"group": "QUORATE", "dataId": "policy*"},
            {"group": "pay", "approvals": 2, "strategy": "fast"},
            {"dataId": "*.json", "approvals": 1, "strategy": "standard", "freeze": true}
        ],
        "strategies": {"fast": {"steps": [{"percent": 100, "bake": "1m"}]}},
        "freezes": [{"from": "1970-01-01T00:00:01Z", "until": "1970-01-01T00:00:02Z"}]
    }"#;
    const FROZEN_MS: u64 = 1500;

    fn policy(content: &str) -> NamespacePolicy {
        NamespacePolicy::draft("public", Some(content.as_bytes()))
    }

    fn key(name: &str) -> GroupKey {
        let (group, data_id) = name.split_once('/').unwrap();
        GroupKey::parse("public", group, data_id).unwrap()
    }

    #[test]
    fn requirements_follow_first_matching_rule_of_each_key() {
        let policy = policy(POLICY);
        for (names, approvals, strategy, is_frozen) in [
            (&["dubbo/a.json", "G/a.yaml", "QUORATE/migration.json"][..], 0, None, false),
            (&["pay/a.json", "dubbo/a"], 2, Some("fast"), false),
            (&["G/a.yaml", "G/a.json"], 1, Some("standard"), true),
            (&["QUORATE/validation.json"], 1, None, true),
            (&["QUORATE/policy.json"], 2, None, false),
        ] {
            let keys: Vec<_> = names.iter().map(|name| key(name)).collect();
            let required = policy.requirements(&keys, FROZEN_MS).unwrap();
            assert_eq!(
                (required.approvals, required.strategy.as_deref(), required.freeze.is_some()),
                (approvals, strategy, is_frozen),
                "{names:?}"
            );
            assert_eq!(policy.freeze(&keys, FROZEN_MS), Ok(required.freeze));
            assert_eq!(policy.freeze(&keys, 2000), Ok(None));
        }
        let mixed = policy.requirements(&[key("pay/a"), key("G/a.json")], 0);
        assert!(matches!(mixed, Err(PolicyViolation::DifferentStrategies { .. })), "{mixed:?}");
    }

    #[test]
    fn invalid_stored_policy_blocks_everything_but_its_repair() {
        let policy = policy("rules: []");
        let blocked = policy.check_direct_write(&key("G/a"), DirectWrite::Config, 0);
        assert!(matches!(blocked, Err(PolicyViolation::InvalidStoredPolicy { .. })), "{blocked:?}");
        assert!(policy.freeze(&[key("G/a")], 0).is_err());
        assert_eq!(
            policy.check_direct_write(&key("QUORATE/policy.json"), DirectWrite::Config, 0),
            Ok(())
        );
    }

    #[test]
    fn policy_change_needs_approvals_unless_it_only_adds_freezes() {
        let added = r#""freezes": [{"weekly": "Fri 18:00-Mon 08:00", "utcOffset": "+08:00"}, "#;
        for (from, to, now_ms, approvals) in [
            (r#""freezes": ["#, added, FROZEN_MS, 0),
            ("00:00:02Z", "00:00:01.2Z", FROZEN_MS, 2),
            ("00:00:02Z", "00:00:01.2Z", 2000, 0),
            (r#""approvals": 1"#, r#""approvals": 0"#, 0, 2),
            (r#""freezes": ["#, r#""exemptDubbo": true, "freezes": ["#, 0, 2),
            (r#""bake": "1m""#, r#""bake": "30s""#, 0, 2),
        ] {
            let next = POLICY.replace(from, to);
            assert_eq!(
                policy(POLICY).approvals_to_publish(next.as_bytes(), now_ms),
                approvals,
                "{to}"
            );
        }
    }
}
