//! Upgrades all nodes from the last release, rolls all of them back, and upgrades them again.

use serde_json::Value;

use super::upgrade::{feature_level, old_binary, write_all_kinds};
use crate::auth::fixture::{
    AuthCluster, FORBIDDEN, PASSWORD, UNAUTHENTICATED, admin_ok, config_path, log_in,
};
use crate::harness::{
    Cluster, Options, QUORATE, READY_TIMEOUT, Writers, cluster_command, quorate, wait_until,
};

/// Starts three nodes of the last release. They hold the feature level, as a rollback requires.
async fn start_old(options: Options) -> Cluster {
    let mut cluster = Cluster::prepare(3, &options.switch("--hold-feature-level")).await;
    (0..3).for_each(|at| cluster.node(at).set_binary(&old_binary()));
    cluster.start_all();
    cluster.wait_ready().await;
    cluster
}

/// Restarts a node with another binary. Node 1 is killed, so that each release also recovers from a
/// crash of the other.
async fn replace_binary(cluster: &mut Cluster, at: usize, binary: &str) {
    if at == 1 {
        cluster.node(at).kill();
    } else {
        cluster.node(at).stop().await;
    }
    cluster.node(at).set_binary(binary);
    cluster.node(at).start();
    cluster.wait_ready().await;
}

#[tokio::test]
#[ignore = "upgrade: needs the last release's binary"]
async fn cluster_without_access_control_loses_nothing() {
    let mut cluster = start_old(Options::small_log().long_write_deadline()).await;
    let old_level = wait_until("the first feature level", READY_TIMEOUT, async || {
        Some(feature_level(&cluster, 0).await).filter(|level| *level > 1)
    })
    .await;
    let writers = Writers::start(&cluster.clients(), 2);
    for binary in [QUORATE, &old_binary(), QUORATE] {
        for at in 0..3 {
            replace_binary(&mut cluster, at, binary).await;
            writers.progress(100, READY_TIMEOUT).await;
        }
        write_all_kinds(&cluster).await;
        cluster_command(cluster.client(0), &["snapshot"]).await.expect_success();
        cluster_command(cluster.client(0), &["check"]).await.expect_success();
        assert_eq!(feature_level(&cluster, 0).await, old_level);
    }
    cluster_command(cluster.client(0), &["finish-upgrade"]).await.expect_success();
    cluster.wait_for_feature_level().await;
    let history = writers.stop().await;
    cluster.wait_converged().await;
    for client in cluster.clients() {
        history.check(&client).await;
    }
}

#[tokio::test]
#[ignore = "upgrade: needs the last release's binary"]
async fn authenticated_cluster_loses_nothing() {
    upgrade_and_roll_back(Options::small_log()).await;
}

#[tokio::test]
#[ignore = "upgrade: needs the last release's binary"]
async fn encrypted_cluster_loses_nothing() {
    let home = tempfile::tempdir().unwrap();
    let keys = home.path().join("keys");
    let keys = keys.to_str().unwrap();
    quorate(&["encryption", "keygen", "k1", "--out", keys]).await.expect_success();
    let auth =
        upgrade_and_roll_back(Options::small_log().with("--encryption-key-file", keys)).await;
    assert_eq!(auth.cluster.client(0).metric("quorate_encryption_enabled").await.unwrap(), 1.0);
}

async fn upgrade_and_roll_back(options: Options) -> AuthCluster {
    let home = tempfile::tempdir().unwrap();
    let password = home.path().join("password");
    let cluster = start_old(AuthCluster::options(&home, options.long_write_deadline())).await;
    let mut auth = AuthCluster::from_cluster_with_cli(cluster, home).await;
    // The background writers do not log in.
    admin_ok(&auth.cluster, &["role", "grant", "anonymous", "public:*:*", "rw"]).await;
    auth.wait_applied().await;
    let writers = Writers::start(&auth.cluster.clients(), 2);
    for (stage, binary) in [QUORATE, &old_binary(), QUORATE].into_iter().enumerate() {
        for at in 0..3 {
            replace_binary(&mut auth.cluster, at, binary).await;
            writers.progress(100, READY_TIMEOUT).await;
        }
        let (user, password) = (format!("user-{stage}"), password.to_str().unwrap());
        admin_ok(&auth.cluster, &["user", "add", &user, "--password-file", password]).await;
        for number in 0..CONFIGS_PER_STAGE {
            let (path, content) = config(stage, number);
            let publish = format!("{path}&content={content}");
            assert_eq!(auth.request_as("dev", "POST", &publish).await.1, "true");
        }
        admin_ok(&auth.cluster, &["cluster", "snapshot"]).await;
        auth.wait_applied().await;
        admin_ok(&auth.cluster, &["cluster", "check"]).await;
        for earlier in 0..=stage {
            assert_stage_data(&auth, earlier).await;
        }
        // Each release opens the on-disk store of the other.
        for node in auth.cluster.nodes() {
            assert!(!node.data_dir().join("sled/store.bad.1").exists(), "{}", node.log());
            assert!(!node.log().contains("rebuilding the on-disk store"), "{}", node.log());
        }
    }
    let history = writers.stop().await;
    auth.wait_applied().await;
    for client in auth.cluster.clients() {
        history.check(&client).await;
    }
    auth
}

/// The configs of one stage fill more than one log segment.
const CONFIGS_PER_STAGE: usize = 40;

/// Returns the path and the content of a config.
fn config(stage: usize, number: usize) -> (String, String) {
    let name = format!("stage-{stage}-{number:02}");
    (config_path("dev", &name), name.repeat(900))
}

/// Asserts that every node has a stage's user, configs and history, and accepts the first token.
async fn assert_stage_data(auth: &AuthCluster, stage: usize) {
    let token = [("accessToken", auth.token("dev"))];
    for client in auth.cluster.clients() {
        assert!(log_in(&client, &format!("user-{stage}"), PASSWORD).await.is_some());
        for number in 0..CONFIGS_PER_STAGE {
            let (path, content) = config(stage, number);
            assert_eq!(client.get_with(&path, &token).await.unwrap().text(), content, "{path}");
            let path = path.replace("configs?", "history?search=accurate&");
            let page = client.get_with(&path, &token).await.unwrap();
            let page: Value = serde_json::from_slice(&page.body).unwrap();
            assert_eq!(page["totalCount"], 1, "{path}: {page}");
        }
    }
    let (path, _) = config(stage, 0);
    auth.assert_denied("", "GET", &path, UNAUTHENTICATED).await;
    auth.assert_denied("one", "GET", &path, FORBIDDEN).await;
}
