//! Launches etcd and sends it `KV/Put` and `KV/Range` requests over gRPC.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::pin::Pin;
use std::task::{Context as TaskContext, Poll};

use anyhow::Context as _;
use hyper::body::Incoming;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::http::{Request, Response, Uri};
use tonic_prost::ProstCodec;

use crate::cluster::{free_ports, node_address};
use crate::http::data_id;
use crate::load::{Client, Fleet, KeyGenerator};
use crate::options::EtcdConnections;
use crate::process::Launch;
use crate::stored::Writer;
use crate::values::value;

/// The subset of etcd's protobuf messages that the benchmark uses.
mod message {
    #[derive(Clone, PartialEq, prost::Message)]
    pub(super) struct PutRequest {
        #[prost(bytes = "bytes", tag = "1")]
        pub(super) key: bytes::Bytes,
        #[prost(bytes = "bytes", tag = "2")]
        pub(super) value: bytes::Bytes,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(super) struct Header {
        #[prost(int64, tag = "3")]
        pub(super) revision: i64,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(super) struct PutResponse {
        #[prost(message, optional, tag = "1")]
        pub(super) header: Option<Header>,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(super) struct RangeRequest {
        #[prost(bytes = "bytes", tag = "1")]
        pub(super) key: bytes::Bytes,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(super) struct KeyValue {
        #[prost(bytes = "bytes", tag = "5")]
        pub(super) value: bytes::Bytes,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(super) struct RangeResponse {
        #[prost(message, repeated, tag = "2")]
        pub(super) kvs: Vec<KeyValue>,
    }
}

/// Returns `ETCD_BIN` if it is set, otherwise `etcd`.
pub(crate) fn program() -> std::ffi::OsString {
    std::env::var_os("ETCD_BIN").unwrap_or_else(|| "etcd".into())
}

/// Returns the client addresses and launch commands of all members, with etcd's default tuning.
pub(crate) fn launches(
    count: usize,
    directory: &Path,
) -> anyhow::Result<(Vec<SocketAddr>, Vec<Launch>)> {
    let mut members = Vec::new();
    for member in 0..count {
        // Offset the index, so that etcd members and Quorate nodes get different loopback
        // addresses.
        let address = node_address(member + 8);
        let ports = free_ports(address, 2)?;
        let at = |index: usize| Some(SocketAddr::new(IpAddr::V4(address), *ports.get(index)?));
        members.push((at(0).context("client port")?, at(1).context("peer port")?));
    }
    let named = members.iter().enumerate();
    let all: Vec<String> =
        named.map(|(index, (_, peer))| format!("n{index}=http://{peer}")).collect();
    let mut launches = Vec::new();
    for (index, (client, peer)) in members.iter().enumerate() {
        let mut arguments = vec!["--data-dir".into()];
        arguments.push(directory.join(format!("node-{index}")).into_os_string());
        for (flag, text) in [
            ("--name", format!("n{index}")),
            ("--listen-client-urls", format!("http://{client}")),
            ("--advertise-client-urls", format!("http://{client}")),
            ("--listen-peer-urls", format!("http://{peer}")),
            ("--initial-advertise-peer-urls", format!("http://{peer}")),
            ("--initial-cluster", all.join(",")),
            ("--initial-cluster-state", "new".to_owned()),
            ("--logger", "zap".to_owned()),
            ("--log-level", "error".to_owned()),
        ] {
            arguments.extend([flag.into(), text.into()]);
        }
        launches.push(Launch {
            program: program(),
            arguments,
            environment: Vec::new(),
            log: directory.join(format!("node-{index}.log")),
        });
    }
    Ok((members.into_iter().map(|(client, _)| client).collect(), launches))
}

/// Adapts a hyper HTTP/2 connection for tonic. The queue and extra task of tonic's own channel
/// would cost the load generator more than the call itself.
#[derive(Clone)]
struct Http2Channel(http2::SendRequest<tonic::body::Body>);

impl tonic::codegen::Service<Request<tonic::body::Body>> for Http2Channel {
    type Response = Response<Incoming>;
    type Error = hyper::Error;
    type Future = Pin<Box<dyn Future<Output = hyper::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, context: &mut TaskContext<'_>) -> Poll<hyper::Result<()>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, request: Request<tonic::body::Body>) -> Self::Future {
        Box::pin(self.0.send_request(request))
    }
}

/// A client for etcd's KV service.
#[derive(Clone)]
pub(crate) struct Kv(Grpc<Http2Channel>);

impl Kv {
    /// Connects and spawns the connection task in `drivers`.
    pub(crate) async fn connect(
        address: SocketAddr,
        drivers: &mut JoinSet<()>,
    ) -> anyhow::Result<Self> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let handshake = http2::handshake(TokioExecutor::new(), TokioIo::new(stream));
        let (sender, connection) = handshake.await?;
        // Ignore the connection's error, because the calls on it fail too.
        drivers.spawn(async move { drop(connection.await) });
        let origin: Uri = format!("http://{address}").parse()?;
        Ok(Self(Grpc::with_origin(Http2Channel(sender), origin)))
    }

    pub(crate) async fn put(&mut self, key: String, content: String) -> anyhow::Result<()> {
        let message = message::PutRequest { key: key.into(), value: content.into() };
        let codec: ProstCodec<_, message::PutResponse> = ProstCodec::default();
        let path = PathAndQuery::from_static("/etcdserverpb.KV/Put");
        self.0.ready().await?;
        let response = self.0.unary(tonic::Request::new(message), path, codec).await?;
        let revision = response.into_inner().header.map_or(0, |header| header.revision);
        anyhow::ensure!(revision > 0, "the put response has no revision");
        Ok(())
    }

    async fn get(&mut self, key: String) -> anyhow::Result<Option<String>> {
        let message = message::RangeRequest { key: key.into() };
        let codec: ProstCodec<_, message::RangeResponse> = ProstCodec::default();
        let path = PathAndQuery::from_static("/etcdserverpb.KV/Range");
        self.0.ready().await?;
        let response = self.0.unary(tonic::Request::new(message), path, codec).await?;
        let found = response.into_inner().kvs.into_iter().next();
        Ok(found.map(|pair| String::from_utf8_lossy(&pair.value).into_owned()))
    }
}

fn block_on_with_timeout<T>(work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let timeout = std::time::Duration::from_secs(5);
    runtime.block_on(async { tokio::time::timeout(timeout, work).await? })
}

/// Writes one key on a new connection.
pub(crate) fn put_once(address: SocketAddr, key: &str, content: &str) -> anyhow::Result<()> {
    block_on_with_timeout(async {
        let mut drivers = JoinSet::new();
        let mut client = Kv::connect(address, &mut drivers).await?;
        client.put(key.to_owned(), content.to_owned()).await
    })
}

/// Performs one linearizable read on a new connection.
pub(crate) fn get_once(address: SocketAddr, key: &str) -> anyhow::Result<Option<String>> {
    block_on_with_timeout(async {
        let mut drivers = JoinSet::new();
        Kv::connect(address, &mut drivers).await?.get(key.to_owned()).await
    })
}

/// Clients that send puts, spread over all members.
pub(crate) struct PutFleet {
    pub(crate) members: Vec<SocketAddr>,
    pub(crate) keys: u64,
    pub(crate) size: usize,
    pub(crate) connections: EtcdConnections,
}

/// One client of a [`PutFleet`].
pub(crate) struct PutClient {
    kv: Kv,
    pick: KeyGenerator,
    size: usize,
}

impl Fleet for PutFleet {
    type Client = PutClient;

    async fn connect(
        &self,
        indices: &[usize],
        drivers: &mut JoinSet<()>,
    ) -> anyhow::Result<Vec<PutClient>> {
        let mut shared: Vec<Option<Kv>> = vec![None; self.members.len()];
        let mut clients = Vec::new();
        for index in indices {
            let member = index % self.members.len();
            let address = *self.members.get(member).context("no member")?;
            let slot = shared.get_mut(member).context("no member")?;
            let kv = match slot {
                Some(kv) if self.connections == EtcdConnections::Shared => kv.clone(),
                _ => slot.insert(Kv::connect(address, drivers).await?).clone(),
            };
            clients.push(PutClient {
                kv,
                pick: KeyGenerator::new(*index, self.keys),
                size: self.size,
            });
        }
        Ok(clients)
    }
}

impl Writer for PutClient {
    fn generator(&self) -> &KeyGenerator {
        &self.pick
    }
}

impl Client for PutClient {
    async fn call(&mut self) -> anyhow::Result<()> {
        let (key, stamp) = self.pick.next();
        self.kv.put(data_id(key), value(stamp, self.size)).await
    }
}
