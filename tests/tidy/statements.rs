//! Checks that each statement of the product does one thing.

use super::{assert_none, files};

/// Returns the text after the bracket that closes the one at the start of `text`, and whether the
/// brackets directly contain a comma.
fn after_brackets(text: &str) -> Option<(&str, bool)> {
    let mut depth = 0;
    let mut has_comma = false;
    let mut rest = text;
    loop {
        let mut characters = rest.chars();
        let character = characters.next()?;
        rest = characters.as_str();
        match character {
            '(' | '[' | '{' => depth += 1,
            ')' | ']' | '}' if depth == 1 => return Some((rest, has_comma)),
            ')' | ']' | '}' => depth -= 1,
            ',' => has_comma |= depth == 1,
            '"' => rest = after_literal(rest, '"')?,
            // Any other apostrophe starts a lifetime.
            '\'' if rest.starts_with('\\') || rest.chars().nth(1) == Some('\'') => {
                rest = after_literal(rest, '\'')?;
            }
            _ => {}
        }
    }
}

fn after_literal(text: &str, quote: char) -> Option<&str> {
    let mut characters = text.chars();
    loop {
        match characters.next()? {
            '\\' => drop(characters.next()),
            character if character == quote => return Some(characters.as_str()),
            _ => {}
        }
    }
}

/// Returns whether the text starts with a statement that builds a tuple or an array only to take it
/// apart. `let … else` tests its values together, so it is allowed.
fn is_parallel_binding(statement: &str) -> bool {
    let after_list = |text| {
        let is_list = str::starts_with(text, ['(', '[']);
        let (rest, has_comma) = after_brackets(Some(text).filter(|_| is_list)?)?;
        has_comma.then(|| rest.trim_start())
    };
    let after_value = || {
        let mut rest = after_list(statement.strip_prefix("let ").unwrap_or(statement))?;
        if let Some(annotation) = rest.strip_prefix(':') {
            rest = after_brackets(annotation.trim_start())?.0.trim_start();
        }
        after_list(rest.strip_prefix('=')?.trim_start())
    };
    after_value().is_some_and(|rest| rest.starts_with(';'))
}

#[test]
fn product_binds_unrelated_values_in_separate_statements() {
    let mut findings = Vec::new();
    for file in files() {
        if !file.is_source() || !file.path.starts_with("crates/") || !file.path.contains("/src/") {
            continue;
        }
        let mut rest = file.text.as_str();
        for (line, number) in file.text.split_inclusive('\n').zip(1..) {
            if is_parallel_binding(rest.trim_start_matches(' ')) {
                findings.push(format!("{}:{number}: {}", file.path, line.trim()));
            }
            rest = rest.split_at(line.len()).1;
        }
    }
    assert_none("give each binding its own statement", &findings);
}

#[test]
fn only_parallel_bindings_are_detected() {
    for statement in [
        "let (a, b) = (x, y);",
        "let (mut a, b): (Vec<_>, _) =\n    (f(x, ')'), \"\\\");\");",
        "let [a, b] = [x, y];",
        "(self.a, *b) = (x, y::<'static>());",
    ] {
        assert!(is_parallel_binding(statement), "{statement}");
    }
    for statement in [
        "let (a, b) = f(x, y);",
        "let (Some(a), Some(b)) = (x, y) else { return };",
        "let [a, b] = [x, y].map(f);",
        "let [a, b] = [f(x, y); 2];",
        "let (a, b) = (x.y, z).split();",
        "let pair = (x, y);",
        "(a, b) => (x, y),",
    ] {
        assert!(!is_parallel_binding(statement), "{statement}");
    }
}
