//! Plans the replacement of one value in all configs of a namespace. Nothing is written: the client
//! publishes the result as an atomic change or a rollout.

pub mod plan;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use quorate_core::key::{GroupKey, KeyBounds, NamespaceId};
use quorate_core::model::config::ConfigEntry;
use quorate_core::store::State;

use self::plan::{ReplacedConfig, ReplacedKey, ReplacementPlan};
use super::gray_list::is_listed;
use super::kind::ConfigKind;
use super::masking::definitions::has_secret_profile;
use super::masking::versions::{self, VersionSelector};
use super::masking::view::PLACEHOLDER;
use super::masking::write_check::is_client_encrypted;
use super::masking::{ContentVersion, NamespaceSecrets, RevealAuditor};
use crate::auth::{Action, Caller, Denied, Read, ResourceKind, ResourcePath};
use crate::codec::shell;
use crate::document::error::UnreadableContent;
use crate::document::flat::FlatContent;
use crate::document::format::DocumentFormat;
use crate::document::key_name::{KeyName, without_indexes};
use crate::document::lookup::LookupError;
use crate::document::profiles::ProfileKey;
use crate::document::readers;
use crate::document::replace::{self, OccurrenceForm, ValueOccurrence, is_word_character};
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

    /// Returns the words for the old text if a value of the content has it. Content without keys is
    /// one value.
    fn describe_text_in(&self, key: &GroupKey, version: &ContentVersion) -> Option<&'static str> {
        let format = DocumentFormat::of(key.data_id(), version.content_type);
        let found = readers::tree(format, &version.content)
            .and_then(|tree| replace::find(&FlatContent::new(&tree)?, &self.old));
        let forms: Vec<_> = if let Ok(found) = found {
            found.iter().map(|it| it.form).collect()
        } else {
            let text = String::from_utf8_lossy(&version.content);
            OccurrenceForm::find(&text, &self.old).into_iter().collect()
        };
        if forms.contains(&OccurrenceForm::Encoded) {
            return Some("the old text in an encoded form");
        }
        (!forms.is_empty()).then_some("the old text")
    }

    /// Returns why an occurrence is not replaced, or `None` if it is. `name` is its key as shown.
    fn reason_to_keep(&self, occurrence: &ValueOccurrence, name: &str) -> Option<String> {
        const PART: &str = "has the text as only a part of its value";
        let covers = |it: &KeyName| occurrence.is_below(it);
        Some(match occurrence.form {
            OccurrenceForm::Whole if self.key.as_ref().is_none_or(covers) => return None,
            OccurrenceForm::Whole => "has the value, but is outside the selected key".to_owned(),
            OccurrenceForm::Encoded => "has the text in an encoded form".to_owned(),
            OccurrenceForm::Repeated => format!("{PART}, more than once"),
            OccurrenceForm::InWord => format!("{PART}, next to a character in A-Za-z0-9._-"),
            OccurrenceForm::Delimited if !self.is_embeddable() => {
                format!("{PART}; --inside needs a new value with only A-Za-z0-9._-")
            }
            OccurrenceForm::Delimited if self.inside.iter().any(covers) => return None,
            OccurrenceForm::Delimited if name.contains(PLACEHOLDER) => {
                format!("{PART}; to see the key for --inside, add --reveal")
            }
            OccurrenceForm::Delimited if name.contains(char::is_control) => PART.to_owned(),
            // The flag repeats only the shown name, so it reveals nothing that masking hides.
            OccurrenceForm::Delimited => {
                format!("{PART}; to replace it, add {}", shell::option("--inside", name))
            }
        })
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

    fn edit(
        &mut self,
        key: &GroupKey,
        entry: &ConfigEntry,
        format: Option<DocumentFormat>,
        version: &ContentVersion,
    ) -> Result<(), UnreadableContent> {
        let ValueReplacement { old, new, inside, .. } = self.request;
        let tree = readers::tree(format, &version.content)?;
        let flat = FlatContent::new(&tree)?;
        let found = replace::find(&flat, old)?;
        if found.is_empty() {
            return Ok(());
        }
        self.auditor.record(self.state, key);
        let mut keys = Vec::new();
        let mut indexes = BTreeSet::new();
        for (it, name) in found.iter().zip(self.names(key, version, &flat, &found)) {
            if let Some(reason) = self.request.reason_to_keep(it, &name) {
                self.add_unchanged(key, &format!("{name} {reason}"));
                continue;
            }
            let is_inside = it.form != OccurrenceForm::Whole;
            let used = inside.iter().enumerate().filter(|(_, name)| is_inside && it.is_below(name));
            self.plan.used_inside.extend(used.map(|(index, _)| index));
            self.bytes += name.len() + it.key.path.len();
            indexes.insert(it.index);
            keys.push(ReplacedKey { key: name, id: without_indexes(&it.key.path), is_inside });
        }
        if !keys.is_empty() {
            let text = String::from_utf8_lossy(&version.content);
            match replace::replace(&flat, &text, &indexes, old, new) {
                Ok(content) => self.add_config(key, entry, content, keys),
                Err(error) => self.add_obstacle(key, &error),
            }
        }
        Ok(())
    }

    fn add_config(
        &mut self,
        key: &GroupKey,
        entry: &ConfigEntry,
        content: String,
        keys: Vec<ReplacedKey>,
    ) {
        self.bytes += content.len();
        self.plan.configs.push(ReplacedConfig {
            group: key.group().to_owned(),
            data_id: key.data_id().to_owned(),
            md5: entry.md5().to_string(),
            revision: entry.modify_revision().0,
            content,
            keys,
        });
    }

    fn add_obstacle(&mut self, key: &GroupKey, error: &LookupError) {
        let reason = if matches!(error, LookupError::Unreadable(UnreadableContent::TooLarge)) {
            "the result would be too large to check"
        } else {
            "the value cannot be replaced in place, for example because a YAML anchor shares it with \
             a key that is not selected"
        };
        self.plan.obstacles.push(format!("{}: {reason}", key.parts().join("/")));
    }

    /// Returns the name of each occurrence, as the config's view shows it.
    fn names(
        &self,
        key: &GroupKey,
        version: &ContentVersion,
        flat: &FlatContent<'_>,
        found: &[ValueOccurrence],
    ) -> Vec<String> {
        let masking =
            NamespaceSecrets::load(self.state, key.namespace()).masking(key.group(), key.data_id());
        let Some(masking) = masking.filter(|_| !self.request.is_revealed) else {
            return found.iter().map(|it| it.key.to_string()).collect();
        };
        let view = masking.view(key.data_id(), version);
        let hides_profile = has_secret_profile(flat, &view);
        let name = |it: &ValueOccurrence| {
            let line = view.line(it.index).filter(|_| view.hidden().is_none())?;
            let is_hidden = hides_profile && !it.key.profile.is_empty();
            let profile = if is_hidden { PLACEHOLDER } else { &it.key.profile };
            Some(ProfileKey { profile: profile.to_owned(), path: line.path.to_owned() }.to_string())
        };
        found.iter().map(|it| name(it).unwrap_or_else(|| PLACEHOLDER.to_owned())).collect()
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
