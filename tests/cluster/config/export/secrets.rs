//! The modes of files with secrets, a work tree without Git, and the dry run's warning.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;

use serde_json::{Value, json};

use super::fixture::{EXPORT, ExportSite, assert_names};
use crate::auth::fixture::AuthCluster;
use crate::harness::quorate_with;

const SECRET: &str = "password: hunter2\n";

#[tokio::test]
async fn new_file_with_secret_is_private() {
    let site = ExportSite::start().await;
    site.publish("db.yaml", SECRET).await;
    site.publish("plain.yaml", "password: ${db.password}\n").await;
    site.write("ordinary", "");
    assert_names(&site.ok(EXPORT).await, &[], &["quorate:"]);
    site.ok("config export ~/all.zip").await;
    for name in ["db", "plain"] {
        site.publish(&format!("{name}-next.yaml"), "pool: 8\n").await;
        site.ok(&format!(
            "config promote G/{name}-next.yaml G/{name}.yaml --all --output-file ~/{name}.yaml"
        ))
        .await;
    }
    let [db, plain] = ["tree/public/G/db.yaml", "tree/public/G/plain.yaml"];
    assert_eq!([db, "all.zip", "db.yaml"].map(|it| site.mode(it)), [0o600; 3]);
    assert_eq!([plain, "plain.yaml"].map(|it| site.mode(it)), [site.mode("ordinary"); 2]);

    // A file that had a secret keeps the mode that the user gave it.
    fs::set_permissions(site.path(db), Permissions::from_mode(0o640)).unwrap();
    site.publish("db.yaml", "password: hunter3\n").await;
    site.publish("plain.yaml", SECRET).await;
    site.ok(EXPORT).await;
    assert_eq!([db, plain].map(|it| site.mode(it)), [0o640, 0o600]);
}

#[tokio::test]
async fn work_tree_without_git_gets_no_secret() {
    let site = ExportSite::start().await;
    site.write(".git/HEAD", "");
    site.publish("reference.yaml", "password: ${db.password}\ndoor: 4711\n").await;
    site.publish("jasypt.yaml", "password: ENC(G6N718UuyPE5bHyW)\n").await;
    site.publish("cipher-a --data-key k1", "Y2lwaGVy").await;
    assert_names(&site.ok(EXPORT).await, &[], &["quorate:"]);

    site.publish("default.yaml", "password: ${DB_PASSWORD:hunter2}\n").await;
    site.publish("store.db.password", "hunter2").await;
    let named = ["G/default.yaml", "G/store.db.password", "--reveal", "cannot run git"];
    for line in [EXPORT, "config export ~/tree --force", "config export ~/all.zip"] {
        assert_names(&site.fails(line).await, &named, &["hunter2", "reference", "jasypt"]);
    }
    site.ok(&format!("{EXPORT} --reveal")).await;
    site.ok(EXPORT).await;

    site.write("rules", r#"{"keys": ["door"]}"#);
    site.ok("config publish public/QUORATE/secrets.json -f ~/rules").await;
    assert_names(&site.fails("config export ~/copy").await, &["G/reference.yaml"], &["QUORATE"]);
}

#[tokio::test]
async fn apply_names_only_added_literal_secret() {
    let site = ExportSite::start().await;
    site.publish("old.yaml", SECRET).await;
    site.ok(EXPORT).await;
    site.write("tree/public/G/old.yaml", &format!("{SECRET}pool: 8\n"));
    site.write("tree/public/G/safe.yaml", "password: ${db.password}\ntoken: ENC(YWJj)\n");
    assert_names(&site.ok("apply -f ~/tree --dry-run").await, &["old.yaml"], &["literal secret"]);

    site.write("tree/public/G/old.yaml", &format!("{SECRET}mail.password: hunter3\n"));
    let warning = "public/G/old.yaml: the change publishes a literal secret in mail.password.";
    assert_names(&site.ok("apply -f ~/tree --dry-run").await, &[warning], &["hunter"]);
    let publish = "config publish G/secrets.yaml -f ~/tree/public/G/old.yaml";
    for line in [&format!("{publish} --dry-run"), publish] {
        assert_names(&site.ok(line).await, &[], &["literal secret"]);
    }
    assert_names(&site.ok("apply -f ~/tree").await, &[warning], &["hunter"]);
}

#[tokio::test]
async fn caller_without_read_permission_learns_nothing() {
    let auth = AuthCluster::start(1).await;
    let writer = auth.add_user("writer", "*:*:*", "w").await;
    let viewer = auth.add_user("viewer", "*:*:*", "m").await;
    let server = format!("http://{}", auth.cluster.client(0).address());
    let run = async |token: &str, words: &[&str]| {
        let variables = [("QUORATE_SERVER", server.as_str()), ("QUORATE_TOKEN", token)];
        quorate_with(words, &variables, SECRET).await
    };
    let admin = auth.token("nacos");
    run(admin, &["config", "publish", "G/db.yaml"]).await.expect_success();

    let findings = async |token: &str, content: &str| {
        let publish =
            json!({"namespace": "public", "group": "G", "dataId": "db.yaml", "content": content});
        let body = json!({"changes": [{"publish": publish}], "dryRun": true}).to_string();
        let path = format!("/quorate/v1/changes?plan=true&secrets=true&accessToken={token}");
        let response = auth.cluster.client(0).post_json(&path, &body).await.unwrap();
        assert_eq!(response.status, 200, "{response:?}");
        let result: Value = serde_json::from_slice(&response.body).unwrap();
        result["plan"]["changes"][0]["findings"].clone()
    };
    assert_eq!(findings(admin, SECRET).await, json!([]));
    let right_guess = findings(&writer, SECRET).await;
    assert_eq!(right_guess[0]["code"], "literal_secret");
    assert_eq!(right_guess, findings(&writer, "password: wrong\n").await);

    // A masked reader's export leaves the file alone, and does not call it deleted.
    let home = tempfile::tempdir().unwrap();
    let export = ["config", "export", home.path().to_str().unwrap(), "--reveal"];
    run(admin, &export).await.expect_success();
    assert_names(&run(&viewer, &export).await.expect_failure(), &["nothing to export"], &[]);
    let grant = ["role", "grant", "viewer", "*:H:*", "r"];
    run(admin, &grant).await.expect_success();
    run(admin, &["config", "publish", "H/db.yaml"]).await.expect_success();
    let output = run(&viewer, &export).await;
    assert!(output.success, "{output:#?}");
    assert_names(&output.stderr, &["only masked"], &["kept"]);
    assert_eq!(fs::read_to_string(home.path().join("public/G/db.yaml")).unwrap(), SECRET);
}

#[tokio::test]
async fn promotion_adds_no_secret_to_work_tree() {
    let site = ExportSite::start().await;
    site.publish("db.yaml", SECRET).await;
    site.publish("plain.yaml", "pool: 4\n").await;
    site.publish("next.yaml", "password: hunter3\npool: 8\n").await;
    site.write("repository/.git/HEAD", "");
    let promote = |name: &str, key: &str| {
        format!("config promote G/next.yaml G/{name} --key {key} --output-file ~/repository/{name}")
    };
    let error = site.fails(&promote("db.yaml", "pool")).await;
    assert_names(&error, &["literal secret", "--reveal"], &["hunter"]);

    // The file has the target's password already, but not the source's.
    site.write("repository/db.yaml", SECRET);
    assert_names(&site.fails(&promote("db.yaml", "password")).await, &["--reveal"], &[]);
    for _ in 0..2 {
        site.ok(&promote("db.yaml", "pool")).await;
    }
    assert_eq!(site.read("repository/db.yaml"), format!("{SECRET}pool: 8\n"));

    site.ok(&promote("plain.yaml", "pool")).await;
    let first_secret = promote("plain.yaml", "password") + " --yes";
    assert_names(&site.fails(&first_secret).await, &["--reveal"], &[]);
    site.ok(&format!("{first_secret} --reveal")).await;
    assert_eq!(site.mode("repository/plain.yaml"), 0o600);
}
