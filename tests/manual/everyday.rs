//! Runs the page of everyday questions, and compares the outputs that it shows with the real ones.

use regex::Regex;

use crate::markdown::{Page, repository_root};
use crate::tutorials::run_lines;

const PAGE: &str = "docs/getting-started/everyday.md";
/// The page's command that opens a shell with the sample node.
const SAMPLE: &str = "examples/everyday/run.sh";
/// Separates the outputs of the commands.
const SEPARATOR: &str = "=== next command ===";
/// Waits until `orders` listens again after a change, as it does by the time a reader has typed.
const SETTLE: &str =
    "until [ \"$(quorate client show orders --keys 2>&1 | grep -c ' listens$')\" = 2 ]
                      do sleep 0.1; done";

/// Hides what differs between runs: times, revisions, and the widths of their columns.
fn normalize(output: &str) -> String {
    let replacements = [
        (r"\d{4}-\d\d-\d\dT[\d:.]+(Z|\+00:00)", "TIME"),
        (r"(?m)(revision |^|(?:\.yaml|current|outdated) +)\d+\b", "${1}N"),
        (" +", " "),
    ];
    replacements.into_iter().fold(output.trim().to_owned(), |text, (pattern, replacement)| {
        Regex::new(pattern).unwrap().replace_all(&text, replacement).into_owned()
    })
}

#[test]
#[ignore = "system: needs a network namespace, ip and curl"]
fn everyday_page_shows_the_real_outputs() {
    let blocks = Page::read(PAGE).blocks;
    let commands: Vec<_> = blocks.iter().filter(|block| block.language == "sh").collect();
    let shown: Vec<_> = blocks.iter().filter(|block| block.language == "text").collect();
    let (setup, questions) = commands.split_first().unwrap();
    assert_eq!(questions.len(), shown.len(), "every command must be followed by its output");

    let mut input = "set -euo pipefail; exec 2>&1\n".to_owned();
    for question in questions {
        let command = question.shell_lines().join("\n");
        // Like diff(1), `config diff` exits with 1 when it finds a difference.
        let status = i32::from(command.starts_with("quorate config diff"));
        input += &format!("{SETTLE}\necho '{SEPARATOR}'\n");
        input += &format!("status=0; {command} || status=$?; [ $status = {status} ]\n");
    }
    let script = repository_root().join(SAMPLE);
    let open_shell = format!("'{}' <<'INPUT'\n{input}INPUT", script.display());
    let lines = setup.shell_lines().into_iter().map(|line| line.replace(SAMPLE, &open_shell));
    let output = run_lines(lines.collect(), "");

    let real: Vec<_> = output.split(SEPARATOR).skip(1).collect();
    assert_eq!(real.len(), shown.len(), "{output}");
    for (real, shown) in real.into_iter().zip(shown) {
        assert_eq!(normalize(real), normalize(&shown.text), "update {PAGE} with:{real}");
    }
}

#[test]
fn output_comparison_ignores_times_and_revisions_but_not_values() {
    let shown = "18  2027-01-04T01:31:34.649+00:00  ops  db.pool  50 at revision 18";
    let later = "9 2028-02-05T11:00:00Z ops db.pool 50 at revision 9";
    assert_eq!(normalize(shown), normalize(later));
    assert_ne!(normalize(shown), normalize(&shown.replace("50", "40")));
}
