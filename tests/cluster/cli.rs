//! Tests of the CLI commands, including imports and migration.

mod admin;
mod commands;
mod data;
mod file_import;
pub(crate) mod migrate;
mod migrate_finish;
mod migrate_rejected;
mod migrate_sync;
mod sql_import;
