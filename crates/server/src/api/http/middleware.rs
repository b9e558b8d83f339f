//! The steps between a connection and a handler.
//!
//! - [`entry`]: finds the route, after [`context_path`] has rewritten the path.
//! - [`auth`]: authenticates and authorizes the caller. [`requested_keys`] names the keys of a denial,
//!   and [`denied_dry_run`] marks its audit record.
//! - [`audit_hook`]: records administrative requests.
//! - [`dispatch`]: calls the handler, and returns a [`response_future`].
//! - [`ai_support`]: rejects the AI registry routes that this node does not serve.

mod ai_support;
mod audit_hook;
mod auth;
mod context_path;
mod denied_dry_run;
pub(crate) mod dispatch;
pub(crate) mod entry;
mod requested_keys;
pub(crate) mod response_future;
