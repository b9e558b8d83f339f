//! Tests of gRPC connections and configuration clients.

mod config_client;
mod fuzzy_watch_and_connections;
mod pooled_connection;
