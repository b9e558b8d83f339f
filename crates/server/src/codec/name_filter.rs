//! The case-insensitive name filter of list queries.

use super::glob;

/// Returns whether a name matches a lowercase filter. A filter with `*` is a glob for the whole
/// name. Any other filter is a substring, so an empty one matches every name.
pub fn matches(filter: &str, name: &str) -> bool {
    if filter.is_empty() {
        return true;
    }
    let name = name.to_lowercase();
    if filter.contains('*') { glob::matches(filter, &name) } else { name.contains(filter) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filter_is_substring_unless_it_has_wildcard() {
        for (filter, expected) in [
            ("", true),
            ("service", true),
            ("vets*", true),
            ("*service*", true),
            ("*.yml", true),
            ("service*", false),
            ("visits", false),
        ] {
            assert_eq!(matches(filter, "Vets-Service.yml"), expected, "{filter}");
        }
    }
}
