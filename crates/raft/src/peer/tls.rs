//! TLS between nodes that share a cluster secret. Every node derives the same key pair from the
//! secret and accepts only that key. No certificate needs to be issued or renewed, and the secret
//! is never sent to a peer that lacks it. Node certificates can be used in addition or instead.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::hmac;
use rustls::client::AlwaysResolvesClientRawPublicKeys;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::aws_lc_rs::{default_provider, sign::any_eddsa_type};
use rustls::crypto::{CryptoProvider, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{
    CertificateDer, PrivatePkcs8KeyDer, ServerName, SubjectPublicKeyInfoDer, UnixTime,
};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{Acceptor, AlwaysResolvesServerRawPublicKeys, CertificateType};
use rustls::sign::{CertifiedKey, SigningKey};
use rustls::{
    ClientConfig, DigitallySignedStruct, DistinguishedName, Error, ServerConfig, SignatureScheme,
    version,
};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::{LazyConfigAcceptor, TlsConnector, TlsStream};
use tokio_util::either::Either;

use super::certificates::{self, Certificates};
use super::wrong_port;
use crate::resolver::PEERS;

/// Timeout of a TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// The first byte of a TLS connection. Plaintext HTTP/2 starts with a letter.
pub(super) const TLS_HANDSHAKE_BYTE: u8 = 0x16;
/// The fixed bytes that precede the 32-byte seed in the PKCS #8 encoding of an Ed25519 private key.
const PKCS8_PREFIX: [u8; 16] =
    [0x30, 0x2e, 2, 1, 0, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 4, 0x22, 4, 0x20];

/// Derives an Ed25519 key pair from a cluster secret. The public key is encoded as the TLS
/// handshake presents it, as a raw public key.
fn derive_key_pair(secret: &str) -> Result<(Arc<dyn SigningKey>, CertificateDer<'static>), Error> {
    let seed = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()), b"peer");
    let key = PrivatePkcs8KeyDer::from([&PKCS8_PREFIX, seed.as_ref()].concat());
    let key = any_eddsa_type(&key)?;
    let public = key
        .public_key()
        .ok_or(Error::General("cannot derive a public key from the cluster secret".to_owned()))?;
    let public = CertificateDer::from(public.as_ref().to_vec());
    Ok((key, public))
}

/// A verifier that accepts only public keys derived from this node's secrets.
#[derive(Debug)]
struct SharedKeyVerifier {
    trusted_keys: Vec<CertificateDer<'static>>,
    provider: Arc<CryptoProvider>,
}

impl SharedKeyVerifier {
    fn check(&self, presented: &CertificateDer<'_>) -> Result<(), Error> {
        if self.trusted_keys.contains(presented) {
            Ok(())
        } else {
            Err(Error::General("cluster secret mismatch".to_owned()))
        }
    }
}

/// Defines the methods that rustls requires of both the server's and the client's verifier.
macro_rules! signature_methods {
    () => {
        fn verify_tls12_signature(
            &self,
            _: &[u8],
            _: &CertificateDer<'_>,
            _: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            Err(Error::General("peer connections require TLS 1.3".to_owned()))
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            key: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            let key = SubjectPublicKeyInfoDer::from(key.as_ref());
            let algorithms = &self.provider.signature_verification_algorithms;
            verify_tls13_signature_with_raw_key(message, &key, signed, algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            vec![SignatureScheme::ED25519]
        }

        fn requires_raw_public_keys(&self) -> bool {
            true
        }
    };
}

impl ServerCertVerifier for SharedKeyVerifier {
    fn verify_server_cert(
        &self,
        presented: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.check(presented).map(|()| ServerCertVerified::assertion())
    }

    signature_methods!();
}

impl ClientCertVerifier for SharedKeyVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        presented: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.check(presented).map(|()| ClientCertVerified::assertion())
    }

    signature_methods!();
}

/// The reason why a peer connection failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PeerConnectError {
    /// The peer has a different cluster secret, or none.
    #[error("cluster secret mismatch")]
    SecretMismatch,
    /// The caller offered a key derived from the cluster secret, but this node requires a
    /// certificate. The caller is a node that has not switched to certificates yet, or is not a
    /// node.
    #[error("the peer presented no node certificate")]
    MissingCertificate,
    /// The address is an HTTP or client gRPC port.
    #[error("not a peer port")]
    WrongPort,
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// A peer connection, in plaintext or over TLS.
pub(crate) type Stream = Either<TcpStream, Box<TlsStream<TcpStream>>>;

/// The TLS configuration for peer connections.
#[derive(Clone)]
pub(crate) struct PeerSecurity {
    connector: TlsConnector,
    server: Arc<ServerConfig>,
    certificates: Option<Certificates>,
}

impl std::fmt::Debug for PeerSecurity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("PeerSecurity(..)")
    }
}

impl PeerSecurity {
    /// Creates the configuration from the secrets and optional node certificates. The node presents
    /// the first secret's key and accepts all of them.
    ///
    /// # Errors
    /// Fails if there is no secret, or if rustls rejects the keys.
    pub(crate) fn new(
        secrets: &[String],
        certificates: Option<Certificates>,
    ) -> Result<Self, Error> {
        let provider = Arc::new(default_provider());
        let pairs: Vec<_> =
            secrets.iter().map(|secret| derive_key_pair(secret)).collect::<Result<_, _>>()?;
        let trusted_keys = pairs.iter().map(|(_, public)| public.clone()).collect();
        let (key, public) = pairs
            .into_iter()
            .next()
            .ok_or(Error::General("no cluster secret is configured".to_owned()))?;
        let presented = Arc::new(CertifiedKey::new(vec![public], key));
        let verifier =
            Arc::new(SharedKeyVerifier { trusted_keys, provider: Arc::clone(&provider) });
        let versions = &[&version::TLS13];
        let mut client = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(versions)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::<SharedKeyVerifier>::clone(&verifier))
            .with_client_cert_resolver(Arc::new(AlwaysResolvesClientRawPublicKeys::new(
                Arc::clone(&presented),
            )));
        client.alpn_protocols = vec![b"h2".to_vec()];
        let mut server = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(versions)?
            .with_client_cert_verifier(verifier)
            .with_cert_resolver(Arc::new(AlwaysResolvesServerRawPublicKeys::new(presented)));
        server.alpn_protocols = vec![b"h2".to_vec()];
        Ok(Self { connector: Arc::new(client).into(), server: Arc::new(server), certificates })
    }

    pub(crate) const fn has_certificates(&self) -> bool {
        self.certificates.is_some()
    }

    /// Connects to `HOST:PORT`. `limit` is the timeout of each TCP connection.
    ///
    /// # Errors
    /// [`PeerConnectError`] if the connection or the handshake fails.
    pub(crate) async fn connect(
        &self,
        address: &str,
        limit: Duration,
    ) -> Result<Stream, PeerConnectError> {
        match self.handshake(address, limit).await {
            Ok(stream) => Ok(Stream::Right(Box::new(stream))),
            Err(error) if wrong_port::failed_handshake(&error) => Err(PeerConnectError::WrongPort),
            Err(error) if is_tls_error(&error) => Err(PeerConnectError::SecretMismatch),
            Err(error) => Err(error.into()),
        }
    }

    /// Presents the key derived from the cluster secret, and falls back to the node certificate if
    /// the peer rejects that key. The fallback is not remembered for later connections, because a
    /// handshake that seems successful does not prove that the peer accepts the certificate: it may
    /// reject it afterward.
    async fn handshake(&self, address: &str, limit: Duration) -> io::Result<TlsStream<TcpStream>> {
        let by_secret = || handshake(&self.connector, address, limit);
        let Some(certificates) = &self.certificates else { return by_secret().await };
        let by_certificate =
            || async { handshake(&certificates.connector(), address, limit).await };
        if certificates.is_required() {
            return by_certificate().await;
        }
        match by_secret().await {
            Err(error) if is_tls_error(&error) => by_certificate().await,
            done => done,
        }
    }

    /// Performs the server side of the TLS handshake.
    ///
    /// # Errors
    /// [`PeerConnectError`] if the peer fails authentication or the handshake times out.
    pub(crate) async fn accept(&self, stream: TcpStream) -> Result<Stream, PeerConnectError> {
        let handshake = async {
            let mut first = [0];
            if stream.peek(&mut first).await? > 0 && first != [TLS_HANDSHAKE_BYTE] {
                return Err(PeerConnectError::SecretMismatch);
            }
            let hello = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
            let types = hello.client_hello().server_cert_types();
            let has_key = types.is_some_and(|types| types.contains(&CertificateType::RawPublicKey));
            let (config, lacks_certificate) = match &self.certificates {
                Some(certificates) if certificates.is_required() || !has_key => {
                    (certificates.server(), has_key)
                }
                Some(_) | None => (Arc::clone(&self.server), false),
            };
            match hello.into_stream(config).await {
                Ok(stream) => Ok(Stream::Right(Box::new(stream.into()))),
                // The caller receives a TLS alert, and retries with its certificate if it has one.
                Err(error) if lacks_certificate && is_tls_error(&error) => {
                    Err(PeerConnectError::MissingCertificate)
                }
                Err(error) => Err(error.into()),
            }
        };
        match timeout(HANDSHAKE_TIMEOUT, handshake).await {
            Err(elapsed) => Err(io::Error::from(elapsed).into()),
            Ok(Err(PeerConnectError::Io(error))) if is_tls_error(&error) => {
                Err(PeerConnectError::SecretMismatch)
            }
            Ok(done) => done,
        }
    }
}

/// Connects to an address and performs the TLS handshake.
async fn handshake(
    connector: &TlsConnector,
    address: &str,
    limit: Duration,
) -> io::Result<TlsStream<TcpStream>> {
    let stream = PEERS.connect(address, limit).await?;
    let name = certificates::peer_server_name().map_err(io::Error::other)?;
    Ok(timeout(HANDSHAKE_TIMEOUT, connector.connect(name, stream)).await??.into())
}

/// Returns whether the error comes from the TLS protocol rather than from the connection.
fn is_tls_error(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|inner| inner.is::<Error>())
}

#[cfg(test)]
mod tests;
