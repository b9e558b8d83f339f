//! Tests of peer authentication with secrets and certificates.

use std::path::Path;
use std::pin::pin;

use futures_util::future::{Either, select};
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use super::*;

fn secure(secrets: &str) -> Secure {
    let secrets: Vec<_> = secrets.split(' ').map(str::to_owned).collect();
    Secure::new(&secrets, None, false).unwrap()
}

/// Connects two nodes, and returns the client's and the server's result.
async fn meet(
    dials: &Secure,
    listens: &Secure,
) -> (Result<Stream, Refused>, Result<Stream, Refused>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let accepted = async {
        let (stream, _) = listener.accept().await.unwrap();
        listens.accept(stream).await
    };
    tokio::join!(dials.connect(&address), accepted)
}

#[tokio::test]
async fn nodes_with_the_same_secret_meet() {
    let (one, other) = meet(&secure("same"), &secure("same")).await;
    let (Ok(Stream::Right(mut one)), Ok(Stream::Right(mut other))) = (one, other) else {
        panic!("no connection")
    };
    one.write_all(b"hello").await.unwrap();
    one.flush().await.unwrap();
    let mut heard = [0; 5];
    other.read_exact(&mut heard).await.unwrap();
    assert_eq!(&heard, b"hello");
}

#[tokio::test]
async fn a_secret_is_changed_in_steps() {
    for (one, other, meets) in [
        ("old new", "old", true),
        ("old new", "new old", true),
        ("new", "new old", true),
        ("new old", "old", false),
        ("new", "old", false),
    ] {
        let (dialled, accepted) = meet(&secure(one), &secure(other)).await;
        assert_eq!(dialled.is_ok() && accepted.is_ok(), meets, "{one} {other}");
        let (dialled, accepted) = meet(&secure(other), &secure(one)).await;
        assert_eq!(dialled.is_ok() && accepted.is_ok(), meets, "{other} {one}");
    }
}

#[tokio::test]
async fn another_secret_is_told_from_a_broken_line() {
    let (one, other) = meet(&secure("one"), &secure("another")).await;
    assert!(matches!(one, Err(Refused::Stranger)), "{one:?}");
    assert!(other.is_err());
    let gone = secure("one").connect("127.0.0.1:1").await;
    assert!(matches!(gone, Err(Refused::Io(_))), "{gone:?}");
}

#[tokio::test]
async fn a_plain_connection_is_for_older_clusters() {
    for (is_old, level, want) in [(false, 0, false), (true, 5, true), (true, 7, false)] {
        let secure = Secure::new(&["secret".to_owned()], None, is_old).unwrap();
        let store = Store::default();
        let command = quorate_core::command::Command::Raise { level };
        let proposal = quorate_core::command::Proposal {
            id: Default::default(),
            time: Default::default(),
            command,
        };
        store.apply().proposal(quorate_core::time::Revision(1), &proposal);
        secure.started(&Arc::new(store));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        client.write_all(b"PRI * HTTP/2.0").await.unwrap();
        let (stream, _) = listener.accept().await.unwrap();
        let accepted = secure.accept(stream).await;
        assert_eq!(matches!(accepted, Ok(Stream::Left(_))), want, "{is_old} {level}");
    }
}

fn fixture(name: &str) -> (CertificateDer<'static>, CertifiedKey) {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures/tls");
    let file = |name: String| CertificateDer::from_pem_file(folder.join(name)).unwrap();
    let key = PrivateKeyDer::from_pem_file(folder.join(format!("{name}.key"))).unwrap();
    let key = default_provider().key_provider.load_private_key(key).unwrap();
    (file("node-ca.pem".to_owned()), CertifiedKey::new(vec![file(format!("{name}.pem"))], key))
}

#[test]
fn a_certificate_must_be_that_of_a_node() {
    for (name, is_one) in [("node", true), ("no-node", false), ("client", false), ("server", false)]
    {
        let (authority, own) = fixture(name);
        assert_eq!(Certificates::new(own, &[authority], true).is_ok(), is_one, "{name}");
    }
}

/// Returns whether `dials` can connect to `listens`, which may reject the first attempt.
async fn reaches(dials: &Secure, listens: &Secure) -> bool {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let accepted = pin!(async {
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            if let Ok(stream) = listens.accept(stream).await {
                return stream;
            }
        }
    });
    match select(pin!(dials.connect(&address)), accepted).await {
        Either::Left((Err(_), _)) => false,
        Either::Left((Ok(_stream), accepted)) => {
            accepted.await;
            true
        }
        Either::Right((_stream, dialled)) => dialled.await.is_ok(),
    }
}

#[tokio::test]
async fn certificates_take_the_place_of_the_secret_in_steps() {
    let with = |is_required: Option<bool>| {
        let certificates = is_required.map(|is_required| {
            let (authority, own) = fixture("node");
            Certificates::new(own, &[authority], is_required).unwrap()
        });
        Secure::new(&["same".to_owned()], certificates, false).unwrap()
    };
    for (one, other, meets) in [
        (None, Some(false), true),
        (Some(false), Some(false), true),
        (Some(false), Some(true), true),
        (Some(true), Some(true), true),
        (None, Some(true), false),
    ] {
        let (first, second) = (with(one), with(other));
        // Repeat, because a later connection must have the same result.
        for _ in 0..2 {
            assert_eq!(reaches(&first, &second).await, meets, "{one:?} {other:?}");
            assert_eq!(reaches(&second, &first).await, meets, "{other:?} {one:?}");
        }
    }
}
