//! Authorization of a request for a rollout. Unlike a direct write, it can change the group
//! `QUORATE` without the administer action.

use quorate_core::command::ChangeItem;

use super::authorized::{Allowed, Resource, Submit, Write};
use super::caller::Caller;
use crate::auth::denial::denied::Denied;

impl Caller {
    /// Returns whether the caller is a user who has `r` and `w` on a key, but lacks the `a` that a
    /// direct write of it needs. Records no denial.
    pub(crate) fn can_only_propose(&self, key: &impl Resource) -> bool {
        !self.can_write(key) && self.has_read_and_write(key) && self.person().is_some()
    }

    /// Authorizes a request for a rollout. Its creation checks that the policy allows a proposal.
    ///
    /// # Errors
    /// [`Denied`] if the caller may neither write nor propose a change.
    pub(crate) fn authorize_submission(
        &self,
        items: Vec<ChangeItem>,
    ) -> Result<Allowed<Submit, Vec<ChangeItem>>, Denied> {
        for key in items.iter().map(ChangeItem::key).filter(|key| !self.can_only_propose(*key)) {
            self.authorize::<Write, _>(key.clone())?;
        }
        Ok(Allowed::new(items))
    }
}
