//! A minimal Nacos 2.x gRPC client. It formats JSON directly and parses only the fields it needs,
//! because it shares CPU cores with the servers.

use std::borrow::Cow;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bytes::{Buf, BufMut as _, Bytes};
use prost::Message as _;
use serde::Deserialize;

use super::raw_connection::RawConnection;

#[expect(unreachable_pub, reason = "generated")]
mod wire {
    include!(concat!(env!("OUT_DIR"), "/_.rs"));
}

use wire::{Any, Metadata, Payload};

use crate::http::GROUP;

/// Number of setup attempts. A node that has just started may close the first connection.
const MAX_SETUP_ATTEMPTS: u32 = 5;

pub(crate) struct GrpcClient {
    connection: RawConnection,
    /// Access token. Empty for anonymous requests.
    token: String,
}

/// Encodes a payload as a length-prefixed gRPC message.
pub(super) fn message(kind: &str, body: String, token: &str) -> Vec<u8> {
    let token = (!token.is_empty()).then_some(("accessToken", token));
    message_from("127.0.0.1", token, kind, body)
}

/// Like [`message`], with the address that the client reports and any headers.
pub(super) fn message_from<'a>(
    client_ip: &str,
    headers: impl IntoIterator<Item = (&'a str, &'a str)>,
    kind: &str,
    body: String,
) -> Vec<u8> {
    let headers = headers.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned()));
    let metadata = Metadata {
        r#type: kind.to_owned(),
        client_ip: client_ip.to_owned(),
        headers: headers.collect(),
    };
    let body = Any { type_url: String::new(), value: body.into() };
    let payload = Payload { metadata: Some(metadata), body: Some(body) };
    let length = payload.encoded_len();
    let mut message = Vec::with_capacity(5 + length);
    message.put_u8(0);
    message.put_u32(u32::try_from(length).unwrap_or(u32::MAX));
    payload.encode_raw(&mut message);
    message
}

/// Returns the type and the JSON body of a payload.
pub(super) fn read(message: impl Buf) -> anyhow::Result<(String, Bytes)> {
    let payload = Payload::decode(message)?;
    let kind = payload.metadata.context("no metadata")?.r#type;
    Ok((kind, payload.body.context("no body")?.value))
}

/// The response fields that the benchmark reads.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ResponseFields<'a> {
    result_code: u32,
    #[serde(borrow)]
    content: Option<Cow<'a, str>>,
    #[serde(borrow)]
    md5: Option<Cow<'a, str>>,
}

/// A push from the server.
pub(crate) struct Push {
    kind: String,
    id: String,
    /// The highest port in a pushed instance list.
    pub(crate) port: Option<u64>,
}

/// The push fields that the benchmark reads.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct PushFields<'a> {
    #[serde(borrow)]
    request_id: Option<Cow<'a, str>>,
    service_info: Option<List>,
}

#[derive(Deserialize)]
struct List {
    hosts: Vec<Host>,
}

#[derive(Deserialize)]
struct Host {
    port: u64,
}

impl GrpcClient {
    /// Opens a connection for config requests.
    pub(crate) async fn set_up(address: SocketAddr) -> anyhow::Result<Self> {
        Self::connect_module(address, "config").await
    }

    /// Opens a connection for naming requests. Nacos rejects them on a config connection.
    pub(crate) async fn connect_naming(address: SocketAddr) -> anyhow::Result<Self> {
        Self::connect_module(address, "naming").await
    }

    pub(crate) async fn connect_module(address: SocketAddr, module: &str) -> anyhow::Result<Self> {
        let setup = r#"{"clientVersion":"Bench:v1","abilityTable":{},
            "labels":{"source":"sdk","module":"MODULE","AppName":"bench"}}"#;
        let setup = message("ConnectionSetupRequest", setup.replace("MODULE", module), "");
        for _ in 0..MAX_SETUP_ATTEMPTS {
            let connection = RawConnection::open(address, &setup).await?;
            let mut client = Self { connection, token: String::new() };
            // Retry the health check, because some servers may handle it before they have finished
            // the setup.
            for _ in 0..MAX_SETUP_ATTEMPTS {
                if client.check_health().await.is_ok() {
                    return Ok(client);
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
        anyhow::bail!("the server did not accept the connection setup")
    }

    /// Sets the access token for later requests.
    pub(crate) fn set_token(&mut self, token: &str) {
        token.clone_into(&mut self.token);
    }

    /// Sends a request and returns the length and MD5 of the response's content.
    async fn request(
        &mut self,
        kind: &str,
        body: String,
    ) -> anyhow::Result<(Option<usize>, String)> {
        let (_, response) = read(self.connection.unary(&message(kind, body, &self.token)).await?)?;
        let ResponseFields { result_code, content, md5 } = serde_json::from_slice(&response)?;
        ensure!(result_code == 200, "{}", String::from_utf8_lossy(&response));
        Ok((content.map(|content| content.len()), md5.unwrap_or_default().into()))
    }

    pub(crate) async fn check_health(&mut self) -> anyhow::Result<()> {
        self.request("HealthCheckRequest", "{}".to_owned()).await.map(drop)
    }

    /// Publishes a config.
    pub(crate) async fn publish(&mut self, key: &str, content: &str) -> anyhow::Result<()> {
        let content = serde_json::to_string(content)?;
        let body =
            format!(r#"{{"dataId":"{key}","group":"{GROUP}","tenant":"","content":{content}}}"#);
        self.request("ConfigPublishRequest", body).await.map(drop)
    }

    /// Reads a config, checks that it has `size` bytes and returns its MD5.
    pub(crate) async fn get(&mut self, key: &str, size: usize) -> anyhow::Result<String> {
        let body = format!(r#"{{"dataId":"{key}","group":"{GROUP}","tenant":""}}"#);
        let (length, md5) = self.request("ConfigQueryRequest", body).await?;
        ensure!(length == Some(size), "{length:?} bytes");
        Ok(md5)
    }

    /// Queries the latest version of an MCP server, and returns 200 or the error code.
    pub(crate) async fn query_mcp_server(&mut self, name: &str) -> anyhow::Result<u16> {
        #[derive(Deserialize)]
        #[serde(rename_all = "camelCase")]
        struct Codes {
            result_code: u16,
            error_code: Option<u16>,
        }
        let body = format!(r#"{{"namespaceId":"public","mcpName":"{name}"}}"#);
        let request = message("QueryMcpServerRequest", body, &self.token);
        let (_, response) = read(self.connection.unary(&request).await?)?;
        let Codes { result_code, error_code } = serde_json::from_slice(&response)?;
        Ok(error_code.filter(|_| result_code != 200).unwrap_or(result_code))
    }

    /// Listens to a config with the given client MD5.
    pub(crate) async fn listen(&mut self, key: &str, md5: &str) -> anyhow::Result<()> {
        let body = format!(
            r#"{{"listen":true,"configListenContexts":[{{"dataId":"{key}","group":"{GROUP}","tenant":"","md5":"{md5}"}}]}}"#
        );
        self.request("ConfigBatchListenRequest", body).await.map(drop)
    }

    /// Registers an instance. Except in r-nacos, it replaces this connection's previous instance of
    /// the service.
    pub(crate) async fn register(&mut self, service: &str, port: u16) -> anyhow::Result<()> {
        let body = format!(
            r#"{{"namespace":"public","groupName":"{GROUP}","serviceName":"{service}","type":"registerInstance","instance":{{"ip":"127.128.0.0","port":{port},"ephemeral":true,"healthy":true,"enabled":true,"weight":1.0,"clusterName":"DEFAULT","metadata":{{}}}}}}"#
        );
        self.request("InstanceRequest", body).await.map(drop)
    }

    /// Subscribes to a service.
    pub(crate) async fn subscribe(&mut self, service: &str) -> anyhow::Result<()> {
        let body = format!(
            r#"{{"namespace":"public","groupName":"{GROUP}","serviceName":"{service}","subscribe":true,"clusters":""}}"#
        );
        self.request("SubscribeServiceRequest", body).await.map(drop)
    }

    /// Waits for the next push. Cancel safe.
    pub(crate) async fn next_push(&mut self) -> anyhow::Result<Push> {
        let (kind, body) = read(self.connection.pushes().await?)?;
        let PushFields { request_id, service_info } = serde_json::from_slice(&body)?;
        let hosts = service_info.iter().flat_map(|list| &list.hosts);
        let (id, port) = (request_id.unwrap_or_default().into(), hosts.map(|it| it.port).max());
        Ok(Push { kind, id, port })
    }

    /// Acknowledges a push. Returns true if it is a config change notification.
    pub(crate) async fn acknowledge(&mut self, push: &Push) -> anyhow::Result<bool> {
        let response = format!(r#"{{"resultCode":200,"requestId":"{}"}}"#, push.id);
        self.connection
            .send_on_stream(&message(&push.kind.replace("Request", "Response"), response, ""))
            .await?;
        Ok(push.kind == "ConfigChangeNotifyRequest")
    }
}
