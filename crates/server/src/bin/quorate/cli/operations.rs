//! The commands that run and maintain nodes and clusters.
//!
//! - [`init`]: writes the secrets, certificates and settings of a new cluster.
//! - [`serve`]: runs a node.
//! - [`health`], [`doctor`]: readiness, and current problems.
//! - [`cluster`]: the status and the members.
//! - [`backup`], [`encryption`]: backups, data directories and encryption at rest.
//! - [`init_secrets`], [`kubernetes`]: the commands that the Compose file and the Helm chart run.
//! - [`secret_files`]: the files that both `init` and `init-secrets` write.

pub(super) mod backup;
pub(super) mod cluster;
pub(super) mod doctor;
pub(super) mod encryption;
pub(super) mod health;
pub(super) mod init;
pub(super) mod init_secrets;
pub(super) mod kubernetes;
mod secret_files;
pub(super) mod serve;
