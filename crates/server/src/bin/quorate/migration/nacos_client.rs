//! A client for the HTTP API of Nacos 1.x to 3.x. Quorate implements the same API, so a migration uses
//! this client for both clusters.

mod configs;
mod connections;
mod error;
mod history;
mod label_releases;
mod namespaces;
mod naming;
mod paging;
mod session;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Result, anyhow};
use bytes::Bytes;
use hyper::Method;
use quorate::api::native_types::cluster::{ClusterStatus, HexId};
use quorate::api::native_types::rollout::{OpenChangeList, OpenChangeRow};
use quorate::api::params::naming::MIGRATION_HEADER;
use quorate::codec::form::encoded;
use serde::Deserialize;
use serde_json::Value;

pub(crate) use self::configs::{GrayRelease, GrayRule};
pub(crate) use self::connections::NacosConnections;
pub(crate) use self::error::NacosApiError;
pub(crate) use self::namespaces::Namespace;
pub(crate) use self::naming::{
    Address, Instance, NacosCluster, NacosService, NamingSwitches, has_entries,
};
use self::session::{Body, NacosSession, USE_API_PORT, error_message};
pub(crate) use self::session::{NacosLogin, NacosTransport};
use crate::client::endpoints::ServerEndpoints;
use crate::client::lenient_serde::{from_object, or_default};
use crate::client::response::{DataEnvelope, ErrorDetails};
use crate::client::{ApiClient, ApiResponse, FORM, OutgoingRequest, UserPassword};

/// The names of the two clusters in messages.
pub(crate) const NACOS: &str = "Nacos";
pub(crate) const QUORATE: &str = "Quorate";

const DEFAULT_CONTEXT_PATH: &str = "/nacos";
/// Page size for users, roles and permissions.
const PAGE_ROWS: usize = 100;

/// A table row, by column name. Null columns are absent.
pub(crate) type ColumnValues = BTreeMap<String, String>;

/// The paths of one list route, such as the user list, in API v3 and in API v1.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Listing {
    v3: &'static str,
    v1: &'static str,
}

pub(crate) const USERS: Listing = Listing { v3: "/v3/auth/user/list", v1: "/v1/auth/users" };
pub(crate) const ROLES: Listing = Listing { v3: "/v3/auth/role/list", v1: "/v1/auth/roles" };
pub(crate) const PERMISSIONS: Listing =
    Listing { v3: "/v3/auth/permission/list", v1: "/v1/auth/permissions" };
pub(crate) const NAMESPACES: Listing =
    Listing { v3: "/v3/admin/core/namespace/list", v1: "/v1/console/namespaces" };

/// A client for a Nacos or Quorate cluster.
pub(crate) struct NacosClient {
    session: NacosSession,
    /// The context path without a trailing slash.
    context: String,
    is_v3: bool,
}

impl NacosClient {
    /// Creates a client that uses API v1 and the default context path.
    pub(crate) fn new(
        server: &'static str,
        transport: Box<dyn NacosTransport>,
        login: Option<NacosLogin>,
    ) -> Self {
        let session = NacosSession::new(server, transport, login);
        Self { session, context: DEFAULT_CONTEXT_PATH.to_owned(), is_v3: false }
    }

    /// Connects to the target Quorate cluster and detects its context path.
    pub(crate) async fn open_quorate(server: ApiClient) -> Result<Self, NacosApiError> {
        let mut quorate = Self { is_v3: true, ..Self::new(QUORATE, Box::new(server), None) };
        let path = quorate.first_page(NAMESPACES);
        let response = quorate.get(&path, Body::Json).await?;
        if response.status == 404 {
            // If the request used the wrong context path, Quorate's error names the right one. Look
            // for it among the words of the message.
            let message = error_message(&response.body);
            let words = message.split_whitespace().map(|word| word.trim_matches(['"', '`', '(']));
            let mut candidates = words.filter(|word| word.starts_with('/'));
            loop {
                let Some(candidate) = candidates.next() else {
                    return Err(quorate.session.status_error(&path, &response));
                };
                let context = candidate.trim_end_matches([':', ';', ',', '.', ')', '"', '`', '/']);
                context.clone_into(&mut quorate.context);
                if quorate.get(&quorate.first_page(NAMESPACES), Body::Json).await?.status != 404 {
                    break;
                }
            }
        }
        quorate.session.is_established = true;
        Ok(quorate)
    }

    /// Connects to Nacos and detects its API version and context path by trying to log in with each
    /// combination. Without credentials, it requests the route `listing` instead of logging in.
    ///
    /// # Errors
    /// The server is unreachable, rejects the login, or has no Nacos API at this URL.
    pub(crate) async fn open(
        url: &str,
        ca_file: Option<&Path>,
        login: Option<UserPassword>,
        listing: Listing,
    ) -> Result<Self> {
        let (servers, path) = split_path(url);
        let connect = || {
            let mut server = ApiClient::new(&servers, ca_file)?;
            server.flag = "--from";
            anyhow::Ok::<Box<dyn NacosTransport>>(Box::new(server))
        };
        let login = match login {
            Some(UserPassword { user, password }) => {
                Some(NacosLogin { user, password, transport: connect()? })
            }
            None => None,
        };
        let mut nacos = Self::new(NACOS, connect()?, login);
        // The path of the URL is either the context path or the mount point of a reverse proxy, so
        // try both.
        let mut contexts = [format!("{path}{DEFAULT_CONTEXT_PATH}"), path.clone()];
        if !path.is_empty() {
            contexts.reverse();
        }
        let mut first_error = None;
        for (context, is_v3) in contexts.iter().flat_map(|it| [(it, true), (it, false)]) {
            nacos.context = context.clone();
            nacos.is_v3 = is_v3;
            let probe = if nacos.session.has_login() {
                nacos.session.log_in(&nacos.login_path()).await
            } else {
                nacos.get_json(&nacos.first_page(listing)).await.map(drop)
            };
            let Err(error) = probe else {
                nacos.session.is_established = true;
                return Ok(nacos);
            };
            match (&error, error.status()) {
                (NacosApiError::Unreachable { .. }, _) | (_, Some(429 | 502..=504)) => {
                    return Err(error.into());
                }
                // The route belongs to another API version or is disabled, so try the next
                // combination.
                (NacosApiError::Malformed { .. }, _) | (_, Some(404 | 405 | 410 | 501)) => {}
                _ => first_error = first_error.or(Some(error)),
            }
        }
        let not_found = || {
            anyhow!(
                "no Nacos API found at {url}; if Nacos has another context path, add it to the URL in --from{USE_API_PORT}"
            )
        };
        Err(first_error.map_or_else(not_found, Into::into))
    }

    /// Sets the maximum number of retries of a request after status 429 or 503.
    pub(crate) const fn set_max_retries(&mut self, retries: u32) {
        self.session.max_retries = retries;
    }

    /// Returns the cluster ID if the server is Quorate and the caller may read it.
    pub(crate) async fn cluster_id(&self) -> Option<HexId> {
        let response = self.session.send_once(&get_request("/quorate/v1/cluster")).await.ok()?;
        let status: ClusterStatus = serde_json::from_slice(&response.body).ok()?;
        status.cluster_id
    }

    /// Returns the changes of the open rollouts if the server is Quorate. Nacos has no rollouts.
    pub(crate) async fn open_changes(&self) -> Option<Vec<OpenChangeRow>> {
        const PATH: &str = "/quorate/v1/configs/rollouts?consistency=local";
        // Only Quorate sends these headers. Another server must not cause retries or a new login.
        let probe = self.session.send_once(&get_request(PATH)).await.ok()?;
        if probe.revision.is_none() && probe.error_code.is_none() {
            return None;
        }
        let list: OpenChangeList = serde_json::from_value(self.get_json(PATH).await.ok()?).ok()?;
        Some(list.changes)
    }

    /// Returns all rows of a list.
    ///
    /// # Errors
    /// A request failed, or the list is incomplete.
    pub(crate) async fn rows(&self, listing: Listing) -> Result<Vec<ColumnValues>> {
        let Listing { v3, v1 } = listing;
        let path = self.route(&format!("{v3}?"), &format!("{v1}?search=accurate&"));
        let rows = self.pages(&path, PAGE_ROWS).await?;
        Ok(rows.iter().map(column_values).collect())
    }

    /// Returns the startup settings that the server reports.
    pub(crate) async fn server_state(&self) -> Result<ColumnValues, NacosApiError> {
        let path = self.route("/v3/admin/core/state", "/v1/console/server/state");
        Ok(column_values(&self.get_json(&path).await?))
    }

    fn is_quorate(&self) -> bool {
        self.session.server == QUORATE
    }

    /// Returns the full path of a route in the server's API version.
    fn route(&self, v3: &str, v1: &str) -> String {
        format!("{}{}", self.context, if self.is_v3 { v3 } else { v1 })
    }

    fn login_path(&self) -> String {
        self.route("/v3/auth/user/login", "/v1/auth/users/login")
    }

    fn first_page(&self, Listing { v3, v1 }: Listing) -> String {
        format!("{}?search=accurate&pageNo=1&pageSize={PAGE_ROWS}", self.route(v3, v1))
    }

    async fn send(
        &self,
        request: &OutgoingRequest<'_>,
        body: Body,
    ) -> Result<ApiResponse, NacosApiError> {
        self.session.send(request, body, &self.login_path()).await
    }

    async fn get(&self, path: &str, body: Body) -> Result<ApiResponse, NacosApiError> {
        if !self.is_quorate() {
            return self.send(&get_request(path), body).await;
        }
        // Request a linearizable read, because a stale read from a lagging node would look like a
        // change.
        let separator = if path.contains('?') { '&' } else { '?' };
        self.send(&get_request(&format!("{path}{separator}consistency=linearizable")), body).await
    }

    /// Returns the payload of a response. Every status but 200 is an error.
    async fn get_json(&self, path: &str) -> Result<Value, NacosApiError> {
        self.payload(path, &self.get(path, Body::Json).await?)
    }

    /// Returns the payload of a response, or null if the server reports that the resource does not exist.
    async fn find(&self, path: &str) -> Result<Value, NacosApiError> {
        let response = self.get(path, Body::Json).await?;
        if is_not_found(&response) { Ok(Value::Null) } else { self.payload(path, &response) }
    }

    fn payload(&self, path: &str, response: &ApiResponse) -> Result<Value, NacosApiError> {
        if response.status != 200 {
            return Err(self.session.status_error(path, response));
        }
        let json = serde_json::from_slice(&response.body);
        json.map(unwrap_envelope)
            .map_err(|error| self.malformed(path, format!("not JSON ({error})")))
    }

    fn malformed(&self, path: &str, reason: impl Into<String>) -> NacosApiError {
        let path = without_query(path).to_owned();
        NacosApiError::Malformed { server: self.session.server, path, reason: reason.into() }
    }

    /// Sends a write. Nacos reports some failures as `false` with status 200.
    async fn send_form(
        &self,
        method: Method,
        path: &str,
        form: &[(&str, &str)],
        headers: &[(&'static str, &str)],
    ) -> Result<(), NacosApiError> {
        let mut headers = headers.to_vec();
        headers.extend(self.is_quorate().then_some((MIGRATION_HEADER, "true")));
        let request = OutgoingRequest {
            method,
            path,
            content_type: FORM,
            body: form_body(form).into(),
            headers: &headers,
        };
        let response = self.send(&request, Body::Json).await?;
        let result = unwrap_envelope(serde_json::from_slice(&response.body).unwrap_or_default());
        if response.status != 200 || result == false {
            return Err(self.session.status_error(path, &response));
        }
        if response.body.trim_ascii_start().starts_with(b"<") {
            return Err(self.malformed(path, "an HTML page instead of a result"));
        }
        Ok(())
    }
}

fn get_request(path: &str) -> OutgoingRequest<'_> {
    OutgoingRequest {
        method: Method::GET,
        path,
        content_type: FORM,
        body: Bytes::new(),
        headers: &[],
    }
}

fn form_body(form: &[(&str, &str)]) -> String {
    let pairs = form.iter().map(|(name, value)| format!("{name}={}", encoded(value)));
    pairs.collect::<Vec<_>>().join("&")
}

/// Splits a comma-separated list of URLs into the URLs without paths and the path of the first.
fn split_path(urls: &str) -> (String, String) {
    let split = |url: &str| {
        let start = url.find("://").map_or(0, |at| at + "://".len());
        let slash = url.get(start..).and_then(|rest| rest.find('/'));
        let (server, path) = url.split_at(slash.map_or(url.len(), |at| start + at));
        (server.to_owned(), path.trim_end_matches('/').to_owned())
    };
    let (servers, paths): (Vec<_>, Vec<_>) = urls.split(',').map(str::trim).map(split).unzip();
    (servers.join(","), paths.into_iter().next().unwrap_or_default())
}

/// Returns whether two values of `--from` have a server in common. The paths must be equal apart
/// from the default context path, because a reverse proxy can serve several clusters.
pub(crate) fn share_server(one: &str, other: &str) -> bool {
    let locations = |urls: &str| -> BTreeSet<String> {
        let (servers, path) = split_path(urls);
        let mount = path.strip_suffix(DEFAULT_CONTEXT_PATH).unwrap_or(&path);
        let nodes = ServerEndpoints::parse(&servers).map(|it| it.nodes).unwrap_or_default();
        nodes.iter().map(|node| format!("{}{mount}", node.address)).collect()
    };
    !locations(one).is_disjoint(&locations(other))
}

/// Returns true if a response reports that the resource does not exist. Returns false for a 404
/// that means that the route is missing, as from a proxy or a server that is starting, because the
/// sync must never take that for a deletion.
fn is_not_found(response: &ApiResponse) -> bool {
    let ErrorDetails { message, path, .. } = ErrorDetails::parse(&response.body);
    let message = message.unwrap_or_default();
    let is_unknown_route = response.body.trim_ascii().is_empty()
        || response.body.trim_ascii_start().starts_with(b"<")
        || response.body.starts_with(b"404 page")
        || (path.is_some() && (message.is_empty() || message.starts_with("No ")));
    response.status == 404 && !is_unknown_route
}

/// Returns `data` from a `{code, message, data}` envelope, or the response if it has no envelope.
fn unwrap_envelope(response: Value) -> Value {
    #[derive(Default, Deserialize)]
    #[serde(default, rename_all = "camelCase")]
    struct ResultCodeField {
        #[serde(deserialize_with = "or_default")]
        code: Option<f64>,
    }
    if from_object::<ResultCodeField>(&response).code.is_none() {
        return response;
    }
    serde_json::from_value::<DataEnvelope<Value>>(response).unwrap_or_default().data
}

fn without_query(path: &str) -> &str {
    path.split('?').next().unwrap_or_default()
}

fn column_values(item: &Value) -> ColumnValues {
    let text = |value: &Value| match value {
        Value::Null => None,
        Value::String(text) => Some(text.clone()),
        Value::Bool(_) | Value::Number(_) | Value::Array(_) | Value::Object(_) => {
            Some(value.to_string())
        }
    };
    let columns = item.as_object().into_iter().flatten();
    columns.filter_map(|(name, value)| Some((name.clone(), text(value)?))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_split_into_servers_and_path() {
        for (urls, servers, path) in [
            ("http://a:1", "http://a:1", ""),
            ("http://a:1/", "http://a:1", ""),
            ("a:1/x/y/, https://b/x/y", "a:1,https://b", "/x/y"),
        ] {
            assert_eq!(split_path(urls), (servers.to_owned(), path.to_owned()));
        }
    }

    #[test]
    fn unknown_route_is_not_a_missing_resource() {
        for (body, expected) in [
            ("config data not exist", true),
            (r#"{"code":20004,"message":"resource not found"}"#, true),
            (r#"{"status":404,"message":"No message available","path":"/nacos/v1"}"#, false),
            ("<html>404 Not Found</html>", false),
            ("", false),
        ] {
            let response = ApiResponse {
                status: 404,
                revision: None,
                error_code: None,
                error_details: None,
                denied: None,
                retry_after: None,
                body: body.into(),
            };
            assert_eq!(is_not_found(&response), expected, "{body}");
        }
    }
}
