//! Cluster-wide listener queries by key and by address, and publishes that wait for listeners.

use std::time::Duration;

use quorate_core::content::Md5;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::long_poll::NOTIFY_TIMEOUT;
use crate::harness::{
    Client, Cluster, GrpcClient, Key, ListenEntry, Options, READY_TIMEOUT, TestResponse,
    wait_until, wait_until_eq, within,
};

const POLL_TIMEOUT: Duration = Duration::from_secs(30);

fn md5(content: &str) -> String {
    Md5::compute(content.as_bytes()).to_string()
}

fn body(response: &TestResponse) -> Value {
    serde_json::from_str(response.text()).unwrap_or_else(|error| panic!("{error}: {response:?}"))
}

async fn get_json(client: &Client, path: &str) -> Value {
    body(&client.get_path(path).await.expect("an answer"))
}

async fn publish(client: &Client, key: &Key, content: &str, options: &str) -> TestResponse {
    publish_beta("", client, key, content, options).await
}

/// Publishes a beta release for the client addresses `ips`, or a formal version if `ips` is empty.
async fn publish_beta(
    ips: &str,
    client: &Client,
    key: &Key,
    content: &str,
    options: &str,
) -> TestResponse {
    let path = format!(
        "/nacos/v1/cs/configs?dataId={}&group={}&content={content}&{options}",
        key.data_id, key.group
    );
    client.post_with(&path, &[("betaIps", ips)]).await.expect("an answer")
}

/// Returns whether every node reported its listeners. A node that takes more than a second is
/// omitted, and counted in the `Quorate-Nodes-Silent` response header.
fn covers_all_nodes(response: &TestResponse) -> bool {
    response.header("Quorate-Nodes-Silent").is_none()
}

fn listener_counts(response: &TestResponse) -> (u32, u32) {
    assert_eq!((response.status, response.text()), (200, "true"), "{response:?}");
    let number = |name| response.header(name).expect("a header").parse().expect("a number");
    (number("Quorate-Listeners-Reached"), number("Quorate-Listeners"))
}

async fn wait_for_held_polls(client: &Client, polls: usize) {
    wait_until("held polls", NOTIFY_TIMEOUT, async || {
        (client.held_polls().await == polls).then_some(())
    })
    .await;
}

#[tokio::test]
async fn listeners_are_listed_by_key_and_address_on_every_node() {
    let cluster = Cluster::start(3).await;
    let key = Key::new("listened.to");
    cluster.client(0).publish(&key, "now").await.acknowledged();
    cluster.wait_converged().await;
    let mut polls = JoinSet::new();
    polls.spawn(cluster.client(1).poll(&[ListenEntry::new(&key, "now")], POLL_TIMEOUT));
    wait_for_held_polls(cluster.client(1), 1).await;
    let mut grpc = GrpcClient::set_up(cluster.nodes()[2].grpc()).await.unwrap();
    grpc.listen(&[(&key, &md5("now"))]).await.unwrap();

    // A long poll is listed under its source address, and a gRPC client under the address that it
    // reports.
    let (poll, stream) = ("127.0.0.1", "192.0.2.10");
    let client_md5s = json!({ poll: md5("now"), stream: md5("now") });
    let local = [json!({}), json!({ poll: md5("now") }), json!({ stream: md5("now") })];
    let by_key = "dataId=listened.to&group=G&groupName=G";
    for (at, local) in local.iter().enumerate() {
        let client = cluster.client(at);
        let path = format!("/nacos/v1/cs/configs/listener?{by_key}");
        let want = json!({"collectStatus": 200, "lisentersGroupkeyStatus": client_md5s});
        wait_until_eq(want, || get_json(client, &path)).await;
        for path in ["/nacos/v3/admin/cs/config/listener", "/v3/console/cs/config/listener"] {
            let all_nodes_path = format!("{path}?{by_key}");
            let want = json!({"queryType": "config", "listenersStatus": client_md5s});
            wait_until_eq(want, async || get_json(client, &all_nodes_path).await["data"].take())
                .await;
            let found = get_json(client, &format!("{path}?{by_key}&aggregation=false")).await;
            assert_eq!(found["data"]["listenersStatus"], *local, "node {at}");
        }
        let path = "/nacos/v1/cs/listener?ip=127.0.0.1";
        let want = json!({ "listened.to+G": md5("now") });
        wait_until_eq(want, async || {
            get_json(client, path).await["lisentersGroupkeyStatus"].take()
        })
        .await;
        for path in ["/nacos/v3/admin/cs/listener", "/v3/console/cs/config/listener/ip"] {
            let ip_path = format!("{path}?ip=127.0.0.1");
            let all = json!({ "listened.to+G+public": md5("now") });
            let want = json!({"queryType": "ip", "listenersStatus": all});
            wait_until_eq(want.clone(), async || get_json(client, &ip_path).await["data"].take())
                .await;
            for other in ["ip=127.0.0.2", "ip=127.0.0.1&namespaceId=away"] {
                let found = get_json(client, &format!("{path}?{other}")).await;
                assert_eq!(found["data"]["listenersStatus"], json!({}), "{other}");
            }
            let all_nodes_path = format!("{ip_path}&namespaceId=away&all=true");
            wait_until_eq(want, async || get_json(client, &all_nodes_path).await["data"].take())
                .await;
        }
    }
    assert_eq!(
        cluster.client(0).get_path("/nacos/v3/admin/cs/listener").await.unwrap().status,
        400
    );
}

#[tokio::test]
async fn publish_waits_for_listeners_on_all_nodes() {
    let cluster = Cluster::start(3).await;
    let key = Key::new("awaited");
    let without_listeners = publish(cluster.client(0), &key, "one", "wait-for-listeners=all").await;
    assert_eq!(listener_counts(&without_listeners), (0, 0));
    cluster.wait_converged().await;
    // One listener per node: two long polls, and a gRPC client that listens again only later in the
    // test.
    let mut polls = JoinSet::new();
    for at in [0, 1] {
        let (client, key) = (cluster.client(at).clone(), key.clone());
        polls.spawn(async move {
            let response =
                client.poll(&[ListenEntry::new(&key, "one")], POLL_TIMEOUT).await.unwrap();
            assert_eq!(response.text(), key.change_line());
            client.poll(&[ListenEntry::new(&key, "two")], POLL_TIMEOUT).await.unwrap()
        });
        wait_for_held_polls(cluster.client(at), 1).await;
    }
    let mut grpc = GrpcClient::set_up(cluster.nodes()[2].grpc()).await.unwrap();
    grpc.listen(&[(&key, &md5("one"))]).await.unwrap();
    // Publishing the same content again counts the same listeners.
    let publish_at = async |at: usize, options: &str| {
        wait_until("a response that covers all nodes", 3 * READY_TIMEOUT, async || {
            for at in [0, 1] {
                wait_for_held_polls(cluster.client(at), 1).await;
            }
            let response = publish(cluster.client(at), &key, "two", options).await;
            covers_all_nodes(&response).then(|| listener_counts(&response))
        })
        .await
    };
    let options = "wait-for-listeners=60%25&wait-timeout-ms=20000";
    assert_eq!(publish_at(0, options).await, (2, 3));
    let options = "wait-for-listeners=all&wait-timeout-ms=2000";
    assert_eq!(publish_at(1, options).await, (2, 3));
    within("a push", NOTIFY_TIMEOUT, grpc.next_push("ConfigChangeNotifyRequest")).await.unwrap();
    grpc.listen(&[(&key, &md5("two"))]).await.unwrap();
    let options = "wait-for-listeners=all&wait-timeout-ms=20000";
    assert_eq!(publish_at(2, options).await, (3, 3));
    polls.abort_all();
    for at in [0, 1] {
        wait_for_held_polls(cluster.client(at), 0).await;
    }

    // A publish that waits for listeners counts one as reached once it has read the config, even
    // before it polls again.
    let response = async |number: usize| {
        let alone = Key::new(format!("read-{number}"));
        let reader = cluster.client(1);
        let reads = async {
            reader.poll(&[ListenEntry::absent(&alone)], POLL_TIMEOUT).await.unwrap();
            assert_eq!(reader.read(&alone).await.as_deref(), Some("1"));
        };
        let response = async {
            wait_for_held_polls(reader, 1).await;
            publish(cluster.client(0), &alone, "1", options).await
        };
        tokio::join!(response, reads).0
    };
    let mut numbers = 0..;
    let response = wait_until("a response that covers all nodes", 3 * READY_TIMEOUT, || {
        let response = response(numbers.next().unwrap());
        async { Some(response.await).filter(covers_all_nodes) }
    });
    assert_eq!(listener_counts(&response.await), (1, 1));

    // A batch of several keys, with one client that listens to both.
    let other = Key::new("awaited-too");
    let mut before = [md5("two"), String::new()];
    let created = loop {
        grpc.listen(&[(&key, &before[0]), (&other, &before[1])]).await.unwrap();
        let content = format!("not {}", before[0]);
        let part = |key: &Key| json!({"publish": {"group": "G", "dataId": key.data_id, "content": content}});
        let changes = json!({"changes": [part(&key), part(&other)], "waitForListeners": "50%",
            "waitTimeoutMs": 20_000});
        let client = cluster.client(1).clone();
        let created = async {
            client.post_json("/quorate/v1/changes", &changes.to_string()).await.expect("an answer")
        };
        let listens_again = async {
            // An earlier notification may arrive first.
            while grpc.query(&key).await.unwrap().as_ref() != Some(&content) {
                within("a push", NOTIFY_TIMEOUT, grpc.next_push("ConfigChangeNotifyRequest"))
                    .await
                    .unwrap();
            }
            grpc.listen(&[(&key, &md5(&content))]).await.unwrap();
        };
        let (created, ()) = tokio::join!(created, listens_again);
        let created = body(&created);
        if created["listeners"]["silentNodes"].is_null() {
            break created;
        }
        before = [md5(&content), md5(&content)];
    };
    assert_eq!(
        (&created["changes"], &created["listeners"]["total"]),
        (&json!(2), &json!(2)),
        "{created}"
    );
    assert_ne!(created["listeners"]["reached"], json!(0), "{created}");
}

/// A publish that waits for listeners must not count one that has not read the new content. This
/// includes listeners on a node that has not applied the write yet, and listeners with a pending
/// notification.
#[tokio::test]
async fn listener_is_not_reached_before_it_reads() {
    let cluster = Cluster::start(3).await;
    let key = Key::new("unheard");
    cluster.client(0).publish(&key, "0").await.acknowledged();
    let mut listeners = Vec::new();
    for node in cluster.nodes() {
        listeners.push(GrpcClient::set_up(node.grpc()).await.unwrap());
    }
    for number in 1..30 {
        cluster.wait_converged().await;
        for listener in &mut listeners {
            listener.listen(&[(&key, &md5(&(number - 1).to_string()))]).await.unwrap();
        }
        let options = "wait-for-listeners=all&wait-timeout-ms=50";
        let response =
            publish(cluster.client(number % 3), &key, &number.to_string(), options).await;
        // A node that takes more than a second to report its listener is missing from the total,
        // and is counted in this response header instead.
        let silent = response.header("Quorate-Nodes-Silent").map_or(0, |it| it.parse().unwrap());
        let (reached_count, total) = listener_counts(&response);
        assert_eq!((reached_count, total + silent), (0, 3), "{number}");
    }
}

#[tokio::test]
async fn dry_run_reports_affected_listeners_without_writing() {
    let cluster = Cluster::start_with(3, &Options::default().stable_leader()).await;
    // Wait for the entries that a new cluster writes on its own.
    cluster.wait_for_feature_level().await;
    let key = Key::new("foretold");
    let revision = cluster.client(0).publish(&key, "one").await.acknowledged();
    cluster.wait_converged().await;
    let mut polls = JoinSet::new();
    polls.spawn(cluster.client(1).poll(&[ListenEntry::new(&key, "one")], POLL_TIMEOUT));
    wait_for_held_polls(cluster.client(1), 1).await;
    // This client's MD5 is reported as stale, so it will read the current content. Publishing "two"
    // is therefore a change for it too.
    let mut ahead = GrpcClient::set_up(cluster.nodes()[2].grpc()).await.unwrap();
    ahead.listen(&[(&key, &md5("two"))]).await.unwrap();
    let want = json!({"dryRun": true, "outcome": "update", "reason": null, "md5": md5("two"),
        "currentMd5": md5("one"),
        "listeners": {"total": 2, "told": 2, "addresses": {"127.0.0.1": 1, "192.0.2.10": 1}}});
    let client = cluster.client(0);
    wait_until_eq((want, revision), async || {
        let dry_run = publish(client, &key, "two", "dry-run=true").await;
        (body(&dry_run), dry_run.revision())
    })
    .await;
    // Publishing unchanged content notifies no listener, not even one with a different MD5.
    let again = body(&publish(client, &key, "one", "dry-run=true").await);
    let got = (&again["outcome"], &again["listeners"]["addresses"]);
    assert_eq!(got, (&json!("unchanged"), &json!({})));
    ahead.listen(&[(&key, &md5("one"))]).await.unwrap();
    for (ips, options, content, outcome, notified) in [
        ("", "tag=v1&", "three", "create", json!({})),
        ("", "", "three", "update", json!({"127.0.0.1": 1, "192.0.2.10": 1})),
        ("127.0.0.1", "", "three", "create", json!({"127.0.0.1": 1})),
        ("10.0.0.9", "", "three", "create", json!({})),
    ] {
        let options = format!("{options}dry-run=true");
        let sum = notified.as_object().unwrap().len();
        wait_until_eq([json!(outcome), notified, json!(sum), json!(2)], async || {
            let mut dry_run = body(&publish_beta(ips, client, &key, content, &options).await);
            let outcome = dry_run["outcome"].take();
            let got = &mut dry_run["listeners"];
            [outcome, got["addresses"].take(), got["told"].take(), got["total"].take()]
        })
        .await;
    }
    let absent = body(&publish(client, &Key::new("new"), "x", "dry-run=true").await);
    assert_eq!((&absent["outcome"], &absent["currentMd5"]), (&json!("create"), &Value::Null));
    assert_eq!(client.read(&key).await.as_deref(), Some("one"));
    assert_eq!(client.state().await.unwrap().revision, revision);

    // A client that a gray release no longer targets is notified to read again.
    let revision = publish_beta("127.0.0.1", client, &key, "beta", "").await.revision();
    polls.join_next().await.expect("a poll").expect("no panic").expect("an answer");
    cluster.wait_converged().await;
    polls.spawn(cluster.client(1).poll(&[ListenEntry::new(&key, "beta")], POLL_TIMEOUT));
    wait_for_held_polls(cluster.client(1), 1).await;
    wait_until_eq([json!("update"), json!({"127.0.0.1": 1})], async || {
        let mut moved = body(&publish_beta("10.0.0.9", client, &key, "beta", "dry-run=true").await);
        [moved["outcome"].take(), moved["listeners"]["addresses"].take()]
    })
    .await;
    assert_eq!(client.state().await.unwrap().revision, revision);
}
