//! Exchanges an OIDC token for temporary S3 credentials, with STS's `AssumeRoleWithWebIdentity`.

use std::io;
use std::time::Duration;

use hyper::Method;
use quorate_raft::blocking::spawn_blocking;
use rusty_s3::Credentials;

use super::error::StorageFailure;
use super::s3_options::WebIdentity;
use crate::codec::form::encoded;
use crate::codec::text_encoding::read_secret_file;
use crate::platform::http_client::{HttpClient, HttpRequest};

const MAX_RESPONSE_BYTES: usize = 64 << 10;

/// Returns credentials of the role. It reads the token each time, because its issuer rotates it.
pub(super) async fn assume_role(
    client: &HttpClient,
    identity: &WebIdentity,
    timeout: Duration,
) -> Result<Credentials, StorageFailure> {
    let WebIdentity { token_file, role_arn, sts_endpoint } = identity.clone();
    let token = spawn_blocking(move || read_secret_file(&token_file)).await;
    let token = token.map_err(io::Error::from)?.map_err(StorageFailure::TokenFile)?;
    let body = format!(
        "Action=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleSessionName=quorate-backup\
         &RoleArn={}&WebIdentityToken={}",
        encoded(&role_arn),
        encoded(token.trim())
    );
    let origin = sts_endpoint.origin().ascii_serialization();
    let failure = |cause| StorageFailure::Http { endpoint: origin.clone(), cause };
    let headers = vec![("content-type", "application/x-www-form-urlencoded")];
    let request = HttpRequest {
        method: Method::POST,
        url: sts_endpoint,
        headers,
        body: body.into(),
        timeout,
    };
    let response = client.send(request).await.map_err(failure)?;
    let status = response.status();
    let body = response.body(MAX_RESPONSE_BYTES).await.map_err(failure)?;
    let body = String::from_utf8_lossy(&body);
    if !status.is_success() {
        // Take only a plain word from the response, which may quote the token.
        let is_word = |it: &&str| it.len() <= 48 && it.bytes().all(|it| it.is_ascii_alphabetic());
        let code = element(&body, "Code").filter(is_word).unwrap_or("no error code").to_owned();
        return Err(StorageFailure::RoleRejected { status: status.as_u16(), code });
    }
    match ["AccessKeyId", "SecretAccessKey", "SessionToken"].map(|name| element(&body, name)) {
        [Some(key), Some(secret), Some(token)] => {
            Ok(Credentials::new_with_token(key, secret, token))
        }
        _ => Err(StorageFailure::NoRoleCredentials),
    }
}

/// Returns the text of an XML element. Credentials are Base64, so they have no entities.
fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    let (text, _) = xml.split_once(&format!("<{name}>"))?.1.split_once('<')?;
    Some(text.trim()).filter(|text| !text.is_empty())
}
