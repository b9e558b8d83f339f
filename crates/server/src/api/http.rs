//! The HTTP server. [`connection`] accepts connections, and [`middleware`] looks a request up in
//! [`routes`], authenticates and authorizes the caller, and calls the handler.
//!
//! The server has its own accept loop over hyper's `http1`. That keeps waiting long polls cheap,
//! and is the only way to get a header timeout and a connection limit.
//!
//! [`nacos`] has the handlers of the Nacos API, [`native`] those of `/quorate/v1`, [`console`] serves
//! the web console, and [`health`] the probes and metrics. They share [`request`] and [`response`].
//! [`archive_import`] has the steps of a ZIP import in both APIs.
//! [`mcp_registry`] is a separate server on its own port.

mod archive_import;
mod connection;
mod console;
mod health;
pub(crate) mod mcp_registry;
mod middleware;
pub(crate) mod nacos;
pub(crate) mod native;
mod request;
mod response;
mod routes;

pub(crate) use self::connection::serve;
