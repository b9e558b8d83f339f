//! Permissions by resource type, the lock list, and audit log filters.

use serde_json::{Value, json};

use super::column;
use crate::auth::fixture::{AuthCluster, admin_ok};

#[tokio::test]
async fn me_and_lock_list_follow_permissions() {
    let auth_cluster = AuthCluster::start(1).await;
    let me = auth_cluster.get_json("one", 0, "me").await;
    let in_prod = json!({"configs": "r", "services": "", "ai": "", "isAdministered": false});
    assert_eq!(json!([me["permissions"], me["locks"]]), json!([{"prod": in_prod}, ""]));
    let me = auth_cluster.get_json("nacos", 0, "me").await;
    assert_eq!(me["permissions"]["dev"]["isAdministered"], true);

    for name in ["job-1", "other"] {
        let lock = json!({"name": name, "owner": "host", "ttlMs": 600_000});
        assert_eq!(auth_cluster.post_json("nacos", "locks/acquire", lock).await.0, 200);
    }
    assert_eq!(auth_cluster.get_json("one", 0, "locks").await["total"], 0);
    admin_ok(&auth_cluster.cluster, &["role", "grant", "reader", "public:*:lock/job*", "r"]).await;
    assert_eq!(auth_cluster.get_json("one", 0, "me").await["locks"], "r");
    let visible = auth_cluster.get_json("one", 0, "locks").await;
    assert_eq!(column(&visible, "locks", "name"), ["job-1"]);
    let lock = &visible["locks"][0];
    assert_eq!(
        json!([lock["kind"], lock["owner"], lock["token"]]),
        json!(["simple", "host", null])
    );
    assert!((1..=600_000).contains(&lock["remainingMs"].as_u64().unwrap()), "{lock}");
    let found = auth_cluster.get_json("nacos", 0, "locks?name=JOB*").await;
    let release = json!({"name": "job-1", "token": found["locks"][0]["token"]});
    assert_eq!(auth_cluster.post_json("nacos", "locks/release", release).await.0, 200);
    assert_eq!(
        column(&auth_cluster.get_json("nacos", 0, "locks").await, "locks", "name"),
        ["other"]
    );
}

#[tokio::test]
async fn audit_log_is_filtered_and_paged() {
    let auth_cluster = AuthCluster::start_with_cli(3).await;
    // The audit records of one batch of changes all have the same timestamp.
    let part =
        |id| json!({"publish": {"namespace": "dev", "group": "g", "dataId": id, "content": "1"}});
    let change = json!({"changes": [part("p1"), part("p2"), part("p3")]});
    assert_eq!(auth_cluster.post_json("dev", "changes", change).await.0, 200);
    assert_eq!(auth_cluster.request_as("dev", "GET", "/quorate/v1/access").await.0, 403);
    auth_cluster.catch_up().await;
    let records = async |at, query: &str| {
        let page = auth_cluster.get_json("nacos", at, &format!("audit?{query}")).await;
        (page["records"].as_array().unwrap().clone(), page["next"].as_str().map(str::to_owned))
    };
    let (published, _) = records(1, "action=PUBLISH&resource=dev:*/p*&user=dev&outcome=done").await;
    assert_eq!(published.len(), 3, "{published:?}");
    let (refused, _) = records(1, "outcome=refused").await;
    assert_eq!(refused.iter().map(|it| &it["user"]).collect::<Vec<_>>(), [&json!("dev")]);
    let time = published[0]["timeMs"].as_u64().unwrap();
    assert_eq!(records(1, &format!("resource=dev:*/p*&until={}", time - 1)).await.0.len(), 0);

    let sorted = |records: Vec<Value>| {
        let mut texts: Vec<_> = records.iter().map(Value::to_string).collect();
        texts.sort();
        texts
    };
    let (all, _) = records(0, &format!("until={time}")).await;
    let (mut paged, mut after) = (Vec::new(), String::new());
    for at in (0..3).cycle() {
        let (page, next) = records(at, &format!("until={time}&limit=2&after={after}")).await;
        assert!(page.len() <= 2 && paged.len() <= all.len());
        paged.extend(page);
        let Some(next) = next else { break };
        after = next;
    }
    assert_eq!(sorted(paged), sorted(all));
    for wrong in ["outcome=x", "until=x", "limit=0", "after=x"] {
        let path = format!("/quorate/v1/audit?{wrong}");
        assert_eq!(auth_cluster.request_as("nacos", "GET", &path).await.0, 400, "{wrong}");
    }
}

#[tokio::test]
async fn concurrent_access_changes_need_one_proposal_each() {
    let auth_cluster = AuthCluster::start(1).await;
    let revision = async |name| {
        let publish = json!({"namespace": "dev", "group": "g", "dataId": name, "content": "1"});
        let change = json!({"changes": [{"publish": publish}]});
        auth_cluster.post_json("nacos", "changes", change).await.1["revision"].as_u64().unwrap()
    };
    let before = revision("before").await;
    let grants = (0..16).map(|number| {
        let grant = json!({"role": format!("r{number}"), "resource": "dev:*:*", "action": "r"});
        auth_cluster.post_json("nacos", "access", json!({"grant": grant}))
    });
    for (status, body) in futures_util::future::join_all(grants).await {
        assert_eq!(status, 200, "{body}");
    }
    // A rejected proposal also takes a revision. The node may make a few of its own.
    let proposals = revision("after").await - before;
    assert!(proposals < 32, "{proposals}");
}
