//! The Java SDK 1.4.8, which keeps its instance registered with HTTP heartbeats. The numbers come
//! from its `BeatReactor`, `NamingProxy` and `NamingHttpClientManager`.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::client_network::{Address, SocketError};
use super::frontend::{Frontend, HttpResponse};
use super::provider::{ClientEvent, Provider};
use crate::random::Random;

/// The delay from the end of one heartbeat to the next.
const INTERVAL: Duration = Duration::from_secs(5);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const READ_TIMEOUT: Duration = Duration::from_secs(50);
/// The attempts of a request if the client has one address. With a list, it tries each server once.
const SINGLE_ADDRESS_ATTEMPTS: usize = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Request {
    Register,
    Beat,
    Deregister,
}

pub(super) struct HeartbeatClient {
    provider: Provider,
    random: Random,
    /// Whether the application's other requests keep a connection in the JDK's pool, which drops an
    /// idle one after 5 s.
    keeps_connection: bool,
    pooled: Option<(Address, Arc<Frontend>)>,
}

impl HeartbeatClient {
    pub(super) fn new(provider: Provider, mut random: Random) -> Self {
        let keeps_connection = random.per_mille(300);
        Self { provider, random, keeps_connection, pooled: None }
    }

    /// Registers the instance and sends its heartbeats. Never returns.
    pub(super) async fn run(&mut self) {
        self.request(Request::Register).await;
        loop {
            sleep(INTERVAL).await;
            if self.request(Request::Beat).await == HttpResponse::UnknownInstance {
                self.request(Request::Register).await;
            }
        }
    }

    pub(super) async fn deregister(&mut self) {
        self.request(Request::Deregister).await;
    }

    /// Sends a request to a random server, and after each failure to the next.
    async fn request(&mut self, request: Request) -> HttpResponse {
        let servers = self.provider.servers.clone();
        let attempts = if servers.len() == 1 { SINGLE_ADDRESS_ATTEMPTS } else { servers.len() };
        let first = self.random.below(servers.len());
        for address in servers.into_iter().cycle().skip(first).take(attempts) {
            let pooled = self.pooled.take().filter(|(pooled, _)| *pooled == address);
            let mut result = match pooled {
                Some((_, frontend)) => self.exchange(address, frontend, request).await,
                None => Err(SocketError::Reset),
            };
            // After a reset, the JDK repeats the request once on a new connection.
            if result == Err(SocketError::Reset)
                && let Ok(frontend) = self.provider.network.connect(address, CONNECT_TIMEOUT).await
            {
                result = self.exchange(address, frontend, request).await;
            }
            if let Ok(response @ (HttpResponse::Ok | HttpResponse::UnknownInstance)) = result {
                return response;
            }
        }
        self.provider.record(ClientEvent::Failed);
        HttpResponse::Failed
    }

    async fn exchange(
        &mut self,
        address: Address,
        frontend: Arc<Frontend>,
        request: Request,
    ) -> Result<HttpResponse, SocketError> {
        let node = frontend.node;
        let provider = self.provider.clone();
        provider.record(ClientEvent::Sent { node });
        let response = self.provider.network.request(&frontend, READ_TIMEOUT, move |server, it| {
            if provider.network.is_overloaded(node) {
                provider.record(ClientEvent::Rejected { node });
                return HttpResponse::Failed;
            }
            provider.record(ClientEvent::Handled { node });
            match request {
                Request::Register => Frontend::register_over_http(it, provider.port),
                Request::Beat => server.beat(it, provider.port),
                Request::Deregister => Frontend::deregister_over_http(it, provider.port),
            }
        });
        let response = response.await?;
        match (request, response) {
            (_, HttpResponse::Failed) => return Ok(response),
            (Request::Register, _) => self.provider.record(ClientEvent::Registered { node }),
            (Request::Beat, HttpResponse::Ok) => {
                self.provider.record(ClientEvent::Renewed { node })
            }
            (Request::Beat | Request::Deregister, _) => {}
        }
        self.pooled = self.keeps_connection.then_some((address, frontend));
        Ok(response)
    }
}
