//! Does the binary keep its word? Real processes that are killed, stopped, damaged and started
//! again, seen from outside only.

#![cfg(test)]

#[path = "../harness/harness.rs"]
mod harness;

mod access_changes;
mod audit;
mod away;
mod backup;
mod certificates;
mod console;
mod crash;
mod damage;
mod datagrams;
mod decide;
mod disclosure;
mod disk;
mod dns;
mod door;
mod endurance;
mod failure;
mod files;
mod finish;
mod form;
mod give_up_data;
mod grpc;
mod handover;
mod identity;
mod import;
mod instances;
mod issuers;
mod latency;
mod leadership;
mod listeners;
mod lock_expiry;
mod locks;
mod logins;
mod membership;
mod migrate;
mod oidc_providers;
mod others;
mod outbound;
mod passwords;
mod past;
mod patterns;
mod permissions;
mod poll;
mod process;
mod proxies;
mod reach;
mod read;
mod restart;
mod restore_revision;
mod rights;
mod routes;
mod secret;
mod server_list;
mod services;
mod settings;
mod snapshots;
mod systemd;
mod targets;
mod tls;
mod tls_files;
mod tools;
mod traces;
mod typed;
mod unequal;
mod upgrade;
mod views;
mod vote;
mod withdrawn;
