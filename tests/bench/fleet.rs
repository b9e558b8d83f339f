//! HTTP clients that publish or read configs on any system with the Nacos API.

use std::net::SocketAddr;

use anyhow::{Context as _, ensure};
use tokio::task::JoinSet;

use crate::http::{Connection, Template};
use crate::load::{Client, Fleet, KeyGenerator};
use crate::stored::Writer;

/// The operation that the clients perform.
#[derive(Clone, Copy)]
pub(crate) enum Workload {
    /// Publish a new value of this many bytes.
    Publish(usize),
    /// Read a value of this many bytes.
    Get(usize),
}

/// Clients spread evenly over the nodes.
pub(crate) struct HttpFleet {
    pub(crate) nodes: Vec<SocketAddr>,
    pub(crate) keys: u64,
    pub(crate) workload: Workload,
    /// Access token for reads. Empty for anonymous requests.
    pub(crate) token: String,
}

/// One keep-alive connection with one request in flight at a time.
pub(crate) struct HttpClient {
    connection: Connection,
    template: Template,
    key_generator: KeyGenerator,
    workload: Workload,
}

impl Fleet for HttpFleet {
    type Client = HttpClient;

    async fn connect(
        &self,
        indices: &[usize],
        _drivers: &mut JoinSet<()>,
    ) -> anyhow::Result<Vec<HttpClient>> {
        let mut clients = Vec::new();
        for index in indices {
            let node = index % self.nodes.len().max(1);
            let address = *self.nodes.get(node).context("no node")?;
            let template = match self.workload {
                Workload::Publish(size) => Template::publish(address, size),
                Workload::Get(_) => Template::get(address, &self.token),
            };
            let mut connection = Connection::new(address);
            connection.open().await?;
            let key_generator = KeyGenerator::new(*index, self.keys);
            clients.push(HttpClient {
                connection,
                template,
                key_generator,
                workload: self.workload,
            });
        }
        Ok(clients)
    }
}

impl Writer for HttpClient {
    fn generator(&self) -> &KeyGenerator {
        &self.key_generator
    }
}

impl Client for HttpClient {
    async fn call(&mut self) -> anyhow::Result<()> {
        let (key, stamp) = self.key_generator.next();
        self.connection.send(self.template.fill(key, stamp)).await?;
        let (response, body) = self.connection.receive().await?;
        let expected = match self.workload {
            Workload::Publish(_) => body == b"true",
            Workload::Get(size) => response.length == size,
        };
        ensure!(
            response.status == 200 && expected,
            "unexpected response (HTTP {})",
            response.status
        );
        Ok(())
    }
}
