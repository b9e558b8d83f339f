//! A follower that has not yet applied a policy change decides each write by the current policy.

use std::net::SocketAddr;

use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::caller::{Caller, GROUP, assert_error, ok};
use super::dubbo::{EXEMPTING, MAPPING, write};
use crate::harness::{Cluster, Options, READY_TIMEOUT, TestResponse, wait_until};

/// Starts a proxy for the connections to a node's peer port. It delays the data for the node while
/// `is_open` is false. The node's own connections to its peers are not affected.
async fn start_valve(
    node: SocketAddr,
    is_open: watch::Receiver<bool>,
    tasks: &mut JoinSet<()>,
) -> SocketAddr {
    let listener = TcpListener::bind((node.ip(), 0)).await.unwrap();
    let address = listener.local_addr().unwrap();
    tasks.spawn(async move {
        let mut connections = JoinSet::new();
        while let Ok((peer, _)) = listener.accept().await {
            connections.spawn(relay(peer, node, is_open.clone()));
        }
    });
    address
}

async fn relay(
    mut peer: TcpStream,
    node: SocketAddr,
    mut is_open: watch::Receiver<bool>,
) -> anyhow::Result<()> {
    let mut node = TcpStream::connect(node).await?;
    let ((mut from_peer, mut to_peer), (mut from_node, mut to_node)) = (peer.split(), node.split());
    let inbound = async {
        let mut buffer = vec![0; 16 * 1024];
        loop {
            let length = from_peer.read(&mut buffer).await?;
            if length == 0 {
                return Ok(());
            }
            drop(is_open.wait_for(|is_open| *is_open).await?);
            to_node.write_all(&buffer[..length]).await?;
        }
    };
    tokio::select! {
        result = inbound => result,
        result = tokio::io::copy(&mut from_node, &mut to_peer) => Ok(result.map(drop)?),
    }
}

/// A leader, and a follower whose replication can be held back.
struct Lagging {
    leader: Caller,
    follower: Caller,
    is_open: watch::Sender<bool>,
}

impl Lagging {
    /// Publishes a policy that the follower does not receive, and then a config through the
    /// follower. Replication resumes once the leader has applied the follower's first attempt.
    async fn publish_behind(&self, policy: &str, content: &str) -> TestResponse {
        let path = self.follower.config_path("QUORATE", "policy.json");
        self.follower.read("QUORATE", "policy.json").await;
        self.is_open.send_replace(false);
        let changes = self.leader.changes("QUORATE", "policy.json", policy);
        let request = json!({"changes": changes, "emergency": "test"});
        let revision = self.leader.post("changes", &request).await.revision();
        assert_ne!(self.follower.get(&path).await.content(), Some(policy));
        let publish = format!("{}&content={content}", self.follower.config_path(GROUP, "app"));
        let resume = async {
            wait_until("the follower's proposal", READY_TIMEOUT, async || {
                (self.leader.get(&path).await.revision() > revision).then_some(())
            })
            .await;
            self.is_open.send_replace(true);
        };
        tokio::join!(self.follower.send("POST", &publish, &Value::Null), resume).0
    }

    /// Like [`Self::publish_behind`], for two versions of a mapping that a policy exempts.
    async fn map_behind(&self, unseen: &str, content: &str) -> TestResponse {
        let path = self.leader.config_path("mapping", "com.acme.Orders");
        self.follower.read("mapping", "com.acme.Orders").await;
        self.is_open.send_replace(false);
        let revision = write(&self.leader, MAPPING, unseen).await.revision();
        let resume = async {
            wait_until("the follower's proposal", READY_TIMEOUT, async || {
                (self.leader.get(&path).await.revision() > revision).then_some(())
            })
            .await;
            self.is_open.send_replace(true);
        };
        tokio::join!(write(&self.follower, MAPPING, content), resume).0
    }
}

#[tokio::test]
async fn lagging_follower_applies_current_policy() {
    let options = Options::default().stable_leader().long_write_deadline();
    let mut cluster = Cluster::prepare(3, &options).await;
    let (mut tasks, mut valves, mut peers) = (JoinSet::new(), Vec::new(), Vec::new());
    for node in cluster.nodes() {
        let (valve, is_open) = watch::channel(true);
        peers.push(start_valve(node.peer_address(), is_open, &mut tasks).await.to_string());
        valves.push(valve);
    }
    for (at, own) in peers.iter().enumerate() {
        cluster.node(at).set_flag("--peers", &peers.join(","));
        cluster.node(at).set_flag("--advertise", own);
    }
    cluster.start_all();
    cluster.wait_ready().await;
    cluster.wait_for_feature_level().await;
    let leader = wait_until("a leader", READY_TIMEOUT, async || {
        let leader = cluster.client(0).state().await.ok()?.leader?;
        peers.iter().position(|peer| *peer == leader)
    })
    .await;
    let follower = (leader + 1) % 3;
    let lagging = Lagging {
        leader: Caller::new(cluster.client(leader), "public"),
        follower: Caller::new(cluster.client(follower), "public"),
        is_open: valves.swap_remove(follower),
    };
    let (leader, follower) = (&lagging.leader, &lagging.follower);
    let (protecting, exempting) = (r#"{"rules": [{"approvals": 1}]}"#, r#"{"rules": [{}]}"#);
    let delete_policy = async || {
        let remove = json!({"remove": {"group": "QUORATE", "dataId": "policy.json"}});
        ok(&leader.post("changes", &json!({"changes": [remove], "emergency": "test"})).await);
    };

    // The follower knows of no policy, so it proposes a plain publish.
    let blocked = lagging.publish_behind(protecting, "one").await;
    assert_error(&blocked, 409, "approval_required", "need 1 approval");
    assert_eq!(leader.read(GROUP, "app").await, None);
    delete_policy().await;
    assert_eq!(lagging.publish_behind(exempting, "two").await.text(), "true");

    // The follower knows an older policy, so it proposes a transaction that expects it.
    let blocked = lagging.publish_behind(protecting, "three").await;
    assert_error(&blocked, 409, "approval_required", "need 1 approval");
    assert_eq!(leader.read(GROUP, "app").await.as_deref(), Some("two"));

    // The follower's older policy blocks the write, but the current state does not.
    lagging.is_open.send_replace(false);
    delete_policy().await;
    let resume = async {
        // These reads give the publish time to reach the follower while it is still behind.
        for _ in 0..20 {
            let policy = follower.get(&follower.config_path("QUORATE", "policy.json")).await;
            assert_eq!(policy.content(), Some(protecting));
        }
        lagging.is_open.send_replace(true);
    };
    ok(&tokio::join!(follower.publish("app", "four"), resume).0);

    // The follower exempts the write for an older version of the mapping, or for none.
    ok(&leader.publish_policy(EXEMPTING).await);
    for (unseen, content) in [("a", "b"), ("a,b", "a,c")] {
        let blocked = lagging.map_behind(unseen, content).await;
        assert_error(&blocked, 409, "approval_required", "need 1 approval");
        assert_eq!(leader.read("mapping", "com.acme.Orders").await.as_deref(), Some(unseen));
    }
    ok(&lagging.map_behind("a,b,c", "a,b,c,d").await);
    cluster.wait_converged().await;
}
