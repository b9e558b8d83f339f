//! Builds the plan for two texts, with the secrets of both masked.

use super::changes::{KeyGroup, differences};
use super::overrides::OverridableNames;
use super::placeholders::unresolved;
use super::plan::{
    KeyChange, KeyChangeKind, KeyRisk, KeySelection, MalformedMapping, PromotionObstacle,
    PromotionPlan, UnresolvedPlaceholder,
};
use super::selection::select;
use crate::codec::excerpt::{around_difference, excerpt};
use crate::document::error::UnreadableContent;
use crate::document::flat::FlatContent;
use crate::document::format::DocumentFormat;
use crate::document::keys::{KeyedText, ValuePart};
use crate::document::merge::{MergeFailure, copy_keys};
use crate::document::profiles::ProfileKey;
use crate::document::readers;
use crate::document::text::slice;
use crate::domain::config::masking::detection::KnownStructure;
use crate::domain::config::masking::rules::SecretRules;
use crate::domain::config::masking::view::{
    HiddenReason, MaskedView, PLACEHOLDER, SecretComparison,
};
use crate::domain::config::masking::{ContentDiff, ContentVersion, DefaultMasking};

/// Maximum length of a value in a plan.
const MAX_VALUE_CHARS: usize = 16 << 10;

const DEFAULT_SELECTION: &str = "no keys were chosen, so the added keys are selected, including any \
    that only the source's environment should have; choose with --key or --all (keys in the API)";

/// The extent to which a plan hides content.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PlanVisibility {
    /// A namespace has masking rules, so the diff is always a masked view.
    Masked,
    /// The diff is a masked view only if the content has secrets.
    Unrestricted,
    Revealed,
}

/// The texts of a promotion, and the rules that apply to them.
pub(super) struct TextComparison<'a> {
    pub(super) format: DocumentFormat,
    pub(super) source: &'a str,
    pub(super) target: Option<&'a str>,
    /// The rules of both namespaces.
    pub(super) rules: &'a SecretRules,
    pub(super) target_rules: &'a SecretRules,
    pub(super) visibility: PlanVisibility,
}

struct ComparedSide {
    keyed: KeyedText,
    view: MaskedView,
}

impl ComparedSide {
    fn parts(&self, group: &KeyGroup<'_>) -> impl Iterator<Item = &ValuePart> {
        group.keys.iter().filter_map(|it| self.keyed.values.get(it)).flat_map(|it| &it.parts)
    }

    fn is_secret(&self, group: &KeyGroup<'_>) -> bool {
        self.parts(group).any(|part| self.view.line(part.index).is_none_or(|it| it.is_secret))
    }

    /// Returns whether this side shows a part of the group's value that `source` masks.
    fn reveals(&self, source: &Self, group: &KeyGroup<'_>) -> bool {
        source.parts(group).zip(self.parts(group)).any(|(theirs, own)| {
            let lines = source.view.line(theirs.index).zip(self.view.line(own.index));
            lines.is_some_and(|(theirs, own)| {
                theirs.is_secret && own.shown != PLACEHOLDER && own.shown != theirs.shown
            })
        })
    }

    /// Returns the visible start of a key, if the view hides the rest.
    fn masked_path(&self, key: &ProfileKey) -> Option<&str> {
        let part = self.keyed.values.get(key)?.parts.first()?;
        let shown = self.view.line(part.index)?.path;
        (!shown.starts_with(slice(&part.path, ..part.key_bytes))).then_some(shown)
    }

    /// Returns the group's value, with one line for each scalar.
    fn display(&self, group: &KeyGroup<'_>, visibility: PlanVisibility) -> Option<String> {
        let lines = self.parts(group).filter_map(|part| {
            let line = self.view.line(part.index)?;
            let (path, text) = match visibility {
                PlanVisibility::Revealed => (&*part.path, &*part.text),
                PlanVisibility::Masked | PlanVisibility::Unrestricted => (line.path, line.shown),
            };
            let key = slice(&part.path, ..part.key_bytes);
            let label =
                if group.keys.len() > 1 { path } else { path.strip_prefix(key).unwrap_or("") };
            Some(if label.is_empty() { text.to_owned() } else { format!("{label} = {text}") })
        });
        let mut lines: Vec<_> = lines.collect();
        lines.dedup();
        (!lines.is_empty()).then(|| lines.join("\n"))
    }
}

impl TextComparison<'_> {
    /// Lists the changes, and applies the selected ones. Runs the parsers on the calling thread.
    pub(super) fn plan(
        &self,
        selection: &KeySelection,
    ) -> Result<PromotionPlan, PromotionObstacle> {
        let sides = self.sides()?;
        let [source, target] = &sides;
        let groups = differences(&source.keyed, &target.keyed);
        let mut changes: Vec<_> =
            groups.iter().zip(1..).map(|(group, row)| self.describe(&sides, group, row)).collect();
        let overridable = OverridableNames::new(&source.keyed, &target.keyed);
        for (group, change) in groups.iter().zip(&mut changes) {
            if change.kind == KeyChangeKind::Added && overridable.is_affected_by(&group.name) {
                change.risks.push(KeyRisk::Overrides);
            }
        }
        let result = select(selection, [&source.keyed, &target.keyed], &groups, &mut changes)
            .and_then(|()| self.apply(&sides, &groups, &changes));
        let mut plan = PromotionPlan { changes, ..PromotionPlan::default() };
        match result {
            Ok(content) => plan.content = content,
            Err(obstacle) => plan.obstacle = Some(obstacle),
        }
        plan.diff = plan.content.as_deref().map(|it| self.diff(&sides, it));
        plan.warnings.extend(selection.keys.is_none().then(|| DEFAULT_SELECTION.to_owned()));
        self.add_risks(&sides, &groups, &mut plan);
        Ok(plan)
    }

    /// Reports the placeholders without a key, and the secrets that the target's own rules miss, in
    /// the result or else in a whole copy.
    fn add_risks(
        &self,
        sides: &[ComparedSide; 2],
        groups: &[KeyGroup<'_>],
        plan: &mut PromotionPlan,
    ) {
        let [source, target] = sides;
        let text = plan.content.as_deref().unwrap_or(self.source);
        let Ok(mut keyed) = source.keyed.reparse(text) else { return };
        keyed.adopt_spellings(&target.keyed);
        if plan.content.is_some() {
            for [key, missing] in unresolved(&source.keyed, &target.keyed, &keyed) {
                let key = self.masked_name(sides, key).unwrap_or_else(|| key.to_string());
                let missing =
                    self.masked_name(sides, missing).unwrap_or_else(|| missing.path.clone());
                let [key, placeholder] = [key, missing].map(|it| excerpt(&it).into_owned());
                plan.unresolved.push(UnresolvedPlaceholder { key, placeholder });
            }
            plan.warnings.extend(plan.unresolved.iter().map(ToString::to_string));
        }
        if !source.view.has_secrets() {
            return;
        }
        let result = ComparedSide { keyed, view: self.view(self.target_rules, text) };
        for (group, change) in groups.iter().zip(&mut plan.changes) {
            if (change.is_selected || plan.content.is_none()) && result.reveals(source, group) {
                change.risks.push(KeyRisk::Unmasked);
            }
        }
    }

    fn view(&self, rules: &SecretRules, text: &str) -> MaskedView {
        readers::tree(Some(self.format), text.as_bytes())
            .and_then(|tree| MaskedView::of(rules, KnownStructure::None, &FlatContent::new(&tree)?))
            .unwrap_or_else(|_| MaskedView::hide(HiddenReason::TooLarge, text.as_bytes()))
    }

    fn side(
        &self,
        text: &str,
        malformed: fn(MalformedMapping) -> PromotionObstacle,
    ) -> Result<ComparedSide, PromotionObstacle> {
        let obstacle = |error| match error {
            UnreadableContent::Malformed => {
                malformed(MalformedMapping::new(self.format, text.as_bytes()))
            }
            UnreadableContent::TooLarge => PromotionObstacle::TooLarge,
        };
        let tree = readers::tree(Some(self.format), text.as_bytes()).map_err(obstacle)?;
        // A line without a separator may be a pasted secret, which would be listed as a key.
        if self.visibility == PlanVisibility::Masked && tree.has_bare_line() {
            return Err(PromotionObstacle::Hidden(HiddenReason::Unparsable));
        }
        let flat = FlatContent::new(&tree).map_err(obstacle)?;
        let keyed = KeyedText::new(&flat, text).map_err(obstacle)?;
        let view = MaskedView::of(self.rules, KnownStructure::None, &flat).map_err(obstacle)?;
        Ok(ComparedSide { keyed, view })
    }

    fn sides(&self) -> Result<[ComparedSide; 2], PromotionObstacle> {
        let target = self.target.unwrap_or(self.format.empty());
        let mut source = self.side(self.source, PromotionObstacle::MalformedSource)?;
        let mut target = self.side(target, PromotionObstacle::MalformedTarget)?;
        source.view.hide_secrets_of(&target.view, SecretComparison::Allowed);
        target.view.hide_secrets_of(&source.view, SecretComparison::Allowed);
        // Two single documents correspond, even if each names its own environment as its profile.
        if source.keyed.profiles.len() == 1 && target.keyed.profiles.len() == 1 {
            source.keyed.ignore_profiles();
            target.keyed.ignore_profiles();
        }
        source.keyed.adopt_spellings(&target.keyed);
        Ok([source, target])
    }

    /// Returns the name to show for a key, if a part of it is secret.
    fn masked_name(&self, sides: &[ComparedSide; 2], key: &ProfileKey) -> Option<String> {
        let start = sides.iter().find_map(|it| it.masked_path(key))?;
        let start =
            start.strip_suffix(PLACEHOLDER).map_or_else(|| format!("{start}."), str::to_owned);
        let name = key.with_path(&(start + PLACEHOLDER));
        (self.visibility != PlanVisibility::Revealed).then(|| name.to_string())
    }

    fn describe(&self, sides: &[ComparedSide; 2], group: &KeyGroup<'_>, row: usize) -> KeyChange {
        let values = sides.each_ref().map(|it| it.display(group, self.visibility));
        let [source, target] = around_difference(&values, MAX_VALUE_CHARS);
        let masked = self.masked_name(sides, &group.name);
        KeyChange {
            key: masked.map_or_else(|| group.name.to_string(), |name| format!("{name}#{row}")),
            kind: match (&source, &target) {
                (_, None) => KeyChangeKind::Added,
                (None, Some(_)) => KeyChangeKind::Removed,
                (Some(_), Some(_)) => KeyChangeKind::Changed,
            },
            source,
            target,
            is_secret: sides.iter().any(|it| it.is_secret(group)),
            is_selected: false,
            risks: Vec::new(),
        }
    }

    fn apply(
        &self,
        sides: &[ComparedSide; 2],
        groups: &[KeyGroup<'_>],
        changes: &[KeyChange],
    ) -> Result<Option<String>, PromotionObstacle> {
        let [source, target] = sides;
        let mut keys = Vec::<&ProfileKey>::new();
        for (group, change) in groups.iter().zip(changes).filter(|(_, it)| it.is_selected) {
            if source.parts(group).any(|it| it.text.contains(PLACEHOLDER)) {
                return Err(PromotionObstacle::Placeholder(change.key.clone()));
            }
            keys.extend(&group.keys);
        }
        let merged = copy_keys(&source.keyed, &target.keyed, self.target.is_none(), &keys);
        let name = |key| self.masked_name(sides, &key).unwrap_or_else(|| key.to_string());
        merged.map_err(|failure| match failure {
            MergeFailure::Unwritable(key) => PromotionObstacle::Unwritable(name(key)),
            MergeFailure::SideEffect(key) => PromotionObstacle::SideEffect(name(key)),
            MergeFailure::TooLarge => PromotionObstacle::TooLarge,
        })
    }

    fn diff(&self, sides: &[ComparedSide; 2], content: &str) -> ContentDiff {
        let is_masked = match self.visibility {
            PlanVisibility::Masked => true,
            PlanVisibility::Unrestricted => {
                // A view does not mark the secrets in comments.
                let content_type = self.format.content_type();
                let result = ContentVersion { content: content.to_owned().into(), content_type };
                let target = self.target.unwrap_or_default().to_owned();
                let target = ContentVersion { content: target.into(), content_type };
                sides.iter().any(|it| it.view.has_secrets())
                    || DefaultMasking::BuiltIn.of("", [&target, &result]).is_some()
            }
            PlanVisibility::Revealed => false,
        };
        let (before, after) = if is_masked {
            let [_, target] = sides;
            let mut result = self.view(self.rules, content);
            sides.iter().for_each(|it| result.hide_secrets_of(&it.view, SecretComparison::Allowed));
            let after = result.text_after(&target.view, SecretComparison::Allowed);
            (self.target.map(|_| target.view.text()), after)
        } else {
            (self.target.map(str::to_owned), content.to_owned())
        };
        let after = Some(after);
        ContentDiff { before, after, is_masked, is_changed: true, may_reveal: true, hidden: None }
    }
}

/// Entry point of the fuzz target `promotion`. The input is a source and a target, separated by a
/// zero byte. Planning never panics, and promoting every change leaves none.
pub fn fuzz(bytes: &[u8]) {
    let input = String::from_utf8_lossy(bytes);
    let rules = &SecretRules::default();
    let (source, target) = input.split_once('\0').map_or((&*input, None), |(a, b)| (a, Some(b)));
    let keys = Some(vec!["*".to_owned()]);
    let all = KeySelection { keys, include_secrets: true, prune: true, exclude: Vec::new() };
    for format in DocumentFormat::KEYED {
        let visibility = PlanVisibility::Unrestricted;
        let comparison =
            TextComparison { format, source, target, rules, target_rules: rules, visibility };
        drop(comparison.plan(&KeySelection::default()));
        // If a key is named `*`, the selection means only that key.
        if let Ok(PromotionPlan { content: Some(result), changes, .. }) = comparison.plan(&all)
            && changes.iter().all(|it| it.key != "*")
        {
            let again = TextComparison { target: Some(&result), ..comparison }.plan(&all);
            assert!(again.is_ok_and(|it| it.changes.is_empty()), "{format:?}: {result:?}");
        }
    }
}
