//! Checks that the documentation matches the product: links resolve, documented commands exist,
//! the README and the getting-started pages work as written, and their translations keep up.

#![cfg(test)]

mod commands;
mod everyday;
mod gitops;
mod links;
mod markdown;
mod path;
mod teams;
mod translations;
mod tutorials;
