//! A reverse proxy that records the CLI's requests, and lets a test decide where each one goes.

use std::sync::Arc;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use crate::harness::Client;

/// The proxy's decision about one request.
pub(crate) enum ProxyAction {
    Forward(Client),
    Respond { status: u16, headers: &'static [(&'static str, &'static str)], body: Value },
}

pub(crate) struct RecordingProxy {
    pub(crate) url: String,
    requests: Arc<Mutex<Vec<String>>>,
    _server: JoinSet<()>,
}

impl RecordingProxy {
    /// Starts a proxy that forwards every request to `node`.
    pub(crate) async fn to(node: &Client) -> Self {
        let node = node.clone();
        Self::start(move |_, _| ProxyAction::Forward(node.clone())).await
    }

    /// Starts a proxy that passes the `METHOD URL` line and the body of each request to `decide`.
    pub(crate) async fn start(
        decide: impl Fn(&str, &str) -> ProxyAction + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let requests = Arc::new(Mutex::new(Vec::new()));
        let seen = Arc::clone(&requests);
        let decide = Arc::new(decide);
        let service = service_fn(move |request: Request<Incoming>| {
            let line = format!("{} {}", request.method(), request.uri());
            seen.lock().push(line.clone());
            let decide = Arc::clone(&decide);
            async move {
                let (parts, body) = request.into_parts();
                let body = body.collect().await?.to_bytes();
                let action = decide(&line, &String::from_utf8_lossy(&body));
                Ok::<_, hyper::Error>(perform(action, Request::from_parts(parts, body)).await)
            }
        });
        let mut server = JoinSet::new();
        server.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                let io = TokioIo::new(stream);
                connections.spawn(http1::Builder::new().serve_connection(io, service.clone()));
            }
        });
        Self { url, requests, _server: server }
    }

    /// Returns the `METHOD URL` lines of the requests since the last call.
    pub(crate) fn take_requests(&self) -> Vec<String> {
        std::mem::take(&mut self.requests.lock())
    }
}

async fn perform(action: ProxyAction, request: Request<Bytes>) -> Response<Full<Bytes>> {
    match action {
        ProxyAction::Forward(node) => {
            let header = |name| Some((name, request.headers().get(name)?.to_str().unwrap()));
            let headers: Vec<(&str, &str)> =
                ["authorization", "content-type"].into_iter().filter_map(header).collect();
            let path = request.uri().to_string();
            let body = request.body().clone();
            let received = node.send_queued(request.method().as_str(), &path, &headers, body);
            let received = received.await.unwrap();
            let response = Response::builder().status(received.status);
            let mut response = response.body(Full::new(received.body)).unwrap();
            *response.headers_mut() = received.headers;
            response
        }
        ProxyAction::Respond { status, headers, body } => {
            let mut response = Response::builder().status(status);
            for (name, value) in headers {
                response = response.header(*name, *value);
            }
            response.body(Full::new(Bytes::from(body.to_string()))).unwrap()
        }
    }
}
