//! An isolated node never moves a listener back, and compares its listeners once it is current.

use std::time::Duration;

use anyhow::Result;
use serde_json::{Value, json};

use super::peer_links::{Cut, PeerLinks, roles};
use crate::harness::{
    Client, Cluster, GrpcClient, Key, ListenEntry, Options, READY_TIMEOUT, wait_until,
    wait_until_eq, within,
};

async fn publish(client: &Client, configs: &[(&str, &str)]) {
    for (name, content) in configs {
        wait_until("an acknowledged write", READY_TIMEOUT, async || {
            client.publish(&Key::new(*name), content).await.is_acknowledged().then_some(())
        })
        .await;
    }
}

fn heal(cluster: &Cluster, links: &PeerLinks) {
    links.set(Cut::default());
    for node in cluster.nodes() {
        node.signal("CONT");
    }
}

/// Isolates a follower, and then updates, creates and rolls back a config on the majority. Returns
/// the follower's index and the listeners of a client that has seen these changes.
async fn diverge(cluster: &Cluster, links: &PeerLinks) -> (usize, Vec<ListenEntry>) {
    let [leader, stale, _] = roles(cluster).await;
    let before = [
        ("updated", "old"),
        ("reverted", "good"),
        ("reverted", "bad"),
        ("empty", "x"),
        ("outdated", "new"),
    ];
    publish(cluster.client(leader), &before).await;
    cluster.wait_converged().await;
    links.set(Cut { to_node: Some(stale), ..Cut::default() });
    let after = [("updated", "new"), ("created", "new"), ("reverted", "good")];
    publish(cluster.client(leader), &[("updated", "intermediate")]).await;
    publish(cluster.client(leader), &after).await;
    // Pausing the peers completes the isolation. Cutting the node's own connections would slow down
    // the proxies of the majority on a busy machine.
    for offset in [1, 2] {
        cluster.nodes()[(stale + offset) % 3].signal("STOP");
    }
    let empty = [ListenEntry::absent(&Key::new("empty"))];
    wait_until_eq(503, async || {
        cluster.client(stale).poll(&empty, READY_TIMEOUT).await.unwrap().status
    })
    .await;
    let held = after.into_iter().chain([("outdated", "old")]);
    (
        stale,
        held.map(|(name, content)| ListenEntry::new(&Key::new(name), content))
            .chain(empty)
            .collect(),
    )
}

#[tokio::test]
#[ignore = "faults: waits for a node to become stale"]
async fn isolated_node_reports_only_empty_md5_to_long_poll() {
    let (cluster, links) = PeerLinks::start(3, &Options::default().stable_leader()).await;
    let (stale, mut entries) = diverge(&cluster, &links).await;
    let changed = async |entries: &[ListenEntry]| {
        wait_until("a change", 2 * READY_TIMEOUT, async || {
            let response =
                cluster.client(stale).poll(entries, Duration::from_secs(30)).await.ok()?;
            (response.status == 200 && !response.body.is_empty())
                .then(|| response.text().to_owned())
        })
        .await
    };
    assert_eq!(changed(&entries).await.trim(), Key::new("empty").change_line().trim());
    entries.pop();
    let (response, ()) = tokio::join!(changed(&entries), async {
        wait_until_eq(1, || cluster.client(stale).held_polls()).await;
        heal(&cluster, &links);
    });
    assert_eq!(response.trim(), Key::new("outdated").change_line().trim());
    entries.pop();
    publish(cluster.client(stale), &[("updated", "old")]).await;
    assert_eq!(changed(&entries).await.trim(), Key::new("updated").change_line().trim());
}

/// Repeats `session` on new connections until it succeeds, because a stale node closes them.
async fn reconnecting<T>(
    cluster: &Cluster,
    node: usize,
    session: impl AsyncFn(GrpcClient) -> Result<T>,
) -> T {
    let attempt =
        async || session(GrpcClient::set_up(cluster.nodes()[node].grpc()).await.ok()?).await.ok();
    let limit = 2 * READY_TIMEOUT;
    within("a complete session", limit, wait_until("a complete session", limit, attempt)).await
}

#[tokio::test]
#[ignore = "faults: waits for a node to become stale"]
async fn isolated_node_reports_only_empty_md5_to_grpc_listener() {
    let (cluster, links) = PeerLinks::start(3, &Options::default().stable_leader()).await;
    let (stale, entries) = diverge(&cluster, &links).await;
    let keys: Vec<_> =
        entries.iter().map(|it| (&it.0, it.1.as_deref().unwrap_or_default())).collect();
    let changed =
        reconnecting(&cluster, stale, async |mut client| client.listen(&keys).await).await;
    assert_eq!(changed, ["empty"]);
    let next_change = async |keys: &[(&Key, &str)]| {
        reconnecting(&cluster, stale, async |mut client| {
            let changed = client.listen(keys).await?;
            heal(&cluster, &links);
            if !changed.is_empty() {
                return Ok(json!(changed));
            }
            Ok(json!([client.next_push("ConfigChangeNotifyRequest").await?.body["dataId"]]))
        })
        .await
    };
    assert_eq!(next_change(&keys[..4]).await, json!(["outdated"]));
    publish(cluster.client(stale), &[("updated", "old")]).await;
    assert_eq!(next_change(&keys[..3]).await, json!(["updated"]));
}

/// Reads a config as the Java SDK does for a listener. Returns the content or the error code.
async fn refresh(client: &mut GrpcClient, name: &str) -> Result<Value> {
    let body = json!({"dataId": name, "group": Key::new(name).group});
    let response = client.request_with("ConfigQueryRequest", &[("notify", "true")], &body).await?;
    anyhow::ensure!(response.error_code() != 301, "the connection is closing");
    // An SDK can take a failure of the normal type for empty content.
    assert_eq!(response.kind == "ErrorResponse", response.error_code() == 500, "{response:?}");
    Ok(response.body[if response.is_success() { "content" } else { "errorCode" }].clone())
}

/// A client that another node has notified moves here before it reads the change.
#[tokio::test]
#[ignore = "faults: waits for a node to become stale"]
async fn isolated_node_refuses_refresh_that_another_node_prompted() {
    let (cluster, links) = PeerLinks::start(3, &Options::default().stable_leader()).await;
    let (stale, entries) = diverge(&cluster, &links).await;
    let keys: Vec<_> =
        entries.iter().map(|it| (&it.0, it.1.as_deref().unwrap_or_default())).collect();
    let results = reconnecting(&cluster, stale, async |mut client| {
        let mut results = json!({});
        results["before listen"] = refresh(&mut client, "updated").await?;
        results["missing"] = refresh(&mut client, "created").await?;
        client.listen(&keys).await?;
        results["after listen"] = refresh(&mut client, "updated").await?;
        results["holds nothing"] = refresh(&mut client, "empty").await?;
        results["plain read"] = client.query(&Key::new("updated")).await?.into();
        Ok(results)
    })
    .await;
    let expected = json!({"before listen": 500, "missing": 500, "after listen": 500,
        "holds nothing": "x", "plain read": "old"});
    assert_eq!(results, expected);

    heal(&cluster, &links);
    wait_until_eq(json!("new"), || {
        reconnecting(&cluster, stale, async |mut client| refresh(&mut client, "updated").await)
    })
    .await;
}

#[tokio::test]
#[ignore = "faults: waits for a node to become stale"]
async fn isolated_node_reports_no_false_deletion_to_fuzzy_watcher() {
    let (cluster, links) = PeerLinks::start(3, &Options::default().stable_leader()).await;
    let (stale, _) = diverge(&cluster, &links).await;
    let watch = json!({"groupKeyPattern": "public>>G>>c*", "watchType": "WATCH",
        "receivedGroupKeys": ["created+G+public", "cut+G+public"]});
    let push = reconnecting(&cluster, stale, async |mut client| {
        anyhow::ensure!(client.request("ConfigFuzzyWatchRequest", &watch).await?.is_success());
        heal(&cluster, &links);
        let push = client.next().await?.filter(|push| push.kind.contains("FuzzyWatch"));
        Ok(push.ok_or_else(|| anyhow::anyhow!("no fuzzy watch push"))?.text)
    })
    .await;
    assert!(push.contains("cut+G") && !push.contains("created+G"), "{push}");
}
