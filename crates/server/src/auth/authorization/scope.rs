//! Whether a view of many configs is complete for a caller.

use super::caller::Caller;
use crate::auth::permissions::{Action, ResourceKind, ResourcePath};

/// Stands for any name: only a pattern that matches every name matches this one.
const ANY: &str = "*";

impl Caller {
    /// Returns whether the caller may read every config of a namespace and group, where `None`
    /// stands for all of them. `action` is [`Action::Read`], or [`Action::MaskedRead`] if the masked
    /// view suffices. The group can be a pattern with `*`. Records no denial.
    ///
    /// Only the permissions decide, so the result does not reveal whether a hidden config exists.
    /// The migration state, which needs the administer action, does not count as a config.
    pub(crate) fn reads_every_config(
        &self,
        action: Action,
        namespace: Option<&str>,
        group: Option<&str>,
    ) -> bool {
        let path = ResourcePath {
            namespace: namespace.unwrap_or(ANY),
            group: group.unwrap_or(ANY),
            kind: ResourceKind::Config,
            name: ANY,
        };
        self.can(&path, Action::Read) || self.can(&path, action)
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;
    use std::sync::Arc;

    use super::*;
    use crate::auth::authorization::caller::RequestOrigin;
    use crate::auth::permissions::PermissionSet;
    use crate::auth::session::Session;

    impl Caller {
        /// Returns a user who has the actions on each of the space-separated resources.
        pub(crate) fn granted(resources: &str, actions: &str, is_enforced: bool) -> Self {
            let mut permissions = PermissionSet::default();
            resources.split(' ').for_each(|resource| permissions.grant(resource, actions));
            let session = Arc::new(Session::permanent("user", permissions));
            let origin = RequestOrigin::new(Ipv4Addr::LOCALHOST.into(), "");
            Self::new(session, origin, Arc::default(), is_enforced)
        }
    }

    #[test]
    fn scope_is_complete_only_if_a_pattern_covers_every_name() {
        let scopes =
            [(None, None), (None, Some("G")), (Some("dev"), None), (Some("dev"), Some("G"))];
        for (resource, expected) in [
            ("*", [true, true, true, true]),
            ("**:*:config/**", [true, true, true, true]),
            ("*:G:*", [false, true, false, true]),
            ("dev:*:*", [false, false, true, true]),
            ("d*:*:config/*", [false, false, true, true]),
            ("dev:G*:config/*", [false, false, false, true]),
            ("*:*:config/*.yaml", [false; 4]),
            ("*:*:naming/*", [false; 4]),
            ("prod:*:*", [false; 4]),
        ] {
            let caller = Caller::granted(resource, "r", true);
            let actual = scopes.map(|it| caller.reads_every_config(Action::Read, it.0, it.1));
            assert_eq!(actual, expected, "{resource}");
        }
    }

    #[test]
    fn group_pattern_is_complete_only_within_a_granted_pattern() {
        let caller = Caller::granted("dev:pay*:*", "r", true);
        let reads = |group| caller.reads_every_config(Action::Read, Some("dev"), Some(group));
        assert_eq!(["pay*", "pay-*-eu", "pa*", "*pay"].map(reads), [true, true, false, false]);
    }

    #[test]
    fn masked_read_covers_only_masked_views() {
        let reads = |caller: Caller| {
            [Action::Read, Action::MaskedRead].map(|it| caller.reads_every_config(it, None, None))
        };
        assert_eq!(reads(Caller::granted("*", "m", true)), [false, true]);
        assert_eq!(reads(Caller::granted("*", "r", true)), [true, true]);
        assert_eq!(reads(Caller::granted("*", "wav", true)), [false, false]);
        assert_eq!(reads(Caller::granted("dev:G:*", "w", false)), [true, true]);
        assert_eq!(reads(Caller::unrestricted()), [true, true]);
    }
}
