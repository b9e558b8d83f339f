//! Tests of service discovery over HTTP, gRPC, UDP and DNS.

mod batches;
mod clock_set_back;
pub(crate) mod dns;
mod draining;
mod field_edits;
mod http_instances;
mod long_pause;
mod metadata_edit;
mod previous_connection;
mod prometheus_sd;
mod pushes;
mod rate_limits;
pub(crate) mod service_discovery;
mod shared_source_port;
mod timeline;
mod udp_push;
