//! Asks other nodes which cluster they belong to, from a process that is not a node.

use std::sync::Arc;

use crate::membership::handshake::state::explain_failed_hello;
use crate::membership::incarnations::Incarnation;
use crate::node::settings::NodeSettings;
use crate::node::startup::StartError;
use crate::node::timing::Timing;
use crate::peer::generated::HelloRequest;
use crate::peer::tls::PeerSecurity;
use crate::peer::{Credentials, client};

/// The reason why a node did not respond, with the remedy.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct PeerProbeError(String);

/// A client of the hello RPC. It presents no cluster ID, so it never becomes a member.
#[derive(Debug)]
pub struct PeerProbe(Credentials);

impl PeerProbe {
    /// Creates a client with a node's secrets and certificates.
    ///
    /// # Errors
    /// [`StartError`] if TLS cannot be set up, or the random number generator fails.
    pub fn new(settings: &NodeSettings) -> Result<Self, StartError> {
        let nonce = settings.host.random().map_err(StartError::Random)?;
        let security = (!settings.secrets.is_empty())
            .then(|| PeerSecurity::new(&settings.secrets, settings.certificates.clone()));
        let NodeSettings { heartbeat, election_min, election_max, .. } = *settings;
        Ok(Self(Credentials {
            node_id: nonce.max(1),
            incarnation: Incarnation { starts: 1, nonce },
            address: settings.local_member.peer.as_str().into(),
            secrets: settings.secrets.clone().into(),
            security: security.transpose().map_err(StartError::Secret)?,
            releases: Arc::default(),
            host: settings.host.clone(),
            timing: Timing { heartbeat, election_min, election_max },
        }))
    }

    /// Returns the cluster ID of the node at a peer address, or `None` if that node is empty.
    ///
    /// # Errors
    /// [`PeerProbeError`] if the node is unreachable or rejects the credentials.
    pub async fn cluster_at(&self, address: &str) -> Result<Option<u64>, PeerProbeError> {
        let hello = async {
            let mut client = client(address, &self.0, None, None)
                .map_err(|error| tonic::Status::invalid_argument(error.to_string()))?;
            client.hello(HelloRequest { node_id: self.0.node_id, ..HelloRequest::default() }).await
        };
        let reply = tokio::time::timeout(self.0.timing.hello_timeout(), hello).await;
        match reply.unwrap_or_else(|_| Err(tonic::Status::deadline_exceeded("request timed out"))) {
            Ok(reply) => Ok(reply.into_inner().cluster_id),
            Err(status) => {
                Err(PeerProbeError(explain_failed_hello(address, &status, "check that it runs")))
            }
        }
    }
}
