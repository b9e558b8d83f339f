//! The MCP Registry API: its format, paging, secrets, TLS and limits.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::LazyLock;

use jsonschema::Validator;
use serde_json::{Value, json};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;

use super::samples::{MCP, direct_endpoint, escaped, server, server_path};
use crate::auth::fixture::AuthCluster;
use crate::harness::{Client, Cluster, Node, Options, READY_TIMEOUT, wait_until, within};
use crate::node::tls::{TlsClient, connect_plaintext_remote, http_get, with_certificate};

const OFFICIAL: &str = "io.modelcontextprotocol.registry/official";
/// Part of every value that must not be published.
const SECRET: &str = "s3cret";

static SCHEMA: LazyLock<Validator> = LazyLock::new(|| {
    let schema = include_str!("../../fixtures/mcp_registry/responses.schema.json");
    let options = jsonschema::options().should_validate_formats(true);
    options.build(&serde_json::from_str(schema).unwrap()).unwrap()
});

pub(crate) fn with_registry(options: Options) -> Options {
    options
        .with("--mcp-registry-listen", "127.0.0.1:0")
        .with("--mcp-registry-namespaces", "public,team_a")
}

async fn ports(node: &Node) -> Value {
    let path = node.data_dir().join("ports.json");
    let ports = wait_until("the ports", READY_TIMEOUT, async || std::fs::read(&path).ok()).await;
    serde_json::from_slice(&ports).unwrap()
}

pub(crate) async fn registry_address(node: &Node) -> SocketAddr {
    let port = ports(node).await["mcpRegistry"].as_u64().unwrap();
    (Ipv4Addr::LOCALHOST, u16::try_from(port).unwrap()).into()
}

/// Sends a request without credentials, and runs the checks common to all responses.
pub(super) async fn call(client: &Client, method: &str, path: &str, status: u16) -> Value {
    let response = client.call(method, path).await.unwrap();
    assert_eq!(response.status, status, "{method} {path}: {response:?}");
    assert_eq!(response.header("access-control-allow-origin"), Some("*"), "{path}");
    assert_eq!(response.header("content-type"), Some("application/json"), "{path}");
    assert!(!response.text().contains(SECRET), "{path}: {}", response.text());
    let body: Value = serde_json::from_slice(&response.body).unwrap();
    let errors: Vec<_> = SCHEMA.iter_errors(&body).map(|error| error.to_string()).collect();
    assert!(errors.is_empty(), "{path}: {errors:?}");
    assert_eq!(body["error"].is_string(), status != 200, "{path}: {body}");
    body
}

/// Returns `NAME:VERSION` for each entry of a page.
fn keys(page: &Value) -> Vec<String> {
    let entries = page["servers"].as_array().unwrap();
    assert_eq!(page["metadata"]["count"], entries.len());
    let text = |entry: &Value, field| entry["server"][field].as_str().unwrap().to_owned();
    entries.iter().map(|it| format!("{}:{}", text(it, "name"), text(it, "version"))).collect()
}

/// A server with every published field, secrets in each kind of input, and some invalid parts.
fn weather(version: &str) -> Value {
    let mut weather = server("com.example/weather", version, "mcp-streamable");
    let fields = json!({
        "description": "天".repeat(101),
        "websiteUrl": "javascript:alert(1)",
        "repository": {"url": "https://example.com/weather", "source": "github", "id": null},
        "icons": [{"src": "https://example.com/a.png", "sizes": ["48x48"]}, {"src": "http://a/b"}],
        "localServerConfig": {"env": {"A": SECRET}},
        "packages": [
            {"registryType": "npm", "identifier": "@example/weather", "version": "latest",
                "environmentVariables": [{"name": "API_KEY", "value": SECRET}],
                "packageArguments": [{"type": "positional", "value": SECRET, "isSecret": true},
                    {"type": "named", "name": "--units", "value": "metric", "format": null}]},
            {"registryType": "npm"},
        ],
        "remoteServerConfig": {"exportPath": "/backend", "frontEndpointConfigList": [{
            "endpointType": "DIRECT", "endpointData": "mcp.example.com", "protocol": "https",
            "path": format!("/mcp?lang=en&key={SECRET}"),
            "headers": [
                {"name": "X-Team", "value": SECRET},
                {"name": "X-Region", "value": "eu", "isSecret": false},
                {"name": "Authorization", "value": "Bearer {t}", "variables": {"t": {"default": SECRET}}},
            ],
        }]},
    });
    weather.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    weather
}

async fn write(auth: &AuthCluster, method: &str, path: &str) {
    let (status, text) = auth.request_as("nacos", method, path).await;
    assert_eq!(status, 200, "{path}: {text}");
}

async fn populate(auth: &AuthCluster) {
    let endpoint = direct_endpoint(7001);
    for (method, version, latest) in
        [("POST", "1.9", true), ("PUT", "1.10", true), ("PUT", "2", false)]
    {
        let path = server_path("public", &weather(version));
        write(auth, method, &format!("{path}&{endpoint}&latest={latest}")).await;
    }
    let with = |name, field: &str, value: Value| {
        let mut server = server(name, "1", "stdio");
        server[field] = value;
        server
    };
    for (namespace, server) in [
        ("public", server("files", "1", "stdio")),
        ("team_a", server("public/files", "7", "stdio")),
        ("team_a", server("search", "1", "mcp-sse")),
        ("team_a", server("zoo", "1", "http")),
        ("public", with("gone", "status", "deleted".into())),
        ("public", with("off", "enabled", false.into())),
        ("prod", server("private", "1", "stdio")),
    ] {
        let extra = if server["protocol"] == "stdio" { "" } else { &endpoint };
        write(auth, "POST", &format!("{}&{extra}", server_path(namespace, &server))).await;
    }
    auth.wait_applied().await;
}

const ALL: [&str; 6] = [
    "com.example/weather:1.10",
    "com.example/weather:1.9",
    "com.example/weather:2",
    "public/files:1",
    "team-a/search:1",
    "team-a/zoo:1",
];

#[tokio::test]
async fn registry_api_publishes_named_namespaces_in_official_format() {
    let auth = AuthCluster::start_with(3, with_registry(Options::default())).await;
    populate(&auth).await;
    let mut clients = Vec::new();
    for node in auth.cluster.nodes() {
        clients.push(Client::new(registry_address(node).await));
    }
    check_entries(&clients[1]).await;
    check_filters(&clients[2]).await;
    check_errors(&clients[0]).await;
    check_paging(&auth, &clients).await;
}

async fn check_entries(client: &Client) {
    let get = async |name: &str, version: &str| {
        let path = format!("/v0.1/servers/{}/versions/{version}", escaped(name));
        call(client, "GET", &path, 200).await
    };
    let entry = get("com.example/weather", "latest").await;
    let expected = json!({
        "$schema": "https://static.modelcontextprotocol.io/schemas/2025-12-11/server.schema.json",
        "name": "com.example/weather",
        "description": format!("{}…", "天".repeat(99)),
        "version": "1.10",
        "repository": {"url": "https://example.com/weather", "source": "github"},
        "icons": [{"src": "https://example.com/a.png", "sizes": ["48x48"]}],
        "packages": [{
            "registryType": "npm", "identifier": "@example/weather", "transport": {"type": "stdio"},
            "environmentVariables": [{"name": "API_KEY", "isRequired": true, "isSecret": true}],
            "packageArguments": [
                {"type": "positional", "valueHint": "secret", "isRequired": true, "isSecret": true},
                {"type": "named", "name": "--units", "value": "metric"},
            ],
        }],
        "remotes": [{
            "type": "streamable-http",
            "url": "https://mcp.example.com/mcp?lang=en&key={key}",
            "variables": {"key": {"isRequired": true, "isSecret": true}},
            "headers": [
                {"name": "X-Team", "isRequired": true, "isSecret": true},
                {"name": "X-Region", "value": "eu", "isSecret": false},
                {"name": "Authorization", "value": "Bearer {t}", "isSecret": true,
                    "variables": {"t": {"isSecret": true}}},
            ],
        }],
    });
    assert_eq!(entry["server"], expected);
    assert_eq!(entry["_meta"][OFFICIAL]["isLatest"], true);
    let omitted = json!(["websiteUrl", "icons[1]", "packages[1]"]);
    assert_eq!(entry["_meta"]["quorate/source"]["omitted"], omitted);
    assert_eq!(get("com.example/weather", "2").await["_meta"][OFFICIAL]["isLatest"], false);
    let remotes = json!([{"type": "sse", "url": "http://127.0.0.1:7001"}]);
    assert_eq!(get("team-a/search", "1").await["server"]["remotes"], remotes);
    assert_eq!(get("team-a/zoo", "1").await["server"]["remotes"], Value::Null);
    let shadows = json!([{"namespace": "team_a", "name": "public/files"}]);
    assert_eq!(get("public/files", "latest").await["_meta"]["quorate/source"]["shadows"], shadows);

    // The schema must be able to fail.
    for (pointer, value) in [
        ("/server/name", json!("weather")),
        ("/server/description", json!("")),
        ("/server/remotes/0/url", json!("null://a")),
        ("/server/repository/url", json!("not a URL")),
        ("/server/packages/0/transport", Value::Null),
    ] {
        let mut invalid = entry.clone();
        *invalid.pointer_mut(pointer).unwrap() = value;
        assert!(!SCHEMA.is_valid(&invalid), "{pointer}");
    }
}

async fn check_filters(client: &Client) {
    let weather = "servers/com.example%2Fweather/versions";
    for (path, expected) in [
        ("servers", &ALL[..]),
        ("servers?version=latest", &[ALL[0], ALL[3], ALL[4], ALL[5]]),
        ("servers?version=2", &[ALL[2]]),
        ("servers?search=TEAM-A%2FS", &[ALL[4]]),
        ("servers?search=gone", &[]),
        ("servers?search=gone&include_deleted=true", &["public/gone:1"]),
        ("servers?search=gone&updated_since=2020-01-01T08:00:00+08:00", &["public/gone:1"]),
        ("servers?updated_since=2999-01-01T00:00:00Z", &[]),
        ("servers?namespaceId=prod&search=private", &[]),
        (weather, &[ALL[2], ALL[0], ALL[1]]),
        (&format!("{weather}?cursor={}", escaped(ALL[2])), &[ALL[0], ALL[1]]),
    ] {
        for prefix in ["/v0.1", "/v0"] {
            let page = call(client, "GET", &format!("{prefix}/{path}"), 200).await;
            assert_eq!(keys(&page), expected, "{path}");
            assert_eq!(page["metadata"].get("nextCursor"), None, "{path}");
        }
    }
}

async fn check_errors(client: &Client) {
    for (method, path, status) in [
        ("GET", "/v0.1/servers/prod%2Fprivate/versions", 404),
        ("GET", "/v0.1/servers/public%2Foff/versions/1", 404),
        ("GET", "/v0.1/servers/public%2Ffiles/versions/7", 404),
        ("GET", "/v0.1/servers/%FF%2F%00/versions/latest", 404),
        ("GET", "/nacos/v3/admin/ai/mcp/list", 404),
        ("GET", "/metrics", 404),
        ("GET", "/v0.1/servers?limit=0", 400),
        ("GET", "/v0.1/servers?limit=ten", 400),
        ("GET", "/v0.1/servers?cursor=30", 400),
        ("GET", "/v0.1/servers?search=%FF", 400),
        ("GET", "/v0.1/servers?updated_since=yesterday", 400),
        ("POST", "/v0.1/publish", 501),
        ("DELETE", "/v0.1/servers/public%2Ffiles/versions/1", 501),
    ] {
        call(client, method, path, status).await;
    }
    let preflight = client.call("OPTIONS", "/v0.1/servers").await.unwrap();
    assert_eq!(preflight.status, 204);
    assert_eq!(preflight.header("access-control-allow-origin"), Some("*"));
    assert!(preflight.header("access-control-allow-headers").unwrap().contains("Authorization"));
}

/// Each page comes from another node. After the first, the cursor's own version is deleted, and a
/// server is added before it.
async fn check_paging(auth: &AuthCluster, clients: &[Client]) {
    let (mut seen, mut cursor) = (Vec::new(), String::new());
    for (number, client) in clients.iter().enumerate() {
        let path = format!("/v0.1/servers?limit=2&cursor={}", escaped(&cursor));
        let page = call(client, "GET", &path, 200).await;
        seen.extend(keys(&page));
        cursor = page["metadata"]["nextCursor"].as_str().unwrap_or_default().to_owned();
        assert_eq!(cursor.is_empty(), number == 2, "{page}");
        if number == 0 {
            write(auth, "DELETE", &format!("{MCP}?mcpName=com.example/weather&version=1.9")).await;
            for name in ["a.example/one", "a.example/two"] {
                write(auth, "POST", &server_path("public", &server(name, "1", "stdio"))).await;
            }
            auth.wait_applied().await;
        }
    }
    assert_eq!(seen, ALL);
}

#[tokio::test]
async fn registry_api_is_disabled_by_default() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    assert_eq!(ports(&cluster.nodes()[0]).await.get("mcpRegistry"), None);
    assert_eq!(cluster.client(0).get_path("/v0.1/servers").await.unwrap().status, 404);
}

#[tokio::test]
async fn registry_api_applies_tls_and_limits() {
    let options = with_registry(with_certificate().with("--tls", "required"));
    let cluster = Cluster::start_standalone(&options).await;
    let (address, path) = (registry_address(&cluster.nodes()[0]).await, "/v0.1/servers");
    let tls = TlsClient::new("ca.pem", None, "http/1.1").connect(address).await.unwrap();
    assert!(http_get(tls, path).await.unwrap().starts_with("HTTP/1.1 200 "));
    let plaintext = http_get(connect_plaintext_remote(address).await, path).await.unwrap();
    assert!(plaintext.contains("this port requires HTTPS"), "{plaintext}");
    // The node may reset the connection before the client has read the status.
    let long = format!("{path}?search={}", "a".repeat(40_000));
    let response = http_get(TcpStream::connect(address).await.unwrap(), &long).await;
    assert!(response.as_ref().map_or(true, |it| it.starts_with("HTTP/1.1 431 ")), "{response:?}");

    let mut idle = Vec::new();
    for _ in 0..256 {
        idle.push(TcpStream::connect(address).await.unwrap());
    }
    let (mut excess, mut response) = (TcpStream::connect(address).await.unwrap(), String::new());
    within("a rejection", READY_TIMEOUT, excess.read_to_string(&mut response)).await.unwrap();
    assert!(response.starts_with("HTTP/1.1 503 "), "{response:?}");
    assert!(Client::new(cluster.client(0).address()).is_ready().await);
    drop(idle);
    wait_until("a free connection", READY_TIMEOUT, async || {
        Client::new(address).get_path(path).await.ok().filter(|response| response.status == 200)
    })
    .await;
}
