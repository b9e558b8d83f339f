//! Black-box tests of the `quorate` binary. They run real processes, and kill, pause, corrupt and
//! restart them.
//!
//! The tests are grouped by subject: [`ai`], [`raft`], [`storage`], [`auth`], [`config`], [`naming`], [`http`],
//! [`events`], [`gates`], [`grpc`], [`cli`], [`client_failover`], [`clients`], [`isolation`], [`node`], [`policy`] and [`released`].

#![cfg(test)]

#[path = "../harness/harness.rs"]
mod harness;

mod ai;
mod auth;
mod cli;
mod client_failover;
mod clients;
mod config;
mod events;
mod gates;
mod grpc;
mod http;
mod isolation;
mod naming;
mod node;
mod policy;
mod raft;
mod released;
mod rollouts;
mod storage;
