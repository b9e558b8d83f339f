//! Server names in the catalog. The official format is `PREFIX/NAME`, with at most 200 characters.

const MAX_CHARS: usize = 200;
/// Leaves room for the slash and the 128 characters of a stored name.
const MAX_DERIVED_PREFIX_CHARS: usize = 71;

const fn is_prefix_character(character: char) -> bool {
    character.is_ascii_alphanumeric() || matches!(character, '.' | '-')
}

const fn is_name_character(character: char) -> bool {
    is_prefix_character(character) || character == '_'
}

/// Returns whether a name has the official format.
pub(super) fn is_valid(name: &str) -> bool {
    name.split_once('/').is_some_and(|(prefix, rest)| {
        (!prefix.is_empty() && prefix.chars().all(is_prefix_character))
            && (!rest.is_empty() && rest.chars().all(is_name_character))
            && name.len() <= MAX_CHARS
    })
}

/// Returns a stored name if it has the official format. Otherwise returns `NAMESPACE/NAME`, with
/// `-` in place of each character that the format does not allow.
pub(super) fn catalog_name(namespace: &str, name: &str) -> String {
    if is_valid(name) {
        return name.to_owned();
    }
    let prefix = namespace.chars().map(|it| if is_prefix_character(it) { it } else { '-' });
    let rest = name.chars().map(|it| if is_name_character(it) { it } else { '-' });
    prefix.take(MAX_DERIVED_PREFIX_CHARS).chain(['/']).chain(rest).take(MAX_CHARS).collect()
}
