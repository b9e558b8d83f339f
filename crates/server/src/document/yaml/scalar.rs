//! Pitfalls of unquoted YAML scalars. Spring Boot gives them types by the rules of YAML 1.1.

use crate::codec::line_column::lines;
use crate::document::findings::Findings;
use crate::document::pitfall::Pitfall;
use crate::document::value;

pub(super) fn is_null(text: &str) -> bool {
    matches!(text, "" | "~" | "null" | "Null" | "NULL")
}

/// Returns whether a word is a boolean in YAML 1.1, but a string in YAML 1.2.
pub(super) fn is_old_boolean(text: &str) -> bool {
    ["yes", "Yes", "YES", "no", "No", "NO", "on", "On", "ON", "off", "Off", "OFF"].contains(&text)
}

/// Returns whether such a boolean means what it says below this key. Spring Boot converts `false`
/// back to `off` for log levels and the banner mode.
pub(super) fn is_switch(key: &str) -> bool {
    ["enable", "Enable", "level", "banner"].iter().any(|word| key.contains(word))
}

/// Returns whether an unquoted scalar can be read as a null, a boolean or a number that is spelled
/// differently, such as `NO`, `0123` or `0.10`. An omitted value is read as the empty string.
pub(in crate::document) fn is_respelled(text: &str) -> bool {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    if !unsigned.starts_with(|it: char| it.is_ascii_digit() || it == '.') {
        let is_boolean = is_old_boolean(text) || ["True", "TRUE", "False", "FALSE"].contains(&text);
        return is_boolean || is_null(text) && !text.is_empty();
    }
    let is_number = unsigned.replace(['_', ':'], "").parse::<f64>().is_ok()
        || ["0x", "0b"].iter().any(|prefix| unsigned.starts_with(prefix))
        || [".inf", ".nan"].iter().any(|it| it.eq_ignore_ascii_case(unsigned));
    is_number && !is_plain_number(text)
}

/// Returns whether text is an integer or a decimal in its shortest form, such as `-8` or `1.0`.
fn is_plain_number(text: &str) -> bool {
    let unsigned = text.strip_prefix('-').unwrap_or(text);
    if unsigned.bytes().all(|it| it.is_ascii_digit()) {
        return text == "0" || !unsigned.starts_with('0');
    }
    let shortest = text.parse::<f64>().map(|it| it.to_string());
    shortest.is_ok_and(|it| if it.contains('.') { it == text } else { it + ".0" == text })
}

/// Checks for text that is read as a number with other digits.
pub(super) fn number(text: &str) -> Option<Pitfall> {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    if !unsigned.starts_with(|it: char| it.is_ascii_digit() || it == '.') {
        return None;
    }
    let is_base = |text: &str, base| !text.is_empty() && text.chars().all(|it| it.is_digit(base));
    let is_changed = if let Some(digits) = unsigned.strip_prefix("0x") {
        is_base(digits, 16)
    } else if let Some(digits) = unsigned.strip_prefix("0b") {
        is_base(digits, 2)
    } else if let Some((whole, fraction)) = unsigned.split_once('.') {
        // A version loses its padding.
        let is_padded =
            whole.starts_with('0') || fraction.ends_with('0') && fraction.contains(|it| it != '0');
        whole != "0" && is_padded && is_base(whole, 10) && is_base(fraction, 10)
    } else if let Some((before, after)) = unsigned.split_once(['e', 'E']) {
        // A short hash can look like an exponent.
        before.len() > 1 && is_base(before, 10) && is_base(after, 10)
    } else if let Some(digits) = unsigned.strip_prefix('0') {
        is_base(digits, 8)
    } else if let Some((first, rest)) = unsigned.split_once(':') {
        let is_base_60 =
            |it: &str| is_base(it, 10) && (it.len() == 1 || it.len() == 2 && it < "60");
        is_base(first, 10) && rest.split(':').all(is_base_60)
    } else if let Some((_, groups)) = unsigned.split_once('_') {
        unsigned.split('_').all(|it| is_base(it, 10)) && groups.split('_').any(|it| it.len() != 3)
    } else {
        // A phone number loses its plus sign.
        text.starts_with('+') && unsigned.len() > 6 && is_base(unsigned, 10)
    };
    is_changed.then_some(Pitfall::ChangedNumber).or_else(|| value::float(text))
}

/// Checks the lines of a scalar that have nothing but indentation before them.
pub(super) fn check_lines(at: usize, source: &str, starts_line: bool, findings: &mut Findings) {
    for (offset, line) in lines(source).skip(usize::from(!starts_line)) {
        let content = line.trim_start_matches(' ');
        let at = at + offset + line.len() - content.len();
        if content.starts_with('\t') {
            findings.add(at, Pitfall::Tab);
        } else if resembles_entry(content) {
            findings.add(at, Pitfall::NotAnEntry);
        }
    }
}

fn resembles_entry(line: &str) -> bool {
    const SCHEMES: [&str; 5] = ["jdbc:", "r2dbc:", "classpath:", "file:", "optional:"];
    if let Some(item) = line.strip_prefix('-') {
        return !item.starts_with('-') && item.parse::<f64>().is_err();
    }
    let Some(rest) = value::after_name(line) else { return false };
    let is_url = rest.starts_with("://") || SCHEMES.iter().any(|it| line.starts_with(it));
    // Base64 can end with equals signs.
    !is_url && rest.trim_start().trim_end_matches('=').starts_with([':', '：', '='])
}
