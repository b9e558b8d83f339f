//! Writes the output of commands. A terminal gets text that cannot control it, with colored diffs.
//! A pipe or a file gets the exact bytes.

use std::borrow::Cow;
use std::io::{self, IsTerminal, Write};

use serde::de::IgnoredAny;

/// Writes and flushes text.
pub(crate) fn write(mut stream: impl Write + IsTerminal, text: &str) -> io::Result<()> {
    let shown = if stream.is_terminal() { for_terminal(text).into() } else { Cow::Borrowed(text) };
    stream.write_all(shown.as_bytes())?;
    stream.flush()
}

fn for_terminal(text: &str) -> String {
    if text.contains(is_unescaped_in_json) && serde_json::from_str::<IgnoredAny>(text).is_ok() {
        return escape_control_chars(&escape_in_json(text));
    }
    let escaped = escape_control_chars(text);
    let is_plain = std::env::var_os("NO_COLOR").is_some_and(|set| !set.is_empty());
    if is_plain { escaped } else { color_diffs(&escaped) }
}

/// Returns whether a character can control the terminal or reverse the text that follows it.
fn is_unsafe(character: char) -> bool {
    let sets_direction = matches!(character, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    sets_direction || character.is_control() && !matches!(character, '\n' | '\t')
}

fn is_unescaped_in_json(character: char) -> bool {
    character > ' ' && is_unsafe(character)
}

/// Escapes control characters other than newline and tab, and those that set the text's direction.
pub(crate) fn escape_control_chars(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for character in text.chars() {
        if is_unsafe(character) {
            out.extend(character.escape_default());
        } else {
            out.push(character);
        }
    }
    out
}

/// Uses JSON's own notation, so that a script that runs with a terminal can still parse the text.
fn escape_in_json(json: &str) -> String {
    let mut out = String::with_capacity(json.len());
    for character in json.chars() {
        if is_unescaped_in_json(character) {
            out.push_str(&format!("\\u{:04x}", u32::from(character)));
        } else {
            out.push(character);
        }
    }
    out
}

/// Colors each unified diff, from its two header lines to the first line that cannot be part of it.
fn color_diffs(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut lines = text.split_inclusive('\n').peekable();
    let mut is_diff = false;
    while let Some(line) = lines.next() {
        let is_header =
            line.starts_with("--- ") && lines.peek().is_some_and(|it| it.starts_with("+++ "));
        is_diff = is_header || is_diff && line.starts_with(['+', '-', '@', ' ', '\\']);
        let color = match line.as_bytes() {
            [b'+', ..] if is_diff => "32",
            [b'-', ..] if is_diff => "31",
            [b'@', ..] if is_diff => "36",
            _ => {
                out.push_str(line);
                continue;
            }
        };
        let (line, end) = line.strip_suffix('\n').map_or((line, ""), |line| (line, "\n"));
        out.push_str(&format!("\u{1b}[{color}m{line}\u{1b}[0m{end}"));
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_diffs_are_colored() {
        let yaml = "--- # first\n- a\n+ b\n";
        assert_eq!(color_diffs(yaml), yaml);
        let colored = color_diffs("- c\n--- a\n+++ b\n@@ -1,2 +1 @@\n x\n-y\ndone\n- d\n");
        assert!(colored.starts_with("- c\n\u{1b}[31m--- a\u{1b}[0m\n"), "{colored}");
        assert!(colored.ends_with("\n x\n\u{1b}[31m-y\u{1b}[0m\ndone\n- d\n"), "{colored}");
    }

    #[test]
    fn json_keeps_its_value_on_terminal() {
        let value = serde_json::json!({"a": "\u{1b}\u{7f}\u{9b}\u{202e}测"});
        let shown = for_terminal(&format!("{value:#}\n"));
        assert!(!shown.contains(is_unsafe), "{shown:?}");
        assert_eq!(serde_json::from_str::<serde_json::Value>(&shown).unwrap(), value);
    }
}
