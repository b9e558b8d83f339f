//! The applications of an installation, and the configs that they read.
//!
//! They acknowledge pushes but do not read a config again, so a row measures no client's reaction.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use futures_util::{StreamExt as _, stream};
use tokio::task::JoinSet;

use crate::cluster::Cluster;
use crate::grpc::session::{HEAD_BYTES, Identity, Profile, Session, instance_ip};
use crate::http::{Connection, GROUP, hex_md5};
use crate::values;

/// Number of distinct contents. It is even, so that a content keeps its type.
const DOCUMENTS: usize = 400;
const REPLICAS: u32 = 10;
const SERVICES_PER_APPLICATION: usize = 5;
/// Number of configs that a client listens to, and of services that it subscribes to.
const INTERESTS: usize = 3;
const MAX_STARTING: usize = 32;
const TIMEOUT: Duration = Duration::from_secs(120);
/// Longer than the SDK's interval, because the idle load is noise in each measurement.
const HEALTH_CHECK_INTERVAL: Duration = Duration::from_secs(15);

/// The contents of the numbered configs: 2 to 4 KiB of YAML or properties, in turn.
pub(super) struct Contents {
    /// Each document as a JSON string without its opening quote, and the MD5 of its version 0.
    documents: Vec<(String, String)>,
}

impl Contents {
    pub(super) fn new(seed: u64) -> anyhow::Result<Self> {
        let mut documents = Vec::new();
        for number in 0..DOCUMENTS {
            let text = values::document((seed << 32) | number as u64, number.is_multiple_of(2));
            let json = serde_json::to_string(&text)?.split_off(1);
            documents.push((json, hex_md5(&format!("{}\n{text}", Self::first_line(number, 0)))));
        }
        Ok(Self { documents })
    }

    /// Returns the data ID and the type of a config.
    pub(super) fn name(number: usize) -> (String, &'static str) {
        let kind = if number.is_multiple_of(2) { "yaml" } else { "properties" };
        (format!("app-{number}.{kind}"), kind)
    }

    fn first_line(number: usize, version: usize) -> String {
        format!("version{}{version}", if number.is_multiple_of(2) { ": " } else { "=" })
    }

    /// Returns a version of a config as a JSON string.
    pub(super) fn json(&self, number: usize, version: usize) -> String {
        let rest = self.documents.get(number % DOCUMENTS).map_or("\"", |(json, _)| json);
        format!("\"{}\\n{rest}", Self::first_line(number, version))
    }

    fn md5(&self, number: usize) -> &str {
        self.documents.get(number % DOCUMENTS).map_or("", |(_, md5)| md5)
    }
}

#[derive(Clone, Copy)]
pub(super) enum Transport {
    Grpc,
    LongPoll,
}

/// All clients, spread evenly over the nodes.
pub(super) struct Population {
    /// The HTTP address and the gRPC address of each node.
    nodes: Vec<(SocketAddr, SocketAddr)>,
    started: u32,
    tasks: JoinSet<anyhow::Result<()>>,
}

impl Population {
    pub(super) fn new(cluster: &Cluster) -> anyhow::Result<Self> {
        let mut nodes = Vec::new();
        for (node, http) in cluster.addresses.iter().enumerate() {
            nodes.push((*http, cluster.grpc_address(node)?));
        }
        Ok(Self { nodes, started: 0, tasks: JoinSet::new() })
    }

    /// Starts clients in a namespace, and waits until each has read its configs.
    pub(super) async fn add(
        &mut self,
        transport: Transport,
        namespace: &str,
        count: u32,
        token: &str,
        contents: &Contents,
    ) -> anyhow::Result<()> {
        let first = self.started + 1;
        self.started += count;
        let starts = (0..count).zip(self.nodes.iter().cycle()).map(|(index, &(http, grpc))| {
            let application = (index / REPLICAS) as usize;
            let client = Replica { namespace, token, contents, application, number: first + index };
            async move {
                anyhow::Ok(match transport {
                    Transport::Grpc => Link::Grpc(Box::new(client.start_grpc(grpc).await?)),
                    Transport::LongPoll => client.start_polling(http).await?,
                })
            }
        });
        let mut links = stream::iter(starts).buffered(MAX_STARTING);
        let mut number = first;
        while let Some(link) = links.next().await {
            self.tasks.spawn(link?.hold(number));
            number += 1;
        }
        Ok(())
    }

    /// Fails if a client has stopped.
    pub(super) fn check(&mut self) -> anyhow::Result<()> {
        match self.tasks.try_join_next() {
            Some(result) => result?.context("a client failed"),
            None => Ok(()),
        }
    }
}

/// One process of an application.
struct Replica<'a> {
    namespace: &'a str,
    token: &'a str,
    contents: &'a Contents,
    /// The application's number in its namespace.
    application: usize,
    /// The client's number in the installation, which determines its address.
    number: u32,
}

impl Replica<'_> {
    fn name(&self) -> String {
        format!("{}-app-{}", self.namespace, self.application)
    }

    /// Returns the data ID and the MD5 of each config that the client listens to.
    fn configs(&self) -> Vec<(String, &str)> {
        let numbers = (self.application * INTERESTS..).take(INTERESTS);
        numbers.map(|number| (Contents::name(number).0, self.contents.md5(number))).collect()
    }

    async fn start_grpc(&self, node: SocketAddr) -> anyhow::Result<Session> {
        let namespace = self.namespace;
        let address = instance_ip(self.number);
        let identity = Identity { application: self.name(), address, source: Some(address) };
        let token = self.token.to_owned();
        let profile = Profile { token, keep: 2 * HEAD_BYTES, ..Profile::plain(TIMEOUT) };
        let mut session = Session::connect_as(&identity, node, "config", &profile).await?;
        let mut contexts = Vec::new();
        for (data_id, md5) in self.configs() {
            let key = format!(r#""dataId":"{data_id}","group":"{GROUP}","tenant":"{namespace}""#);
            session.request("ConfigQueryRequest", format!("{{{key}}}")).await?;
            contexts.push(format!(r#"{{{key},"md5":"{md5}"}}"#));
        }
        let body = format!(r#"{{"listen":true,"configListenContexts":[{}]}}"#, contexts.join(","));
        session.request("ConfigBatchListenRequest", body).await?;

        let services = |application: usize| {
            (application * SERVICES_PER_APPLICATION..).map(move |number| {
                format!(
                    r#""namespace":"{namespace}","groupName":"{GROUP}","serviceName":"service-{number}""#
                )
            })
        };
        for (service, port) in services(self.application).take(SERVICES_PER_APPLICATION).zip(8080..)
        {
            let body = format!(
                r#"{{{service},"type":"registerInstance","instance":{{"ip":"{address}","port":{port},"ephemeral":true,"healthy":true,"enabled":true,"weight":1.0,"clusterName":"DEFAULT"}}}}"#
            );
            session.request("InstanceRequest", body).await?;
        }
        // That application has usually started already, which saves pushes.
        for service in services(self.application.saturating_sub(MAX_STARTING / 4)).take(INTERESTS) {
            let body = format!(r#"{{{service},"subscribe":true,"clusters":""}}"#);
            session.request("SubscribeServiceRequest", body).await?;
        }
        Ok(session)
    }

    async fn start_polling(&self, node: SocketAddr) -> anyhow::Result<Link> {
        let namespace = self.namespace;
        let mut connection = Connection::new(node).with_source(instance_ip(self.number));
        let headers = format!("Client-AppName: {}\r\n", self.name());
        let mut poll = "POST /nacos/v1/cs/configs/listener Listening-Configs=".to_owned();
        for (data_id, md5) in self.configs() {
            let read = format!(
                "GET /nacos/v1/cs/configs?dataId={data_id}&group={GROUP}&tenant={namespace}"
            );
            send(&mut connection, &read, self.token, &headers).await?;
            poll += &format!("{data_id}%02{GROUP}%02{md5}%02{namespace}%01");
        }
        // Different timeouts spread the renewals.
        let timeout_ms = 30_000 + self.number % 300 * 100;
        let headers = format!("{headers}Long-Pulling-Timeout: {timeout_ms}\r\n");
        Ok(Link::LongPoll { connection, poll, token: self.token.to_owned(), headers })
    }
}

/// The connection of a client that has started.
enum Link {
    Grpc(Box<Session>),
    LongPoll { connection: Connection, poll: String, token: String, headers: String },
}

impl Link {
    /// Keeps the client connected. Returns only with an error.
    async fn hold(self, number: u32) -> anyhow::Result<()> {
        match self {
            Self::Grpc(mut session) => {
                let offset = HEALTH_CHECK_INTERVAL * (number % 1000) / 1000;
                let first = tokio::time::Instant::now() + offset;
                let mut checks = tokio::time::interval_at(first, HEALTH_CHECK_INTERVAL);
                loop {
                    tokio::select! {
                        push = session.next_push() => drop(push?),
                        _ = checks.tick() => {
                            session.request("HealthCheckRequest", "{}".to_owned()).await?;
                        }
                    }
                }
            }
            Self::LongPoll { mut connection, poll, token, headers } => loop {
                let changed = send(&mut connection, &poll, &token, &headers).await?;
                if !changed.trim().is_empty() {
                    tokio::time::sleep(HEALTH_CHECK_INTERVAL).await;
                }
            },
        }
    }
}

/// Sends `METHOD PATH [BODY]`, with a JSON or form body, and returns the body of the successful
/// response. Each line in `headers` must end with CRLF.
pub(super) async fn send(
    connection: &mut Connection,
    line: &str,
    token: &str,
    headers: &str,
) -> anyhow::Result<String> {
    let Some((method, rest)) = line.split_once(' ') else { bail!("no path in {line:?}") };
    let (path, body) = rest.split_once(' ').unwrap_or((rest, ""));
    let kind = if body.starts_with('{') { "json" } else { "x-www-form-urlencoded" };
    let request = format!(
        "{method} {path} HTTP/1.1\r\nHost: {}\r\nAuthorization: Bearer {token}\r\n{headers}\
         Content-Type: application/{kind}\r\nContent-Length: {}\r\n\r\n{body}",
        connection.address,
        body.len()
    );
    connection.send(request.as_bytes()).await?;
    let (response, body) = tokio::time::timeout(TIMEOUT, connection.receive()).await??;
    let text = String::from_utf8_lossy(body).into_owned();
    let status = response.status;
    ensure!((200..300).contains(&status), "{method} {path}: HTTP {status}: {text}");
    Ok(text)
}
