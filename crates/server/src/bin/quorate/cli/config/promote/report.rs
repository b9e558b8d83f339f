//! Describes a promotion's changes, and what to do about those that it leaves out.

use quorate::codec::excerpt::around_difference;
use quorate::domain::config::promotion::plan::{
    KeyChange, KeyChangeKind, KeyRisk, PromotionObstacle,
};

use crate::terminal::output::{plain_text, pluralize, row, table, yes_or_no};

const MAX_VALUE_CHARS: usize = 48;

pub(super) fn changes(changes: &[KeyChange]) -> String {
    if changes.is_empty() {
        return "all keys have the same values\n".to_owned();
    }
    let mut rows = vec![row(["PROMOTE", "KEY", "CHANGE", "SOURCE", "TARGET"])];
    rows.extend(changes.iter().map(|it| {
        let kind = plain_text(&it.kind) + if it.is_secret { " secret" } else { "" };
        let values = [&it.source, &it.target].map(|it| Some(it.as_ref()?.replace('\n', ", ")));
        let [source, target] =
            around_difference(&values, MAX_VALUE_CHARS).map(|it| it.unwrap_or_else(|| "-".into()));
        row([yes_or_no(it.is_selected).to_owned(), it.key.clone(), kind, source, target])
    }));
    let mut text = table(&rows);
    for (kind, noun, alternative) in [
        (Some(KeyChangeKind::Added), "added key", " or --all"),
        (Some(KeyChangeKind::Changed), "changed value", " or --all"),
        (Some(KeyChangeKind::Removed), "removal", " or --prune"),
        (None, "secret", ", or set the target's own with `quorate config edit`"),
    ] {
        let left_out = changes.iter().filter(|it| !it.is_selected);
        let count = left_out.filter(|it| (!it.is_secret).then_some(it.kind) == kind).count();
        if count > 0 {
            let count = pluralize(count, noun);
            text.push_str(&format!("left out {count}: select with --key KEY{alternative}\n"));
        }
    }
    text
}

pub(super) fn risk(key: &str, risk: KeyRisk) -> String {
    match risk {
        KeyRisk::Overrides => format!(
            "adding {key:?} may override a value that the target has in another profile or spelling"
        ),
        KeyRisk::Unmasked => format!(
            "the target does not mask secret {key:?}, so users with masked read permission would \
             see it. Add the key to the target's QUORATE/secrets.json"
        ),
    }
}

pub(super) const fn advice(obstacle: &PromotionObstacle) -> &'static str {
    use PromotionObstacle as Obstacle;
    match obstacle {
        Obstacle::Format | Obstacle::MalformedTarget(_) | Obstacle::TooLarge => {
            "Change the target with `quorate config edit`, or replace it with `quorate config copy`"
        }
        Obstacle::MalformedSource(_) => {
            "Correct the source with `quorate config edit`, or copy it whole with `quorate config copy`"
        }
        Obstacle::Encrypted => "To copy it with its data key, use `quorate config copy`",
        Obstacle::Hidden(_) => "Pass --reveal to list its keys and values",
        Obstacle::Managed => {
            "For the AI registry, use `quorate mcp publish` or `quorate agent-card publish`"
        }
        Obstacle::UnknownKey(_) | Obstacle::TooManyPatterns => {
            "List the keys with --dry-run, and repeat the flag for each key"
        }
        Obstacle::Unwritable(_) | Obstacle::Placeholder(_) => {
            "Leave it out with --exclude, and change it with `quorate config edit`"
        }
        Obstacle::Activation(_) => "Change it with `quorate config set` or `quorate config edit`",
        Obstacle::SideEffect(_) => "Select it too, or change the target with `quorate config edit`",
    }
}
