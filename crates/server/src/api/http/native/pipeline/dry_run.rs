//! Recognizes a dry run before its handler runs, so that the audit log marks it whichever check fails.

use serde::Deserialize;

use super::reply::NativeResult;
use super::request::NativeRequest;
use crate::api::http::request::body;

/// The only field of a body that is read here.
#[derive(Deserialize)]
struct DryRunField {
    #[serde(default, rename = "dryRun")]
    is_dry_run: bool,
}

/// Returns whether a body has `"dryRun": true`. The handler rejects a body that cannot be parsed.
pub(crate) fn is_in_body(bytes: &[u8]) -> bool {
    serde_json::from_slice(bytes).is_ok_and(|it: DryRunField| it.is_dry_run)
}

/// Like [`is_in_body`], but parses a large body on a blocking thread.
pub(super) async fn is_requested(request: &NativeRequest) -> NativeResult<bool> {
    let bytes = request.shared_body();
    body::off_thread(bytes.len() > body::LARGE_BYTES, move || Ok(is_in_body(&bytes))).await
}
