//! Builds the plan for two texts, with the secrets of both masked.

use super::changes::{KeyGroup, differences, select};
use super::comments::without_comments;
use super::format::KeyedFormat;
use super::keys::{KeyedText, ProfileKey, ValuePart, with_separators};
use super::merge::{MergeFailure, extract, merge};
use super::overrides::OverridableNames;
use super::plan::{
    KeyChange, KeyChangeKind, KeyRisk, KeySelection, MalformedMapping, PromotionObstacle,
    PromotionPlan,
};
use super::text::{line_break, slice};
use crate::codec::excerpt::limit_message;
use crate::domain::config::masking::ContentDiff;
use crate::domain::config::masking::rules::SecretRules;
use crate::domain::config::masking::source::UnreadableContent;
use crate::domain::config::masking::view::{MaskedView, PLACEHOLDER, SecretComparison};

const BOM: char = '\u{feff}';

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
    pub(super) format: KeyedFormat,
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
        (!lines.is_empty()).then(|| limit_message(&lines.join("\n")).into_owned())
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
        let result = select(selection, &source.keyed, &groups, &mut changes)
            .and_then(|()| self.apply(&sides, &groups, &changes));
        let mut plan = PromotionPlan { changes, ..PromotionPlan::default() };
        match result {
            Ok(content) => plan.content = content,
            Err(obstacle) => plan.obstacle = Some(obstacle),
        }
        plan.diff = plan.content.as_deref().map(|it| self.diff(&sides, it));
        if source.view.has_secrets() {
            self.mark_unmasked(&sides, &groups, &mut plan);
        }
        Ok(plan)
    }

    /// Marks the secrets that the target's own rules miss in the result, or else in a whole copy.
    fn mark_unmasked(
        &self,
        [source, target]: &[ComparedSide; 2],
        groups: &[KeyGroup<'_>],
        plan: &mut PromotionPlan,
    ) {
        let text = plan.content.as_deref().unwrap_or(self.source).trim_start_matches(BOM);
        let Ok(mut keyed) = source.keyed.reparse(text) else { return };
        keyed.adopt_spellings(&target.keyed);
        let result = ComparedSide { keyed, view: self.view(self.target_rules, text) };
        for (group, change) in groups.iter().zip(&mut plan.changes) {
            if (change.is_selected || plan.content.is_none()) && result.reveals(source, group) {
                change.risks.push(KeyRisk::Unmasked);
            }
        }
    }

    fn view(&self, rules: &SecretRules, text: &str) -> MaskedView {
        let text = with_separators(self.format, text.trim_start_matches(BOM));
        MaskedView::new(rules, "", self.format.content_type(), text.as_bytes())
    }

    fn sides(&self) -> Result<[ComparedSide; 2], PromotionObstacle> {
        let side = |text: &str, malformed: fn(MalformedMapping) -> PromotionObstacle| {
            let text = text.trim_start_matches(BOM);
            let keyed = KeyedText::parse(self.format, text).map_err(|error| match error {
                UnreadableContent::Malformed => {
                    malformed(MalformedMapping::new(self.format, text.as_bytes()))
                }
                UnreadableContent::TooLarge => PromotionObstacle::TooLarge,
            })?;
            let view = Some(self.view(self.rules, text)).filter(|it| it.hidden().is_none());
            view.map(|view| ComparedSide { keyed, view }).ok_or(PromotionObstacle::TooLarge)
        };
        let empty = if self.format == KeyedFormat::Json { "{}\n" } else { "" };
        let mut source = side(self.source, PromotionObstacle::MalformedSource)?;
        let mut target = side(self.target.unwrap_or(empty), PromotionObstacle::MalformedTarget)?;
        source.view.hide_secrets_of(&target.view, SecretComparison::Allowed);
        target.view.hide_secrets_of(&source.view, SecretComparison::Allowed);
        // Two single documents correspond, even if each names its own environment as its profile.
        if source.keyed.documents.len() == 1 && target.keyed.documents.len() == 1 {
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
        let [source, target] = sides.each_ref().map(|it| it.display(group, self.visibility));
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
        let ([source, target], mut keys) = (sides, Vec::<&ProfileKey>::new());
        for (group, change) in groups.iter().zip(changes).filter(|(_, it)| it.is_selected) {
            if source.parts(group).any(|it| it.text.contains(PLACEHOLDER)) {
                return Err(PromotionObstacle::Placeholder(change.key.clone()));
            }
            keys.extend(&group.keys);
        }
        let Some(first) = keys.first() else { return Ok(None) };
        let merged = match (copyable(&source.keyed, &target.keyed), self.target) {
            (Some(source), Some(_)) => merge(&source, &target.keyed, &keys),
            (Some(source), None) => extract(&source, &target.keyed, &keys),
            (None, _) => Err(MergeFailure::Unwritable(ProfileKey::clone(first))),
        };
        let name = |key| self.masked_name(sides, &key).unwrap_or_else(|| key.to_string());
        let text = merged.map_err(|failure| match failure {
            MergeFailure::Unwritable(key) => PromotionObstacle::Unwritable(name(key)),
            MergeFailure::SideEffect(key) => PromotionObstacle::SideEffect(name(key)),
            MergeFailure::TooLarge => PromotionObstacle::TooLarge,
        })?;
        let has_bom = self.target.unwrap_or(self.source).starts_with(BOM);
        Ok(Some(if has_bom { format!("{BOM}{text}") } else { text }))
    }

    fn diff(&self, sides: &[ComparedSide; 2], content: &str) -> ContentDiff {
        let is_masked = match self.visibility {
            PlanVisibility::Masked => true,
            PlanVisibility::Unrestricted => sides.iter().any(|it| it.view.has_secrets()),
            PlanVisibility::Revealed => false,
        };
        let (before, after) = if is_masked {
            let ([_, target], mut result) = (sides, self.view(self.rules, content));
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

/// Returns the source in the form from which text is copied, or `None` if that changes a value.
fn copyable(source: &KeyedText, target: &KeyedText) -> Option<KeyedText> {
    let mut text = without_comments(source);
    // Without an empty line to continue on, the value would absorb the target's next line.
    if source.format == KeyedFormat::Properties && text.ends_with('\\') {
        text.push_str(line_break(&source.text));
    }
    let mut copy = source.reparse(&text).ok()?;
    copy.adopt_spellings(target);
    (copy.values == source.values).then_some(copy)
}

/// Entry point of the fuzz target `promotion`. The input is a source and a target, separated by a
/// zero byte. Planning never panics, and promoting every change leaves none.
pub fn fuzz(bytes: &[u8]) {
    let (input, rules) = (String::from_utf8_lossy(bytes), &SecretRules::default());
    let (source, target) = input.split_once('\0').map_or((&*input, None), |(a, b)| (a, Some(b)));
    let keys = Some(vec!["*".to_owned()]);
    let all = KeySelection { keys, include_secrets: true, prune: true, exclude: Vec::new() };
    for format in KeyedFormat::ALL {
        let visibility = PlanVisibility::Masked;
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
