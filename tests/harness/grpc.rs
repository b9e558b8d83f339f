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
mod wire {
    include!(concat!(env!("OUT_DIR"), "/_.rs"));
}

use wire::Any;
pub(crate) use wire::{Metadata, Payload};

/// Timeout of one call. It is longer than the server's write deadline.
const PATIENCE: Duration = Duration::from_secs(15);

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
pub(crate) struct Told {
    pub(crate) kind: String,
    pub(crate) text: String,
    pub(crate) body: Value,
}

impl Told {
    fn of(payload: Payload) -> Self {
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
    say: mpsc::Sender<Payload>,
    told: Option<Streaming<Payload>>,
}

impl GrpcClient {
    /// Connects without opening a stream.
    pub(crate) async fn connect(address: SocketAddr) -> Result<Self> {
        Self::over(Endpoint::from_shared(format!("http://{address}"))?).await
    }

    async fn over(endpoint: Endpoint) -> Result<Self> {
        Ok(Self::by(endpoint.timeout(PATIENCE).connect().await?))
    }

    /// Performs connection setup on an existing channel.
    pub(crate) async fn set_up_by(channel: Channel) -> Result<Self> {
        Self::by(channel).begin("Test:v1").await
    }

    fn by(channel: Channel) -> Self {
        // The sender is disconnected until a stream is opened.
        let (say, _) = mpsc::channel(1);
        let grpc = Grpc::new(channel).max_decoding_message_size(64 << 20);
        Self { grpc, say, told: None }
    }

    /// Connects and performs connection setup as the Nacos SDKs do.
    pub(crate) async fn set_up(address: SocketAddr) -> Result<Self> {
        Self::set_up_as(address, "Test:v1").await
    }

    /// Connects and performs connection setup with the given client version.
    pub(crate) async fn set_up_as(address: SocketAddr, version: &str) -> Result<Self> {
        Self::connect(address).await?.begin(version).await
    }

    /// Connects with 16 MiB flow control windows and performs connection setup.
    pub(crate) async fn set_up_wide(address: SocketAddr) -> Result<Self> {
        let endpoint = Endpoint::from_shared(format!("http://{address}"))?;
        let endpoint = endpoint.initial_stream_window_size(16 << 20);
        Self::over(endpoint.initial_connection_window_size(16 << 20)).await?.begin("Test:v1").await
    }

    async fn begin(mut self, version: &str) -> Result<Self> {
        let check = self.ask("ServerCheckRequest", &json!({})).await?;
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
        let (say, said) = mpsc::channel(64);
        say.send(first).await?;
        self.say = say;
        self.grpc.ready().await?;
        let path = PathAndQuery::from_static("/BiRequestStream/requestBiStream");
        let request = Request::new(ReceiverStream::new(said));
        // No timeout: the stream stays open for the life of the connection.
        let opened = self.grpc.streaming(request, path, ProstCodec::default()).await?;
        self.told = Some(opened.into_inner());
        Ok(())
    }

    /// Returns a client that shares this connection and can open another stream.
    pub(crate) fn beside(&self) -> Self {
        let (say, _) = mpsc::channel(1);
        Self { grpc: self.grpc.clone(), say, told: None }
    }

    /// Returns a sender for writing to the stream while a unary call is in flight.
    pub(crate) fn speaker(&self) -> mpsc::Sender<Payload> {
        self.say.clone()
    }

    /// Half-closes the stream.
    pub(crate) fn close_half(&mut self) {
        (self.say, _) = mpsc::channel(1);
    }

    /// Sends a payload on the stream.
    pub(crate) async fn say(&self, payload: Payload) -> Result<()> {
        Ok(self.say.send(payload).await?)
    }

    /// Makes a unary call to `path` and returns the raw result.
    pub(crate) async fn call(
        &mut self,
        path: &'static str,
        payload: Payload,
    ) -> Result<Payload, (Code, String)> {
        let told = |status: tonic::Status| (status.code(), status.message().to_owned());
        self.grpc.ready().await.map_err(|error| (Code::Unavailable, error.to_string()))?;
        let path = PathAndQuery::from_static(path);
        let call = self.grpc.unary(Request::new(payload), path, ProstCodec::default());
        Ok(call.await.map_err(told)?.into_inner())
    }

    /// Sends a request with an access token.
    pub(crate) async fn ask_as(&mut self, token: &str, kind: &str, body: &Value) -> Result<Told> {
        let mut payload = payload(kind, body.to_string());
        if let Some(metadata) = &mut payload.metadata {
            metadata.headers.insert("accessToken".to_owned(), token.to_owned());
        }
        let answer = self.call("/Request/request", payload).await;
        let answer = answer.map_err(|(code, text)| anyhow::anyhow!("{code:?}: {text}"))?;
        Ok(Told::of(answer))
    }

    /// Sends a request with a raw body.
    pub(crate) async fn ask_bytes(&mut self, kind: &str, body: &[u8]) -> Result<Told> {
        let answer = self.call("/Request/request", payload(kind, body)).await;
        let answer = answer.map_err(|(code, text)| anyhow::anyhow!("{code:?}: {text}"))?;
        Ok(Told::of(answer))
    }

    /// Sends a request with a JSON body.
    pub(crate) async fn ask(&mut self, kind: &str, body: &Value) -> Result<Told> {
        self.ask_bytes(kind, body.to_string().as_bytes()).await
    }

    /// Returns the next message on the stream, or `None` if the stream ended without an error.
    pub(crate) async fn next(&mut self) -> Result<Option<Told>> {
        let told = self.told.as_mut().context("no stream")?;
        Ok(told.message().await?.map(Told::of))
    }

    /// Returns the next push of type `kind`. Acknowledges it and all pushes that it skips.
    pub(crate) async fn pushed(&mut self, kind: &str) -> Result<Told> {
        loop {
            let told = self.next().await?.context("the stream ended")?;
            self.acknowledge(&told).await?;
            if told.kind == kind {
                return Ok(told);
            }
        }
    }

    /// Acknowledges a push.
    pub(crate) async fn acknowledge(&self, told: &Told) -> Result<()> {
        let kind = told.kind.replace("Request", "Response");
        let body = json!({"resultCode": 200, "requestId": told.body["requestId"]});
        self.say(payload(&kind, body.to_string())).await
    }

    pub(crate) async fn publish(&mut self, key: &Key, content: &str) -> Result<Told> {
        let body = json!({"dataId": key.data_id, "group": key.group, "content": content});
        self.ask("ConfigPublishRequest", &body).await
    }

    pub(crate) async fn query(&mut self, key: &Key) -> Result<Option<String>> {
        let body = json!({"dataId": key.data_id, "group": key.group});
        let told = self.ask("ConfigQueryRequest", &body).await?;
        if told.error_code() == 300 {
            return Ok(None);
        }
        Ok(Some(told.body["content"].as_str().context("a content")?.to_owned()))
    }

    /// Listens to keys with the given MD5s, and returns the data IDs whose MD5 differs.
    pub(crate) async fn listen(&mut self, keys: &[(&Key, &str)]) -> Result<Vec<String>> {
        let contexts: Vec<Value> = keys
            .iter()
            .map(|(key, md5)| json!({"dataId": key.data_id, "group": key.group, "md5": md5}))
            .collect();
        let body = json!({"listen": true, "configListenContexts": contexts});
        let told = self.ask("ConfigBatchListenRequest", &body).await?;
        anyhow::ensure!(told.is_success(), "{told:?}");
        let changed = told.body["changedConfigs"].as_array().context("a list")?;
        Ok(changed.iter().map(|it| it["dataId"].as_str().unwrap_or_default().to_owned()).collect())
    }
}
