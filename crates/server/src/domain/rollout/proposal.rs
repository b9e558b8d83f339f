//! Proposals: rollouts that change the group `QUORATE` although their author lacks `a` on it. A
//! reviewer who has `a` must approve them: see [`super::access::lacks_administrator`].

use quorate_core::command::ChangeItem;
use quorate_core::key::GroupKey;
use quorate_core::store::State;

use crate::auth::{Caller, Denied, Write};
use crate::domain::policy::stored::NamespacePolicy;

/// The feature level from which a proposal is accepted. An older leader does not know its rules.
const LEVEL: u32 = 12;

/// The sentence that tells the author and the reviewers of a proposal what it waits for.
pub(crate) const PROPOSAL_NOTICE: &str =
    "One approval must come from a reviewer who has the administer permission on the group QUORATE";

/// Returns the number of approvals that a change needs, if the caller may make it only as a
/// proposal. Returns `None` if the caller may write the config, or may not propose the change.
pub(crate) fn approvals_to_propose(state: &State, caller: &Caller, key: &GroupKey) -> Option<u32> {
    if !caller.can_only_propose(key) || state.header().cluster.feature_level < LEVEL {
        return None;
    }
    let policy = NamespacePolicy::load(state, key.namespace());
    Some(policy.protection(key).ok()?.approvals).filter(|approvals| *approvals > 0)
}

/// Returns whether the caller's rollout with these changes is a proposal.
///
/// # Errors
/// [`Denied`], as for a direct write, if the policy requires no approval for a change that the caller
/// may not write.
pub(super) fn check(state: &State, caller: &Caller, items: &[ChangeItem]) -> Result<bool, Denied> {
    let mut is_proposal = false;
    for key in items.iter().map(ChangeItem::key).filter(|key| caller.can_only_propose(*key)) {
        if approvals_to_propose(state, caller, key).is_none() {
            caller.authorize::<Write, _>(key.clone())?;
        }
        is_proposal = true;
    }
    Ok(is_proposal)
}
