//! A stand-in for a node of another release. It handles only the hello RPC, and counts other calls.

use std::convert::Infallible;
use std::future::{Ready, ready};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tonic::codegen::http;
use tonic::server::UnaryService;
use tonic::transport::Endpoint;
use tonic::{Request, Response, Status};
use tonic_prost::ProstCodec;

use crate::harness::Node;

const HELLO: &str = "/quorate.peer.Peer/Hello";

/// The messages have the fields of `proto/peer.proto` that the tests need.
#[derive(Clone, PartialEq, prost::Message)]
struct Member {
    #[prost(string, tag = "1")]
    peer: String,
}

#[derive(Clone, PartialEq, prost::Message)]
struct HelloRequest {
    #[prost(uint64, tag = "1")]
    node_id: u64,
    #[prost(message, optional, tag = "3")]
    member: Option<Member>,
    #[prost(uint32, tag = "7")]
    feature_level: u32,
    #[prost(string, tag = "8")]
    release: String,
}

#[derive(Clone, PartialEq, prost::Message)]
struct HelloReply {
    #[prost(uint64, tag = "1")]
    node_id: u64,
    #[prost(uint32, tag = "8")]
    feature_level: u32,
    #[prost(string, tag = "10")]
    release: String,
}

impl UnaryService<()> for HelloReply {
    type Response = Self;
    type Future = Ready<Result<Response<Self>, Status>>;

    fn call(&mut self, _: Request<()>) -> Self::Future {
        ready(Ok(Response::new(self.clone())))
    }
}

/// A server at the peer address of a stopped node, with that node's ID.
pub(super) struct FakePeer {
    hello: HelloRequest,
    other_calls: Arc<AtomicUsize>,
    server: JoinSet<()>,
}

fn node_id(node: &Node) -> u64 {
    let file = std::fs::read(node.data_dir().join("node.json")).unwrap();
    let identity: serde_json::Value = serde_json::from_slice(&file).unwrap();
    u64::from_str_radix(identity["nodeId"].as_str().expect("a node ID"), 16).unwrap()
}

impl FakePeer {
    pub(super) async fn replace(node: &Node, release: &str, feature_level: u32) -> Self {
        let node_id = node_id(node);
        let reply = HelloReply { node_id, feature_level, release: release.to_owned() };
        let other_calls = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&other_calls);
        let service = service_fn(move |request: http::Request<Incoming>| {
            let reply = reply.clone();
            let counter = Arc::clone(&counter);
            async move {
                if request.uri().path() != HELLO {
                    counter.fetch_add(1, Ordering::SeqCst);
                    return Ok::<_, Infallible>(Status::unavailable("a fake peer").into_http());
                }
                let codec = ProstCodec::<HelloReply, ()>::default();
                Ok(tonic::server::Grpc::new(codec).unary(reply, request).await)
            }
        });
        let listener = TcpListener::bind(node.peer_address()).await.unwrap();
        let mut server = JoinSet::new();
        server.spawn(async move {
            let mut connections = JoinSet::new();
            loop {
                let stream = TokioIo::new(listener.accept().await.unwrap().0);
                let builder = http2::Builder::new(TokioExecutor::new());
                connections.spawn(builder.serve_connection(stream, service.clone()));
            }
        });
        let member = Some(Member { peer: node.peer() });
        let hello = HelloRequest { node_id, member, feature_level, release: release.to_owned() };
        Self { hello, other_calls, server }
    }

    /// Returns the number of calls other than hello that this peer has received.
    pub(super) fn other_calls(&self) -> usize {
        self.other_calls.load(Ordering::SeqCst)
    }

    pub(super) async fn hello(&self, to: &Node) -> Result<(), Status> {
        self.call(to, HELLO, self.hello.clone()).await
    }

    pub(super) async fn ping(&self, to: &Node) -> Result<(), Status> {
        self.call(to, "/quorate.peer.Peer/Ping", ()).await
    }

    async fn call<M>(&self, to: &Node, path: &'static str, message: M) -> Result<(), Status>
    where
        M: prost::Message + 'static,
    {
        let endpoint = Endpoint::from_shared(format!("http://{}", to.peer())).unwrap();
        let mut client = tonic::client::Grpc::new(endpoint.connect().await.unwrap());
        client.ready().await.unwrap();
        let mut request = Request::new(message);
        for (key, id) in [("quorate-from", self.hello.node_id), ("quorate-to", node_id(to))] {
            request.metadata_mut().insert(key, format!("{id:016x}").parse().unwrap());
        }
        let path = http::uri::PathAndQuery::from_static(path);
        client.unary(request, path, ProstCodec::<M, ()>::default()).await.map(drop)
    }

    /// Closes the port and all connections.
    pub(super) async fn stop(mut self) {
        self.server.shutdown().await;
    }
}
