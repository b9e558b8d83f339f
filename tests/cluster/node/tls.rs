//! TLS on the client ports: optional and required modes, client certificates and certificate
//! reloading.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use anyhow::Result;
use futures_util::future::BoxFuture;
use hyper::Uri;
use hyper_util::rt::TokioIo;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::task::JoinSet;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::codegen::Service;
use tonic::transport::Endpoint;

use crate::auth::fixture::UNAUTHENTICATED;
use crate::harness::{
    Cluster, GrpcClient, Key, Options, READY_TIMEOUT, quorate, wait_until, wait_until_eq, within,
};

pub(super) fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures/tls").join(name)
}

fn text(path: &Path) -> String {
    path.to_str().unwrap().to_owned()
}

/// A TLS client with its trusted CA and optional client certificate.
#[derive(Clone)]
pub(crate) struct TlsClient(TlsConnector);

impl TlsClient {
    pub(crate) fn new(ca: &str, client_certificate: Option<&str>, protocol: &str) -> Self {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(fixture(ca)).unwrap()).unwrap();
        let config = ClientConfig::builder_with_provider(default_provider().into())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots);
        let mut config = match client_certificate {
            None => config.with_no_client_auth(),
            Some(name) => {
                let chain =
                    vec![CertificateDer::from_pem_file(fixture(&format!("{name}.pem"))).unwrap()];
                let key = PrivateKeyDer::from_pem_file(fixture(&format!("{name}.key"))).unwrap();
                config.with_client_auth_cert(chain, key).unwrap()
            }
        };
        config.alpn_protocols = vec![protocol.into()];
        Self(Arc::new(config).into())
    }

    pub(crate) async fn connect(
        &self,
        address: SocketAddr,
    ) -> std::io::Result<TlsStream<TcpStream>> {
        let stream = TcpStream::connect(address).await?;
        self.0.connect(ServerName::try_from("localhost").unwrap(), stream).await
    }
}

/// A TLS connector for gRPC channels.
struct GrpcTlsConnector(TlsClient, SocketAddr);

impl Service<Uri> for GrpcTlsConnector {
    type Response = TokioIo<TlsStream<TcpStream>>;
    type Error = std::io::Error;
    type Future = BoxFuture<'static, std::io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let (trust, address) = (self.0.clone(), self.1);
        Box::pin(async move { trust.connect(address).await.map(TokioIo::new) })
    }
}

/// Sends a GET request over `stream`, and returns the raw response.
pub(crate) async fn http_get<S: AsyncReadExt + AsyncWriteExt + Unpin>(
    mut stream: S,
    path: &str,
) -> Result<String> {
    let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut response = Vec::new();
    within("a response", READY_TIMEOUT, stream.read_to_end(&mut response)).await?;
    Ok(String::from_utf8(response)?)
}

const HEALTH: &str = "/nacos/v1/console/health/liveness";

/// Opens a plaintext connection from a source address that the node does not treat as local.
pub(crate) async fn connect_plaintext_remote(to: SocketAddr) -> TcpStream {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.6:0".parse().unwrap()).unwrap();
    socket.connect(to).await.unwrap()
}

pub(crate) fn with_certificate() -> Options {
    Options::default()
        .with("--tls-certificate-file", text(&fixture("server.pem")))
        .with("--tls-key-file", text(&fixture("server.key")))
}

/// Check 57 in tests/cluster/README.md.
#[tokio::test]
async fn port_accepts_plaintext_and_tls() {
    let cluster = Cluster::start_standalone(&with_certificate()).await;
    let (http, grpc) = (cluster.client(0).address(), cluster.nodes()[0].grpc());
    let trust = TlsClient::new("ca.pem", None, "http/1.1");
    let response = http_get(trust.connect(http).await.unwrap(), HEALTH).await.unwrap();
    assert!(response.starts_with("HTTP/1.1 200 "), "{response}");
    let response = http_get(connect_plaintext_remote(http).await, HEALTH).await.unwrap();
    assert!(response.starts_with("HTTP/1.1 200 "), "{response}");

    let key = Key::new("secret");
    let to = GrpcTlsConnector(TlsClient::new("ca.pem", None, "h2"), grpc);
    let channel = Endpoint::from_static("http://localhost").connect_with_connector(to).await;
    let mut secure = GrpcClient::set_up_on_channel(channel.unwrap()).await.unwrap();
    let mut plain = GrpcClient::set_up(grpc).await.unwrap();
    assert!(secure.publish(&key, "whispered").await.unwrap().is_success());
    assert_eq!(plain.query(&key).await.unwrap().as_deref(), Some("whispered"));
    // A client that does not trust the CA fails the handshake.
    assert!(TlsClient::new("other-ca.pem", None, "http/1.1").connect(http).await.is_err());
}

#[tokio::test]
#[ignore = "load: opens many connections"]
async fn idle_tls_listener_uses_little_memory() {
    const LISTENERS: u64 = 400;
    const MAX_BYTES: u64 = 25_000;
    let cluster = Cluster::start_standalone(&with_certificate()).await;
    let (node, trust) = (&cluster.nodes()[0], TlsClient::new("ca.pem", None, "h2"));
    let listener = async |number| {
        let to = GrpcTlsConnector(trust.clone(), node.grpc());
        let channel = Endpoint::from_static("http://localhost").connect_with_connector(to).await;
        let mut client = GrpcClient::set_up_on_channel(channel.unwrap()).await.unwrap();
        client.listen(&[(&Key::new(format!("key-{number}")), "")]).await.unwrap();
        client
    };
    // Exclude the first connection, which pages in code from disk.
    let mut listeners = vec![listener(0).await];
    let before = node.resident_bytes();
    for number in 1..=LISTENERS {
        listeners.push(listener(number).await);
    }
    let bytes_per_listener = node.resident_bytes().saturating_sub(before) / LISTENERS;
    println!("an idle listener over TLS takes {bytes_per_listener} bytes");
    assert!(bytes_per_listener <= MAX_BYTES, "{bytes_per_listener} bytes");
}

/// Check 57 in tests/cluster/README.md.
#[tokio::test]
async fn required_tls_allows_plaintext_only_from_localhost() {
    let cluster = Cluster::start_standalone(&with_certificate().with("--tls", "required")).await;
    let (http, grpc) = (cluster.client(0).address(), cluster.nodes()[0].grpc());
    let response = http_get(connect_plaintext_remote(http).await, HEALTH).await.unwrap();
    assert!(
        response.starts_with("HTTP/1.1 400 ") && response.ends_with("this port requires HTTPS;"),
        "{response}"
    );
    let mut stream = connect_plaintext_remote(grpc).await;
    stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await.unwrap();
    let mut response = Vec::new();
    drop(within("the connection to close", READY_TIMEOUT, stream.read_to_end(&mut response)).await);
    assert_eq!(response, b"");
    assert!(cluster.client(0).is_ready().await);
}

/// Check 27 in tests/cluster/README.md.
#[tokio::test]
async fn client_certificate_admits_but_does_not_authenticate() {
    let options = with_certificate()
        .with("--tls", "required")
        .with("--auth", "enforce")
        .with("--tls-client-ca-file", text(&fixture("ca.pem")));
    let cluster = Cluster::start_standalone(&options).await;
    let http = cluster.client(0).address();
    let client_certificate = TlsClient::new("ca.pem", Some("client"), "http/1.1");
    let response = http_get(client_certificate.connect(http).await.unwrap(), HEALTH).await.unwrap();
    assert!(response.starts_with("HTTP/1.1 200 "), "{response}");
    // A client certificate does not authenticate a user, even though this one's subject is the
    // administrator's name.
    let path = "/nacos/v3/auth/user/list?pageNo=1&pageSize=9";
    let response = http_get(client_certificate.connect(http).await.unwrap(), path).await.unwrap();
    assert!(
        response.starts_with("HTTP/1.1 403 ") && response.contains(UNAUTHENTICATED),
        "{response}"
    );
    for client_certificate in [None, Some("other")] {
        let is_rejected =
            match TlsClient::new("ca.pem", client_certificate, "http/1.1").connect(http).await {
                Ok(stream) => http_get(stream, HEALTH).await.is_err(),
                Err(_) => true,
            };
        assert!(is_rejected, "{client_certificate:?}");
    }
}

/// Check 56 in tests/cluster/README.md.
#[tokio::test]
#[ignore = "faults: waits for certificate reloads"]
async fn certificate_is_reloaded_unless_invalid() {
    let home = tempfile::tempdir().unwrap();
    // The key and the certificate are in one file.
    let file = home.path().join("both.pem");
    let save = |name: &str| {
        let read = |end| std::fs::read_to_string(fixture(&format!("{name}.{end}"))).unwrap();
        std::fs::write(&file, format!("{}{}", read("key"), read("pem"))).unwrap();
    };
    save("server");
    let cluster =
        Cluster::start_standalone(&Options::default().with("--tls-certificate-file", text(&file)))
            .await;
    let http = cluster.client(0).address();
    let [old, new] = ["ca.pem", "other-ca.pem"].map(|ca| TlsClient::new(ca, None, "http/1.1"));
    assert!(old.connect(http).await.is_ok());
    std::fs::write(&file, "-----BEGIN").unwrap();
    wait_until("a line in the log", READY_TIMEOUT, async || {
        cluster.nodes()[0].log().contains("cannot reload TLS certificates").then_some(())
    })
    .await;
    assert!(old.connect(http).await.is_ok());
    save("other");
    wait_until("the new certificate", READY_TIMEOUT, async || new.connect(http).await.ok()).await;
    assert!(old.connect(http).await.is_err());
}

#[tokio::test]
#[ignore = "faults: waits for certificate reloads"]
async fn replaced_client_ca_is_rejected_for_new_connections() {
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("ca.pem");
    let trust = |names: &[&str]| {
        let read = |name: &&str| std::fs::read_to_string(fixture(name)).unwrap();
        let next = home.path().join("next");
        std::fs::write(&next, names.iter().map(read).collect::<String>()).unwrap();
        std::fs::rename(&next, &file).unwrap();
    };
    trust(&["ca.pem"]);
    let options =
        with_certificate().with("--tls", "required").with("--tls-client-ca-file", text(&file));
    let cluster = Cluster::start_standalone(&options).await;
    let is_accepted = async |certificate: &str| {
        let client = TlsClient::new("ca.pem", Some(certificate), "http/1.1");
        match client.connect(cluster.client(0).address()).await {
            Ok(stream) => http_get(stream, HEALTH).await.is_ok_and(|it| it.contains(" 200 ")),
            Err(_) => false,
        }
    };
    let old_client = TlsClient::new("ca.pem", Some("client"), "h2");
    let to = GrpcTlsConnector(old_client, cluster.nodes()[0].grpc());
    let channel = Endpoint::from_static("http://localhost").connect_with_connector(to).await;
    let mut connected = GrpcClient::set_up_on_channel(channel.unwrap()).await.unwrap();

    // The certificate `node` is from another CA, and is also valid for clients.
    trust(&["node-ca.pem"]);
    wait_until_eq(true, async || is_accepted("node").await).await;
    assert!(!is_accepted("client").await);
    assert!(connected.publish(&Key::new("open"), "x").await.unwrap().is_success());

    trust(&["ca.pem", "node-ca.pem"]);
    wait_until_eq(true, async || is_accepted("client").await).await;
    assert!(is_accepted("node").await);
}

/// Opens more idle connections than the limit on concurrent handshakes.
/// Check 28 in tests/cluster/README.md.
#[tokio::test]
#[ignore = "faults: waits for the handshake timeout"]
async fn idle_connections_time_out_without_blocking_others() {
    let cluster = Cluster::start_standalone(&with_certificate()).await;
    let http = cluster.client(0).address();
    let mut idle = Vec::new();
    for _ in 0..300 {
        let mut stream = TcpStream::connect(http).await.unwrap();
        // Half of them start a handshake.
        if idle.len() % 2 == 0 {
            stream.write_all(&[0x16, 3, 1]).await.unwrap();
        }
        idle.push(stream);
    }
    let trust = TlsClient::new("ca.pem", None, "http/1.1");
    let response = http_get(trust.connect(http).await.unwrap(), HEALTH).await.unwrap();
    assert!(response.starts_with("HTTP/1.1 200 "), "{response}");
    for mut stream in idle {
        let ended =
            within("the connection to close", Duration::from_secs(30), stream.read(&mut [0; 16]))
                .await;
        assert!(matches!(ended, Ok(0) | Err(_)), "{ended:?}");
    }
}

/// Starts a proxy on 127.0.0.1. The certificate is valid for localhost, but test nodes use other
/// loopback addresses.
async fn start_localhost_proxy(to: SocketAddr, tasks: &mut JoinSet<()>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tasks.spawn(async move {
        while let Ok((mut from, _)) = listener.accept().await {
            let mut stream = TcpStream::connect(to).await.unwrap();
            // Either side may close first.
            drop(tokio::io::copy_bidirectional(&mut from, &mut stream).await);
        }
    });
    address
}

#[tokio::test]
async fn cli_verifies_server_certificate() {
    let cluster = Cluster::start_standalone(&with_certificate()).await;
    let mut tasks = JoinSet::new();
    let server = start_localhost_proxy(cluster.client(0).address(), &mut tasks).await;
    let server = format!("https://{server}");
    let (ca, other) = (text(&fixture("ca.pem")), text(&fixture("other-ca.pem")));
    let status = quorate(&["cluster", "--server", &server, "--ca-file", &ca, "status"])
        .await
        .expect_success();
    assert!(status.contains("leader"), "{status}");
    let error = quorate(&["cluster", "--server", &server, "--ca-file", &other, "status"]).await;
    let error = error.expect_failure();
    assert!(error.contains("--ca-file"), "{error}");
}

#[tokio::test]
async fn cli_presents_client_certificate() {
    let [ca, certificate, key] =
        ["ca.pem", "client.pem", "client.key"].map(|it| text(&fixture(it)));
    let options = with_certificate().with("--tls", "required").with("--tls-client-ca-file", &ca);
    let cluster = Cluster::start_standalone(&options).await;
    let mut tasks = JoinSet::new();
    let server =
        format!("https://{}", start_localhost_proxy(cluster.client(0).address(), &mut tasks).await);
    let status = async |extra: &[&str]| {
        quorate(&[&["cluster", "status", "--server", &server, "--ca-file", &ca], extra].concat())
            .await
    };
    let shown =
        status(&["--certificate-file", &certificate, "--key-file", &key]).await.expect_success();
    assert!(shown.contains("leader"), "{shown}");
    for (given, missing) in
        [(&[][..], "--certificate-file"), (&["--certificate-file", &certificate], "--key-file")]
    {
        let error = status(given).await.expect_failure();
        assert!(error.contains(missing), "{error}");
    }
}
