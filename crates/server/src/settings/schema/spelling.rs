//! Detection of misspelled setting names.

use super::catalog::{SETTINGS, Setting};

/// Words that add no meaning after a key, as in `auth_mode`.
const ADDED_WORDS: [&str; 5] = ["_mode", "_enable", "_enabled", "_addr", "_address"];
/// Last words of keys that are easily left out, as in `encryption_key`.
const OMITTED_WORDS: [&str; 2] = ["_file", "_bytes"];

/// Returns the edit distance, ignoring letter case and word separators, if it is at most two and at
/// most one per `chars_per_edit` characters of `key`.
fn near_distance(written: &str, key: &str, chars_per_edit: usize) -> Option<usize> {
    let normalize = |text: &str| text.to_ascii_lowercase().replace(['-', '_', '.'], "");
    let key = normalize(key);
    let distance = strsim::osa_distance(&normalize(written), &key);
    (distance <= (key.len() / chars_per_edit).min(2)).then_some(distance)
}

/// Returns the setting whose key `written` misspells, with up to one edit per three characters.
pub(super) fn closest(written: &str) -> Option<&'static Setting> {
    let similar = SETTINGS.iter().filter_map(|it| Some((near_distance(written, it.key, 3)?, it)));
    similar.min_by_key(|(distance, _)| *distance).map(|(_, setting)| setting)
}

/// Returns the setting whose key differs from `written` only by an insignificant last word.
pub(super) fn with_other_ending(written: &str) -> Option<&'static Setting> {
    let written = written.to_ascii_lowercase();
    SETTINGS.iter().find(|it| {
        written.strip_prefix(it.key).is_some_and(|word| ADDED_WORDS.contains(&word))
            || it
                .key
                .strip_prefix(written.as_str())
                .is_some_and(|word| OMITTED_WORDS.contains(&word))
    })
}

/// Returns the one of `keys` that `written` misspells. This is stricter than [`closest`], because a
/// shell has the variables of scripts too. A variant such as `SERVER_B` or `TOKEN2` is deliberate.
pub(super) fn closest_of(written: &str, keys: &[&'static str]) -> Option<&'static str> {
    let similar = keys.iter().filter_map(|key| Some((near_distance(written, key, 4)?, *key)));
    let (_, key) = similar.min()?;
    let suffix = written.strip_prefix(key).unwrap_or_default();
    (!suffix.starts_with(|c: char| c == '_' || c.is_ascii_digit())).then_some(key)
}

#[cfg(test)]
mod tests {
    use super::closest;

    #[test]
    fn closest_finds_only_misspelled_keys() {
        for (written, expected) in [
            ("htpp_listen", Some("http_listen")),
            ("http-listen", Some("http_listen")),
            ("dataDir", Some("data_dir")),
            ("peer", Some("peers")),
            ("lgo", Some("log")),
            ("max_held_pools", Some("max_held_polls")),
            // This is also within two edits of `raft_election_min`.
            ("raft_election_mx", Some("raft_election_max")),
            ("data", None),
            ("prot", None),
            ("foo", None),
            ("cluster_secret", None),
        ] {
            assert_eq!(closest(written).map(|it| it.key), expected, "{written}");
        }
    }
}
