//! Conversion of membership changes and their outcomes to and from peer messages.

use super::change::{Change, ChangeOutcome};
use crate::peer::wire;

impl From<Change> for wire::administer_request::Change {
    fn from(change: Change) -> Self {
        match change {
            Change::Add { address, stays_learner } => {
                Self::Add(wire::Add { address, stays_learner })
            }
            // A joining node contacts the leader directly, so this variant is never sent.
            Change::Admit { member, .. } => {
                Self::Add(wire::Add { address: member.peer, stays_learner: false })
            }
            Change::Remove { ids } => Self::Remove(wire::Remove { ids: ids.into_iter().collect() }),
            Change::Replace { old, new } => Self::Replace(wire::Replace { old, new }),
            Change::Transfer { to } => Self::Transfer(wire::Transfer { to }),
        }
    }
}

impl From<wire::administer_request::Change> for Change {
    fn from(change: wire::administer_request::Change) -> Self {
        use wire::administer_request::Change as In;
        match change {
            In::Add(wire::Add { address, stays_learner }) => Self::Add { address, stays_learner },
            In::Remove(wire::Remove { ids }) => Self::Remove { ids: ids.into_iter().collect() },
            In::Replace(wire::Replace { old, new }) => Self::Replace { old, new },
            In::Transfer(wire::Transfer { to }) => Self::Transfer { to },
        }
    }
}

impl From<ChangeOutcome> for wire::AdministerReply {
    fn from(done: ChangeOutcome) -> Self {
        use wire::administer_reply::Result as Out;
        let result = match done {
            ChangeOutcome::Made(what) => Out::Done(what),
            ChangeOutcome::Refused(why) => Out::Refused(why),
            ChangeOutcome::Moved => Out::Moved(true),
            ChangeOutcome::Failed(why) => Out::Failed(why),
        };
        Self { result: Some(result) }
    }
}
