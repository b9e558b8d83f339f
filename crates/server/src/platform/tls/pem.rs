//! Parsing of PEM files, with errors that name what a file contains instead of a certificate or key.

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use x509_parser::parse_x509_certificate;

use super::key_type::UnsupportedKey;
use crate::codec::text_encoding::decode_unicode;

const BEGIN: &str = "-----BEGIN ";
const CERTIFICATE: &str = "CERTIFICATE";

/// A problem with a file's contents. Each message continues a sentence that starts with the file name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum PemError {
    #[error("is empty")]
    Empty,
    #[error("is not in PEM format: {0}")]
    NotPem(&'static str),
    #[error("has a corrupt {0} block: its END line is missing or its Base64 is invalid")]
    Corrupt(String),
    #[error("contains {found} but no {expected}{advice}")]
    WrongContent { found: String, expected: &'static str, advice: &'static str },
    #[error(
        "contains an encrypted private key; remove the passphrase with `openssl pkey -in FILE -out key.pem`"
    )]
    Encrypted,
    #[error("contains {0}")]
    Unsupported(UnsupportedKey),
}

/// The text from one BEGIN line up to the next.
struct PemBlock {
    label: String,
    text: String,
}

impl PemBlock {
    fn decode<T: PemObject>(&self) -> Result<T, PemError> {
        // Discard the parser's own error, because it can quote bytes of a private key.
        T::from_pem_slice(self.text.as_bytes()).map_err(|_| PemError::Corrupt(self.label.clone()))
    }

    fn is_private_key(&self) -> bool {
        self.label.ends_with("PRIVATE KEY")
    }
}

/// Splits a file into at least one block. Text between blocks, indentation and byte order marks are ignored,
/// as is a missing line break between concatenated files.
fn blocks(bytes: &[u8]) -> Result<Vec<PemBlock>, PemError> {
    // Tolerate invalid UTF-8, because the PKCS#12 bag attributes between blocks can be in any
    // encoding. Inside a block, it makes the Base64 invalid.
    let text = decode_unicode(bytes).unwrap_or_else(|_| String::from_utf8_lossy(bytes).into());
    let text = text.replace('\u{feff}', "");
    let mut blocks = Vec::new();
    let mut pieces = text.split(BEGIN);
    let mut previous = pieces.next().unwrap_or_default();
    for piece in pieces {
        // Check that the BEGIN marker starts its line, so that a commented-out certificate is not
        // trusted.
        let prefix = previous.rsplit(['\r', '\n']).next().unwrap_or_default().trim();
        let starts_line = prefix.is_empty() || prefix.starts_with("-----END ");
        previous = piece;
        if starts_line {
            let lines: Vec<_> = piece.split(['\r', '\n']).map(str::trim).collect();
            let label = piece.chars().take_while(|it| it.is_ascii_alphanumeric() || *it == ' ');
            let label = label.take(40).collect();
            let text = format!("{BEGIN}{}", lines.join("\n"));
            blocks.push(PemBlock { label, text });
        }
    }
    match blocks.is_empty() {
        true if text.trim().is_empty() => Err(PemError::Empty),
        true => Err(PemError::NotPem(other_format(bytes))),
        false => Ok(blocks),
    }
}

/// Identifies a file without PEM blocks and explains how to convert it.
fn other_format(bytes: &[u8]) -> &'static str {
    if parse_x509_certificate(bytes).is_ok() {
        return "it is a DER certificate; convert it with `openssl x509 -inform der -in FILE -out cert.pem`";
    }
    // The formats differ in the first element of the outer ASN.1 SEQUENCE.
    let elements = match bytes {
        [0x30, length, rest @ ..] => rest.get(usize::from(length.saturating_sub(0x80))..),
        [0xFE, 0xED, 0xFE, 0xED, ..] => {
            return "it is a Java keystore; convert it to PKCS#12 with `keytool -importkeystore`, then to PEM \
                    with `openssl pkcs12 -nodes`";
        }
        _ => None,
    };
    match elements {
        Some([0x02, 1, 3, ..]) => {
            "it is a PKCS#12 archive; convert it with `openssl pkcs12 -nodes -in FILE -out bundle.pem`"
        }
        Some([0x02, 1, 0 | 1, ..]) => {
            "it is a DER private key; convert it with `openssl pkey -inform der -in FILE -out key.pem`"
        }
        Some([0x30, _, 0x06, ..]) => {
            "it is an encrypted DER private key; convert it with `openssl pkcs8 -inform der -in FILE -out key.pem`"
        }
        Some([0x06, ..]) => {
            "it is a PKCS#7 bundle; convert it with `openssl pkcs7 -inform der -print_certs -in FILE`"
        }
        _ => "no line starts with -----BEGIN",
    }
}

/// Returns the error for a file that lacks the `expected` block. It describes the file's private
/// key if there is one, and otherwise its first block.
fn wrong_content(blocks: &[PemBlock], expected: &'static str) -> PemError {
    let block = blocks.iter().find(|it| it.is_private_key()).or(blocks.first());
    let label = block.map_or("", |it| &it.label);
    let other = format!("a block of type {label:?}");
    let (found, advice) = match label {
        CERTIFICATE => ("a certificate", ""),
        "CERTIFICATE REQUEST" | "NEW CERTIFICATE REQUEST" => ("a certificate signing request", ""),
        "PUBLIC KEY" | "RSA PUBLIC KEY" => ("a public key", ""),
        "PKCS7" => ("a PKCS#7 bundle", "; convert it with `openssl pkcs7 -print_certs -in FILE`"),
        "TRUSTED CERTIFICATE" => {
            ("a TRUSTED CERTIFICATE block", "; convert it with `openssl x509 -in FILE`")
        }
        "OPENSSH PRIVATE KEY" => {
            ("an OpenSSH key", "; convert a copy with `ssh-keygen -p -m PKCS8 -f FILE`")
        }
        _ if label.ends_with("PRIVATE KEY") => ("a private key", ""),
        _ => (&*other, ""),
    };
    PemError::WrongContent { found: found.to_owned(), expected, advice }
}

/// Returns the file's certificates, of which there is at least one.
pub(super) fn certificates(bytes: &[u8]) -> Result<Vec<CertificateDer<'static>>, PemError> {
    let blocks = blocks(bytes)?;
    let found = blocks.iter().filter(|it| it.label == CERTIFICATE).map(PemBlock::decode);
    let found = found.collect::<Result<Vec<_>, _>>()?;
    if found.is_empty() { Err(wrong_content(&blocks, "PEM certificate")) } else { Ok(found) }
}

/// Returns the file's first unencrypted private key.
pub(super) fn private_key(bytes: &[u8]) -> Result<PrivateKeyDer<'static>, PemError> {
    let blocks = blocks(bytes)?;
    let mut problem = None;
    for block in &blocks {
        match &*block.label {
            "ENCRYPTED PRIVATE KEY" => problem = Some(PemError::Encrypted),
            _ if block.text.contains("Proc-Type: 4,ENCRYPTED") => {
                problem = Some(PemError::Encrypted);
            }
            "DSA PRIVATE KEY" => problem = Some(PemError::Unsupported(UnsupportedKey::dsa())),
            "PRIVATE KEY" | "RSA PRIVATE KEY" | "EC PRIVATE KEY" => return block.decode(),
            _ => {}
        }
    }
    Err(problem.unwrap_or_else(|| wrong_content(&blocks, "PEM private key")))
}
