//! Tests of peer authentication with secrets and certificates.

use std::path::Path;
use std::pin::pin;

use futures_util::future::{Either, select};
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use super::*;

fn security(secrets: &str) -> PeerSecurity {
    let secrets: Vec<_> = secrets.split(' ').map(str::to_owned).collect();
    PeerSecurity::new(&secrets, None).unwrap()
}

/// Connects two nodes, and returns the client's and the server's result.
async fn connect_pair(
    client: &PeerSecurity,
    server: &PeerSecurity,
) -> (Result<Stream, PeerConnectError>, Result<Stream, PeerConnectError>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let accepted = async {
        let (stream, _) = listener.accept().await.unwrap();
        server.accept(stream).await
    };
    tokio::join!(client.connect(&address, HANDSHAKE_TIMEOUT), accepted)
}

#[tokio::test]
async fn nodes_connect_with_same_secret() {
    let (one, other) = connect_pair(&security("same"), &security("same")).await;
    let (Ok(Stream::Right(mut one)), Ok(Stream::Right(mut other))) = (one, other) else {
        panic!("no connection")
    };
    one.write_all(b"hello").await.unwrap();
    one.flush().await.unwrap();
    let mut received = [0; 5];
    other.read_exact(&mut received).await.unwrap();
    assert_eq!(&received, b"hello");
}

#[tokio::test]
async fn secret_rotates_without_downtime() {
    for (one, other, connects) in [
        ("old new", "old", true),
        ("old new", "new old", true),
        ("new", "new old", true),
        ("new old", "old", false),
        ("new", "old", false),
    ] {
        let (dialed, accepted) = connect_pair(&security(one), &security(other)).await;
        assert_eq!(dialed.is_ok() && accepted.is_ok(), connects, "{one} {other}");
        let (dialed, accepted) = connect_pair(&security(other), &security(one)).await;
        assert_eq!(dialed.is_ok() && accepted.is_ok(), connects, "{other} {one}");
    }
}

#[tokio::test]
async fn secret_mismatch_is_distinguished_from_network_error() {
    let (one, other) = connect_pair(&security("one"), &security("another")).await;
    assert!(matches!(one, Err(PeerConnectError::SecretMismatch)), "{one:?}");
    assert!(other.is_err());
    let unreachable = security("one").connect("127.0.0.1:1", HANDSHAKE_TIMEOUT).await;
    assert!(matches!(unreachable, Err(PeerConnectError::Io(_))), "{unreachable:?}");
}

#[tokio::test]
async fn plaintext_is_rejected() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    client.write_all(b"PRI * HTTP/2.0").await.unwrap();
    let (stream, _) = listener.accept().await.unwrap();
    let accepted = security("secret").accept(stream).await;
    assert!(matches!(accepted, Err(PeerConnectError::SecretMismatch)), "{accepted:?}");
}

fn fixture(name: &str) -> (CertificateDer<'static>, CertifiedKey) {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures/tls");
    let file = |name: String| CertificateDer::from_pem_file(dir.join(name)).unwrap();
    let key = PrivateKeyDer::from_pem_file(dir.join(format!("{name}.key"))).unwrap();
    let key = default_provider().key_provider.load_private_key(key).unwrap();
    (file("node-ca.pem".to_owned()), CertifiedKey::new(vec![file(format!("{name}.pem"))], key))
}

#[test]
fn certificate_must_be_issued_to_a_node() {
    for (name, is_valid) in
        [("node", true), ("no-node", false), ("client", false), ("server", false)]
    {
        let (authority, own) = fixture(name);
        assert_eq!(Certificates::new(own, &[authority], true).is_ok(), is_valid, "{name}");
    }
}

/// Returns whether `client` can connect to `server`, which may reject the first attempt.
async fn reaches(client: &PeerSecurity, server: &PeerSecurity) -> bool {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let accepted = pin!(async {
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            if let Ok(stream) = server.accept(stream).await {
                return stream;
            }
        }
    });
    match select(pin!(client.connect(&address, HANDSHAKE_TIMEOUT)), accepted).await {
        Either::Left((Err(_), _)) => false,
        Either::Left((Ok(_stream), accepted)) => {
            accepted.await;
            true
        }
        Either::Right((_stream, dialed)) => dialed.await.is_ok(),
    }
}

#[tokio::test]
async fn certificates_replace_secret_without_downtime() {
    let with = |is_required: Option<bool>| {
        let certificates = is_required.map(|is_required| {
            let (authority, own) = fixture("node");
            Certificates::new(own, &[authority], is_required).unwrap()
        });
        PeerSecurity::new(&["same".to_owned()], certificates).unwrap()
    };
    for (one, other, connects) in [
        (None, Some(false), true),
        (Some(false), Some(false), true),
        (Some(false), Some(true), true),
        (Some(true), Some(true), true),
        (None, Some(true), false),
    ] {
        let first = with(one);
        let second = with(other);
        // Repeat, because a later connection must have the same result.
        for _ in 0..2 {
            assert_eq!(reaches(&first, &second).await, connects, "{one:?} {other:?}");
            assert_eq!(reaches(&second, &first).await, connects, "{other:?} {one:?}");
        }
    }
}
