//! Writes YAML 1.1 scalars in the style that Nacos uses: plain if that parses as the same string,
//! as a literal block if there are several lines, and otherwise quoted.

use std::borrow::Cow;

use serde_json::Value;

/// Formats a string as the value of a metadata field that is indented by two spaces.
pub(super) fn to_yaml(text: &str) -> Cow<'_, str> {
    if text.chars().any(|c| (c.is_control() && c != '\n') || is_unusual(c)) {
        return quoted(text).into();
    }
    if text.contains('\n') {
        return block(text).into();
    }
    if is_plain(text) { text.into() } else { format!("'{}'", text.replace('\'', "''")).into() }
}

/// Matches the Unicode line separators and the byte order mark.
const fn is_unusual(c: char) -> bool {
    matches!(c, '\u{85}' | '\u{2028}' | '\u{2029}' | '\u{feff}')
}

/// Double-quotes a string. A JSON string is valid YAML once YAML's extra line breaks are escaped.
fn quoted(text: &str) -> String {
    let text = Value::from(text).to_string();
    [('\u{85}', "\\N"), ('\u{2028}', "\\L"), ('\u{2029}', "\\P"), ('\u{feff}', "\\uFEFF")]
        .into_iter()
        .fold(text, |text, (c, escape)| text.replace(c, escape))
}

fn block(text: &str) -> String {
    let has_safe_start = !text.starts_with([' ', '\n']);
    let has_safe_end = !text.ends_with("\n\n") && !text.lines().any(|line| line.ends_with(' '));
    if !has_safe_start || !has_safe_end {
        return quoted(text);
    }
    let mut output = String::from(if text.ends_with('\n') { "|" } else { "|-" });
    for line in text.lines() {
        output.push('\n');
        if !line.is_empty() {
            output.extend(["    ", line]);
        }
    }
    output
}

fn is_plain(text: &str) -> bool {
    let Some(first) = text.chars().next() else { return false };
    let followed_by_space = text.chars().nth(1).is_none_or(|c| c == ' ');
    let has_safe_start = match first {
        '-' | '?' | ':' => !followed_by_space,
        _ => !"#,[]{}&*!|>'\"%@` ".contains(first),
    };
    has_safe_start
        && !text.starts_with("---")
        && !text.starts_with("...")
        && !text.ends_with([' ', ':'])
        && !text.contains(": ")
        && !text.contains(" #")
        && !is_non_string(text)
}

/// Returns whether a plain scalar would parse as a type other than string.
fn is_non_string(text: &str) -> bool {
    const WORDS: [&str; 9] = ["yes", "no", "true", "false", "on", "off", "null", "~", "<<"];
    if WORDS.iter().any(|word| text.eq_ignore_ascii_case(word)) || text == "=" {
        return true;
    }
    let digits = text.trim_start_matches(['-', '+']).replace('_', "");
    if !digits.starts_with(|c: char| c.is_ascii_digit() || c == '.') {
        return false;
    }
    let all = |text: &str, radix| !text.is_empty() && text.chars().all(|c| c.is_digit(radix));
    let is_in_base =
        |prefix: &str, radix| digits.strip_prefix(prefix).is_some_and(|it| all(it, radix));
    // Quote dates and times too: YAML 1.1 reads text that starts with a date as a timestamp, and
    // 12:30 as a base-60 number.
    let is_date = digits.split('-').count() == 3
        && digits.split('-').take(2).all(|part| all(part, 10))
        && digits
            .split('-')
            .nth(2)
            .is_some_and(|day| day.starts_with(|c: char| c.is_ascii_digit()));
    let is_base_60 = digits.contains(':')
        && digits.split(':').all(|part| all(part.replace('.', "").as_str(), 10));
    digits.parse::<f64>().is_ok()
        || matches!(digits.to_ascii_lowercase().as_str(), ".inf" | ".nan")
        || is_in_base("0x", 16)
        || is_in_base("0b", 2)
        || is_date
        || is_base_60
}
