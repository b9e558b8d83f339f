//! Clients that reach different nodes from one source address and port, as behind a proxy.

use std::future::{Ready, ready};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::task::{Context, Poll};

use futures_util::future::join_all;
use hyper::Uri;
use hyper_util::rt::TokioIo;
use tokio::net::{TcpSocket, TcpStream};
use tonic::codegen::Service;
use tonic::transport::Endpoint;

use super::service_discovery::NamingClient;
use crate::harness::{Cluster, GrpcClient};

/// A connector that returns one established connection.
struct Established(Option<TcpStream>);

impl Service<Uri> for Established {
    type Response = TokioIo<TcpStream>;
    type Error = io::Error;
    type Future = Ready<io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        ready(self.0.take().map(TokioIo::new).ok_or(io::ErrorKind::NotConnected.into()))
    }
}

/// Connects to all nodes at the same time, from one port.
async fn connect_from_one_port(cluster: &Cluster) -> Vec<TcpStream> {
    let mut source = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let mut connects = Vec::new();
    for node in cluster.nodes() {
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_reuseport(true).unwrap();
        socket.bind(source).unwrap();
        source = socket.local_addr().unwrap();
        connects.push(socket.connect(node.grpc()));
    }
    join_all(connects).await.into_iter().map(Result::unwrap).collect()
}

#[tokio::test]
async fn simultaneous_connections_from_one_port_keep_their_instances() {
    let cluster = Cluster::start(3).await;
    let mut providers = Vec::new();
    let mut ports = Vec::new();
    // In most rounds, at least two nodes accept their connection in the same millisecond.
    for _ in 0..20 {
        for stream in connect_from_one_port(&cluster).await {
            let endpoint = Endpoint::from_static("http://localhost");
            let channel = endpoint.connect_with_connector(Established(Some(stream))).await.unwrap();
            let mut provider = NamingClient(GrpcClient::set_up_on_channel(channel).await.unwrap());
            let port = 8000 + u16::try_from(providers.len()).unwrap();
            provider.register("orders", port).await;
            providers.push(provider);
            ports.push(u64::from(port));
        }
    }
    for node in 0..3 {
        NamingClient::connect(&cluster, node).await.wait_for_ports("orders", &ports).await;
    }
}
