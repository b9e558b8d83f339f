//! Exports into a real Git work tree.

use std::fs;
use std::process::Command;

use super::fixture::{EXPORT, ExportSite, assert_names};

const A: &str = "tree/public/G/a.yaml";

fn git(site: &ExportSite, line: &str) -> String {
    let mut git = Command::new("git");
    git.env("GIT_CONFIG_GLOBAL", "/dev/null").current_dir(site.path(""));
    git.args(["-c", "user.name=ci", "-c", "user.email=ci@example.com"]).args(line.split(' '));
    let output = git.output().unwrap();
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn commit(site: &ExportSite) {
    git(site, "add --all");
    git(site, "commit --message edit");
}

async fn start() -> ExportSite {
    let mut site = ExportSite::start().await;
    site.programs = std::env::var("PATH").unwrap();
    git(&site, "init");
    site
}

#[tokio::test]
#[ignore = "system: needs git"]
async fn only_committed_content_is_no_local_edit() {
    let site = start().await;
    site.publish("a.yaml --app shop", "a: 1\n").await;
    site.write(A, "a: mine\n");
    site.write("tree/about.toml", "['public/G/a.yaml']\napp = 'mine'\n");
    git(&site, "add --all");
    assert_names(&site.fails(EXPORT).await, &["  public/G/a.yaml", "the section"], &["git"]);
    commit(&site);

    // `git status` would not show this edit, and the history has its content.
    site.publish("a.yaml", "a: edited\n").await;
    site.publish("a.yaml", "a: 1\n").await;
    git(&site, &format!("update-index --assume-unchanged {A}"));
    site.write(A, "a: edited\n");
    assert_names(&site.fails(EXPORT).await, &["  public/G/a.yaml"], &["the section"]);
    git(&site, &format!("update-index --no-assume-unchanged {A}"));

    fs::remove_file(site.path(A)).unwrap();
    git(&site, "-c core.autocrlf=true checkout -- .");
    assert_eq!(site.read(A), "a: mine\r\n");
    site.ok(EXPORT).await;
    assert_eq!(git(&site, "status --porcelain"), format!(" M tree/about.toml\n M {A}\n"));
}

#[tokio::test]
#[ignore = "system: needs git"]
async fn secret_is_written_only_where_git_ignores_it() {
    let site = start().await;
    site.publish("a.yaml", "password: hunter2\n").await;
    site.publish("secrets.yaml", "password: hunter2\n").await;
    site.write(".gitignore", "secrets.yaml\nbackup/\n*.zip\n");
    assert_names(&site.fails(EXPORT).await, &["public/G/a.yaml"], &["secrets.yaml", "hunter2"]);
    site.ok("config export ~/backup").await;
    site.ok("config export ~/all.zip").await;
    site.publish("next.yaml", "pool: 8\n").await;
    let promote = "config promote G/next.yaml G/a.yaml --all --output-file";
    assert_names(&site.fails(&format!("{promote} ~/a.yaml")).await, &["--reveal"], &["hunter2"]);
    site.ok(&format!("{promote} ~/backup/a.yaml")).await;
    site.ok(&format!("{EXPORT} --reveal")).await;
    commit(&site);
    site.ok(EXPORT).await;

    // A pattern does not keep a tracked file out of the next commit.
    site.write(".gitignore", "*.yaml\n");
    site.publish("a.yaml", "password: hunter3\n").await;
    assert_names(&site.fails(EXPORT).await, &["public/G/a.yaml"], &["local edits"]);
}

#[tokio::test]
#[ignore = "system: needs git"]
async fn export_runs_no_program_of_the_repository() {
    let site = start().await;
    site.write(A, "a: committed\n");
    site.write(".gitattributes", "*.yaml filter=mark\n");
    commit(&site);
    let marker = site.path("marker");
    let program = format!("touch {}; cat", marker.display());
    let settings =
        format!("[core]\nfsmonitor = \"{program}\"\n[filter \"mark\"]\nclean = \"{program}\"\n");
    site.write(".git/config", &(site.read(".git/config") + &settings));
    site.publish("a.yaml", "password: hunter2\n").await;
    assert_names(&site.fails(EXPORT).await, &["literal secrets"], &["local edits", "git failed"]);
    assert!(!marker.exists());
    git(&site, &format!("hash-object {A}"));
    assert!(marker.exists());
}

#[tokio::test]
#[ignore = "system: needs git"]
async fn export_on_other_branch_changes_nothing_on_server() {
    let site = start().await;
    let prune = "apply -f ~/tree --prune";
    site.write(A, "password: old\n");
    commit(&site);
    site.ok(prune).await;
    site.publish("a.yaml", "password: new\n").await;
    site.publish("theirs.yaml", "b: 1\n").await;
    git(&site, "checkout -b side");
    site.ok(&format!("{EXPORT} --reveal")).await;
    commit(&site);
    git(&site, "checkout -");
    let conflicts = ["G/a.yaml: changed", "G/theirs.yaml: created"];
    assert_names(&site.fails(prune).await, &conflicts, &[]);

    git(&site, "merge side");
    git(&site, "rm tree/public/G/theirs.yaml");
    site.write("tree/about.toml", "");
    site.write(A, "password: new\npool: 8\n");
    commit(&site);
    assert_names(&site.ok(prune).await, &["- public/G/theirs.yaml", "~ public/G/a.yaml"], &[]);
}

#[tokio::test]
#[ignore = "system: needs git"]
async fn uncommitted_file_is_pruned_only_where_git_ignores_it() {
    let site = start().await;
    let prune = "apply -f ~/tree --prune";
    site.publish("a.yaml", "a: 1\n").await;
    site.ok(EXPORT).await;
    git(&site, "clean -d --force");
    site.write("tree/public/G/b.yaml", "b: 1\n");
    assert_names(&site.fails(prune).await, &["G/a.yaml: created"], &[]);
    site.write(".gitignore", "tree/\n");
    assert_names(&site.ok(prune).await, &["G/a.yaml"], &[]);
}

#[tokio::test]
#[ignore = "system: needs git"]
async fn prune_deletes_only_files_that_the_branch_has_had() {
    let site = start().await;
    let prune = "apply -f ~/tree --prune";
    site.write(A, "a: 1\n");
    site.write("generated/about.toml", "");
    commit(&site);
    git(&site, "checkout -b theirs");
    site.write("tree/public/G/theirs.yaml", "b: 1\n");
    commit(&site);
    site.ok(prune).await;
    git(&site, "checkout -");
    for line in [prune, "apply -f ~/tree/public/G -n public -g G --prune"] {
        assert_names(&site.fails(line).await, &["G/theirs.yaml", "never had its file"], &[]);
    }

    site.write("generated/public/G/a.yaml", "a: 1\n");
    site.write("base/public/G/theirs.yaml", "b: 1\n");
    git(&site, &format!("clone --depth 1 file://{} shallow", site.path("").display()));
    for input in ["tree --force", "tree --base ~/base", "generated", "shallow/tree"] {
        let output = site.ok(&format!("apply --prune --dry-run -f ~/{input}")).await;
        assert_names(&output, &["- public/G/theirs.yaml"], &[]);
        assert_eq!(output.contains("clone is shallow"), input == "shallow/tree", "{output}");
    }
    site.write("shallow/tree/public/G/theirs.yaml", "b: 1\n");
    assert_names(&site.ok("apply --prune -f ~/shallow/tree").await, &[], &["clone is shallow"]);

    git(&site, "merge theirs");
    git(&site, "revert --no-edit HEAD");
    assert_names(&site.ok(prune).await, &["- public/G/theirs.yaml"], &[]);
}

#[tokio::test]
#[ignore = "system: needs git"]
async fn prune_follows_moved_tree_but_spares_other_tree() {
    let site = start().await;
    for file in [A, "tree/public/G/old.yaml", "other/public/G/theirs.yaml"] {
        site.write(file, "a: 1\n");
    }
    commit(&site);
    site.ok("apply -f ~/tree").await;
    git(&site, "mv tree moved");
    fs::remove_file(site.path("moved/public/G/old.yaml")).unwrap();
    let prune = "apply -f ~/moved --prune";
    assert_names(&site.ok(&format!("{prune} --dry-run")).await, &["- public/G/old.yaml"], &[]);
    commit(&site);
    assert_names(&site.ok(prune).await, &["- public/G/old.yaml"], &[]);

    site.ok("apply -f ~/other").await;
    assert_names(&site.fails(prune).await, &["G/theirs.yaml", "never had its file"], &[]);
}
