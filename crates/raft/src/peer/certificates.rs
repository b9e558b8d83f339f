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
pub const PEER_DNS_NAME: &str = "quorate-peer";

/// The TLS configurations for outgoing and incoming peer connections.
#[derive(Clone)]
struct TlsConfigs {
    connector: TlsConnector,
    server: Arc<ServerConfig>,
}

/// This node's certificate and trusted CAs. A renewal applies to all clones.
#[derive(Clone)]
pub struct Certificates {
    configs: Arc<RwLock<TlsConfigs>>,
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
        certified_key: CertifiedKey,
        ca_certificates: &[CertificateDer<'static>],
        is_required: bool,
    ) -> Result<Self, Error> {
        let configs = Arc::new(RwLock::new(TlsConfigs::new(certified_key, ca_certificates)?));
        Ok(Self { configs, is_required })
    }

    /// Replaces the certificates for new connections.
    ///
    /// # Errors
    /// Fails like [`Self::new`]. The previous certificates then stay in use.
    pub fn renew(
        &self,
        certified_key: CertifiedKey,
        ca_certificates: &[CertificateDer<'static>],
    ) -> Result<(), Error> {
        let configs = TlsConfigs::new(certified_key, ca_certificates)?;
        *self.configs.write() = configs;
        Ok(())
    }

    pub(crate) const fn is_required(&self) -> bool {
        self.is_required
    }

    pub(crate) fn connector(&self) -> TlsConnector {
        self.configs.read().connector.clone()
    }

    pub(crate) fn server(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.configs.read().server)
    }
}

impl TlsConfigs {
    fn new(
        certified_key: CertifiedKey,
        ca_certificates: &[CertificateDer<'static>],
    ) -> Result<Self, Error> {
        let general = |error: &dyn fmt::Display| Error::General(error.to_string());
        let provider = Arc::new(default_provider());
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(ca_certificates.iter().cloned());
        let roots = Arc::new(roots);
        let server_verifier =
            WebPkiServerVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(&provider));
        let server_verifier = server_verifier.build().map_err(|error| general(&error))?;
        let client_verifier =
            WebPkiClientVerifier::builder_with_provider(roots, Arc::clone(&provider));
        let client_verifier =
            NodeVerifier(client_verifier.build().map_err(|error| general(&error))?);
        verify_own_certificate(&certified_key, &*server_verifier, &client_verifier)?;
        let certified_key = Arc::new(SingleCertAndKey::from(certified_key));
        let versions = &[&version::TLS13];
        let mut client = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(versions)?
            .with_webpki_verifier(server_verifier)
            .with_client_cert_resolver(Arc::<SingleCertAndKey>::clone(&certified_key));
        client.alpn_protocols = vec![b"h2".to_vec()];
        let mut server = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(versions)?
            .with_client_cert_verifier(Arc::new(client_verifier))
            .with_cert_resolver(certified_key);
        server.alpn_protocols = vec![b"h2".to_vec()];
        Ok(Self { connector: Arc::new(client).into(), server: Arc::new(server) })
    }
}

/// Checks that nodes with the same CAs would accept this certificate, both as a server and as a
/// client certificate.
fn verify_own_certificate(
    certified_key: &CertifiedKey,
    server_verifier: &dyn client::danger::ServerCertVerifier,
    client_verifier: &dyn ClientCertVerifier,
) -> Result<(), Error> {
    let (first, rest) = certified_key.cert.split_first().ok_or(Error::NoCertificatesPresented)?;
    let now = UnixTime::now();
    let as_server =
        server_verifier.verify_server_cert(first, rest, &peer_server_name()?, &[], now).map(drop);
    let as_client = client_verifier.verify_client_cert(first, rest, now).map(drop);
    let is_validity_period_error = |error: &Error| {
        use CertificateError::{Expired, ExpiredContext, NotValidYet, NotValidYetContext};
        let Error::InvalidCertificate(error) = error else { return false };
        matches!(error, Expired | ExpiredContext { .. } | NotValidYet | NotValidYetContext { .. })
    };
    as_server
        .and(as_client)
        .or_else(|error| if is_validity_period_error(&error) { Ok(()) } else { Err(error) })
}

pub(crate) fn peer_server_name() -> Result<ServerName<'static>, Error> {
    ServerName::try_from(PEER_DNS_NAME).map_err(|error| Error::General(error.to_string()))
}

/// A verifier that accepts only client certificates signed by a trusted CA and issued to [`PEER_DNS_NAME`].
#[derive(Debug)]
struct NodeVerifier(Arc<dyn ClientCertVerifier>);

impl ClientCertVerifier for NodeVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.0.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified = self.0.verify_client_cert(end_entity, intermediates, now)?;
        verify_server_name(&ParsedCertificate::try_from(end_entity)?, &peer_server_name()?)?;
        Ok(verified)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        end_entity: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<client::danger::HandshakeSignatureValid, Error> {
        self.0.verify_tls12_signature(message, end_entity, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        end_entity: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<client::danger::HandshakeSignatureValid, Error> {
        self.0.verify_tls13_signature(message, end_entity, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}
