//! Parses boolean request parameters as Nacos's Spring framework does.

/// Parses a boolean. Returns `None` for an unrecognized value.
pub(crate) fn parse(text: &str) -> Option<bool> {
    let is_one_of = |words: [&str; 4]| words.iter().any(|word| text.eq_ignore_ascii_case(word));
    let is_on = is_one_of(["true", "on", "yes", "1"]);
    (is_on || is_one_of(["false", "off", "no", "0"])).then_some(is_on)
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn parse_accepts_spring_spellings() {
        for (texts, expected) in [("true On YES 1", Some(true)), ("false off No 0", Some(false))] {
            assert!(texts.split(' ').all(|text| parse(text) == expected), "{texts}");
        }
        assert!(["t", "x", "y", "2", ""].iter().all(|text| parse(text).is_none()));
    }
}
