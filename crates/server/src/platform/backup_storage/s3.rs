//! Backups in an S3 bucket. `rusty_s3` signs the requests, and [`HttpClient`] sends them.
//!
//! The signature is in the URL, and S3's error responses repeat it with the access key. Errors
//! therefore carry only the endpoint, the status and the error code.

use std::fs::File;
use std::io::{self, Seek as _, Write as _};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream;
use hyper::{Method, StatusCode};
use quorate_raft::blocking::spawn_blocking;
use rusty_s3::actions::{ListObjectsV2, ListObjectsV2Response};
use rusty_s3::{Bucket, Credentials, S3Action as _, UrlStyle};
use tokio::sync::Notify;
use tokio::time::timeout;

use super::credentials;
use super::error::StorageFailure;
use super::location::join_keys;
use super::retry::with_retries;
use super::s3_options::S3Options;
use super::transfer::{ListedFile, MAX_LISTED_ENTRIES, StorageListing, UploadSource};
use super::web_identity::assume_role;
use crate::codec::base64;
use crate::platform::http_client::{
    HttpClient, HttpClientOptions, HttpError, HttpRequest, HttpResponse, ProxySettings, Url,
};
use crate::platform::tls::files::{authorities, client_config};

/// S3's limit for an object that is uploaded with one request.
const MAX_OBJECT_BYTES: u64 = 5 << 30;
const CHUNK_BYTES: usize = 256 << 10;
/// Time within which a signed request must start.
const SIGNATURE_LIFETIME: Duration = Duration::from_mins(15);
/// Timeout for a transfer that keeps making progress. It allows 5 GiB at 2 Mbit/s.
const TRANSFER_TIMEOUT: Duration = Duration::from_hours(6);
const MAX_ERROR_BYTES: usize = 64 << 10;
/// Maximum size of one page of a listing, which has up to 1,000 entries.
const MAX_PAGE_BYTES: usize = 8 << 20;
const MAX_PAGES: usize = 1000;

/// A key prefix in an S3 bucket.
pub(super) struct S3Storage {
    client: HttpClient,
    bucket: Bucket,
    prefix: String,
    credentials: Credentials,
    /// The headers that request server-side encryption.
    upload_headers: Vec<(&'static str, String)>,
    stall_timeout: Duration,
}

impl S3Storage {
    /// Reads the credentials and the CA certificates. Sends a request only to assume a role.
    pub(super) async fn open(
        bucket: &str,
        prefix: &str,
        options: &S3Options,
        stall_timeout: Duration,
    ) -> Result<Self, StorageFailure> {
        let endpoint = options.endpoint.clone().ok_or(StorageFailure::MissingOption("endpoint"))?;
        let sts_endpoint = options.web_identity.iter().map(|identity| &identity.sts_endpoint);
        let is_tls = sts_endpoint.chain([&endpoint]).any(|url| url.scheme() == "https");
        let style = if options.uses_path_style() { UrlStyle::Path } else { UrlStyle::VirtualHost };
        let bucket = Bucket::new(endpoint, style, bucket.to_owned(), options.region().to_owned())
            .map_err(|_| StorageFailure::BucketHost)?;
        let files = options.clone();
        let read_files = move || {
            let read = |file| credentials::read(file, files.profile.as_deref());
            let credentials = files.credentials_file.as_deref().map(read).transpose()?;
            let tls = is_tls.then(|| tls_config(&files)).transpose()?;
            let proxies = ProxySettings::from_env();
            let connect_timeout = stall_timeout / 2;
            let client = HttpClient::new(HttpClientOptions { tls, proxies, connect_timeout })
                .map_err(|error| StorageFailure::Tls(error.to_string()))?;
            Ok::<_, StorageFailure>((client, credentials))
        };
        let (client, credentials) = spawn_blocking(read_files).await.map_err(io::Error::from)??;
        let credentials = match (credentials, &options.web_identity) {
            (Some(credentials), _) => credentials,
            (None, Some(role)) => {
                with_retries(|| assume_role(&client, role, stall_timeout)).await?
            }
            (None, None) => return Err(StorageFailure::MissingOption("credentials file")),
        };
        let headers = [
            ("x-amz-server-side-encryption", options.server_side_encryption.map(str::to_owned)),
            ("x-amz-server-side-encryption-aws-kms-key-id", options.kms_key_id.clone()),
        ];
        let upload_headers =
            headers.into_iter().filter_map(|(name, it)| Some((name, it?))).collect();
        let prefix = prefix.to_owned();
        Ok(Self { client, bucket, prefix, credentials, upload_headers, stall_timeout })
    }

    pub(super) async fn list(&self, key: &str) -> Result<StorageListing, StorageFailure> {
        let directory = join_keys(&self.prefix, key);
        let prefix = if directory.is_empty() { directory } else { directory + "/" };
        let child = |key: &str| {
            let name = key.strip_prefix(&prefix)?;
            (!name.is_empty() && !name.contains('/')).then(|| name.to_owned())
        };
        let mut listing = StorageListing::default();
        let mut token = None::<String>;
        for _ in 0..MAX_PAGES {
            let mut action = self.bucket.list_objects_v2(Some(&self.credentials));
            action.with_prefix(prefix.as_str());
            action.with_delimiter("/");
            if let Some(token) = token.take() {
                action.with_continuation_token(token);
            }
            let response = self.send(Method::GET, action.sign(SIGNATURE_LIFETIME)).await?;
            let body = self.limit_stall(response.body(MAX_PAGE_BYTES)).await?;
            let page =
                parse_page(&String::from_utf8_lossy(&body)).ok_or(StorageFailure::NotListing)?;
            listing.files.extend(page.contents.iter().filter_map(|object| {
                Some(ListedFile { name: child(&object.key)?, size_bytes: object.size.unwrap_or(0) })
            }));
            let directories = page.common_prefixes.iter();
            let directories = directories.filter_map(|it| child(it.prefix.strip_suffix('/')?));
            listing.directories.extend(directories);
            if listing.is_over_limit() {
                break;
            }
            token = page.next_continuation_token;
            if token.is_none() {
                return Ok(listing);
            }
        }
        Err(StorageFailure::TooManyEntries(MAX_LISTED_ENTRIES))
    }

    /// Uploads an object with one request. S3 creates it only if all of it has arrived.
    pub(super) async fn upload(
        &self,
        key: &str,
        source: &UploadSource,
    ) -> Result<(), StorageFailure> {
        if source.size_bytes > MAX_OBJECT_BYTES {
            return Err(StorageFailure::TooLarge(source.size_bytes));
        }
        // S3 rejects an upload that does not match this digest, and buckets with Object Lock
        // require it.
        let md5 = base64::encode(&source.md5().await?.0);
        let key = join_keys(&self.prefix, key);
        let length = source.size_bytes.to_string();
        let mut action = self.bucket.put_object(Some(&self.credentials), &key);
        let mut headers = vec![("content-md5", md5.as_str())];
        headers.extend(self.upload_headers.iter().map(|(name, value)| (*name, value.as_str())));
        for (name, value) in &headers {
            action.headers_mut().insert(*name, *value);
        }
        headers.push(("content-length", &length));
        let request =
            HttpRequest { headers, ..request(Method::PUT, action.sign(SIGNATURE_LIFETIME)) };

        let progress = Arc::new(Notify::new());
        let source = source.clone();
        let notify = Arc::clone(&progress);
        let chunks = stream::try_unfold(0, move |offset| {
            notify.notify_one();
            let source = source.clone();
            async move {
                let chunk = source.read(offset, CHUNK_BYTES).await?;
                let next = offset + chunk.len() as u64;
                Ok::<_, io::Error>((!chunk.is_empty()).then_some((chunk, next)))
            }
        });
        let mut sending = pin!(self.client.send_chunks(request, chunks));
        let response = loop {
            tokio::select! {
                response = &mut sending => break response.map_err(|it| self.http_failure(it))?,
                notified = timeout(self.stall_timeout, progress.notified()) => {
                    notified.map_err(|_| StorageFailure::Stalled(self.stall_timeout))?;
                }
            }
        };
        self.check_status(response).await.map(drop)
    }

    /// Reads an object back and compares it with `source`. Deletes it if it differs, so that a
    /// restore does not choose it.
    pub(super) async fn verify(
        &self,
        key: &str,
        source: &UploadSource,
    ) -> Result<(), StorageFailure> {
        let mut response = self.get(key).await?;
        let mut offset = 0;
        let is_equal = loop {
            let Some(chunk) = self.limit_stall(response.next_chunk()).await? else {
                break offset == source.size_bytes;
            };
            if source.read(offset, chunk.len()).await? != chunk {
                break false;
            }
            offset += chunk.len() as u64;
        };
        if is_equal {
            return Ok(());
        }
        if let Err(error) = self.delete(key).await {
            tracing::warn!(%error, key, "cannot delete the corrupt backup");
        }
        Err(StorageFailure::Mismatch)
    }

    /// Replaces the content of `target` with an object.
    pub(super) async fn download(
        &self,
        key: &str,
        mut target: &File,
    ) -> Result<(), StorageFailure> {
        target.set_len(0)?;
        target.rewind()?;
        let mut response = self.get(key).await?;
        while let Some(chunk) = self.limit_stall(response.next_chunk()).await? {
            target.write_all(&chunk)?;
        }
        Ok(())
    }

    pub(super) async fn delete(&self, key: &str) -> Result<(), StorageFailure> {
        let key = join_keys(&self.prefix, key);
        let url = self.bucket.delete_object(Some(&self.credentials), &key).sign(SIGNATURE_LIFETIME);
        match self.send(Method::DELETE, url).await {
            // AWS reports success for a missing object, but other services do not.
            Ok(_) | Err(StorageFailure::Rejected { status: 404, .. }) => Ok(()),
            Err(failure) => Err(failure),
        }
    }

    async fn get(&self, key: &str) -> Result<HttpResponse, StorageFailure> {
        let key = join_keys(&self.prefix, key);
        let url = self.bucket.get_object(Some(&self.credentials), &key).sign(SIGNATURE_LIFETIME);
        self.send(Method::GET, url).await
    }

    /// Sends a request without a body, and returns the response if it reports success.
    async fn send(&self, method: Method, url: Url) -> Result<HttpResponse, StorageFailure> {
        let response = self.limit_stall(self.client.send(request(method, url))).await?;
        self.check_status(response).await
    }

    async fn check_status(&self, response: HttpResponse) -> Result<HttpResponse, StorageFailure> {
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }
        let body = self.limit_stall(response.body(MAX_ERROR_BYTES)).await.unwrap_or_default();
        Err(rejection(status, &String::from_utf8_lossy(&body), &self.credentials))
    }

    async fn limit_stall<T>(
        &self,
        step: impl Future<Output = Result<T, HttpError>>,
    ) -> Result<T, StorageFailure> {
        let result = timeout(self.stall_timeout, step).await;
        let result = result.map_err(|_| StorageFailure::Stalled(self.stall_timeout))?;
        result.map_err(|cause| self.http_failure(cause))
    }

    fn http_failure(&self, cause: HttpError) -> StorageFailure {
        let endpoint = self.bucket.base_url().origin().ascii_serialization();
        StorageFailure::Http { endpoint, cause }
    }
}

fn request<'a>(method: Method, url: Url) -> HttpRequest<'a> {
    HttpRequest { method, url, headers: Vec::new(), body: Bytes::new(), timeout: TRANSFER_TIMEOUT }
}

/// Parses one page of a listing. `rusty_s3` requires Amazon's XML namespace, but Google Cloud Storage
/// uses another and some services use none, so the root element's attributes are replaced.
fn parse_page(body: &str) -> Option<ListObjectsV2Response> {
    const ROOT: &str = r#"<ListBucketResult xmlns="http://s3.amazonaws.com/doc/2006-03-01/">"#;
    let (_, content) = body.split_once("<ListBucketResult")?.1.split_once('>')?;
    let as_sent = ListObjectsV2::parse_response(body);
    as_sent.or_else(|_| ListObjectsV2::parse_response(&format!("{ROOT}{content}"))).ok()
}

fn tls_config(options: &S3Options) -> Result<rustls::ClientConfig, StorageFailure> {
    let trusted = options.ca_file.as_deref().map(authorities).transpose();
    let trusted = trusted.map_err(|error| StorageFailure::Tls(error.reason))?;
    client_config(&trusted.unwrap_or_default()).map_err(|it| StorageFailure::Tls(it.to_string()))
}

/// Builds the failure for an error response. It takes only the error code from the body, and only if
/// that is a plain word.
fn rejection(status: StatusCode, body: &str, credentials: &Credentials) -> StorageFailure {
    let code = body.split_once("<Code>").and_then(|(_, rest)| rest.split_once("</Code>"));
    let code = code.map(|(code, _)| code).filter(|code| {
        (1..=48).contains(&code.len())
            && code.bytes().all(|byte| byte.is_ascii_alphanumeric())
            && !code.contains(credentials.key())
    });
    let code = code.or(status.canonical_reason()).unwrap_or("no error code");
    StorageFailure::Rejected { status: status.as_u16(), code: code.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listing_parses_in_any_xml_namespace() {
        for attributes in [
            r#" xmlns="http://s3.amazonaws.com/doc/2006-03-01/""#,
            " xmlns='http://doc.s3.amazonaws.com/2006-03-01'",
            "",
        ] {
            let body = format!(
                "<?xml version='1.0' encoding='UTF-8'?>\n<ListBucketResult{attributes}>\
                 <IsTruncated>true</IsTruncated><NextContinuationToken>t</NextContinuationToken>\
                 <Contents><Key>a</Key><Generation>1</Generation><Size>7</Size></Contents>\
                 <CommonPrefixes><Prefix>b/</Prefix></CommonPrefixes></ListBucketResult>"
            );
            let page = parse_page(&body).expect(attributes);
            assert_eq!((&*page.contents[0].key, page.contents[0].size), ("a", Some(7)));
            assert_eq!(page.common_prefixes[0].prefix, "b/");
            assert_eq!(page.next_continuation_token.as_deref(), Some("t"));
        }
        assert!(parse_page("<html><body>Welcome</body></html>").is_none());
    }

    #[test]
    fn rejection_keeps_only_error_code() {
        let credentials = Credentials::new("AKIAEXAMPLE", "secret");
        for (body, expected) in [
            (
                "<Error><Code>SignatureDoesNotMatch</Code><AWSAccessKeyId>AKIAEXAMPLE</AWSAccessKeyId>\
                 <SignatureProvided>0123abcd</SignatureProvided></Error>",
                "(SignatureDoesNotMatch); check the secret key",
            ),
            ("<Code>AKIAEXAMPLE</Code>", "(Forbidden)"),
            ("<Code>/b?X-Amz-Signature=0123abcd</Code>", "(Forbidden)"),
            ("<html>denied: /b?X-Amz-Credential=AKIAEXAMPLE</html>", "(Forbidden)"),
        ] {
            let text = rejection(StatusCode::FORBIDDEN, body, &credentials).to_string();
            assert!(text.contains(expected), "{text}");
            assert!(!text.contains("AKIA") && !text.contains("0123abcd"), "{text}");
        }
    }
}
