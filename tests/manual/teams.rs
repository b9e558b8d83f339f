//! Runs the page "Run several teams", with the jobs of the GitOps guide and two teams.

use crate::gitops::run_with_jobs;
use crate::markdown::Page;

/// The functions of `teams_checks.sh` that follow the page's blocks.
const CHECKS: [&str; 6] = [
    "after_teams",
    "after_jobs",
    "after_service",
    "after_environment",
    "after_operators",
    "after_off_boarding",
];

#[test]
#[ignore = "system: needs a network namespace, ip and git"]
fn teams_page_keeps_interleaved_commits_apart() {
    let mut blocks = Page::read("docs/guides/teams.md").blocks;
    blocks.retain(|block| block.language == "sh");
    assert_eq!(blocks.len(), CHECKS.len());
    let mut lines = vec!["quorate serve --auth enforce".to_owned()];
    lines.push(include_str!("teams_checks.sh").to_owned());
    for (block, check) in blocks.iter().zip(CHECKS) {
        // The checks read the printed credentials and messages.
        let script = block.shell_lines().join("\n");
        lines.push(format!("{{\n{script}\n}} >~/printed 2>&1"));
        lines.push(check.to_owned());
    }
    run_with_jobs(lines, "");
}
