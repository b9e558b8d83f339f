//! Credentials expire by the cluster's time, whatever one node's clock shows, and stay expired.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, UNIX_EPOCH};

use super::console_session::Tab;
use super::fixture::{AuthCluster, PASSWORD, admin_ok, config_path, log_in};
use super::oidc_tokens::{MockIssuer, Signer, with_claim};
use crate::events::webhooks::is_signed_with;
use crate::harness::{
    Client, Cluster, Options, READY_TIMEOUT, RaftState, Role, WebhookReceiver, quorate, wait_until,
    wait_until_eq,
};

const HOUR: i64 = 3600;
/// C source of a shim that adds seconds to the wall clock: the target of the link `CLOCK_OFFSET`.
const SHIM: &str = r#"
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
int clock_gettime(clockid_t clock, struct timespec *time) {
  char text[16] = {0};
  int result = syscall(SYS_clock_gettime, clock, time);
  if (clock == CLOCK_REALTIME && readlink(getenv("CLOCK_OFFSET"), text, 15) > 0)
    time->tv_sec += atoi(text);
  return result;
}
"#;

/// Starts a cluster with the shim. Also returns the directory for [`set_clock`].
pub(crate) async fn with_shim(count: usize) -> (AuthCluster, PathBuf) {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().to_owned();
    fs::write(dir.join("shim.c"), SHIM).unwrap();
    let mut cc = Command::new("cc");
    cc.args(["-shared", "-fPIC", "-o", "shim.so", "shim.c"]).current_dir(&dir);
    assert!(cc.status().expect("a C compiler").success(), "{cc:?}");
    let options = AuthCluster::options(&home, options());
    let mut cluster = Cluster::prepare(count, &options).await;
    for node in 0..count {
        let preload = format!("LD_PRELOAD={}/shim.so", dir.display());
        let offset = format!("CLOCK_OFFSET={}/{node}", dir.display());
        cluster.node(node).set_wrapper(vec!["env".to_owned(), preload, offset]);
    }
    cluster.start_all();
    cluster.wait_ready().await;
    (AuthCluster::from_cluster(cluster, home).await, dir)
}

fn options() -> Options {
    Options::default().stable_leader().long_write_deadline()
}

pub(crate) async fn leader(auth: &AuthCluster) -> usize {
    wait_until("a leader", READY_TIMEOUT, async || {
        for (node, client) in auth.cluster.clients().iter().enumerate() {
            let path = format!(
                "/nacos/v1/ns/raft/state?accessToken={}",
                log_in(client, "nacos", PASSWORD).await?
            );
            let state: RaftState =
                serde_json::from_str(client.get_path(&path).await.ok()?.text()).ok()?;
            if state.role == Role::Leader {
                return Some(node);
            }
        }
        None
    })
    .await
}

pub(crate) fn set_clock(dir: &Path, node: usize, offset: i64) {
    std::os::unix::fs::symlink(offset.to_string(), dir.join("next")).unwrap();
    fs::rename(dir.join("next"), dir.join(node.to_string())).unwrap();
}

enum Credential {
    Token(String),
    /// The replaced password of the user `one`.
    OldPassword,
    Session(Tab),
}

impl Credential {
    async fn status(&self, client: &Client) -> u16 {
        let query = match self {
            Self::Token(token) => format!("accessToken={}", token.trim()),
            Self::OldPassword => format!("username=one&password={PASSWORD}"),
            Self::Session(tab) => return tab.status(client).await,
        };
        client.get_path(&format!("/quorate/v1/me?{query}")).await.unwrap().status
    }
}

async fn assert_status(auth: &AuthCluster, credentials: &[Credential], expected: u16) {
    for (node, client) in auth.cluster.clients().iter().enumerate() {
        for (index, it) in credentials.iter().enumerate() {
            assert_eq!(it.status(client).await, expected, "credential {index} on node {node}");
        }
    }
}

async fn logins(client: &Client) -> [Credential; 2] {
    let token = log_in(client, "dev", PASSWORD).await.unwrap();
    [Credential::Token(token), Credential::Session(Tab::log_in(client, "dev").await)]
}

/// Returns an API token and a replaced password, which both expire after `ttl`.
async fn stored_credentials(auth: &AuthCluster, ttl: &str) -> [Credential; 2] {
    admin_ok(&auth.cluster, &["user", "password", "one", "--generate", "--overlap", ttl]).await;
    let token = admin_ok(&auth.cluster, &["token", "add", "dev", "--expires", ttl]).await;
    auth.wait_applied().await;
    [Credential::Token(token), Credential::OldPassword]
}

/// Returns an OIDC token whose `claim` is this many seconds from now.
fn oidc_token(issuer: &MockIssuer, signer: &Signer, claim: &str, seconds: i64) -> Credential {
    let time = UNIX_EPOCH.elapsed().unwrap().as_secs().saturating_add_signed(seconds);
    Credential::Token(signer.sign(&with_claim(&issuer.claims(), claim, time)))
}

#[tokio::test]
#[ignore = "faults: injects wrong clocks"]
async fn credentials_ignore_wrong_date_of_leader_or_follower() {
    let ((auth, dir), signer) = (with_shim(3).await, Signer::ec("k"));
    let issuer = MockIssuer::start(None, &[&signer]).await;
    issuer.add_to(&auth).await;
    let mut valid = Vec::from(stored_credentials(&auth, "1h").await);
    let (leader, secret) = (leader(&auth).await, dir.join("secret"));
    for (node, hours) in [(leader, 8), (leader, -8), ((leader + 1) % 3, 8), ((leader + 1) % 3, -8)]
    {
        let client = auth.cluster.client(node);
        let logged = async |text| auth.cluster.nodes()[node].log().matches(text).count();
        let before = logged("clock skew:").await;
        set_clock(&dir, node, hours * HOUR);
        wait_until_eq(before + 1, || logged("clock skew:")).await;
        valid.extend(logins(client).await);
        valid.push(oidc_token(&issuer, &signer, "exp", HOUR));
        assert_status(&auth, &valid, 200).await;
        let invalid = [("exp", -HOUR), ("nbf", HOUR)];
        let invalid = invalid.map(|(claim, seconds)| oidc_token(&issuer, &signer, claim, seconds));
        assert_status(&auth, &invalid, 403).await;
        let (server, secret) = (format!("http://{}", client.address()), secret.to_str().unwrap());
        let signed = ["cluster", "status", "--server", &server, "--cluster-secret-file", secret];
        quorate(&signed).await.expect_success();
        set_clock(&dir, node, 0);
        wait_until_eq(before + 1, || logged("clock skew resolved")).await;
    }
}

#[tokio::test]
#[ignore = "faults: injects wrong clocks"]
async fn date_jump_of_whole_cluster_ends_logins_but_not_api_tokens() {
    let (auth, dir) = with_shim(1).await;
    let mut all = Vec::from(stored_credentials(&auth, "1h").await);
    all.extend(logins(auth.cluster.client(0)).await);
    assert_status(&auth, &all, 200).await;
    set_clock(&dir, 0, 8 * HOUR);
    assert_status(&auth, &all[1..], 403).await;
    assert_status(&auth, &all[..1], 200).await;
}

#[tokio::test]
#[ignore = "faults: injects wrong clocks"]
async fn previous_signing_key_is_rejected_after_two_token_lifetimes() {
    let (mut auth, dir) = with_shim(1).await;
    // This token lasts for the default 5 hours, so only the end of its key can invalidate it.
    let old = [Credential::Token(auth.token("dev").to_owned())];
    auth.cluster.node(0).stop().await;
    auth.cluster.node(0).set_flag("--token-ttl", "1h");
    auth.cluster.node(0).start();
    auth.cluster.wait_ready().await;
    admin_ok(&auth.cluster, &["auth", "rotate-keys"]).await;
    set_clock(&dir, 0, 3 * HOUR / 2);
    assert_status(&auth, &old, 200).await;
    set_clock(&dir, 0, 5 * HOUR / 2);
    assert_status(&auth, &old, 403).await;
    assert_status(&auth, &logins(auth.cluster.client(0)).await, 200).await;
}

#[tokio::test]
#[ignore = "faults: injects wrong clocks"]
async fn previous_webhook_secret_is_unused_after_24_hours() {
    let (auth, dir) = with_shim(1).await;
    let receiver = WebhookReceiver::start().await;
    let printed_secret = async |args: &[&str]| {
        let output = admin_ok(&auth.cluster, args).await;
        output.split_whitespace().last().unwrap().to_owned()
    };
    let old = printed_secret(&["webhook", "create", "hook", "--url", &receiver.url()]).await;
    let new = printed_secret(&["webhook", "rotate", "hook"]).await;
    for (hours, is_old_used) in [(23, true), (25, false)] {
        set_clock(&dir, 0, hours * HOUR);
        admin_ok(&auth.cluster, &["webhook", "test", "hook"]).await;
        let request = receiver.requests().pop().unwrap();
        assert!(is_signed_with(&request, &new), "after {hours} hours");
        assert_eq!(is_signed_with(&request, &old), is_old_used, "after {hours} hours");
    }
}

async fn assert_stay_expired(auth: &mut AuthCluster, credentials: &[Credential], ttl: Duration) {
    for client in auth.cluster.clients() {
        for it in credentials {
            let expired = async || (it.status(&client).await == 403).then_some(());
            wait_until("the expiry", ttl + READY_TIMEOUT, expired).await;
        }
    }
    let leader = leader(auth).await;
    auth.cluster.node(leader).kill();
    auth.cluster.node(leader).start();
    auth.cluster.wait_ready().await;
    assert_status(auth, credentials, 403).await;
    // The first write after the restart sets the time of all nodes, and clears their caches.
    let fresh = admin_ok(&auth.cluster, &["token", "add", "dev"]).await;
    let fresh = Credential::Token(fresh);
    for client in auth.cluster.clients() {
        wait_until_eq(200, || fresh.status(&client)).await;
    }
    assert_status(auth, credentials, 403).await;
}

#[tokio::test]
#[ignore = "faults: waits for tokens to expire"]
async fn tokens_stay_expired_when_leader_of_idle_cluster_restarts() {
    let (mut auth, signer) = (AuthCluster::start_with(3, options()).await, Signer::ec("k"));
    let issuer = MockIssuer::start(None, &[&signer]).await;
    issuer.add_to(&auth).await;
    let mut all = Vec::from(stored_credentials(&auth, "10s").await);
    all.push(oidc_token(&issuer, &signer, "exp", 10));
    assert_stay_expired(&mut auth, &all, Duration::from_secs(10)).await;
}

#[tokio::test]
#[ignore = "long-faults: waits for the shortest token_ttl"]
async fn logins_stay_expired_when_leader_of_idle_cluster_restarts() {
    let mut auth = AuthCluster::start_with(3, options().with("--token-ttl", "60s")).await;
    auth.wait_applied().await;
    let logins = logins(auth.cluster.client(0)).await;
    assert_status(&auth, &logins, 200).await;
    assert_stay_expired(&mut auth, &logins, Duration::from_mins(1)).await;
}

#[tokio::test]
#[ignore = "faults: waits for tokens to expire"]
async fn api_token_stays_expired_when_node_restarts_without_peers() {
    let mut auth = AuthCluster::start_with(1, options()).await;
    let token = admin_ok(&auth.cluster, &["token", "add", "dev", "--expires", "10s"]).await;
    let (token, client) = (Credential::Token(token), auth.cluster.client(0).clone());
    let revision = async || {
        let headers = [("accessToken", auth.token("dev"))];
        client.get_with(&config_path("dev", "a"), &headers).await.unwrap().revision()
    };
    let created = revision().await;
    wait_until_eq(403, || token.status(&client)).await;
    wait_until_eq(true, async || revision().await > created).await;
    auth.cluster.node(0).kill();
    auth.cluster.start_all();
    auth.cluster.wait_ready().await;
    assert_status(&auth, &[token], 403).await;
}
