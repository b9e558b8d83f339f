//! Views and diffs of a config's stored versions: the current one, those in its history, and its
//! gray releases. The functions block.

use quorate_core::content::{ContentType, Md5};
use quorate_core::key::GroupKey;
use quorate_core::model::config::ConfigEntry;
use quorate_core::model::gray::GrayRelease;
use quorate_core::model::history::{HistoryPayload, Operation};
use quorate_core::store::{HistoryEntry, State};
use serde::{Deserialize, Serialize};

use super::view::HiddenReason;
use super::{
    AllowedVersion, ContentDiff, ContentVersion, DefaultMasking, NamespaceSecrets, RevealAuditor,
    diff, diff_configs, reveal_diff,
};
use crate::auth::{Action, Allowed, Caller, Masked, Read};
use crate::domain::config::history;
use crate::domain::operation::error::OperationError;
use crate::domain::operation::query_snapshot::QuerySnapshot;

/// The name of one version of a config.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum VersionSelector {
    Current,
    /// The version that the history entry with this ID stores.
    History(u64),
    /// The active gray release with this name.
    Gray(String),
    Absent,
}

impl VersionSelector {
    /// Parses `current`, `absent`, `history:ID` or `gray:NAME`.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        match text.split_once(':') {
            None if text == "current" => Some(Self::Current),
            None if text == "absent" => Some(Self::Absent),
            Some(("history", id)) => id.parse().ok().map(Self::History),
            Some(("gray", name)) => Some(Self::Gray(name.to_owned())),
            Some(_) | None => None,
        }
    }
}

/// The reason a version cannot be shown.
#[derive(Debug, thiserror::Error)]
pub(crate) enum VersionError {
    #[error("config {0} does not exist")]
    NoConfig(GroupKey),
    #[error("config {0} has no history entry {1}")]
    NoHistoryEntry(GroupKey, u64),
    #[error("config {0} has no active gray release named {1:?}")]
    NoGrayRelease(GroupKey, String),
    #[error(transparent)]
    Operation(#[from] OperationError),
}

/// One version of a config, as a caller may see it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct VersionView {
    pub(crate) r#type: String,
    /// The masked view if isMasked is true, or else the stored content.
    pub content: String,
    pub(crate) is_masked: bool,
    /// The reason the whole content is hidden.
    pub hidden: Option<HiddenReason>,
    pub may_reveal: bool,
    /// For each line of a masked view, the number of its line in the stored content. Present only
    /// with the sourceLines parameter and read permission.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) source_lines: Option<Vec<usize>>,
    /// Null without read permission.
    pub(crate) md5: Option<String>,
    pub(crate) has_encrypted_data_key: bool,
    pub(crate) revision: u64,
    /// Unix milliseconds.
    pub(crate) time: u64,
    pub(crate) user: String,
    pub(crate) address: String,
    pub(crate) app: String,
    pub(crate) tags: String,
    pub(crate) description: String,
}

/// A stored version. Its view has the metadata only.
pub(in crate::domain) struct FoundVersion {
    pub(in crate::domain) content: ContentVersion,
    pub(in crate::domain) md5: Md5,
    pub(in crate::domain) gray_release: Option<String>,
    pub(in crate::domain) metadata: VersionView,
}

impl FoundVersion {
    fn from_formal(entry: &ConfigEntry) -> Self {
        let detail = entry.detail();
        let metadata = VersionView {
            r#type: entry.content_type().as_str().to_owned(),
            has_encrypted_data_key: !detail.encrypted_data_key.is_empty(),
            revision: entry.modify_revision().0,
            time: entry.modified().0,
            user: detail.source.user,
            address: detail.source.ip,
            app: detail.app,
            tags: detail.tags,
            description: detail.description,
            ..VersionView::default()
        };
        let content =
            ContentVersion { content: entry.content(), content_type: entry.content_type() };
        Self { content, md5: entry.md5(), gray_release: None, metadata }
    }

    /// A gray release has the content type of the formal config.
    fn from_gray(gray: &GrayRelease, formal: Option<&ConfigEntry>) -> Self {
        let content_type = formal.map(ConfigEntry::content_type).unwrap_or_default();
        let metadata = VersionView {
            r#type: content_type.as_str().to_owned(),
            has_encrypted_data_key: !gray.encrypted_data_key.is_empty(),
            revision: gray.modify_revision.0,
            time: gray.modified.0,
            user: gray.source.user.clone(),
            address: gray.source.ip.clone(),
            app: gray.app.to_string(),
            ..VersionView::default()
        };
        // A writer can change the type later. YAML also parses as properties, but without the
        // nesting that makes a value secret, so only the data ID may then select that format.
        let is_formal_newer = formal.is_some_and(|it| it.modify_revision() > gray.modify_revision);
        let is_doubtful = is_formal_newer && content_type == ContentType::Properties;
        let content_type = if is_doubtful { ContentType::Text } else { content_type };
        let content = ContentVersion { content: gray.content.clone(), content_type };
        Self { content, md5: gray.md5, gray_release: Some(gray.name.to_string()), metadata }
    }

    fn into_unmasked(self) -> VersionView {
        let content = self.content.text();
        VersionView { content, md5: Some(self.md5.to_string()), may_reveal: true, ..self.metadata }
    }
}

fn find(
    state: &State,
    key: &GroupKey,
    selector: &VersionSelector,
) -> Result<Option<FoundVersion>, VersionError> {
    let formal = state.config(key);
    Ok(match selector {
        VersionSelector::Absent => None,
        VersionSelector::Current => formal.map(FoundVersion::from_formal),
        VersionSelector::History(id) => {
            // Only `key` is authorized, so the entry must belong to it.
            let entry = state.history(*id).filter(|entry| entry.key == *key);
            let entry = entry.ok_or_else(|| VersionError::NoHistoryEntry(key.clone(), *id))?;
            Some(match &history::read(entry)?.payload {
                HistoryPayload::Formal(entry) => FoundVersion::from_formal(entry),
                HistoryPayload::Gray(gray) => FoundVersion::from_gray(gray, formal),
            })
        }
        VersionSelector::Gray(name) => {
            let gray = state.gray_releases(key).and_then(|releases| releases.get(name));
            let gray = gray.filter(|gray| gray.is_active());
            let gray =
                gray.ok_or_else(|| VersionError::NoGrayRelease(key.clone(), name.clone()))?;
            Some(FoundVersion::from_gray(gray, formal))
        }
    })
}

/// Returns the stored content of a version. The calling code must have authorized the key.
pub(in crate::domain) fn content(
    state: &State,
    key: &GroupKey,
    selector: &VersionSelector,
) -> Result<Option<ContentVersion>, VersionError> {
    Ok(find(state, key, selector)?.map(|found| found.content))
}

/// Finds the version that a client has received, by its MD5 or else by the revision that wrote it.
/// The calling code must have authorized the key.
pub(in crate::domain) fn received(
    state: &State,
    key: &GroupKey,
    revision: Option<u64>,
    md5: Option<[u8; 16]>,
) -> Option<FoundVersion> {
    /// Maximum size of the history entries that one search reads from the disk.
    const MAX_READ_BYTES: usize = 16 << 20;
    if revision.is_none() && md5.is_none() {
        return None;
    }
    let formal = state.config(key);
    let grays = state.gray_releases(key).into_iter().flat_map(|all| all.iter());
    let grays = grays.filter(|it| it.is_active()).map(|it| FoundVersion::from_gray(it, formal));
    let mut entries: Vec<_> = state.config_history(key).collect();
    if let Some(revision) = revision {
        // The write that created or replaced the version has stored it.
        entries.retain(|it| it.revision.0 >= revision);
        entries.reverse();
    }
    let read = |id| find(state, key, &VersionSelector::History(id)).unwrap_or_default();
    let mut bytes = 0;
    let earlier = entries.iter().filter_map(|it| read(it.id)).take_while(|it| {
        bytes += it.content.content.len();
        bytes <= MAX_READ_BYTES
    });
    let mut all = formal.map(FoundVersion::from_formal).into_iter().chain(grays).chain(earlier);
    all.find(|it| md5.map_or(revision == Some(it.metadata.revision), |md5| md5 == it.md5.0))
}

/// Returns the versions before and after the write of a config, if both are still stored. The
/// calling code must have authorized the key.
pub(in crate::domain) fn around(
    state: &State,
    entry: &HistoryEntry,
) -> Option<[Option<ContentVersion>; 2]> {
    // An entry stores the version that its write replaced, unless it is a creation.
    let stored = content(state, &entry.key, &VersionSelector::History(entry.id)).ok()?;
    Some(match entry.operation {
        Operation::Insert => [None, stored],
        Operation::Delete => [stored, None],
        Operation::Update => {
            let after = received(state, &entry.key, Some(entry.revision.0), None)?;
            [stored, Some(after.content)]
        }
    })
}

/// Returns a version as the caller may see it without revealing secrets.
pub(crate) fn view(
    QuerySnapshot { state }: &QuerySnapshot,
    caller: &Caller,
    key: &Allowed<Masked, GroupKey>,
    selector: &VersionSelector,
    default: DefaultMasking,
) -> Result<VersionView, VersionError> {
    let key = &**key;
    let found = find(state, key, selector)?.ok_or_else(|| VersionError::NoConfig(key.clone()))?;
    let masking = NamespaceSecrets::load(state, key.namespace()).masking_for(caller, key);
    let Some(masking) = masking.or_else(|| default.of(key.data_id(), [&found.content])) else {
        return Ok(found.into_unmasked());
    };
    let masked = masking.view(key.data_id(), &found.content);
    let may_reveal = caller.can(key, Action::Read);
    Ok(VersionView {
        content: masked.text(),
        is_masked: true,
        hidden: masked.hidden(),
        may_reveal,
        source_lines: may_reveal.then(|| masked.source_lines(&found.content.text())),
        md5: may_reveal.then(|| found.md5.to_string()),
        ..found.metadata
    })
}

/// Returns the stored content of a version, and audits the reveal.
pub(crate) fn reveal(
    QuerySnapshot { state }: &QuerySnapshot,
    auditor: &RevealAuditor<'_>,
    key: &Allowed<Read, GroupKey>,
    selector: &VersionSelector,
) -> Result<VersionView, VersionError> {
    let key = &**key;
    let found = find(state, key, selector)?.ok_or_else(|| VersionError::NoConfig(key.clone()))?;
    auditor.record(state, key);
    Ok(found.into_unmasked())
}

/// The name of a version of a config, on which the action `A` is authorized.
pub(crate) struct SelectedVersion<A> {
    pub(crate) key: Allowed<A, GroupKey>,
    pub(crate) selector: VersionSelector,
}

impl<A> SelectedVersion<A> {
    fn content(&self, state: &State) -> Result<Option<ContentVersion>, VersionError> {
        content(state, &self.key, &self.selector)
    }
}

/// Compares two versions as the caller may see them without revealing secrets.
pub(crate) fn compare(
    QuerySnapshot { state }: &QuerySnapshot,
    caller: &Caller,
    [before, after]: &[SelectedVersion<Masked>; 2],
    default: DefaultMasking,
) -> Result<ContentDiff, VersionError> {
    let old = before.content(state)?;
    let new = after.content(state)?;
    if before.key == after.key {
        return Ok(diff(
            state,
            &NamespaceSecrets::None,
            caller,
            &before.key,
            old.as_ref(),
            new.as_ref(),
            default,
        ));
    }
    let before = AllowedVersion { key: &before.key, version: old.as_ref() };
    let after = AllowedVersion { key: &after.key, version: new.as_ref() };
    Ok(diff_configs(state, &NamespaceSecrets::None, caller, &before, &after, default))
}

/// Compares the stored content of two versions, and audits the reveal.
pub(crate) fn compare_revealed(
    QuerySnapshot { state }: &QuerySnapshot,
    auditor: &RevealAuditor<'_>,
    [before, after]: &[SelectedVersion<Read>; 2],
) -> Result<ContentDiff, VersionError> {
    let old = before.content(state)?;
    let new = after.content(state)?;
    if before.key != after.key {
        auditor.record(state, &after.key);
    }
    Ok(reveal_diff(state, auditor, &before.key, old.as_ref(), new.as_ref()))
}
