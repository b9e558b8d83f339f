//! Typed HTTP client for the v1 API (`/nacos/v1`), bound to one node.

use std::future::Future;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use bytes::Bytes;
use http_body_util::Full;
use hyper::{HeaderMap, Method, Request};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use quorate_core::content::Md5;

use super::connection_pool::{ConnectionPool, SendError};
use super::exchange_log;
use super::raft_state::RaftState;

const CONFIGS: &str = "/nacos/v1/cs/configs";
/// Request timeout. It is longer than the server's write deadline (5 s), so that the server's own
/// timeout error reaches the test.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// A config's data ID and group.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct Key {
    pub(crate) data_id: String,
    pub(crate) group: String,
}

impl Key {
    /// Returns the key of `data_id` in group `G`.
    pub(crate) fn new(data_id: impl Into<String>) -> Self {
        Self { data_id: data_id.into(), group: "G".to_owned() }
    }

    fn params(&self) -> [(&'static str, &str); 2] {
        [("dataId", &self.data_id), ("group", &self.group)]
    }

    /// Returns the long poll response line that reports a change of this key.
    pub(crate) fn change_line(&self) -> String {
        format!("{}%02{}%01\n", self.data_id, self.group)
    }
}

/// A key and the listener's MD5 of its content. `None` means that the listener has no content.
#[derive(Debug, Clone)]
pub(crate) struct ListenEntry(pub(crate) Key, pub(crate) Option<String>);

impl ListenEntry {
    /// Returns an entry for a listener that has `content`.
    pub(crate) fn new(key: &Key, content: &str) -> Self {
        Self(key.clone(), Some(Md5::compute(content.as_bytes()).to_string()))
    }

    /// Returns an entry for a listener that waits for the key to be created.
    pub(crate) fn absent(key: &Key) -> Self {
        Self(key.clone(), None)
    }
}

/// Read consistency level.
#[derive(Debug, Clone, Copy)]
pub(crate) enum ReadConsistency {
    Local,
    Linearizable,
    MinRevision(u64),
}

/// A buffered HTTP response.
#[derive(Debug, Clone)]
pub(crate) struct TestResponse {
    pub(crate) status: u16,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

impl TestResponse {
    pub(crate) fn text(&self) -> &str {
        std::str::from_utf8(&self.body).expect("a UTF-8 response body")
    }

    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(|value| value.to_str().expect("an ASCII header value"))
    }

    /// Returns the `Quorate-Revision` header, which every read and write response has.
    pub(crate) fn revision(&self) -> u64 {
        self.header("Quorate-Revision")
            .unwrap_or_else(|| panic!("no Quorate-Revision in {self:?}"))
            .parse()
            .expect("a number")
    }

    /// Returns the content that was read, or `None` if the config does not exist.
    pub(crate) fn content(&self) -> Option<&str> {
        match self.status {
            200 => Some(self.text()),
            404 => None,
            _ => panic!("unexpected read response: {self:?}"),
        }
    }
}

/// The outcome of a write, as seen by the client.
#[derive(Debug, Clone)]
pub(crate) enum Outcome {
    /// The write was committed by a quorum and must never be lost.
    Acknowledged { revision: u64 },
    /// The write was not applied and never will be.
    Rejected(String),
    /// The write may or may not be applied.
    Unknown(String),
}

impl Outcome {
    fn from_response(response: Result<TestResponse, SendError>) -> Self {
        match response {
            Ok(response) if response.status == 200 && response.text() == "true" => {
                Self::Acknowledged { revision: response.revision() }
            }
            Ok(response) if response.status == 503 && response.text() == "caused: no leader;" => {
                Self::Rejected(response.text().to_owned())
            }
            Ok(response) => Self::Unknown(format!("{} {}", response.status, response.text())),
            Err(SendError::NotSent(error)) => Self::Rejected(format!("{error:#}")),
            Err(SendError::Lost(error)) => Self::Unknown(format!("{error:#}")),
        }
    }

    pub(crate) const fn is_acknowledged(&self) -> bool {
        matches!(self, Self::Acknowledged { .. })
    }

    /// Returns the write's revision. Panics unless the write was acknowledged.
    pub(crate) fn acknowledged(self) -> u64 {
        match self {
            Self::Acknowledged { revision } => revision,
            Self::Rejected(_) | Self::Unknown(_) => panic!("write was not acknowledged: {self:?}"),
        }
    }
}

/// A client of one node. Clones share their connections.
#[derive(Debug, Clone)]
pub(crate) struct Client {
    connections: Arc<ConnectionPool>,
}

impl Client {
    pub(crate) fn new(address: SocketAddr) -> Self {
        Self { connections: Arc::new(ConnectionPool::new(address, None)) }
    }

    /// Returns a client of the same node that connects from the source address `source_ip`.
    pub(crate) fn with_source_ip(&self, source_ip: Ipv4Addr) -> Self {
        Self { connections: Arc::new(ConnectionPool::new(self.address(), Some(source_ip))) }
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.connections.address()
    }

    pub(crate) fn close_idle_connections(&self) {
        self.connections.clear();
    }

    /// Publishes a config and returns the raw response. Fails if there is no response.
    pub(crate) async fn try_publish(&self, key: &Key, content: &str) -> Result<TestResponse> {
        let form = form(key.params().into_iter().chain([("content", content)]));
        into_anyhow(self.send(Method::POST, CONFIGS, &[], form).await)
    }

    /// Publishes a config and classifies the outcome.
    pub(crate) async fn publish(&self, key: &Key, content: &str) -> Outcome {
        let form = form(key.params().into_iter().chain([("content", content)]));
        Outcome::from_response(self.send(Method::POST, CONFIGS, &[], form).await)
    }

    /// Publishes a config if its current MD5 is `md5`, and returns the raw response.
    pub(crate) async fn publish_cas(
        &self,
        key: &Key,
        content: &str,
        md5: &str,
    ) -> Result<TestResponse> {
        into_anyhow(self.send_cas(key, content, md5).await)
    }

    /// Publishes a config if its current MD5 is `md5`. Returns `None` on an MD5 mismatch.
    pub(crate) async fn compare_and_set(
        &self,
        key: &Key,
        content: &str,
        md5: &str,
    ) -> Option<Outcome> {
        let response = self.send_cas(key, content, md5).await;
        let differed = response.as_ref().is_ok_and(|it| it.status == 500 && it.text() == "false");
        (!differed).then(|| Outcome::from_response(response))
    }

    async fn send_cas(
        &self,
        key: &Key,
        content: &str,
        md5: &str,
    ) -> Result<TestResponse, SendError> {
        let form = form(key.params().into_iter().chain([("content", content)]));
        self.send(Method::POST, CONFIGS, &[("casMd5", md5)], form).await
    }

    pub(crate) async fn remove(&self, key: &Key) -> Outcome {
        let path = format!("{CONFIGS}?{}", form(key.params()));
        Outcome::from_response(self.send(Method::DELETE, &path, &[], String::new()).await)
    }

    pub(crate) async fn get(&self, key: &Key, read: ReadConsistency) -> Result<TestResponse> {
        let mut path = format!("{CONFIGS}?{}", form(key.params()));
        match read {
            ReadConsistency::Local => {}
            ReadConsistency::Linearizable => path.push_str("&consistency=linearizable"),
            ReadConsistency::MinRevision(revision) => {
                path.push_str(&format!("&min-revision={revision}"))
            }
        }
        self.get_path(&path).await
    }

    /// Reads the content from this node's local state. Panics if the read fails.
    pub(crate) async fn read(&self, key: &Key) -> Option<String> {
        let response = self.get(key, ReadConsistency::Local).await.expect("a read");
        response.content().map(str::to_owned)
    }

    /// Starts a long poll. The request is sent when the future is first polled.
    pub(crate) fn poll(
        &self,
        entries: &[ListenEntry],
        hold: Duration,
    ) -> impl Future<Output = Result<TestResponse>> + Send + 'static {
        let listening: String = entries
            .iter()
            .map(|ListenEntry(key, md5)| {
                let md5 = md5.as_deref().unwrap_or_default();
                format!("{}\u{2}{}\u{2}{md5}\u{1}", key.data_id, key.group)
            })
            .collect();
        let (client, form) = (self.clone(), form([("Listening-Configs", listening.as_str())]));
        async move {
            let timeout_ms = hold.as_millis().to_string();
            let headers = [("Long-Pulling-Timeout", timeout_ms.as_str())];
            let path = format!("{CONFIGS}/listener");
            let sent = client.send_without_timeout(Method::POST, &path, &headers, form);
            into_anyhow(
                tokio::time::timeout(hold + REQUEST_TIMEOUT, sent)
                    .await
                    .context("long poll timed out")?,
            )
        }
    }

    pub(crate) async fn state(&self) -> Result<RaftState> {
        let response = self.get_path("/nacos/v1/ns/raft/state").await?;
        ensure!(response.status == 200, "unexpected state response: {response:?}");
        serde_json::from_slice(&response.body)
            .with_context(|| format!("invalid Raft state: {}", response.text()))
    }

    pub(crate) async fn is_ready(&self) -> bool {
        let response = self.get_path("/nacos/v1/console/health/readiness").await;
        response.is_ok_and(|response| response.status == 200)
    }

    /// Returns the value of the metric series `name`.
    pub(crate) async fn metric(&self, name: &str) -> Result<f64> {
        let response = self.get_path("/metrics").await?;
        let line =
            response.text().lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        let value = line.with_context(|| format!("no metric {name} in {}", response.text()))?;
        value.trim().parse().with_context(|| format!("{name} is {value}"))
    }

    /// Returns the number of long polls that this node currently holds.
    pub(crate) async fn held_polls(&self) -> usize {
        let held = self.metric("quorate_held_polls").await.expect("a metric");
        format!("{held:.0}").parse().expect("a whole number")
    }

    pub(crate) async fn get_path(&self, path: &str) -> Result<TestResponse> {
        into_anyhow(self.send(Method::GET, path, &[], String::new()).await)
    }

    /// Sends a request without a body.
    pub(crate) async fn call(&self, method: &str, path: &str) -> Result<TestResponse> {
        into_anyhow(self.send(method.parse()?, path, &[], String::new()).await)
    }

    /// Sends a request without a body and with the given `Host` header, as a browser might.
    pub(crate) async fn call_with_host(
        &self,
        host: &str,
        method: &str,
        path: &str,
    ) -> Result<TestResponse> {
        into_anyhow(self.send(method.parse()?, path, &[("Host", host)], String::new()).await)
    }

    pub(crate) async fn get_with(
        &self,
        path: &str,
        headers: &[(&str, &str)],
    ) -> Result<TestResponse> {
        into_anyhow(self.send(Method::GET, path, headers, String::new()).await)
    }

    /// Sends a request with headers and without a body.
    pub(crate) async fn call_with(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
    ) -> Result<TestResponse> {
        into_anyhow(self.send(method.parse()?, path, headers, String::new()).await)
    }

    /// Sends a POST request with headers and without a body.
    pub(crate) async fn post_with(
        &self,
        path: &str,
        headers: &[(&str, &str)],
    ) -> Result<TestResponse> {
        into_anyhow(self.send(Method::POST, path, headers, String::new()).await)
    }

    /// Sends a POST request with headers and an already encoded form body.
    pub(crate) async fn post_form(
        &self,
        path: &str,
        headers: &[(&str, &str)],
        form: &str,
    ) -> Result<TestResponse> {
        into_anyhow(self.send(Method::POST, path, headers, form.to_owned()).await)
    }

    /// Sends a POST request with no timeout, because a membership change can take longer than a
    /// write.
    pub(crate) async fn post_json(&self, path: &str, body: &str) -> Result<TestResponse> {
        into_anyhow(self.send_without_timeout(Method::POST, path, &[], body.to_owned()).await)
    }

    pub(crate) async fn put_json(&self, path: &str, body: &str) -> Result<TestResponse> {
        into_anyhow(self.send(Method::PUT, path, &[], body.to_owned()).await)
    }

    /// Sends a request with any body. `headers` should include its `Content-Type`.
    pub(crate) async fn send_bytes(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: Bytes,
    ) -> Result<TestResponse> {
        into_anyhow(self.send(method.parse()?, path, headers, body).await)
    }

    /// Like [`Self::send_bytes`], but with no timeout, for a request that waits in a queue.
    pub(crate) async fn send_queued(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: Bytes,
    ) -> Result<TestResponse> {
        into_anyhow(self.send_without_timeout(method.parse()?, path, headers, body).await)
    }

    async fn send(
        &self,
        method: Method,
        path: &str,
        headers: &[(&str, &str)],
        form: impl Into<Bytes>,
    ) -> Result<TestResponse, SendError> {
        let sent = self.send_without_timeout(method, path, headers, form);
        tokio::time::timeout(REQUEST_TIMEOUT, sent).await.unwrap_or_else(|_| {
            Err(SendError::Lost(anyhow!("{path}: no response within {REQUEST_TIMEOUT:?}")))
        })
    }

    async fn send_without_timeout(
        &self,
        method: Method,
        path: &str,
        headers: &[(&str, &str)],
        form: impl Into<Bytes>,
    ) -> Result<TestResponse, SendError> {
        let mut request = Request::builder().method(&method).uri(path);
        if headers.iter().all(|(name, _)| *name != "Content-Type") {
            request = request.header("Content-Type", "application/x-www-form-urlencoded");
        }
        if headers.iter().all(|(name, _)| *name != "Host") {
            request = request.header("Host", self.address().to_string());
        }
        for (name, value) in headers {
            request = request.header(*name, value.as_bytes());
        }
        let sent: Bytes = form.into();
        let request = request.body(Full::new(sent.clone())).expect("a valid request");
        let response = self.connections.send(request).await?;
        exchange_log::record(&method, path, &sent, &response);
        let (parts, body) = response.into_parts();
        Ok(TestResponse { status: parts.status.as_u16(), headers: parts.headers, body })
    }
}

fn into_anyhow(response: Result<TestResponse, SendError>) -> Result<TestResponse> {
    response.map_err(|error| match error {
        SendError::NotSent(error) | SendError::Lost(error) => error,
    })
}

fn form<'a>(pairs: impl IntoIterator<Item = (&'static str, &'a str)>) -> String {
    let encoded: Vec<String> = pairs
        .into_iter()
        .map(|(name, value)| format!("{name}={}", utf8_percent_encode(value, NON_ALPHANUMERIC)))
        .collect();
    encoded.join("&")
}
