//! Every route that writes an MCP server or agent obeys the namespace's policy. The routes come from
//! the route table.

use serde_json::json;

use super::samples::{A2A, MCP, card, direct_endpoint, grpc_body, parameter, server};
use crate::auth::route_coverage::{routes, with_query};
use crate::harness::{Cluster, GrpcClient, Options};

#[tokio::test]
async fn every_ai_write_obeys_policy() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    let client = cluster.client(0);
    let send = async |method: &str, path: &str, name: &str, version: &str| {
        let server = parameter("serverSpecification", &server(name, version, "mcp-sse"));
        let (card, endpoint) =
            (parameter("agentCard", &card(name, version)), direct_endpoint(7001));
        let query = format!("mcpName={name}&agentName={name}&{server}&{card}&{endpoint}");
        if path.starts_with("/quorate/") {
            let update = json!({"name": name, "action": "disable"});
            return client.post_json(path, &update.to_string()).await.unwrap();
        }
        client.call(method, &with_query(path, &query)).await.unwrap()
    };
    for path in [MCP, A2A] {
        assert_eq!(send("POST", path, "old", "1").await.status, 200);
    }
    let policy = parameter("content", &json!({"rules": [{"approvals": 1}]}));
    let policy = format!("/nacos/v1/cs/configs?group=QUORATE&dataId=policy.json&{policy}");
    assert_eq!(client.call("POST", &policy).await.unwrap().text(), "true");

    let mut writes = routes();
    let is_ai = |path: &str| path.contains("/ai/") || path.starts_with("/quorate/v1/mcp/");
    writes.retain(|(_, path, access)| is_ai(path) && access == "write");
    assert!(writes.len() >= 13, "{writes:?}");
    for (method, path, _) in writes {
        let name = if method == "POST" && path.contains("/ai/") { "new" } else { "old" };
        let response = send(&method, &path, name, "2").await;
        let error = (response.status, response.header("quorate-error"));
        assert_eq!(error, (409, Some("approval_required")), "{method} {path}: {response:?}");
    }
    let mut grpc = GrpcClient::set_up(cluster.nodes()[0].grpc()).await.unwrap();
    for kind in ["ReleaseMcpServerRequest", "ReleaseAgentCardRequest"] {
        let response = grpc.request(kind, &grpc_body(kind, "public", "old", "2")).await.unwrap();
        assert!(!response.is_success() && response.text.contains("1 approval"), "{response:?}");
    }
    // The rejected requests neither added nor removed a fixed endpoint.
    let services = "/nacos/v1/ns/service/list?groupName=mcp-endpoints&pageNo=1&pageSize=9";
    let services = client.get_path(services).await.unwrap();
    assert!(services.text().contains(r#"["old::1"]"#), "{services:?}");
}
