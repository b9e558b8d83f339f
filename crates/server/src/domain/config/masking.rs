//! Secret masking: decides which configs a caller sees masked, and builds their views and diffs.
//!
//! A namespace opts in by publishing [`SECRETS_DATA_ID`] in the group [`RULES_GROUP`], and a request
//! with [`DefaultMasking`]. Functions that take an `Allowed<Masked, _>` return stored content only to
//! a caller with read permission, and only if the config is not masked. Those that reveal it take an
//! `Allowed<Read, _>` and a [`RevealAuditor`].
//!
//! Content passes through [`crate::document`], [`detection`] and [`view`], in that order.

pub(crate) mod definitions;
pub(crate) mod detection;
mod disclosure;
pub(crate) mod embedded;
mod names;
mod plaintext;
pub(crate) mod rejection;
pub mod rules;
#[cfg(test)]
mod tests;
pub(crate) mod versions;
pub mod view;
pub(crate) mod write_check;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_core::content::{ContentType, Md5};
use quorate_core::key::GroupKey;
use quorate_core::model::config::ConfigEntry;
use quorate_core::store::State;
use serde::{Deserialize, Serialize};

use self::rules::{SecretPatterns, SecretRules};
use self::view::{HiddenReason, MaskedView, SecretComparison};
use crate::audit::{Actor, AuditEvent, AuditLog, Outcome};
use crate::auth::permissions::RULES_GROUP;
use crate::auth::{Action, Allowed, Caller, Denied, Masked, Read, Resource, ResourceKind};
use crate::domain::operation::query_snapshot::QuerySnapshot;

/// The data ID of the config that holds a namespace's masking rules.
pub(crate) const SECRETS_DATA_ID: &str = "secrets.json";
/// The prefix by which Nacos's encryption plugins recognize a data ID.
pub const CIPHER_PREFIX: &str = "cipher-";
/// The action of the audit record of a reveal.
const REVEAL_ACTION: &str = "config reveal";
/// Maximum number of cached rule sets. At the limit the cache is cleared.
const MAX_CACHED_RULES: usize = 64;

/// The content of one version of a config.
#[derive(Debug, Clone)]
pub struct ContentVersion {
    pub content: Bytes,
    pub content_type: ContentType,
}

impl ContentVersion {
    pub(super) fn text(&self) -> String {
        String::from_utf8_lossy(&self.content).into_owned()
    }
}

/// The MD5 and size of content. Either helps to guess a secret, so they require read permission.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ContentDigest {
    pub(crate) md5: Md5,
    pub(crate) bytes: usize,
}

impl ContentDigest {
    /// Returns the digest if the caller may read the config.
    pub(crate) fn if_readable(self, caller: &Caller, key: &GroupKey) -> Option<Self> {
        caller.can(key, Action::Read).then_some(self)
    }
}

/// What a request asks for in a namespace that has no masking rules.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum DefaultMasking {
    /// A caller with read permission gets the stored content.
    #[default]
    Off,
    /// Content in which the built-in rules find a secret is masked.
    BuiltIn,
}

impl DefaultMasking {
    /// Returns the masking for versions that are shown together, and that no other rule masks. Runs
    /// the parser on the calling thread.
    pub fn of<'a>(
        self,
        data_id: &str,
        versions: impl IntoIterator<Item = &'a ContentVersion>,
    ) -> Option<ConfigMasking> {
        let masking = (self == Self::BuiltIn).then(ConfigMasking::built_in)?;
        let has_secret = versions.into_iter().any(|it| masking.finds_literal_secret(data_id, it));
        has_secret.then_some(masking)
    }
}

/// The masking rules of a namespace.
#[derive(Debug, Clone)]
pub enum NamespaceSecrets {
    None,
    Rules(Arc<SecretRules>),
    /// The rules were published through a node that did not check them. Everything is hidden.
    Invalid,
}

impl NamespaceSecrets {
    pub fn load(state: &State, namespace: &str) -> Self {
        let key = GroupKey::parse(namespace, RULES_GROUP, SECRETS_DATA_ID);
        key.ok().and_then(|key| state.config(&key)).map_or(Self::None, Self::compile)
    }

    pub fn parse(content: &[u8]) -> Self {
        SecretRules::parse(content).map_or(Self::Invalid, |rules| Self::Rules(Arc::new(rules)))
    }

    /// Returns rules that also hide what the `incoming` rules of a change will hide.
    pub fn and(&self, incoming: &Self) -> Self {
        match (self, incoming) {
            (_, Self::None) => self.clone(),
            (Self::Invalid, _) | (_, Self::Invalid) => Self::Invalid,
            (Self::None, Self::Rules(new)) => {
                Self::Rules(Arc::new(SecretRules::default().and(new)))
            }
            (Self::Rules(own), Self::Rules(new)) => Self::Rules(Arc::new(own.and(new))),
        }
    }

    fn compile(entry: &ConfigEntry) -> Self {
        static CACHE: Mutex<BTreeMap<Md5, NamespaceSecrets>> = Mutex::new(BTreeMap::new());
        if let Some(cached) = CACHE.lock().get(&entry.md5()) {
            return cached.clone();
        }
        let secrets = Self::parse(&entry.content());
        let mut cache = CACHE.lock();
        if cache.len() >= MAX_CACHED_RULES {
            cache.clear();
        }
        cache.insert(entry.md5(), secrets.clone());
        secrets
    }

    /// Returns how a config is masked for a caller with read permission, or `None` if it is not.
    pub fn masking(&self, group: &str, data_id: &str) -> Option<ConfigMasking> {
        let hidden = |reason| Some(ConfigMasking::Hidden(reason));
        match self {
            _ if data_id.starts_with(CIPHER_PREFIX) => hidden(HiddenReason::Cipher),
            Self::None => None,
            Self::Invalid => hidden(HiddenReason::InvalidRules),
            Self::Rules(rules) if rules.hides_config(group, data_id) => hidden(HiddenReason::Rule),
            Self::Rules(rules) => Some(ConfigMasking::Values(Arc::clone(rules))),
        }
    }

    /// Returns how a config is masked for this caller. Without read permission, it always is.
    pub(crate) fn masking_for(&self, caller: &Caller, key: &GroupKey) -> Option<ConfigMasking> {
        let masking = self.masking(key.group(), key.data_id());
        masking.or_else(|| (!caller.can(key, Action::Read)).then(ConfigMasking::built_in))
    }
}

/// The way in which one config is masked.
#[derive(Debug, Clone)]
pub enum ConfigMasking {
    Hidden(HiddenReason),
    Values(Arc<SecretRules>),
}

impl ConfigMasking {
    pub fn built_in() -> Self {
        Self::Values(Arc::default())
    }

    /// Returns a masking that also hides what `other` hides.
    pub(super) fn and(&self, other: &Self) -> Self {
        match (self, other) {
            (Self::Hidden(reason), _) | (_, Self::Hidden(reason)) => Self::Hidden(*reason),
            (Self::Values(own), Self::Values(other)) if Arc::ptr_eq(own, other) => self.clone(),
            (Self::Values(own), Self::Values(other)) => Self::Values(Arc::new(own.and(other))),
        }
    }

    /// Builds the view. Runs the parser on the calling thread.
    pub(crate) fn view(&self, data_id: &str, version: &ContentVersion) -> MaskedView {
        match self {
            Self::Hidden(reason) => MaskedView::hide(*reason, &version.content),
            Self::Values(rules) => {
                MaskedView::new(rules, data_id, version.content_type, &version.content)
            }
        }
    }
}

/// Returns whether a config holds its namespace's masking rules.
pub fn is_rules_key([_, group, data_id]: [&str; 3]) -> bool {
    group == RULES_GROUP && data_id == SECRETS_DATA_ID
}

/// Returns whether a config is masked even for callers with read permission.
fn is_masked(state: &State, key: &GroupKey) -> bool {
    NamespaceSecrets::load(state, key.namespace()).masking(key.group(), key.data_id()).is_some()
}

/// Returns the patterns of the namespace that `key` is in, or `None` if it has not opted in.
///
/// # Errors
/// [`Denied`] if the caller can see no config and no MCP server of the namespace.
pub(crate) fn patterns(
    QuerySnapshot { state }: &QuerySnapshot,
    caller: &Caller,
    key: &GroupKey,
) -> Result<Option<SecretPatterns>, Denied> {
    let can = |action| caller.can_on_kind(key.namespace(), ResourceKind::Config, action);
    let reads_registry = caller.can_on_kind(key.namespace(), ResourceKind::Ai, Action::Read);
    if !can(Action::Read) && !can(Action::MaskedRead) && !reads_registry {
        caller.authorize_masked(key.clone())?;
    }
    Ok(match NamespaceSecrets::load(state, key.namespace()) {
        NamespaceSecrets::None => None,
        NamespaceSecrets::Rules(rules) => Some(rules.patterns().clone()),
        NamespaceSecrets::Invalid => {
            Some(SecretPatterns { configs: vec!["*".to_owned()], ..SecretPatterns::default() })
        }
    })
}

/// Records a caller's reveals in the audit log.
pub(crate) struct RevealAuditor<'a> {
    pub(crate) audit: &'a AuditLog,
    pub(crate) actor: Actor,
}

impl RevealAuditor<'_> {
    /// Records that stored content is shown, if the config is normally masked.
    pub(in crate::domain) fn record(&self, state: &State, key: &GroupKey) {
        if is_masked(state, key) {
            self.record_always(key);
        }
    }

    /// Records a reveal, even in a namespace without masking rules.
    pub(super) fn record_always(&self, key: &GroupKey) {
        self.audit.record(AuditEvent {
            actor: self.actor.clone(),
            action: REVEAL_ACTION.to_owned(),
            resource: key.resource_path().to_string(),
            outcome: Outcome::Done,
            ..AuditEvent::default()
        });
    }
}

/// The two texts of a diff. Null stands for a version that does not exist.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ContentDiff {
    /// Null if the version does not exist.
    pub before: Option<String>,
    /// In a masked view, "(changed)" or "(not compared)" can follow a masked value.
    pub after: Option<String>,
    /// Whether the texts are masked views.
    pub is_masked: bool,
    /// Whether the versions differ, even if only in comments, which masked views omit.
    pub(crate) is_changed: bool,
    pub(crate) may_reveal: bool,
    /// Present if the whole content of a side is hidden.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) hidden: Option<HiddenReason>,
}

/// One side of a diff.
pub struct DiffOperand<'a> {
    pub data_id: &'a str,
    pub masking: Option<ConfigMasking>,
    pub version: Option<&'a ContentVersion>,
}

impl ContentDiff {
    fn unmasked(before: Option<&ContentVersion>, after: Option<&ContentVersion>) -> Self {
        Self {
            is_changed: before.map(|it| &it.content) != after.map(|it| &it.content),
            before: before.map(ContentVersion::text),
            after: after.map(ContentVersion::text),
            is_masked: false,
            may_reveal: true,
            hidden: None,
        }
    }

    /// Compares two versions. The rules of each side apply to both, because the other
    /// side probably has the same secrets. Runs the parser on the calling thread.
    pub fn new(
        before: &DiffOperand<'_>,
        after: &DiffOperand<'_>,
        comparison: SecretComparison,
    ) -> Self {
        let Some(fallback) = before.masking.as_ref().or(after.masking.as_ref()) else {
            return Self::unmasked(before.version, after.version);
        };
        let [first, second] = [before, after].map(|side| side.masking.as_ref().unwrap_or(fallback));
        let mut old = before.version.map(|it| first.and(second).view(before.data_id, it));
        let mut new = after.version.map(|it| second.and(first).view(after.data_id, it));
        if let (Some(old), Some(new)) = (&mut old, &mut new) {
            old.hide_secrets_of(new, comparison);
            new.hide_secrets_of(old, comparison);
        }
        let hidden = new.iter().chain(&old).find_map(MaskedView::hidden);
        let mut old_text = old.as_ref().map(MaskedView::text);
        let mut new_text = new.as_ref().map(|new| match &old {
            Some(old) => new.text_after(old, comparison),
            None => new.text(),
        });
        let is_denied = comparison == SecretComparison::Denied;
        if let (Some(old), Some(new), true) = (&old, &new, old_text == new_text) {
            // Formatting can change what an application reads, as a tab in YAML does.
            old_text.get_or_insert_default().push_str(&old.further_pitfalls(new));
            new_text.get_or_insert_default().push_str(&new.further_pitfalls(old));
            // A comment can hold a secret, so comparing it would test a guess too.
            if is_denied && (old.has_comments || new.has_comments) {
                new_text.get_or_insert_default().push_str("# comments (not compared)\n");
            }
        }
        let is_changed = is_denied && old_text != new_text
            || before.version.map(|it| &it.content) != after.version.map(|it| &it.content);
        Self {
            before: old_text,
            after: new_text,
            is_masked: true,
            is_changed,
            may_reveal: true,
            hidden,
        }
    }

    /// Returns what the reader of the diff must know that its lines do not show.
    pub fn remark(&self) -> Option<String> {
        if !self.is_masked || !self.is_changed {
            return None;
        }
        if let Some(reason) = self.hidden {
            let advice = if self.may_reveal { "; pass --reveal to show it" } else { "" };
            return Some(format!("the content is hidden because {}{advice}", reason.explanation()));
        }
        let [old, new] = [&self.before, &self.after].map(|it| it.as_deref().unwrap_or_default());
        let advice = if self.may_reveal { "; pass --reveal to see them" } else { "" };
        (old == new).then(|| format!("the content changed, but only comments or formatting differ, which the masked view omits{advice}"))
    }
}

/// A version of a config, on which the action `A` is authorized.
struct AllowedVersion<'a, A> {
    key: &'a Allowed<A, GroupKey>,
    version: Option<&'a ContentVersion>,
}

/// Compares two versions of a config as the caller may see them, under the current and the
/// `incoming` rules. Blocking.
pub(crate) fn diff(
    state: &State,
    incoming: &NamespaceSecrets,
    caller: &Caller,
    key: &Allowed<Masked, GroupKey>,
    before: Option<&ContentVersion>,
    after: Option<&ContentVersion>,
    default: DefaultMasking,
) -> ContentDiff {
    let [before, after] = [before, after].map(|version| AllowedVersion { key, version });
    diff_configs(state, incoming, caller, &before, &after, default)
}

impl SecretComparison {
    /// Decides whether a caller may learn that the secrets in versions of these configs are equal.
    pub(super) fn of(caller: &Caller, before: &GroupKey, after: &GroupKey) -> Self {
        let may_reveal = caller.can(before, Action::Read) && caller.can(after, Action::Read);
        // The caller can put guesses on one side, in a config or gray release of their own.
        let can_guess = before != after || caller.can_write(before);
        if may_reveal || !can_guess { Self::Allowed } else { Self::Denied }
    }
}

fn diff_configs<'a>(
    state: &State,
    incoming: &NamespaceSecrets,
    caller: &Caller,
    before: &AllowedVersion<'a, Masked>,
    after: &AllowedVersion<'a, Masked>,
    default: DefaultMasking,
) -> ContentDiff {
    let may_reveal = [before, after].iter().all(|side| caller.can(&**side.key, Action::Read));
    let comparison = SecretComparison::of(caller, before.key, after.key);
    let operand = |side: &AllowedVersion<'a, Masked>| DiffOperand {
        data_id: side.key.data_id(),
        masking: NamespaceSecrets::load(state, side.key.namespace())
            .and(incoming)
            .masking_for(caller, side.key)
            .or_else(|| default.of(side.key.data_id(), side.version)),
        version: side.version,
    };
    ContentDiff { may_reveal, ..ContentDiff::new(&operand(before), &operand(after), comparison) }
}

/// Compares the stored content of two versions of a config, and audits the reveal.
pub(crate) fn reveal_diff(
    state: &State,
    auditor: &RevealAuditor<'_>,
    key: &Allowed<Read, GroupKey>,
    before: Option<&ContentVersion>,
    after: Option<&ContentVersion>,
) -> ContentDiff {
    auditor.record(state, key);
    ContentDiff::unmasked(before, after)
}
