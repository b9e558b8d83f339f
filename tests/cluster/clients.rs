//! Tests of the client list and its diagnoses.

mod credentials;
mod diagnosis;
mod facts;
mod fixture;
mod known_clients;
mod large_content;
mod reach;
mod rejected_writes;
mod revocation;
mod scale;
mod selection;
mod services;
mod shared_host;
