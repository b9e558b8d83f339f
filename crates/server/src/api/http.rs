//! The HTTP server. [`connection`] accepts connections, [`entry`] looks a request up in [`routes`],
//! [`auth`] authenticates and authorizes the caller, and [`dispatch`] calls the handler.
//!
//! The server has its own accept loop over hyper's `http1`. That keeps waiting long polls cheap,
//! and is the only way to get a header timeout and a connection limit.
//!
//! [`nacos`] has the handlers of the Nacos API, and [`native`] those of `/quorate/v1`.
//! [`mcp_registry`] is a separate server on its own port.

mod ai_support;
mod audit_hook;
mod audit_subject;
mod auth;
mod body;
mod client_address;
mod connection;
mod console;
mod console_path;
mod console_request;
mod context_path;
mod credentials;
mod denial;
mod dispatch;
mod entry;
mod error_code;
mod forwarded;
mod header_timer;
mod health;
pub(crate) mod mcp_registry;
pub(crate) mod nacos;
pub(crate) mod native;
mod parse_errors;
mod read_source;
mod request_sender;
mod requested_keys;
mod response;
mod response_body;
mod response_budget;
mod response_future;
mod routes;
mod session_cookie;
mod stale_header;

pub(crate) use self::connection::serve;
