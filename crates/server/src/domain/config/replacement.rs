//! Plans the replacement of one value in all configs of a namespace. Nothing is written: the client
//! publishes the result as an atomic change or a rollout.

mod occurrences;
pub mod plan;

use std::time::{Duration, Instant};

use quorate_core::key::{GroupKey, KeyBounds, NamespaceId};
use quorate_core::model::config::ConfigEntry;
use quorate_core::store::State;

use self::plan::ReplacementPlan;
use super::gray_list::is_listed;
use super::kind::ConfigKind;
use super::masking::versions::{self, VersionSelector};
use super::masking::write_check::is_client_encrypted;
use super::masking::{ContentVersion, RevealAuditor};
use crate::auth::{Action, Caller, Denied, Read, ResourceKind, ResourcePath};
use crate::document::format::DocumentFormat;
use crate::document::key_name::KeyName;
use crate::document::replace::is_word_character;
use crate::domain::operation::query_snapshot::QuerySnapshot;
use crate::domain::operation::scan_cancellation::Cancellation;
use crate::domain::safe_changes::rollout::query;
use crate::domain::safe_changes::rollout::storage::RolloutPhase;

/// The time and the size after which a page ends.
const MAX_PAGE_TIME: Duration = Duration::from_secs(2);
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
    /// Returns one page of the plan for the configs that the caller may read, and the key after which
    /// it continues. Audits each masked config that has the text. Blocking.
    ///
    /// # Errors
    /// [`Denied`] if the caller may read no config of the namespace.
    pub(crate) fn plan(
        &self,
        QuerySnapshot { state }: &QuerySnapshot,
        caller: &Caller,
        after: Option<&GroupKey>,
        auditor: &RevealAuditor<'_>,
        cancellation: &Cancellation,
    ) -> Result<(ReplacementPlan, Option<GroupKey>), Denied> {
        let namespace = self.namespace.as_str();
        let kind = ResourceKind::Config;
        if !caller.can_on_kind(namespace, kind, Action::Read) {
            caller.authorize::<Read, _>(ResourcePath { namespace, group: "*", kind, name: "*" })?;
        }
        let started = Instant::now();
        let plan = ReplacementPlan { checks_encodings: true, ..ReplacementPlan::default() };
        let mut page = ReplacementPage { request: self, state, auditor, plan, bytes: 0 };
        let all = state.configs_between(KeyBounds { after, before: None }, Some(&self.namespace));
        for (key, entry) in cancellation.until_canceled(all).filter(|it| self.selects(caller, it.0))
        {
            page.add(key, entry);
            if page.bytes >= MAX_PAGE_BYTES || started.elapsed() >= MAX_PAGE_TIME {
                return Ok((page.plan, Some(key.clone())));
            }
        }
        page.add_gray_releases(caller, cancellation);
        page.add_rollouts(caller, cancellation);
        Ok((page.plan, None))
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

struct ReplacementPage<'a> {
    request: &'a ValueReplacement,
    state: &'a State,
    auditor: &'a RevealAuditor<'a>,
    plan: ReplacementPlan,
    bytes: usize,
}

impl ReplacementPage<'_> {
    fn add(&mut self, key: &GroupKey, entry: &ConfigEntry) {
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
        if let Some(text) = self.request.describe_text_in(key, version) {
            self.auditor.record(self.state, key);
            self.add_unchanged(key, &format!("{subject} keeps {text}"));
        }
    }

    fn add_unchanged(&mut self, key: &GroupKey, text: &str) {
        let message = format!("{}: {text}", key.parts().join("/"));
        if self.plan.unchanged.last() != Some(&message) {
            self.bytes += message.len();
            self.plan.unchanged.push(message);
        }
    }

    fn add_gray_releases(&mut self, caller: &Caller, cancellation: &Cancellation) {
        let Self { request, state, .. } = *self;
        let all = cancellation.until_canceled(state.all_gray_releases());
        for (key, releases) in all.filter(|it| request.selects(caller, it.0)) {
            for name in releases.iter().filter(|it| is_listed(it)).map(|it| it.name.to_string()) {
                let subject = format!("gray release {name:?}");
                if let Ok(Some(version)) =
                    versions::content(state, key, &VersionSelector::Gray(name))
                {
                    self.add_skipped(key, &version, &subject);
                }
            }
        }
    }

    fn add_rollouts(&mut self, caller: &Caller, cancellation: &Cancellation) {
        let Self { request, state, .. } = *self;
        let open = [RolloutPhase::Pending, RolloutPhase::Active].map(|it| it.rollouts(state));
        for stored in cancellation.until_canceled(open.into_iter().flatten()) {
            if !stored.rollout.keys().iter().any(|key| request.selects(caller, key)) {
                continue;
            }
            for (key, version) in query::open_contents(state, &stored) {
                if request.selects(caller, &key) {
                    self.add_skipped(
                        &key,
                        &version,
                        &format!("open rollout {}", stored.rollout.id),
                    );
                }
            }
        }
    }
}
