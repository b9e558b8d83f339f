//! Peer certificates: migration from the cluster secret, renewal, and rejection of other
//! certificates.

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

use crate::harness::{Cluster, Options, READY, Writers, wait_until, within};
use crate::secret::secret_file;

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures/tls").join(name)
}

fn certificate(name: &str) -> CertificateDer<'static> {
    CertificateDer::from_pem_file(fixture(&format!("{name}.pem"))).unwrap()
}

/// Connects to a peer port with the client certificate `shown`. Returns the node's certificate if
/// it responds.
async fn meet(to: SocketAddr, shown: &str) -> Result<CertificateDer<'static>> {
    let mut roots = RootCertStore::empty();
    roots.add(certificate("node-ca")).unwrap();
    let key = PrivateKeyDer::from_pem_file(fixture(&format!("{shown}.key"))).unwrap();
    let mut config = ClientConfig::builder_with_provider(default_provider().into())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_client_auth_cert(vec![certificate(shown)], key)
        .unwrap();
    config.alpn_protocols = vec!["h2".into()];
    let name = ServerName::try_from("quorate-peer").unwrap();
    let stream = TcpStream::connect(to).await?;
    let mut stream = TlsConnector::from(Arc::new(config)).connect(name, stream).await?;
    // The HTTP/2 preface and an empty SETTINGS frame.
    stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").await?;
    stream.flush().await?;
    within("an answer", READY, stream.read_u8()).await?;
    let (_, connection) = stream.get_ref();
    let theirs = connection.peer_certificates().and_then(|all| all.first());
    theirs.map(|it| it.clone().into_owned()).ok_or_else(|| Error::other("no certificate"))
}

#[tokio::test]
async fn nodes_change_from_the_secret_to_certificates_under_load() {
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
    let mut all = Cluster::start_with(3, &options).await;
    let writers = Writers::start(&all.clients(), 4);
    for is_required in ["optional", "required"] {
        for at in 0..3 {
            all.node(at).stop().await;
            all.node(at).set_flag("--peer-certificate-file", own.to_str().unwrap());
            all.node(at).set_flag("--peer-ca-file", fixture("node-ca.pem").to_str().unwrap());
            all.node(at).set_flag("--peer-tls", is_required);
            all.node(at).start();
            all.ready().await;
            writers.progress(20, READY).await;
        }
    }
    for node in all.nodes() {
        assert!(!node.log().contains("cluster secret mismatch"), "{}", node.log());
    }
    let to = all.nodes()[0].peer_address();
    assert_eq!(meet(to, "node").await.unwrap(), certificate("node"));
    let counted = async || all.client(0).metric("quorate_peer_calls_refused_total").await.unwrap();
    // One certificate is from the client CA. The other is from the node CA but is not issued for a
    // node.
    for stranger in ["client", "no-node"] {
        let before = counted().await;
        assert!(meet(to, stranger).await.is_err(), "{stranger}");
        wait_until("a refused call", READY, async || (counted().await > before).then_some(()))
            .await;
    }
    save("new-node");
    wait_until("the new certificate", READY, async || {
        (meet(to, "node").await.unwrap() == certificate("new-node")).then_some(())
    })
    .await;
    writers.progress(20, READY).await;
    let history = writers.stop().await;
    all.agree().await;
    history.check(all.client(0)).await;
    let name = r#"quorate_certificate_expires_timestamp_seconds{setting="issuer_ca_file"}"#;
    assert_eq!(all.client(0).metric(name).await.unwrap(), 978_307_200.0);
    for node in all.nodes() {
        assert!(
            node.log().contains("issuer_ca_file: certificate \"CN=Quorate tests\" has expired")
        );
    }
}
