//! Promotion: plans how selected keys of one config are copied into another.
//!
//! [`changes`] compares the keys of both texts, [`selection`] chooses among the differences, and
//! [`comparison`] builds the plan. Nothing is written: the client publishes the result like any
//! other content.

mod changes;
pub(crate) mod comparison;
mod overrides;
mod placeholders;
pub mod plan;
mod selection;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use quorate_core::key::GroupKey;
use quorate_core::model::config::ConfigEntry;

use self::comparison::{PlanVisibility, TextComparison};
use self::plan::{KeySelection, MalformedMapping, PromotionObstacle, PromotionPlan};
use super::masking::rules::{SecretPatterns, SecretRules};
use super::masking::write_check::is_client_encrypted;
use super::masking::{ConfigMasking, ContentVersion, NamespaceSecrets, RevealAuditor};
use crate::auth::{Allowed, Read};
use crate::document::format::DocumentFormat;
use crate::domain::operation::config_kind::ConfigKind;
use crate::domain::operation::query_snapshot::QuerySnapshot;

/// A promotion to plan. Masked read permission is not enough on either side, because the result
/// has the secrets of both, and the list of changes would confirm a guessed one.
pub(crate) struct KeyPromotion {
    pub(crate) source: Allowed<Read, GroupKey>,
    pub(crate) target: Allowed<Read, GroupKey>,
    pub(crate) selection: KeySelection,
}

impl KeyPromotion {
    /// Returns the plan, or `None` if the source does not exist. With an auditor, the plan reveals
    /// secrets. Blocking.
    pub(crate) fn plan(
        &self,
        QuerySnapshot { state }: &QuerySnapshot,
        reveal: Option<&RevealAuditor<'_>>,
    ) -> Option<PromotionPlan> {
        let source = state.config(&self.source)?;
        let target = state.config(&self.target);
        let maskings = [&self.source, &self.target].map(|key| {
            NamespaceSecrets::load(state, key.namespace()).masking(key.group(), key.data_id())
        });
        let visibility = match reveal {
            Some(auditor) => {
                auditor.record_always(&self.source);
                auditor.record_always(&self.target);
                PlanVisibility::Revealed
            }
            None if maskings.iter().any(Option::is_some) => PlanVisibility::Masked,
            None => PlanVisibility::Unrestricted,
        };
        let is_copy_unmasked = self.is_copy_unmasked(source, target, &maskings);
        let plan = self
            .compare(source, target, maskings, visibility)
            .unwrap_or_else(|it| PromotionPlan { obstacle: Some(it), ..PromotionPlan::default() });
        let target_md5 = target.map(|it| it.md5().to_string());
        let source_md5 = source.md5().to_string();
        Some(PromotionPlan { is_copy_unmasked, source_md5, target_md5, ..plan })
    }

    /// Returns whether a copy would show content that the source hides whole, and that the target
    /// does not show yet. Such a source has no list of changes that could carry the risk.
    fn is_copy_unmasked(
        &self,
        source: &ConfigEntry,
        target: Option<&ConfigEntry>,
        [source_masking, target_masking]: &[Option<ConfigMasking>; 2],
    ) -> bool {
        let content_type = source.content_type();
        let is_same =
            target.is_some_and(|it| it.md5() == source.md5() && it.content_type() == content_type);
        if is_same || !matches!(source_masking, Some(ConfigMasking::Hidden(_))) {
            return false;
        }
        let copy = ContentVersion { content: source.content(), content_type };
        let masking = target_masking.clone().unwrap_or_else(ConfigMasking::built_in);
        masking.view(self.target.data_id(), &copy).hidden().is_none()
    }

    fn compare(
        &self,
        source: &ConfigEntry,
        target: Option<&ConfigEntry>,
        [source_masking, target_masking]: [Option<ConfigMasking>; 2],
        visibility: PlanVisibility,
    ) -> Result<PromotionPlan, PromotionObstacle> {
        let sides = [Some((&*self.source, source)), target.map(|it| (&*self.target, it))];
        let format = common_format(sides.into_iter().flatten())?;
        let source = source.content();
        let target = target.map(ConfigEntry::content);
        let decode =
            |bytes| str::from_utf8(bytes).map_err(|_| MalformedMapping::new(format, bytes));
        let source = decode(&source).map_err(PromotionObstacle::MalformedSource)?;
        let target = target.as_deref().map(decode).transpose();
        let target = target.map_err(PromotionObstacle::MalformedTarget)?;
        let mut selection = self.selection.clone();
        // Even an added key can weaken a policy or unmask a secret.
        if ConfigKind::by_name(self.target.parts()) == ConfigKind::Rules {
            selection.keys.get_or_insert_default();
        }
        let target_rules = &*secret_rules(target_masking.clone(), visibility)?;
        let masking = source_masking.into_iter().chain(target_masking).reduce(|a, b| a.and(&b));
        let rules = &*secret_rules(masking, visibility)?;
        TextComparison { format, source, target, rules, target_rules, visibility }.plan(&selection)
    }
}

/// Returns the format of configs whose keys may be promoted. One without a type takes the other's.
fn common_format<'a>(
    sides: impl Iterator<Item = (&'a GroupKey, &'a ConfigEntry)>,
) -> Result<DocumentFormat, PromotionObstacle> {
    let mut types = Vec::new();
    for (key, entry) in sides {
        match ConfigKind::of(key, &entry.content()) {
            ConfigKind::Ordinary | ConfigKind::Rules => {}
            ConfigKind::McpServer | ConfigKind::Agent | ConfigKind::MigrationState => {
                return Err(PromotionObstacle::Managed);
            }
        }
        if is_client_encrypted(key, &entry.detail().encrypted_data_key) {
            return Err(PromotionObstacle::Encrypted);
        }
        types.extend(DocumentFormat::of(key.data_id(), entry.content_type()));
    }
    types.dedup();
    let format = DocumentFormat::KEYED.into_iter().find(|it| types == [*it]);
    format.ok_or(PromotionObstacle::Format)
}

/// Returns the rules that identify secrets. In a hidden config, every value is one.
fn secret_rules(
    masking: Option<ConfigMasking>,
    visibility: PlanVisibility,
) -> Result<Arc<SecretRules>, PromotionObstacle> {
    match masking.unwrap_or_else(ConfigMasking::built_in) {
        ConfigMasking::Values(rules) => Ok(rules),
        ConfigMasking::Hidden(reason) => {
            let all = SecretPatterns { keys: vec!["*".to_owned()], ..SecretPatterns::default() };
            let rules =
                SecretRules::compile(all).ok().filter(|_| visibility == PlanVisibility::Revealed);
            rules.map(Arc::new).ok_or(PromotionObstacle::Hidden(reason))
        }
    }
}
