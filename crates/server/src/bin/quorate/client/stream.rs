//! Opens a response that the server keeps sending, such as a watch.

use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use hyper::{Method, StatusCode};
use quorate::platform::http_client::{HttpError, HttpRequest, HttpResponse};
use tokio::time::timeout;

use super::failover::NodeTimeouts;
use super::response::check_response;
use super::server_release::{ReleaseCheck, ReleaseCheckError};
use super::{ApiClient, JSON, OutgoingRequest, parse_url};

/// Timeout for a whole stream. The server ends a stream after a day.
const STREAM_TIMEOUT: Duration = Duration::from_hours(25);

impl ApiClient {
    /// Sends a GET request to a Quorate route, and returns the response without reading its body.
    /// Each call tries one node, and the next call tries the next, because a stream is opened again
    /// only after it has failed or ended.
    pub(crate) async fn open_stream(&self, path: &str) -> Result<HttpResponse> {
        let index = self.preferred.load(Ordering::Relaxed);
        let node = self.endpoints.nodes.get(index).context("no server address")?;
        let opened = async {
            self.first_login.get_or_try_init(|| self.log_in()).await?;
            let base = self.base_url(node, path).await?;
            let timeout = NodeTimeouts::of(&self.endpoints).request;
            let check = ReleaseCheck { client: self, index, base: &base, timeout };
            match check.run(&Method::GET, path).await {
                Ok(()) => {}
                Err(ReleaseCheckError::TooOld(error)) => return Err(error.into()),
                Err(ReleaseCheckError::Http(error)) => return Err(error.into()),
                Err(ReleaseCheckError::Unavailable(response)) => check_response(&response)?,
            }
            let token = self.file_token();
            let response = self.send_unbuffered(&base, path).await?;
            let is_denied = response.status() == StatusCode::FORBIDDEN;
            if is_denied && self.renew_credential(token.as_deref()).await? {
                return self.send_unbuffered(&base, path).await;
            }
            Ok(response)
        };
        let opened: Result<HttpResponse> = opened.await;
        self.preferred.store((index + 1) % self.node_count(), Ordering::Relaxed);
        opened.with_context(|| node.address.clone())
    }

    /// Returns the number of nodes that `--server` lists.
    pub(crate) fn node_count(&self) -> usize {
        self.endpoints.nodes.len()
    }

    async fn send_unbuffered(&self, base: &str, path: &str) -> Result<HttpResponse> {
        let url = parse_url(&format!("{base}{path}"))?;
        let method = Method::GET;
        let body = Bytes::new();
        let outgoing = OutgoingRequest { method, path, content_type: JSON, body, headers: &[] };
        let authorization = self.authorization(path, &outgoing)?;
        let headers = authorization.iter().map(|value| ("authorization", value.as_str())).collect();
        let OutgoingRequest { method, body, .. } = outgoing;
        let request = HttpRequest { method, url, headers, body, timeout: STREAM_TIMEOUT };
        let limit = NodeTimeouts::of(&self.endpoints).request;
        let sent = timeout(limit, self.client.send(request)).await;
        Ok(sent.unwrap_or(Err(HttpError::Timeout(limit)))?)
    }
}
