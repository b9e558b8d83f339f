//! Tests that the JSON which nodes exchange or store keeps the format of the released version.

mod peer_queries;
mod records;
