//! Finds the content of the version that a process holds. It never substitutes another version.

use quorate_core::content::Md5;
use quorate_core::key::GroupKey;
use quorate_core::model::gray::ROLLOUT;
use quorate_core::store::State;

use super::holdings::VersionId;
use crate::domain::config::masking::{ContentVersion, versions};
use crate::domain::rollout::query;

pub(super) struct HeldDocument {
    pub(super) content: ContentVersion,
    pub(super) revision: Option<u64>,
    pub(super) gray_release: Option<String>,
}

/// Returns a version of a config that the caller may read, if it is still stored. Blocking.
pub(super) fn find(state: &State, key: &GroupKey, version: VersionId) -> Option<HeldDocument> {
    let VersionId { revision, md5 } = version;
    if let Some(found) = versions::received(state, key, revision, md5) {
        let revision = revision.or(Some(found.metadata.revision));
        return Some(HeldDocument {
            content: found.content,
            revision,
            gray_release: found.gray_release,
        });
    }
    // The history omits the gray releases of rollouts.
    let content = query::rolled_back_content(state, key, Md5(md5?))?;
    Some(HeldDocument { content, revision, gray_release: Some(ROLLOUT.to_owned()) })
}
