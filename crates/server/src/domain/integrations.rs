//! Outbound integrations: named endpoints, the requests to them, and webhooks.
//!
//! - [`endpoint`], [`webhook`]: the stored definitions and their administration.
//! - [`webhook_api`]: a webhook in requests and responses.
//! - [`namespace_scope`]: whether their patterns can match a namespace.
//! - [`outbound`], [`instance_probe`]: requests to an endpoint or an instance, restricted to the allowed networks.
//! - [`delivery`], [`delivery_error`], [`signature`]: send events to a webhook, retry and sign them.
//! - [`chat`], [`chat_message`], [`chat_response`]: the requests, texts and errors of chat services.
//! - [`chat_backlog`]: combines and orders the messages that wait for a chat's rate limit.
//! - [`pacing`]: retry delays and rate limits.
//! - [`headers`], [`masked_url`]: an endpoint's extra headers, and its URL without tokens.
//! - [`supervisor`]: the background task that runs deliveries and maintenance.
//! - [`records`], [`secrets`], [`error`]: KV access, encryption and errors.

pub mod chat;
mod chat_backlog;
mod chat_message;
mod chat_response;
pub mod delivery;
mod delivery_error;
pub mod endpoint;
pub(crate) mod error;
mod headers;
pub(crate) mod instance_probe;
mod masked_url;
mod namespace_scope;
pub(crate) mod outbound;
mod pacing;
pub mod records;
mod secrets;
mod signature;
pub(crate) mod supervisor;
pub(crate) mod webhook;
pub mod webhook_api;

use ipnet::IpNet;
use quorate_raft::node::Node;

use self::outbound::OutboundClients;
use self::pacing::EndpointPacer;
use self::secrets::SecretCipher;
use crate::auth::AuthSettings;
use crate::domain::events::authors::AuthorCache;
use crate::platform::address_filter::AddressFilter;

/// This node's state for outbound requests and for reading the event feed.
pub(crate) struct Integrations {
    node: Node,
    cipher: SecretCipher,
    /// Whether all nodes have the secret from which the encryption key is derived.
    is_secret_shared: bool,
    /// The addresses that outbound requests may connect to.
    allowlist: AddressFilter,
    clients: OutboundClients,
    pacer: EndpointPacer,
    pub(crate) authors: AuthorCache,
}

impl Integrations {
    /// Creates the state. Outbound requests follow the address rules of health checks, with
    /// `networks` in place of their networks.
    pub(crate) fn new(
        node: Node,
        auth: &AuthSettings,
        health_checks: &AddressFilter,
        networks: Vec<IpNet>,
    ) -> Self {
        Self {
            node,
            cipher: SecretCipher::new(auth.secrets.clone()),
            is_secret_shared: auth.is_secret_shared,
            allowlist: AddressFilter { networks, ..health_checks.clone() },
            clients: OutboundClients::default(),
            pacer: EndpointPacer::default(),
            authors: AuthorCache::default(),
        }
    }
}

impl std::fmt::Debug for Integrations {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Integrations").finish_non_exhaustive()
    }
}
