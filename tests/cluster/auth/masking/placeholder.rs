//! Publishes that contain the placeholder, in a namespace without masking rules.

use serde_json::json;

use super::encoded;
use crate::harness::{Client, Cluster, GrpcClient, Key, quorate_with};

const MASK: &str = "<quorate:masked>";

async fn status(client: &Client, data_id: &str, content: &str) -> u16 {
    client.try_publish(&Key::new(data_id), content).await.unwrap().status
}

#[tokio::test]
async fn placeholder_cannot_replace_secret_in_any_format() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(0);
    for (data_id, template, mask) in [
        ("a.yaml", "db:\n  url: jdbc:mysql://h/d?password=@@\n", MASK),
        ("a.json", r#"{"db": {"password": "@@"}}"#, MASK),
        ("b.json", r#"{"password": "@@"}"#, r"\u003cquorate:masked\u003e"),
        ("a.toml", "[db]\npassword = '@@'\n", MASK),
        ("a.properties", "password=@@\n", MASK),
        ("b.properties", "password=@@\n", r"<quorate\:masked>"),
        ("a.xml", "<db><password>@@</password></db>", "&lt;quorate:masked&gt;"),
        ("a.txt", "connect with password=@@", MASK),
        ("b.txt", "@@", MASK),
        ("b.yaml", "# Views show <quorate:masked>.\npassword: @@\n", MASK),
    ] {
        assert_eq!(status(client, data_id, &template.replace("@@", "Zq7xKw93")).await, 200);
        assert_eq!(status(client, data_id, &template.replace("@@", mask)).await, 400, "{data_id}");
    }
}

#[tokio::test]
async fn placeholder_cannot_replace_secret_on_any_route() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(0);
    let key = Key::new("a.yaml");
    let stored = "db:\n  password: Zq7xKw93\n";
    let masked = format!("db:\n  password: {MASK}\n");
    client.publish(&key, stored).await.acknowledged();

    let form = format!("content={}", encoded(&masked));
    let publish = json!({"group": "G", "dataId": "a.yaml", "content": masked});
    let changes = json!({"changes": [{"publish": publish}]}).to_string();
    for (path, body) in [
        ("/nacos/v1/cs/configs?group=G&dataId=a.yaml&tag=t", &form),
        ("/nacos/v2/cs/config?group=G&dataId=a.yaml", &form),
        ("/nacos/v3/admin/cs/config?groupName=G&dataId=a.yaml", &form),
        ("/quorate/v1/changes", &changes),
        ("/quorate/v1/rollouts", &changes),
    ] {
        let response = client.post_form(path, &[], body).await.unwrap();
        assert!(response.text().contains("hidden secret"), "{path}: {response:?}");
    }
    let mut grpc = GrpcClient::set_up(cluster.nodes()[0].grpc()).await.unwrap();
    assert!(!grpc.publish(&key, &masked).await.unwrap().is_success());
    let server = format!("http://{}", client.address());
    let assignment = format!("db.password={MASK}");
    let set = ["config", "--server", &server, "set", "G/a.yaml", &assignment];
    assert!(quorate_with(&set, &[], "").await.expect_failure().contains("hidden secret"));
    assert_eq!(client.read(&key).await.unwrap(), stored);

    // The secret can be in a gray release only.
    let path = "/nacos/v1/cs/configs?group=G&dataId=gray.yaml&tag=t";
    let start = client.post_form(path, &[], &format!("content={}", encoded(stored))).await;
    assert_eq!(start.unwrap().status, 200);
    assert_eq!(client.post_form(path, &[], &form).await.unwrap().status, 400);
}

#[tokio::test]
async fn placeholder_is_ordinary_text_unless_added_to_secret() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(0);
    for (data_id, before, after) in [
        ("plain.yaml", "pool: 1\n", "pool: 1\nhelp: Views show @@\n"),
        ("manual.txt", "Read this first.", "Read this first. Views show @@."),
        ("kept.yaml", "help: see @@\npassword: one\n", "help: use @@\npassword: two\n"),
        ("repair.yaml", "a.password: @@\nb.password: @@\n", "a.password: x\nb.password: @@\n"),
    ] {
        for content in [before, after] {
            let content = content.replace("@@", MASK);
            assert_eq!(status(client, data_id, &content).await, 200, "{content}");
        }
    }
}
