//! Runs the commands of the GitOps guide, and its CI jobs in a real Git repository.

use regex::Regex;

use crate::markdown::Page;
use crate::tutorials::run_under;

const GUIDE: &str = "docs/guides/gitops.md";

/// Returns the guide's commands, after those of the page that it builds on.
fn guide_commands() -> Vec<String> {
    let earlier = Page::read("docs/guides/configurations.md").blocks.remove(0).shell_lines();
    [vec!["quorate serve".to_owned()], earlier, Page::read(GUIDE).shell_lines()].concat()
}

fn workflow() -> String {
    Page::read(GUIDE).blocks.into_iter().find(|block| block.language == "yaml").unwrap().text
}

/// Returns the command that writes a job of the workflow to `NAME.sh`: its `env`, and then its `run`.
/// An expression such as `${{ matrix.group }}` becomes the variable `matrix_group`.
fn write_job(name: &str) -> String {
    let workflow = workflow();
    let lines = workflow.split_once(&format!("\n  {name}:\n")).unwrap().1.lines();
    let job = Vec::from_iter(lines.take_while(|line| line.starts_with("    "))).join("\n");
    let (settings, script) = job.split_once("- run: |\n").unwrap();
    assert!(!script.contains("${{"), "GitHub pastes an expression into the script unquoted");
    let variable = Regex::new(r"(?m)^ {6}(\w+): \$\{\{ (\w+)\.(\w+) \}\}$").unwrap();
    let exports = variable.captures_iter(settings);
    let exports = exports.map(|it| format!("export {}=${}_{}", &it[1], &it[2], &it[3]));
    format!("cat > ~/{name}.sh <<'JOB'\n{}\n{script}\nJOB", Vec::from_iter(exports).join("\n"))
}

/// Runs `lines` and then `checks`, which can use the jobs and the functions of `git_jobs.sh`.
pub(crate) fn run_with_jobs(lines: Vec<String>, checks: &str) {
    let jobs = [write_job("apply"), write_job("drift"), include_str!("git_jobs.sh").to_owned()];
    let checks = format!("{checks}\necho 'all jobs behaved'");
    let limits = ["300", "unshare", "--map-root-user", "--net"];
    let output = run_under(&limits, [jobs.to_vec(), lines].concat(), &checks);
    assert!(output.contains("all jobs behaved\n"), "{output}");
}

#[test]
#[ignore = "system: needs a network namespace, ip and git"]
fn gitops_guide_keeps_passwords_out_and_its_job_keeps_changes() {
    run_with_jobs(guide_commands(), include_str!("gitops_checks.sh"));
}

#[test]
#[ignore = "system: needs a network namespace, ip and git"]
fn gitops_job_of_last_release_creates_the_records() {
    run_with_jobs(vec!["quorate serve".to_owned()], include_str!("gitops_released_checks.sh"));
}

#[test]
#[ignore = "system: needs a network namespace, ip and git"]
fn gitops_catches_up_after_a_restore_before_clients_connect() {
    let page = Page::read("docs/operations/backup-and-restore.md");
    let settings = page.blocks.iter().find(|block| block.text.contains("peer_listen")).unwrap();
    let settings = settings.text.replace("0.0.0.0", "127.0.0.1");
    let mut lines = page.shell_lines();
    lines.retain(|line| line.starts_with("quorate apply"));
    let [command] = lines.try_into().unwrap();
    let command = command.replace("https://node-1", "http://127.0.0.1");
    let checks = include_str!("gitops_restore_checks.sh");
    let checks = format!("catch_up() {{ {command}; }}\nhidden='{settings}'\n{checks}");
    run_with_jobs(guide_commands(), &checks);
}
