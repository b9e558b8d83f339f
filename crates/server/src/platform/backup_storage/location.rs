//! The URL of a backup storage, or of one backup in it.

use std::path::PathBuf;

use crate::platform::http_client::Url;

/// A place in a file system or in an S3 bucket.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StorageLocation {
    /// An absolute path.
    Directory(PathBuf),
    /// A key or key prefix, without leading or trailing slashes. It may be empty.
    S3 { bucket: String, prefix: String },
}

/// An invalid location. The messages do not quote it, because it may contain credentials.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum LocationError {
    #[error("expected file:///DIRECTORY or s3://BUCKET/PREFIX")]
    Scheme,
    #[error("a file URL needs an absolute path and three slashes, as in file:///mnt/backups")]
    Path,
    #[error(
        "invalid bucket name: use s3://BUCKET/PREFIX, and set the endpoint and the credentials \
         separately"
    )]
    Bucket,
    #[error("the URL must not contain ?, #, control characters, or an empty, . or .. segment")]
    Prefix,
}

impl StorageLocation {
    /// Parses `file:///PATH`, an absolute path, or `s3://BUCKET[/PREFIX]`. As in the AWS CLI, an S3
    /// prefix is not percent-encoded.
    ///
    /// # Errors
    /// The text has none of these forms.
    pub fn parse(text: &str) -> Result<Self, LocationError> {
        let text = text.trim();
        if text.starts_with('/') {
            return Ok(Self::Directory(PathBuf::from(text).components().collect()));
        }
        let (scheme, rest) = text.split_once("://").ok_or(LocationError::Scheme)?;
        let has_reserved = rest.chars().any(|it| it.is_control() || matches!(it, '?' | '#'));
        match scheme {
            "file" | "s3" if has_reserved => Err(LocationError::Prefix),
            "file" => {
                let path = Url::parse(text).ok().and_then(|url| url.to_file_path().ok());
                let path = path.filter(|_| !rest.is_empty()).ok_or(LocationError::Path)?;
                Ok(Self::Directory(path.components().collect()))
            }
            "s3" => Self::parse_s3(rest),
            _ => Err(LocationError::Scheme),
        }
    }

    fn parse_s3(text: &str) -> Result<Self, LocationError> {
        let (bucket, prefix) = text.split_once('/').unwrap_or((text, ""));
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        if !bucket.starts_with(char::is_alphanumeric) || !bucket.bytes().all(is_plain) {
            return Err(LocationError::Bucket);
        }
        let prefix = prefix.strip_suffix('/').unwrap_or(prefix);
        // HTTP clients and servers normalize such segments away, which would break the signature.
        if !prefix.is_empty() && prefix.split('/').any(|it| matches!(it, "" | "." | "..")) {
            return Err(LocationError::Prefix);
        }
        Ok(Self::S3 { bucket: bucket.to_owned(), prefix: prefix.to_owned() })
    }

    /// Returns the location of `key` below this one.
    pub fn join(&self, key: &str) -> Self {
        match self {
            Self::Directory(path) => Self::Directory(path.join(key).components().collect()),
            Self::S3 { bucket, prefix } => {
                Self::S3 { bucket: bucket.clone(), prefix: join_keys(prefix, key) }
            }
        }
    }

    /// Returns the URL of `key` below this location, or of the location itself if `key` is empty.
    pub fn url(&self, key: &str) -> String {
        match self.join(key) {
            Self::Directory(path) => Url::from_file_path(&path)
                .map_or_else(|()| path.display().to_string(), String::from),
            Self::S3 { bucket, prefix } => format!("s3://{}", join_keys(&bucket, &prefix)),
        }
    }
}

/// Joins two keys with a slash. Either may be empty.
pub(crate) fn join_keys(parent: &str, child: &str) -> String {
    let separator = if parent.is_empty() || child.is_empty() { "" } else { "/" };
    format!("{parent}{separator}{child}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn location_parses_to_canonical_url() {
        for (text, url) in [
            ("file:///mnt/b/", "file:///mnt/b"),
            ("/mnt/my backups", "file:///mnt/my%20backups"),
            ("file:///mnt/my%20backups", "file:///mnt/my%20backups"),
            ("s3://bucket", "s3://bucket"),
            ("s3://bucket/", "s3://bucket"),
            (" s3://bucket/a b/c+d/ ", "s3://bucket/a b/c+d"),
        ] {
            let location = StorageLocation::parse(text).unwrap();
            assert_eq!(location.url(""), url);
            assert_eq!(location.url("x/y"), format!("{url}/x/y"));
            assert_eq!(StorageLocation::parse(url), Ok(location));
        }
    }

    #[test]
    fn location_rejects_ambiguous_urls() {
        for (text, error) in [
            ("backups", LocationError::Scheme),
            ("https://bucket.example/x", LocationError::Scheme),
            ("file://backups/x", LocationError::Path),
            ("file://", LocationError::Path),
            ("s3://", LocationError::Bucket),
            ("s3://../x", LocationError::Bucket),
            ("s3://key:secret@bucket/x", LocationError::Bucket),
            ("s3://minio:9000/bucket", LocationError::Bucket),
            ("s3://bucket/x?region=y", LocationError::Prefix),
            ("s3://bucket/a//b", LocationError::Prefix),
            ("s3://bucket/../b", LocationError::Prefix),
        ] {
            assert_eq!(StorageLocation::parse(text), Err(error), "{text}");
        }
    }
}
