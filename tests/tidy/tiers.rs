//! Every test runs somewhere: an ignored test belongs to a tier that CI runs, and no test passes
//! because its prerequisite is missing.

use std::collections::BTreeSet;
use std::fs;

use super::{assert_none, code_lines, files, root};

/// Returns the Rust files that can contain tests, except this one with its examples.
fn sources() -> impl Iterator<Item = super::File> {
    files().into_iter().filter(|file| file.is_source() && file.path != "tests/tidy/tiers.rs")
}

fn without_comments(script: &str) -> String {
    script.split_inclusive('\n').filter(|line| !line.trim_start().starts_with('#')).collect()
}

/// Returns the tiers that the scripts in `.ci` run, directly or through a script named `run`.
fn tiers_in_ci() -> BTreeSet<String> {
    let entries = fs::read_dir(root().join(".ci")).expect("the CI scripts");
    let scripts = entries.filter_map(|entry| fs::read_to_string(entry.ok()?.path()).ok());
    let mut commands: String = scripts.map(|script| without_comments(&script)).collect();
    for file in files() {
        if file.path.ends_with("/run") && commands.contains(&file.path) {
            commands += &without_comments(&file.text);
        }
    }
    let name = |rest: &str| rest.chars().take_while(|c| c.is_alphanumeric() || *c == '-').collect();
    commands.split("tests/run-tier ").skip(1).map(name).collect()
}

/// Returns the tier of an `ignore` attribute, or an empty name if the attribute has none. Reads
/// attributes rather than functions, to include tests that a macro generates.
fn tier(line: &str) -> Option<&str> {
    let is_conditional = line.contains("#[cfg_attr(") && line.contains(", ignore");
    if line.trim_start().starts_with("//") || !(line.contains("#[ignore") || is_conditional) {
        return None;
    }
    let reason = line.split_once("#[ignore = \"").map_or("", |(_, reason)| reason);
    Some(reason.split_once(": ").map_or("", |(tier, _)| tier))
}

/// Returns the numbers of the lines on which a top-level `if` or `let else` ends a test.
fn early_returns(source: &str) -> Vec<usize> {
    let (mut test_indent, mut found) = (None, Vec::new());
    for (line, number) in source.lines().zip(1..) {
        let code = line.trim_start();
        let indent = line.len() - code.len();
        if code == "#[test]" || code.starts_with("#[tokio::test") {
            test_indent = Some(indent);
        }
        match test_indent.and_then(|test_indent| indent.checked_sub(test_indent)) {
            Some(0) if code.ends_with('}') => test_indent = None,
            Some(4) if code.ends_with("else { return };") => found.push(number),
            Some(8) if ["return;", "return Ok(());"].contains(&code) => found.push(number),
            _ => {}
        }
    }
    found
}

#[test]
fn ignored_tests_belong_to_a_documented_tier_that_ci_runs() {
    let in_ci = tiers_in_ci();
    let (mut used, mut findings) = (BTreeSet::new(), Vec::new());
    for file in sources() {
        for (number, line) in code_lines(&file) {
            let Some(tier) = tier(line) else { continue };
            if tier.is_empty() || !in_ci.contains(tier) {
                findings.push(format!("{}:{number}: {}", file.path, line.trim()));
            }
            used.insert(tier.to_owned());
        }
    }
    assert_none(&format!("write the reason as \"TIER: reason\", with one of {in_ci:?}"), &findings);
    assert_eq!(used, in_ci, "CI runs a tier that has no tests");

    let page = fs::read_to_string(root().join("docs/contributing/testing.md")).expect("the page");
    used.retain(|tier| !page.contains(&format!("| `{tier}` |")));
    assert_none("describe these tiers in docs/contributing/testing.md", &Vec::from_iter(used));
}

#[test]
fn tests_never_pass_without_running() {
    let mut findings = Vec::new();
    // A benchmark reports a product that it cannot compare with, and has no verdict.
    for file in sources().filter(|file| !file.path.starts_with("tests/bench/")) {
        let skips = code_lines(&file).filter(|(_, line)| line.contains("!(\"SKIP"));
        let numbers = skips.map(|(number, _)| number).chain(early_returns(&file.text));
        findings.extend(numbers.map(|number| format!("{}:{number}", file.path)));
    }
    assert_none("panic if a prerequisite is missing, and move the test to a tier", &findings);
}

#[test]
fn checks_recognize_attributes_and_early_returns() {
    assert_eq!(tier("    $(#[ignore = \"faults: slow\"]"), Some("faults"));
    for line in ["#[ignore]", "#[ignore = \"slow\"]", "#[cfg_attr(unix, ignore = \"faults: a\")]"] {
        assert_eq!(tier(line), Some(""), "{line}");
    }
    let function =
        "fn f() {\n    let Some(a) = b else { return };\n    if a {\n        return;\n    }\n}\n";
    assert_eq!(early_returns(&format!("#[test]\n{function}{function}")), [3, 5]);
}
