//! Creates the client of a peer, which adds this node's credentials to each call.

use std::sync::Arc;
use std::time::Duration;

use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Endpoint;

use super::connector::{Dialer, PeerChannel, PeerTransport};
use super::generated::peer_client::PeerClient;
use super::release_check::ReleaseCheck;
use super::tls::PeerSecurity;
use super::{
    ADDRESS_KEY, CLUSTER_KEY, CONNECTION_WINDOW_BYTES, FROM_KEY, INCARNATION_KEY,
    MAX_MESSAGE_BYTES, SECRET_KEY, STREAM_WINDOW_BYTES, TO_KEY,
};
use crate::host::Host;
use crate::membership::incarnations::Incarnation;
use crate::node::timing::Timing;
use crate::types::NodeId;

/// Interval between HTTP/2 keepalive pings. A connection is closed if a ping gets no response
/// within `KEEP_ALIVE_TIMEOUT`, or within the longest supported round trip if that is longer.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(2);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(2);

/// The identity that this node attaches to each call, and its transport settings.
#[derive(Debug, Clone)]
pub(crate) struct Credentials {
    pub(crate) node_id: NodeId,
    pub(crate) incarnation: Incarnation,
    /// This node's advertised peer address.
    pub(crate) address: Arc<str>,
    /// The cluster secrets. This node presents the first and accepts all.
    pub(crate) secrets: Arc<[String]>,
    /// The TLS configuration, or `None` without a cluster secret.
    pub(crate) security: Option<PeerSecurity>,
    pub(crate) releases: Arc<ReleaseCheck>,
    pub(crate) host: Host,
    pub(crate) timing: Timing,
}

impl Credentials {
    /// Returns whether node certificates are configured.
    pub(crate) fn has_certificates(&self) -> bool {
        self.security.as_ref().is_some_and(PeerSecurity::has_certificates)
    }
}

/// An interceptor that adds this node's metadata to each call, unless the recipient's release is
/// unsupported.
#[derive(Debug, Clone)]
pub(crate) struct MetadataInterceptor {
    pairs: Vec<(&'static str, MetadataValue<Ascii>)>,
    to: Option<NodeId>,
    releases: Arc<ReleaseCheck>,
}

impl MetadataInterceptor {
    fn new(credentials: &Credentials, cluster: Option<u64>, to: Option<NodeId>) -> Self {
        let mut pairs = Vec::with_capacity(6);
        let hex = |pairs: &mut Vec<_>, key, number: u64| {
            if let Ok(value) = format!("{number:016x}").parse() {
                pairs.push((key, value));
            }
        };
        hex(&mut pairs, FROM_KEY, credentials.node_id);
        if let Ok(incarnation) = credentials.incarnation.to_string().parse() {
            pairs.push((INCARNATION_KEY, incarnation));
        }
        if let Ok(address) = credentials.address.parse() {
            pairs.push((ADDRESS_KEY, address));
        }
        if let Some(cluster) = cluster {
            hex(&mut pairs, CLUSTER_KEY, cluster);
        }
        if let Some(to) = to {
            hex(&mut pairs, TO_KEY, to);
        }
        if let Some(Ok(mut secret)) =
            credentials.secrets.first().map(|secret| secret.parse::<MetadataValue<Ascii>>())
        {
            secret.set_sensitive(true);
            pairs.push((SECRET_KEY, secret));
        }
        Self { pairs, to, releases: Arc::clone(&credentials.releases) }
    }
}

impl Interceptor for MetadataInterceptor {
    fn call(
        &mut self,
        mut request: tonic::Request<()>,
    ) -> Result<tonic::Request<()>, tonic::Status> {
        if let Some(to) = self.to {
            self.releases.check(to)?;
        }
        for (key, value) in &self.pairs {
            request.metadata_mut().insert(*key, value.clone());
        }
        Ok(request)
    }
}

/// A client of one peer.
pub(crate) type Client = PeerClient<InterceptedService<PeerTransport, MetadataInterceptor>>;

/// Returns a client that connects on first use and reconnects after a failure. Each connection
/// resolves the host name again.
pub(crate) fn client(
    address: &str,
    credentials: &Credentials,
    cluster: Option<u64>,
    to: Option<NodeId>,
) -> Result<Client, tonic::transport::Error> {
    let route = match credentials.host.simulation() {
        Some(network) => PeerTransport::Simulated(Arc::clone(network), Arc::from(address)),
        None => {
            // Time out before the endpoint does, whose error would not tell which step failed.
            let timeout = credentials.timing.connect_timeout() * 9 / 10;
            let security = credentials.security.clone();
            let dialer = Dialer { address: address.into(), security, timeout };
            let endpoint = endpoint(address, credentials.timing)?;
            PeerTransport::Connection(PeerChannel::new(endpoint, dialer))
        }
    };
    let peer_client =
        PeerClient::with_interceptor(route, MetadataInterceptor::new(credentials, cluster, to));
    Ok(peer_client
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES))
}

fn endpoint(address: &str, timing: Timing) -> Result<Endpoint, tonic::transport::Error> {
    Ok(Endpoint::from_shared(format!("http://{address}"))?
        .connect_timeout(timing.connect_timeout())
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
        .keep_alive_timeout(KEEP_ALIVE_TIMEOUT.max(timing.max_round_trip()))
        .keep_alive_while_idle(true))
}
