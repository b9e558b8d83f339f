//! CLI input: permission spellings, likely typos, and the encodings of secret files.

use serde_json::Value;

use super::fixture::{
    AuthCluster, FORBIDDEN, PASSWORD, SECRET, admin_command, admin_ok, config_path, log_in,
};
use crate::harness::{Cluster, Options, quorate_with};

/// Returns the permissions that `role list` shows for a role.
async fn permissions(cluster: &Cluster, role: &str) -> Vec<String> {
    let all: Value =
        serde_json::from_str(&admin_ok(cluster, &["role", "list", "--json"]).await).unwrap();
    let role = all["roles"].as_array().unwrap().iter().find(|it| it["name"] == role).unwrap();
    let text = |it: &Value| ["resource", "action"].map(|key| it[key].as_str().unwrap()).join(" ");
    role["permissions"].as_array().unwrap().iter().map(text).collect()
}

#[tokio::test]
async fn revoke_removes_actions_regardless_of_how_they_were_granted() {
    let guarded = AuthCluster::start(1).await;
    let cluster = &guarded.cluster;
    for (role, granted, taken, left, warning) in [
        ("part", &["dev:*:* rw"][..], "dev:*:* w", &["dev:*:* r"][..], ""),
        ("order", &["dev:*:* rw"], "dev:*:* wr", &[], ""),
        ("two", &["dev:*:* r", "dev:*:* w", "prod:*:* r"], "dev:*:* rw", &["prod:*:* r"], ""),
        ("public", &[":*:* r"], "public:*:* r", &[], ""),
        ("twice", &["dev:*:* r", "dev:*:* rw"], "dev:*:* r", &["dev:*:* rw"], "still has"),
    ] {
        let change = async |verb, permission: &str| {
            let (resource, actions) = permission.split_once(' ').unwrap();
            admin_command(cluster, &["role", verb, role, resource, actions]).await
        };
        for permission in granted {
            change("grant", permission).await.expect_success();
        }
        let done = change("revoke", taken).await;
        assert!(done.success && done.stderr.contains(warning), "{role}: {done:?}");
        assert_eq!(done.stderr.is_empty(), warning.is_empty(), "{role}: {done:?}");
        assert_eq!(permissions(cluster, role).await, left);
    }
    // Nacos's route removes only a permission that matches exactly.
    let path = "/nacos/v3/auth/permission?role=developer&resource=dev:*:*&action=w";
    assert_eq!(guarded.request_as("nacos", "DELETE", path).await.0, 200);
    admin_command(cluster, &["role", "revoke", "developer", "dev:*:*", "write"])
        .await
        .expect_failure();
    assert_eq!(permissions(cluster, "developer").await, ["dev:*:* rw"]);

    admin_ok(cluster, &["role", "revoke", "developer", "dev:*:*", "w"]).await;
    let path = config_path("dev", "a");
    guarded.assert_denied("dev", "POST", &format!("{path}&content=y"), FORBIDDEN).await;
    assert_eq!(guarded.request_as("dev", "GET", &path).await, (200, "x".to_owned()));
}

#[tokio::test]
async fn admin_role_gets_no_native_grant_and_a_stored_one_can_be_deleted() {
    let guarded = AuthCluster::start(1).await;
    let grant = ["role", "grant", "ROLE_ADMIN", "dev:*:*", "r"];
    let error = admin_command(&guarded.cluster, &grant).await.expect_failure();
    assert!(error.contains("is reserved"), "{error}");

    let path = "/nacos/v3/auth/permission?role=ROLE_ADMIN&resource=dev:*:*&action=r";
    assert_eq!(guarded.request_as("nacos", "POST", path).await.0, 200);
    let delete =
        async || guarded.request_as("nacos", "DELETE", "/nacos/v3/auth/role?role=ROLE_ADMIN").await;
    assert_eq!(delete().await.0, 200);
    assert!(delete().await.1.contains("not permitted to delete"));
}

#[tokio::test]
async fn likely_typos_in_names_cause_warnings() {
    let guarded = AuthCluster::start(1).await;
    for (line, succeeds, expected_stderr) in [
        ("role bind developer one", true, ""),
        ("role grant other public:*:* r", true, ""),
        ("token add dev --expires 90d", true, ""),
        ("role bind raeder one", true, "role raeder has no permissions"),
        ("role bind role_admin one", true, "role role_admin differs from role ROLE_ADMIN"),
        ("role bind Reader dev", true, "role Reader differs from role reader"),
        ("role grant Anonymous dev:*:* r", true, "role Anonymous differs from role anonymous"),
        ("role grant other Public:*:* r", true, "namespace Public differs from namespace public"),
        ("role grant other dve:*:* r", true, "warning: namespace \"dve\" does not exist"),
        ("role grant other prod:*:* r", true, ""),
        ("role grant other team-*:*:* r", true, ""),
        ("role grant other cluster/backup r", true, ""),
        ("token add dev --role other", true, "user dev does not have role other"),
        ("issuer add a --url ldap --claim groups=ops --role typo", true, "typo has no permissions"),
        (
            "issuer add b --url ldap --claim group=ops --role other",
            false,
            "LDAP claim \"group\"; use",
        ),
    ] {
        let done = admin_command(&guarded.cluster, &line.split(' ').collect::<Vec<_>>()).await;
        assert!(
            done.success == succeeds && done.stderr.contains(expected_stderr),
            "{line}: {done:?}"
        );
        assert_eq!(done.stderr.is_empty(), expected_stderr.is_empty(), "{line}: {done:?}");
    }
}

/// Encodes text as PowerShell does when it writes a file.
fn utf16(text: &str) -> Vec<u8> {
    format!("\u{feff}{text}\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect()
}

#[tokio::test]
async fn secret_files_accept_bom_utf16_and_crlf() {
    let home = tempfile::tempdir().unwrap();
    let saved = |name, bytes: Vec<u8>| {
        std::fs::write(home.path().join(name), bytes).unwrap();
        home.path().join(name).to_str().unwrap().to_owned()
    };
    let options = Options::default()
        .with("--auth", "enforce")
        .with("--first-password-file", saved("password", utf16(PASSWORD)))
        .with("--cluster-secret-file", saved("secret", format!("\u{feff}{SECRET}").into()));
    let cluster = Cluster::start_with(1, &options).await;
    let token = log_in(cluster.client(0), "nacos", PASSWORD).await.expect("the administrator");
    assert!(cluster.nodes()[0].log().contains("cluster_secret_file begins with a byte order mark"));

    let profile = format!("[default]\r\nserver = \"http://{}\"", cluster.client(0).address());
    let (profiles, token) = (saved("profiles.toml", utf16(&profile)), format!("{token}\r"));
    let variables = [("QUORATE_PROFILES", &*profiles), ("QUORATE_TOKEN", &token)];
    assert!(
        quorate_with(&["user", "list"], &variables, "").await.expect_success().contains("nacos")
    );
}
