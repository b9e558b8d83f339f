//! Finds the placeholders that a promotion leaves without their key.

use std::collections::{BTreeSet, HashMap};

use crate::document::keys::KeyedText;
use crate::document::profiles::ProfileKey;

/// The keys of a text by their bound name: with their profile, and with `None` for any profile.
type DefinedKeys<'a> = HashMap<(String, Option<&'a str>), &'a ProfileKey>;

fn defined(text: &KeyedText) -> DefinedKeys<'_> {
    let names = text.values.keys().map(|key| (text.format.bound_name(&key.path), key));
    let pairs =
        names.map(|(name, key)| [((name.clone(), Some(&*key.profile)), key), ((name, None), key)]);
    pairs.flatten().collect()
}

/// Returns the definition that a key in `profile` can refer to. A default can rely on any profile.
fn resolve<'a>(keys: &DefinedKeys<'a>, name: &str, profile: &'a str) -> Option<&'a ProfileKey> {
    let own = Some(profile).filter(|it| !it.is_empty());
    [own, Some("")].into_iter().find_map(|it| keys.get(&(name.to_owned(), it)).copied())
}

/// Returns pairs of a key in the `result`, and a key that it refers to but that was left out or
/// removed. A name that neither side defines comes from elsewhere, such as the environment.
pub(super) fn unresolved<'a>(
    source: &'a KeyedText,
    target: &'a KeyedText,
    result: &'a KeyedText,
) -> BTreeSet<[&'a ProfileKey; 2]> {
    const MAX_PAIRS: usize = 100;
    let [in_source, in_target, in_result] = &[source, target, result].map(defined);
    let pairs = result.values.iter().flat_map(|(key, value)| {
        let origin = if target.values.get(key) == Some(value) { in_target } else { in_source };
        let names = value.placeholders().map(|it| result.format.bound_name(it));
        let missing = names.filter(|it| resolve(in_result, it, &key.profile).is_none());
        missing.filter_map(move |it| Some([key, resolve(origin, &it, &key.profile)?]))
    });
    pairs.take(MAX_PAIRS).collect()
}
