//! A TLS proxy in front of the S3 server that injects faults and records the signatures it sees.

use std::future::pending;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use rustls::ServerConfig;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;

/// Bytes of an upload or a download that pass before a fault applies. Listings are shorter.
const FAULT_OFFSET: usize = 100_000;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum S3Fault {
    #[default]
    None,
    /// Closes each connection.
    Down,
    /// Stops forwarding in the middle of an upload.
    StalledUpload,
    /// Changes one byte of a download.
    CorruptDownload,
    /// Rejects deletions with an error that quotes the request, as some S3 errors do.
    DeniedDelete,
}

#[derive(Default)]
pub(super) struct ProxyState {
    pub(super) fault: S3Fault,
    /// The request line of the last upload that was stalled.
    pub(super) stalled: Option<String>,
    pub(super) signatures: Vec<String>,
}

pub(super) struct FaultyProxy {
    pub(super) address: SocketAddr,
    pub(super) state: Arc<Mutex<ProxyState>>,
    _task: JoinSet<()>,
}

pub(super) fn tls_fixture(name: &str) -> String {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures/tls");
    directory.join(name).to_str().unwrap().to_owned()
}

impl FaultyProxy {
    pub(super) async fn start(target: SocketAddr) -> Self {
        let chain = CertificateDer::pem_file_iter(tls_fixture("server.pem")).unwrap();
        let key = PrivateKeyDer::from_pem_file(tls_fixture("server.key")).unwrap();
        let config = ServerConfig::builder_with_provider(default_provider().into())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(chain.map(Result::unwrap).collect(), key);
        let acceptor = TlsAcceptor::from(Arc::new(config.unwrap()));
        // The test certificate covers only this address.
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, state) = (listener.local_addr().unwrap(), Arc::<Mutex<_>>::default());
        let (shared, mut task) = (Arc::clone(&state), JoinSet::new());
        task.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                connections.spawn(relay(acceptor.clone(), client, target, Arc::clone(&shared)));
            }
        });
        Self { address, state, _task: task }
    }

    pub(super) fn set(&self, fault: S3Fault) {
        self.state.lock().fault = fault;
    }
}

async fn relay(
    acceptor: TlsAcceptor,
    client: TcpStream,
    target: SocketAddr,
    state: Arc<Mutex<ProxyState>>,
) -> io::Result<()> {
    let fault = state.lock().fault;
    if fault == S3Fault::Down {
        return Ok(());
    }
    let (mut client, mut server) =
        (acceptor.accept(client).await?, TcpStream::connect(target).await?);
    let (mut request, mut response) = (vec![0; 16 << 10], vec![0; 16 << 10]);
    let (mut line, mut sent, mut received) = (String::new(), 0, 0);
    loop {
        tokio::select! {
            length = client.read(&mut request) => {
                let bytes = &request[..length?];
                if bytes.is_empty() {
                    return Ok(());
                }
                let start = String::from_utf8_lossy(bytes).lines().next().unwrap_or_default().to_owned();
                if let Some((_, signature)) = start.split_once("X-Amz-Signature=") {
                    state.lock().signatures.push(signature.chars().take(64).collect());
                    (line, sent, received) = (start, 0, 0);
                }
                if fault == S3Fault::DeniedDelete && line.starts_with("DELETE ") {
                    let body = format!("<Error><Code>AccessDenied</Code><Message>{line}</Message></Error>");
                    let head = format!("HTTP/1.1 403 Forbidden\r\ncontent-length: {}\r\n\r\n", body.len());
                    client.write_all((head + &body).as_bytes()).await?;
                    client.flush().await?;
                    continue;
                }
                sent += bytes.len();
                if fault == S3Fault::StalledUpload && sent > FAULT_OFFSET {
                    // Close the connection to S3, as the death of the uploading process does.
                    drop(server);
                    state.lock().stalled = Some(line);
                    return pending().await;
                }
                server.write_all(bytes).await?;
            }
            length = server.read(&mut response) => {
                let bytes = &mut response[..length?];
                if bytes.is_empty() {
                    return client.shutdown().await;
                }
                let position = FAULT_OFFSET.checked_sub(received);
                received += bytes.len();
                if fault == S3Fault::CorruptDownload
                    && let Some(byte) = position.and_then(|position| bytes.get_mut(position))
                {
                    *byte ^= 1;
                }
                client.write_all(bytes).await?;
                client.flush().await?;
            }
        }
    }
}
