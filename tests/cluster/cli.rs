//! Tests of the CLI commands, including imports and migration.

mod admin;
mod commands;
mod data;
pub(crate) mod doctor;
mod file_import;
mod migrate;
mod migrate_finish;
pub(crate) mod migrate_fixture;
mod migrate_naming;
mod migrate_rejected;
mod migrate_sync;
mod nacos_variables;
mod query_failures;
pub(crate) mod quoting;
mod secret_files;
mod server_release;
mod sql_import;
mod usage_errors;
