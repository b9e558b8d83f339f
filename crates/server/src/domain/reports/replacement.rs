//! Plans the replacement of one value in all configs of a namespace. Nothing is written: the client
//! publishes the result as an atomic change or a rollout.

pub(crate) mod cursor;
mod occurrences;
pub mod plan;

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::key::{GroupKey, KeyBounds, NamespaceId};
use quorate_core::model::config::ConfigEntry;
use quorate_core::store::State;

use self::cursor::PlanCursor;
use self::occurrences::KeptText;
use self::plan::ReplacementPlan;
use crate::auth::{Action, Caller, Denied, Read, ResourceKind, ResourcePath};
use crate::document::format::DocumentFormat;
use crate::document::key_name::KeyName;
use crate::document::replace::is_word_character;
use crate::domain::config::gray_list::is_listed;
use crate::domain::config::masking::versions::{self, VersionSelector};
use crate::domain::config::masking::write_check::is_client_encrypted;
use crate::domain::config::masking::{ContentVersion, RevealAuditor};
use crate::domain::operation::config_kind::ConfigKind;
use crate::domain::operation::key_ranges::{ANY, KeyRanges};
use crate::domain::operation::page_timer::PageTimer;
use crate::domain::operation::query_snapshot::QuerySnapshot;
use crate::domain::operation::scan_cancellation::Cancellation;
use crate::domain::rollout::query;
use crate::domain::rollout::storage::{RolloutPhase, StoredRollout};

/// The size after which a page ends.
const MAX_PAGE_BYTES: usize = 4 << 20;

pub(crate) struct ValueReplacement {
    pub(crate) namespace: NamespaceId,
    pub(crate) group: Option<String>,
    /// Limits the keys whose whole value is replaced.
    pub(crate) key: Option<KeyName>,
    /// The keys in whose values a part is replaced.
    pub(crate) inside: Vec<KeyName>,
    pub(crate) old: String,
    pub(crate) new: String,
    /// Whether the names of keys are shown without masking.
    pub(crate) is_revealed: bool,
}

impl ValueReplacement {
    /// Returns one page of the plan for the configs that the caller may read, and the document
    /// after which it continues. Audits each masked config that has the text. Blocking.
    ///
    /// # Errors
    /// [`Denied`] if the caller may read no config of the namespace.
    pub(crate) fn plan(
        &self,
        QuerySnapshot { state }: &QuerySnapshot,
        caller: &Caller,
        after: Option<&PlanCursor>,
        auditor: &RevealAuditor<'_>,
        cancellation: &Cancellation,
    ) -> Result<(ReplacementPlan, Option<PlanCursor>), Denied> {
        let namespace = self.namespace.as_str();
        let kind = ResourceKind::Config;
        if !caller.can_on_kind(namespace, kind, Action::Read) {
            caller.authorize::<Read, _>(ResourcePath { namespace, group: "*", kind, name: "*" })?;
        }
        let timer = PageTimer::start(cancellation);
        let is_complete =
            caller.reads_every_config(Action::Read, Some(namespace), self.group.as_deref());
        let plan = ReplacementPlan {
            checks_encodings: true,
            is_partial: Some(!is_complete),
            ..ReplacementPlan::default()
        };
        let mut page = ReplacementPage { request: self, state, auditor, plan, bytes: 0 };
        let all = self
            .configs(state, caller, after)
            .chain(self.gray_releases(state, caller))
            .chain(self.rollouts(state, caller, after));
        let mut all = all.skip_while(|it| after.is_some_and(|after| it.cursor() <= *after));
        while let Some(document) = all.next() {
            let cursor = document.cursor();
            page.add(document);
            if page.bytes >= MAX_PAGE_BYTES || timer.is_over() {
                return Ok((page.plan, all.next().map(|_| cursor)));
            }
        }
        Ok((page.plan, None))
    }

    fn configs<'a>(
        &'a self,
        state: &'a State,
        caller: &'a Caller,
        after: Option<&PlanCursor>,
    ) -> impl Iterator<Item = PlanDocument<'a>> {
        let bounds = match after {
            None => Some(KeyBounds { after: None, before: None }),
            Some(PlanCursor::Config(key)) => Some(KeyBounds { after: Some(key), before: None }),
            Some(PlanCursor::Gray(..) | PlanCursor::Rollout(..)) => None,
        };
        let patterns = [self.group.as_deref().unwrap_or(ANY), ANY];
        let ranges = KeyRanges::new(caller, Some(&self.namespace), patterns);
        let all = bounds.map(|it| ranges.between(it).configs(state));
        let selected = all.into_iter().flatten().filter(|it| self.selects(caller, it.0));
        selected.map(|(key, entry)| PlanDocument::Config(key, entry))
    }

    fn gray_releases<'a>(
        &'a self,
        state: &'a State,
        caller: &'a Caller,
    ) -> impl Iterator<Item = PlanDocument<'a>> {
        let all = state.gray_releases_in(&self.namespace);
        all.filter(|it| self.selects(caller, it.0)).flat_map(|(key, releases)| {
            let names = releases.iter().filter(|it| is_listed(it)).map(|it| it.name.to_string());
            BTreeSet::from_iter(names).into_iter().map(|name| PlanDocument::Gray(key, name))
        })
    }

    /// Orders the rollouts by ID, so that one that starts between two pages keeps its place.
    fn rollouts<'a>(
        &'a self,
        state: &'a State,
        caller: &'a Caller,
        after: Option<&PlanCursor>,
    ) -> impl Iterator<Item = PlanDocument<'a>> {
        let first = if let Some(PlanCursor::Rollout(id, _)) = after { *id } else { 0 };
        let open = [RolloutPhase::Pending, RolloutPhase::Active].map(|it| it.entries(state));
        let open: BTreeMap<_, _> = open.into_iter().flatten().filter(|it| it.0 >= first).collect();
        let all = open.into_values().filter_map(|entry| StoredRollout::decode(entry));
        let selected =
            all.filter(|it| it.rollout.keys().iter().any(|key| self.selects(caller, key)));
        selected.flat_map(move |stored| {
            let contents = query::open_contents(state, &stored);
            let contents: BTreeMap<_, _> =
                contents.filter(|it| self.selects(caller, &it.0)).collect();
            let id = stored.rollout.id;
            contents.into_iter().map(move |(key, version)| PlanDocument::Rollout(id, key, version))
        })
    }

    fn selects(&self, caller: &Caller, key: &GroupKey) -> bool {
        key.namespace() == self.namespace.as_str()
            && self.group.as_ref().is_none_or(|it| it == key.group())
            && caller.can(key, Action::Read)
    }

    /// Returns whether the new text can be a part of a value whose syntax is unknown.
    pub(crate) fn is_embeddable(&self) -> bool {
        self.new.chars().all(is_word_character)
    }
}

/// A content that a plan examines.
enum PlanDocument<'a> {
    Config(&'a GroupKey, &'a ConfigEntry),
    Gray(&'a GroupKey, String),
    Rollout(u64, GroupKey, ContentVersion),
}

impl PlanDocument<'_> {
    fn cursor(&self) -> PlanCursor {
        match self {
            Self::Config(key, _) => PlanCursor::Config((*key).clone()),
            Self::Gray(key, name) => PlanCursor::Gray((*key).clone(), name.clone()),
            Self::Rollout(id, key, _) => PlanCursor::Rollout(*id, key.clone()),
        }
    }
}

struct ReplacementPage<'a> {
    request: &'a ValueReplacement,
    state: &'a State,
    auditor: &'a RevealAuditor<'a>,
    plan: ReplacementPlan,
    bytes: usize,
}

impl ReplacementPage<'_> {
    fn add(&mut self, document: PlanDocument<'_>) {
        match document {
            PlanDocument::Config(key, entry) => self.add_current(key, entry),
            PlanDocument::Gray(key, name) => {
                let subject = format!("gray release {name:?}");
                let version = versions::content(self.state, key, &VersionSelector::Gray(name));
                if let Ok(Some(version)) = version {
                    self.add_skipped(key, &version, &subject);
                }
            }
            PlanDocument::Rollout(id, key, version) => {
                self.add_skipped(&key, &version, &format!("open rollout {id}"));
            }
        }
    }

    fn add_current(&mut self, key: &GroupKey, entry: &ConfigEntry) {
        if is_client_encrypted(key, &entry.detail().encrypted_data_key) {
            self.plan.encrypted += 1;
            return;
        }
        let version =
            ContentVersion { content: entry.content(), content_type: entry.content_type() };
        let format = DocumentFormat::of(key.data_id(), version.content_type);
        let kind = ConfigKind::of(key, &version.content);
        let subject = if kind != ConfigKind::Ordinary {
            kind.noun()
        } else if !format.is_some_and(DocumentFormat::has_keys) {
            "file without keys"
        } else if self.edit(key, entry, format, &version).is_err() {
            self.plan.unparsed += 1;
            "file that cannot be parsed"
        } else {
            return;
        };
        self.add_skipped(key, &version, &format!("this {subject}"));
    }

    fn add_skipped(&mut self, key: &GroupKey, version: &ContentVersion, subject: &str) {
        if let Some((text, kept)) = self.request.describe_text_in(key, version) {
            self.auditor.record(self.state, key);
            self.add_unchanged(key, &format!("{subject} keeps {text}"), kept);
        }
    }

    fn add_unchanged(&mut self, key: &GroupKey, text: &str, kept: KeptText) {
        let message = format!("{}: {text}", key.parts().join("/"));
        let ReplacementPlan { unchanged, unrelated, .. } = &mut self.plan;
        // Masking can give several keys one name, and so one message.
        if unchanged.last() != Some(&message) {
            self.bytes += message.len();
            unrelated.insert(unchanged.len());
            unchanged.push(message);
        }
        if kept == KeptText::OldValue {
            unrelated.remove(&(unchanged.len() - 1));
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use quorate_core::command::{Command, Proposal, ProposalId, PublishGray, WriteSource};
    use quorate_core::content::Md5;
    use quorate_core::model::gray::GrayRule;
    use quorate_core::time::{Revision, Timestamp};

    use super::*;
    use crate::audit::{Actor, AuditLog};
    use crate::domain::operation::scan_cancellation::CancelGuard;

    #[test]
    fn interrupted_plan_has_a_cursor_and_continues_at_the_next_gray_release() {
        let mut state = State::default();
        for (revision, (name, tag)) in (1..).zip([("a", "x"), ("a", "y"), ("b", "x")]) {
            let command = Command::PublishGray(PublishGray {
                key: GroupKey::parse("public", "G", name).unwrap(),
                rule: GrayRule::Tag(tag.into()),
                content: Bytes::from("old"),
                md5: Md5::compute(b"old"),
                app: None,
                encrypted_data_key: String::new(),
                source: WriteSource::default(),
                expected: None,
            });
            let id = ProposalId::default();
            state.apply(Revision(revision), &Proposal { id, time: Timestamp::at(1), command });
        }
        let snapshot = QuerySnapshot { state };
        let request = ValueReplacement {
            namespace: NamespaceId::public(),
            group: None,
            key: None,
            inside: Vec::new(),
            old: "old".to_owned(),
            new: "new".to_owned(),
            is_revealed: false,
        };
        let auditor = RevealAuditor { audit: &AuditLog::default(), actor: Actor::default() };
        let guard = CancelGuard::default();
        let cancellation = guard.cancellation();
        let page = |after: Option<PlanCursor>| {
            let caller = Caller::unrestricted();
            request.plan(&snapshot, &caller, after.as_ref(), &auditor, &cancellation).unwrap()
        };
        let (whole, mut after) = page(None);
        assert_eq!((whole.unchanged.len(), &after), (3, &None));

        drop(guard);
        for (index, message) in whole.unchanged.into_iter().enumerate() {
            let (part, next) = page(after);
            assert_eq!((part.unchanged, next.is_some()), (vec![message], index < 2));
            after = next;
        }
    }
}
