//! A2A agents, at the level of the gRPC and HTTP protocols and through `quorate agent-card`.

mod cli;
mod endpoints;
mod fixture;
mod invalid_input;
mod permissions;
mod versions;
