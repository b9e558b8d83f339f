//! The one list of the running clients that have a config, and the views that must agree with it.

use futures_util::future::join_all;
use serde_json::{Value, json};

use super::reach::{ORDERS, ORDERS_TEXT, SHARED, SHARED_TEXT, connect, keys, publish};
use crate::auth::fixture::{AuthCluster, admin_command, admin_ok};
use crate::harness::{Options, READY_TIMEOUT, wait_until, wait_until_eq};

const LIST: &str = "configs/clients?namespace=dev&group=G&dataId=shared.yaml";

async fn get(auth: &AuthCluster, token: &str, route: &str) -> (u16, Value) {
    let path = format!("/quorate/v1/{route}&accessToken={token}");
    let response = auth.cluster.client(0).get_path(&path).await.unwrap();
    (response.status, serde_json::from_slice(&response.body).unwrap())
}

/// Returns a page to which every node has contributed. A busy machine can miss the timeout.
async fn complete(auth: &AuthCluster, token: &str, route: &str) -> Value {
    wait_until("a page from all nodes", READY_TIMEOUT, async || {
        let (status, page) = get(auth, token, route).await;
        assert_eq!(status, 200, "{page}");
        (page["incomplete"][0] != "noResponse").then_some(page)
    })
    .await
}

/// Returns the application, state and revision of each client that does not listen.
async fn others(auth: &AuthCluster) -> Value {
    let page = complete(auth, auth.token("dev"), &format!("{LIST}&all=true")).await;
    let others = page["known"]["others"].as_array().unwrap().iter();
    others.map(|it| json!([it["application"], it["state"], it["revision"]])).collect()
}

/// Returns the state and revision of the shared config in an application's details and in its keys.
async fn other_views(auth: &AuthCluster, token: &str, name: &str) -> [Value; 2] {
    let page = complete(auth, token, &format!("clients?client={name}")).await;
    let groups = keys(auth, token, name).await;
    [(&page["clients"][0]["items"], "name"), (&groups[0]["configs"], "dataId")].map(
        |(all, name)| {
            let found = all.as_array().into_iter().flatten().find(|it| it[name] == "shared.yaml");
            found.map_or(Value::Null, |it| json!([it["state"], it["revision"]]))
        },
    )
}

async fn restart(auth: &mut AuthCluster) {
    auth.cluster.node(0).stop().await;
    auth.cluster.start_all();
    auth.cluster.wait_ready().await;
}

#[tokio::test]
async fn list_counts_every_running_client_and_keeps_listener_fields() {
    let auth = AuthCluster::start(3).await;
    let first = publish(&auth, SHARED, SHARED_TEXT).await;
    auth.wait_applied().await;
    let mut payments = connect(&auth, 1, "payments").await;
    payments.read(SHARED).await;
    let mut stuck = connect(&auth, 2, "stuck").await;
    stuck.listen(&[SHARED]).await;
    let second = publish(&auth, SHARED, "a: 2").await;
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "a: 3").unwrap();
    let file = file.path().to_str().unwrap();
    let gray = ["config", "gray", "start", SHARED, "-f", file, "--ips", "127.0.4.3"];
    admin_ok(&auth.cluster, &gray).await;
    auth.wait_applied().await;
    let mut canary = connect(&auth, 3, "canary").await;
    canary.listen(&[SHARED]).await;
    let mut orders = connect(&auth, 4, "orders").await;
    orders.listen(&[SHARED]).await;
    let mut reports = connect(&auth, 5, "reports").await;
    reports.read(SHARED).await;
    // Neither a job that has ended nor a client of another config is listed.
    connect(&auth, 6, "job").await.read(SHARED).await;
    let mut neighbor = connect(&auth, 1, "neighbor").await;
    neighbor.read(ORDERS).await;

    let expected = json!([["payments", "outdated", first], ["reports", "current", second]]);
    wait_until_eq(expected, async || others(&auth).await).await;
    // The counts do not depend on how many rows are listed.
    for limit in [1, 2, 100] {
        let page =
            complete(&auth, auth.token("dev"), &format!("{LIST}&all=true&limit={limit}")).await;
        let counts = ["current", "outdated", "gray", "unknown", "totalOthers"];
        assert_eq!(
            counts.map(|it| &page["known"][it]),
            [2, 2, 1, 0, 2].map(Value::from).each_ref()
        );
        assert_eq!([&page["total"], &page["current"]], [3, 2], "{page}");
    }
    let plain = complete(&auth, auth.token("dev"), LIST).await;
    assert!(plain.get("known").is_none() && plain["clients"][2].is_object(), "{plain}");
    assert_eq!(get(&auth, auth.token("one"), &format!("{LIST}&all=true")).await.0, 403);

    let output = wait_until("a complete list", READY_TIMEOUT, async || {
        let output = admin_command(&auth.cluster, &["config", "listeners", SHARED]).await;
        (!output.stdout.contains("incomplete")).then_some(output)
    })
    .await;
    let cells = |line: &str| line.split_whitespace().skip(4).take(2).collect::<Vec<_>>().join(" ");
    let rows: Vec<_> = output.stdout.lines().skip(1).take(5).map(cells).collect();
    assert_eq!(rows, ["yes outdated", "no outdated", "yes gray", "yes current", "no current"]);
    let summary = "5 known running clients: 2 current, 2 outdated, 1 on a gray release, 0 unknown";
    assert!(output.stdout.contains(summary) && output.stderr.is_empty(), "{output:?}");
}

#[tokio::test]
async fn views_agree_on_file_that_was_read_before_node_restart() {
    let mut auth = AuthCluster::start(1).await;
    let shared_only = auth.add_user("shared", "dev:G:config/shared.yaml", "r").await;
    let first = publish(&auth, SHARED, SHARED_TEXT).await;
    publish(&auth, ORDERS, ORDERS_TEXT).await;
    let mut payments = connect(&auth, 1, "payments").await;
    payments.read(SHARED).await;
    payments.listen(&[ORDERS]).await;
    let check = async |auth: &AuthCluster, state: &str| {
        wait_until_eq(json!([["payments", state, first]]), async || others(auth).await).await;
        for token in [auth.token("dev"), &shared_only] {
            let views = other_views(auth, token, "payments").await;
            assert_eq!(views, [json!([state, first]), json!([state, first])]);
        }
    };
    check(&auth, "current").await;
    publish(&auth, SHARED, "a: 2").await;
    check(&auth, "outdated").await;

    restart(&mut auth).await;
    let mut payments = connect(&auth, 1, "payments").await;
    payments.resume(ORDERS, ORDERS_TEXT).await;
    check(&auth, "outdated").await;
    let page = admin_ok(&auth.cluster, &["client", "show", "payments"]).await;
    assert!(page.contains("OUTDATED  holds revision"), "{page}");
    assert_eq!(other_views(&auth, auth.token("one"), "payments").await, [Value::Null, Value::Null]);
    // An application that does not listen by design is not a problem of the cluster.
    assert!(admin_command(&auth.cluster, &["doctor"]).await.success);

    // A rollback gives the content that the process still has a new revision.
    publish(&auth, SHARED, SHARED_TEXT).await;
    check(&auth, "current").await;
    admin_ok(&auth.cluster, &["config", "delete", SHARED, "--yes"]).await;
    check(&auth, "outdated").await;
}

#[tokio::test]
async fn read_of_restarted_replica_does_not_make_its_neighbor_current() {
    let mut auth = AuthCluster::start(1).await;
    publish(&auth, SHARED, SHARED_TEXT).await;
    publish(&auth, ORDERS, ORDERS_TEXT).await;
    connect(&auth, 1, "twin").await.read(SHARED).await;
    restart(&mut auth).await;
    let mut old = connect(&auth, 1, "twin").await;
    old.resume(ORDERS, ORDERS_TEXT).await;
    let second = publish(&auth, SHARED, "a: 2").await;
    let mut restarted = connect(&auth, 1, "twin").await;
    restarted.read(SHARED).await;
    restarted.listen(&[ORDERS]).await;

    let expected = json!([["twin", "unknown", second], ["twin", "current", second]]);
    wait_until_eq(expected, async || others(&auth).await).await;
    let [details, _] = other_views(&auth, auth.token("dev"), "twin").await;
    assert_eq!(details[0], "unknown");
}

#[tokio::test]
async fn views_agree_on_stuck_poller_and_on_reader_that_found_nothing() {
    let auth = AuthCluster::start(1).await;
    let mut early = connect(&auth, 1, "early").await;
    early.read(SHARED).await;
    let first = publish(&auth, SHARED, SHARED_TEXT).await;
    assert_eq!(others(&auth).await, json!([["early", "outdated", null]]));
    let expected = json!(["outdated", null]);
    assert_eq!(other_views(&auth, auth.token("dev"), "early").await, [expected.clone(), expected]);

    let client = auth.cluster.client(0);
    let headers = [
        ("Client-AppName", "stuck"),
        ("accessToken", auth.token("dev")),
        ("Long-Pulling-Timeout", "30000"),
    ];
    let read = "/nacos/v1/cs/configs?tenant=dev&group=G&dataId=shared.yaml";
    assert_eq!(client.get_with(read, &headers).await.unwrap().status, 200);
    publish(&auth, SHARED, "a: 2").await;
    let md5 = quorate_core::content::Md5::compute(SHARED_TEXT.as_bytes());
    let form = format!("Listening-Configs=shared.yaml%02G%02{md5}%02dev%01");
    // The poll returns at once, and the client does not read again.
    client.post_form("/nacos/v1/cs/configs/listener", &headers, &form).await.unwrap();
    assert_eq!(others(&auth).await[0], json!(["stuck", "outdated", first]));
    let expected = json!(["outdated", first]);
    assert_eq!(other_views(&auth, auth.token("dev"), "stuck").await, [expected.clone(), expected]);
    let page = admin_ok(&auth.cluster, &["client", "show", "stuck"]).await;
    assert!(!page.contains("does not listen"), "{page}");
}

#[tokio::test]
async fn keys_are_marked_partial_by_permissions_alone() {
    let auth = AuthCluster::start(1).await;
    let reader = auth.add_user("auditor", "*:*:*", "r").await;
    publish(&auth, SHARED, SHARED_TEXT).await;
    publish(&auth, "prod/G/other.yaml", "db.pool.max-size: 1").await;
    let mut plain = connect(&auth, 1, "plain").await;
    plain.listen(&[SHARED]).await;
    let mut overridden = connect(&auth, 2, "overridden").await;
    overridden.listen(&[SHARED, "prod/G/other.yaml"]).await;
    for name in ["plain", "overridden"] {
        let route = format!("clients/keys?client={name}");
        assert_eq!(complete(&auth, auth.token("dev"), &route).await["isFiltered"], true);
        for token in [auth.token("nacos"), &reader] {
            assert_eq!(complete(&auth, token, &route).await.get("isFiltered"), None);
        }
    }
}

#[tokio::test]
async fn busy_node_marks_results_incomplete_and_fails_no_write() {
    let auth = AuthCluster::start_with(3, Options::default().stable_leader()).await;
    publish(&auth, SHARED, SHARED_TEXT).await;
    auth.wait_applied().await;
    let node = &auth.cluster.nodes()[0];
    let mut orders =
        super::fixture::SdkConnection::open(node, "127.0.4.1", "orders", auth.token("dev")).await;
    orders.listen(&[SHARED]).await;
    super::revocation::publish_status(&auth.cluster).await;
    let paused = auth.cluster.followers().await.into_iter().find(|it| *it != 0).unwrap();
    // Each query keeps its slot while it waits for this node.
    auth.cluster.nodes()[paused].signal("STOP");
    let flood = join_all((0..24).map(|_| get(&auth, auth.token("one"), "clients?limit=1")));
    let set = ["config", "set", SHARED, "db.pool.max-size=20"];
    let write = async {
        admin_ok(&auth.cluster, &[&set[..], &["--dry-run"]].concat()).await;
        admin_ok(&auth.cluster, &set).await;
    };
    let (pages, ()) = tokio::join!(flood, write);
    assert!(pages.iter().all(|(status, _)| *status == 200), "{pages:?}");
    let busy: Vec<_> = pages.iter().filter(|(_, it)| it["incomplete"][0] == "overloaded").collect();
    assert!(!busy.is_empty() && busy.iter().all(|(_, it)| it["isCut"] == true), "{pages:?}");
}

#[tokio::test]
async fn wait_for_several_files_counts_deliveries() {
    let auth = AuthCluster::start(1).await;
    publish(&auth, SHARED, "host: db1").await;
    publish(&auth, ORDERS, "host=db1").await;
    let mut payments = connect(&auth, 1, "payments").await;
    payments.read(SHARED).await;
    let mut tasks = tokio::task::JoinSet::new();
    for name in [SHARED, ORDERS] {
        let mut orders = connect(&auth, 2, "orders").await;
        orders.listen(&[name]).await;
        tasks.spawn(orders.follow(name));
    }
    let replace = ["config", "replace", "-n", "dev", "db1", "db2", "--yes", "--wait"];
    let text = admin_ok(&auth.cluster, &replace).await;
    assert!(text.contains("; 2 of 2 deliveries completed"), "{text}");
    let text = admin_ok(&auth.cluster, &["config", "set", SHARED, "host=db3", "--wait"]).await;
    assert!(text.contains("; received by 1 of 1 clients"), "{text}");
}

#[tokio::test]
async fn list_of_clients_counts_outdated_configs_also_after_restart() {
    let mut auth = AuthCluster::start(1).await;
    publish(&auth, SHARED, SHARED_TEXT).await;
    publish(&auth, ORDERS, ORDERS_TEXT).await;
    let check = async |auth: &AuthCluster, viewer: &str, expected: Value| {
        wait_until_eq(expected, async || {
            let page = complete(auth, auth.token(viewer), "clients?summary=true").await;
            let all = page["applications"].as_array().unwrap().iter();
            all.map(|it| json!([it["name"], it["withOutdatedConfigs"]])).collect()
        })
        .await;
    };
    let mut payments = connect(&auth, 1, "payments").await;
    payments.read(SHARED).await;
    payments.listen(&[ORDERS]).await;
    connect(&auth, 2, "job").await.read(SHARED).await;
    check(&auth, "dev", json!([["job", 0], ["payments", 0]])).await;
    publish(&auth, SHARED, "a: 2").await;
    check(&auth, "dev", json!([["job", 0], ["payments", 1]])).await;

    // Only the usage records still know the read.
    restart(&mut auth).await;
    let mut payments = connect(&auth, 1, "payments").await;
    payments.resume(ORDERS, ORDERS_TEXT).await;
    check(&auth, "dev", json!([["payments", 1]])).await;
    check(&auth, "one", json!([])).await;
    let table = admin_ok(&auth.cluster, &["client", "list"]).await;
    assert!(table.contains("connected, with 1 outdated configuration"), "{table}");
    publish(&auth, SHARED, SHARED_TEXT).await;
    check(&auth, "dev", json!([["payments", 0]])).await;
}

#[tokio::test]
async fn own_write_and_dubbo_lookup_are_not_outdated() {
    const MAPPING: &str = "dev/mapping/demo.Pay";
    const ROUTES: &str = "dev/mapping/routes.yaml";
    let auth = AuthCluster::start(1).await;
    let check = async |expected: Value| {
        wait_until_eq(expected, async || {
            let page = complete(&auth, auth.token("nacos"), "clients?summary=true").await;
            let all = page["applications"].as_array().unwrap().iter();
            all.map(|it| json!([it["name"], it["withOutdatedConfigs"]])).collect()
        })
        .await;
    };
    let mut billing = connect(&auth, 1, "billing").await;
    for (name, content) in [(MAPPING, "billing"), (ROUTES, "a: 1")] {
        billing.read(name).await;
        assert!(billing.publish(name, content).await);
    }
    check(json!([["billing", 0]])).await;
    publish(&auth, MAPPING, "billing,refunds").await;
    check(json!([["billing", 0]])).await;
    publish(&auth, ROUTES, "a: 2").await;
    check(json!([["billing", 1]])).await;
}
