//! Failures of the backup storage. No message contains a credential or a signed URL.

use std::io;
use std::time::Duration;

use super::credentials::S3CredentialsError;
use crate::codec::text_encoding::TextFileError;
use crate::platform::http_client::HttpError;

/// A failed operation on the backup storage.
#[derive(Debug, thiserror::Error)]
#[error("cannot {action} {url}: {cause}{}", upload_hint(.action, .cause))]
pub struct BackupStorageError {
    pub(super) action: &'static str,
    /// The `file://` or `s3://` URL of the file or directory.
    pub(super) url: String,
    pub(super) cause: StorageFailure,
}

/// The cause of a [`BackupStorageError`].
#[derive(Debug, thiserror::Error)]
pub(super) enum StorageFailure {
    #[error("{0}{hint}", hint = io_hint(.0))]
    Io(#[from] io::Error),
    #[error("the directory does not exist; create it, or mount its volume")]
    NoDirectory,
    #[error("no progress for {0:?}; check the storage and the network")]
    Stalled(Duration),
    #[error("the stored copy differs from the backup; check the storage for faults")]
    Mismatch,
    #[error("the listing has more than {0} entries; use a location that holds only backups")]
    TooManyEntries(usize),
    #[error("the backup has {0} bytes, and the limit for S3 is 5 GiB; use a directory instead")]
    TooLarge(u64),
    #[error("no S3 {0} is set")]
    MissingOption(&'static str),
    #[error(transparent)]
    Credentials(#[from] S3CredentialsError),
    #[error("invalid S3 CA certificates: {0}")]
    Tls(String),
    #[error("the bucket cannot be part of the endpoint's host name; use path-style URLs")]
    BucketHost,
    #[error("{endpoint}: {cause}")]
    Http { endpoint: String, cause: HttpError },
    #[error("S3 responded with status {status} ({code}){}", s3_hint(*.status, .code))]
    Rejected { status: u16, code: String },
    #[error("the response is not an S3 listing; check that the endpoint is that of the S3 API")]
    NotListing,
    #[error("web identity token file {0}")]
    TokenFile(TextFileError),
    #[error(
        "STS responded with status {status} ({code}); check the role, its trust policy and the token"
    )]
    RoleRejected { status: u16, code: String },
    #[error("the response has no credentials; check that the STS endpoint is that of the STS API")]
    NoRoleCredentials,
}

impl StorageFailure {
    /// Returns whether the same request may succeed a moment later.
    pub(super) const fn is_transient(&self) -> bool {
        matches!(
            self,
            Self::Rejected { status: 408 | 429 | 500 | 502..=504, .. }
                | Self::RoleRejected { status: 408 | 429 | 500 | 502..=504, .. }
                | Self::Http { cause: HttpError::Connect(_) | HttpError::Interrupted(_), .. }
        )
    }
}

/// An upload follows a successful listing, so a denial is more likely the bucket policy's.
fn upload_hint(action: &str, cause: &StorageFailure) -> &'static str {
    let is_denied =
        matches!(cause, StorageFailure::Rejected { code, .. } if code == "AccessDenied");
    if action == "upload" && is_denied {
        "; if the bucket policy requires encryption, set backup_s3_server_side_encryption"
    } else {
        ""
    }
}

fn io_hint(error: &io::Error) -> &'static str {
    if error.kind() == io::ErrorKind::ReadOnlyFilesystem {
        "; under systemd, add the directory to ReadWritePaths"
    } else if error.kind() == io::ErrorKind::PermissionDenied {
        "; check the owner of the directory"
    } else {
        ""
    }
}

fn s3_hint(status: u16, code: &str) -> &'static str {
    match (status, code) {
        (_, "NoSuchBucket") => "; create the bucket",
        (_, "NoSuchKey") => "; the object does not exist",
        (_, "InvalidAccessKeyId") => "; check the access key",
        (_, "SignatureDoesNotMatch") => "; check the secret key and the region",
        (_, "ExpiredToken" | "InvalidToken") => "; renew the credentials",
        (_, "RequestTimeTooSkewed") => "; correct the clock of this host",
        // The codes of Alibaba OSS and Tencent COS.
        (_, "SecondLevelDomainForbidden" | "PathStyleDomainForbidden") => {
            "; the service requires virtual-hosted URLs: set backup_s3_path_style to false, or pass \
             --s3-path-style=false"
        }
        (300..=399, _) | (_, "AuthorizationQueryParametersError") => {
            "; check the endpoint and the region"
        }
        (403, _) => "; check the credentials, their permissions and the clock of this host",
        _ => "",
    }
}
