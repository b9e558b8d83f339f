//! Content warnings and strict validation, with authentication, masking and approvals.

use serde_json::json;

use super::caller::{Caller, GROUP, assert_error, ok};
use crate::auth::fixture::AuthCluster;
use crate::harness::Options;

#[tokio::test]
async fn warning_rejects_content_only_under_strict_rules() {
    let auth = AuthCluster::start_with(1, Options::default().long_write_deadline()).await;
    let admin = Caller::new(auth.cluster.client(0), "dev").with_token(auth.token("nacos"));
    let author = admin.with_token(auth.token("dev"));
    let set_rules = async |data_id, rules| {
        ok(&admin
            .post("changes", &json!({"changes": admin.changes("QUORATE", data_id, rules)}))
            .await);
    };
    let publish = async |content| author.cli(&["config", "publish", "G/db.yaml"], content).await;
    set_rules("secrets.json", "{}").await;
    set_rules("validation.json", r#"{"wellFormed": ["yaml"]}"#).await;

    let output = publish("pool: 5\npassword: !abc123\n").await;
    let warning = "warning: dev/G/db.yaml: line 2, column 11: the text after ! is read as a tag";
    assert!(output.success && output.stderr.contains(warning), "{}", output.stderr);
    assert!(!output.stderr.contains("abc123"), "{}", output.stderr);
    let path = author.config_path(GROUP, "db.yaml") + "&type=yaml&content=pool:%095";
    let dry_run = ok(&author.send("POST", &format!("{path}&dry-run=true"), &json!(null)).await);
    assert!(dry_run.to_string().contains(r#""line":1,"column":6,"code":"tab""#), "{dry_run}");

    set_rules("validation.json", r#"{"strict": true}"#).await;
    assert_error(
        &author.send("POST", &path, &json!(null)).await,
        400,
        "invalid_content",
        "line 1, column 6",
    );
    assert!(publish("pool: [5\n").await.expect_failure().contains("validation failed"));
    let output = publish("password: '!abc123'\n").await;
    assert!(output.success && !output.stderr.contains("column"), "{}", output.stderr);

    ok(&admin.publish_policy(r#"{"rules": [{"group": "G", "approvals": 1}]}"#).await);
    let request =
        author.cli(&["config", "publish", "G/db.yaml", "--rollout=none"], "pin: 0123\n").await;
    assert!(request.expect_failure().contains("strict check at line 1, column 6"));
    assert_eq!(author.read(GROUP, "db.yaml").await.unwrap(), "password: '!abc123'\n");
}

#[tokio::test]
async fn type_that_contradicts_extension_warns_but_never_rejects() {
    let auth = AuthCluster::start(1).await;
    let admin = Caller::new(auth.cluster.client(0), "dev").with_token(auth.token("nacos"));
    let rules = admin.changes("QUORATE", "validation.json", r#"{"strict": true}"#);
    ok(&admin.post("changes", &json!({"changes": rules})).await);
    for (data_id, kind, is_mismatch) in [
        ("a.properties", "yaml", true),
        ("a.yml", "json", true),
        ("a.json", "html", true),
        ("b.yml", "yaml", false),
        ("a.txt", "json", false),
        ("com.example.app", "json", false),
    ] {
        let path = admin.config_path(GROUP, data_id) + "&content=%7B%7D&dry-run=true&type=" + kind;
        let dry_run = ok(&admin.send("POST", &path, &json!(null)).await);
        assert_eq!(dry_run["warnings"][0]["code"] == "type_mismatch", is_mismatch, "{dry_run}");
        let name = format!("G/{data_id}");
        let output = admin.cli(&["config", "publish", &name, "--type", kind], "{}").await;
        assert!(output.success, "{output:#?}");
        assert_eq!(output.stderr.contains("contradicts"), is_mismatch, "{output:#?}");
    }
}
