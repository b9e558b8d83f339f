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
        ("/quorate/v1/changes", json!({"changes": delete}).to_string(), "expected a sequence"),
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
