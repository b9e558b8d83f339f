//! Sends requests to one cluster: logs in, renews expired tokens and retries with backoff.

use std::cell::Cell;
use std::error::Error;
use std::time::Duration;

use anyhow::{Context as _, Result};
use futures_util::future::LocalBoxFuture;
use hyper::Method;
use quorate::auth::PLACEHOLDER_TOKEN;
use serde::Deserialize;
use tokio::sync::Mutex;

use super::{NacosApiError, form_body, without_query};
use crate::client::failover::NoResponse;
use crate::client::response::ErrorDetails;
use crate::client::server_release::ServerTooOld;
use crate::client::{ApiClient, ApiResponse, FORM, OutgoingRequest};

/// The pause before the first retry. It doubles with each retry.
const FIRST_BACKOFF: Duration = Duration::from_millis(100);
/// The default number of retries, which pause for 25 seconds in total.
const MAX_RETRIES: u32 = 8;
/// Maximum number of logins per request. One is not enough, because a new token can expire while
/// the request is backing off.
const MAX_LOGINS: u32 = 3;
/// Codes in a response body that are not errors: success in API v2 and v3, success in v1, and two
/// heartbeat results.
const SUCCESS_CODES: [i64; 4] = [0, 200, 10200, 20404];
/// Nacos's `RESOURCE_NOT_FOUND`, `INSTANCE_NOT_FOUND` and `SERVICE_NOT_EXIST`.
const NOT_FOUND_CODES: [i64; 3] = [20004, 21003, 21008];

pub(super) const USE_API_PORT: &str =
    "; --from needs the API port of Nacos (8848 by default), not the console port";

/// The connection to a cluster. Tests replace it with an in-memory server.
pub(crate) trait NacosTransport {
    fn send<'a>(
        &'a self,
        request: &'a OutgoingRequest<'a>,
    ) -> LocalBoxFuture<'a, Result<ApiResponse>>;

    /// Sends `token` with all later requests.
    fn set_token(&self, token: &str);

    /// Returns a client with the same token for one member of the cluster, if that is possible.
    fn for_member(&self, _address: &str) -> Option<ApiClient> {
        None
    }
}

impl NacosTransport for ApiClient {
    fn send<'a>(
        &'a self,
        request: &'a OutgoingRequest<'a>,
    ) -> LocalBoxFuture<'a, Result<ApiResponse>> {
        Box::pin(Self::send(self, request))
    }

    fn set_token(&self, token: &str) {
        Self::set_token(self, token);
    }

    fn for_member(&self, address: &str) -> Option<ApiClient> {
        self.for_node(address)
    }
}

/// The credentials of a Nacos user.
pub(crate) struct NacosLogin {
    pub(crate) user: String,
    pub(crate) password: String,
    /// A separate connection for logins, which never carries a token. Nacos checks a token in
    /// preference to the password, so a login that carries an expired token always fails.
    pub(crate) transport: Box<dyn NacosTransport>,
}

/// An authenticated connection.
pub(super) struct NacosSession {
    /// "Nacos" or "Quorate".
    pub(super) server: &'static str,
    transport: Box<dyn NacosTransport>,
    login: Option<NacosLogin>,
    /// Counts successful logins, so that concurrent requests share one renewal.
    logins: Cell<u64>,
    renewal: Mutex<()>,
    pub(super) max_retries: u32,
    /// True once the server has responded at this address. Connection errors then omit the advice
    /// to use another address.
    pub(super) is_established: bool,
}

/// The fields that Nacos and Quorate use to report errors.
#[derive(Default, Deserialize)]
struct ErrorFields {
    code: Option<i64>,
    /// The position of the change that Quorate rejected in a batch of changes.
    change: Option<u64>,
}

/// Whether a response body can contain an error code.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Body {
    Json,
    /// The content of a config, which is not searched for an error code because it can be any text.
    Content,
}

impl NacosSession {
    pub(super) fn new(
        server: &'static str,
        transport: Box<dyn NacosTransport>,
        login: Option<NacosLogin>,
    ) -> Self {
        Self {
            server,
            transport,
            login,
            logins: Cell::new(0),
            renewal: Mutex::new(()),
            max_retries: MAX_RETRIES,
            is_established: false,
        }
    }

    pub(super) const fn has_login(&self) -> bool {
        self.login.is_some()
    }

    /// Sends a request once, without retries or a new login.
    pub(super) async fn send_once(
        &self,
        request: &OutgoingRequest<'_>,
    ) -> Result<ApiResponse, NacosApiError> {
        self.transport.send(request).await.map_err(|error| self.unreachable(&error))
    }

    /// Sends a request to one member of the cluster, with the current token.
    pub(super) async fn send_to_member(
        &self,
        address: &str,
        request: &OutgoingRequest<'_>,
    ) -> Result<ApiResponse, NacosApiError> {
        let member = self.transport.for_member(address).context("no direct connection is possible");
        let member = member.map_err(|error| self.unreachable(&error))?;
        self.send_with_backoff(&member, request, Body::Json).await
    }

    /// Sends a request. An error code inside an HTTP 200 response becomes the status of the result.
    pub(super) async fn send(
        &self,
        request: &OutgoingRequest<'_>,
        body: Body,
        login_path: &str,
    ) -> Result<ApiResponse, NacosApiError> {
        let mut renewals = 0;
        loop {
            let logins = self.logins.get();
            let response = self.send_with_backoff(&*self.transport, request, body).await?;
            if !matches!(response.status, 401 | 403) || !self.has_login() || renewals == MAX_LOGINS
            {
                return Ok(response);
            }
            renewals += 1;
            let _renewal = self.renewal.lock().await;
            if self.logins.get() == logins {
                self.log_in(login_path).await?;
            }
        }
    }

    /// Logs in, if there are credentials, and uses the new token from then on.
    pub(super) async fn log_in(&self, path: &str) -> Result<(), NacosApiError> {
        #[derive(Default, Deserialize)]
        #[serde(rename_all = "camelCase")]
        struct LoginResponse {
            access_token: Option<String>,
        }
        let Some(NacosLogin { user, password, transport }) = &self.login else { return Ok(()) };
        let body = form_body(&[("username", user), ("password", password)]).into();
        let request =
            OutgoingRequest { method: Method::POST, path, content_type: FORM, body, headers: &[] };
        let response = self.send_with_backoff(&**transport, &request, Body::Json).await?;
        match response.status {
            200 => {}
            status @ (401 | 403) => {
                let message = error_message(&response.body);
                return Err(NacosApiError::Login { user: user.clone(), status, message });
            }
            _ => return Err(self.status_error(path, &response)),
        }
        let granted: LoginResponse = serde_json::from_slice(&response.body).unwrap_or_default();
        // A server with authentication disabled may issue no token.
        if let Some(token) = granted.access_token.filter(|token| token != PLACEHOLDER_TOKEN) {
            self.transport.set_token(&token);
        }
        self.logins.set(self.logins.get() + 1);
        Ok(())
    }

    async fn send_with_backoff(
        &self,
        transport: &dyn NacosTransport,
        request: &OutgoingRequest<'_>,
        body: Body,
    ) -> Result<ApiResponse, NacosApiError> {
        let mut retries = 0;
        loop {
            let mut response =
                transport.send(request).await.map_err(|error| self.unreachable(&error))?;
            let is_object = response.body.trim_ascii_start().starts_with(b"{");
            let fields: ErrorFields = if is_object && (body == Body::Json || response.status != 200)
            {
                serde_json::from_slice(&response.body).unwrap_or_default()
            } else {
                ErrorFields::default()
            };
            response.status = effective_status(response.status, fields.code);
            let is_transient = match response.status {
                // A 429 that names a change of a batch means that a quota is exceeded, so retrying
                // does not help. The data quota names no change, but has an error code.
                429 => {
                    fields.change.is_none()
                        && response.error_code.as_deref() != Some("quota_exceeded")
                }
                503 => true,
                502 | 504 => request.method == Method::GET,
                _ => false,
            };
            if !is_transient || retries >= self.max_retries {
                return Ok(response);
            }
            tokio::time::sleep(FIRST_BACKOFF * 2_u32.pow(retries)).await;
            retries += 1;
        }
    }

    pub(super) fn status_error(&self, path: &str, response: &ApiResponse) -> NacosApiError {
        let message = error_message(&response.body);
        // The console of Nacos 3 accepts logins, but has none of the routes that follow.
        let is_console = (response.status == 404 || message.contains("No static resource"))
            && (!self.is_established || path.ends_with(super::NAMESPACES.v3));
        let advice = match (response.status, self.server, self.has_login()) {
            (_, super::NACOS, _) if is_console => USE_API_PORT,
            (401 | 403, super::NACOS, false) => {
                "; Nacos requires authentication, so pass --user and --password-file, and check that \
                 --from has the API port (8848 by default)"
            }
            (401 | 403, super::NACOS, true) => "; check that --user is a Nacos administrator",
            (401 | 403, ..) => {
                "; run the command on a Quorate node, or pass an administrator's token with --token-file"
            }
            _ => "",
        };
        NacosApiError::Status {
            server: self.server,
            path: without_query(path).to_owned(),
            status: response.status,
            message,
            advice,
        }
    }

    fn unreachable(&self, error: &anyhow::Error) -> NacosApiError {
        let describe = |cause: &(dyn Error + 'static)| match cause.downcast_ref::<NoResponse>() {
            Some(failed) if self.is_established => failed.without_address_advice(),
            Some(_) | None => cause.to_string(),
        };
        let reason = error.chain().map(describe).collect::<Vec<_>>().join(": ");
        if error.is::<ServerTooOld>() {
            return NacosApiError::TooOld { server: self.server, reason };
        }
        NacosApiError::Unreachable { server: self.server, reason }
    }
}

/// Combines the HTTP status with the error code in the body.
fn effective_status(status: u16, code: Option<i64>) -> u16 {
    match code {
        Some(code) if NOT_FOUND_CODES.contains(&code) => 404,
        Some(code) if status == 200 && !SUCCESS_CODES.contains(&code) => {
            u16::try_from(code).ok().filter(|code| (400..600).contains(code)).unwrap_or(500)
        }
        Some(_) | None => status,
    }
}

/// Returns the message of an error response, or the start of its body.
pub(super) fn error_message(body: &[u8]) -> String {
    let start = || String::from_utf8_lossy(body).trim().chars().take(200).collect();
    ErrorDetails::parse(body).into_message().unwrap_or_else(start)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_reflects_error_code_in_body() {
        for (status, code, expected) in [
            (200, None, 200),
            (200, Some(0), 200),
            (200, Some(10200), 200),
            (200, Some(500), 500),
            (200, Some(403), 403),
            (200, Some(30000), 500),
            (400, Some(21008), 404),
            (400, Some(10000), 400),
            (503, Some(0), 503),
        ] {
            assert_eq!(effective_status(status, code), expected, "{status} {code:?}");
        }
    }
}
