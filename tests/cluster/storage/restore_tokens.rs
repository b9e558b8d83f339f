//! The expiry of API tokens and overlapping passwords after a restore or a recovery.

use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::Value;

use crate::auth::fixture::{AuthCluster, admin_ok, log_in};
use crate::harness::{Cluster, Options, quorate_with};

const HOUR_SECS: u64 = 3600;

fn now_secs() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs()
}

fn id(token: &str) -> &str {
    token.split('_').nth(1).unwrap()
}

/// Returns four credentials of `dev`. The first two expire in an hour, the third in five hours, and the
/// last never.
async fn create_credentials(cluster: &Cluster) -> [String; 4] {
    let run = async |line: &str| {
        let words: Vec<_> = line.split(' ').collect();
        admin_ok(cluster, &words).await.trim().to_owned()
    };
    [
        run("user password dev --generate").await,
        run("token add dev --expires 1h").await,
        run("token add dev --expires 5h").await,
        run("user password dev --generate --overlap 1h").await,
    ]
}

/// Runs a command that creates the cluster's data directory as if it were `date_secs`, and starts the
/// cluster. Returns the command's output.
async fn create_at(cluster: &mut Cluster, command: &[&str], date_secs: u64) -> String {
    let dir = cluster.nodes()[0].data_dir();
    let args = [command, &["--data-dir", dir.to_str().unwrap()]].concat();
    let date = format!("restore-date={}", date_secs * 1000);
    let env = [("QUORATE_TEST_BOUNDS", date.as_str())];
    let printed = quorate_with(&args, &env, "").await.expect_success();
    cluster.start_all();
    cluster.nodes()[0].wait_ready().await;
    printed
}

/// Asserts that `hours` have been counted against the credentials.
async fn assert_aged(cluster: &Cluster, credentials: &[String; 4], printed: &str, hours: u64) {
    for (at, credential) in credentials.iter().enumerate() {
        let is_expired = at < 2 && hours >= 1;
        let login = log_in(cluster.client(0), "dev", credential).await;
        assert_eq!(login.is_none(), is_expired, "credential {at} after {hours} hours");
        assert_eq!(printed.contains(id(credential)), is_expired, "{printed}");
    }
    let token = admin_ok(cluster, &["token", "get", id(&credentials[2]), "--json"]).await;
    let token: Value = serde_json::from_str(&token).unwrap();
    let expected = now_secs() + (5 - hours) * HOUR_SECS;
    assert!(token["until"].as_u64().unwrap().abs_diff(expected) < 600, "{token}");
}

#[tokio::test]
async fn restore_counts_age_of_backup_against_tokens_unless_clock_is_behind() {
    let original = AuthCluster::start(1).await;
    let credentials = create_credentials(&original.cluster).await;
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("backup");
    let file = file.to_str().unwrap();
    admin_ok(&original.cluster, &["backup", file]).await;
    let options = AuthCluster::options(&home, Options::default());
    for (date_secs, hours) in [(now_secs() + 2 * HOUR_SECS, 2), (now_secs() - 2 * HOUR_SECS, 0)] {
        let mut copy = original.cluster.prepare_second(&options);
        let printed = create_at(&mut copy, &["backup", "restore", file], date_secs).await;
        assert_aged(&copy, &credentials, &printed, hours).await;
    }
}

#[tokio::test]
async fn recovery_counts_outage_against_tokens() {
    let mut auth = AuthCluster::start(1).await;
    let cluster = &mut auth.cluster;
    let credentials = create_credentials(cluster).await;
    cluster.kill_all();
    cluster.client(0).close_idle_connections();
    let printed = create_at(cluster, &["cluster", "recover"], now_secs() + 2 * HOUR_SECS).await;
    assert_aged(cluster, &credentials, &printed, 2).await;
}
