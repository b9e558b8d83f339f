//! Rejects a server that is too old for a request, before the request is sent. Such a server may
//! ignore a parameter, and then write or list something other than what the user asked for.
//!
//! A current node proves its release with one small request without credentials per process. For any
//! other node, the decision comes from its OpenAPI document, which it shows to every caller. Its release
//! is requested only for the message, because only users who may read the members get it.
//!
//! If a proxy blocks both, nothing shows that the node is too old, and the request is sent. The
//! exception is a request with one of the parameters in [`ADDITIONS`]. [`old_response`] recognizes an
//! old node that has received a request nevertheless.

pub(super) mod old_response;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use hyper::Method;
use quorate::platform::http_client::{HttpError, HttpRequest, HttpResponse};
use quorate_raft::membership::{OLDEST_SUPPORTED_RELEASE, RELEASE, is_supported_release};
use serde::Deserialize;
use tokio::sync::OnceCell;

use super::{ApiClient, ApiResponse, JSON, OutgoingRequest, is_below, parse_url};
use crate::terminal::output::escape_control_chars;

/// An operation that [`OLDEST_SUPPORTED_RELEASE`] introduced.
const MARKER: ApiFeature = ApiFeature::operation("POST", "/quorate/v1/access/preview");

/// An operation that this CLI's own release introduced, so that a node with it has all [`ADDITIONS`].
/// It is the only one of its route.
const CURRENT_MARKER: ApiFeature = ApiFeature::operation("POST", "/quorate/v1/configs/read");

/// The operations and query parameters that [`OLDEST_SUPPORTED_RELEASE`] lacks. A unit test keeps the
/// list complete. Fields of a body need no entry, because a server rejects those that it does not know.
const ADDITIONS: &[ApiFeature] = &[
    // The oldest release ignores `uses=true` next to any other parameter.
    ApiFeature::parameter("GET", "/quorate/v1/access", "token"),
    ApiFeature::operation("GET", "/quorate/v1/applied"),
    ApiFeature::operation("POST", "/quorate/v1/applied"),
    ApiFeature::parameter("POST", "/quorate/v1/changes", "plan"),
    ApiFeature::parameter("POST", "/quorate/v1/changes", "diffs"),
    ApiFeature::parameter("POST", "/quorate/v1/changes", "listeners"),
    ApiFeature::parameter("POST", "/quorate/v1/changes", "secrets"),
    ApiFeature::parameter("POST", "/quorate/v1/changes", "reveal"),
    ApiFeature::parameter("POST", "/quorate/v1/changes", "mask"),
    ApiFeature::parameter("POST", "/quorate/v1/changes/rollback", "plan"),
    ApiFeature::parameter("POST", "/quorate/v1/changes/rollback", "diffs"),
    ApiFeature::parameter("POST", "/quorate/v1/changes/rollback", "listeners"),
    ApiFeature::parameter("POST", "/quorate/v1/changes/rollback", "secrets"),
    ApiFeature::parameter("POST", "/quorate/v1/changes/rollback", "reveal"),
    ApiFeature::parameter("POST", "/quorate/v1/changes/rollback", "mask"),
    ApiFeature::operation("POST", "/quorate/v1/freezes/end"),
    CURRENT_MARKER,
    ApiFeature::operation("POST", "/quorate/v1/configs/diffs"),
    ApiFeature::operation("POST", "/quorate/v1/configs/merge"),
    ApiFeature::operation("POST", "/quorate/v1/import"),
    ApiFeature::operation("POST", "/quorate/v1/import/plan"),
    ApiFeature::operation("POST", "/quorate/v1/mcp/diff"),
    ApiFeature::operation("GET", "/quorate/v1/services/settings"),
    ApiFeature::operation("POST", "/quorate/v1/services/settings"),
    ApiFeature::parameter("GET", "/quorate/v1/clients/keys", "mask"),
    ApiFeature::parameter("GET", "/quorate/v1/configs/diff", "mask"),
    ApiFeature::parameter("GET", "/quorate/v1/gray/release", "withBase"),
    ApiFeature::parameter("GET", "/quorate/v1/configs/view", "mask"),
    ApiFeature::parameter("GET", "/quorate/v1/history", "mask"),
    ApiFeature::parameter("GET", "/quorate/v1/search", "mask"),
    ApiFeature::parameter("POST", "/quorate/v1/search", "mask"),
    ApiFeature::parameter("GET", "/quorate/v1/rollouts/{id}", "mask"),
];

/// The routes, with those below them, that need no [`MARKER`]. An operator uses them to back up and
/// upgrade a cluster. A node also serves its administration beyond its connection limit, where it would
/// reject the check.
const UNCHECKED_ROUTES: [&str; 5] = [
    "/quorate/v1/backup",
    "/quorate/v1/backups",
    "/quorate/v1/cluster",
    "/quorate/v1/encryption",
    "/v3/auth/user/login",
];

const DOCUMENT_ROUTE: &str = "/quorate/v1/openapi.json";
const MAX_RESPONSE_BYTES: usize = 16 << 20;

/// An operation, or one of its query parameters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct ApiFeature<'a> {
    method: &'a str,
    /// The path as the OpenAPI document has it, with placeholders such as `{id}`.
    route: &'a str,
    parameter: Option<&'a str>,
}

impl<'a> ApiFeature<'a> {
    const fn operation(method: &'a str, route: &'a str) -> Self {
        Self { method, route, parameter: None }
    }

    const fn parameter(method: &'a str, route: &'a str, name: &'a str) -> Self {
        Self { method, route, parameter: Some(name) }
    }

    fn is_used_by(&self, method: &Method, path: &str) -> bool {
        let (route, query) = path.split_once('?').unwrap_or((path, ""));
        let mut segments = self.route.split('/').zip(route.split('/'));
        let mut names = query.split('&').filter_map(|pair| pair.split('=').next());
        method == self.method
            && self.route.split('/').count() == route.split('/').count()
            && segments.all(|(expected, actual)| expected == actual || expected.starts_with('{'))
            && self.parameter.is_none_or(|parameter| names.any(|name| name == parameter))
    }
}

impl std::fmt::Display for ApiFeature<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if let Some(parameter) = self.parameter {
            write!(f, "the parameter {parameter:?} of ")?;
        }
        write!(f, "{} {}", self.method, self.route)
    }
}

/// The operations and parameters in an OpenAPI document.
#[derive(Deserialize)]
struct ApiDocument {
    /// The operations, by route and by method in lower case.
    paths: BTreeMap<String, BTreeMap<String, DocumentedOperation>>,
    #[serde(default)]
    components: SharedParameters,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct SharedParameters {
    parameters: BTreeMap<String, DocumentedParameter>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct DocumentedOperation {
    parameters: Vec<DocumentedParameter>,
}

/// A parameter, or a reference to one of the [`SharedParameters`].
#[derive(Default, Deserialize)]
#[serde(default)]
struct DocumentedParameter {
    name: String,
    r#in: String,
    #[serde(rename = "$ref")]
    reference: String,
}

impl ApiDocument {
    fn query_parameters<'a>(
        &'a self,
        operation: &'a DocumentedOperation,
    ) -> impl Iterator<Item = &'a str> {
        let resolved = operation.parameters.iter().map(|parameter| {
            let key = parameter.reference.strip_prefix("#/components/parameters/");
            key.and_then(|key| self.components.parameters.get(key)).unwrap_or(parameter)
        });
        resolved.filter(|it| it.r#in == "query").map(|it| it.name.as_str())
    }

    fn has(&self, feature: &ApiFeature<'_>) -> bool {
        let methods = self.paths.get(feature.route);
        let operation = methods.and_then(|methods| methods.get(&feature.method.to_lowercase()));
        operation.is_some_and(|operation| {
            let mut names = self.query_parameters(operation);
            feature.parameter.is_none_or(|parameter| names.any(|name| name == parameter))
        })
    }
}

/// The cached facts about one node.
#[derive(Default)]
pub(super) struct NodeFacts {
    is_current: OnceCell<bool>,
    /// `None` if the response was not an OpenAPI document.
    document: OnceCell<Option<ApiDocument>>,
    /// `None` if the user may not read it.
    release: OnceCell<Option<String>>,
}

/// The error for a request that the server is too old for. The request has had no effect.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ServerTooOld {
    #[error(
        "the server runs {}, but this CLI ({RELEASE}) needs {OLDEST_SUPPORTED_RELEASE} or later. \
         Upgrade the cluster to {OLDEST_SUPPORTED_RELEASE} node by node first, or stop all nodes and \
         upgrade them together; see docs/operations/upgrades.md. Until then, use the server's own CLI",
        .release.as_ref().map_or("an earlier release".to_owned(), |it| format!("release {it}"))
    )]
    Unsupported { release: Option<String> },
    #[error(
        "the server{} is too old for this command, because it lacks {feature}. Upgrade the cluster \
         node by node to the build of this CLI ({RELEASE}); see docs/operations/upgrades.md. Until \
         then, use the server's own CLI",
        .release.as_ref().map(|it| format!(" ({it})")).unwrap_or_default()
    )]
    Lacks { release: Option<String>, feature: String },
    #[error(
        "cannot check whether the server supports {feature}; a proxy must allow GET {DOCUMENT_ROUTE}"
    )]
    Unconfirmed { feature: String },
}

impl ServerTooOld {
    /// Returns the error that a response amounts to, if it shows that its node lacks an addition.
    pub(super) fn of_response(
        outgoing: &OutgoingRequest<'_>,
        response: &ApiResponse,
    ) -> Option<Self> {
        let mut operations = ADDITIONS.iter().filter(|it| it.parameter.is_none());
        let is_new_route = operations.any(|it| it.is_used_by(&outgoing.method, outgoing.path));
        let feature = old_response::lacked_feature(outgoing, is_new_route, response)?;
        Some(Self::Lacks { release: None, feature })
    }
}

/// The reason that a request must not be sent to a node.
pub(super) enum ReleaseCheckError {
    TooOld(ServerTooOld),
    Http(HttpError),
    /// The node or its proxy has sent this temporary error.
    Unavailable(Box<ApiResponse>),
}

impl From<HttpError> for ReleaseCheckError {
    fn from(error: HttpError) -> Self {
        Self::Http(error)
    }
}

/// The check of one node.
pub(super) struct ReleaseCheck<'a> {
    pub(super) client: &'a ApiClient,
    /// The node's position in the list of endpoints.
    pub(super) index: usize,
    /// The part of the node's URLs that precedes the route.
    pub(super) base: &'a str,
    pub(super) timeout: Duration,
}

impl ReleaseCheck<'_> {
    /// Fails unless the request may be sent to the node. A server that may be Nacos is not checked.
    pub(super) async fn run(&self, method: &Method, path: &str) -> Result<(), ReleaseCheckError> {
        let facts = self.client.node_facts.get(self.index);
        let Some(facts) = facts.filter(|_| self.client.context.is_some()) else { return Ok(()) };
        let route = path.split('?').next().unwrap_or_default();
        let is_unchecked = UNCHECKED_ROUTES.iter().any(|it| route == *it || is_below(route, it));
        let used: Vec<_> = ADDITIONS.iter().filter(|it| it.is_used_by(method, path)).collect();
        if used.is_empty() && is_unchecked
            || *facts.is_current.get_or_try_init(|| self.probe()).await?
        {
            return Ok(());
        }
        let document = facts.document.get_or_try_init(|| self.fetch_document()).await?;
        // A plan writes nothing, and its response shows whether the node has understood the request.
        if document.is_none() && old_response::is_plan(path) {
            return Ok(());
        }
        let Some(mut error) = mismatch(document.as_ref(), &used) else { return Ok(()) };
        let reported = facts.release.get_or_init(|| self.fetch_release()).await.clone();
        match &mut error {
            // Behind a load balancer, an upgraded node may have reported the release.
            ServerTooOld::Unsupported { release } => {
                *release = reported.filter(|it| !is_supported_release(it));
            }
            ServerTooOld::Lacks { release, .. } => *release = reported,
            ServerTooOld::Unconfirmed { .. } => {}
        }
        Err(ReleaseCheckError::TooOld(error))
    }

    /// Returns true if the node lists the method of [`CURRENT_MARKER`] for its route. That saves the
    /// download of the document. Any other response proves nothing, because it may be a proxy's.
    async fn probe(&self) -> Result<bool, HttpError> {
        let response = self.send(Method::OPTIONS, CURRENT_MARKER.route).await?;
        let expected = format!("{}, OPTIONS", CURRENT_MARKER.method);
        let is_confirmed = response.headers().get("allow").is_some_and(|it| it == &expected);
        // Only a connection whose response has been read is reused.
        drop(response.body(MAX_RESPONSE_BYTES).await);
        Ok(is_confirmed)
    }

    async fn fetch_document(&self) -> Result<Option<ApiDocument>, ReleaseCheckError> {
        let response = self.send(Method::GET, DOCUMENT_ROUTE).await?;
        let response = ApiResponse::read(response, MAX_RESPONSE_BYTES).await?;
        if matches!(response.status, 429 | 502..=504) {
            return Err(ReleaseCheckError::Unavailable(Box::new(response)));
        }
        Ok(serde_json::from_slice(&response.body).ok())
    }

    async fn fetch_release(&self) -> Option<String> {
        #[derive(Deserialize)]
        struct ReportedRelease {
            release: String,
        }
        let request = OutgoingRequest {
            method: Method::GET,
            path: "/quorate/v1/cluster",
            content_type: JSON,
            body: Bytes::new(),
            headers: &[],
        };
        let response = self.client.exchange(self.base, &request).await.ok()?;
        let ReportedRelease { release } = serde_json::from_slice(&response.body).ok()?;
        Some(escape_control_chars(&release))
    }

    /// Sends a request without credentials. Repeats it once if an idle connection was closed.
    async fn send(&self, method: Method, route: &str) -> Result<HttpResponse, HttpError> {
        let url = parse_url(&format!("{}{route}", self.base))?;
        let request = || HttpRequest {
            method: method.clone(),
            url: url.clone(),
            headers: Vec::new(),
            body: Bytes::new(),
            timeout: self.timeout,
        };
        match self.client.client.send(request()).await {
            Err(HttpError::Interrupted(_)) => self.client.client.send(request()).await,
            result => result,
        }
    }
}

/// Compares a node's document with the additions that a request uses. The error has no release yet.
fn mismatch(document: Option<&ApiDocument>, used: &[&ApiFeature<'_>]) -> Option<ServerTooOld> {
    let Some(document) = document else {
        // A server rejects an unknown route, but ignores an unknown parameter.
        let feature = used.iter().find(|it| it.parameter.is_some())?.to_string();
        return Some(ServerTooOld::Unconfirmed { feature });
    };
    if !document.has(&MARKER) {
        return Some(ServerTooOld::Unsupported { release: None });
    }
    let feature = used.iter().find(|it| !document.has(it))?.to_string();
    Some(ServerTooOld::Lacks { release: None, feature })
}

#[cfg(test)]
mod tests {
    use super::*;

    const CURRENT_API: &str = include_str!("../../../../../../docs/openapi.json");
    /// The method, route and query parameters of each operation of [`OLDEST_SUPPORTED_RELEASE`].
    const OLDEST_API: &str = include_str!("server_release/oldest_api.txt");

    /// The new parameters without which a server still returns the right result.
    const IGNORABLE: &[ApiFeature] = &[
        // It only adds a record to the audit log.
        parameter("/quorate/v1/configs", "export"),
        // It only saves a check whose problems the CLI does not read.
        parameter("/quorate/v1/problems", "clients"),
        // These only shorten a list from which the CLI selects its records.
        parameter("/quorate/v1/configs", "configs"),
        parameter("/quorate/v1/counts", "namespace"),
        parameter("/quorate/v1/access", "user"),
        parameter("/quorate/v1/access", "role"),
        parameter("/quorate/v1/access", "issuers"),
    ];

    const fn parameter<'a>(route: &'a str, name: &'a str) -> ApiFeature<'a> {
        ApiFeature { method: "GET", route, parameter: Some(name) }
    }

    fn is_in_oldest_api(feature: &ApiFeature<'_>) -> bool {
        OLDEST_API.lines().any(|line| {
            let words: Vec<_> = line.split(' ').collect();
            words.starts_with(&[feature.method, feature.route])
                && feature.parameter.is_none_or(|name| words.contains(&name))
        })
    }

    #[test]
    fn additions_list_all_that_the_oldest_release_lacks() {
        assert_eq!(OLDEST_SUPPORTED_RELEASE, "0.8.0", "update both markers and oldest_api.txt");
        let document: ApiDocument = serde_json::from_str(CURRENT_API).unwrap();
        assert!(document.has(&MARKER) && is_in_oldest_api(&MARKER));
        let mut added = Vec::new();
        for (route, methods) in &document.paths {
            for (method, documented) in methods {
                let method = method.to_uppercase();
                let operation = ApiFeature::operation(&method, route);
                let names = document.query_parameters(documented);
                let names = names.filter(|_| is_in_oldest_api(&operation));
                let parameters = names.map(|it| ApiFeature { parameter: Some(it), ..operation });
                let features = parameters.chain([operation]);
                added.extend(features.filter(|it| !is_in_oldest_api(it)).map(|it| it.to_string()));
            }
        }
        let mut listed: Vec<_> =
            ADDITIONS.iter().chain(IGNORABLE).map(ToString::to_string).collect();
        added.sort();
        listed.sort();
        assert_eq!(added, listed, "list each new operation and parameter in ADDITIONS");
    }

    #[test]
    fn feature_is_used_only_with_its_method_route_and_parameter() {
        let feature = parameter("/quorate/v1/rollouts/{id}", "diff");
        for (method, path, is_used) in [
            (Method::GET, "/quorate/v1/rollouts/7?a=1&diff=true", true),
            (Method::POST, "/quorate/v1/rollouts/7?diff=true", false),
            (Method::GET, "/quorate/v1/rollouts/7?a=diff&diffs=1", false),
            (Method::GET, "/quorate/v1/rollouts/7/abort?diff=true", false),
            (Method::GET, "/quorate/v1/rollouts?diff=true", false),
            (Method::GET, "/quorate/v1/webhooks/7?diff=true", false),
        ] {
            assert_eq!(feature.is_used_by(&method, path), is_used, "{method} {path}");
        }
    }

    #[test]
    fn parameter_is_sent_only_if_the_document_has_it() {
        let document: ApiDocument = serde_json::from_str(CURRENT_API).unwrap();
        let [direct, shared, unknown] =
            ["action", "after", "color"].map(|name| parameter("/quorate/v1/audit", name));
        assert_eq!(mismatch(Some(&document), &[&direct, &shared]), None);
        let feature = r#"the parameter "color" of GET /quorate/v1/audit"#.to_owned();
        assert_eq!(
            mismatch(Some(&document), &[&direct, &unknown]),
            Some(ServerTooOld::Lacks { release: None, feature: feature.clone() })
        );
        assert_eq!(mismatch(None, &[&unknown]), Some(ServerTooOld::Unconfirmed { feature }));
        assert_eq!(mismatch(None, &[&MARKER]), None);
    }
}
