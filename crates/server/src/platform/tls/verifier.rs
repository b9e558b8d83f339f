//! Certificate verifiers. They add two things to those of rustls: a certificate that is itself in the CA file is
//! accepted as a leaf, and every rejection has an explanation.
//!
//! `openssl req -x509` marks self-signed certificates as CAs, which rustls never accepts as a leaf. Accepting an
//! exact copy trusts no additional key, because the holder of that key could already issue any certificate.

use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{VerifierBuilderError, WebPkiServerVerifier, verify_server_name};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, ExtendedKeyPurpose,
    OtherError, RootCertStore, SignatureScheme,
};
use rustls_native_certs::{CertificateResult, load_native_certs};

use super::rejection_reason::{CertificateRejection, outside_validity, parse};

/// Minimum time between warnings about rejected client certificates, which any client can cause.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// The system trust store, or the files named by `SSL_CERT_FILE` and `SSL_CERT_DIR`. Read once per process.
static SYSTEM_STORE: LazyLock<CertificateResult> = LazyLock::new(load_native_certs);

/// Checks the validity period and purpose of a leaf certificate that is trusted directly.
fn verify_trusted_leaf<'a>(
    leaf: &'a CertificateDer<'a>,
    required: ExtendedKeyPurpose,
    now: UnixTime,
) -> Result<ParsedCertificate<'a>, Error> {
    let parsed = ParsedCertificate::try_from(leaf)?;
    let certificate = parse(leaf).ok_or(CertificateError::BadEncoding)?;
    match outside_validity(&certificate, now) {
        Some(CertificateRejection::Expired { .. }) => return Err(CertificateError::Expired.into()),
        Some(_) => return Err(CertificateError::NotValidYet.into()),
        None => {}
    }
    let usage = certificate.extended_key_usage().map_err(|_| CertificateError::BadEncoding)?;
    let is_client = required == ExtendedKeyPurpose::ClientAuth;
    if usage.is_some_and(|it| !if is_client { it.value.client_auth } else { it.value.server_auth })
    {
        let presented = Vec::new();
        return Err(CertificateError::InvalidPurposeContext { required, presented }.into());
    }
    Ok(parsed)
}

/// The reason for rejecting a server's certificate, in a form that a [`rustls::Error`] can carry.
#[derive(Debug, thiserror::Error)]
#[error("{reason}{advice}")]
struct ServerRejection {
    reason: CertificateRejection,
    advice: String,
}

fn reject_server(reason: CertificateRejection) -> Error {
    let mut advice = String::new();
    if reason.is_untrusted() {
        advice.push_str(" (--ca-file for the CLI, issuer_ca_file for OIDC and LDAP)");
        if let Some(error) = SYSTEM_STORE.errors.first() {
            advice.push_str(&format!("; the system trust store could not be read fully: {error}"));
        }
    }
    CertificateError::Other(OtherError(Arc::new(ServerRejection { reason, advice }))).into()
}

/// Verifies servers against a CA file, the system trust store and the bundled Mozilla roots.
#[derive(Debug)]
pub(super) struct ServerVerifier {
    webpki: Arc<WebPkiServerVerifier>,
    trusted: Vec<CertificateDer<'static>>,
}

impl ServerVerifier {
    pub(super) fn new(
        authorities: &[CertificateDer<'static>],
    ) -> Result<Self, VerifierBuilderError> {
        let trusted = [authorities, &SYSTEM_STORE.certs].concat();
        // Always include the bundled Mozilla roots, because the container image has no system trust
        // store.
        let mut roots = RootCertStore { roots: webpki_roots::TLS_SERVER_ROOTS.to_vec() };
        roots.add_parsable_certificates(trusted.iter().cloned());
        let builder =
            WebPkiServerVerifier::builder_with_provider(roots.into(), default_provider().into());
        Ok(Self { webpki: builder.build()?, trusted })
    }
}

/// Replaces a handshake signature error with the defect of the certificate that caused it, if there is one.
fn explain_signature(error: Error, leaf: &CertificateDer<'_>) -> Error {
    CertificateRejection::for_leaf(leaf).map_or(error, reject_server)
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let verified = if self.trusted.iter().any(|it| it == leaf) {
            verify_trusted_leaf(leaf, ExtendedKeyPurpose::ServerAuth, now)
                .and_then(|parsed| verify_server_name(&parsed, name))
                .map(|()| ServerCertVerified::assertion())
        } else {
            self.webpki.verify_server_cert(leaf, intermediates, name, ocsp_response, now)
        };
        verified.map_err(|error| {
            reject_server(CertificateRejection::new(&error, leaf, intermediates, &self.trusted))
        })
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let verified = self.webpki.verify_tls12_signature(message, leaf, signature);
        verified.map_err(|error| explain_signature(error, leaf))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let verified = self.webpki.verify_tls13_signature(message, leaf, signature);
        verified.map_err(|error| explain_signature(error, leaf))
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.webpki.supported_verify_schemes()
    }
}

/// Verifies clients against a CA file only, and logs the reason for rejections.
#[derive(Debug)]
pub(super) struct ClientVerifier {
    webpki: Arc<dyn ClientCertVerifier>,
    trusted: Vec<CertificateDer<'static>>,
    last_warning: Mutex<Option<Instant>>,
}

impl ClientVerifier {
    pub(super) fn new(trusted: Vec<CertificateDer<'static>>) -> Result<Self, VerifierBuilderError> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(trusted.iter().cloned());
        let builder =
            WebPkiClientVerifier::builder_with_provider(roots.into(), default_provider().into());
        Ok(Self { webpki: builder.build()?, trusted, last_warning: Mutex::default() })
    }

    /// Logs a rejection. The error itself stays unchanged, because it selects the alert that the client receives.
    fn log(&self, error: &Error, leaf: &CertificateDer<'_>, intermediates: &[CertificateDer<'_>]) {
        let reason = || CertificateRejection::new(error, leaf, intermediates, &self.trusted);
        let mut last_warning = self.last_warning.lock();
        if last_warning.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
            *last_warning = Some(Instant::now());
            tracing::warn!(reason = %reason(), "client certificate rejected");
        } else {
            tracing::debug!(reason = %reason(), "client certificate rejected");
        }
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.webpki.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified = if self.trusted.iter().any(|it| it == leaf) {
            verify_trusted_leaf(leaf, ExtendedKeyPurpose::ClientAuth, now)
                .map(|_| ClientCertVerified::assertion())
        } else {
            self.webpki.verify_client_cert(leaf, intermediates, now)
        };
        verified.inspect_err(|error| self.log(error, leaf, intermediates))
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let verified = self.webpki.verify_tls12_signature(message, leaf, signature);
        verified.inspect_err(|error| self.log(error, leaf, &[]))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let verified = self.webpki.verify_tls13_signature(message, leaf, signature);
        verified.inspect_err(|error| self.log(error, leaf, &[]))
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.webpki.supported_verify_schemes()
    }
}
