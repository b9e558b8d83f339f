//! Line-by-line search for a text in data IDs and config contents, and for the key that it names.
//!
//! Each call scans a bounded number of bytes of a snapshot on a blocking thread, and returns a
//! cursor. Masked configs are searched in their masked view, so a search cannot guess a secret.

mod concealment;
pub(crate) mod matching;

use quorate_core::content::ContentType;
use quorate_core::key::{GroupKey, KeyBounds, NamespaceId};

use self::matching::{MatchedLine, Needle};
use super::masking::{
    ConfigMasking, ContentVersion, DefaultMasking, NamespaceSecrets, RevealAuditor,
};
use crate::auth::{Action, Caller};
use crate::domain::operation::key_ranges::{ANY, KeyRanges};
use crate::domain::operation::page_timer::PageTimer;
use crate::domain::operation::query_snapshot::QuerySnapshot;
use crate::domain::operation::scan_cancellation::Cancellation;

/// Maximum bytes scanned per call, which takes tens of milliseconds.
const MAX_SCAN_BYTES: usize = 64 << 20;
/// The bytes that each config counts toward [`MAX_SCAN_BYTES`] in addition to its content, for the
/// work of matching its key and checking permissions.
const KEY_BYTES: usize = 256;
/// The factor by which masked content counts toward [`MAX_SCAN_BYTES`].
const PARSE_WEIGHT: usize = 64;

/// The parameters of one search call.
#[derive(Debug, Clone)]
pub(crate) struct LineQuery {
    pub(crate) needle: Needle,
    pub(crate) within: Option<NamespaceId>,
    pub(crate) group: Option<String>,
    /// The config key after which the search continues, as returned by the previous call.
    pub(crate) after: Option<GroupKey>,
    /// The number of matches at which the search stops, after finishing the current config.
    pub(crate) matches: usize,
    /// Maximum number of matches per config.
    pub(crate) lines: usize,
    /// With the built-in rules, line numbers also refer to the stored content instead of a view.
    pub(crate) default: DefaultMasking,
}

/// A matching line and its config.
#[derive(Debug, Clone)]
pub(crate) struct LineMatch {
    pub(crate) key: GroupKey,
    pub(crate) content_type: ContentType,
    pub(crate) line: MatchedLine,
    /// Whether the text is from the masked view, rather than the stored content.
    pub(crate) is_masked: bool,
}

/// The result of one search call.
#[derive(Debug, Default)]
pub(crate) struct LineMatches {
    pub(crate) matches: Vec<LineMatch>,
    /// The number of configs whose view hides all of their content.
    pub(crate) unsearched: usize,
    /// The number of other configs whose view leaves out a secret or a comment.
    pub(crate) masked: usize,
    /// The number of configs that may define the key, but could not be parsed.
    pub(crate) unparsed: usize,
    /// Whether the caller's permissions may hide configs in the scope of the query.
    pub(crate) is_partial: bool,
    /// The cursor for the next call, or `None` if the search is complete.
    pub(crate) next: Option<GroupKey>,
}

/// The caller's access to the stored content of one config.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ContentAccess {
    Denied,
    Readable,
    Revealed,
}

impl LineMatches {
    /// Searches one config.
    fn add(
        &mut self,
        query: &LineQuery,
        key: &GroupKey,
        version: &ContentVersion,
        masking: Option<&ConfigMasking>,
        access: ContentAccess,
    ) {
        let LineQuery { needle, lines: max, default, .. } = query;
        let view = masking.map(|it| it.view(key.data_id(), version));
        if let Some(view) = &view {
            self.unsearched += usize::from(view.hidden().is_some());
            self.masked += usize::from(view.hidden().is_none() && view.is_partial());
        }
        let mut found = needle.search(key.data_id(), version, view.as_ref(), *max);
        self.unparsed += usize::from(found.is_unparsed);
        let mut is_masked = masking.is_some();
        let has_lines = found.lines.iter().any(|it| it.number.is_some());
        if has_lines && *default == DefaultMasking::BuiltIn && access != ContentAccess::Revealed {
            if let Some(view) = &view {
                let readable = (access == ContentAccess::Readable).then_some(version);
                concealment::renumber(&mut found.lines, view, readable);
            } else if let Some(masking) = default.of(key.data_id(), [version]) {
                let view = masking.view(key.data_id(), version);
                concealment::conceal(&mut found.lines, needle, &view, version);
                is_masked = true;
            }
        }
        self.matches.extend(found.lines.into_iter().map(|line| LineMatch {
            key: key.clone(),
            content_type: version.content_type,
            line,
            is_masked,
        }));
    }
}

/// Searches the configs that the caller may see, in key order. With an auditor, searches the stored
/// content of configs that the caller may read, and audits each masked match. Blocking.
pub(crate) fn find(
    QuerySnapshot { state }: &QuerySnapshot,
    caller: &Caller,
    query: &LineQuery,
    auditor: Option<&RevealAuditor<'_>>,
    cancellation: &Cancellation,
) -> LineMatches {
    let LineQuery { within, group, after, matches: max, .. } = query;
    let timer = PageTimer::start(cancellation);
    let scope = within.as_ref().map(NamespaceId::as_str);
    let is_partial = !caller.reads_every_config(Action::MaskedRead, scope, group.as_deref());
    let mut found = LineMatches { is_partial, ..LineMatches::default() };
    let bounds = KeyBounds { after: after.as_ref(), before: None };
    // The caller receives the cursor, so no hidden config may become one or cause one.
    let is_visible = |key: &GroupKey| {
        group.as_ref().is_none_or(|it| it == key.group()) && caller.can_list_masked(key)
    };
    let ranges = KeyRanges::new(caller, within.as_ref(), [group.as_deref().unwrap_or(ANY), ANY]);
    let mut all = ranges.between(bounds).configs(state).filter(|it| is_visible(it.0));
    let mut bytes = 0;
    let mut namespace = "";
    let mut secrets = NamespaceSecrets::None;
    while let Some((key, entry)) = all.next() {
        if key.namespace() != namespace {
            namespace = key.namespace();
            secrets = NamespaceSecrets::load(state, namespace);
        }
        let access = match auditor {
            _ if !caller.can(key, Action::Read) => ContentAccess::Denied,
            None => ContentAccess::Readable,
            Some(_) => ContentAccess::Revealed,
        };
        let auditor = auditor.filter(|_| access == ContentAccess::Revealed);
        let masking = secrets.masking_for(caller, key).filter(|_| auditor.is_none());
        let version =
            ContentVersion { content: entry.content(), content_type: entry.content_type() };
        let weight = if masking.is_some() { 1 + PARSE_WEIGHT } else { 1 };
        bytes += KEY_BYTES + version.content.len() * weight;
        let earlier = found.matches.len();
        found.add(query, key, &version, masking.as_ref(), access);
        if let Some(auditor) = auditor.filter(|_| found.matches.len() > earlier) {
            auditor.record(state, key);
        }
        if found.matches.len() >= *max || bytes >= MAX_SCAN_BYTES || timer.is_over() {
            found.next = all.next().map(|_| key.clone());
            break;
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use quorate_core::command::{
        Cause, Command, ConfigMetadata, Presence, Proposal, ProposalId, Publish, WriteSource,
    };
    use quorate_core::content::Md5;
    use quorate_core::store::State;
    use quorate_core::time::{Revision, Timestamp};

    use super::*;
    use crate::domain::operation::scan_cancellation::CancelGuard;

    #[test]
    fn search_stops_at_byte_limit_and_on_cancellation() {
        let mut state = State::default();
        let content = Bytes::from("key\n".repeat(MAX_SCAN_BYTES / 8));
        for (revision, name) in (1..).zip(["a", "b", "c"]) {
            let command = Command::Publish(Publish {
                key: GroupKey::from_record(&format!("public\u{2}G\u{2}{name}")).unwrap(),
                content: content.clone(),
                md5: Md5::compute(b"not looked at"),
                content_type: ContentType::Text,
                metadata: ConfigMetadata::default(),
                source: WriteSource::default(),
                expected: None,
                presence: Presence::Any,
                cause: Cause::Publish,
            });
            let id = ProposalId::default();
            let time = Timestamp::at(1);
            state.apply(Revision(revision), &Proposal { id, time, command });
        }
        let needle = Needle::new("KEY").unwrap();
        let mut query = LineQuery {
            needle,
            within: None,
            group: None,
            after: None,
            matches: 100,
            lines: 2,
            default: DefaultMasking::Off,
        };
        let guard = CancelGuard::default();
        let mut find = |cancellation: &Cancellation, after: Option<GroupKey>| {
            query.after = after;
            let found = find(
                &QuerySnapshot { state: state.clone() },
                &Caller::unrestricted(),
                &query,
                None,
                cancellation,
            );
            let names = found.matches.iter().map(|it| it.key.data_id().to_owned());
            (names.collect::<String>(), found.next)
        };
        let cancellation = guard.cancellation();
        let (names, next) = find(&cancellation, None);
        assert_eq!((names.as_str(), next.as_ref().map(GroupKey::data_id)), ("aabb", Some("b")));
        assert_eq!(find(&cancellation, next), ("cc".to_owned(), None));
        drop(guard);
        assert_eq!(find(&cancellation, None).0, "aa");
    }
}
