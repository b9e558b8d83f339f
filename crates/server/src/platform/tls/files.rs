//! Loading of certificate, key and CA files, and the TLS configurations built from them.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::client::VerifierBuilderError;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::CertificateDer;
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoClientAuth, ParsedCertificate};
use rustls::sign::{CertifiedKey, SigningKey, SingleCertAndKey};
use rustls::{CipherSuite, ClientConfig, RootCertStore, ServerConfig};

use super::key_type::UnsupportedKey;
use super::pem::{self, PemError};
use super::rejection_reason::{CertificateRejection, names_issuer, parse};
use super::verifier::{ClientVerifier, ServerVerifier};

/// A problem with a TLS file, and the setting that names the file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsFileError {
    pub(crate) setting: &'static str,
    pub reason: String,
}

/// The reason a TLS client configuration cannot be built.
#[derive(Debug, thiserror::Error)]
pub enum ClientTlsError {
    #[error(transparent)]
    Verifier(#[from] VerifierBuilderError),
    #[error(transparent)]
    Protocol(#[from] rustls::Error),
    #[error("{}: {}", .0.setting, .0.reason)]
    File(TlsFileError),
}

const ISSUER_CA: &str = "issuer_ca_file";

/// The names of the settings for the TLS files of either the client ports or the peer port.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct TlsSettingNames {
    pub(crate) certificate: &'static str,
    pub(crate) key: &'static str,
    /// The setting for the CA certificates that verify the remote end.
    pub(crate) authorities: &'static str,
}

/// The settings for the client ports.
pub(crate) const CLIENT_SETTINGS: &TlsSettingNames = &TlsSettingNames {
    certificate: "tls_certificate_file",
    key: "tls_key_file",
    authorities: "tls_client_ca_file",
};

/// The settings for the peer port.
pub(crate) const PEER_SETTINGS: &TlsSettingNames = &TlsSettingNames {
    certificate: "peer_certificate_file",
    key: "peer_key_file",
    authorities: "peer_ca_file",
};

/// The paths of one port's TLS files.
#[derive(Debug, Clone)]
pub(crate) struct TlsPaths {
    pub(crate) names: &'static TlsSettingNames,
    pub(crate) certificate: PathBuf,
    /// `None` if the key is in the certificate file.
    pub(crate) key: Option<PathBuf>,
    /// The CA certificates that verify the remote end.
    pub(crate) authorities: Option<PathBuf>,
}

/// A file's path and content.
type PemFile = (String, Vec<u8>);

/// The content of one port's TLS files.
#[derive(PartialEq, Eq)]
pub(crate) struct TlsFiles {
    names: &'static TlsSettingNames,
    certificate: PemFile,
    key: PemFile,
    authorities: Option<PemFile>,
}

fn read(setting: &'static str, path: &Path) -> Result<PemFile, TlsFileError> {
    let name = path.display().to_string();
    match std::fs::read(path) {
        Ok(bytes) => Ok((name, bytes)),
        Err(error) => Err(TlsFileError { setting, reason: format!("{name}: {error}") }),
    }
}

impl TlsPaths {
    /// Reads the files. Blocking.
    ///
    /// # Errors
    /// A file cannot be read.
    pub(crate) fn read(&self) -> Result<TlsFiles, TlsFileError> {
        let Self { names, certificate, key, authorities } = self;
        let certificate = read(names.certificate, certificate)?;
        let key = match key {
            Some(path) => read(names.key, path)?,
            None => certificate.clone(),
        };
        let authorities = authorities.as_deref().map(|path| read(names.authorities, path));
        Ok(TlsFiles { names, certificate, key, authorities: authorities.transpose()? })
    }
}

/// Returns the certificates of a CA file, of which at least one is usable.
fn ca_certificates(
    setting: &'static str,
    (name, bytes): &PemFile,
) -> Result<Vec<CertificateDer<'static>>, TlsFileError> {
    let file_error = |reason| TlsFileError { setting, reason };
    let found = pem::certificates(bytes).map_err(|error| file_error(format!("{name} {error}")))?;
    let (usable, _) = RootCertStore::empty().add_parsable_certificates(found.iter().cloned());
    if usable == 0 {
        return Err(file_error(format!("{name} contains no well-formed X.509 certificate")));
    }
    Ok(found)
}

/// Reads a file of CA certificates for verifying servers. Blocking.
///
/// # Errors
/// The file is unreadable or contains no usable certificate.
pub fn authorities(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsFileError> {
    ca_certificates(ISSUER_CA, &read(ISSUER_CA, path)?)
}

/// Builds a client configuration that trusts `authorities`, the system trust store and the bundled Mozilla
/// roots. The first call reads the system trust store and blocks.
///
/// Use [`super::explain_handshake_error`] to report a connection that fails.
///
/// # Errors
/// The TLS library rejects the configuration.
pub fn client_config(
    authorities: &[CertificateDer<'static>],
) -> Result<ClientConfig, ClientTlsError> {
    let verifier = ServerVerifier::new(authorities)?;
    let config = ClientConfig::builder_with_provider(default_provider().into())
        .with_safe_default_protocol_versions()?;
    let config = config.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
    Ok(config.with_no_client_auth())
}

/// Returns a copy of `client` that presents a client certificate on request. Blocking.
///
/// # Errors
/// A file is unreadable or invalid.
pub fn with_client_certificate(
    client: &ClientConfig,
    certificate: PathBuf,
    key: Option<PathBuf>,
) -> Result<ClientConfig, ClientTlsError> {
    const FLAGS: &TlsSettingNames = &TlsSettingNames {
        certificate: "--certificate-file",
        key: "--key-file",
        authorities: "--ca-file",
    };
    let content = TlsPaths { names: FLAGS, certificate, key, authorities: None }.read();
    let pair = content.and_then(|content| content.certified_key());
    let pair = pair.map_err(ClientTlsError::File)?;
    let mut client = client.clone();
    client.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(pair));
    Ok(client)
}

/// Orders a chain so that the leaf is first and each certificate is followed by its issuer. Unrelated
/// certificates go last.
fn order_chain(
    mut rest: Vec<CertificateDer<'static>>,
    leaf: usize,
) -> Vec<CertificateDer<'static>> {
    let mut chain = Vec::new();
    let mut next = Some(leaf);
    while let Some(at) = next {
        let certificate = rest.remove(at);
        next = parse(&certificate).and_then(|issued| {
            rest.iter().position(|it| parse(it).is_some_and(|it| names_issuer(&issued, &it)))
        });
        chain.push(certificate);
    }
    chain.append(&mut rest);
    chain
}

impl TlsFiles {
    /// Returns the certificate chain, leaf first, and its private key.
    ///
    /// # Errors
    /// A file is unusable, or the key matches no certificate.
    pub(crate) fn certified_key(&self) -> Result<CertifiedKey, TlsFileError> {
        let chain = self.chain()?;
        let key = self.signing_key()?;
        let matches_key = |certificate: &CertificateDer<'static>| {
            CertifiedKey::new(vec![certificate.clone()], Arc::clone(&key)).keys_match().is_ok()
        };
        match chain.iter().position(matches_key) {
            Some(leaf) => Ok(CertifiedKey::new(order_chain(chain, leaf), key)),
            None => Err(self.mismatch(&chain, &*key)),
        }
    }

    fn chain(&self) -> Result<Vec<CertificateDer<'static>>, TlsFileError> {
        let Self { names, certificate: (name, bytes), key: (_, key_bytes), .. } = self;
        pem::certificates(bytes).map_err(|error| {
            let is_swapped = matches!(error, PemError::WrongContent { .. })
                && pem::certificates(key_bytes).is_ok();
            let mut reason = format!("{name} {error}");
            if is_swapped {
                reason.push_str(&format!("; {} and {} are swapped", names.certificate, names.key));
            }
            TlsFileError { setting: names.certificate, reason }
        })
    }

    fn signing_key(&self) -> Result<Arc<dyn SigningKey>, TlsFileError> {
        let (name, bytes) = &self.key;
        let file_error =
            |reason| TlsFileError { setting: self.names.key, reason: format!("{name} {reason}") };
        let key = pem::private_key(bytes).map_err(|error| file_error(error.to_string()))?;
        let unsupported = UnsupportedKey::in_private_key(&key);
        default_provider().key_provider.load_private_key(key).map_err(|_| {
            file_error(match unsupported {
                Some(key) => PemError::Unsupported(key).to_string(),
                None => "contains a malformed private key".to_owned(),
            })
        })
    }

    /// Explains why no certificate matched the key. rustls also reports a mismatch for a certificate that it
    /// cannot parse.
    fn mismatch(&self, chain: &[CertificateDer<'static>], key: &dyn SigningKey) -> TlsFileError {
        let Self { names, certificate: (name, _), key: (key_name, _), .. } = self;
        let public_key = key.public_key();
        let has_key = |certificate: &&CertificateDer<'static>| {
            let both = parse(certificate).zip(public_key.as_ref());
            both.is_some_and(|(certificate, key)| certificate.public_key().raw == key.as_ref())
        };
        let defect = match chain.iter().find(has_key) {
            Some(leaf) => ParsedCertificate::try_from(leaf)
                .err()
                .map(|error| CertificateRejection::new(&error, leaf, &[], &[])),
            None => chain.first().and_then(CertificateRejection::for_leaf),
        };
        match defect {
            Some(defect) => {
                TlsFileError { setting: names.certificate, reason: format!("{name}: {defect}") }
            }
            None => TlsFileError {
                setting: names.key,
                reason: format!(
                    "the private key in {key_name} does not match any certificate in {name}"
                ),
            },
        }
    }

    /// Returns the CA certificates that verify the remote end. The list is empty if no CA file is
    /// configured, and the remote end then needs no certificate.
    ///
    /// # Errors
    /// The CA file is invalid.
    pub(crate) fn authorities(&self) -> Result<Vec<CertificateDer<'static>>, TlsFileError> {
        let Some(file) = &self.authorities else { return Ok(Vec::new()) };
        ca_certificates(self.names.authorities, file)
    }

    /// Returns all certificates, grouped by the setting that names their file.
    pub(crate) fn certificates_by_setting(
        &self,
    ) -> [(&'static str, Vec<CertificateDer<'static>>); 2] {
        let names = self.names;
        let own = self.chain().unwrap_or_default();
        [(names.certificate, own), (names.authorities, self.authorities().unwrap_or_default())]
    }

    /// Builds a server configuration for the ALPN protocol `protocol`.
    ///
    /// # Errors
    /// A file is invalid, or the key does not match the certificate.
    pub(crate) fn server_config(&self, protocol: &[u8]) -> Result<ServerConfig, TlsFileError> {
        let mut provider = default_provider();
        // Prefer the TLS 1.3 suite whose hash, SHA-256, most CPUs compute in hardware.
        provider
            .cipher_suites
            .sort_by_key(|it| it.suite() != CipherSuite::TLS13_AES_128_GCM_SHA256);
        let provider = Arc::new(provider);
        let certified_key = SingleCertAndKey::from(self.certified_key()?);
        let clients: Arc<dyn ClientCertVerifier> = match &self.authorities {
            None => Arc::new(NoClientAuth),
            Some((name, _)) => {
                let verifier =
                    ClientVerifier::new(self.authorities()?).map_err(|error| TlsFileError {
                        setting: self.names.authorities,
                        reason: format!("{name}: {error}"),
                    })?;
                Arc::new(verifier)
            }
        };
        let mut tls_config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|error| TlsFileError { setting: self.names.key, reason: error.to_string() })?
            .with_client_cert_verifier(clients)
            .with_cert_resolver(Arc::new(certified_key));
        tls_config.alpn_protocols = vec![protocol.to_vec()];
        tls_config.ignore_client_order = true;
        Ok(tls_config)
    }
}
