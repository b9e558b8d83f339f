//! Runs the commands of the GitOps guide, and its CI job in a real Git repository.

use crate::markdown::Page;
use crate::tutorials::run_lines;

const GUIDE: &str = "docs/guides/gitops.md";

/// Returns the guide's commands, after those of the page that it builds on.
fn guide_commands() -> Vec<String> {
    let earlier = Page::read("docs/guides/configurations.md").blocks.remove(0).shell_lines();
    let mut lines = Page::read(GUIDE).shell_lines();
    // The guide does not create this directory.
    lines.retain(|line| !line.contains("orders-config"));
    [vec!["quorate serve".to_owned()], earlier, lines].concat()
}

/// Returns the script of the workflow's last step.
fn job_script() -> String {
    let mut blocks = Page::read(GUIDE).blocks.into_iter();
    let workflow = blocks.find(|block| block.language == "yaml").unwrap().text;
    workflow.split_once("- run: |\n").unwrap().1.to_owned()
}

#[test]
#[ignore = "system: needs a network namespace, ip and git"]
fn gitops_guide_keeps_passwords_out_and_its_job_keeps_changes() {
    let job = format!("cat > job.sh <<'JOB'\n{}JOB\n", job_script());
    let output = run_lines(guide_commands(), &(job + include_str!("gitops_checks.sh")));
    assert!(output.contains("all jobs behaved\n"), "{output}");
}
