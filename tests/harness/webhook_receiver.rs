//! A webhook receiver on a loopback address, which records its connections and requests.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use super::address::free_addresses;
use super::client::Client;
use super::wait::{READY_TIMEOUT, wait_until};

/// The default body of a response. Quorate must never show it.
pub(crate) const RECEIVER_BODY: &str = "private-response-body";

/// The way in which a receiver responds.
#[derive(Debug, Clone)]
pub(crate) enum ReceiverMode {
    Status(u16),
    /// Responds with this body, and optionally a `Retry-After` header.
    Reply {
        status: u16,
        body: String,
        retry_after: Option<String>,
    },
    /// Responds with 307 and this `Location`.
    Redirect(String),
    /// Never responds.
    Stall,
}

/// A request that reached the receiver.
#[derive(Debug, Clone)]
pub(crate) struct ReceivedEvent {
    pub(crate) time: Instant,
    /// The path and query.
    pub(crate) uri: String,
    pub(crate) headers: BTreeMap<String, String>,
    pub(crate) body: String,
    pub(crate) is_accepted: bool,
}

impl ReceivedEvent {
    pub(crate) fn event(&self) -> Value {
        serde_json::from_str(&self.body).expect("JSON")
    }

    pub(crate) fn revision(&self) -> u64 {
        self.event()["revision"].as_u64().expect("a revision")
    }
}

#[derive(Debug)]
struct ReceiverState {
    mode: ReceiverMode,
    connections: usize,
    requests: Vec<ReceivedEvent>,
}

/// A running receiver. It stops when it is dropped.
#[derive(Debug)]
pub(crate) struct WebhookReceiver {
    pub(crate) address: SocketAddr,
    state: Arc<Mutex<ReceiverState>>,
    _server: JoinSet<()>,
}

async fn respond(
    state: Arc<Mutex<ReceiverState>>,
    request: Request<Incoming>,
) -> Result<Response<Full<Bytes>>, hyper::Error> {
    let (parts, body) = request.into_parts();
    let body = String::from_utf8(body.collect().await?.to_bytes().to_vec()).expect("UTF-8");
    let headers = parts.headers.iter();
    let headers = headers
        .map(|(name, it)| (name.to_string(), String::from_utf8_lossy(it.as_bytes()).into_owned()));
    let mode = state.lock().unwrap().mode.clone();
    let is_accepted = matches!(mode, ReceiverMode::Status(200..300));
    let (time, uri) = (Instant::now(), parts.uri.to_string());
    let received = ReceivedEvent { time, uri, headers: headers.collect(), body, is_accepted };
    state.lock().unwrap().requests.push(received);
    let response = match mode {
        ReceiverMode::Status(status) => Response::builder().status(status),
        ReceiverMode::Reply { status, body, retry_after } => {
            let mut response = Response::builder().status(status);
            if let Some(value) = retry_after {
                response = response.header("retry-after", value);
            }
            return Ok(response.body(Full::from(body)).expect("a valid response"));
        }
        ReceiverMode::Redirect(url) => Response::builder().status(307).header("location", url),
        ReceiverMode::Stall => std::future::pending().await,
    };
    Ok(response.body(Full::from(RECEIVER_BODY)).expect("a valid response"))
}

impl WebhookReceiver {
    /// Starts a receiver that responds with 200, on an IP address of its own.
    pub(crate) async fn start() -> Self {
        Self::start_at(free_addresses(1)[0]).await
    }

    pub(crate) async fn start_at(address: SocketAddr) -> Self {
        let listener = TcpListener::bind(address).await.expect("a free address");
        let address = listener.local_addr().expect("bound");
        let mode = ReceiverMode::Status(200);
        let state = Arc::new(Mutex::new(ReceiverState { mode, connections: 0, requests: vec![] }));
        let (shared, mut server) = (Arc::clone(&state), JoinSet::new());
        server.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                shared.lock().unwrap().connections += 1;
                let state = Arc::clone(&shared);
                let service = service_fn(move |request| respond(Arc::clone(&state), request));
                let served = http1::Builder::new().serve_connection(TokioIo::new(stream), service);
                connections.spawn(served);
            }
        });
        Self { address, state, _server: server }
    }

    pub(crate) fn url(&self) -> String {
        format!("http://{}/hook", self.address)
    }

    pub(crate) fn set_mode(&self, mode: ReceiverMode) {
        self.state.lock().unwrap().mode = mode;
    }

    pub(crate) fn connections(&self) -> usize {
        self.state.lock().unwrap().connections
    }

    pub(crate) fn requests(&self) -> Vec<ReceivedEvent> {
        self.state.lock().unwrap().requests.clone()
    }

    /// Waits for a request that satisfies `condition`, and returns the latest such request.
    pub(crate) async fn wait_for(
        &self,
        condition: impl Fn(&ReceivedEvent) -> bool,
    ) -> ReceivedEvent {
        let mut checked = 0;
        wait_until("a webhook request", 2 * READY_TIMEOUT, || {
            let requests = &self.state.lock().unwrap().requests;
            let found = requests[checked..].iter().rfind(|it| condition(it)).cloned();
            checked = requests.len();
            std::future::ready(found)
        })
        .await
    }

    /// Waits until the receiver has accepted the event of a revision.
    pub(crate) async fn wait_accepted(&self, revision: u64) -> ReceivedEvent {
        self.wait_for(|it| it.is_accepted && it.revision() == revision).await
    }

    /// Defines an endpoint and a webhook named `name` for this receiver, and returns the secret.
    pub(crate) async fn subscribe(&self, client: &Client, name: &str) -> String {
        let endpoint = json!({"url": self.url(), "namespaces": "*"});
        let mut created = Value::Null;
        for (kind, body) in [("endpoints", endpoint), ("webhooks", json!({"endpoint": name}))] {
            let path = format!("/quorate/v1/{kind}/{name}");
            let response = client.put_json(&path, &body.to_string()).await.unwrap();
            assert_eq!(response.status, 200, "{response:?}");
            created = serde_json::from_slice(&response.body).unwrap();
        }
        created["secret"].as_str().expect("a generated secret").to_owned()
    }
}
