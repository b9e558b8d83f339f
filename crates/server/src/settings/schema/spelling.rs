//! Detection of misspelled setting names.

use super::catalog::{SETTINGS, Setting};

/// Returns the setting whose key is closest to `written`, ignoring letter case and word separators.
/// They may differ by one edit per three characters, and by at most two.
pub(super) fn closest(written: &str) -> Option<&'static Setting> {
    let normalize = |text: &str| text.to_ascii_lowercase().replace(['-', '_', '.'], "");
    let written = normalize(written);
    let similar = SETTINGS.iter().filter_map(|setting| {
        let key = normalize(setting.key);
        let distance = strsim::osa_distance(&written, &key);
        (distance <= (key.len() / 3).min(2)).then_some((distance, setting))
    });
    similar.min_by_key(|(distance, _)| *distance).map(|(_, setting)| setting)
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
