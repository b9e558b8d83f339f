//! The formats of local credentials, and their verification.
//!
//! - [`passwords`]: password hashes.
//! - [`tokens`], [`nacos_token_key`]: login and API tokens, and the key of tokens that Nacos issued.
//! - [`request_signing`]: the signatures of operator requests.

pub(super) mod nacos_token_key;
pub(super) mod passwords;
pub mod request_signing;
pub mod tokens;
