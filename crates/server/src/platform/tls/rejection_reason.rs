//! Explanations of why a certificate was rejected. Nothing here decides whether to accept one.

use std::error::Error;
use std::io;
use std::net::IpAddr;

use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::{AlertDescription, CertificateError, ExtendedKeyPurpose};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::objects::{oid_registry, oid2sn};
use x509_parser::parse_x509_certificate;
use x509_parser::time::ASN1Time;
use x509_parser::x509::X509Version;

use super::key_type::UnsupportedKey;

/// Maximum number of a certificate's host names that an error lists.
const MAX_LISTED_NAMES: usize = 10;

/// The reason that a certificate was rejected. Names come from the remote end, so they are printed escaped.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum CertificateRejection {
    #[error("it is not a well-formed X.509 certificate")]
    Malformed,
    #[error(
        "{0:?} is an X.509 v1 certificate; reissue it as v3 with a subjectAltName (`openssl x509 -req` needs \
         -extfile or -copy_extensions)"
    )]
    Version1(String),
    #[error("{subject:?} has {key}")]
    Key { subject: String, key: UnsupportedKey },
    #[error(
        "the chain is in the wrong order: it starts with the CA {0:?}; put the leaf certificate first"
    )]
    ChainOrder(String),
    #[error("{subject:?} expired on {time}")]
    Expired { subject: String, time: ASN1Time },
    #[error("{subject:?} is not valid before {time}; check the system clock")]
    NotYetValid { subject: String, time: ASN1Time },
    #[error(
        "{subject:?} has no subjectAltName, and the common name is not used; reissue it with \
         subjectAltName={needed}"
    )]
    NoAltName { subject: String, needed: String },
    #[error("it is not valid for host name {expected:?}, only for {names:?}")]
    WrongName { expected: String, names: Vec<String> },
    #[error("its extendedKeyUsage does not include {0}")]
    Purpose(&'static str),
    #[error("{0:?} is self-signed and is not in the CA file")]
    SelfSigned(String),
    #[error(
        "it is issued by the unknown CA {0:?}; add that CA to the CA file, or add missing intermediate \
         certificates to the certificate file"
    )]
    UnknownCa(String),
    #[error(
        "it is not signed by the trusted certificate named {0:?}; if that was regenerated, update the CA file"
    )]
    WrongCaKey(String),
    #[error(
        "{0:?} is a CA certificate (CA:TRUE) used as a leaf; reissue it with \
         basicConstraints=critical,CA:FALSE"
    )]
    CaAsLeaf(String),
    #[error("its issuer {0:?} is not a CA certificate (CA:TRUE is missing)")]
    IssuerNotCa(String),
    #[error(
        "{subject:?} is signed with the unsupported algorithm {algorithm}; reissue it with SHA-256"
    )]
    SignatureAlgorithm { subject: String, algorithm: String },
    #[error("{0}")]
    Other(String),
}

/// Parses a certificate, or returns `None` if it is malformed.
pub(super) fn parse<'a>(der: &'a CertificateDer<'_>) -> Option<X509Certificate<'a>> {
    parse_x509_certificate(der).ok().map(|(_, certificate)| certificate)
}

/// Returns whether the issuer field of `certificate` equals the subject of `issuer`. No signature
/// is checked.
pub(super) fn names_issuer(
    certificate: &X509Certificate<'_>,
    issuer: &X509Certificate<'_>,
) -> bool {
    certificate.issuer().as_raw() == issuer.subject().as_raw()
}

fn subject(certificate: &X509Certificate<'_>) -> String {
    certificate.subject().to_string()
}

fn unsupported_key(certificate: &X509Certificate<'_>) -> Option<CertificateRejection> {
    let key = UnsupportedKey::in_public_key(certificate.public_key().raw)?;
    Some(CertificateRejection::Key { subject: subject(certificate), key })
}

impl CertificateRejection {
    /// Returns a defect that makes a leaf certificate unusable, whichever CA is trusted.
    pub(super) fn for_leaf(der: &CertificateDer<'_>) -> Option<Self> {
        let Some(leaf) = parse(der) else { return Some(Self::Malformed) };
        if leaf.version() == X509Version::V1 {
            return Some(Self::Version1(subject(&leaf)));
        }
        unsupported_key(&leaf)
    }

    /// Explains the `error` from verifying a chain against the `trusted` certificates.
    pub(super) fn new(
        error: &rustls::Error,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        trusted: &[CertificateDer<'_>],
    ) -> Self {
        let rustls::Error::InvalidCertificate(error) = error else {
            return Self::Other(error.to_string());
        };
        let explained = Self::for_leaf(leaf).or_else(|| {
            let chain = ParsedChain {
                leaf: parse(leaf)?,
                intermediates: intermediates.iter().filter_map(parse).collect(),
                trusted: trusted.iter().filter_map(parse).collect(),
            };
            chain.explain(error)
        });
        explained.unwrap_or_else(|| Self::Other(error.to_string()))
    }

    /// Returns whether a different CA file could make the certificate acceptable.
    pub(super) const fn is_untrusted(&self) -> bool {
        matches!(self, Self::SelfSigned(_) | Self::UnknownCa(_) | Self::WrongCaKey(_))
    }
}

/// A rejected chain and the certificates that it was verified against.
struct ParsedChain<'a> {
    leaf: X509Certificate<'a>,
    intermediates: Vec<X509Certificate<'a>>,
    trusted: Vec<X509Certificate<'a>>,
}

impl<'a> ParsedChain<'a> {
    fn explain(&self, error: &CertificateError) -> Option<CertificateRejection> {
        let Self { leaf, intermediates, .. } = self;
        if leaf.is_ca()
            && intermediates.iter().any(|it| names_issuer(it, leaf) && !names_issuer(it, it))
        {
            return Some(CertificateRejection::ChainOrder(subject(leaf)));
        }
        #[expect(clippy::wildcard_enum_match_arm, reason = "rustls describes the other errors")]
        match error {
            CertificateError::Expired
            | CertificateError::ExpiredContext { .. }
            | CertificateError::NotValidYet
            | CertificateError::NotValidYetContext { .. } => {
                self.path().into_iter().find_map(|it| outside_validity(it, UnixTime::now()))
            }
            CertificateError::NotValidForNameContext { expected, .. } => {
                Some(self.wrong_name(expected.to_str().into_owned()))
            }
            CertificateError::InvalidPurposeContext { required, .. } => {
                let is_client = *required == ExtendedKeyPurpose::ClientAuth;
                let usage = if is_client { "clientAuth" } else { "serverAuth" };
                Some(CertificateRejection::Purpose(usage))
            }
            CertificateError::UnknownIssuer => Some(self.untrusted()),
            CertificateError::BadSignature => {
                self.unsupported_issuer_key().or_else(|| self.wrong_ca_key())
            }
            CertificateError::UnsupportedSignatureAlgorithmContext { .. }
            | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
                self.unsupported_issuer_key().or_else(|| self.unsupported_signature())
            }
            CertificateError::Other(_) if leaf.is_ca() && names_issuer(leaf, leaf) => {
                let is_listed = self.trusted.iter().any(|it| it == leaf);
                let as_leaf = CertificateRejection::CaAsLeaf(subject(leaf));
                Some(if is_listed { as_leaf } else { self.untrusted() })
            }
            CertificateError::Other(_) if leaf.is_ca() => {
                Some(CertificateRejection::CaAsLeaf(subject(leaf)))
            }
            CertificateError::Other(_) => {
                let issuer = self.path().into_iter().skip(1).find(|it| !it.is_ca())?;
                Some(CertificateRejection::IssuerNotCa(subject(issuer)))
            }
            _ => None,
        }
    }

    /// Returns the leaf, followed by as many of its issuers as were sent with it.
    fn path(&self) -> Vec<&X509Certificate<'a>> {
        let issuer = |last: &&X509Certificate<'a>| {
            let found = self.intermediates.iter().find(|it| names_issuer(last, it));
            found.filter(|_| !names_issuer(last, last))
        };
        // Limit the length, so that certificates that name each other as issuer cannot cause an
        // endless loop.
        std::iter::successors(Some(&self.leaf), issuer).take(self.intermediates.len() + 1).collect()
    }

    fn trusted_issuer(&self) -> Option<&X509Certificate<'a>> {
        let path = self.path();
        self.trusted.iter().find(|trusted| path.iter().any(|it| names_issuer(it, trusted)))
    }

    fn wrong_ca_key(&self) -> Option<CertificateRejection> {
        self.trusted_issuer().map(|issuer| CertificateRejection::WrongCaKey(subject(issuer)))
    }

    fn unsupported_issuer_key(&self) -> Option<CertificateRejection> {
        self.path().into_iter().chain(self.trusted_issuer()).find_map(unsupported_key)
    }

    fn unsupported_signature(&self) -> Option<CertificateRejection> {
        self.path().into_iter().find_map(|certificate| {
            let oid = &certificate.signature_algorithm.algorithm;
            let name = oid2sn(oid, oid_registry()).map_or_else(|_| oid.to_string(), str::to_owned);
            let lowercase = name.to_ascii_lowercase();
            let is_sha2 = ["sha256", "sha384", "sha512"].iter().any(|it| lowercase.contains(it));
            (!is_sha2 && lowercase != "ed25519").then(|| CertificateRejection::SignatureAlgorithm {
                subject: subject(certificate),
                algorithm: name,
            })
        })
    }

    fn untrusted(&self) -> CertificateRejection {
        if names_issuer(&self.leaf, &self.leaf) {
            let self_signed = CertificateRejection::SelfSigned(subject(&self.leaf));
            return self.wrong_ca_key().unwrap_or(self_signed);
        }
        let top = self.path().pop().unwrap_or(&self.leaf);
        CertificateRejection::UnknownCa(top.issuer().to_string())
    }

    fn wrong_name(&self, expected: String) -> CertificateRejection {
        let Ok(Some(extension)) = self.leaf.subject_alternative_name() else {
            let kind = if expected.parse::<IpAddr>().is_ok() { "IP" } else { "DNS" };
            let needed = format!("{kind}:{expected}");
            return CertificateRejection::NoAltName { subject: subject(&self.leaf), needed };
        };
        let names = extension.value.general_names.iter().map(alt_name);
        CertificateRejection::WrongName { expected, names: names.take(MAX_LISTED_NAMES).collect() }
    }
}

/// Formats a subjectAltName entry in OpenSSL's syntax.
fn alt_name(name: &GeneralName<'_>) -> String {
    if let GeneralName::DNSName(host) = name {
        return format!("DNS:{host}");
    }
    let GeneralName::IPAddress(bytes) = name else { return name.to_string() };
    let address = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
    let address = address.or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from));
    address.map_or_else(|_| name.to_string(), |address| format!("IP:{address}"))
}

/// Returns the reason if `now` is outside the certificate's validity period.
pub(super) fn outside_validity(
    certificate: &X509Certificate<'_>,
    now: UnixTime,
) -> Option<CertificateRejection> {
    let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
    let validity = certificate.validity();
    let subject = subject(certificate);
    if now > validity.not_after.timestamp() {
        Some(CertificateRejection::Expired { subject, time: validity.not_after })
    } else if now < validity.not_before.timestamp() {
        Some(CertificateRejection::NotYetValid { subject, time: validity.not_before })
    } else {
        None
    }
}

/// States why a TLS client rejected the server's certificate, or why the server rejected the client's. Returns
/// `None` if no cause of `error` concerns a certificate.
pub(crate) fn explain_handshake_error(error: &(dyn Error + 'static)) -> Option<String> {
    let mut cause = error;
    loop {
        match cause.downcast_ref::<rustls::Error>() {
            Some(rustls::Error::InvalidCertificate(error)) => {
                let reason = if let CertificateError::Other(other) = error {
                    other.0.to_string()
                } else {
                    error.to_string()
                };
                return Some(format!("the server's certificate was rejected: {reason}"));
            }
            Some(rustls::Error::AlertReceived(alert)) => return explain_alert(*alert),
            Some(_) => return None,
            None => {}
        }
        // Unwrap an `io::Error` with `get_ref`, because its `source` skips the wrapped error.
        cause = match cause.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
            Some(payload) => payload,
            None => cause.source()?,
        };
    }
}

fn explain_alert(alert: AlertDescription) -> Option<String> {
    #[expect(clippy::wildcard_enum_match_arm, reason = "other alerts do not concern certificates")]
    let reason = match alert {
        AlertDescription::CertificateRequired => {
            return Some(
                "the server requires a client certificate (--certificate-file)".to_owned(),
            );
        }
        AlertDescription::UnknownCA => "it is issued by a CA that the server does not trust",
        AlertDescription::CertificateExpired => "it has expired or is not valid yet",
        AlertDescription::CertificateRevoked => "it has been revoked",
        AlertDescription::UnsupportedCertificate => {
            "its type is unsupported, or its extendedKeyUsage does not include clientAuth"
        }
        AlertDescription::BadCertificate | AlertDescription::CertificateUnknown => {
            "the server's log has the reason"
        }
        _ => return None,
    };
    Some(format!("the server rejected the client certificate (--certificate-file): {reason}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, thiserror::Error)]
    #[error("request failed")]
    struct RequestFailure(#[source] io::Error);

    fn wrapped(error: rustls::Error) -> RequestFailure {
        RequestFailure(io::Error::other(io::Error::new(io::ErrorKind::InvalidData, error)))
    }

    #[test]
    fn explanation_finds_tls_error_in_nested_io_errors() {
        let explained = explain_handshake_error(&wrapped(CertificateError::Revoked.into()));
        assert!(explained.unwrap().contains("Revoked"));
        let alert = rustls::Error::AlertReceived(AlertDescription::CertificateExpired);
        assert!(explain_handshake_error(&wrapped(alert)).unwrap().contains("has expired"));
    }

    #[test]
    fn explanation_is_absent_for_other_errors() {
        assert_eq!(explain_handshake_error(&wrapped(rustls::Error::DecryptError)), None);
        let rejection = RequestFailure(io::ErrorKind::ConnectionRefused.into());
        assert_eq!(explain_handshake_error(&rejection), None);
    }
}
