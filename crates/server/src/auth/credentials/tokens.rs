//! Login tokens in Nacos's JWT format, and API tokens, which replace passwords.

use aws_lc_rs::{digest, hmac, rand};
use flate2::Crc;
use jsonwebtoken::{Algorithm, DecodingKey, EncodingKey, Header, Validation};
use serde::{Deserialize, Serialize};

use crate::codec::hex_and_address::hex;

/// The claims of a login token. `sub` and `exp` are those of a Nacos token. `cid` is Quorate's
/// addition, which Nacos ignores.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::auth) struct Claims {
    /// The user name.
    pub(in crate::auth) sub: String,
    /// Expiry in Unix seconds.
    pub(in crate::auth) exp: u64,
    /// ID of the credential that the user logged in with.
    #[serde(default)]
    pub(in crate::auth) cid: String,
}

/// The error for a token that none of the keys has signed.
pub(in crate::auth) const INVALID_SIGNATURE: &str = "Invalid signature";

/// An HMAC key for login tokens.
#[derive(Clone)]
pub(in crate::auth) struct SigningKey {
    bytes: Vec<u8>,
    /// Unix time in seconds after which the key's tokens are invalid.
    expires_at: u64,
}

impl From<Vec<u8>> for SigningKey {
    fn from(bytes: Vec<u8>) -> Self {
        Self { bytes, expires_at: u64::MAX }
    }
}

impl SigningKey {
    /// Derives a key from the cluster secret and a replicated salt. The secret is not replicated,
    /// so a copy of the replicated state is not enough to compute the key.
    pub(in crate::auth) fn derive(secret: &[u8], salt: &str, expires_at: u64) -> Self {
        let key = hmac::Key::new(hmac::HMAC_SHA256, secret);
        let tag = hmac::sign(&key, format!("token{salt}").as_bytes());
        Self { bytes: tag.as_ref().to_vec(), expires_at }
    }

    /// Signs a login token. The JWT header omits `typ`, because Nacos accepts only three exact JWT
    /// header strings.
    pub(in crate::auth) fn sign(&self, claims: &Claims) -> Option<String> {
        let header = Header { typ: None, ..Header::new(Algorithm::HS256) };
        jsonwebtoken::encode(&header, claims, &EncodingKey::from_secret(&self.bytes)).ok()
    }
}

/// The accepted JWT headers, Base64-encoded.
const HEADERS: [(&str, Algorithm); 3] = [
    ("eyJhbGciOiJIUzI1NiJ9", Algorithm::HS256),
    ("eyJhbGciOiJIUzM4NCJ9", Algorithm::HS384),
    ("eyJhbGciOiJIUzUxMiJ9", Algorithm::HS512),
];

/// Verifies a login token against `keys` and returns its claims.
///
/// # Errors
/// Nacos's error text for the rejection.
pub(in crate::auth) fn verify(
    keys: &[SigningKey],
    token: &str,
    now: u64,
) -> Result<Claims, &'static str> {
    let header = match token.splitn(4, '.').collect::<Vec<_>>()[..] {
        [header, _, _] => header,
        _ => return Err("token invalid!"),
    };
    let known = HEADERS.iter().find(|(text, _)| *text == header);
    let (_, algorithm) = known.ok_or("unsupported signature algorithm")?;
    let mut validation = Validation::new(*algorithm);
    // Turn off the library's expiry check. The check below accepts a token through the second that
    // `exp` names.
    validation.validate_exp = false;
    validation.validate_aud = false;
    validation.required_spec_claims.clear();
    let verified = keys.iter().find_map(|key| {
        let secret = DecodingKey::from_secret(&key.bytes);
        let claims = jsonwebtoken::decode::<Claims>(token, &secret, &validation).ok()?.claims;
        Some(Claims { exp: claims.exp.min(key.expires_at), ..claims })
    });
    let claims = verified.ok_or(INVALID_SIGNATURE)?;
    if claims.exp >= now { Ok(claims) } else { Err("token expired!") }
}

/// Prefix of API tokens, by which secret scanners can recognize them.
const PREFIX: &str = "qt_";
const ID_DIGITS: usize = 12;
const RANDOM_CHARS: usize = 43;
const CHECKSUM_CHARS: usize = 6;
const ALPHABET: &[u8; 62] = b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";

/// A failure of the system random number generator.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the system random number generator failed")]
pub struct RandomError;

/// Returns random letters and digits, each with nearly six bits of entropy.
///
/// # Errors
/// The system random number generator failed.
pub fn random_string(length: usize) -> Result<String, RandomError> {
    let mut text = String::with_capacity(length);
    while text.len() < length {
        let mut bytes = [0; 64];
        rand::fill(&mut bytes).map_err(|_| RandomError)?;
        // Discard byte values of 248 (4 × 62) and above, so that all 62 characters are equally
        // likely.
        let fair = bytes.iter().filter(|byte| **byte < 248);
        let characters = fair.filter_map(|byte| ALPHABET.get(usize::from(*byte) % ALPHABET.len()));
        text.extend(characters.take(length - text.len()).map(|character| char::from(*character)));
    }
    Ok(text)
}

/// Returns a random ID of 12 hexadecimal digits.
///
/// # Errors
/// As [`random_string`].
pub fn random_id() -> Result<String, RandomError> {
    let mut bytes = [0; ID_DIGITS / 2];
    rand::fill(&mut bytes).map_err(|_| RandomError)?;
    Ok(hex(&bytes))
}

/// Returns the digest that is stored instead of an API token.
pub(crate) fn token_digest(token: &str) -> String {
    hex(digest::digest(&digest::SHA256, token.as_bytes()).as_ref())
}

fn checksum(text: &str) -> String {
    let mut crc = Crc::new();
    crc.update(text.as_bytes());
    let mut rest = crc.sum() as usize;
    let characters = (0..CHECKSUM_CHARS).map(|_| {
        let character = ALPHABET.get(rest % ALPHABET.len()).copied().unwrap_or(b'0');
        rest /= ALPHABET.len();
        char::from(character)
    });
    characters.collect()
}

/// Generates an API token of the form `qt_<id>_<random><checksum>`.
///
/// # Errors
/// As [`random_string`].
pub(crate) fn api_token(id: &str) -> Result<String, RandomError> {
    let text = format!("{PREFIX}{id}_{}", random_string(RANDOM_CHARS)?);
    Ok(format!("{text}{}", checksum(&text)))
}

/// Returns an API token's ID if its format and checksum are valid.
pub(crate) fn api_token_id(text: &str) -> Option<&str> {
    let (id, rest) = text.strip_prefix(PREFIX)?.split_once('_')?;
    let has_valid_length = id.len() == ID_DIGITS && rest.len() == RANDOM_CHARS + CHECKSUM_CHARS;
    let (before, check) = text.split_at_checked(text.len().saturating_sub(CHECKSUM_CHARS))?;
    (has_valid_length && check == checksum(before)).then_some(id)
}

#[cfg(test)]
mod tests {
    use std::slice::from_ref;

    use super::*;

    fn claims(exp: u64) -> Claims {
        Claims { sub: "nacos".to_owned(), exp, cid: String::new() }
    }

    /// The token below was issued by Nacos with a 32-byte key.
    #[test]
    fn login_tokens_use_nacos_format() {
        let token = "eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiJuYWNvcyIsImV4cCI6NDEwMjQ0NDgwMH0.\
                     f1zl3RiDjLY_Pq5GTM-GPv7l2h_TXxGBVBfrDtSPrkg";
        let key = SigningKey::from(b"ThisIsMyCustomSecretKey012345678".to_vec());
        let verify = |keys: &[SigningKey], token: &str, now| verify(keys, token, now);
        assert_eq!(verify(from_ref(&key), token, 1), Ok(claims(4_102_444_800)));
        let before = 4_102_444_800;
        let after = 4_102_444_801;
        assert!(verify(from_ref(&key), token, before).is_ok());
        assert_eq!(verify(from_ref(&key), token, after), Err("token expired!"));
        let other = SigningKey::from(vec![0; 32]);
        assert_eq!(verify(from_ref(&other), token, 1), Err("Invalid signature"));
        assert!(verify(&[other, key.clone()], token, 1).is_ok(), "any listed key is accepted");
        for header in ["eyJ0eXAiOiJKV1QiLCJhbGciOiJIUzI1NiJ9", "eyJhbGciOiJub25lIn0"] {
            let (_, rest) = token.split_once('.').unwrap();
            let changed = format!("{header}.{rest}");
            let reason = Err("unsupported signature algorithm");
            assert_eq!(verify(from_ref(&key), &changed, 1), reason);
        }
        assert_eq!(verify(from_ref(&key), "abc", 1), Err("token invalid!"));
        let own = key.sign(&Claims { cid: "c".to_owned(), ..claims(9) }).unwrap();
        assert!(own.starts_with("eyJhbGciOiJIUzI1NiJ9."));
        assert_eq!(verify(from_ref(&key), &own, 9).map(|claims| claims.cid), Ok("c".to_owned()));
        let old = SigningKey { expires_at: 8, ..key };
        assert_eq!(verify(from_ref(&old), token, 8).map(|claims| claims.exp), Ok(8));
        assert_eq!(verify(&[old], token, 9), Err("token expired!"));
    }

    #[test]
    fn signing_key_depends_on_secret_and_salt() {
        let keys = [("a", ""), ("a", "1"), ("b", "")]
            .map(|(secret, salt)| SigningKey::derive(secret.as_bytes(), salt, 0).bytes);
        assert!(keys[0] != keys[1] && keys[0] != keys[2] && keys[0].len() == 32);
        assert_eq!(SigningKey::derive(b"a", "", 0).bytes, keys[0]);
    }

    #[test]
    fn api_token_id_checks_format_and_checksum() {
        let id = random_id().unwrap();
        let token = api_token(&id).unwrap();
        assert_eq!((token.len(), api_token_id(&token)), (65, Some(&*id)));
        assert_ne!(token, api_token(&id).unwrap());
        let mut typed = token.clone();
        let character = typed.pop().unwrap();
        let short = typed.clone();
        typed.push(if character == 'x' { 'y' } else { 'x' });
        for wrong in [&*typed, "qt_", "qt_ä", "", &short, "password"] {
            assert_eq!(api_token_id(wrong), None, "{wrong}");
        }
        assert_eq!(token_digest("").get(..8), Some("e3b0c442"));
    }
}
