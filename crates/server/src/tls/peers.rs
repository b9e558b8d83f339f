//! Loads and reloads the certificates for connections between nodes.

use std::sync::Arc;

use quorate_raft::certificates::{Certificates, NAME};
use rustls::pki_types::CertificateDer;

use super::expiry::Expiry;
use super::files::{Content, Fault, Files, NODES};
use super::follow;
use super::rejection::CertificateRejection;

/// The peer certificates and the files that they come from.
#[derive(Debug, Clone)]
pub(crate) struct PeerTls {
    files: Files,
    pub(crate) certificates: Certificates,
}

impl PeerTls {
    /// Loads the certificate files. Blocking.
    ///
    /// # Errors
    /// A file is unreadable or invalid.
    pub(crate) fn new(files: Files, is_required: bool) -> Result<Self, Fault> {
        let content = files.read()?;
        let (own, authorities) = (content.pair()?, content.authorities()?);
        let certificates = Certificates::new(own.clone(), &authorities, is_required)
            .map_err(|error| rejected(&error, &own.cert, &authorities))?;
        Ok(Self { files, certificates })
    }

    /// Reloads the certificates when their files change.
    pub(crate) async fn follow(self, expiry: Arc<Expiry>) {
        let Self { files, certificates } = self;
        let take = |content: &Content| {
            let (own, authorities) = (content.pair()?, content.authorities()?);
            let renewed = certificates.renew(own.clone(), &authorities);
            renewed.map_err(|error| rejected(&error, &own.cert, &authorities))
        };
        follow(files, expiry, take).await;
    }
}

/// Explains why other nodes would reject this node's certificate chain.
fn rejected(
    error: &rustls::Error,
    chain: &[CertificateDer<'_>],
    authorities: &[CertificateDer<'_>],
) -> Fault {
    let cause = chain.split_first().map_or(CertificateRejection::Malformed, |(leaf, rest)| {
        CertificateRejection::new(error, leaf, rest, authorities)
    });
    let reason = format!(
        "other nodes would reject this certificate: {cause}. A peer certificate needs \
         subjectAltName=DNS:{NAME}, an issuer in {}, and both serverAuth and clientAuth",
        NODES.authorities
    );
    Fault { setting: NODES.certificate, reason }
}
