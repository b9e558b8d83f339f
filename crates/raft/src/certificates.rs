//! Operator-provided node certificates, used in addition to or instead of the keys derived from the
//! cluster secret. A node certificate must have the name `quorate-peer`, because the same CA may
//! also issue client certificates.
//!
//! This module reads no files. The server reads them and renews the certificates when they change.

use std::fmt;
use std::sync::Arc;

use parking_lot::RwLock;
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    ServerConfig, SignatureScheme, client, version,
};
use tokio_rustls::TlsConnector;

/// The DNS name that every node certificate must have.
pub const NAME: &str = "quorate-peer";

/// The TLS configurations for outgoing and incoming peer connections.
#[derive(Clone)]
struct Ends {
    connector: TlsConnector,
    server: Arc<ServerConfig>,
}

/// This node's certificate and trusted CAs. A renewal applies to all clones.
#[derive(Clone)]
pub struct Certificates {
    ends: Arc<RwLock<Ends>>,
    /// Whether peers must present a certificate, so that the cluster secret alone is not enough.
    is_required: bool,
}

impl fmt::Debug for Certificates {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Certificates")
            .field("is_required", &self.is_required)
            .finish_non_exhaustive()
    }
}

impl Certificates {
    /// Creates the TLS configuration from this node's certificate and the CA certificates that sign
    /// all nodes.
    ///
    /// # Errors
    /// Fails if other nodes would reject the certificate. An expired or not yet valid certificate
    /// is accepted, because that is reported separately and the certificate can be renewed.
    pub fn new(
        own: CertifiedKey,
        authorities: &[CertificateDer<'static>],
        is_required: bool,
    ) -> Result<Self, Error> {
        let ends = Arc::new(RwLock::new(Ends::new(own, authorities)?));
        Ok(Self { ends, is_required })
    }

    /// Replaces the certificates for new connections.
    ///
    /// # Errors
    /// Fails like [`Self::new`]. The previous certificates then stay in use.
    pub fn renew(
        &self,
        own: CertifiedKey,
        authorities: &[CertificateDer<'static>],
    ) -> Result<(), Error> {
        let ends = Ends::new(own, authorities)?;
        *self.ends.write() = ends;
        Ok(())
    }

    pub(crate) const fn is_required(&self) -> bool {
        self.is_required
    }

    pub(crate) fn connector(&self) -> TlsConnector {
        self.ends.read().connector.clone()
    }

    pub(crate) fn server(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.ends.read().server)
    }
}

impl Ends {
    fn new(own: CertifiedKey, authorities: &[CertificateDer<'static>]) -> Result<Self, Error> {
        let general = |error: &dyn fmt::Display| Error::General(error.to_string());
        let provider = Arc::new(default_provider());
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(authorities.iter().cloned());
        let roots = Arc::new(roots);
        let servers =
            WebPkiServerVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(&provider));
        let servers = servers.build().map_err(|error| general(&error))?;
        let clients = WebPkiClientVerifier::builder_with_provider(roots, Arc::clone(&provider));
        let clients = NodeVerifier(clients.build().map_err(|error| general(&error))?);
        check(&own, &*servers, &clients)?;
        let own = Arc::new(SingleCertAndKey::from(own));
        let versions = &[&version::TLS13];
        let mut client = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(versions)?
            .with_webpki_verifier(servers)
            .with_client_cert_resolver(Arc::<SingleCertAndKey>::clone(&own));
        client.alpn_protocols = vec![b"h2".to_vec()];
        let mut server = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(versions)?
            .with_client_cert_verifier(Arc::new(clients))
            .with_cert_resolver(own);
        server.alpn_protocols = vec![b"h2".to_vec()];
        Ok(Self { connector: Arc::new(client).into(), server: Arc::new(server) })
    }
}

/// Checks that nodes with the same CAs would accept this certificate, both as a server and as a
/// client certificate.
fn check(
    own: &CertifiedKey,
    servers: &dyn client::danger::ServerCertVerifier,
    clients: &dyn ClientCertVerifier,
) -> Result<(), Error> {
    let (first, rest) = own.cert.split_first().ok_or(Error::NoCertificatesPresented)?;
    let now = UnixTime::now();
    let as_server = servers.verify_server_cert(first, rest, &name()?, &[], now).map(drop);
    let as_client = clients.verify_client_cert(first, rest, now).map(drop);
    let is_of_time = |error: &Error| {
        use CertificateError::{Expired, ExpiredContext, NotValidYet, NotValidYetContext};
        let Error::InvalidCertificate(error) = error else { return false };
        matches!(error, Expired | ExpiredContext { .. } | NotValidYet | NotValidYetContext { .. })
    };
    as_server.and(as_client).or_else(|error| if is_of_time(&error) { Ok(()) } else { Err(error) })
}

pub(crate) fn name() -> Result<ServerName<'static>, Error> {
    ServerName::try_from(NAME).map_err(|error| Error::General(error.to_string()))
}

/// A verifier that accepts only client certificates signed by a trusted CA and issued to [`NAME`].
#[derive(Debug)]
struct NodeVerifier(Arc<dyn ClientCertVerifier>);

impl ClientCertVerifier for NodeVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.0.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        shown: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified = self.0.verify_client_cert(shown, others, now)?;
        verify_server_name(&ParsedCertificate::try_from(shown)?, &name()?)?;
        Ok(verified)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<client::danger::HandshakeSignatureValid, Error> {
        self.0.verify_tls12_signature(message, shown, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<client::danger::HandshakeSignatureValid, Error> {
        self.0.verify_tls13_signature(message, shown, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}
