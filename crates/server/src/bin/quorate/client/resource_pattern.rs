//! Patterns that select configurations by name.

use std::collections::BTreeSet;

use anyhow::{Result, bail, ensure};
use quorate::codec::glob;
use quorate_core::content::ContentType;
use quorate_core::key::{DataId, InvalidKey};

/// Length from which two words that differ in one letter are unlikely to be different words.
const LONG_WORD: usize = 5;

/// `NAMESPACE/GROUP/DATA-ID`, in which `*` matches any characters within a part.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ResourceNamePattern([String; 3]);

impl ResourceNamePattern {
    /// Parses a pattern.
    ///
    /// # Errors
    /// The pattern could match no name, and would therefore protect nothing.
    pub(crate) fn parse(text: &str) -> Result<Self> {
        let [namespace, group, data_id] = text.split('/').collect::<Vec<_>>()[..] else {
            bail!(
                "invalid pattern {text:?}: expected NAMESPACE/GROUP/DATA-ID, such as \
                 \"*/*/secrets.yaml\""
            );
        };
        let parts = [namespace, group, data_id];
        for part in parts {
            let error = DataId::parse(&part.replace('*', "x")).err();
            ensure!(
                !matches!(error, Some(InvalidKey::Blank(_))),
                "invalid pattern {text:?}: a part is empty; use * to match any name"
            );
            ensure!(
                error.is_none(),
                "invalid pattern {text:?}: a part is not a valid name; use only letters, digits, \
                 _ - . : and the wildcard *"
            );
        }
        Ok(Self(parts.map(str::to_owned)))
    }

    pub(crate) fn matches(&self, name: [&str; 3]) -> bool {
        self.0.iter().zip(name).all(|(pattern, part)| glob::matches(pattern, part))
    }

    pub(crate) fn text(&self) -> String {
        self.0.join("/")
    }

    /// Returns the index of the only part of a name that the pattern does not match, if that looks like
    /// a mistake in the pattern.
    pub(crate) fn missed_part(&self, name: [&str; 3]) -> Option<usize> {
        let parts = self.0.iter().zip(name).enumerate();
        let missed: Vec<_> = parts.filter(|(_, (it, part))| !glob::matches(it, part)).collect();
        let [(index, (pattern, part))] = missed[..] else { return None };
        let [pattern, part] = [pattern.as_str(), part].map(folded);
        let is_data_id = index == 2;
        let is_near = glob::matches(&pattern, &part)
            || has_misspelled_word(&pattern, &part)
            || is_data_id && has_other_extension(&pattern, &part);
        is_near.then_some(index)
    }
}

/// Removes the differences in letter case, between `_` and `-`, and between the extensions of YAML.
fn folded(text: &str) -> String {
    let text = text.to_lowercase().replace('_', "-");
    text.strip_suffix(".yml").map(|stem| format!("{stem}.yaml")).unwrap_or(text)
}

/// Returns whether correcting one word of the pattern makes it match. Digits are never corrected,
/// because they tell shards and regions apart.
fn has_misspelled_word(pattern: &str, text: &str) -> bool {
    let is_separator = |it: char| !it.is_ascii_alphabetic();
    let letters = |word: &str| word.bytes().collect::<BTreeSet<_>>();
    let is_typo = |written: &str, meant: &str| {
        let length = written.len().max(meant.len());
        // `uat` and `fat` are different words, but `prdo` has the letters of `prod`.
        let is_clear = length >= LONG_WORD || length > 3 && letters(written) == letters(meant);
        is_clear && strsim::osa_distance(written, meant) == 1
    };
    pattern.split(is_separator).any(|written| {
        let mut meant = text.split(is_separator).filter(|meant| is_typo(written, meant));
        meant.any(|meant| glob::matches(&pattern.replace(written, meant), text))
    })
}

/// Returns whether a pattern spells out a file name, except for its extension.
fn has_other_extension(pattern: &str, data_id: &str) -> bool {
    fn stem(name: &str) -> &str {
        let parts = name.rsplit_once('.');
        parts.filter(|it| ContentType::parse_alias(it.1).is_some()).map_or(name, |it| it.0)
    }
    let meant = stem(data_id);
    let has_same_stem = pattern.rsplit_once('.').is_some_and(|it| it.0 == meant);
    stem(pattern) == meant || has_same_stem && strsim::osa_distance(pattern, data_id) == 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missed_part_finds_only_narrow_misses() {
        for (pattern, name, expected) in [
            ("*/*/secrets.yml", "prod/G/secrets.yaml", Some(2)),
            ("*/*/secrets.yam", "prod/G/secrets.yaml", Some(2)),
            ("*/*/secrets.properties", "prod/G/secrets.yaml", Some(2)),
            ("*/*/secrets", "prod/G/secrets.yaml", Some(2)),
            ("*/*/secret.yaml", "prod/G/secrets.yaml", Some(2)),
            ("*/*/Secrets.ymal", "prod/G/secrets.yaml", Some(2)),
            ("*/*/*-secrets.yml", "prod/G/db_secrets.yaml", Some(2)),
            ("*/*/secrest-*", "prod/G/secrets-db", Some(2)),
            ("*/SENTINAL_*/*", "prod/SENTINEL_GROUP/rules", Some(1)),
            ("*/sentinel-group/*", "prod/SENTINEL_GROUP/rules", Some(1)),
            ("prdo/*/secrets.yaml", "prod/G/secrets.yaml", Some(0)),
            ("*/*/secrets.yaml", "prod/G/secrets.yaml", None),
            ("*/*/secrets.yaml", "prod/G/my-secrets.yaml", None),
            ("*/*/*.properties", "prod/G/app.yaml", None),
            ("*/*/*.toml", "prod/G/app.html", None),
            ("*/*/app-*", "prod/G/application.yaml", None),
            ("*/*/shard1.yaml", "prod/G/shard2.yaml", None),
            ("*/*/db.password", "prod/G/db.yaml", None),
            ("*/*/*-flow-rules", "prod/G/shop-slow-rules", None),
            ("*/SENTINEL_GROUP/*", "prod/DEFAULT_GROUP/app.yaml", None),
            ("uat/*/secrets.yaml", "fat/G/secrets.yaml", None),
            ("dev/*/secrets.yml", "prod/G/secrets.yaml", None),
        ] {
            let parts = name.split('/').collect::<Vec<_>>().try_into().unwrap();
            let missed = ResourceNamePattern::parse(pattern).unwrap().missed_part(parts);
            assert_eq!(missed, expected, "{pattern} {name}");
        }
    }
}
