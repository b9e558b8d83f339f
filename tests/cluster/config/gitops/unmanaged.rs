//! The `[unmanaged]` section of `about.toml`.

use std::fs;
use std::os::unix::fs::symlink;

use super::fixture::{HELD, Workspace, assert_contains};

const ABOUT: &str = "# Not in Git\n[unmanaged]\n\
                     patterns = ['prod/*/secrets.*', '*/SENTINEL_GROUP/*']\n";
const SECRETS: &str = "prod/G/secrets.yaml";
const RULES: &str = "prod/SENTINEL_GROUP/shop-flow-rules";
const LIVE: &str = "password: live";

async fn start() -> Workspace {
    let workspace = Workspace::start().await;
    workspace.publish(SECRETS, LIVE).await;
    workspace.publish(RULES, "[]").await;
    workspace.write("tree/about.toml", ABOUT);
    workspace.write("tree/prod/G/app.yaml", "a: 1");
    workspace
}

#[tokio::test]
async fn prune_keeps_only_matching_configs() {
    let workspace = start().await;
    symlink(workspace.path("tree/prod/G"), workspace.path("link")).unwrap();
    // A section that an earlier export wrote outlives its file.
    workspace.write("tree/about.toml", format!("{ABOUT}['{SECRETS}']\napp = 'shop'\n"));
    for input in ["tree", "tree/prod/G -g G", "tree/prod/G/../G/. -g G", "link -g G"] {
        workspace.publish("prod/G/my-secrets.yaml", "a: 1").await;
        workspace.ok(&format!("apply --prune --force -n prod -f ~/{input}")).await;
        workspace.assert_content("prod/G/my-secrets.yaml", None).await;
        workspace.assert_content(SECRETS, Some(LIVE)).await;
        workspace.assert_content(RULES, Some("[]")).await;
    }
    // The directory of another namespace protects the same files.
    workspace.publish("public/G/secrets.yaml", LIVE).await;
    workspace.ok("apply --prune -n public -g G -f ~/tree/prod/G").await;
    workspace.assert_content("public/G/secrets.yaml", Some(LIVE)).await;
}

#[tokio::test]
async fn prune_refuses_config_that_pattern_narrowly_misses() {
    let workspace = Workspace::start().await;
    let app = ("prod/G/app.yaml", "a: 1");
    workspace.ok(&workspace.job(&[app, (SECRETS, LIVE), ("prod/G/old.yaml", "a: 1")], "")).await;
    // The commit that takes the secrets out of Git has a mistake in its pattern.
    let about = ("about.toml", "[unmanaged]\npatterns = ['*/*/secrets.yml', '*/SENTINEL_GROUP/*']");
    for flags in ["", "--dry-run", "--force"] {
        let error = workspace.fails(&workspace.job(&[app, about], flags)).await;
        assert_contains(&error, &format!("{SECRETS}: resembles \"*/*/secrets.yml\""));
        assert_contains(&error, &format!("quorate config delete {SECRETS}"));
        assert!(!error.contains("old.yaml"), "{error}");
    }
    // Patterns that match nothing do not stop the deletion of anything else.
    workspace.ok(&format!("config delete {SECRETS}")).await;
    workspace.ok(&workspace.job(&[app, about], "")).await;
    workspace.assert_content("prod/G/old.yaml", None).await;

    // A pattern that matches a configuration in the same group is spelled as intended.
    workspace.ok(&workspace.job(&[app, about, (SECRETS, LIVE)], "")).await;
    workspace.publish("prod/H/secrets.yml", LIVE).await;
    workspace.fails(&workspace.job(&[app, about], "")).await;
    workspace.publish("prod/G/secrets.yml", LIVE).await;
    workspace.ok(&workspace.job(&[app, about], "")).await;
    workspace.assert_content(SECRETS, None).await;
}

#[tokio::test]
async fn matching_file_is_reported_and_not_applied() {
    let workspace = start().await;
    for content in [&b"password: stale"[..], b"\0GITCRYPT\0\xff"] {
        workspace.write(&format!("tree/{SECRETS}"), content);
        for command in ["apply -f", "config import --overwrite"] {
            for input in ["tree", "tree/prod", "tree/prod/G -g G", "tree/prod/G/secrets.yaml -g G"]
            {
                let output = workspace.ok(&format!("{command} ~/{input} -n prod")).await;
                assert_contains(&output, &format!("! skipped {SECRETS}: about.toml lists it"));
                workspace.assert_content(SECRETS, Some(LIVE)).await;
            }
        }
    }
    workspace.assert_content("prod/G/app.yaml", Some("a: 1")).await;
    assert_contains(&workspace.ok("apply -f ~/tree/prod/G/secrets.yaml").await, "no changes");
}

#[tokio::test]
async fn flat_directory_has_its_own_patterns() {
    let workspace = start().await;
    workspace.write("flat/about.toml", ABOUT);
    workspace.write("flat/secrets.yaml", "password: stale");
    for input in ["flat --prune", "flat/secrets.yaml"] {
        assert_contains(
            &workspace.ok(&format!("apply -n prod -g G -f ~/{input}")).await,
            "skipped",
        );
        workspace.assert_content(SECRETS, Some(LIVE)).await;
    }
}

#[tokio::test]
async fn patterns_of_unrelated_directory_have_no_effect() {
    let workspace = start().await;
    // The first two are at the wrong depth, and the last is below another tool's file.
    workspace.write("foreign/about.toml", "accepted = ['MIT']");
    for directory in ["tree/flat", "tree/a/b/c", "foreign/a/b"] {
        let content = format!("from: {directory}");
        workspace.write(&format!("{directory}/secrets.yaml"), &content);
        for input in ["", "/secrets.yaml"] {
            workspace.publish(SECRETS, LIVE).await;
            workspace.ok(&format!("apply --force -n prod -g G -f ~/{directory}{input}")).await;
            workspace.assert_content(SECRETS, Some(&content)).await;
        }
    }
}

#[tokio::test]
async fn any_encoding_works_and_malformed_pattern_fails() {
    let workspace = start().await;
    let commands = [
        "apply --prune -f ~/tree",
        "apply --prune -n prod -g G -f ~/tree/prod/G",
        "config export ~/tree",
    ];
    let windows = format!("\u{feff}{}", ABOUT.replace('\n', "\r\n"));
    let utf16: Vec<_> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for about in [windows.into_bytes(), utf16] {
        workspace.write("tree/about.toml", about);
        for command in commands {
            workspace.ok(command).await;
        }
        workspace.assert_content(SECRETS, Some(LIVE)).await;
        assert!(!workspace.path("tree").join(SECRETS).exists());
    }
    for (about, cause) in [
        ("[unmanaged]\npatterns = ['secrets.yaml']", "expected NAMESPACE/GROUP/DATA-ID"),
        ("[unmanaged]\npatterns = ['prod//secrets.yaml']", "a part is empty"),
        ("[unmanaged]\npatterns = ['*/*/secrets.{yml,yaml}']", "the wildcard *"),
        ("[unmanaged]\npattern = ['*/*/secrets.yaml']", "unknown field `pattern`"),
        ("unmanaged = ['*/*/secrets.yaml']", "expected a section"),
    ] {
        workspace.write("tree/about.toml", about);
        for command in commands {
            let error = workspace.fails(command).await;
            assert_contains(&error, "about.toml");
            assert_contains(&error, cause);
        }
    }
}

#[tokio::test]
async fn open_rollout_of_unmanaged_config_is_left_alone() {
    let workspace = start().await;
    workspace.write("next", "password: next");
    workspace.ok(&format!("config publish {SECRETS} -f ~/next --rollout {HELD}")).await;
    workspace.wait_for_start(1).await;
    workspace.ok("apply -f ~/tree --prune").await;
    workspace.ok("apply -f ~/tree --prune --abort-rollouts").await;
    assert!(workspace.is_open(1).await);
}

#[tokio::test]
async fn export_skips_matching_configs_and_preserves_patterns() {
    let workspace = start().await;
    let about = || fs::read_to_string(workspace.path("tree/about.toml")).unwrap();
    workspace.ok("apply -f ~/tree").await;
    let output = workspace.ok("config export ~/tree").await;
    assert_contains(&output, "skipped 2 that about.toml lists as unmanaged");
    assert!(!output.contains("warning"), "{output}");
    assert_eq!(about(), ABOUT);

    // This configuration has no type, so the export has to add a section.
    workspace.publish("prod/G/more.json", "{}").await;
    for _ in 0..2 {
        workspace.ok("config export ~/tree").await;
        assert_contains(&about(), "prod/G/more.json");
        assert!([SECRETS, RULES].iter().all(|it| !workspace.path("tree").join(it).exists()));
    }
    assert_contains(&workspace.ok("apply -f ~/tree --prune").await, "no changes");
}

#[tokio::test]
async fn mistyped_or_misplaced_patterns_are_rejected() {
    let workspace = start().await;
    for about in [ABOUT.replace("unmanaged", "unmanged"), ABOUT.replace("[unmanaged]\n", "")] {
        workspace.write("tree/about.toml", about);
        let error = workspace.fails("apply --prune -n prod -g G -f ~/tree/prod/G").await;
        assert_contains(&error, "about.toml");
    }
    workspace.delete("tree/about.toml");
    workspace.write("tree/prod/G/about.toml", ABOUT);
    assert_contains(&workspace.fails("apply --prune -f ~/tree").await, "at the top of the tree");
    // An application's own file with that name is a configuration.
    workspace.write("tree/prod/G/about.toml", "name = 'shop'");
    workspace.ok("apply -f ~/tree").await;
    workspace.assert_content("prod/G/about.toml", Some("name = 'shop'")).await;
}

#[tokio::test]
async fn export_into_part_of_tree_skips_unmanaged_configs() {
    let workspace = start().await;
    assert_contains(&workspace.ok("config export ~/tree/prod -n prod").await, "skipped 2");
    assert!(!workspace.path("tree/prod").join(SECRETS).exists());
}

#[tokio::test]
async fn abort_spares_rollout_that_changes_unmanaged_config() {
    let workspace = start().await;
    workspace.ok("apply -f ~/tree").await;
    workspace.write("rotation/prod/G/app.yaml", "a: 2");
    workspace.write(&format!("rotation/{SECRETS}"), "password: rotated");
    workspace.ok(&format!("apply -f ~/rotation --force --rollout {HELD}")).await;
    workspace.wait_for_start(1).await;
    let output = workspace.run("apply -f ~/tree --abort-rollouts").await;
    assert_contains(&output.expect_failure(), "lists as unmanaged");
    assert!(workspace.is_open(1).await);
}
