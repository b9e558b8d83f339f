//! Checks that the documentation matches the product: links resolve, documented commands exist,
//! and the README and the getting-started pages work as written.

#![cfg(test)]

mod commands;
mod links;
mod markdown;
mod path;
mod tutorials;
