//! Detection of misspelled setting names.

/// Returns whether `written` differs from `key` only in letter case, in word separators, and in at
/// most two adjacent characters.
pub(super) fn is_similar(written: &str, key: &str) -> bool {
    let characters = |text: &str| {
        let characters = text.chars().filter(|character| !"-_.".contains(*character));
        characters.map(|character| character.to_ascii_lowercase()).collect::<Vec<char>>()
    };
    let written = characters(written);
    let key = characters(key);
    let shorter = written.len().min(key.len());
    let longer = written.len().max(key.len());
    let alike = |pair: &(&char, &char)| pair.0 == pair.1;
    let start = written.iter().zip(&key).take_while(alike).count();
    let end = written.iter().rev().zip(key.iter().rev()).take_while(alike).count();
    longer - shorter.min(start + end) <= 2 && shorter > 3
}

#[cfg(test)]
mod tests {
    use super::is_similar;

    #[test]
    fn is_similar_detects_misspelled_keys() {
        for (written, key, expected) in [
            ("htpp_listen", "http_listen", true),
            ("http-listen", "http_listen", true),
            ("dataDir", "data_dir", true),
            ("data", "data_dir", false),
            ("peer", "peers", true),
            ("prot", "peers", false),
            ("advertise", "advertise_http", false),
            ("log", "log_format", false),
            ("cluster_secret", "cluster_secret_file", false),
            ("max_held_pools", "max_held_polls", true),
        ] {
            assert_eq!(is_similar(written, key), expected, "{written} {key}");
        }
    }
}
