//! Path variants do not bypass the route table, and open routes reveal nothing.

use std::net::SocketAddr;
use std::path::Path;

use serde_json::{Map, Value};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::fixture::{AuthCluster, config_path};
use crate::harness::{READY_TIMEOUT, within};

/// Returns the method, path and required access of each route in `docs/reference/routes.md`.
pub(crate) fn routes() -> Vec<(String, String, String)> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/routes.md");
    let text = std::fs::read_to_string(path).expect("the list");
    let rows = text.lines().filter(|line| line.contains("| `/"));
    rows.map(|line| {
        let cells: Vec<&str> = line.split('|').map(str::trim).collect();
        let (path, footnote) = cells[2].trim_start_matches('`').split_once('`').expect("a path");
        let context = if footnote.contains('²') { "" } else { "/nacos" };
        // A watch never ends unless its cursor is rejected. The `events` tests cover its stream.
        let path = path.replace("/v1/watch", "/v1/watch?after=invalid");
        (cells[1].to_owned(), format!("{context}{path}"), cells[3].to_owned())
    })
    .collect()
}

/// Appends `query` to a path that may already have a query string.
pub(crate) fn with_query(path: &str, query: &str) -> String {
    format!("{path}{}{query}", if path.contains('?') { '&' } else { '?' })
}

#[tokio::test]
async fn route_table_is_not_bypassed() {
    let auth_cluster = AuthCluster::start(1).await;
    check_namespace_existence_is_hidden(&auth_cluster).await;
    check_paths_are_not_normalized(&auth_cluster).await;
    check_grpc_path_requires_leading_slash(auth_cluster.cluster.nodes()[0].grpc()).await;
    check_responses_are_never_html(&auth_cluster).await;
    check_server_state_is_minimal_for_non_admins(&auth_cluster).await;
}

/// Another team cannot tell whether a namespace exists.
async fn check_namespace_existence_is_hidden(auth_cluster: &AuthCluster) {
    let namespace = "/nacos/v1/console/namespaces?customNamespaceId=dev&namespaceName=theirs";
    assert_eq!(auth_cluster.request_as("nacos", "POST", namespace).await.0, 200);
    let exists = "/nacos/v3/admin/core/namespace/check?namespaceId=";
    let seen =
        async |user, id: &str| auth_cluster.request_as(user, "GET", &format!("{exists}{id}")).await;
    assert_eq!(seen("one", "dev").await, seen("one", "none").await);
    assert_ne!(seen("dev", "dev").await, seen("dev", "none").await);
}

/// Check 6 in tests/cluster/README.md.
async fn check_paths_are_not_normalized(auth_cluster: &AuthCluster) {
    for (path, status) in [
        ("/nacos//v1/cs/configs", 404),
        ("//nacos/v1/cs/configs", 404),
        ("/nacos/v1/cs/configs//", 404),
        ("/nacos/v1/cs/configs;x=1", 404),
        ("/nacos/v1/cs/%63onfigs", 404),
        ("/nacos/v1/cs/x/../configs", 404),
        ("/nacos/v1/cs/./configs", 404),
        ("/NACOS/v1/cs/configs", 404),
        ("/nacos/v1/cs/configs.", 404),
        ("/nacos/v1/cs/configs.json", 404),
        ("/nacos/v1/ns//instance", 501),
        ("/nacos/v1/ns/instance;x=1", 501),
    ] {
        for user in ["", "nacos"] {
            let request_path =
                format!("{path}?dataId=a&group=g&tenant=dev&serviceName=g%40%40unseen");
            let (found, text) = auth_cluster.request_as(user, "GET", &request_path).await;
            assert_eq!(found, status, "{path} by {user:?}: {text}");
        }
    }
}

/// Checks that a gRPC path without a leading slash is rejected. gRPC libraries always add the
/// slash, so this writes the HTTP/2 frames (RFC 9113) and HPACK headers (RFC 7541) by hand.
/// Check 7 in tests/cluster/README.md.
async fn check_grpc_path_requires_leading_slash(to: SocketAddr) {
    let mut request_head = Vec::new();
    for (name, value) in [
        (":method", "POST"),
        (":scheme", "http"),
        (":path", "Request/request"),
        (":authority", "x"),
        ("content-type", "application/grpc"),
        ("te", "trailers"),
    ] {
        request_head.push(0);
        for text in [name, value] {
            request_head.push(u8::try_from(text.len()).unwrap());
            request_head.extend_from_slice(text.as_bytes());
        }
    }
    let frame = |kind: u8, flags: u8, stream: u8, body: &[u8]| {
        let length = u8::try_from(body.len()).unwrap();
        [&[0, 0, length, kind, flags, 0, 0, 0, stream], body].concat()
    };
    let (settings, headers, data) =
        (frame(4, 0, 0, &[]), frame(1, 4, 1, &request_head), frame(0, 1, 1, &[0; 5]));
    let mut stream = TcpStream::connect(to).await.unwrap();
    let preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
    stream.write_all(&[&preface[..], &settings, &headers, &data].concat()).await.unwrap();
    let mut response = Vec::new();
    let receive = async {
        while !response.windows(12).any(|name| name == b"grpc-message") {
            if stream.read_buf(&mut response).await.unwrap() == 0 {
                break;
            }
        }
    };
    within("a response", READY_TIMEOUT, receive).await;
    // The header `grpc-status: 12` (UNIMPLEMENTED), as two length-prefixed HPACK strings.
    let status = b"\x0bgrpc-status\x0212";
    assert!(response.windows(status.len()).any(|part| part == status), "{response:?}");
}

/// Check 18 in tests/cluster/README.md.
async fn check_responses_are_never_html(auth_cluster: &AuthCluster) {
    let page = format!("{}&type=html&content=%3Cb%3E", config_path("dev", "page"));
    assert_eq!(auth_cluster.request_as("dev", "POST", &page).await.1, "true");
    for (path, is_content) in [
        ("/nacos/v1/cs/configs?dataId=%3Cb%3E&group=g&tenant=dev", false),
        ("/nacos/v1/cs/configs?dataId=a&group=g&tenant=%3Cb%3E", false),
        ("/nacos/v2/cs/config?dataId=%3Cb%3E&group=g&namespaceId=dev", false),
        ("/nacos/v3/client/cs/config?dataId=%3Cb%3E&groupName=g&namespaceId=dev", false),
        ("/nacos/v3/admin/cs/config?dataId=%3Cb%3E&groupName=g&namespaceId=dev", false),
        ("/nacos/v1/ns/instance/list?serviceName=%3Cb%3E&namespaceId=dev", true),
        ("/nacos/%3Cb%3E", false),
        (&*config_path("dev", "page"), true),
    ] {
        for user in ["", "one", "dev"] {
            let headers = [("Accept", "text/html"), ("accessToken", auth_cluster.token(user))];
            let response = auth_cluster.cluster.client(0).get_with(path, &headers).await.unwrap();
            assert_eq!(response.header("x-content-type-options"), Some("nosniff"), "{response:?}");
            let kind = response.header("content-type").unwrap_or_default();
            assert!(!kind.contains("html"), "{path}: {response:?}");
            assert!(is_content || !response.text().contains("<b>"), "{path}: {response:?}");
        }
    }
}

/// Check 17 in tests/cluster/README.md.
async fn check_server_state_is_minimal_for_non_admins(auth_cluster: &AuthCluster) {
    let path = "/nacos/v3/console/server/state";
    let server_state = async |user| {
        let (status, text) = auth_cluster.request_as(user, "GET", path).await;
        assert_eq!(status, 200, "{text}");
        serde_json::from_str::<Map<String, Value>>(&text).unwrap()
    };
    let keys = [
        "version",
        "startup_mode",
        "function_mode",
        "auth_enabled",
        "auth_system_type",
        "auth_admin_request",
        "login_page_enabled",
        "console_ui_enabled",
    ];
    for user in ["", "dev"] {
        assert_eq!(server_state(user).await.keys().collect::<Vec<_>>(), keys);
    }
    assert!(server_state("nacos").await.contains_key("config_retention_days"));
}
