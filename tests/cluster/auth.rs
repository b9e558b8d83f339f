//! Tests of authentication, authorization and the audit log.

mod access_changes;
mod access_table;
mod audit;
mod authorization;
mod cli_input;
pub(crate) mod clocks;
mod console_session;
mod denials;
pub(crate) mod fixture;
mod information_disclosure;
mod login_limits;
mod masking;
mod nacos_import;
mod offboarding;
pub(crate) mod oidc_login;
mod oidc_providers;
pub(crate) mod oidc_tokens;
mod operator_key;
mod password_guessing;
mod password_prompt;
mod permission_scope;
mod revocation;
pub(crate) mod route_coverage;
mod secret_leaks;
mod teams;
mod tenant_isolation;
mod token_file;
