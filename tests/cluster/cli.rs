//! Tests of the CLI commands, including imports and migration.

mod admin;
mod bulk;
mod commands;
mod data;
pub(crate) mod doctor;
mod file_import;
mod init;
mod migrate;
mod migrate_finish;
pub(crate) mod migrate_fixture;
mod migrate_naming;
mod migrate_rejected;
mod migrate_sync;
mod mixed_releases;
mod nacos_variables;
mod query_failures;
pub(crate) mod quoting;
pub(crate) mod recording_proxy;
mod secret_files;
mod server_release;
mod sql_import;
mod usage_errors;
