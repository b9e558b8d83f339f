//! Tests of a single process: settings, signals, systemd, TLS and outbound requests.

mod outbound_http;
mod process;
mod settings;
mod systemd;
pub(crate) mod tls;
mod tls_files;
