//! The cluster's certificate authority (CA), which issues the server and client certificates.
//!
//! Certificates have key usages and key identifiers, which the strict verification of Python 3.13
//! requires.

use std::collections::BTreeSet;
use std::net::IpAddr;

use anyhow::{Context as _, Result, anyhow, ensure};
use quorate::auth::credentials::tokens::{random_id, random_string};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, SerialNumber,
};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::parse_x509_certificate;
use x509_parser::time::ASN1Time;

const DAY_SECONDS: i64 = 24 * 60 * 60;
const CA_DAYS: i64 = 3650;
/// Apple's systems reject a server certificate that is valid for more than 825 days.
const CERTIFICATE_DAYS: i64 = 730;
/// Certificates are valid from this many days ago, because another host's clock can be behind.
const BACKDATED_DAYS: i64 = 1;

/// The holder of a certificate.
pub(super) enum CertificateHolder {
    /// A node with these names. The certificate cannot authenticate a client.
    Server(BTreeSet<String>),
    /// Any client. The certificate names no host, and cannot authenticate a server or a peer.
    Client,
}

pub(super) struct CertificateAuthority {
    certificate: CertificateDer<'static>,
    issuer: Issuer<'static, KeyPair>,
}

impl CertificateAuthority {
    /// Returns the certificate (PEM) of a new CA.
    ///
    /// # Errors
    /// The key cannot sign.
    pub(super) fn self_sign(key: &KeyPair) -> Result<String> {
        // The name is unique, because a client can trust the CAs of several clusters.
        let mut params = parameters(&format!("Quorate CA {}", random_id()?), CA_DAYS, Vec::new())?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        Ok(params.self_signed(key)?.pem())
    }

    /// Loads the CA. While a CA is being replaced, `pem` has several certificates.
    ///
    /// # Errors
    /// No certificate is a valid CA certificate for this key.
    pub(super) fn new(pem: &[u8], key: KeyPair) -> Result<Self> {
        let certificates = CertificateDer::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>();
        let certificates = certificates.map_err(|_| anyhow!("the certificate is corrupt"))?;
        let certificate = certificates
            .into_iter()
            .find(|der| parse(der).is_ok_and(|it| has_key(&it, &key)))
            .context("the certificate does not match the key")?;
        check_can_sign(&parse(&certificate)?)?;
        let issuer = Issuer::from_ca_cert_der(&certificate, key)?;
        Ok(Self { certificate, issuer })
    }

    /// Returns a new certificate (PEM), which expires no later than the CA.
    ///
    /// # Errors
    /// The CA cannot sign a valid certificate.
    pub(super) fn issue(&self, holder: &CertificateHolder, key: &KeyPair) -> Result<String> {
        let (name, usage, names) = match holder {
            CertificateHolder::Server(names) => {
                let names = names.iter().cloned().collect();
                ("Quorate server", ExtendedKeyUsagePurpose::ServerAuth, names)
            }
            CertificateHolder::Client => {
                ("Quorate client", ExtendedKeyUsagePurpose::ClientAuth, Vec::new())
            }
        };
        let mut params = parameters(name, CERTIFICATE_DAYS, names)?;
        let ca_end = parse(&self.certificate)?.validity().not_after.to_datetime();
        params.not_after = params.not_after.min(ca_end);
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![usage];
        let certificate = params.signed_by(key, &self.issuer)?;
        // rcgen cannot reproduce the name of every CA that another tool has created.
        ensure!(
            self.has_issued(&parse(certificate.der())?)?,
            "cannot issue certificates with ca.pem, because its subject repeats an attribute or has \
             an unusual encoding; remove ca.pem and ca.key, and replace the nodes' certificates later"
        );
        Ok(certificate.pem())
    }

    /// Returns whether an existing certificate is unexpired, and has this key and the holder's names.
    ///
    /// # Errors
    /// The certificate is corrupt, or another CA has issued it.
    pub(super) fn is_current(
        &self,
        pem: &[u8],
        holder: &CertificateHolder,
        key: &KeyPair,
    ) -> Result<bool> {
        let der = CertificateDer::from_pem_slice(pem);
        let der = der.map_err(|_| anyhow!("it contains no certificate"))?;
        let certificate = parse(&der)?;
        ensure!(self.has_issued(&certificate)?, "another CA has issued it");
        let has_names = match holder {
            CertificateHolder::Server(names) => *names == names_of(&certificate),
            CertificateHolder::Client => true,
        };
        Ok(has_names && has_key(&certificate, key) && !is_expired(&certificate))
    }

    fn has_issued(&self, certificate: &X509Certificate<'_>) -> Result<bool> {
        let ca = parse(&self.certificate)?;
        let is_signed = certificate.verify_signature(Some(ca.public_key())).is_ok();
        Ok(is_signed && certificate.issuer().as_raw() == ca.subject().as_raw())
    }
}

/// Generates an ECDSA P-256 key, which all SDKs, proxies and browsers accept. rcgen's default, P-384,
/// makes every handshake slower.
///
/// # Errors
/// The system random number generator failed.
pub(super) fn generate_key() -> Result<KeyPair> {
    Ok(KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?)
}

/// Parses a private key (PEM).
///
/// # Errors
/// The key is corrupt, encrypted or of an unsupported type.
pub(super) fn parse_key(pem: &[u8]) -> Result<KeyPair> {
    // Discard the parser's error, because it can quote bytes of the key.
    let der = PrivateKeyDer::from_pem_slice(pem);
    let der = der.map_err(|_| anyhow!("it contains no unencrypted private key"))?;
    Ok(KeyPair::try_from(&der)?)
}

/// Returns the day (UTC) on which a certificate expires.
pub(super) fn expiry_date(pem: &[u8]) -> Option<String> {
    let der = CertificateDer::from_pem_slice(pem).ok()?;
    let end = parse(&der).ok()?.validity().not_after;
    Some(end.to_datetime().date().to_string())
}

fn parameters(common_name: &str, days: i64, names: Vec<String>) -> Result<CertificateParams> {
    let now = ASN1Time::now().timestamp();
    let after_days = |days: i64| ASN1Time::from_timestamp(now + days * DAY_SECONDS);
    let mut params = CertificateParams::new(names)?;
    params.not_before = after_days(-BACKDATED_DAYS)?.to_datetime();
    params.not_after = after_days(days)?.to_datetime();
    // By default, the serial number depends only on the key, which a renewal keeps.
    params.serial_number = Some(SerialNumber::from_slice(random_string(19)?.as_bytes()));
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, common_name);
    params.use_authority_key_identifier_extension = true;
    Ok(params)
}

fn parse(der: &[u8]) -> Result<X509Certificate<'_>> {
    let parsed = parse_x509_certificate(der).map_err(|_| anyhow!("the certificate is corrupt"));
    Ok(parsed?.1)
}

fn check_can_sign(certificate: &X509Certificate<'_>) -> Result<()> {
    ensure!(certificate.is_ca(), "the certificate is not a CA certificate");
    ensure!(!is_expired(certificate), "the CA expired on {}", certificate.validity().not_after);
    Ok(())
}

fn has_key(certificate: &X509Certificate<'_>, key: &KeyPair) -> bool {
    *certificate.public_key().subject_public_key.data == *key.public_key_raw()
}

fn is_expired(certificate: &X509Certificate<'_>) -> bool {
    certificate.validity().not_after.timestamp() <= ASN1Time::now().timestamp()
}

fn names_of(certificate: &X509Certificate<'_>) -> BTreeSet<String> {
    let Ok(Some(extension)) = certificate.subject_alternative_name() else {
        return BTreeSet::new();
    };
    extension.value.general_names.iter().filter_map(name_text).collect()
}

fn name_text(name: &GeneralName<'_>) -> Option<String> {
    if let GeneralName::DNSName(name) = name {
        return Some((*name).to_owned());
    }
    let GeneralName::IPAddress(bytes) = name else { return None };
    let v4 = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
    let address = v4.or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from));
    Some(address.ok()?.to_string())
}
