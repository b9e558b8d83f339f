//! Finds a value that is written with escape sequences: percent-encoding, XML entities, or the
//! backslashes of JSON and properties. Text that is no valid escape sequence stands for itself.

use std::ops::Range;

/// Maximum number of encodings on top of each other, such as those of a URL in an XML attribute.
const MAX_LAYERS: usize = 2;

#[derive(Clone, Copy, PartialEq, Eq)]
enum EscapeSyntax {
    Percent,
    /// Percent-encoding with `+` for a space.
    Form,
    Xml,
    Backslash,
}

struct EscapeSequence {
    span: Range<usize>,
    /// `None` for a line continuation.
    character: Option<char>,
}

impl EscapeSyntax {
    const ALL: [Self; 4] = [Self::Percent, Self::Form, Self::Xml, Self::Backslash];

    fn sequences(self, text: &str) -> impl Iterator<Item = EscapeSequence> {
        let marks: &[char] = match self {
            Self::Percent => &['%'],
            Self::Form => &['%', '+'],
            Self::Xml => &['&'],
            Self::Backslash => &['\\'],
        };
        let mut end = 0;
        text.match_indices(marks).filter_map(move |(start, mark)| {
            let source = text.get(start..).filter(|_| start >= end)?;
            let (character, rest) = match mark {
                "%" => percent(source)?,
                "&" => entity(source)?,
                "+" => (Some(' '), source.get(1..)?),
                _ => backslash(source)?,
            };
            end = text.len() - rest.len();
            Some(EscapeSequence { span: start..end, character })
        })
    }

    /// Returns `None` if the text has no escape sequence.
    fn decode(self, text: &str) -> Option<String> {
        let mut decoded = String::new();
        let mut at = 0;
        for EscapeSequence { span, character } in self.sequences(text) {
            decoded.push_str(text.get(at..span.start)?);
            decoded.extend(character);
            at = span.end;
        }
        let rest = text.get(at..).filter(|_| at > 0)?;
        Some(decoded + rest)
    }
}

/// Parses `count` hexadecimal digits, and returns their value and the text after them.
fn hex(text: &str, count: usize) -> Option<(u16, &str)> {
    let (digits, rest) = text.split_at_checked(count)?;
    let value = u16::from_str_radix(digits, 16).ok().filter(|_| !digits.starts_with('+'))?;
    Some((value, rest))
}

/// Parses the percent-encoded UTF-8 bytes of one character.
fn percent(mut text: &str) -> Option<(Option<char>, &str)> {
    let mut bytes = [0; 4];
    for index in 0..bytes.len() {
        let (byte, rest) = hex(text.strip_prefix('%')?, 2)?;
        *bytes.get_mut(index)? = u8::try_from(byte).ok()?;
        text = rest;
        if let Ok(character) = str::from_utf8(bytes.get(..=index)?) {
            return Some((character.chars().next(), text));
        }
    }
    None
}

fn entity(text: &str) -> Option<(Option<char>, &str)> {
    let text = text.strip_prefix('&')?;
    let length = text.find(|it: char| !it.is_ascii_alphanumeric() && it != '#')?;
    let (name, rest) = text.split_at_checked(length)?;
    let character = match name {
        "amp" => '&',
        "lt" => '<',
        "gt" => '>',
        "quot" => '"',
        "apos" => '\'',
        _ => {
            let number = name.strip_prefix('#')?;
            let digits = number.strip_prefix(['x', 'X']);
            let code = digits.map_or_else(|| number.parse(), |it| u32::from_str_radix(it, 16));
            char::from_u32(code.ok()?)?
        }
    };
    Some((Some(character), rest.strip_prefix(';')?))
}

fn backslash(text: &str) -> Option<(Option<char>, &str)> {
    let mut rest = text.strip_prefix('\\')?.chars();
    let character = match rest.next()? {
        'u' => return utf16(text),
        '\r' | '\n' => return Some((None, rest.as_str().trim_ascii_start())),
        'b' => '\u{8}',
        'f' => '\u{c}',
        'n' => '\n',
        'r' => '\r',
        't' => '\t',
        other => other,
    };
    Some((Some(character), rest.as_str()))
}

/// Parses one `\uXXXX`, or a surrogate pair.
fn utf16(text: &str) -> Option<(Option<char>, &str)> {
    let (first, rest) = hex(text.strip_prefix("\\u")?, 4)?;
    if let Some(character) = char::from_u32(first.into()) {
        return Some((Some(character), rest));
    }
    let (second, rest) = hex(rest.strip_prefix("\\u")?, 4)?;
    Some((Some(char::decode_utf16([first, second]).next()?.ok()?), rest))
}

/// Returns whether the text has the value with at least one escape sequence in it.
pub(crate) fn contains_encoded(text: &str, value: &str) -> bool {
    // The escaped form of a value that starts or ends with a backslash contains the value itself.
    let has_doubled_backslash = (value.starts_with('\\') || value.ends_with('\\'))
        && text.contains(&value.replace('\\', r"\\"));
    has_doubled_backslash || text.split(value).any(|rest| decodes_to(rest, value, MAX_LAYERS))
}

fn decodes_to(text: &str, value: &str, layers: usize) -> bool {
    if layers == 0 || text.len() <= value.len() {
        return false;
    }
    let syntaxes = EscapeSyntax::ALL.into_iter();
    syntaxes
        .filter(|it| *it != EscapeSyntax::Form || value.contains(' '))
        .filter_map(|it| it.decode(text))
        .any(|decoded| decoded.contains(value) || decodes_to(&decoded, value, layers - 1))
}

/// Returns a text with its backslash escapes decoded, or `None` if it has none.
pub(crate) fn unescape(text: &str) -> Option<String> {
    EscapeSyntax::Backslash.decode(text)
}

/// Returns the part of a text with backslash escapes that first spells the value.
pub(crate) fn find_unescaped(text: &str, value: &str) -> Option<Range<usize>> {
    find_in_unescaped(text, |it| it.find(value).map(|start| start..start + value.len()))
}

/// Returns the part of a text with backslash escapes that `find` selects in the decoded text.
pub(crate) fn find_in_unescaped(
    text: &str,
    find: impl Fn(&str) -> Option<Range<usize>>,
) -> Option<Range<usize>> {
    let found = find(unescape(text).as_deref().unwrap_or(text))?;
    let in_source = |mut offset: usize| {
        for EscapeSequence { span, character } in EscapeSyntax::Backslash.sequences(text) {
            if span.start >= offset {
                break;
            }
            offset += span.len().saturating_sub(character.map_or(0, char::len_utf8));
        }
        offset
    };
    Some(in_source(found.start)..in_source(found.end))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encoded_value_is_found_in_each_syntax() {
        for (text, value) in [
            ("mongodb://app:P%40ssw0rd@db", "P@ssw0rd"),
            ("100% a%2fb%2F%e5%af%86", "a/b/密"),
            ("p=a+b%26c", "a b&c"),
            ("p=a+b%26c", "a+b&c"),
            ("<p a='x&amp;&lt;&gt;&quot;&apos;&#64;&#x5bc6;'/> & ;", "x&<>\"'@密"),
            (r#"{"p": "a\"b\\c\/\u0040\ud83d\ude00\n"}"#, "a\"b\\c/@😀\n"),
            ("p=a\\:b\\\r\n   c", "a:bc"),
            ("<url>u:a&apos;b%40@h</url>", "a'b@"),
            ("next=u%3Aa%2540b", "a@b"),
            ("a@b and a%40b", "a@b"),
            (r#""ab\\""#, r"ab\"),
        ] {
            assert!(contains_encoded(text, value), "{text}");
        }
    }

    #[test]
    fn literal_and_other_values_are_not_encoded() {
        for (text, value) in [
            (r"u:secret@h?a=%20&amp;b=\n", "secret"),
            ("u:a%40b@h", "a%40b"),
            ("u:a%41b@h", "a@b"),
            (r"u:a\b@h", r"a\b"),
            (r"u:ab\@h", r"ab\"),
            ("a%+1b a&#+1;b", "a\u{1}b"),
            (r"% %4 %é %ff%ff%ff%ff & &# &#x; &#1114112; &é; \ud83d \u00é \", "secret"),
        ] {
            assert!(!contains_encoded(text, value), "{text}");
        }
    }

    #[test]
    fn unescaped_value_is_located_in_its_source() {
        for (text, value, expected) in [
            (r"a\://\u5bc6\:p\!w\@h", "p!w", Some(r"p\!w")),
            (r"é\:\u0070w\u0021\:", "pw!", Some(r"\u0070w\u0021")),
            ("a:pw@h", "pw", Some("pw")),
            (r"a:\npw", "npw", None),
        ] {
            assert_eq!(
                find_unescaped(text, value).map(|it| text.get(it).unwrap()),
                expected,
                "{text}"
            );
        }
    }
}
