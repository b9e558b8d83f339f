//! Sends a request to the first node that responds and is not too old for it.

use std::fmt;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::Result;
use hyper::Method;
use quorate::platform::http_client::HttpError;

use super::endpoints::ServerEndpoints;
use super::server_release::old_response::is_plan;
use super::server_release::{ReleaseCheck, ReleaseCheckError, ServerTooOld};
use super::url_prefix::MountError;
use super::{ApiClient, ApiResponse, OutgoingRequest};

/// The `POST` routes that write nothing, so that another node can be tried after any failure.
const READS_WITH_BODY: [&str; 6] = [
    "/quorate/v1/changes/reach",
    "/quorate/v1/configs/diffs",
    "/quorate/v1/configs/promotion",
    "/quorate/v1/configs/read",
    "/quorate/v1/configs/replacement",
    "/quorate/v1/search",
];

/// Half the rate at which an unoptimized build plans changes to YAML files.
const PLAN_BYTES_PER_SECOND: usize = 32 << 10;

/// The timeouts for one node.
pub(super) struct NodeTimeouts {
    pub(super) connect: Duration,
    pub(super) request: Duration,
}

impl NodeTimeouts {
    /// Timeouts with a single node. The request timeout exceeds the node's own deadline for a write,
    /// so that the node's error response arrives.
    const SINGLE_NODE: Self =
        Self { connect: Duration::from_secs(30), request: Duration::from_secs(60) };
    /// Timeouts when there are other nodes to fail over to.
    const FAILOVER: Self =
        Self { connect: Duration::from_secs(5), request: Duration::from_secs(10) };

    pub(super) const fn of(endpoints: &ServerEndpoints) -> Self {
        if endpoints.nodes.len() > 1 { Self::FAILOVER } else { Self::SINGLE_NODE }
    }

    /// Returns the timeout for a request. A plan parses every file, which another node would not do
    /// any faster, so its timeout grows with its size.
    pub(super) fn for_request(&self, outgoing: &OutgoingRequest<'_>) -> Duration {
        if !is_plan(outgoing.path) {
            return self.request;
        }
        let seconds = outgoing.body.len() / PLAN_BYTES_PER_SECOND;
        Self::SINGLE_NODE.request + Duration::from_secs(seconds as u64)
    }
}

/// The error for a request to which no node has responded.
#[derive(Debug, Default)]
pub(crate) struct NoResponse {
    failures: Vec<NodeFailure>,
    may_be_applied: bool,
}

#[derive(Debug)]
struct NodeFailure {
    /// The node's address and its error.
    reason: String,
    advice: Option<FailureAdvice>,
}

#[derive(Debug, Clone, Copy)]
enum FailureAdvice {
    /// Use another address, which this flag sets.
    OtherAddress(&'static str),
    Hint(&'static str),
}

impl NoResponse {
    /// Returns the message without the advice to pass another address, which misleads during an
    /// outage of a known server.
    pub(crate) fn without_address_advice(&self) -> String {
        self.message(|advice| !matches!(advice, FailureAdvice::OtherAddress(_)))
    }

    fn message(&self, is_shown: fn(&FailureAdvice) -> bool) -> String {
        let describe = |NodeFailure { reason, advice }: &NodeFailure| match advice.filter(is_shown)
        {
            Some(FailureAdvice::OtherAddress(flag)) => {
                format!("{reason} (check the address, or set another with {flag})")
            }
            Some(FailureAdvice::Hint(hint)) => format!("{reason} ({hint})"),
            None => reason.clone(),
        };
        let mut parts: Vec<_> = self.failures.iter().map(describe).collect();
        if self.may_be_applied {
            parts.push("the outcome is unknown: the request may have been applied".to_owned());
        }
        parts.join("; ")
    }
}

impl fmt::Display for NoResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message(|_| true))
    }
}

impl std::error::Error for NoResponse {}

impl ApiClient {
    /// Sends a request to the preferred node. If that fails, tries the other nodes in turn, unless the
    /// request is a write that may have been applied.
    pub(super) async fn send_with_failover(
        &self,
        outgoing: &OutgoingRequest<'_>,
    ) -> Result<ApiResponse> {
        let nodes = &self.endpoints.nodes;
        let route = outgoing.path.split('?').next().unwrap_or_default();
        let is_read = outgoing.method == Method::GET
            || READS_WITH_BODY.contains(&route)
            || is_plan(outgoing.path);
        let first = self.preferred.load(Ordering::Relaxed);
        let mut failed = NoResponse::default();
        let mut unavailable = None;
        let mut too_old = None;
        for (index, node) in nodes.iter().enumerate().cycle().skip(first).take(nodes.len()) {
            let address = &node.address;
            let base = match self.base_url(node, outgoing.path).await {
                Ok(base) => base,
                Err(error) => {
                    let advice =
                        if let MountError::Http(it) = &error { self.advice(it) } else { None };
                    failed
                        .failures
                        .push(NodeFailure { reason: format!("{address}: {error}"), advice });
                    continue;
                }
            };
            let timeout = NodeTimeouts::of(&self.endpoints).request;
            let check = ReleaseCheck { client: self, index, base: &base, timeout };
            if let Err(error) = check.run(&outgoing.method, outgoing.path).await {
                match error {
                    ReleaseCheckError::TooOld(error) => too_old = Some((address, error)),
                    ReleaseCheckError::Http(error) => {
                        failed.failures.push(self.failure(address, &error));
                    }
                    ReleaseCheckError::Unavailable(response) => unavailable = Some(*response),
                }
                self.preferred.store((index + 1) % nodes.len(), Ordering::Relaxed);
                continue;
            }
            let mut result = self.exchange(&base, outgoing).await;
            // Retry an interrupted read once, because the server may have closed an idle connection
            // just as it was reused.
            if is_read && matches!(result, Err(HttpError::Interrupted(_))) {
                result = self.exchange(&base, outgoing).await;
            }
            failed.may_be_applied = match result {
                Ok(response) if !(502..=504).contains(&response.status) => {
                    let Some(error) = ServerTooOld::of_response(outgoing, &response) else {
                        self.preferred.store(index, Ordering::Relaxed);
                        return Ok(response);
                    };
                    too_old = Some((address, error));
                    false
                }
                Ok(response) => {
                    unavailable = Some(response);
                    !is_read
                }
                Err(error) => {
                    failed.failures.push(self.failure(address, &error));
                    let may_be_applied = !is_read && !error.is_unsent();
                    // Another node's error would hide that the outcome is unknown.
                    unavailable = unavailable.filter(|_| !may_be_applied);
                    may_be_applied
                }
            };
            self.preferred.store((index + 1) % nodes.len(), Ordering::Relaxed);
            if failed.may_be_applied {
                break;
            }
        }
        if let Some((address, error)) = too_old.filter(|_| !failed.may_be_applied) {
            // A node that did not respond may be the upgraded one, so name it too.
            let others = failed.failures.iter().map(|it| it.reason.as_str());
            let nodes: Vec<_> = others.chain([address.as_str()]).collect();
            return Err(anyhow::Error::new(error).context(nodes.join("; ")));
        }
        unavailable.ok_or_else(|| failed.into())
    }

    fn failure(&self, address: &str, error: &HttpError) -> NodeFailure {
        NodeFailure { reason: format!("{address}: {error}"), advice: self.advice(error) }
    }

    /// Returns a hint to append to the message of `error`.
    fn advice(&self, error: &HttpError) -> Option<FailureAdvice> {
        let hint = match error {
            HttpError::Connect(_) | HttpError::Timeout(_) => {
                return Some(FailureAdvice::OtherAddress(self.flag));
            }
            HttpError::NotTls => "use http:// if the server does not have TLS enabled",
            // In TLS 1.3, the server rejects a client certificate only after the client has
            // finished its handshake. The rejection can thus look like an interrupted request.
            HttpError::Interrupted(_) if self.endpoints.is_tls() => {
                "check that this is the HTTP port; if the server requires a client certificate, set \
                 --certificate-file"
            }
            HttpError::Interrupted(_) => "check that this is the HTTP port",
            HttpError::Setup(_)
            | HttpError::InvalidProxy(_)
            | HttpError::Proxy { .. }
            | HttpError::Handshake(_)
            | HttpError::TooLarge(_) => return None,
        };
        Some(FailureAdvice::Hint(hint))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_plan_gets_more_time_for_its_size() {
        let seconds = |path| {
            let body = vec![b' '; 1 << 20].into();
            let outgoing = OutgoingRequest {
                method: Method::POST,
                path,
                content_type: "",
                body,
                headers: &[],
            };
            NodeTimeouts::FAILOVER.for_request(&outgoing).as_secs()
        };
        assert_eq!(seconds("/quorate/v1/changes?plan=true"), 92);
        assert_eq!(seconds("/quorate/v1/changes"), 10);
    }

    #[test]
    fn outage_message_omits_only_address_advice() {
        let failure = |reason: &str, advice| NodeFailure { reason: reason.to_owned(), advice };
        let failures = vec![
            failure("a:1: refused (os error 111)", Some(FailureAdvice::OtherAddress("--from"))),
            failure("b:1: reset", Some(FailureAdvice::Hint("check the port"))),
        ];
        let failed = NoResponse { failures, may_be_applied: false };
        let expected = "a:1: refused (os error 111); b:1: reset (check the port)";
        assert_eq!(failed.without_address_advice(), expected);
        assert!(
            failed.to_string().contains("111) (check the address, or set another with --from);")
        );
    }
}
