//! Label rules in gray releases and in rollout steps.

use serde_json::{Value, json};

use super::apps::{TIMEOUT, connect, create, fast_cluster, listen, next_content};
use crate::harness::{Cluster, ListenEntry, StagedChange, quorate_with};

#[tokio::test]
async fn label_rules_select_only_matching_grpc_clients() {
    let cluster = fast_cluster().await;
    tokio::join!(
        check_gray_release(&cluster),
        check_rollout_step(&cluster),
        check_migration(&cluster)
    );
    check_invalid_requests(&cluster).await;
}

async fn run(cluster: &Cluster, line: &str, input: &str) -> String {
    let server = format!("http://{}", cluster.client(0).address());
    let args: Vec<_> = line.split(' ').collect();
    quorate_with(&args, &[("QUORATE_SERVER", &server)], input).await.expect_success()
}

async fn check_gray_release(cluster: &Cluster) {
    const LABELS: &str = "zone=a,b&&AppName=shop";
    let (key, node) = (create(cluster, "gray").await, cluster.nodes()[1].grpc());
    let mut selected =
        connect(node, "127.0.1.1", json!({"AppName": "shop", "app_zone": "b"})).await;
    let mut other = connect(node, "127.0.1.1", json!({"AppName": "shop", "app_zone": "c"})).await;
    listen(&mut selected, &key).await;
    let gray = async |action: &str, input: &str| {
        run(cluster, &format!("config gray {action} -g G gray --labels {LABELS}"), input).await
    };
    gray("start -f - --note canary", "v2").await;
    assert_eq!(next_content(&mut selected, &key).await, "v2");
    assert_eq!(listen(&mut other, &key).await, "v1");
    assert_eq!(cluster.client(1).read(&key).await.as_deref(), Some("v1"));
    assert_eq!(gray("get", "").await.trim(), "v2");
    let listed: Value =
        serde_json::from_str(&run(cluster, "config gray list -g G gray --json", "").await).unwrap();
    assert!(listed[0]["labels"] == LABELS && listed[0].get("ips").is_none(), "{listed}");
    let history = run(cluster, "config history -g G gray", "").await;
    assert!(
        history.contains(&format!("labels_{LABELS}")) && history.contains("canary"),
        "{history}"
    );

    gray("stop", "").await;
    assert_eq!(next_content(&mut selected, &key).await, "v1");
    gray("start -f -", "v3").await;
    gray("promote", "").await;
    assert_eq!(next_content(&mut other, &key).await, "v3");
    assert_eq!(run(cluster, "config gray list -g G gray --json", "").await.trim(), "[]");
}

async fn check_rollout_step(cluster: &Cluster) {
    let (key, client) = (create(cluster, "staged").await, cluster.client(0));
    let path = "/nacos/v1/cs/configs?group=G&dataId=staged";
    let beta = [("betaIps", "127.0.1.3")];
    assert_eq!(client.post_form(path, &beta, "content=beta").await.unwrap().status, 200);
    assert_eq!(client.post_form(path, &[], "content=tagged&tag=blue").await.unwrap().status, 200);
    let mut apps = Vec::new();
    for (ip, labels) in [
        ("127.0.1.1", json!({"AppName": "shop"})),
        ("127.0.1.2", json!({"AppName": "other"})),
        ("127.0.1.3", json!({"AppName": "shop"})),
        ("127.0.1.4", json!({"AppName": "shop", "app_Vipserver-Tag": "blue"})),
    ] {
        let mut app = connect(cluster.nodes()[0].grpc(), ip, labels).await;
        listen(&mut app, &key).await;
        apps.push(app);
    }
    let steps = json!([{"labels": "AppName=shop", "bake": "1h"}, {"percent": 100, "bake": "1h"}]);
    let rollout = StagedChange::start(client, &key, "v2", &json!({"steps": steps})).await;
    assert_eq!(next_content(&mut apps[0], &key).await, "v2");
    for (app, expected) in apps.iter_mut().zip(["v2", "v1", "beta", "tagged"]) {
        assert_eq!(listen(app, &key).await, expected);
    }
    let counts = json!({"total": 2, "cohort": 1, "updated": 1, "previous": 1});
    rollout.wait(TIMEOUT, |it| it["clients"] == counts).await;

    // An HTTP client sends its application name with a poll. The poll must not report a change.
    let md5 = ListenEntry::new(&key, "v1").1.unwrap();
    let headers = [
        ("Client-AppName", "shop"),
        ("Long-Pulling-Timeout", "30000"),
        ("Long-Pulling-Timeout-No-Hangup", "true"),
    ];
    let form = format!("Listening-Configs=staged%02G%02{md5}%01");
    let polled = client.post_form("/nacos/v1/cs/configs/listener", &headers, &form).await.unwrap();
    assert_eq!((polled.status, polled.text()), (200, ""));
    let by_tag = json!({"dataId": "staged", "group": "G", "tag": "green"});
    assert_eq!(apps[0].request("ConfigQueryRequest", &by_tag).await.unwrap().error_code(), 300);
    let directory = tempfile::tempdir().unwrap();
    run(cluster, &format!("config export {}", directory.path().display()), "").await;
    let mut exported = vec![directory.path().to_owned()];
    let file = loop {
        let path = exported.pop().expect("the export contains the config");
        if path.ends_with("staged") {
            break path;
        }
        exported.extend(path.read_dir().into_iter().flatten().map(|entry| entry.unwrap().path()));
    };
    assert_eq!(std::fs::read_to_string(file).unwrap(), "v1");
    rollout.act("abort").await;
}

async fn check_migration(cluster: &Cluster) {
    let directory = tempfile::tempdir().unwrap();
    let (configs, grays) =
        (directory.path().join("configs.tsv"), directory.path().join("grays.tsv"));
    let columns = "data_id\tgroup_id\ttenant_id\tcontent";
    let config = format!("{columns}\ttype\tapp_name\tc_desc\ncopied\tG\t\tall\ttext\t\t\n");
    std::fs::write(&configs, config).unwrap();
    let rule = r#"{"type":"tagv2","version":"1.1.0","expr":"zone = a, b","priority":1}"#;
    std::fs::write(&grays, format!("{columns}\tgray_rule\ncopied\tG\t\tsome\t{rule}\n")).unwrap();
    for action in ["copy", "verify"] {
        let line = format!("migrate {action} --tables {} {}", configs.display(), grays.display());
        run(cluster, &line, "").await;
    }
    let mut app = connect(cluster.nodes()[0].grpc(), "127.0.1.1", json!({"app_zone": "b"})).await;
    assert_eq!(listen(&mut app, &crate::harness::Key::new("copied")).await, "some");
}

async fn check_invalid_requests(cluster: &Cluster) {
    let (client, path) = (cluster.client(0), "/quorate/v1/gray/release?group=G&dataId=invalid");
    for (query, body, expected) in [
        ("", json!({"labels": "zone", "content": "x"}), "invalid labels"),
        ("", json!({"content": "x"}), "missing field `labels`"),
        ("", json!({"labels": "a=b", "content": "x", "ips": []}), "unknown field `ips`"),
        ("", json!({"labels": "a=b", "content": " "}), "content"),
        ("&dry-run=true", json!({"labels": "a=b", "content": "x"}), "dry-run"),
    ] {
        let response = client.put_json(&format!("{path}{query}"), &body.to_string()).await.unwrap();
        assert!(response.status == 400 && response.text().contains(expected), "{response:?}");
    }
    let stop = format!("{path}&name=labels_a%3Db");
    assert_eq!(client.call("DELETE", &stop).await.unwrap().status, 404);
}
