//! Errors of endpoint and webhook operations. No message contains a URL, a response body or a secret.

use crate::codec::excerpt::excerpt;
use crate::domain::events::filter::FilterError;
use crate::domain::operation::error::OperationError;
use crate::platform::http_client::HttpError;

/// The reason a request to an endpoint failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum OutboundError {
    #[error("endpoint {value:?} not found; define it with `quorate endpoint set`", value = excerpt(.0))]
    NotFound(String),
    #[error("endpoint {name:?} does not allow namespace {namespace:?}")]
    Namespace { name: String, namespace: String },
    #[error("invalid path for endpoint {0:?}: expected /SEGMENT/... without . or .. segments")]
    Path(String),
    #[error("cannot resolve the host of endpoint {0:?}")]
    Resolve(String),
    #[error(
        "the address of endpoint {0:?} is not allowed by outbound_networks, or belongs to a node \
         of this cluster"
    )]
    AddressDenied(String),
    #[error(
        "cannot decrypt the secret of {kind} {name:?}, because the cluster secret has changed; \
         set it again"
    )]
    Decrypt { kind: &'static str, name: String },
    #[error("request to endpoint {name:?} failed: {error}")]
    Request { name: String, error: HttpError },
}

impl OutboundError {
    /// Returns the stable name of the error.
    pub(super) const fn code(&self) -> &'static str {
        match self {
            Self::NotFound(_) | Self::Namespace { .. } | Self::Path(_) => "endpoint",
            Self::Resolve(_) => "dns",
            Self::AddressDenied(_) => "address_denied",
            Self::Decrypt { .. } => "secret_unreadable",
            Self::Request { error, .. } => match error {
                HttpError::Setup(_)
                | HttpError::InvalidProxy(_)
                | HttpError::Connect(_)
                | HttpError::Proxy { .. } => "connect",
                HttpError::NotTls | HttpError::Handshake(_) => "tls",
                HttpError::Timeout(_) => "timeout",
                HttpError::Interrupted(_) | HttpError::TooLarge(_) => "invalid_response",
            },
        }
    }
}

/// The reason a change or lookup of an endpoint or webhook failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum IntegrationError {
    #[error("invalid {field}: {reason}")]
    Invalid { field: &'static str, reason: &'static str },
    #[error(transparent)]
    Filter(#[from] FilterError),
    #[error("{kind} {name:?} not found", name = excerpt(.name))]
    NotFound { kind: &'static str, name: String },
    #[error("endpoint {endpoint:?} is used by webhook {webhook:?}; delete the webhook first")]
    InUse { endpoint: String, webhook: String },
    #[error("the cluster has the maximum of {limit} {kind}s; delete one first")]
    Limit { kind: &'static str, limit: usize },
    #[error("webhook {0:?} has no undelivered event to skip")]
    NothingToSkip(String),
    #[error(
        "cannot store a secret that other nodes could not decrypt; set cluster_secret_file on \
         every node first"
    )]
    NoClusterSecret,
    #[error("the system random number generator failed")]
    Random,
    #[error(transparent)]
    Operation(#[from] OperationError),
}
