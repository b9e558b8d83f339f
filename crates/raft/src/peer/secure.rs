//! TLS between nodes that share a secret. Each derives the same pair of keys from it and takes nobody who shows
//! another: nothing to issue or renew, and the secret is told to nobody who does not know it. Nodes may have
//! certificates beside that, or in its place.

use std::io;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use aws_lc_rs::hmac;
use hyper_util::rt::TokioIo;
use quorate_core::kind::cell::ACCESS_LEVEL;
use quorate_core::store::Store;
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
use tonic::codegen::http::Uri;
use tonic::codegen::{BoxFuture, Service};

use super::wrong_port;
use crate::certificates::{self, Certificates};

/// For a handshake.
const PATIENCE: Duration = Duration::from_secs(5);
/// The first byte of TLS; HTTP/2 begins with a letter.
pub(super) const HANDSHAKE: u8 = 0x16;
/// An Ed25519 key as PKCS 8 has it, up to its seed.
const KEY_HEAD: [u8; 16] = [0x30, 0x2e, 2, 1, 0, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 4, 0x22, 4, 0x20];

/// The pair of keys of a secret, the public one as it is shown.
fn pair(secret: &str) -> Result<(Arc<dyn SigningKey>, CertificateDer<'static>), Error> {
    let seed = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()), b"peer");
    let key = PrivatePkcs8KeyDer::from([&KEY_HEAD, seed.as_ref()].concat());
    let key = any_eddsa_type(&key)?;
    let public = key
        .public_key()
        .ok_or(Error::General("cannot derive a public key from the cluster secret".to_owned()))?;
    let public = CertificateDer::from(public.as_ref().to_vec());
    Ok((key, public))
}

/// What the other end shows must be a key that both have.
#[derive(Debug)]
struct SharedKey {
    known: Vec<CertificateDer<'static>>,
    provider: Arc<CryptoProvider>,
}

impl SharedKey {
    fn check(&self, shown: &CertificateDer<'_>) -> Result<(), Error> {
        if self.known.contains(shown) {
            Ok(())
        } else {
            Err(Error::General("cluster secret mismatch".to_owned()))
        }
    }

    fn verify(
        &self,
        message: &[u8],
        key: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = SubjectPublicKeyInfoDer::from(key.as_ref());
        let known = &self.provider.signature_verification_algorithms;
        verify_tls13_signature_with_raw_key(message, &key, signed, known)
    }

    /// Older versions are not offered.
    fn only_newest<T>() -> Result<T, Error> {
        Err(Error::General("peer connections require TLS 1.3".to_owned()))
    }
}

impl ServerCertVerifier for SharedKey {
    fn verify_server_cert(
        &self,
        shown: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.check(shown).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Self::only_newest()
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        key: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify(message, key, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }

    fn requires_raw_public_keys(&self) -> bool {
        true
    }
}

impl ClientCertVerifier for SharedKey {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        shown: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.check(shown).map(|()| ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Self::only_newest()
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        key: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify(message, key, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }

    fn requires_raw_public_keys(&self) -> bool {
        true
    }
}

/// Why there is no connection.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Refused {
    /// The other end has another secret, or none.
    #[error("cluster secret mismatch")]
    Stranger,
    /// It shows the key of a secret where only a certificate counts: a node that has not changed yet, or nobody.
    #[error("the peer presented no node certificate")]
    Uncertified,
    /// The address is an HTTP or client gRPC port.
    #[error("not a peer port")]
    WrongPort,
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// A connection between nodes: plain or not.
pub(crate) type Stream = Either<TcpStream, Box<TlsStream<TcpStream>>>;

/// See the module.
#[derive(Clone)]
pub(crate) struct Secure {
    connector: TlsConnector,
    server: Arc<ServerConfig>,
    certificates: Option<Certificates>,
    /// Whether this data directory was made by a release that knew no TLS.
    is_old: bool,
    /// Once the node has started.
    store: Arc<OnceLock<Arc<Store>>>,
}

impl std::fmt::Debug for Secure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Secure(..)")
    }
}

impl Secure {
    /// Of secrets: the first is shown, each is taken. And of certificates, where nodes have them.
    ///
    /// # Errors
    /// The library refuses the keys.
    pub(crate) fn new(
        secrets: &[String],
        certificates: Option<Certificates>,
        is_old: bool,
    ) -> Result<Self, Error> {
        let provider = Arc::new(default_provider());
        let pairs: Vec<_> = secrets.iter().map(|secret| pair(secret)).collect::<Result<_, _>>()?;
        let known = pairs.iter().map(|(_, public)| public.clone()).collect();
        let (key, public) = pairs
            .into_iter()
            .next()
            .ok_or(Error::General("no cluster secret is configured".to_owned()))?;
        let shown = Arc::new(CertifiedKey::new(vec![public], key));
        let same = Arc::new(SharedKey { known, provider: Arc::clone(&provider) });
        let versions = &[&version::TLS13];
        let mut client = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(versions)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::<SharedKey>::clone(&same))
            .with_client_cert_resolver(Arc::new(AlwaysResolvesClientRawPublicKeys::new(
                Arc::clone(&shown),
            )));
        client.alpn_protocols = vec![b"h2".to_vec()];
        let mut server = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(versions)?
            .with_client_cert_verifier(same)
            .with_cert_resolver(Arc::new(AlwaysResolvesServerRawPublicKeys::new(shown)));
        server.alpn_protocols = vec![b"h2".to_vec()];
        Ok(Self {
            connector: Arc::new(client).into(),
            server: Arc::new(server),
            certificates,
            is_old,
            store: Arc::default(),
        })
    }

    pub(crate) const fn has_certificates(&self) -> bool {
        self.certificates.is_some()
    }

    /// From then on it is known what the cluster has agreed upon.
    pub(crate) fn started(&self, store: &Arc<Store>) {
        self.store.get_or_init(|| Arc::clone(store));
    }

    /// Whether some member may be of a release that knows no TLS: then a connection may be plain.
    fn may_be_plain(&self) -> bool {
        let level = self.store.get().map_or(0, |store| store.feature_level());
        let is_strict = self.certificates.as_ref().is_some_and(Certificates::is_required);
        self.is_old && level < ACCESS_LEVEL && !is_strict
    }

    /// What connects to `HOST:PORT`.
    pub(crate) fn to(&self, address: &str) -> Dialer {
        Dialer { secure: self.clone(), address: address.into() }
    }

    /// Connects to `HOST:PORT`.
    ///
    /// # Errors
    /// [`Refused`].
    pub(crate) async fn connect(&self, address: &str) -> Result<Stream, Refused> {
        match self.shake(address).await {
            Ok(stream) => Ok(Stream::Right(Box::new(stream))),
            Err(_) if self.may_be_plain() => Ok(Stream::Left(dial(address).await?)),
            Err(error) if wrong_port::failed_handshake(&error) => Err(Refused::WrongPort),
            Err(error) if is_strange(&error) => Err(Refused::Stranger),
            Err(error) => Err(error.into()),
        }
    }

    /// Shows the key of the secret, and a certificate where that is refused: for each connection anew, since the
    /// other end may say only later that it refuses a certificate.
    async fn shake(&self, address: &str) -> io::Result<TlsStream<TcpStream>> {
        let by_secret = || shake(&self.connector, address);
        let Some(own) = &self.certificates else { return by_secret().await };
        let by_certificate = || async { shake(&own.connector(), address).await };
        if own.is_required() {
            return by_certificate().await;
        }
        match by_secret().await {
            Err(error) if is_strange(&error) => by_certificate().await,
            done => done,
        }
    }

    /// Takes a connection in.
    ///
    /// # Errors
    /// [`Refused`].
    pub(crate) async fn accept(&self, stream: TcpStream) -> Result<Stream, Refused> {
        let shaken = async {
            let mut first = [0];
            if stream.peek(&mut first).await? > 0 && first != [HANDSHAKE] {
                let may = self.may_be_plain();
                return if may { Ok(Stream::Left(stream)) } else { Err(Refused::Stranger) };
            }
            let hello = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
            let types = hello.client_hello().server_cert_types();
            let has_key = types.is_some_and(|types| types.contains(&CertificateType::RawPublicKey));
            let (config, is_late) = match &self.certificates {
                Some(own) if own.is_required() || !has_key => (own.server(), has_key),
                Some(_) | None => (Arc::clone(&self.server), false),
            };
            match hello.into_stream(config).await {
                Ok(stream) => Ok(Stream::Right(Box::new(stream.into()))),
                // It is told, and comes with its certificate if it has one.
                Err(error) if is_late && is_strange(&error) => Err(Refused::Uncertified),
                Err(error) => Err(error.into()),
            }
        };
        match timeout(PATIENCE, shaken).await {
            Err(late) => Err(io::Error::from(late).into()),
            Ok(Err(Refused::Io(error))) if is_strange(&error) => Err(Refused::Stranger),
            Ok(done) => done,
        }
    }
}

/// Agrees upon keys at an address.
async fn shake(connector: &TlsConnector, address: &str) -> io::Result<TlsStream<TcpStream>> {
    let stream = dial(address).await?;
    let name = certificates::name().map_err(io::Error::other)?;
    Ok(timeout(PATIENCE, connector.connect(name, stream)).await??.into())
}

async fn dial(address: &str) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Whether TLS itself found a fault: connections break off for other reasons, too.
fn is_strange(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|inner| inner.is::<Error>())
}

/// Makes connections to one address for gRPC.
#[derive(Debug, Clone)]
pub(crate) struct Dialer {
    secure: Secure,
    address: Arc<str>,
}

impl Service<Uri> for Dialer {
    type Response = TokioIo<Stream>;
    type Error = Refused;
    type Future = BoxFuture<Self::Response, Refused>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Refused>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let Self { secure, address } = self.clone();
        Box::pin(async move { secure.connect(&address).await.map(TokioIo::new) })
    }
}

#[cfg(test)]
mod tests;
