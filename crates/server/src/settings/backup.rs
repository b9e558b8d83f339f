//! Validation of the settings for scheduled backups.

use std::path::{Path, PathBuf, absolute};
use std::time::Duration;

use super::reader::{SettingsReader, existing_file};
use super::units;
use crate::platform::backup_storage::location::StorageLocation;
use crate::platform::backup_storage::s3_options::{
    S3Options, WebIdentity, parse_encryption, parse_endpoint, parse_identifier, parse_name,
};
use crate::platform::tls::files::authorities;

const URL: &str = "backup_url";
const ENDPOINT: &str = "backup_s3_endpoint";
const CREDENTIALS: &str = "backup_s3_credentials_file";
const TOKEN: &str = "backup_s3_web_identity_token_file";
const ROLE: &str = "backup_s3_role_arn";
const STS_ENDPOINT: &str = "backup_s3_sts_endpoint";
const ENCRYPTION: &str = "backup_s3_server_side_encryption";
const KMS_KEY: &str = "backup_s3_kms_key_id";
const ALLOW_PLAINTEXT: &str = "backup_allow_plaintext";

/// The destination, schedule and retention of scheduled backups.
#[derive(Debug, Clone)]
pub(crate) struct BackupSettings {
    pub(crate) location: StorageLocation,
    pub(crate) s3: S3Options,
    pub(crate) interval: Duration,
    /// Number of newest backups to retain; at least 1.
    pub(crate) keep: usize,
    /// Number of days for which the last backup of the day is retained.
    pub(crate) keep_daily: usize,
    /// Whether an unencrypted backup may be uploaded to S3.
    pub(crate) allows_plaintext: bool,
}

impl SettingsReader {
    /// Returns the backup settings, or `None` without a valid `backup_url`. Must be called after
    /// `encryption_key_file` has been read.
    pub(super) fn backup(&mut self, data_dir: &Path) -> Option<BackupSettings> {
        let location = self.value(URL, StorageLocation::parse);
        let interval = self.duration("backup_every", 1000..=30 * 86_400_000);
        let keep = self.count("backup_keep", 1..=10_000);
        let keep_daily = self.count("backup_keep_daily", 0..=10_000);
        let allows_plaintext = self.boolean(ALLOW_PLAINTEXT);
        let ca_file = |text: &str| {
            let path = PathBuf::from(text);
            authorities(&path).map(|_| path).map_err(|cause| cause.reason)
        };
        let s3 = S3Options {
            endpoint: self.value(ENDPOINT, parse_endpoint),
            region: self.value("backup_s3_region", parse_name),
            is_path_style: self.value("backup_s3_path_style", units::parse_bool),
            ca_file: self.value("backup_s3_ca_file", ca_file),
            credentials_file: self.value(CREDENTIALS, existing_file),
            profile: self.value("backup_s3_profile", parse_name),
            web_identity: self.web_identity(),
            server_side_encryption: self.value(ENCRYPTION, parse_encryption),
            kms_key_id: self.value(KMS_KEY, parse_identifier),
        };
        let uses_kms = s3.server_side_encryption.is_some_and(|it| it.starts_with("aws:kms"));
        if s3.kms_key_id.is_some() && !uses_kms && self.are_valid(&[ENCRYPTION]) {
            self.reject(KMS_KEY, &format!("requires {ENCRYPTION} to be aws:kms or aws:kms:dsse"));
        }
        let location = location?;
        match &location {
            StorageLocation::Directory(path) => {
                if absolute(data_dir).is_ok_and(|data_dir| path.starts_with(data_dir)) {
                    self.reject(URL, "must be outside the data directory, on another disk");
                }
            }
            StorageLocation::S3 { .. } => self.require_s3_settings(allows_plaintext),
        }
        Some(BackupSettings { location, s3, interval, keep, keep_daily, allows_plaintext })
    }

    fn web_identity(&mut self) -> Option<WebIdentity> {
        let token_file = self.value(TOKEN, existing_file);
        let role_arn = self.value(ROLE, parse_identifier);
        let sts_endpoint = self.value(STS_ENDPOINT, parse_endpoint);
        let (given, missing): (Vec<_>, Vec<_>) =
            [TOKEN, ROLE, STS_ENDPOINT].into_iter().partition(|key| self.names.has(key));
        let first = given.first()?;
        for key in missing {
            self.reject(key, &format!("required with {first}"));
        }
        if self.names.has(CREDENTIALS) && self.are_valid(&[CREDENTIALS]) {
            self.reject(CREDENTIALS, &format!("cannot be combined with {first}"));
        }
        Some(WebIdentity {
            token_file: token_file?,
            role_arn: role_arn?,
            sts_endpoint: sts_endpoint?,
        })
    }

    fn require_s3_settings(&mut self, allows_plaintext: bool) {
        for (key, reason) in [
            (ENDPOINT, "required for an s3:// backup_url, such as https://s3.REGION.amazonaws.com"),
            (
                CREDENTIALS,
                "required for an s3:// backup_url without backup_s3_web_identity_token_file; no \
                 other credentials are looked up",
            ),
        ] {
            let is_replaced = key == CREDENTIALS && self.names.has(TOKEN);
            if !self.names.has(key) && !is_replaced && self.are_valid(&[key]) {
                self.reject(key, reason);
            }
        }
        let may_be_encrypted = self.names.has("encryption_key_file");
        if !allows_plaintext && !may_be_encrypted && self.are_valid(&[ALLOW_PLAINTEXT]) {
            let reason = "must be true to upload unencrypted backups to S3; to encrypt them \
                          instead, set encryption_key_file";
            self.reject(ALLOW_PLAINTEXT, reason);
        }
    }
}
