//! Requests to application instances, under the same address rules as requests to endpoints.

use std::time::Duration;

use bytes::Bytes;
use hyper::{Method, StatusCode};
use quorate_raft::resolver::INSTANCES;

use super::Integrations;
use super::outbound::is_valid_path;
use crate::platform::http_client::{HttpClient, HttpError, HttpRequest, Url};

/// Timeout for name resolution, and separately for the request.
const TIMEOUT: Duration = Duration::from_secs(3);

/// The reason an instance returned no status. Each message continues a sentence about the instance.
#[derive(Debug, thiserror::Error)]
pub(crate) enum InstanceProbeError {
    #[error("was not probed, because its host cannot be resolved")]
    Resolve,
    #[error(
        "was not probed, because outbound_networks does not allow its address, or the address \
         belongs to a node of this cluster"
    )]
    AddressDenied,
    #[error("was not probed: {0}")]
    Setup(HttpError),
    #[error("did not respond: {0}")]
    Request(HttpError),
}

impl Integrations {
    /// Sends a GET request to an instance over plain HTTP, and returns the response's status.
    ///
    /// # Errors
    /// The address is not allowed, or there is no response.
    pub(crate) async fn probe_instance(
        &self,
        host: &str,
        port: u16,
        path: &str,
    ) -> Result<StatusCode, InstanceProbeError> {
        let members = || self.node.members().into_iter().map(|(_, member)| member).collect();
        let host = INSTANCES.look_up(host);
        let found = self.allowlist.allowed_addresses(host, port, TIMEOUT, true, members).await;
        let found = found.map_err(|_| InstanceProbeError::Resolve)?;
        let address = *found.first().ok_or(InstanceProbeError::AddressDenied)?;
        // A client can report any text as its host, so only the checked address is in the URL.
        let url =
            Url::parse(&format!("http://{address}{path}")).ok().filter(|_| is_valid_path(path));
        let url = url.ok_or(InstanceProbeError::Resolve)?;
        let client = HttpClient::pinned(None, found, TIMEOUT).map_err(InstanceProbeError::Setup)?;
        let method = Method::GET;
        let headers = Vec::new();
        let body = Bytes::new();
        let response = client.send(HttpRequest { method, url, headers, body, timeout: TIMEOUT });
        Ok(response.await.map_err(InstanceProbeError::Request)?.status())
    }
}
