//! The status, the replication lag, the traffic series, and reads without a quorum.

use serde_json::{Value, json};

use super::column;
use crate::auth::fixture::{AuthCluster, FORBIDDEN};
use crate::harness::{READY_TIMEOUT, wait_until};

async fn status_with(auth_cluster: &AuthCluster, at: usize, reachable: u64) -> Value {
    wait_until("the number of reachable voters", READY_TIMEOUT, async || {
        let status = auth_cluster.get_json("nacos", at, "status").await;
        (status["reachableVoters"] == reachable).then_some(status)
    })
    .await
}

#[tokio::test]
async fn status_and_local_reads_work_without_quorum() {
    let mut auth_cluster = AuthCluster::start(3).await;
    auth_cluster.catch_up().await;
    let mut followers = Vec::new();
    for at in 0..3 {
        if auth_cluster.get_json("nacos", at, "cluster").await["role"] != "LEADER" {
            followers.push(at);
        }
    }
    let (survivor, other) = (followers[0], followers[1]);
    let leader = (0..3).find(|at| ![survivor, other].contains(at)).unwrap();
    let address = |at| auth_cluster.cluster.client(at).address().to_string();
    let (leader_address, other_address) = (address(leader), address(other));
    assert_eq!(
        status_with(&auth_cluster, survivor, 3).await,
        json!({"voters": 3, "reachableVoters": 3, "hasQuorum": true, "hasLeader": true,
            "faultTolerance": 1, "isStale": false, "alarms": []})
    );
    let lags = async |auth_cluster: &AuthCluster| {
        let report = auth_cluster.get_json("nacos", survivor, "cluster/replication").await;
        let mut lags: Vec<_> =
            report["nodes"].as_array().unwrap().iter().map(|it| it["lag"].as_u64()).collect();
        lags.sort();
        lags
    };
    wait_until("no lag", READY_TIMEOUT, async || {
        (lags(&auth_cluster).await == [Some(0); 3]).then_some(())
    })
    .await;
    let report = auth_cluster.get_json("nacos", survivor, "cluster/replication").await;
    let size = report["dataBytes"].as_u64().unwrap();
    assert!(size > 0 && size < report["dataQuotaBytes"].as_u64().unwrap(), "{report}");
    for node in report["nodes"].as_array().unwrap() {
        assert!(node["disk"]["usedBytes"].as_u64().unwrap() > 0, "{report}");
        assert!(node["disk"]["freeBytes"].as_u64().unwrap() > 0, "{report}");
    }
    auth_cluster.assert_denied("dev", "GET", "/quorate/v1/cluster/replication", FORBIDDEN).await;
    let config = "/v3/console/cs/config?namespaceId=dev&groupName=g&dataId=a&consistency=local";
    let is_stale = async |auth_cluster: &AuthCluster, path: &str| {
        let headers = [("accessToken", auth_cluster.token("dev"))];
        let response =
            auth_cluster.cluster.client(survivor).get_with(path, &headers).await.unwrap();
        assert_eq!(response.status, 200, "{path}: {response:?}");
        response.header("quorate-stale") == Some("true")
    };
    assert!(!is_stale(&auth_cluster, config).await);

    auth_cluster.cluster.node(other).kill();
    let status = status_with(&auth_cluster, survivor, 2).await;
    assert_eq!(json!([status["hasQuorum"], status["faultTolerance"]]), json!([true, 0]));
    let alarm = json!({"code": "member_unreachable", "nodes": [other_address], "message": null});
    assert_eq!(status["alarms"], json!([alarm]));
    assert_eq!(lags(&auth_cluster).await.iter().filter(|lag| lag.is_none()).count(), 1);

    auth_cluster.cluster.node(leader).kill();
    let status = status_with(&auth_cluster, survivor, 1).await;
    assert_eq!(json!([status["hasQuorum"], status["isStale"]]), json!([false, true]));
    assert_eq!(column(&status, "alarms", "code"), ["quorum_lost"]);
    let nodes = status["alarms"][0]["nodes"].as_array().unwrap();
    assert!(nodes.len() == 2 && nodes.contains(&json!(leader_address)), "{status}");
    let restricted = auth_cluster.get_json("one", survivor, "status").await;
    assert_eq!(
        restricted["alarms"],
        json!([{"code": "quorum_lost", "nodes": [], "message": null}])
    );
    for path in [
        config,
        "/v3/console/cs/history/list?namespaceId=dev&groupName=g&dataId=a",
        "/v3/console/core/namespace/list",
        "/quorate/v1/configs",
        "/quorate/v1/history",
        "/quorate/v1/services",
        "/quorate/v1/counts",
        "/quorate/v1/events",
        "/quorate/v1/me",
    ] {
        assert!(is_stale(&auth_cluster, path).await, "{path}");
    }
}

#[tokio::test]
async fn series_counts_requests_and_publishes() {
    let auth_cluster = AuthCluster::start(1).await;
    let points = async || {
        auth_cluster.get_json("nacos", 0, "series").await["points"].as_array().unwrap().clone()
    };
    // Waits for a new point in the traffic series, and returns all points. They then cover every
    // earlier request.
    let after_next_point = async || {
        let before = points().await.len();
        wait_until("a new point", READY_TIMEOUT, async || {
            Some(points().await).filter(|points| points.len() > before)
        })
        .await
    };
    let earlier = after_next_point().await.len();
    auth_cluster.publish("dev", "a", "1").await;
    auth_cluster.publish("dev", "a", "2").await;
    let all = after_next_point().await;
    let sum =
        |field: &str| all[earlier..].iter().map(|it| it[field].as_u64().unwrap()).sum::<u64>();
    assert_eq!(sum("publishes"), 2);
    assert!(sum("httpRequests") >= 2 && sum("connections") >= 1, "{all:?}");
}
