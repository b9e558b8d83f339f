//! Checks that the author and the reviewers of a pending rollout still have their permissions.
//!
//! A record names its users, and a name can be reused. Revisions tell the accounts apart: the author's
//! is older than the record, and each reviewer's is older than the record's last write, because every
//! write drops the approvals of removed accounts.

use std::collections::BTreeSet;

use quorate_core::key::{GroupKey, NamespaceId};
use quorate_core::model::kv::{KvOp, Mutation, Precondition};
use quorate_core::store::State;
use quorate_core::time::Revision;

use super::progress::RolloutState;
use super::record::{Approval, Rollout};
use super::storage::RolloutPhase;
use crate::auth::authorization::reviewer::Person;
use crate::auth::{Action, AiName, Caller};

/// Maximum number of access records that a write expects to be unchanged. Users come before roles.
const MAX_PRECONDITIONS: usize = 1000;

/// Returns a revision at which the author's account existed: the one that created a pending rollout,
/// or started an active one. That of a dry run is the current one.
fn submitted_at(state: &State, rollout: &Rollout) -> Revision {
    let entry = state.kv_entry(&RolloutPhase::from_state(rollout.progress.state).key(rollout.id));
    entry.map_or(state.header().revision, |entry| entry.create_revision)
}

/// Returns the revision of a pending rollout's last write.
fn written_at(state: &State, rollout: &Rollout) -> Revision {
    let entry = state.kv_entry(&RolloutPhase::Pending.key(rollout.id));
    entry.map_or(state.header().revision, |entry| entry.modify_revision)
}

/// Returns whether a pending rollout cannot start because its author's account has been removed.
pub(crate) fn is_author_removed(state: &State, rollout: &Rollout) -> bool {
    let is_removed = |person: &Person| person.is_removed(state, submitted_at(state, rollout));
    rollout.person.as_ref().is_some_and(is_removed) && !is_author_permitted(state, rollout)
}

/// Returns whether the author could still submit the rollout.
pub(crate) fn is_author_permitted(state: &State, rollout: &Rollout) -> bool {
    let Some(person) = &rollout.person else { return true };
    let author = person.current_caller(state, submitted_at(state, rollout));
    // Unlike an action on a rollout, a write to the AI registry needs no read permission.
    let writes_name = |name: &String| {
        NamespaceId::parse(&rollout.namespace)
            .is_ok_and(|namespace| author.can_write(&AiName::new(namespace, name)))
    };
    rollout.registry_name.as_ref().is_some_and(writes_name) || may_submit(&author, rollout)
}

fn may_submit(caller: &Caller, rollout: &Rollout) -> bool {
    let may_change = |key: &GroupKey| {
        caller.can_write(key) || rollout.is_proposal && caller.has_read_and_write(key)
    };
    rollout.keys().iter().all(may_change)
}

/// Returns whether the caller is the author of a proposal, and could still submit it.
pub(super) fn is_own_proposal(state: &State, rollout: &Rollout, caller: &Caller) -> bool {
    let is_caller = |author: &Person| {
        caller.person().is_some_and(|person| person.id == author.id)
            && !author.is_removed(state, submitted_at(state, rollout))
    };
    rollout.is_proposal
        && rollout.person.as_ref().is_some_and(is_caller)
        && may_submit(caller, rollout)
}

/// Returns the counted approvals of a pending proposal whose reviewers had `a` when they approved
/// and, if they are local users, still have it.
pub(super) fn administrator_approvals<'a>(
    state: &State,
    rollout: &'a Rollout,
) -> Vec<&'a Approval> {
    let written = written_at(state, rollout);
    let mut approvals = counted_approvals(state, rollout);
    approvals.retain(|it| {
        it.is_by_administrator
            && rollout.is_administered_by(&it.person.current_caller(state, written))
    });
    approvals
}

/// Returns whether a pending rollout is a proposal that no reviewer with `a` has approved.
pub(crate) fn lacks_administrator(state: &State, rollout: &Rollout) -> bool {
    rollout.is_proposal && administrator_approvals(state, rollout).is_empty()
}

/// Returns the number of approvals that a pending rollout needs if the policy requires `by_policy`.
/// Until a reviewer with `a` has approved a proposal, it needs one more than it has.
pub(super) fn needed_approvals(state: &State, rollout: &Rollout, by_policy: u32) -> u32 {
    if !lacks_administrator(state, rollout) {
        return by_policy.max(u32::from(rollout.is_proposal));
    }
    let given = u32::try_from(counted_approvals(state, rollout).len()).unwrap_or(u32::MAX);
    by_policy.max(given.saturating_add(1))
}

/// Returns the approvals that count. While a rollout is pending, their reviewers must still be able
/// to give them. Afterward, its record has only those that counted.
pub(crate) fn counted_approvals<'a>(state: &State, rollout: &'a Rollout) -> Vec<&'a Approval> {
    let is_settled = rollout.progress.state != RolloutState::Pending;
    let counts = |approval: &&Approval| is_settled || may_review(state, rollout, &approval.person);
    rollout.approvals.iter().filter(counts).collect()
}

/// Returns the approvals of a pending rollout that count now or can count again.
pub(super) fn retained_approvals<'a>(state: &State, rollout: &'a Rollout) -> Vec<&'a Approval> {
    let written = written_at(state, rollout);
    rollout.approvals.iter().filter(|it| !it.person.is_removed(state, written)).collect()
}

fn may_review(state: &State, rollout: &Rollout, person: &Person) -> bool {
    let reviewer = person.current_caller(state, written_at(state, rollout));
    let keys = rollout.keys();
    rollout.is_granted_by_name(&reviewer, Action::Review)
        || keys.iter().all(|key| reviewer.can_list_masked(key) && reviewer.can(key, Action::Review))
}

/// Returns the preconditions that reject a write if the access of the author or a reviewer has changed
/// since `state`. Before a start, validation and the selection of clients can take seconds.
pub(super) fn preconditions(state: &State, rollout: &Rollout) -> Vec<KvOp> {
    let people = rollout.person.iter().chain(rollout.approvals.iter().map(|it| &it.person));
    let keys: BTreeSet<_> = people.flat_map(|person| person.access_records(state)).collect();
    let unchanged = keys.into_iter().filter_map(|key| {
        let precondition = Precondition::Written(state.kv_entry(&key)?.modify_revision);
        Some(KvOp { key, precondition, mutation: Mutation::Keep })
    });
    unchanged.take(MAX_PRECONDITIONS).collect()
}

#[cfg(test)]
mod tests {
    use quorate_core::command::{Command, Outcome, Proposal, ProposalId};
    use quorate_core::model::kv::KvKey;
    use quorate_core::store::Store;
    use quorate_core::time::Timestamp;
    use quorate_raft::membership::FLOOR_LEVEL;
    use serde_json::{Value, json};

    use super::*;
    use crate::auth::records::{mode_key, role_key, user_key};
    use crate::domain::operation::kv;
    use crate::domain::rollout::record::{PlannedChange, PlannedOperation};
    use crate::domain::rollout::storage;

    fn apply(state: &mut State, command: Command) -> Outcome {
        let revision = Revision(state.header().revision.0 + 1);
        let store = Store::new(state.clone());
        let proposal = Proposal { id: ProposalId::default(), time: Timestamp::at(0), command };
        let applied = store.apply().proposal(revision, &proposal);
        store.apply().set_applied(1, revision.0, revision);
        *state = store.snapshot();
        applied.reply.outcome
    }

    fn set(state: &mut State, key: KvKey, value: &Value) {
        let write = KvOp { precondition: Precondition::Any, ..kv::put(key, value, None) };
        assert_eq!(apply(state, Command::KvTransaction(vec![write])), Outcome::Done);
    }

    /// Returns a state in which `ada` has one permission.
    fn with_permission(resource: &str, action: &str) -> State {
        let mut state = State::default();
        apply(&mut state, Command::RaiseLevel { level: FLOOR_LEVEL });
        set(&mut state, mode_key(), &json!({"mode": "enforce"}));
        set(&mut state, user_key("ada"), &json!({"roles": ["team"]}));
        let role = json!({"permissions": [{"resource": resource, "action": action}]});
        set(&mut state, role_key("team"), &role);
        state
    }

    /// Returns a pending rollout that one person has both submitted and approved.
    fn rollout(id: &str, name: &str, group: &str) -> Rollout {
        let person = Person { id: id.to_owned(), name: name.to_owned() };
        let change = PlannedChange {
            group: group.to_owned(),
            data_id: "app".to_owned(),
            operation: PlannedOperation::Create,
            r#type: "text".to_owned(),
            base_revision: None,
        };
        Rollout {
            namespace: "dev".to_owned(),
            changes: vec![change],
            approvals: vec![Approval {
                person: person.clone(),
                time: 0,
                is_by_administrator: false,
            }],
            person: Some(person),
            ..Rollout::default()
        }
    }

    #[test]
    fn author_and_reviewer_need_the_permissions_of_a_request() {
        for (resource, action, group, registry_name, may_submit, may_approve) in [
            ("dev:*:*", "w", "G", None, true, false),
            ("dev:*:*", "v", "G", None, false, false),
            ("dev:*:*", "mv", "G", None, false, true),
            ("dev:*:*", "rv", "G", None, false, true),
            ("prod:*:*", "rwv", "G", None, false, false),
            ("dev:*:*", "rwv", "QUORATE", None, false, true),
            ("dev:*:*", "a", "QUORATE", None, true, false),
            ("dev:*:ai/weather", "w", "mcp-server", Some("weather"), true, false),
            ("dev:*:ai/weather", "rv", "mcp-server", Some("weather"), false, true),
            ("dev:*:ai/weather", "rwv", "mcp-server", Some("maps"), false, false),
            ("dev:*:ai/weather", "rwv", "mcp-server", None, false, false),
        ] {
            let state = with_permission(resource, action);
            let registry_name = registry_name.map(str::to_owned);
            let rollout = Rollout { registry_name, ..rollout("user ada", "ada", group) };
            let case = format!("{resource} {action} {group}");
            assert_eq!(is_author_permitted(&state, &rollout), may_submit, "{case}");
            assert_eq!(counted_approvals(&state, &rollout).len() == 1, may_approve, "{case}");
        }
    }

    #[test]
    fn external_users_stop_nothing_even_if_a_local_user_has_their_name() {
        let state = with_permission("prod:*:*", "r");
        for (id, name) in [("user ada", "staff Ada"), ("oidc https://id.example 7", "staff 7")] {
            let rollout = rollout(id, name, "G");
            assert!(is_author_permitted(&state, &rollout), "{id}");
            assert_eq!(counted_approvals(&state, &rollout).len(), 1, "{id}");
        }
    }

    #[test]
    fn proposal_needs_reviewer_who_had_and_has_administer_action() {
        const LOCAL: [&str; 2] = ["user ada", "ada"];
        const LDAP: [&str; 2] = ["user ada", "staff Ada"];
        const OIDC: [&str; 2] = ["oidc https://id.example 7", "staff 7"];
        for ([id, name], is_by_administrator, actions_now, expected) in [
            (LOCAL, true, "rva", [1, 1, 3]),
            (LOCAL, true, "rv", [2, 2, 3]),
            (LOCAL, true, "ra", [1, 1, 3]),
            (LOCAL, false, "rva", [2, 2, 3]),
            (LDAP, true, "r", [1, 1, 3]),
            (LDAP, false, "rva", [2, 2, 3]),
            (OIDC, true, "r", [1, 1, 3]),
            (OIDC, false, "rva", [2, 2, 3]),
        ] {
            let state = with_permission("dev:*:*", actions_now);
            let mut proposal = Rollout { is_proposal: true, ..rollout(id, name, "QUORATE") };
            proposal.approvals[0].is_by_administrator = is_by_administrator;
            let needed = [0, 1, 3].map(|by_policy| needed_approvals(&state, &proposal, by_policy));
            assert_eq!(needed, expected, "{name} {is_by_administrator} {actions_now}");
            let ordinary = Rollout { is_proposal: false, ..proposal };
            assert_eq!(needed_approvals(&state, &ordinary, 0), 0);
        }
    }

    #[test]
    fn new_account_inherits_neither_rollout_nor_approval() {
        let mut state = with_permission("dev:*:*", "rwv");
        let rollout = rollout("user ada", "ada", "G");
        set(&mut state, RolloutPhase::Pending.key(rollout.id), &json!(rollout));
        let standing = |state: &State| {
            let approvals =
                [counted_approvals, retained_approvals].map(|it| it(state, &rollout).len());
            (is_author_permitted(state, &rollout), is_author_removed(state, &rollout), approvals)
        };
        set(&mut state, user_key("ada"), &json!({"roles": ["team"], "isDisabled": true}));
        assert_eq!(standing(&state), (false, false, [0, 1]));
        set(&mut state, user_key("ada"), &json!({"roles": ["team"]}));
        assert_eq!(standing(&state), (true, false, [1, 1]));
        apply(&mut state, Command::KvTransaction(vec![storage::delete(user_key("ada"))]));
        assert_eq!(standing(&state), (false, true, [0, 0]));
        set(&mut state, user_key("ada"), &json!({"isAdmin": true}));
        assert_eq!(standing(&state), (false, true, [0, 0]));
    }

    #[test]
    fn start_is_rejected_if_access_changed_after_the_decision() {
        let decided = with_permission("dev:*:*", "rwv");
        let start = preconditions(&decided, &rollout("user ada", "ada", "G"));
        for (key, expected) in [
            (user_key("ada"), Outcome::CasMismatch),
            (role_key("team"), Outcome::CasMismatch),
            (mode_key(), Outcome::CasMismatch),
            (user_key("bob"), Outcome::Done),
        ] {
            let mut state = decided.clone();
            set(&mut state, key, &json!({}));
            assert_eq!(apply(&mut state, Command::KvTransaction(start.clone())), expected);
        }
    }
}
