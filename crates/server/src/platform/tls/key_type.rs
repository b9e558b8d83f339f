//! Identification of key types and sizes that the TLS library does not support, for error messages.

use std::ops::RangeInclusive;

use rustls::pki_types::PrivateKeyDer;
use x509_parser::asn1_rs::{Any, FromDer, Oid, Tag};

/// The RSA modulus sizes that aws-lc-rs accepts.
const RSA_BITS: RangeInclusive<usize> = 2048..=8192;

/// A key of an unsupported type or size.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "an unsupported key ({0}); use RSA with 2048 to 8192 bits, ECDSA with P-256, P-384 or P-521, or Ed25519"
)]
pub(super) struct UnsupportedKey(String);

impl UnsupportedKey {
    pub(super) fn dsa() -> Self {
        Self("DSA".to_owned())
    }

    /// Checks a private key. Returns `None` if it is supported or malformed.
    pub(super) fn in_private_key(key: &PrivateKeyDer<'_>) -> Option<Self> {
        let fields = sequence(key.secret_der());
        if matches!(key, PrivateKeyDer::Pkcs1(_)) {
            Self::in_modulus(fields.get(1)?)
        } else if matches!(key, PrivateKeyDer::Sec1(_)) {
            Self::in_curve(elements(fields.get(2)?.data).first()?)
        } else {
            let inner = sequence(fields.get(2)?.data);
            Self::in_algorithm(fields.get(1)?, inner.get(1))
        }
    }

    /// Checks a `SubjectPublicKeyInfo`. Returns `None` if it is supported or malformed.
    pub(super) fn in_public_key(der: &[u8]) -> Option<Self> {
        let fields = sequence(der);
        // Skip the first byte of the BIT STRING, which is its number of unused bits.
        let inner = sequence(fields.get(1)?.data.get(1..)?);
        Self::in_algorithm(fields.first()?, inner.first())
    }

    fn in_algorithm(identifier: &Any<'_>, modulus: Option<&Any<'_>>) -> Option<Self> {
        let fields = elements(identifier.data);
        let name = match &*oid(fields.first()?)? {
            "1.2.840.113549.1.1.1" => return Self::in_modulus(modulus?),
            "1.2.840.10045.2.1" => return Self::in_curve(fields.get(1)?),
            // The OID of Ed25519, which is supported.
            "1.3.101.112" => return None,
            "1.2.840.113549.1.1.10" => "RSA-PSS".to_owned(),
            "1.2.840.10040.4.1" => return Some(Self::dsa()),
            "1.3.101.110" => "X25519".to_owned(),
            "1.3.101.113" => "Ed448".to_owned(),
            other => format!("algorithm {other}"),
        };
        Some(Self(name))
    }

    fn in_modulus(modulus: &Any<'_>) -> Option<Self> {
        let mut bytes = modulus.data.iter().skip_while(|byte| **byte == 0);
        let top_bits = usize::try_from(8 - bytes.next()?.leading_zeros()).ok()?;
        let bits = top_bits + 8 * bytes.count();
        (!RSA_BITS.contains(&bits)).then(|| Self(format!("RSA with {bits} bits")))
    }

    fn in_curve(parameters: &Any<'_>) -> Option<Self> {
        let Some(curve) = oid(parameters) else {
            return Some(Self("ECDSA with explicit curve parameters".to_owned()));
        };
        let name = match &*curve {
            // The OIDs of P-256, P-384 and P-521, which are supported.
            "1.2.840.10045.3.1.7" | "1.3.132.0.34" | "1.3.132.0.35" => return None,
            "1.2.840.10045.3.1.1" => "P-192",
            "1.3.132.0.33" => "P-224",
            "1.3.132.0.10" => "secp256k1",
            "1.2.156.10197.1.301" => "SM2",
            other => other,
        };
        Some(Self(format!("elliptic curve {name}")))
    }
}

/// Returns the elements of a DER SEQUENCE, or none if it is malformed.
fn sequence(der: &[u8]) -> Vec<Any<'_>> {
    Any::from_der(der).map(|(_, outer)| elements(outer.data)).unwrap_or_default()
}

/// Returns consecutive DER values, up to the first malformed one.
fn elements(mut der: &[u8]) -> Vec<Any<'_>> {
    let mut found = Vec::new();
    while let Ok((rest, element)) = Any::from_der(der) {
        found.push(element);
        der = rest;
    }
    found
}

fn oid(value: &Any<'_>) -> Option<String> {
    let is_oid = value.tag() == Tag::Oid && !value.data.is_empty();
    is_oid.then(|| Oid::new(value.data.into()).to_id_string())
}
