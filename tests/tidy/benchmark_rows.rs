//! Checks that the benchmark's `features` scenario covers every CLI command and console page.

use std::collections::BTreeSet;
use std::fs;

use super::{assert_none, root};

const TABLE: &str = "tests/bench/features/table.toml";

fn read(path: &str) -> String {
    fs::read_to_string(root().join(path)).expect(path)
}

/// Returns the command words at the start of a command line without `quorate`.
fn words(line: &str) -> Vec<&str> {
    let is_word = |word: &&str| word.starts_with(|first: char| first.is_ascii_lowercase());
    line.split(' ').take_while(is_word).collect()
}

/// Returns the commands in the CLI reference, except those that only group others.
fn commands() -> BTreeSet<String> {
    let reference = read("docs/reference/cli.md");
    let usages: Vec<_> =
        reference.split("**`quorate ").skip(1).filter_map(|rest| rest.split('`').next()).collect();
    let is_group = |usage: &str| usages.iter().any(|it| it.starts_with(&format!("{usage} ")));
    usages.iter().filter(|usage| !is_group(usage)).map(|usage| words(usage).join(" ")).collect()
}

/// Returns each page of the console as `page NAME`.
fn pages() -> BTreeSet<String> {
    let routes = read("crates/server/console/src/routes.tsx");
    let names = routes.split("case \"").skip(1).filter_map(|rest| rest.split('"').next());
    names.map(|name| format!("page {name}")).collect()
}

/// Returns the page or command that a row measures, or `None` for a plain request.
fn subject(row: &toml::Value, commands: &BTreeSet<String>) -> Option<String> {
    if let Some(page) = row.get("page") {
        return Some(format!("page {}", page.as_str()?));
    }
    let (_, line) = row.get("run")?.as_str()?.split_once("quorate ")?;
    let words = words(line);
    let mut prefixes =
        (1..=words.len()).rev().filter_map(|count| Some(words.get(..count)?.join(" ")));
    Some(prefixes.find(|prefix| commands.contains(prefix)).unwrap_or_else(|| line.to_owned()))
}

#[test]
fn commands_and_pages_have_a_benchmark_row_or_a_reason() {
    let commands = commands();
    let pages = pages();
    assert!(commands.len() > 100 && pages.len() > 20, "{commands:?} {pages:?}");
    let existing = &commands | &pages;

    let table: toml::Table = read(TABLE).parse().unwrap();
    let rows = ["answers", "jobs"].into_iter().flat_map(|class| table[class].as_array().unwrap());
    let measured: BTreeSet<_> = rows.filter_map(|row| subject(row, &commands)).collect();
    let reasons = table["unmeasured"].as_table().unwrap();
    let names = reasons.values().flat_map(|names| names.as_array().unwrap());
    let excused: BTreeSet<_> = names.map(|name| name.as_str().unwrap().to_owned()).collect();

    let named = &measured | &excused;
    let check = |what: &str, names: BTreeSet<String>| {
        assert_none(&format!("{TABLE} {what}"), &Vec::from_iter(names));
    };
    check("names commands or pages that do not exist", &named - &existing);
    check("needs a row, or a reason in [unmeasured], for", &existing - &named);
    check("has both a row and a reason for", &measured & &excused);
}
