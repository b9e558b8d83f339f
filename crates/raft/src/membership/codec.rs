//! Conversion of membership changes and their outcomes to and from peer messages.

use super::change_request::{ChangeOutcome, MembershipChange};
use crate::peer::generated;

impl From<MembershipChange> for generated::administer_request::Change {
    fn from(change: MembershipChange) -> Self {
        match change {
            MembershipChange::Add { address, stays_learner } => {
                Self::Add(generated::Add { address, stays_learner })
            }
            // `Admit` is never forwarded, because a joining node contacts the leader directly. It
            // has no message of its own, and maps to `Add`.
            MembershipChange::Admit { member, .. } => {
                Self::Add(generated::Add { address: member.peer, stays_learner: false })
            }
            MembershipChange::Remove { ids } => {
                Self::Remove(generated::Remove { ids: ids.into_iter().collect() })
            }
            MembershipChange::Replace { old, new } => {
                Self::Replace(generated::Replace { old, new })
            }
            MembershipChange::Transfer { to } => Self::Transfer(generated::Transfer { to }),
        }
    }
}

impl From<generated::administer_request::Change> for MembershipChange {
    fn from(change: generated::administer_request::Change) -> Self {
        use crate::peer::generated::administer_request::Change as In;
        match change {
            In::Add(generated::Add { address, stays_learner }) => {
                Self::Add { address, stays_learner }
            }
            In::Remove(generated::Remove { ids }) => {
                Self::Remove { ids: ids.into_iter().collect() }
            }
            In::Replace(generated::Replace { old, new }) => Self::Replace { old, new },
            In::Transfer(generated::Transfer { to }) => Self::Transfer { to },
        }
    }
}

impl From<ChangeOutcome> for generated::AdministerReply {
    fn from(outcome: ChangeOutcome) -> Self {
        use crate::peer::generated::administer_reply::Result as Out;
        let result = match outcome {
            ChangeOutcome::Applied(description) => Out::Done(description),
            ChangeOutcome::Rejected(reason) => Out::Refused(reason),
            ChangeOutcome::NotLeader => Out::Moved(true),
            ChangeOutcome::Unknown(reason) => Out::Failed(reason),
        };
        Self { result: Some(result) }
    }
}
