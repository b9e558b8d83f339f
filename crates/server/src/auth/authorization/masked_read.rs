//! Authorization of the masked view of configs. Read permission includes it.

use quorate_core::key::GroupKey;

use super::authorized::{Allowed, Masked, Read, Resource};
use super::caller::Caller;
use crate::auth::denial::denied::Denied;
use crate::auth::permissions::Action;

impl Caller {
    /// Authorizes the masked view of a config.
    ///
    /// # Errors
    /// [`Denied`], which names the read permission.
    pub(crate) fn authorize_masked(
        &self,
        key: GroupKey,
    ) -> Result<Allowed<Masked, GroupKey>, Denied> {
        if self.has_masked_read(&key) {
            return Ok(Allowed::new(key));
        }
        Ok(Allowed::new(self.authorize::<Read, _>(key)?.into_key()))
    }

    /// Returns whether a list response may include a config, without its content, MD5 and size.
    /// Those require [`Self::can_list`].
    pub(crate) fn can_list_masked(&self, key: &GroupKey) -> bool {
        self.has_masked_read(key) || self.can_list(key)
    }

    fn has_masked_read(&self, key: &GroupKey) -> bool {
        self.session_and_origin().is_some_and(|(session, _)| {
            let path = key.resource_path();
            session.permissions.allows(path.required_action(Action::MaskedRead), path)
        })
    }
}
