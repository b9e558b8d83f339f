//! Tests of config pagination by key range.

use super::{proposal, publish};
use crate::command::Command;
use crate::key::{GroupKey, KeyBounds, NamespaceId};
use crate::store::State;
use crate::time::Revision;

fn key(text: &str) -> GroupKey {
    GroupKey::from_record(&text.replace('/', "\u{2}")).unwrap()
}

#[test]
fn configs_between_returns_keys_within_bounds() {
    let all = ["a/G/x", "a-b/G/x", "b/G/x", "b/G/y", "b/H/a"];
    let mut state = State::default();
    for (at, text) in (1..).zip(all) {
        let Command::Publish(mut command) = publish(0, "content", None) else { unreachable!() };
        command.key = key(text);
        state.apply(Revision(at), &proposal(at, 1000, Command::Publish(command)));
    }
    for (after, before, within, want) in [
        ("", "", "", "a/G/x a-b/G/x b/G/x b/G/y b/H/a"),
        ("a-b/G/x", "", "", "b/G/x b/G/y b/H/a"),
        ("a-b/G/x", "b/H/a", "", "b/G/x b/G/y"),
        ("", "", "a", "a/G/x"),
        ("", "b/G/y", "b", "b/G/x"),
        ("b/G/x", "", "b", "b/G/y b/H/a"),
        // Neither bound is the key of a stored config.
        ("b/G/xx", "b/G/z", "b", "b/G/y"),
        ("a/G/x", "", "b", "b/G/x b/G/y b/H/a"),
        ("b/G/x", "", "a", ""),
        ("b/G/y", "b/G/x", "", ""),
        ("", "a/G/x", "b", ""),
        ("", "", "c", ""),
    ] {
        let optional_key = |text: &str| (!text.is_empty()).then(|| key(text));
        let after = optional_key(after);
        let before = optional_key(before);
        let within = NamespaceId::parse(within).ok();
        let bounds = KeyBounds { after: after.as_ref(), before: before.as_ref() };
        let found = || state.configs_between(bounds, within.as_ref());
        let name = |(key, _): (&GroupKey, _)| key.as_str().replace('\u{2}', "/");
        let names: Vec<_> = found().map(name).collect();
        assert_eq!(names.join(" "), want, "{after:?} {before:?} {within:?}");
        let mut back: Vec<_> = found().rev().map(name).collect();
        back.reverse();
        assert_eq!(back, names);
    }
}
