//! Peer certificates: migration from the cluster secret, renewal, replacement of the CA, and
//! rejection of other certificates.

use std::io::{Error, Result};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::cluster_secret::secret_file;
use crate::harness::{Cluster, Options, READY_TIMEOUT, Writers, wait_until, within};

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures/tls").join(name)
}

fn certificate(name: &str) -> CertificateDer<'static> {
    CertificateDer::from_pem_file(fixture(&format!("{name}.pem"))).unwrap()
}

/// Connects to a peer port with the client certificate `client_certificate`. Returns the node's certificate if
/// it responds.
async fn connect_peer(to: SocketAddr, client_certificate: &str) -> Result<CertificateDer<'static>> {
    let mut roots = RootCertStore::empty();
    roots.add(certificate("node-ca")).unwrap();
    roots.add(certificate("next-node-ca")).unwrap();
    let key = PrivateKeyDer::from_pem_file(fixture(&format!("{client_certificate}.key"))).unwrap();
    let mut config = ClientConfig::builder_with_provider(default_provider().into())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_client_auth_cert(vec![certificate(client_certificate)], key)
        .unwrap();
    config.alpn_protocols = vec!["h2".into()];
    let name = ServerName::try_from("quorate-peer").unwrap();
    let stream = TcpStream::connect(to).await?;
    let mut stream = TlsConnector::from(Arc::new(config)).connect(name, stream).await?;
    // The HTTP/2 preface and an empty SETTINGS frame.
    stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").await?;
    stream.flush().await?;
    within("a response", READY_TIMEOUT, stream.read_u8()).await?;
    let (_, connection) = stream.get_ref();
    let node_certificate = connection.peer_certificates().and_then(|all| all.first());
    node_certificate.map(|it| it.clone().into_owned()).ok_or_else(|| Error::other("no certificate"))
}

#[tokio::test]
#[ignore = "faults: restarts every node under load"]
async fn cluster_migrates_from_secret_to_certificates_under_load() {
    let home = tempfile::tempdir().unwrap();
    let own = home.path().join("own.pem");
    let save = |name: &str| {
        let read = |end| std::fs::read_to_string(fixture(&format!("{name}.{end}"))).unwrap();
        std::fs::write(&own, format!("{}{}", read("key"), read("pem"))).unwrap();
    };
    save("node");
    let options = Options::default()
        .with("--cluster-secret-file", secret_file(&home, "secret"))
        .with("--issuer-ca-file", fixture("ended-ca.pem").to_str().unwrap());
    let mut cluster = Cluster::start_with(3, &options).await;
    let writers = Writers::start(&cluster.clients(), 4);
    for mode in ["optional", "required"] {
        for at in 0..3 {
            cluster.node(at).stop().await;
            cluster.node(at).set_flag("--peer-certificate-file", own.to_str().unwrap());
            cluster.node(at).set_flag("--peer-ca-file", fixture("node-ca.pem").to_str().unwrap());
            cluster.node(at).set_flag("--peer-tls", mode);
            cluster.node(at).start();
            cluster.wait_ready().await;
            writers.progress(20, READY_TIMEOUT).await;
        }
    }
    for node in cluster.nodes() {
        assert!(!node.log().contains("cluster secret mismatch"), "{}", node.log());
    }
    let to = cluster.nodes()[0].peer_address();
    assert_eq!(connect_peer(to, "node").await.unwrap(), certificate("node"));
    let rejected_calls =
        async || cluster.client(0).metric("quorate_peer_calls_refused_total").await.unwrap();
    // One certificate is from the client CA. The other is from the node CA but is not issued for a
    // node.
    for rejected in ["client", "no-node"] {
        let before = rejected_calls().await;
        assert!(connect_peer(to, rejected).await.is_err(), "{rejected}");
        wait_until("a rejected call", READY_TIMEOUT, async || {
            (rejected_calls().await > before).then_some(())
        })
        .await;
    }
    save("new-node");
    wait_until("the new certificate", READY_TIMEOUT, async || {
        (connect_peer(to, "node").await.unwrap() == certificate("new-node")).then_some(())
    })
    .await;
    writers.progress(20, READY_TIMEOUT).await;
    let history = writers.stop().await;
    cluster.wait_converged().await;
    history.check(cluster.client(0)).await;
    let name = r#"quorate_certificate_expires_timestamp_seconds{setting="issuer_ca_file"}"#;
    assert_eq!(cluster.client(0).metric(name).await.unwrap(), 978_307_200.0);
    for node in cluster.nodes() {
        assert!(
            node.log().contains("issuer_ca_file: certificate \"CN=Quorate tests\" has expired")
        );
    }
}

/// Replaces a file with the concatenation of fixtures.
fn install(file: &Path, fixtures: &[&str]) {
    let read = |name: &&str| std::fs::read_to_string(fixture(name)).unwrap();
    let next = file.with_extension("next");
    std::fs::write(&next, fixtures.iter().map(read).collect::<String>()).unwrap();
    std::fs::rename(&next, file).unwrap();
}

/// Follows "Replace a CA" in docs/security/tls.md.
#[tokio::test]
#[ignore = "faults: waits for certificate reloads"]
async fn peer_ca_is_replaced_under_load() {
    let home = tempfile::tempdir().unwrap();
    let own = home.path().join("own.pem");
    let ca = home.path().join("ca.pem");
    install(&own, &["node.key", "node.pem"]);
    install(&ca, &["node-ca.pem"]);
    let options = Options::default()
        .with("--cluster-secret-file", secret_file(&home, "secret"))
        .with("--peer-certificate-file", own.to_str().unwrap())
        .with("--peer-ca-file", ca.to_str().unwrap())
        .with("--peer-tls", "required");
    let mut cluster = Cluster::start_with(3, &options).await;
    let writers = Writers::start(&cluster.clients(), 2);
    let peers: Vec<_> = (0..3).map(|at| cluster.nodes()[at].peer_address()).collect();
    // Waits until every node presents `expected` to a peer, or with `None` rejects it.
    let wait_for_peers = async |peer_certificate: &str, expected: Option<&str>| {
        let expected = expected.map(certificate);
        for &to in &peers {
            wait_until("a certificate reload", READY_TIMEOUT, async || {
                (connect_peer(to, peer_certificate).await.ok() == expected).then_some(())
            })
            .await;
        }
    };

    install(&ca, &["node-ca.pem", "next-node-ca.pem"]);
    wait_for_peers("next-node", Some("node")).await;
    install(&own, &["next-node.key", "next-node.pem"]);
    wait_for_peers("node", Some("next-node")).await;
    install(&ca, &["next-node-ca.pem"]);
    wait_for_peers("node", None).await;
    for at in 0..3 {
        cluster.node(at).stop().await;
        cluster.node(at).start();
        cluster.wait_ready().await;
        writers.progress(20, READY_TIMEOUT).await;
    }
    wait_for_peers("next-node", Some("next-node")).await;
    let history = writers.stop().await;
    cluster.wait_converged().await;
    history.check(cluster.client(0)).await;
}
