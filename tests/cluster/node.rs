//! Tests of a single process: settings, signals, logs, tasks, systemd, TLS and outside resources.

mod log_output;
mod name_resolution;
mod name_server;
mod outbound_http;
mod process;
mod settings;
mod side_resources;
mod supervision;
mod systemd;
pub(crate) mod tls;
mod tls_files;
