//! Lists the active gray releases.

use std::sync::Arc;

use quorate_core::key::{GroupKey, NamespaceId};
use quorate_core::model::gray::GrayRelease;

use super::search::{TextMatcher, matches_name};
use crate::auth::{Allowed, Caller, Read};
use crate::domain::operation::key_ranges::KeyRanges;
use crate::domain::operation::paging::ListSlice;
use crate::domain::operation::query_snapshot::QuerySnapshot;
use crate::domain::operation::scan_cancellation::Cancellation;

/// Selects one page of the gray releases.
#[derive(Debug)]
pub(crate) struct GrayFilter {
    pub(crate) namespace: Option<NamespaceId>,
    pub(crate) group: TextMatcher,
    pub(crate) data_id: TextMatcher,
    /// A lowercase substring or glob that the data ID or group must match ([`matches_name`]).
    pub(crate) name: String,
    pub(crate) skip: usize,
    pub(crate) limit: usize,
}

/// An active gray release and its config.
#[derive(Debug)]
pub(crate) struct ActiveGray {
    pub(crate) key: GroupKey,
    pub(crate) release: Arc<GrayRelease>,
}

/// Returns whether a gray release appears in lists. The release of a rollout does not, because it
/// is managed through the rollout.
pub(crate) fn is_listed(release: &GrayRelease) -> bool {
    release.is_active() && release.rule.rollout_id().is_none()
}

/// Returns the active gray releases that the caller may read, ordered by config. The gray releases
/// of one config are in the order in which they are matched against a client.
pub(crate) fn list(
    QuerySnapshot { state }: &QuerySnapshot,
    caller: &Caller,
    filter: &GrayFilter,
    cancellation: &Cancellation,
) -> ListSlice<ActiveGray> {
    let GrayFilter { namespace, group, data_id, name, skip, limit } = filter;
    let ranges = KeyRanges::new(caller, namespace.as_ref(), [group.pattern(), data_id.pattern()]);
    let all = ranges.iter().flat_map(|range| state.gray_releases_in_range(range));
    let configs = cancellation.until_canceled(all).filter(|(key, _)| {
        group.matches(key.group())
            && data_id.matches(key.data_id())
            && matches_name(name, key)
            && caller.can_list_masked(key)
    });
    let active = configs.flat_map(|(key, releases)| {
        let active = releases.iter().filter(|release| is_listed(release));
        active.map(move |release| ActiveGray { key: key.clone(), release: Arc::clone(release) })
    });
    ListSlice::select(active.collect(), *skip, *limit)
}

/// Returns a config's gray release with this name, if it is active.
pub(crate) fn get(
    QuerySnapshot { state }: &QuerySnapshot,
    key: &Allowed<Read, GroupKey>,
    name: &str,
) -> Option<ActiveGray> {
    let releases = state.gray_releases(key)?;
    let release = releases.get(name).filter(|release| is_listed(release))?;
    Some(ActiveGray { key: GroupKey::clone(key), release: Arc::clone(release) })
}
