//! Symbolic links that leave their Git work tree.

use std::fs;
use std::os::unix::fs::symlink;

use super::fixture::{Workspace, assert_contains};

const ESCAPE: &str = "leads out of the Git work tree";
const PRIVATE: &str = "runner-only";

/// Creates a link to a path in the workspace.
fn link(workspace: &Workspace, name: &str, target: &str) {
    fs::create_dir_all(workspace.path(name).parent().unwrap()).unwrap();
    symlink(workspace.path(target), workspace.path(name)).unwrap();
}

async fn with_repository() -> Workspace {
    let workspace = Workspace::start().await;
    workspace.write("repo/.git/config", PRIVATE);
    workspace.write("repo/configs/prod/G/a.txt", "one");
    workspace.write("outside/prod/G/b.txt", PRIVATE);
    workspace
}

#[tokio::test]
async fn link_out_of_work_tree_is_not_read() {
    let workspace = with_repository().await;
    workspace.write("plain/prod/G/a.txt", "one");
    link(&workspace, "repo/hop", "outside/prod/G/b.txt");
    link(&workspace, "repo/tree", "outside");
    link(&workspace, "alias", "repo/tree");
    let assert_rejected = async |line: &str| {
        let error = workspace.fails(line).await;
        assert!(error.contains(ESCAPE) && !error.contains(PRIVATE), "{line}: {error}");
    };
    for (name, target) in [
        ("prod/G/b.txt", "outside/prod/G/b.txt"),
        ("prod/G/b.txt", "repo/hop"),
        ("prod/G/b.txt", "repo/.git/config"),
        ("prod/H", "outside/prod/G"),
        ("about.toml", "outside/prod/G/b.txt"),
    ] {
        let name = format!("repo/configs/{name}");
        link(&workspace, &name, target);
        assert_rejected("apply -f ~/repo/configs --force").await;
        assert_rejected("apply -f ~/plain --base ~/repo/configs").await;
        assert_rejected("config import ~/repo/configs --skip-invalid").await;
        workspace.delete(&name);
    }
    for path in ["repo/tree", "repo/tree/prod/G", "repo/hop", "alias"] {
        assert_rejected(&format!("apply -f ~/{path}")).await;
    }
}

#[tokio::test]
async fn export_writes_nothing_through_link_out_of_work_tree() {
    let workspace = with_repository().await;
    workspace.publish("prod/G/b.txt", "new").await;
    link(&workspace, "repo/configs/prod/G/b.txt", "outside/missing");
    link(&workspace, "repo/tree", "outside");
    link(&workspace, "repo/all.zip", "outside/missing");
    for path in ["configs", "tree", "all.zip"] {
        let error = workspace.fails(&format!("config export ~/repo/{path} -n prod --force")).await;
        assert_contains(&error, ESCAPE);
    }
    assert!(!workspace.path("outside/missing").exists());
    assert_eq!(fs::read_to_string(workspace.path("outside/prod/G/b.txt")).unwrap(), PRIVATE);
}

#[tokio::test]
async fn links_within_work_tree_or_outside_git_are_followed() {
    let workspace = with_repository().await;
    workspace.write("repo/shared/c.txt", "shared");
    symlink("../../../shared/c.txt", workspace.path("repo/configs/prod/G/c.txt")).unwrap();
    link(&workspace, "checkout", "repo");
    // Another team's file does not stop this job.
    link(&workspace, "repo/configs/prod/H/b.txt", "outside/prod/G/b.txt");
    workspace.ok("apply -f ~/checkout/configs -n prod -g G").await;
    workspace.assert_content("prod/G/c.txt", Some("shared")).await;

    link(&workspace, "volume/prod/G/b.txt", "outside/prod/G/b.txt");
    workspace.ok("apply -f ~/volume").await;
    workspace.ok("apply -f ~/repo/../outside").await;
    workspace.assert_content("prod/G/b.txt", Some(PRIVATE)).await;
}
