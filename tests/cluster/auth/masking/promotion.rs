//! `config promote`, `config copy` and `config diff --to`, with masking, permissions and a policy.

use serde_json::{Value, json};

use super::{MARKER, MaskedCluster, content};

const PROMOTE: &str = "config promote g/db.yml --from dev --to prod";
const STAGING: &str = "db:\n  url: dev\n  password: @@\n  pool: 5\nshardkey: @@2\n";
const PROD: &str = "# Production\ndb:\n    url: prod # primary\n    password: @@\nown: 1\n";

impl MaskedCluster {
    async fn put(&self, key: &str, content: &str) {
        let response = self.publish("nacos", &format!("/nacos/v1/cs/configs?{key}"), content).await;
        assert_eq!(response.text(), "true", "{key}");
    }

    /// Runs a command as the administrator, and checks that it prints `expected` and no secret.
    async fn assert_prints(&self, line: &str, expected: &str) {
        let output = self.cli("nacos", line).await;
        let text = format!("{}{}", output.stdout, output.stderr);
        assert!(text.contains(expected) && !text.contains(MARKER), "{line}: {text}");
    }

    async fn stored(&self, name: &str) -> String {
        self.cli("nacos", &format!("config get {name}")).await.stdout
    }
}

#[tokio::test]
async fn promotion_keeps_target_values_and_obeys_policy() {
    let masked = MaskedCluster::start().await;
    let before = content(PROD, "prod");
    masked.put("tenant=dev&group=g&dataId=db.yml", &content(STAGING, "dev")).await;
    masked.put("tenant=prod&group=g&dataId=db.yml&desc=kept", &before).await;

    masked.assert_prints("config diff g/db.yml --from dev --to prod", "+db.url = prod").await;
    masked.assert_prints(&format!("{PROMOTE} --key db.pool --dry-run"), "+db.pool = 5").await;
    masked.assert_prints(&format!("{PROMOTE} --key typo"), "no key matches \"typo\"").await;
    assert_eq!(masked.stored("prod/g/db.yml").await, before);
    masked
        .assert_prints(&format!("{PROMOTE} --key db.pool --note pool"), "left out 2 secrets")
        .await;
    let after = before.replace("own:", "    pool: 5\nown:");
    assert_eq!(masked.stored("prod/g/db.yml").await, after);
    masked.assert_prints(&format!("{PROMOTE} --key db.pool"), "prod/g/db.yml is unchanged").await;
    masked.assert_prints("config history prod/g/db.yml", "pool").await;
    masked.assert_prints("config list -n prod --json", "kept").await;

    masked
        .assert_prints("config promote dev/g/db.yml --to new --all", "created new/g/db.yml")
        .await;
    assert_eq!(masked.stored("new/g/db.yml").await, "db:\n  url: dev\n  pool: 5\n");
    check_read_permission_is_required(&masked).await;
    check_whole_copies(&masked).await;
    check_warnings_and_hints(&masked).await;

    let policy = r#"{"rules": [{"approvals": 1}]}"#;
    masked.put("tenant=prod&group=QUORATE&dataId=policy.json", policy).await;
    for flags in ["--all", "--all --dry-run", "--all --dry-run --json"] {
        masked
            .assert_prints(&format!("{PROMOTE} {flags}"), "the command with --request-approval")
            .await;
    }
    let output = masked.cli("nacos", &format!("{PROMOTE} --all --rollout none --json")).await;
    let rollout: Value = serde_json::from_str(&output.stdout).unwrap();
    assert!(rollout["id"].is_u64() && rollout["keys"][0]["isSelected"] == true, "{rollout}");
    assert_eq!(masked.stored("prod/g/db.yml").await, after);

    assert!(masked.reveals().await.is_empty());
    let revealed = masked.cli("nacos", &format!("{PROMOTE} --all --dry-run --reveal")).await;
    assert!(revealed.stdout.contains(MARKER), "{revealed:?}");
    assert_eq!(masked.reveals().await.len(), 2);
}

async fn check_read_permission_is_required(masked: &MaskedCluster) {
    let name = |namespace: &str| json!({"namespace": namespace, "group": "g", "dataId": "db.yml"});
    for (from, to) in [("dev", "prod"), ("prod", "dev")] {
        let body = json!({"source": name(from), "target": name(to)}).to_string();
        for (user, status) in [("editor", 403), ("dev", 403), ("nacos", 200)] {
            let response = masked.post(user, "/quorate/v1/configs/promotion", &body).await;
            assert_eq!(response.status, status, "{user}: {response:?}");
            assert!(!response.text().contains(MARKER), "{user}: {response:?}");
        }
    }
}

async fn check_warnings_and_hints(masked: &MaskedCluster) {
    masked.put("tenant=dev&group=g&dataId=own.yml", "A: 1\n").await;
    masked.put("tenant=prod&group=g&dataId=own.yml", "a: 9\n").await;
    masked.put("tenant=dev&group=g&dataId=maven.yml", "a: 1\nv: @project.version@\n").await;
    for (command, expected) in [
        ("promote g/own.yml --key A --dry-run", "adding \"A\" may override"),
        ("promote g/maven.yml", "syntax error at line 2"),
        ("promote g/db.yaml", "did you mean db.yml?"),
        ("diff g/db.yaml", "did you mean db.yml?"),
    ] {
        masked.assert_prints(&format!("config {command} --from dev --to prod"), expected).await;
    }
}

async fn check_whole_copies(masked: &MaskedCluster) {
    masked.put("tenant=dev&group=g&dataId=cipher-a.yml&encryptedDataKey=k3y", "AAAA").await;
    for (data_id, reason) in [
        ("notes.txt", "yaml, properties, json or toml"),
        ("cipher-a.yml", "encrypted"),
        ("cipher-AES-a.properties", "--reveal"),
    ] {
        masked.assert_prints(&format!("config promote dev/g/{data_id} --to new"), reason).await;
        masked.assert_prints(&format!("config copy dev/g/{data_id} --to new"), "created").await;
    }
    masked.assert_prints("config get new/g/cipher-a.yml --json", "k3y").await;
    masked.put("tenant=new&group=g&dataId=view.txt", "a = <quorate:masked>").await;
    masked.assert_prints("config copy new/g/view.txt --to prod", "--force").await;
    let copy = "config copy dev/g/db.yml new/g/db.yml";
    masked.assert_prints(copy, "pass --overwrite").await;
    masked.assert_prints(&format!("{copy} --overwrite --force"), "secret \"db.password\"").await;
    assert_eq!(masked.stored("new/g/db.yml").await, content(STAGING, "dev"));
}

#[tokio::test]
async fn secret_that_target_does_not_mask_needs_force() {
    let masked = MaskedCluster::start().await;
    let source = "monkey: banana\npassword: hunter2\npool: 1\n";
    masked.put("tenant=dev&group=g&dataId=own.yml", source).await;
    masked.put("tenant=prod&group=g&dataId=own.yml", "pool: 9\n").await;
    let cause = "does not mask secret \"monkey\"";
    let promote = "config promote dev/g/own.yml --to prod";
    let copy = "config copy dev/g/own.yml --to prod --overwrite";
    for command in [format!("{promote} --key monkey"), copy.to_owned()] {
        for flag in ["--yes", "--dry-run"] {
            let output = masked.cli("nacos", &format!("{command} {flag}")).await;
            let text = format!("{}{}", output.stdout, output.stderr);
            assert!(output.code == Some(1) && text.contains(cause), "{command} {flag}: {text}");
        }
    }
    assert_eq!(masked.stored("prod/g/own.yml").await, "pool: 9\n");

    // The target's built-in rules mask the password.
    for flags in ["--key password --output-file -", "--key pool --key password"] {
        masked.cli("nacos", &format!("{promote} {flags}")).await.expect_success();
    }
    let to_file = format!("{promote} --key monkey --output-file -");
    let stopped = masked.cli("nacos", &to_file).await;
    assert!(stopped.code == Some(1) && stopped.stdout.is_empty(), "{stopped:?}");
    assert!(stopped.stderr.contains(cause), "{stopped:?}");
    let written = masked.cli("nacos", &format!("{to_file} --force")).await;
    assert!(written.stdout.contains("banana") && written.stderr.contains(cause), "{written:?}");
    let forced = masked.cli("nacos", &format!("{promote} --key monkey --force")).await;
    assert!(forced.success && forced.stderr.contains(cause), "{forced:?}");
    // The target shows this value already.
    masked.put("tenant=prod&group=g&dataId=own.yml", "monkey: banana\n").await;
    masked.cli("nacos", copy).await.expect_success();
    assert_eq!(masked.stored("prod/g/own.yml").await, source);
}

#[tokio::test]
async fn copy_of_hidden_config_that_target_would_show_needs_force() {
    let masked = MaskedCluster::start().await;
    let rules = r#"{"configs": ["g/vault.*"]}"#;
    for namespace in ["dev", "strict"] {
        masked.put(&format!("tenant={namespace}&group=QUORATE&dataId=secrets.json"), rules).await;
    }
    masked.put("tenant=dev&group=g&dataId=vault.yml", "door: sesame\n").await;
    masked.put("tenant=dev&group=g&dataId=vault.txt", "sesame").await;
    let cause = "is hidden whole";
    for names in [
        "dev/g/vault.yml --to prod",
        "dev/g/vault.yml --to prod --dry-run",
        "dev/g/vault.yml --to prod --reveal",
        "dev/g/vault.yml dev/g/renamed.yml",
        "dev/g/cipher-AES-a.properties dev/g/a.properties",
    ] {
        let output = masked.cli("nacos", &format!("config copy {names}")).await;
        let text = format!("{}{}", output.stdout, output.stderr);
        assert!(output.code == Some(1) && text.contains(cause), "{names}: {text}");
    }
    assert_eq!(masked.stored("prod/g/vault.yml").await, "");

    // The target hides the copy by its own rule, or because it cannot be parsed.
    for names in ["dev/g/vault.yml --to strict", "dev/g/vault.txt --to prod"] {
        masked.cli("nacos", &format!("config copy {names}")).await.expect_success();
    }
    let forced = masked.cli("nacos", "config copy dev/g/vault.yml --to prod --force").await;
    assert!(forced.success && forced.stderr.contains(cause), "{forced:?}");
    // The target shows this content already.
    masked.put("tenant=dev&group=g&dataId=vault.yml&desc=new", "door: sesame\n").await;
    masked.cli("nacos", "config copy dev/g/vault.yml --to prod --overwrite").await.expect_success();
}
