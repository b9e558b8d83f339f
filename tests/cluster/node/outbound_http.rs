//! Outgoing HTTP requests of the server and the CLI: proxies, headers, trust and retries.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::task::JoinSet;

use crate::auth::fixture::{AuthCluster, admin_ok, config_path};
use crate::auth::oidc_tokens::{MockIssuer, Signer, get_with_bearer};
use crate::harness::{Cluster, Options, quorate, quorate_with};

/// The name in the certificate `proxied.pem`. Only [`Proxy`] resolves it.
const HOST: &str = "server.test";
const USER_AGENT: &str = concat!("quorate/", env!("CARGO_PKG_VERSION"));

fn fixture(name: &str) -> String {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures/tls");
    directory.join(name).to_str().unwrap().to_owned()
}

/// A server that records the first request of each connection. With a target, it is a proxy that tunnels
/// every `CONNECT` to that address. It closes all other connections without a response.
struct Proxy {
    url: String,
    requests: Arc<Mutex<Vec<String>>>,
    _task: JoinSet<()>,
}

impl Proxy {
    async fn start(target: Option<SocketAddr>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let requests = Arc::<Mutex<Vec<String>>>::default();
        let (received, mut task) = (Arc::clone(&requests), JoinSet::new());
        task.spawn(async move {
            let mut tunnels = JoinSet::new();
            loop {
                let (mut client, _) = listener.accept().await.unwrap();
                let mut request = String::new();
                while !request.ends_with("\r\n\r\n") {
                    request.push(client.read_u8().await.unwrap().into());
                }
                // Pass the CLI's check of the release, so that it sends the request of its command.
                if request.starts_with("OPTIONS ") {
                    let allow =
                        "HTTP/1.1 200 OK\r\nallow: POST, OPTIONS\r\nconnection: close\r\n\r\n";
                    client.write_all(allow.as_bytes()).await.unwrap();
                    continue;
                }
                let target = target.filter(|_| request.starts_with("CONNECT "));
                received.lock().push(request);
                if let Some(target) = target {
                    let mut server = TcpStream::connect(target).await.unwrap();
                    client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
                    tunnels
                        .spawn(async move { copy_bidirectional(&mut client, &mut server).await });
                }
            }
        });
        Self { url, requests, _task: task }
    }

    /// Returns the request line of each recorded request.
    fn request_lines(&self) -> Vec<String> {
        self.requests.lock().iter().map(|it| it.lines().next().unwrap().to_owned()).collect()
    }
}

/// Starts a node that enforces access control, with these `NAME=VALUE` environment variables.
async fn node_with(options: Options, env_vars: &[String]) -> AuthCluster {
    let home = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::prepare(1, &AuthCluster::options(&home, options)).await;
    let env = ["env", "NO_PROXY=", "no_proxy="].map(str::to_owned);
    cluster.node(0).set_wrapper([&env[..], env_vars].concat());
    cluster.start_all();
    cluster.wait_ready().await;
    AuthCluster::from_cluster(cluster, home).await
}

#[tokio::test]
async fn oidc_requests_use_https_proxy_except_for_loopback() {
    let signer = Signer::ec("key");
    let remote =
        MockIssuer::start_with_url(|_| format!("https://{HOST}"), Some("proxied"), &[&signer])
            .await;
    let proxy = Proxy::start(Some(remote.address)).await;
    let options = Options::default().with("--issuer-ca-file", fixture("proxied-ca.pem"));
    let env_vars = ["HTTPS_PROXY", "HTTP_PROXY"].map(|name| format!("{name}={}", proxy.url));
    let (auth_cluster, path) = (node_with(options, &env_vars).await, config_path("dev", "a"));

    let local = MockIssuer::start(None, &[&signer]).await;
    local.add_to(&auth_cluster).await;
    assert_eq!(get_with_bearer(&auth_cluster, &signer.sign(&local.claims()), &path).await.0, 200);
    assert_eq!(proxy.request_lines(), [""; 0]);
    admin_ok(&auth_cluster.cluster, &["issuer", "remove", "ci"]).await;

    remote.add_to(&auth_cluster).await;
    assert_eq!(get_with_bearer(&auth_cluster, &signer.sign(&remote.claims()), &path).await.0, 200);
    // Expect four requests: `issuer add` and the token check each fetch the discovery document and
    // the keys.
    assert_eq!(proxy.request_lines(), ["CONNECT server.test:443 HTTP/1.1"; 4]);
    for headers in remote.requests.lock().iter() {
        assert_eq!(headers["host"], HOST);
        assert_eq!(headers["user-agent"], USER_AGENT);
    }
}

#[tokio::test]
async fn oidc_requests_use_system_trust_store() {
    let signer = Signer::ec("key");
    let issuer = MockIssuer::start(Some("server"), &[&signer]).await;
    let env_vars = [format!("SSL_CERT_FILE={}", fixture("ca.pem"))];
    let auth_cluster = node_with(Options::default(), &env_vars).await;
    issuer.add_to(&auth_cluster).await;
    assert_eq!(
        get_with_bearer(&auth_cluster, &signer.sign(&issuer.claims()), &config_path("dev", "a"))
            .await
            .0,
        200
    );
}

#[tokio::test]
async fn cli_uses_https_proxy_except_for_loopback() {
    let options = Options::default()
        .with("--tls-certificate-file", fixture("proxied.pem"))
        .with("--tls-key-file", fixture("proxied.key"))
        .with("--allowed-hosts", HOST);
    let cluster = Cluster::start_standalone(&options).await;
    let address = cluster.client(0).address().to_string();
    let proxy = Proxy::start(Some(address.parse().unwrap())).await;
    let ca = fixture("proxied-ca.pem");
    let env_vars = [
        ("HTTPS_PROXY", &*proxy.url),
        ("HTTP_PROXY", &proxy.url),
        ("NO_PROXY", "other.test"),
        ("SSL_CERT_FILE", &ca),
    ];
    quorate_with(&["namespace", "list", "--server", &address], &env_vars, "")
        .await
        .expect_success();
    quorate_with(&["health", "--http", &address], &env_vars, "").await.expect_success();
    assert_eq!(proxy.request_lines(), [""; 0]);

    let server = format!("https://{HOST}");
    let listed = quorate_with(&["namespace", "list", "--server", &server], &env_vars, "").await;
    assert!(listed.expect_success().contains("public"));
    assert_eq!(proxy.request_lines()[0], "CONNECT server.test:8848 HTTP/1.1");
}

#[tokio::test]
async fn cli_fails_over_write_only_if_not_sent() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    let node = format!("http://{}", cluster.client(0).address());
    let reserved = TcpSocket::new_v4().unwrap();
    reserved.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let closed = format!("http://{}", reserved.local_addr().unwrap());
    let broken = Proxy::start(None).await;
    let add = async |id: &str, servers: [&str; 2]| {
        quorate(&["namespace", "add", id, "--server", &servers.join(",")]).await
    };

    add("unsent", [&closed, &node]).await.expect_success();
    let lost = add("lost", [&broken.url, &node]).await;
    assert!(lost.code == Some(1) && lost.stderr.contains("outcome is unknown"), "{lost:?}");
    let requests = broken.requests.lock().clone();
    assert!(requests.len() == 1 && requests[0].starts_with("POST "), "{requests:?}");
    assert!(requests[0].contains(&format!("user-agent: {USER_AGENT}\r\n")), "{requests:?}");
    let failed = add("failed", [&closed, &closed]).await;
    assert!(failed.code == Some(1) && !failed.stderr.contains("unknown"), "{failed:?}");

    // A read moves on to the next server both when its response is lost and when the connection is
    // refused.
    let servers = format!("{},{closed},{node}", broken.url);
    let listed = quorate(&["namespace", "list", "--server", &servers]).await.expect_success();
    assert!(listed.contains("unsent") && !listed.contains("lost"), "{listed}");
}
