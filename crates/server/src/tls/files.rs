//! Certificates and keys as administrators save them.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::config::file::decoded;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoClientAuth, WebPkiClientVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, RootCertStore, ServerConfig};

/// What is wrong, and the setting that names the file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Fault {
    pub(crate) setting: &'static str,
    pub(crate) reason: String,
}

const NO_TEXT: &str = " is not in PEM form: `openssl x509 -inform der -in FILE` or `openssl pkcs12 -nodes -in FILE` \
                       makes it of other forms";
const ISSUER_CA: &str = "issuer_ca_file";

/// The settings that name the files of one kind of port.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct TlsSettingNames {
    pub(crate) certificate: &'static str,
    pub(crate) key: &'static str,
    /// Who vouches for the other end.
    pub(crate) authorities: &'static str,
}

/// Of the ports for clients.
pub(crate) const CLIENTS: &TlsSettingNames = &TlsSettingNames {
    certificate: "tls_certificate_file",
    key: "tls_key_file",
    authorities: "tls_client_ca_file",
};

/// Of the port for other nodes.
pub(crate) const NODES: &TlsSettingNames = &TlsSettingNames {
    certificate: "peer_certificate_file",
    key: "peer_key_file",
    authorities: "peer_ca_file",
};

/// Where they are.
#[derive(Debug, Clone)]
pub(crate) struct Files {
    pub(crate) names: &'static TlsSettingNames,
    pub(crate) certificate: PathBuf,
    /// None: in the file of the certificate.
    pub(crate) key: Option<PathBuf>,
    /// Whose certificates the other end must show.
    pub(crate) authorities: Option<PathBuf>,
}

/// A path, and what was there.
type PemFile = (String, Vec<u8>);

/// What they hold.
#[derive(PartialEq, Eq)]
pub(crate) struct Content {
    names: &'static TlsSettingNames,
    certificate: PemFile,
    key: PemFile,
    authorities: Option<PemFile>,
}

fn read(setting: &'static str, path: &Path) -> Result<PemFile, Fault> {
    let name = path.display().to_string();
    match std::fs::read(path) {
        // PowerShell saves what programs print as UTF-16.
        Ok(bytes) => match decoded(bytes) {
            Ok(text) => Ok((name, text.into_bytes())),
            Err(_) => Err(Fault { setting, reason: format!("{name}{NO_TEXT}") }),
        },
        Err(error) => Err(Fault { setting, reason: format!("{name}: {error}") }),
    }
}

impl Files {
    /// Reads them. Blocking.
    ///
    /// # Errors
    /// The first that cannot be read.
    pub(crate) fn read(&self) -> Result<Content, Fault> {
        let Self { names, certificate, key, authorities } = self;
        let certificate = read(names.certificate, certificate)?;
        let key = match key {
            Some(path) => read(names.key, path)?,
            None => certificate.clone(),
        };
        let authorities = authorities.as_deref().map(|path| read(names.authorities, path));
        Ok(Content { names, certificate, key, authorities: authorities.transpose()? })
    }
}

fn certificates(
    setting: &'static str,
    name: &str,
    bytes: &[u8],
) -> Result<Vec<CertificateDer<'static>>, Fault> {
    let fault = |reason| Fault { setting, reason };
    let read = CertificateDer::pem_slice_iter(bytes).collect::<Result<Vec<_>, _>>();
    let read = read.map_err(|error| fault(format!("{name} is damaged: {error}")))?;
    if read.is_empty() {
        return Err(fault(format!("{name} has no -----BEGIN CERTIFICATE-----")));
    }
    Ok(read)
}

/// Reads certificates of authorities that vouch for issuers of tokens. Blocking.
///
/// # Errors
/// What is wrong with the file.
pub(crate) fn authorities(path: &Path) -> Result<Vec<CertificateDer<'static>>, Fault> {
    let (name, bytes) = read(ISSUER_CA, path)?;
    certificates(ISSUER_CA, &name, &bytes)
}

/// What a client checks servers with: by those whom browsers trust, and these.
///
/// # Errors
/// What does not fit.
pub(crate) fn trust(authorities: &[CertificateDer<'static>]) -> Result<ClientConfig, String> {
    let mut roots = RootCertStore { roots: webpki_roots::TLS_SERVER_ROOTS.to_vec() };
    roots.add_parsable_certificates(authorities.iter().cloned());
    let config = ClientConfig::builder_with_provider(default_provider().into())
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?;
    Ok(config.with_root_certificates(roots).with_no_client_auth())
}

/// The same client, which shows a certificate when it is asked for one. Blocking.
///
/// # Errors
/// What is wrong with the files.
pub(crate) fn showing(
    client: &ClientConfig,
    certificate: PathBuf,
    key: Option<PathBuf>,
) -> Result<ClientConfig, String> {
    const FLAGS: &TlsSettingNames = &TlsSettingNames {
        certificate: "--certificate-file",
        key: "--key-file",
        authorities: "--ca-file",
    };
    let content = Files { names: FLAGS, certificate, key, authorities: None }.read();
    let pair = content.and_then(|content| content.pair());
    let pair = pair.map_err(|Fault { setting, reason }| format!("{setting}: {reason}"))?;
    let mut client = client.clone();
    client.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(pair));
    Ok(client)
}

impl Content {
    /// The certificate with its issuers, and its key.
    ///
    /// # Errors
    /// What does not fit.
    pub(crate) fn pair(&self) -> Result<CertifiedKey, Fault> {
        let Self { names, certificate: (name, certificate), key: (key_name, key), .. } = self;
        let mut chain = certificates(names.certificate, name, certificate)?;
        let fault = |reason| Fault { setting: names.key, reason };
        let text = String::from_utf8_lossy(key);
        let key = PrivateKeyDer::from_pem_slice(key).map_err(|error| {
            fault(if text.contains("ENCRYPTED") {
                format!("{key_name} has a passphrase: `openssl pkey` saves the key without it")
            } else {
                format!("{key_name} has no private key in text form: {error}")
            })
        })?;
        let key = default_provider().key_provider.load_private_key(key);
        let key = key.map_err(|error| fault(format!("{key_name}: {error}")))?;
        // Some save the issuer's certificate first.
        let is_own = |certificate: &CertificateDer<'static>| {
            let pair = CertifiedKey::new(vec![certificate.clone()], Arc::clone(&key));
            pair.keys_match().is_ok()
        };
        let own = chain.iter().position(is_own).ok_or_else(|| {
            fault(format!("the key in {key_name} belongs to no certificate in {name}"))
        })?;
        chain.swap(0, own);
        Ok(CertifiedKey::new(chain, key))
    }

    /// Whose certificates the other end must show; none: it needs none.
    ///
    /// # Errors
    /// What is wrong with their file.
    pub(crate) fn authorities(&self) -> Result<Vec<CertificateDer<'static>>, Fault> {
        let Some((name, bytes)) = &self.authorities else { return Ok(Vec::new()) };
        certificates(self.names.authorities, name, bytes)
    }

    /// All certificates, by the settings that name their files.
    pub(crate) fn all(&self) -> [(&'static str, Vec<CertificateDer<'static>>); 2] {
        let Self { names, certificate: (name, bytes), .. } = self;
        let own = certificates(names.certificate, name, bytes).unwrap_or_default();
        [(names.certificate, own), (names.authorities, self.authorities().unwrap_or_default())]
    }

    /// What a listener needs for connections over which this protocol is spoken.
    ///
    /// # Errors
    /// What does not fit.
    pub(crate) fn config(&self, protocol: &[u8]) -> Result<ServerConfig, Fault> {
        let provider = Arc::new(default_provider());
        let pair = SingleCertAndKey::from(self.pair()?);
        let clients: Arc<dyn ClientCertVerifier> = match &self.authorities {
            None => Arc::new(NoClientAuth),
            Some((name, _)) => {
                let mut roots = RootCertStore::empty();
                roots.add_parsable_certificates(self.authorities()?);
                WebPkiClientVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider))
                    .build()
                    .map_err(|error| Fault {
                        setting: self.names.authorities,
                        reason: format!("{name}: {error}"),
                    })?
            }
        };
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|error| Fault { setting: self.names.key, reason: error.to_string() })?
            .with_client_cert_verifier(clients)
            .with_cert_resolver(Arc::new(pair));
        config.alpn_protocols = vec![protocol.to_vec()];
        Ok(config)
    }
}
