//! Quoting for the commands that messages suggest.

/// Quotes a word for a POSIX shell if necessary.
#[must_use]
pub fn quote(word: &str) -> String {
    if !word.is_empty() && word.chars().all(|it| it.is_alphanumeric() || "-_.@/:,".contains(it)) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}

/// Formats a flag with its value. A value that starts with `-` is attached, so that it is no flag.
#[must_use]
pub fn option(flag: &str, value: &str) -> String {
    let separator = if value.starts_with('-') { '=' } else { ' ' };
    format!("{flag}{separator}{}", quote(value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quote_disables_shell_syntax() {
        assert_eq!(quote("prod/G/db.yml"), "prod/G/db.yml");
        assert_eq!(quote("$(id) it's"), r"'$(id) it'\''s'");
        assert_eq!(quote(""), "''");
    }

    #[test]
    fn option_attaches_value_with_leading_dash() {
        assert_eq!(option("-n", "prod"), "-n prod");
        assert_eq!(option("-n", "-a b"), "-n='-a b'");
    }
}
