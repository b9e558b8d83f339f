//! An `ai/` permission gives access to its MCP servers and agents, and to nothing else.

use serde_json::{Value, json};

use super::samples::{
    A2A, GRPC_REQUESTS, MCP, card, card_path, direct_endpoint, grpc_body, parameter, server,
    server_path,
};
use crate::auth::fixture::{AuthCluster, FORBIDDEN, PASSWORD, admin_command, admin_ok};
use crate::harness::{GrpcClient, GrpcMessage, READY_TIMEOUT, TestResponse, wait_until};

const OWN: &str = "dev:*:ai/weather";
/// The name of a server and an agent on which no test user has an `ai/` permission.
const HIDDEN: &str = "concealed";

/// Three nodes with the servers and agents `weather` and [`HIDDEN`] in `dev`, and `weather` in
/// `prod`. The user `viewer` has `r` on [`OWN`], and `author` has `rw`.
struct Registry {
    auth: AuthCluster,
    viewer: String,
    author: String,
    /// The IDs of `weather` and [`HIDDEN`] in `dev`.
    ids: [String; 2],
}

impl Registry {
    async fn start() -> Self {
        let auth = AuthCluster::start(3).await;
        let viewer = auth.add_user("viewer", OWN, "r").await;
        let author = auth.add_user("author", OWN, "rw").await;
        let namespace = "/v3/console/core/namespace?customNamespaceId=dev&namespaceName=dev";
        assert_eq!(auth.request_as("nacos", "POST", namespace).await.0, 200);
        let mut this = Self { auth, viewer, author, ids: Default::default() };
        let mut ids = Vec::new();
        for (namespace, name) in [("dev", "weather"), ("dev", HIDDEN), ("prod", "weather")] {
            let path = server_path(namespace, &server(name, "1", "stdio"));
            ids.push(this.ok(this.admin(), "POST", &path).await.as_str().unwrap().to_owned());
            this.ok(this.admin(), "POST", &card_path(namespace, &card(name, "1"))).await;
        }
        this.ids = [ids[0].clone(), ids[1].clone()];
        this.auth.wait_applied().await;
        this
    }

    fn admin(&self) -> &str {
        self.auth.token("nacos")
    }

    async fn call(&self, token: &str, method: &str, path: &str) -> TestResponse {
        let headers = [("accessToken", token)];
        self.auth.cluster.client(0).call_with(method, path, &headers).await.unwrap()
    }

    async fn ok(&self, token: &str, method: &str, path: &str) -> Value {
        let response = self.call(token, method, path).await;
        assert_eq!(response.status, 200, "{method} {path}: {response:?}");
        serde_json::from_slice::<Value>(&response.body).unwrap()["data"].take()
    }

    /// Asserts a denial, and returns its headers and body.
    async fn denied(&self, token: &str, method: &str, path: &str) -> String {
        let response = self.call(token, method, path).await;
        let is_denied = response.status == 403 && response.text().contains(FORBIDDEN);
        assert!(is_denied, "{method} {path}: {response:?}");
        format!("{:?} {}", response.headers, response.text())
    }

    async fn grpc(&self, node: usize) -> GrpcClient {
        GrpcClient::set_up(self.auth.cluster.nodes()[node].grpc()).await.unwrap()
    }

    async fn change_role(&self, command: &str, resource: &str, actions: &str) {
        admin_ok(&self.auth.cluster, &["role", command, "author", resource, actions]).await;
    }

    /// Returns the number of instances in a service of `dev`.
    async fn instances(&self, service: &str) -> usize {
        let path = format!("/nacos/v1/ns/instance/list?namespaceId=dev&serviceName={service}");
        let response = self.call(self.admin(), "GET", &path).await;
        serde_json::from_slice::<Value>(&response.body).unwrap()["hosts"].as_array().unwrap().len()
    }
}

async fn request(grpc: &mut GrpcClient, token: &str, kind: &str, body: &Value) -> GrpcMessage {
    let response = grpc.request_as(token, kind, body).await.unwrap();
    assert_ne!(response.kind, "ErrorResponse", "{kind}: {response:?}");
    response
}

#[tokio::test]
async fn ai_permission_covers_only_its_name() {
    let registry = Registry::start().await;
    check_viewer_reads_only_its_name(&registry).await;
    check_grpc_requests_are_authorized(&registry).await;
    check_author_cannot_write_other_names(&registry).await;
    check_other_permissions_and_router_headers(&registry).await;
    check_permission_is_explained(&registry).await;
    check_references_need_naming_permission(&registry).await;
    check_endpoints_end_with_permission(&registry).await;
}

async fn check_viewer_reads_only_its_name(registry: &Registry) {
    let (viewer, [own_id, hidden_id]) = (&*registry.viewer, &registry.ids);
    for api in ["/nacos/v3/admin/ai", "/v3/console/ai"] {
        for (route, own, hidden) in [
            ("mcp?mcpName", "weather", HIDDEN),
            ("mcp?mcpId", own_id, hidden_id),
            ("a2a?agentName", "weather", HIDDEN),
        ] {
            let path = |namespace, name| format!("{api}/{route}={name}&namespaceId={namespace}");
            assert_eq!(registry.ok(viewer, "GET", &path("dev", own)).await["name"], "weather");
            registry.denied(viewer, "GET", &path("prod", own)).await;
            registry.denied(viewer, "DELETE", &path("dev", own)).await;
            let denial = registry.denied(viewer, "GET", &path("dev", hidden)).await;
            assert_eq!(denial.contains(HIDDEN), hidden == HIDDEN, "{denial}");
        }
        for kind in ["mcp", "a2a"] {
            let list = |namespace| format!("{api}/{kind}/list?pageSize=1&namespaceId={namespace}");
            let page = registry.ok(viewer, "GET", &list("dev")).await;
            assert_eq!(page["totalCount"], 1, "{page}");
            assert_eq!(page["pageItems"][0]["name"], "weather");
            assert_eq!(registry.ok(viewer, "GET", &list("prod")).await["totalCount"], 0);
            assert_eq!(registry.ok(registry.admin(), "GET", &list("dev")).await["totalCount"], 2);
        }
    }
    registry.denied(viewer, "PUT", &server_path("dev", &server("weather", "2", "stdio"))).await;
    registry.denied(viewer, "PUT", &card_path("dev", &card("weather", "2"))).await;
}

async fn check_grpc_requests_are_authorized(registry: &Registry) {
    let mut grpc = registry.grpc(1).await;
    for (kind, _) in GRPC_REQUESTS {
        let own = grpc_body(kind, "dev", "weather", "1");
        let response = request(&mut grpc, &registry.viewer, kind, &own).await;
        let expected = if kind.starts_with("Query") { 0 } else { 403 };
        assert_eq!(response.error_code(), expected, "{kind}: {response:?}");
        assert_eq!(request(&mut grpc, "", kind, &own).await.error_code(), 403, "{kind}");
        for (namespace, name) in [("dev", HIDDEN), ("prod", "weather")] {
            let other = grpc_body(kind, namespace, name, "1");
            let response = request(&mut grpc, &registry.author, kind, &other).await;
            assert_eq!(response.error_code(), 403, "{kind} {namespace}: {response:?}");
        }
    }
}

/// The name in the request is permitted, but the document has another name or ID.
async fn check_author_cannot_write_other_names(registry: &Registry) {
    let (author, hidden_id) = (&*registry.author, &registry.ids[1]);
    let mut grpc = registry.grpc(2).await;
    for kind in ["ReleaseMcpServerRequest", "ReleaseAgentCardRequest"] {
        let mut body = grpc_body(kind, "dev", HIDDEN, "9");
        (body["mcpName"], body["agentName"]) = ("weather".into(), "weather".into());
        let response = request(&mut grpc, author, kind, &body).await;
        assert!(matches!(response.error_code(), 400 | 403), "{kind}: {response:?}");
    }
    let mut foreign_id = server("weather", "9", "stdio");
    foreign_id["id"] = hidden_id.as_str().into();
    for path in [
        format!("{}&mcpName=weather", server_path("dev", &server(HIDDEN, "9", "stdio"))),
        format!("{}&agentName=weather", card_path("dev", &card(HIDDEN, "9"))),
        server_path("dev", &foreign_id),
    ] {
        for method in ["POST", "PUT"] {
            let response = registry.call(author, method, &path).await;
            assert!((400..500).contains(&response.status), "{method} {path}: {response:?}");
        }
    }
    let update = json!({"namespace": "dev", "name": HIDDEN, "action": "disable"}).to_string();
    let (client, headers) = (registry.auth.cluster.client(0), [("accessToken", author)]);
    let response = client.send_bytes("POST", "/quorate/v1/mcp/update", &headers, update.into());
    assert_eq!(response.await.unwrap().status, 403);
    let delete = format!("{MCP}?namespaceId=dev&mcpName=weather&mcpId={hidden_id}");
    assert_ne!(registry.call(author, "DELETE", &delete).await.status, 200);
    registry.auth.wait_applied().await;
    for path in [format!("{MCP}/list?namespaceId=dev"), format!("{A2A}/list?namespaceId=dev")] {
        let page = registry.ok(registry.admin(), "GET", &path).await;
        for item in [&page["pageItems"][0], &page["pageItems"][1]] {
            assert_eq!(item["versionDetails"].as_array().map(Vec::len), Some(1), "{page}");
        }
    }
}

async fn check_other_permissions_and_router_headers(registry: &Registry) {
    let own_config = "/nacos/v1/cs/configs?tenant=dev&group=agent&dataId=weather";
    registry.denied(&registry.author, "GET", own_config).await;
    let path = format!("{MCP}?namespaceId=dev&mcpName=weather");
    // `dev` has `dev:*:*`, and `one` has only a `config/` permission.
    registry.ok(registry.auth.token("dev"), "GET", &path).await;
    let prod = format!("{MCP}?namespaceId=prod&mcpName=weather");
    registry.denied(registry.auth.token("one"), "GET", &prod).await;

    // nacos-mcp-router sends the password in headers, and writes the detail back in a form.
    let client = registry.auth.cluster.client(0);
    for (user, password, statuses) in [
        ("author", PASSWORD, [200, 200]),
        ("viewer", PASSWORD, [200, 403]),
        ("author", "x", [403; 2]),
    ] {
        let form = ("Content-Type", "application/x-www-form-urlencoded");
        let headers = [("userName", user), ("password", password), form];
        let read = client.get_with(&path, &headers).await.unwrap();
        let detail = registry.ok(registry.admin(), "GET", &path).await;
        let body = format!("namespaceId=dev&{}", parameter("serverSpecification", &detail));
        let written = client.send_bytes("PUT", MCP, &headers, body.into()).await.unwrap();
        assert_eq!([read.status, written.status], statuses, "{user}: {written:?}");
    }
}

async fn check_permission_is_explained(registry: &Registry) {
    let path = format!("{A2A}?namespaceId=dev&agentName=other");
    let response = registry.call(&registry.viewer, "GET", &path).await;
    assert_eq!(
        response.header("quorate-error-details"),
        Some("action=read&resource=dev%3ADEFAULT_GROUP%3Aai%2Fother")
    );
    let me =
        registry.call(&registry.author, "GET", "/quorate/v1/me?namespace=dev&ai=weather").await;
    let me: Value = serde_json::from_slice(&me.body).unwrap();
    let expected = json!({"configs": "", "services": "", "ai": "rw", "isAdministered": false});
    assert_eq!(me["permissions"]["dev"], expected);
    assert_eq!((&me["key"], &me["aiRegistry"]), (&json!("rw"), &json!(true)));
    let cluster = &registry.auth.cluster;
    let roles = admin_ok(cluster, &["role", "list"]).await;
    assert!(roles.contains(OWN) && !roles.contains("grants nothing"), "{roles}");
    let grant = admin_command(cluster, &["role", "grant", "x", "dev:orders:ai/*", "r"]).await;
    assert!(grant.expect_failure().contains("their group is always DEFAULT_GROUP"));
}

async fn check_references_need_naming_permission(registry: &Registry) {
    let author = &*registry.author;
    let remote = |version| server("weather", version, "mcp-sse");
    let direct = format!("{}&{}", server_path("dev", &remote("direct")), direct_endpoint(7004));
    registry.ok(author, "PUT", &direct).await;
    let reference = |namespace, group, name| json!({"namespaceId": namespace, "groupName": group, "serviceName": name});
    let with_backend = |data: &Value| {
        let endpoint = parameter("endpointSpecification", &json!({"type": "REF", "data": data}));
        format!("{}&{endpoint}", server_path("dev", &remote("ref")))
    };
    let mut grpc = registry.grpc(0).await;
    for other in [
        reference("dev", "DEFAULT_GROUP", "orders"),
        reference("dev", "DEFAULT_GROUP", "weather"),
        reference("dev", "mcp-endpoints", "concealed::1"),
    ] {
        registry.denied(author, "PUT", &with_backend(&other)).await;
        let mut frontend = remote("ref");
        frontend["remoteServerConfig"] =
            json!({"frontEndpointConfigList": [{"endpointType": "REF", "endpointData": other}]});
        let path = format!("{}&{}", server_path("dev", &frontend), direct_endpoint(7004));
        registry.denied(author, "PUT", &path).await;
    }
    let foreign = with_backend(&reference("prod", "mcp-endpoints", "weather::1"));
    assert!(matches!(registry.call(author, "PUT", &foreign).await.status, 400 | 403));

    // Adding the reference requires read permission on the service. Later edits do not.
    let orders = with_backend(&reference("dev", "DEFAULT_GROUP", "orders"));
    registry.change_role("grant", "dev:*:naming/orders", "r").await;
    registry.ok(author, "PUT", &orders).await;
    registry.change_role("revoke", "dev:*:naming/orders", "r").await;
    registry.ok(author, "PUT", &orders).await;
    let kind = "McpServerEndpointRequest";
    let register = grpc_body(kind, "dev", "weather", "ref");
    assert_eq!(request(&mut grpc, author, kind, &register).await.error_code(), 403);
    registry.change_role("grant", "dev:*:naming/orders", "w").await;
    assert!(request(&mut grpc, author, kind, &register).await.is_success());
    let path = format!("{MCP}?namespaceId=dev&mcpName=weather&version=ref");
    let detail = registry.ok(&registry.viewer, "GET", &path).await;
    assert_eq!(detail["backendEndpoints"][0]["port"], 7001, "{detail}");

    // Revoking `naming/` removes only the endpoint that depends on it.
    for (kind, _) in GRPC_REQUESTS.into_iter().filter(|(kind, _)| !kind.starts_with("Query")) {
        let response =
            request(&mut grpc, author, kind, &grpc_body(kind, "dev", "weather", "live")).await;
        assert!(response.is_success(), "{kind}: {response:?}");
    }
    registry.change_role("revoke", "dev:*:naming/orders", "w").await;
    wait_for_instances(registry, "orders", 0).await;
    for service in ["mcp-endpoints@@weather::live", "agent-endpoints@@weather::live"] {
        assert_eq!(registry.instances(service).await, 1, "{service}");
    }
}

async fn check_endpoints_end_with_permission(registry: &Registry) {
    let mut grpc = registry.grpc(0).await;
    for kind in ["ReleaseMcpServerRequest", "McpServerEndpointRequest", "AgentEndpointRequest"] {
        let body = grpc_body(kind, "dev", "weather", "last");
        assert!(request(&mut grpc, &registry.author, kind, &body).await.is_success(), "{kind}");
    }
    let services = ["mcp-endpoints@@weather::last", "agent-endpoints@@weather::last"];
    for service in services {
        wait_for_instances(registry, service, 1).await;
    }
    registry.change_role("revoke", OWN, "w").await;
    for service in services {
        wait_for_instances(registry, service, 0).await;
    }
    let kind = "QueryMcpServerRequest";
    let body = grpc_body(kind, "dev", "weather", "last");
    assert!(request(&mut grpc, &registry.author, kind, &body).await.is_success());
}

async fn wait_for_instances(registry: &Registry, service: &str, count: usize) {
    wait_until(&format!("{count} instances of {service}"), READY_TIMEOUT, async || {
        (registry.instances(service).await == count).then_some(())
    })
    .await;
}
