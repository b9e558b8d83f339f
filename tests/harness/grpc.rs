//! Minimal Nacos gRPC client. It sends requests and acknowledges pushes only when a test asks it
//! to, and exposes raw type names and JSON.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Streaming};
use tonic_prost::ProstCodec;

use super::client::Key;

#[expect(unreachable_pub, reason = "generated")]
pub(crate) mod wire {
    include!(concat!(env!("OUT_DIR"), "/_.rs"));
}

use wire::Any;
pub(crate) use wire::{Metadata, Payload};

/// Timeout of one call. It is longer than the server's write deadline.
const CALL_TIMEOUT: Duration = Duration::from_secs(15);

/// Builds a payload of type `kind`.
pub(crate) fn payload(kind: &str, body: impl Into<Vec<u8>>) -> Payload {
    let metadata = Metadata {
        r#type: kind.to_owned(),
        client_ip: "192.0.2.10".to_owned(),
        ..Metadata::default()
    };
    let body = Any { value: body.into().into(), ..Any::default() };
    Payload { metadata: Some(metadata), body: Some(body) }
}

/// A response or push from the server: its type name and JSON body.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct GrpcMessage {
    pub(crate) kind: String,
    pub(crate) text: String,
    pub(crate) body: Value,
}

impl GrpcMessage {
    fn from_payload(payload: Payload) -> Self {
        let text = String::from_utf8(payload.body.unwrap_or_default().value.to_vec())
            .expect("a body in UTF-8");
        let body = serde_json::from_str(&text).expect("a body in JSON");
        Self { kind: payload.metadata.unwrap_or_default().r#type, text, body }
    }

    pub(crate) fn is_success(&self) -> bool {
        self.body["success"] == true && self.body["resultCode"] == 200
    }

    pub(crate) fn error_code(&self) -> i64 {
        self.body["errorCode"].as_i64().expect("an error code")
    }
}

/// One gRPC connection and, after setup, its bidirectional stream.
#[derive(Debug)]
pub(crate) struct GrpcClient {
    grpc: Grpc<Channel>,
    send: mpsc::Sender<Payload>,
    inbound: Option<Streaming<Payload>>,
}

impl GrpcClient {
    /// Connects without opening a stream.
    pub(crate) async fn connect(address: SocketAddr) -> Result<Self> {
        Self::connect_endpoint(Endpoint::from_shared(format!("http://{address}"))?).await
    }

    async fn connect_endpoint(endpoint: Endpoint) -> Result<Self> {
        Ok(Self::from_channel(endpoint.timeout(CALL_TIMEOUT).connect().await?))
    }

    /// Performs connection setup on an existing channel.
    pub(crate) async fn set_up_on_channel(channel: Channel) -> Result<Self> {
        Self::from_channel(channel).handshake("Test:v1").await
    }

    fn from_channel(channel: Channel) -> Self {
        // Use a placeholder sender without a receiver until a stream is opened.
        let (sender, _) = mpsc::channel(1);
        let grpc = Grpc::new(channel).max_decoding_message_size(64 << 20);
        Self { grpc, send: sender, inbound: None }
    }

    /// Connects and performs connection setup as the Nacos SDKs do.
    pub(crate) async fn set_up(address: SocketAddr) -> Result<Self> {
        Self::set_up_with_version(address, "Test:v1").await
    }

    /// Connects and performs connection setup with the given client version.
    pub(crate) async fn set_up_with_version(address: SocketAddr, version: &str) -> Result<Self> {
        Self::connect(address).await?.handshake(version).await
    }

    /// Connects with 16 MiB flow control windows and performs connection setup.
    pub(crate) async fn set_up_with_large_window(address: SocketAddr) -> Result<Self> {
        let endpoint = Endpoint::from_shared(format!("http://{address}"))?;
        let endpoint = endpoint.initial_stream_window_size(16 << 20);
        Self::connect_endpoint(endpoint.initial_connection_window_size(16 << 20))
            .await?
            .handshake("Test:v1")
            .await
    }

    async fn handshake(mut self, version: &str) -> Result<Self> {
        let check = self.request("ServerCheckRequest", &json!({})).await?;
        anyhow::ensure!(check.is_success(), "{check:?}");
        let body = json!({"clientVersion": version, "abilityTable": {},
            "labels": {"source": "sdk", "module": "config", "AppName": "test"}});
        self.open_stream(payload("ConnectionSetupRequest", body.to_string())).await?;
        let ack = self.next().await?.context("the stream ended")?;
        anyhow::ensure!(ack.kind == "SetupAckRequest", "{ack:?}");
        Ok(self)
    }

    /// Opens the bidirectional stream and sends `first` on it.
    pub(crate) async fn open_stream(&mut self, first: Payload) -> Result<()> {
        let (sender, receiver) = mpsc::channel(64);
        sender.send(first).await?;
        self.send = sender;
        self.grpc.ready().await?;
        let path = PathAndQuery::from_static("/BiRequestStream/requestBiStream");
        let request = Request::new(ReceiverStream::new(receiver));
        // No timeout: the stream stays open for the life of the connection.
        let opened = self.grpc.streaming(request, path, ProstCodec::default()).await?;
        self.inbound = Some(opened.into_inner());
        Ok(())
    }

    /// Returns a client that shares this connection and can open another stream.
    pub(crate) fn share_connection(&self) -> Self {
        let (sender, _) = mpsc::channel(1);
        Self { grpc: self.grpc.clone(), send: sender, inbound: None }
    }

    /// Returns a sender for writing to the stream while a unary call is in flight.
    pub(crate) fn stream_sender(&self) -> mpsc::Sender<Payload> {
        self.send.clone()
    }

    /// Half-closes the stream.
    pub(crate) fn half_close(&mut self) {
        (self.send, _) = mpsc::channel(1);
    }

    /// Sends a payload on the stream.
    pub(crate) async fn send(&self, payload: Payload) -> Result<()> {
        Ok(self.send.send(payload).await?)
    }

    /// Makes a unary call to `path` and returns the raw result.
    pub(crate) async fn call(
        &mut self,
        path: &'static str,
        payload: Payload,
    ) -> Result<Payload, (Code, String)> {
        let to_error = |status: tonic::Status| (status.code(), status.message().to_owned());
        self.grpc.ready().await.map_err(|error| (Code::Unavailable, error.to_string()))?;
        let path = PathAndQuery::from_static(path);
        let call = self.grpc.unary(Request::new(payload), path, ProstCodec::default());
        Ok(call.await.map_err(to_error)?.into_inner())
    }

    /// Sends a request with an access token.
    pub(crate) async fn request_as(
        &mut self,
        token: &str,
        kind: &str,
        body: &Value,
    ) -> Result<GrpcMessage> {
        self.request_with(kind, &[("accessToken", token)], body).await
    }

    /// Sends a request with headers.
    pub(crate) async fn request_with(
        &mut self,
        kind: &str,
        headers: &[(&str, &str)],
        body: &Value,
    ) -> Result<GrpcMessage> {
        let mut payload = payload(kind, body.to_string());
        if let Some(metadata) = &mut payload.metadata {
            let owned = headers.iter().map(|&(name, value)| (name.to_owned(), value.to_owned()));
            metadata.headers.extend(owned);
        }
        let response = self.call("/Request/request", payload).await;
        let response = response.map_err(|(code, text)| anyhow::anyhow!("{code:?}: {text}"))?;
        Ok(GrpcMessage::from_payload(response))
    }

    /// Sends a request with a raw body.
    pub(crate) async fn request_bytes(&mut self, kind: &str, body: &[u8]) -> Result<GrpcMessage> {
        let response = self.call("/Request/request", payload(kind, body)).await;
        let response = response.map_err(|(code, text)| anyhow::anyhow!("{code:?}: {text}"))?;
        Ok(GrpcMessage::from_payload(response))
    }

    /// Sends a request with a JSON body.
    pub(crate) async fn request(&mut self, kind: &str, body: &Value) -> Result<GrpcMessage> {
        self.request_bytes(kind, body.to_string().as_bytes()).await
    }

    /// Returns the next message on the stream, or `None` if the stream ended without an error.
    pub(crate) async fn next(&mut self) -> Result<Option<GrpcMessage>> {
        let stream = self.inbound.as_mut().context("no stream")?;
        Ok(stream.message().await?.map(GrpcMessage::from_payload))
    }

    /// Returns the next push of type `kind`. Acknowledges it and all pushes that it skips.
    pub(crate) async fn next_push(&mut self, kind: &str) -> Result<GrpcMessage> {
        loop {
            let push = self.next().await?.context("the stream ended")?;
            self.acknowledge(&push).await?;
            if push.kind == kind {
                return Ok(push);
            }
        }
    }

    /// Acknowledges a push.
    pub(crate) async fn acknowledge(&self, push: &GrpcMessage) -> Result<()> {
        let kind = push.kind.replace("Request", "Response");
        let body = json!({"resultCode": 200, "requestId": push.body["requestId"]});
        self.send(payload(&kind, body.to_string())).await
    }

    pub(crate) async fn publish(&mut self, key: &Key, content: &str) -> Result<GrpcMessage> {
        let body = json!({"dataId": key.data_id, "group": key.group, "content": content});
        self.request("ConfigPublishRequest", &body).await
    }

    pub(crate) async fn query(&mut self, key: &Key) -> Result<Option<String>> {
        let body = json!({"dataId": key.data_id, "group": key.group});
        let response = self.request("ConfigQueryRequest", &body).await?;
        if response.error_code() == 300 {
            return Ok(None);
        }
        Ok(Some(response.body["content"].as_str().context("a content")?.to_owned()))
    }

    /// Listens to keys with the given MD5s, and returns the data IDs whose MD5 differs.
    pub(crate) async fn listen(&mut self, keys: &[(&Key, &str)]) -> Result<Vec<String>> {
        let contexts: Vec<Value> = keys
            .iter()
            .map(|(key, md5)| json!({"dataId": key.data_id, "group": key.group, "md5": md5}))
            .collect();
        let body = json!({"listen": true, "configListenContexts": contexts});
        let response = self.request("ConfigBatchListenRequest", &body).await?;
        anyhow::ensure!(response.is_success(), "{response:?}");
        let changed = response.body["changedConfigs"].as_array().context("a list")?;
        Ok(changed.iter().map(|it| it["dataId"].as_str().unwrap_or_default().to_owned()).collect())
    }
}
