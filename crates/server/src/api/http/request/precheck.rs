//! Tells a dry run that a user has asked for from a precheck, which is the first step of a real write.
//!
//! A precheck that fails ends the write, so the audit log records it as that write, without
//! `dryRun=true`. One that passes has no record, because the write follows. The header needs no
//! permission: it only makes a dry run look like an attempt.

use hyper::header::HeaderMap;

use crate::api::params::PRECHECK_HEADER;
use crate::auth::Caller;

/// Returns whether a dry run with these headers is a precheck.
pub(crate) fn is_declared(headers: &HeaderMap) -> bool {
    headers.contains_key(PRECHECK_HEADER)
}

/// Returns the caller that authorizes a dry run with these headers.
pub(crate) fn dry_run_caller(caller: &Caller, headers: &HeaderMap) -> Caller {
    if is_declared(headers) { caller.clone() } else { caller.for_dry_run() }
}
