//! Finds the mistakes in a change, and the warnings about it.
//!
//! A mistake is almost never intended, so the CLI and the console stop at it. The server stores what it
//! is given, because restores and migrations must.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::command::{Cause, ChangeItem, Command, Publish};
use quorate_core::key::{Group, GroupKey, NamespaceId};
use quorate_core::model::config::ConfigEntry;
use quorate_core::model::policy::is_policy_key;
use quorate_core::store::State;
use quorate_raft::node::Node;
use serde::{Deserialize, Serialize};

use super::leftovers::Leftover;
use super::syntax::new_error;
use crate::auth::permissions::RULES_GROUP;
use crate::auth::{Action, Caller};
use crate::document::findings::ContentWarning;
use crate::document::pitfall::Pitfall;
use crate::domain::clients::spelling;
use crate::domain::config::dry_run::unmatched_rules;
use crate::domain::config::masking::write_check::is_client_encrypted;
use crate::domain::config::propose::with_current_policies;
use crate::domain::config::validation::{self, PublishedType};
use crate::domain::namespace;
use crate::domain::operation::error::OperationError;
use crate::domain::operation::query_snapshot::QuerySnapshot;
use crate::domain::operation::rule_patterns::unmatched;
use crate::domain::policy::document::PolicyDocument;
use crate::domain::policy::parser::parse_new;
use crate::domain::policy::stored::NamespacePolicy;
use crate::platform::work_queue::{LARGE_MEMORY, SMALL_MEMORY, WORK_QUEUE, WorkClass};

/// A mistake or a warning.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(!default))]
pub struct Finding {
    /// The kind of finding, as listed in the validation guide.
    pub code: String,
    /// Whether the CLI and the console refuse the change unless the user forces it.
    pub is_mistake: bool,
    /// The cause. It quotes no content.
    pub text: String,
    /// Line number, starting at 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub line: Option<usize>,
    /// Column in UTF-16 code units, starting at 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub column: Option<usize>,
    /// The format in which the content has a syntax error.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub format: Option<String>,
}

impl Finding {
    pub const SYNTAX_ERROR: &str = "syntax_error";
    /// The namespace does not exist, and its ID is another namespace's name or misspelled ID.
    pub const DISPLAY_NAME: &str = "display_name";
    /// The change starts a group whose name is a namespace's ID.
    pub const GROUP_IS_NAMESPACE: &str = "group_is_namespace";
    /// A part of a policy has no effect.
    pub const POLICY: &str = "policy";
    /// The change adds a secret that is neither a placeholder nor ciphertext.
    pub const LITERAL_SECRET: &str = "literal_secret";

    pub(super) fn warning(code: &str, text: String) -> Self {
        Self { code: code.to_owned(), text, ..Self::default() }
    }

    fn of_pitfall(pitfall: Pitfall, text: String) -> Self {
        Self::warning(serde_json::json!(pitfall).as_str().unwrap_or_default(), text)
    }
}

impl From<ContentWarning> for Finding {
    fn from(ContentWarning { line, column, code, text }: ContentWarning) -> Self {
        Self { line: Some(line), column: Some(column), ..Self::of_pitfall(code, text) }
    }
}

/// The examination of the changes of one plan.
pub(super) struct Inspector<'a> {
    node: &'a Node,
    caller: &'a Caller,
    state: &'a State,
    items: &'a [ChangeItem],
    /// The namespaces and groups that have been checked. Only their first config gets a finding.
    namespaces: BTreeSet<&'a str>,
    groups: BTreeSet<[&'a str; 2]>,
    /// The names of the visible namespaces by ID, once they are needed.
    names: Option<BTreeMap<String, String>>,
    /// The state after the changes, once it is needed.
    result: Option<QuerySnapshot>,
}

impl<'a> Inspector<'a> {
    pub(super) const fn new(
        node: &'a Node,
        caller: &'a Caller,
        state: &'a State,
        items: &'a [ChangeItem],
    ) -> Self {
        let namespaces = BTreeSet::new();
        let groups = BTreeSet::new();
        Self { node, caller, state, items, namespaces, groups, names: None, result: None }
    }

    /// # Errors
    /// [`OperationError::Work`]: a check that cannot run must not look like one that has passed.
    pub(super) async fn inspect(
        &mut self,
        item: &'a ChangeItem,
    ) -> Result<Vec<Finding>, OperationError> {
        let ChangeItem::Publish(publish) = item else { return Ok(Vec::new()) };
        let is_stored = matches!(publish.cause, Cause::Rollback { .. } | Cause::Restore);
        if is_stored && !self.caller.can(&publish.key, Action::Read) {
            return Ok(Vec::new());
        }
        let mut findings = Vec::new();
        if !is_stored {
            findings.extend(self.check_namespace(&publish.key));
            findings.extend(self.check_group(&publish.key));
        }
        if !is_client_encrypted(&publish.key, &publish.metadata.encrypted_data_key) {
            findings.extend(self.check_content(publish).await?);
        }
        if publish.key.group() == RULES_GROUP {
            findings.extend(self.check_rules(publish).await?);
        }
        // An undo brings back what was there.
        findings.iter_mut().for_each(|it| it.is_mistake &= !is_stored);
        Ok(findings)
    }

    fn names(&mut self) -> &BTreeMap<String, String> {
        let Self { node, caller, names, .. } = self;
        names.get_or_insert_with(|| namespace::names(node, caller, None).into_iter().collect())
    }

    fn check_namespace(&mut self, key: &'a GroupKey) -> Option<Finding> {
        let given = key.namespace();
        let id = self.namespaces.insert(given).then(|| NamespaceId::parse(given).ok())??;
        if self.state.configs_in(&id).next().is_some() || self.names().contains_key(given) {
            return None;
        }
        let lowercase = given.to_lowercase();
        let state = self.state;
        let names = self.names();
        let named = names.iter().filter(|(_, name)| name.to_lowercase() == lowercase);
        let named: Vec<_> = named.map(|(id, _)| format!("{id:?}")).collect();
        let advice = match names.keys().find(|id| id.to_lowercase() == lowercase) {
            Some(id) => format!("IDs are case-sensitive: use the ID {id:?}"),
            None if named.is_empty() => {
                // A namespace that was never created may itself be an earlier typo.
                let is_uncreated = |id: &str| {
                    NamespaceId::parse(id).is_ok_and(|id| state.namespace(&id).is_none())
                };
                let similar = names.keys().filter(|id| spelling::is_misspelled_id(given, id));
                let id = similar.min_by_key(|id| is_uncreated(id))?;
                format!("It looks like a misspelling: use the ID {id:?}")
            }
            None => format!("{given:?} is a display name: use the ID {}", named.join(" or ")),
        };
        let text = format!("namespace {given:?} has not been created. {advice}");
        Some(Finding { is_mistake: true, ..Finding::warning(Finding::DISPLAY_NAME, text) })
    }

    /// Finds `prod/db.yaml` that was meant as `NAMESPACE/DATA-ID`. Only the client knows whether the
    /// user typed the name in that form, so it is a warning.
    fn check_group(&mut self, key: &'a GroupKey) -> Option<Finding> {
        let [namespace, group, _] = key.parts();
        if !self.groups.insert([namespace, group]) {
            return None;
        }
        let id = NamespaceId::parse(namespace).ok()?;
        let is_new = self.state.configs_in_group(&id, &Group::parse(group).ok()?).next().is_none();
        (is_new && self.names().contains_key(group)).then(|| {
            let text = format!(
                "{group:?} is a namespace ID, but here it is a new group of namespace {namespace:?}"
            );
            Finding::warning(Finding::GROUP_IS_NAMESPACE, text)
        })
    }

    async fn check_content(&self, publish: &Publish) -> Result<Vec<Finding>, OperationError> {
        let Publish { key, content, content_type, metadata, md5, .. } = publish;
        let published = PublishedType { kind: *content_type, is_explicit: !metadata.keeps_type };
        let format = published.checked_format(key);
        let may_read = self.caller.can(key, Action::Read);
        let stored = self.state.config(key);
        let is_new_content = !may_read || stored.is_none_or(|it| it.md5() != *md5);
        if let Some((leftover, line)) = Leftover::find(content, format.is_some()) {
            let finding = Finding::warning(leftover.code(), leftover.to_string());
            return Ok(vec![Finding { is_mistake: is_new_content, line: Some(line), ..finding }]);
        }
        let of_type = published.pitfall(key).map(|it| Finding::of_pitfall(it, it.to_string()));
        let mut findings = Vec::from_iter(of_type);
        let mut error = match validation::inspect_in_queue(format, content.clone()).await? {
            Ok(warnings) => {
                findings.extend(warnings.into_iter().map(Finding::from));
                return Ok(findings);
            }
            Err(error) => error,
        };
        let is_mistake = match stored.cloned().zip(format).filter(|_| !error.is_over_limit) {
            Some((stored, format)) if may_read => {
                let new = content.clone();
                let bytes = stored.content_bytes() + new.len();
                let compare = move || new_error(format, &stored.content(), &new, LARGE_MEMORY);
                let found = WORK_QUEUE.run(WorkClass::Draft, bytes, LARGE_MEMORY, compare).await?;
                let is_new = found.is_some();
                error = found.unwrap_or(error);
                is_new
            }
            Some(_) => true,
            None => false,
        };
        findings.push(Finding {
            is_mistake,
            line: Some(error.line),
            column: Some(error.column),
            format: format.map(|it| it.content_type().as_str().to_owned()),
            ..Finding::warning(Finding::SYNTAX_ERROR, error.text)
        });
        Ok(findings)
    }

    /// Finds the rules that have no effect. They may match configs that the same change creates.
    async fn check_rules(&mut self, publish: &Publish) -> Result<Vec<Finding>, OperationError> {
        let now_ms = self.node.date().0;
        let Self { caller, state, items, result, .. } = self;
        let result = result.get_or_insert_with(|| {
            let command = with_current_policies(state, Command::Changes(items.to_vec()));
            QuerySnapshot { state: state.dry_run(&command).1 }
        });
        let result = result.clone();
        let content = publish.content.clone();
        if !is_policy_key(&publish.key) {
            let texts = unmatched_rules(result, caller, &publish.key, content).await;
            let finding = |text| Finding::of_pitfall(Pitfall::UnmatchedRule, text);
            return Ok(texts.into_iter().flatten().map(finding).collect());
        }
        let Ok(id) = NamespaceId::parse(publish.key.namespace()) else { return Ok(Vec::new()) };
        let caller = Caller::clone(caller);
        let may_read = caller.can(&publish.key, Action::Read);
        let stored = state.config(&publish.key).filter(|_| may_read).cloned();
        let bytes = content.len() + stored.as_ref().map_or(0, ConfigEntry::content_bytes);
        let find = move || {
            let Ok(document) = parse_new(&content) else { return Vec::new() };
            let stored = NamespacePolicy::from_entry(id.as_str(), stored.as_ref());
            let empty = PolicyDocument::default();
            let mistakes = policy_mistakes(&document, stored.document().unwrap_or(&empty), now_ms);
            let finding = |text: String| Finding {
                is_mistake: mistakes.contains(&text),
                ..Finding::warning(Finding::POLICY, text)
            };
            policy_warnings(&result, &caller, &id, &document).into_iter().map(finding).collect()
        };
        Ok(WORK_QUEUE.run(WorkClass::Draft, bytes, SMALL_MEMORY, find).await?)
    }
}

/// Describes the parts of a policy that promise a protection and do not give it, unless the stored
/// version has the same defect.
fn policy_mistakes(document: &PolicyDocument, stored: &PolicyDocument, now_ms: u64) -> Vec<String> {
    let known = stored.ineffective_parts(now_ms).into_iter().flat_map(|it| it.missing);
    let known: Vec<_> = known.collect();
    let mut parts = document.ineffective_parts(now_ms);
    parts.retain(|part| part.missing.iter().any(|it| !known.contains(it)));
    parts.into_iter().map(|it| it.text).collect()
}

/// Describes the parts of a policy that have no effect. Blocking.
pub(crate) fn policy_warnings(
    snapshot: &QuerySnapshot,
    caller: &Caller,
    namespace: &NamespaceId,
    document: &PolicyDocument,
) -> Vec<String> {
    // The time decides only which parts are mistakes.
    let mut warnings = Vec::from_iter(document.ineffective_parts(0).into_iter().map(|it| it.text));
    warnings.extend(unmatched(snapshot, caller, namespace, document.protected()));
    if document.max_approvals() > 0 && !caller.is_enforced() {
        warnings.push(
            "approvals can be given only in the auth mode enforce; until then, only an emergency \
             can change the protected configs or the policy"
                .to_owned(),
        );
    }
    warnings
}
