//! Follows the manual's eight-page path in order, on a workstation and three simulated hosts.
//!
//! The comment that opens a code block names its hosts. `hosts.sh` provides the hosts, and
//! `path_checks.sh` checks what the reader should have at the end of each page.

use regex::Regex;

use crate::markdown::{CodeBlock, Page, all_pages, repository_root};
use crate::tutorials::run_under;

const PAGES: [&str; 8] =
    ["start", "connect", "deploy", "secure", "change-safely", "operate", "recover", "migrate"];

/// The words in a block's opening comment that tell the reader that this test skips the block.
const NOT_RUN: &str = "not run by the manual's test";

fn page(name: &str) -> Page {
    Page::read(format!("docs/getting-started/{name}.md"))
}

/// Returns the commands that run a block on the hosts that its opening comment names.
fn commands(block: &CodeBlock) -> Vec<String> {
    let lines = block.shell_lines();
    let comment = lines.first().filter(|line| line.starts_with('#')).cloned().unwrap_or_default();
    if comment.contains(NOT_RUN) {
        return Vec::new();
    }
    let comment = comment.replace("every node", "node-1 node-2 node-3");
    let host = Regex::new(r"node-\d").unwrap();
    if !host.is_match(&comment) {
        return lines;
    }
    let script = lines.join("\n");
    let hosts = host.find_iter(&comment);
    hosts.map(|host| format!("on {} <<'BLOCK'\n{script}\nBLOCK", host.as_str())).collect()
}

#[test]
#[ignore = "services: needs root, namespaces, ip, curl and openssl"]
fn path_leads_to_a_secured_cluster_that_recovers() {
    let directory = repository_root().join("tests/manual");
    let source = |name| format!("source '{}'", directory.join(name).display());
    let mut lines = vec![source("hosts.sh"), source("path_checks.sh")];
    for name in PAGES {
        lines.extend(page(name).blocks.iter().flat_map(commands));
        lines.push(format!("after_{}", name.replace('-', "_")));
    }
    let output = run_under(&["600", "unshare", "--net", "--mount"], lines, "echo path completed");
    assert!(output.contains("path completed"), "{output}");
    println!("{output}");
}

#[test]
fn path_skips_only_builds_and_containers() {
    let prerequisite = Regex::new(r"(?m)^\s*(cargo build|docker|helm|kubectl) ").unwrap();
    for block in PAGES.into_iter().flat_map(|name| page(name).blocks) {
        let text = block.text;
        assert_eq!(text.contains(NOT_RUN), prerequisite.is_match(&text), "{text}");
    }
}

#[test]
fn every_getting_started_page_is_tested() {
    for page in all_pages().iter().filter(|page| page.path.starts_with("docs/getting-started")) {
        let name = page.path.file_stem().unwrap().to_str().unwrap();
        let has_own_test = ["everyday", "install"].contains(&name);
        assert!(has_own_test || PAGES.contains(&name), "no test runs {name}.md");
    }
}
