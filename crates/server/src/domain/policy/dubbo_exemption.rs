//! The field `exemptDubbo` of a policy, which lets Dubbo publish its own data.

use std::time::Duration;

use quorate_core::command::{ExpectedMd5, ExpectedRevision, Presence, Publish};
use quorate_core::key::GroupKey;
use quorate_core::model::config::ConfigEntry;
use quorate_core::store::State;
use quorate_raft::node::Node;
use tokio::time::Instant;

use super::document::PolicyDocument;
use crate::domain::operation::dubbo::{has_dubbo_name, is_dubbo_write};
use crate::domain::operation::policy_violation::InvalidPolicy;

pub(crate) const FIELD: &str = "exemptDubbo";

/// The feature level from which a policy can have the field. An older node would find that policy
/// invalid, and block every write in its namespace.
const LEVEL: u32 = 12;

/// The time that a new cluster gets to reach [`LEVEL`].
const LEVEL_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns whether every member can enforce a policy with the field.
pub(crate) async fn is_supported(node: &Node) -> bool {
    node.wait_for_level(LEVEL, Instant::now() + LEVEL_TIMEOUT).await
}

/// Checks that a cluster at this feature level can store a policy.
///
/// # Errors
/// [`InvalidPolicy`] names the field.
pub(crate) fn check_level(policy: &PolicyDocument, level: u32) -> Result<(), InvalidPolicy> {
    if policy.exempt_dubbo.is_none() || level >= LEVEL {
        return Ok(());
    }
    let reason = format!(
        "needs feature level {LEVEL}, but the cluster has level {level}; finish the upgrade, or \
         remove the field"
    );
    Err(InvalidPolicy::new(FIELD, reason))
}

/// Like [`check_level`] for the result of parsing a policy, but waits for a new cluster's level.
///
/// # Errors
/// That of the parser, or of [`check_level`].
pub(crate) async fn check_support(
    node: &Node,
    parsed: Result<PolicyDocument, InvalidPolicy>,
) -> Result<(), InvalidPolicy> {
    let policy = parsed?;
    if policy.exempt_dubbo.is_none() || is_supported(node).await {
        return Ok(());
    }
    check_level(&policy, node.feature_level())
}

/// Decides whether a publish, or else a deletion, is one of Dubbo's. If so, returns the version on
/// which the decision depends. The write must expect it.
pub(super) fn exempt(
    state: &State,
    key: &GroupKey,
    publish: Option<&Publish>,
) -> Option<ExpectedRevision> {
    // A deletion also ends the config's gray releases, which are never exempt.
    if !has_dubbo_name(key.parts()) || publish.is_none() && state.gray_releases(key).is_some() {
        return None;
    }
    let entry = state.config(key);
    let stored = entry.map(ConfigEntry::content);
    let stored = stored.as_deref().map(str::from_utf8).transpose().ok()?;
    let next = publish.map(|it| str::from_utf8(&it.content)).transpose().ok()?;
    // A provider that has lost the race for a mapping lacks the winner's name. Its publish cannot
    // replace this version, and must get the error after which it reads the mapping again.
    let is_outdated = publish.zip(entry).is_some_and(|(publish, entry)| {
        publish.presence == Presence::MustNotExist
            || publish.expected.is_some_and(|it| it != ExpectedMd5::Digest(entry.md5()))
    });
    let is_exempt = is_dubbo_write(key.parts(), stored.filter(|_| !is_outdated), next);
    let revision = entry.map(ConfigEntry::modify_revision);
    is_exempt.then(|| ExpectedRevision { key: key.clone(), revision })
}
