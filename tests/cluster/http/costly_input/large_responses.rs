//! Responses that escaping would make many times larger than the input or the stored data.

use serde_json::json;

use super::{CHECK, CONFIGS, CappedNode};
use crate::harness::{Cluster, GrpcClient, Key, Options};

/// The longest message, with every byte escaped.
const MAX_ERROR_BYTES: usize = 6 * 16 * 1024;

#[tokio::test]
async fn errors_do_not_echo_long_input() {
    let node = CappedNode::start().await;
    let (control, delete) = ("\u{1}".repeat(200_000), "\u{7f}".repeat(200_000));
    let instance = "serviceName=a&ip=127.0.0.1&port=1";
    let blank = "\n".repeat(200_000);
    for (path, body, text) in [
        ("/nacos/v1/ns/instance", format!("{instance}&metadata={control}"), "metadata format"),
        ("/nacos/v2/ns/instance", format!("{instance}&metadata={control}"), "metadata format"),
        ("/nacos/v2/ns/service", format!("serviceName=a&protectThreshold={control}"), "For input"),
        (CONFIGS, format!("group=G&dataId=a&content={blank}"), "content is blank"),
        (
            "/quorate/v1/changes",
            json!({"changes": delete}).to_string(),
            "`changes` must be an array",
        ),
        (
            "/quorate/v1/changes",
            json!({"changes": [{"publish": {"group": "G", "dataId": "a", "content": blank}}]})
                .to_string(),
            "content is blank",
        ),
        (CHECK, json!({"type": delete, "content": "a"}).to_string(), "unknown config type"),
    ] {
        let (status, error) = node.send(&node.as_admin(path), &body).await;
        assert!(status >= 400 && error.contains(text), "{path}: {status} {error:.200}");
        assert!(error.len() < MAX_ERROR_BYTES, "{path}: {} bytes", error.len());
    }
}

#[tokio::test]
async fn grpc_errors_do_not_echo_long_input() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    let mut grpc = GrpcClient::set_up(cluster.nodes()[0].grpc()).await.unwrap();
    let error = grpc.publish(&Key::new("a"), &"\n".repeat(200_000)).await.unwrap().text;
    assert!(error.contains("content is blank") && error.len() < MAX_ERROR_BYTES, "{error:.200}");
}

#[tokio::test]
async fn page_counts_with_its_escaped_size() {
    let options = Options::default()
        .long_write_deadline()
        .with("--form-body-max-bytes", "2MiB")
        .with("--body-in-flight-max-bytes", "32MiB");
    let cluster = Cluster::start_standalone(&options).await;
    let client = cluster.client(0);
    for (group, filler, status) in [("plain", "x", 200), ("control", "\u{1}", 503)] {
        let content = format!("x{}", filler.repeat(1 << 20));
        for number in 0..6 {
            let form = format!("group={group}&dataId={number}&content={content}");
            assert_eq!(client.post_form(CONFIGS, &[], &form).await.unwrap().status, 200);
        }
        let page = async |size: usize| {
            let path =
                format!("{CONFIGS}?search=blur&dataId=&group={group}&pageNo=1&pageSize={size}");
            client.send_queued("GET", &path, &[], String::new().into()).await.unwrap()
        };
        assert_eq!(page(6).await.status, status, "{group}");
        let first: serde_json::Value = serde_json::from_str(page(1).await.text()).unwrap();
        assert!(first["pageItems"][0]["content"] == content, "{group}");
    }
}
