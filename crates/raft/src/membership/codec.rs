//! Conversion of membership changes and their outcomes to and from peer messages.

use super::request::{ChangeOutcome, MembershipChange};
use crate::peer::wire;

impl From<MembershipChange> for wire::administer_request::Change {
    fn from(change: MembershipChange) -> Self {
        match change {
            MembershipChange::Add { address, stays_learner } => {
                Self::Add(wire::Add { address, stays_learner })
            }
            // A joining node contacts the leader directly, so this variant is never sent.
            MembershipChange::Admit { member, .. } => {
                Self::Add(wire::Add { address: member.peer, stays_learner: false })
            }
            MembershipChange::Remove { ids } => {
                Self::Remove(wire::Remove { ids: ids.into_iter().collect() })
            }
            MembershipChange::Replace { old, new } => Self::Replace(wire::Replace { old, new }),
            MembershipChange::Transfer { to } => Self::Transfer(wire::Transfer { to }),
        }
    }
}

impl From<wire::administer_request::Change> for MembershipChange {
    fn from(change: wire::administer_request::Change) -> Self {
        use crate::peer::wire::administer_request::Change as In;
        match change {
            In::Add(wire::Add { address, stays_learner }) => Self::Add { address, stays_learner },
            In::Remove(wire::Remove { ids }) => Self::Remove { ids: ids.into_iter().collect() },
            In::Replace(wire::Replace { old, new }) => Self::Replace { old, new },
            In::Transfer(wire::Transfer { to }) => Self::Transfer { to },
        }
    }
}

impl From<ChangeOutcome> for wire::AdministerReply {
    fn from(outcome: ChangeOutcome) -> Self {
        use crate::peer::wire::administer_reply::Result as Out;
        let result = match outcome {
            ChangeOutcome::Applied(description) => Out::Done(description),
            ChangeOutcome::Rejected(reason) => Out::Refused(reason),
            ChangeOutcome::NotLeader => Out::Moved(true),
            ChangeOutcome::Unknown(reason) => Out::Failed(reason),
        };
        Self { result: Some(result) }
    }
}
