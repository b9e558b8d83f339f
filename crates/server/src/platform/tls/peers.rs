//! Loads and reloads the certificates for connections between nodes.

use std::sync::Arc;

use quorate_raft::peer::certificates::{Certificates, PEER_DNS_NAME};
use rustls::pki_types::CertificateDer;

use super::expiry::ExpiryMonitor;
use super::files::{PEER_SETTINGS, TlsFileError, TlsFiles, TlsPaths};
use super::rejection_reason::CertificateRejection;
use super::watch_files;

/// The peer certificates and the files that they come from.
#[derive(Debug, Clone)]
pub(crate) struct PeerTls {
    files: TlsPaths,
    pub(crate) certificates: Certificates,
}

impl PeerTls {
    /// Loads the certificate files. Blocking.
    ///
    /// # Errors
    /// A file is unreadable or invalid.
    pub(crate) fn new(files: TlsPaths, is_required: bool) -> Result<Self, TlsFileError> {
        let content = files.read()?;
        let own = content.certified_key()?;
        let authorities = content.authorities()?;
        let certificates = Certificates::new(own.clone(), &authorities, is_required)
            .map_err(|error| explain_rejection(&error, &own.cert, &authorities))?;
        Ok(Self { files, certificates })
    }

    /// Reloads the certificates when their files change.
    pub(crate) async fn reload_on_change(self, expiry: Arc<ExpiryMonitor>) {
        let Self { files, certificates } = self;
        let install = |content: &TlsFiles| {
            let own = content.certified_key()?;
            let authorities = content.authorities()?;
            let renewed = certificates.renew(own.clone(), &authorities);
            renewed.map_err(|error| explain_rejection(&error, &own.cert, &authorities))
        };
        watch_files(files, expiry, install).await;
    }
}

/// Explains why other nodes would reject this node's certificate chain.
fn explain_rejection(
    error: &rustls::Error,
    chain: &[CertificateDer<'_>],
    authorities: &[CertificateDer<'_>],
) -> TlsFileError {
    let cause = chain.split_first().map_or(CertificateRejection::Malformed, |(leaf, rest)| {
        CertificateRejection::new(error, leaf, rest, authorities)
    });
    let reason = format!(
        "other nodes would reject this certificate: {cause}. A peer certificate needs \
         subjectAltName=DNS:{PEER_DNS_NAME}, an issuer in {}, and both serverAuth and clientAuth",
        PEER_SETTINGS.authorities
    );
    TlsFileError { setting: PEER_SETTINGS.certificate, reason }
}
