//! The CLI masks secrets in its diffs, views and search results, unless `--reveal` is passed.

use super::{CONFIGS, MARKER, MaskedCluster, content};
use crate::harness::{CommandOutput, quorate_with};

impl MaskedCluster {
    /// Runs a command line as a user.
    pub(super) async fn cli(&self, user: &str, line: &str) -> CommandOutput {
        let server = format!("http://{}", self.auth.cluster.client(0).address());
        let variables = [("QUORATE_SERVER", &*server), ("QUORATE_TOKEN", self.token(user))];
        quorate_with(&line.split(' ').collect::<Vec<_>>(), &variables, "").await
    }
}

#[tokio::test]
async fn cli_masks_secrets_unless_revealed() {
    let masked = MaskedCluster::start().await;
    let home = tempfile::tempdir().unwrap();
    let path = home.path().join("app.yaml");
    std::fs::write(&path, content(CONFIGS[0].1, "local")).unwrap();
    let file = path.display();
    let id = masked.old_version_id("app.yaml").await;
    let old = masked
        .get("dev", &format!("configs/view?{}&version=history:{id}", super::native_key("app.yaml")))
        .await;
    let old = &old["revision"];
    let stored = [
        "config view dev/g/app.yaml".to_owned(),
        format!("config view dev/g/app.yaml --id {id}"),
        "config diff dev/g/app.yaml".to_owned(),
        format!("config diff dev/g/app.yaml --revision {old}"),
        "config diff dev/g/app.yaml dev/g/alias.yaml".to_owned(),
        "config search password -n dev -g g".to_owned(),
    ];
    let others = [
        format!("config diff dev/g/app.yaml -f {file}"),
        format!("config publish dev/g/app.yaml -f {file} --dry-run"),
        format!("apply -f {file} -n dev -g g --dry-run"),
        "config revert dev/g/app.yaml --dry-run".to_owned(),
        "config gray promote dev/g/app.yaml --tag t --dry-run".to_owned(),
        format!("config restore -n dev --to {old} --prune --dry-run"),
    ];
    let lines = stored.iter().chain(&others);
    let runs =
        lines.clone().map(|line| ("dev", line)).chain(stored.iter().map(|it| ("viewer", it)));
    for (user, line) in runs {
        let output = masked.cli(user, line).await;
        let is_masked = output.stdout.contains("db.password = <quorate:masked>");
        assert!(is_masked && !format!("{output:?}").contains(MARKER), "{user} {line}: {output:#?}");
    }
    for line in ["config list -n dev", "config history dev/g/app.yaml", "config gray list -n dev"] {
        assert!(masked.cli("viewer", line).await.expect_success().contains("app.yaml"), "{line}");
    }
    assert_eq!(masked.reveals().await, [""; 0]);

    // Views omit comments, but the exit code still reports the difference.
    let output = masked.cli("dev", "config diff dev/g/comment.properties").await;
    assert!(output.code == Some(1) && output.stdout.contains("only comments"), "{output:#?}");

    for line in lines {
        let output = masked.cli("dev", &format!("{line} --reveal")).await;
        assert!(output.stdout.contains(MARKER), "{line}: {output:#?}");
        let output = masked.cli("viewer", &format!("{line} --reveal")).await;
        assert!(!format!("{output:?}").contains(MARKER), "{line}: {output:#?}");
    }
    let output =
        masked.cli("nacos", &format!("apply -f {file} -n dev -g g --dry-run --reveal")).await;
    assert!(output.stdout.contains(MARKER), "{output:#?}");
    assert!(masked.reveals().await.contains(&"nacos dev:g:config/app.yaml".to_owned()));
    let stored = masked.cli("dev", "config get dev/g/app.yaml").await.expect_success();
    assert_eq!(stored, content(CONFIGS[0].1, "new"));
}
