//! The checks of keys, strings and numbers that several formats share.

use super::pitfall::Pitfall;

/// Returns the text after a leading property name, if there is one.
pub(super) fn after_name(text: &str) -> Option<&str> {
    let is_name = |it: char| it.is_ascii_alphanumeric() || "._-[]".contains(it);
    text.starts_with(|it: char| it.is_ascii_alphabetic()).then(|| text.trim_start_matches(is_name))
}

/// Checks the source of a key or string, without its quotes, for the traces of copying and pasting.
pub(super) fn text(source: &str) -> Option<Pitfall> {
    const ZERO_WIDTH: [char; 3] = ['\u{200b}', '\u{2060}', '\u{feff}'];
    let is_odd_space = |it: char| !it.is_ascii() && it.is_whitespace();
    if !source.is_ascii()
        && (source.contains(ZERO_WIDTH) || source.trim_matches(is_odd_space) != source)
    {
        return Some(Pitfall::InvisibleCharacter);
    }
    let (_, placeholder) = source.rsplit_once('$')?;
    let rest = after_name(placeholder.strip_prefix('{')?)?;
    (!rest.contains('}')).then_some(Pitfall::UnclosedPlaceholder)
}

/// Checks the source of a string in which a backslash starts an escape sequence.
pub(super) fn escaped_text(source: &str) -> Option<Pitfall> {
    let is_windows_path = matches!(
        source.as_bytes(),
        [drive, b':', b'\\', next, ..] if drive.is_ascii_alphabetic() && next.is_ascii_alphanumeric()
    );
    is_windows_path.then_some(Pitfall::Backslash).or_else(|| text(source))
}

/// Returns the byte offset of each escape sequence, and the character after its backslash.
pub(super) fn escapes(source: &str) -> impl Iterator<Item = (usize, Option<char>)> {
    let mut from = 0;
    std::iter::from_fn(move || {
        let at = from + source.get(from..)?.find('\\')?;
        let escaped = source.get(at + 1..)?.chars().next();
        from = at + 1 + escaped.map_or(0, char::len_utf8);
        Some((at, escaped))
    })
}

/// Checks an unquoted value for quotation marks that its format does not remove.
pub(super) fn literal_quotes(source: &str) -> Option<Pitfall> {
    let is_quoted = |(open, close): (char, char)| {
        let inner = source.strip_prefix(open).and_then(|it| it.strip_suffix(close));
        inner.is_some_and(|it| !it.contains(close))
    };
    let pairs = [('"', '"'), ('\'', '\''), ('“', '”'), ('‘', '’')];
    pairs.into_iter().any(is_quoted).then_some(Pitfall::LiteralQuotes)
}

/// Checks whether a floating-point number loses digits.
pub(super) fn float(source: &str) -> Option<Pitfall> {
    /// The most significant digits that a program prints for a 64-bit float.
    const MAX_DIGITS: usize = 17;
    let source = source.strip_prefix(['+', '-']).unwrap_or(source);
    if !source.contains(['.', 'e', 'E']) {
        return None;
    }
    let number: f64 = source.parse().ok()?;
    let mantissa = source.split(['e', 'E']).next()?;
    let digits = mantissa.trim_matches(['0', '.']).bytes().filter(u8::is_ascii_digit).count();
    (digits > MAX_DIGITS || digits > 0 && !number.is_normal()).then_some(Pitfall::ChangedNumber)
}
