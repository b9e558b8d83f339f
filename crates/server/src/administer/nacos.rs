//! A Nacos server of 1.x to 3.x, or one that speaks as it does, asked by its own API.
#![expect(clippy::indexing_slicing, reason = "what a JSON value has not is null there")]

mod configs;
mod naming;

use std::collections::BTreeMap;
use std::path::Path;

use bytes::Bytes;
use hyper::Method;
use serde_json::Value;

pub(super) use self::configs::Release;
pub(super) use self::naming::{Instance, NacosCluster, NacosService, is_filled};

use super::client::{Answer, FORM, OutgoingRequest, Remote};
use super::status;
use crate::access::NO_TOKEN;
use crate::text::pairs::encoded;

/// Rows that are asked for at one time.
const PAGE_ROWS: usize = 100;

/// What a row says, by the names of its columns. What is null there is not here.
pub(super) type ColumnValues = BTreeMap<String, String>;

/// A list that has pages: its path in v3, and in v1.
#[derive(Debug, Clone, Copy)]
pub(super) struct Listing(&'static str, &'static str);

pub(super) const USERS: Listing = Listing("/v3/auth/user/list", "/v1/auth/users");
pub(super) const ROLES: Listing = Listing("/v3/auth/role/list", "/v1/auth/roles");
pub(super) const PERMISSIONS: Listing = Listing("/v3/auth/permission/list", "/v1/auth/permissions");
pub(super) const NAMESPACES: Listing =
    Listing("/v3/admin/core/namespace/list", "/v1/console/namespaces");

/// See the module.
pub(super) struct Nacos {
    server: Remote,
    /// Below which path its routes are.
    context: String,
    is_v3: bool,
    login: Option<(String, String)>,
}

impl Nacos {
    /// A node of this cluster.
    pub(super) fn here(server: Remote) -> Self {
        Self { server, context: "/nacos".to_owned(), is_v3: true, login: None }
    }

    /// The id of its cluster, if this is Quorate and who asks may know.
    pub(super) async fn cluster_id(&self) -> Option<String> {
        let status = status(&self.server).await.ok()?;
        status["clusterId"].as_str().map(str::to_owned)
    }

    /// Finds out which routes a server has by asking for a list, and logs in there. A URL without a path stands for
    /// `/nacos`, or for none.
    ///
    /// # Errors
    /// Why not, as a sentence.
    pub(super) async fn open(
        url: &str,
        ca_file: Option<&Path>,
        login: Option<(&str, &str)>,
        listing: Listing,
    ) -> Result<Self, String> {
        let first = url.split(',').next().unwrap_or_default().trim();
        let authority = first.split_once("://").map_or(first, |(_, rest)| rest);
        let path = authority.split_once('/').map_or("", |(_, path)| path.trim_matches('/'));
        let given = format!("/{path}");
        let contexts = if path.is_empty() { ["/nacos", ""] } else { [&*given, &given] };
        let mut refused = format!("{url}: there are no routes of Nacos");
        for (context, is_v3) in
            contexts.into_iter().flat_map(|context| [(context, true), (context, false)])
        {
            let mut server = Remote::new(url, ca_file)?;
            server.flag = "--from";
            let login = login.map(|(name, password)| (name.to_owned(), password.to_owned()));
            let nacos = Self { server, context: context.to_owned(), is_v3, login };
            let answer = match nacos.log_in().await? {
                Some(answer) => answer,
                None => nacos.server.get(&nacos.path(listing, 1)).await?,
            };
            match answer.status {
                200 => return Ok(nacos),
                // Of another release, or switched off.
                404 | 405 | 410 | 501 => {}
                status => {
                    refused = format!("{url} answers {status}: {}", said(&answer.body));
                }
            }
        }
        Err(refused)
    }

    /// Shows the token of a login from now on, if there is somebody who logs in.
    async fn log_in(&self) -> Result<Option<Answer>, String> {
        let Some((name, password)) = &self.login else { return Ok(None) };
        let form = format!("username={}&password={}", encoded(name), encoded(password));
        let path = self.at("/v3/auth/user/login", "/v1/auth/users/login");
        let answer = self.server.post_form(&path, form).await?;
        let body: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
        // Where nobody has to say who it is there may be no tokens.
        if let Some(token) = body["accessToken"].as_str().filter(|it| *it != NO_TOKEN) {
            self.server.show(token);
        }
        Ok(Some(answer))
    }

    /// Asks, and logs in anew where the token has ended.
    async fn send(&self, message: &OutgoingRequest<'_>) -> Result<Answer, String> {
        let answer = self.server.send(message).await?;
        let is_refused = matches!(answer.status, 401 | 403);
        if is_refused && matches!(self.log_in().await?, Some(Answer { status: 200, .. })) {
            return self.server.send(message).await;
        }
        Ok(answer)
    }

    async fn get(&self, path: &str) -> Result<Answer, String> {
        let (method, body) = (Method::GET, Bytes::new());
        self.send(&OutgoingRequest { method, path, form: FORM, body, headers: &[] }).await
    }

    fn path(&self, Listing(v3, v1): Listing, page: usize) -> String {
        let path = if self.is_v3 { v3 } else { v1 };
        format!("{}{path}?search=accurate&pageNo={page}&pageSize={PAGE_ROWS}", self.context)
    }

    /// All rows of a list.
    ///
    /// # Errors
    /// Why not, as a sentence.
    pub(super) async fn rows(&self, listing: Listing) -> Result<Vec<ColumnValues>, String> {
        let Listing(v3, v1) = listing;
        let path = self.at(&format!("{v3}?"), &format!("{v1}?search=accurate&"));
        Ok(self.pages(&path, PAGE_ROWS).await?.iter().map(row).collect())
    }

    /// The path of a route that is called otherwise in v1.
    fn at(&self, v3: &str, v1: &str) -> String {
        format!("{}{}", self.context, if self.is_v3 { v3 } else { v1 })
    }

    /// What a route answers, out of its envelope. `Null`: there is no such thing.
    async fn found(&self, path: &str) -> Result<Value, String> {
        let answer = self.get(path).await?;
        match answer.status {
            200 if answer.body.is_empty() => Ok(Value::Null),
            200 => Ok(opened(
                serde_json::from_slice(&answer.body)
                    .map_err(|error| format!("{} answers no JSON: {error}", plain(path)))?,
            )),
            404 => Ok(Value::Null),
            status => Err(format!("{} answers {status}: {}", plain(path), said(&answer.body))),
        }
    }

    /// All rows of a list whose path ends with `?` or `&`.
    async fn pages(&self, path: &str, most: usize) -> Result<Vec<Value>, String> {
        let mut rows = Vec::new();
        for page in 1.. {
            let mut found = self.found(&format!("{path}pageNo={page}&pageSize={most}")).await?;
            let Some(key) = ["pageItems", "serviceList", "list", "subscribers"]
                .into_iter()
                .find(|key| found[*key].is_array())
            else {
                return Err(format!("{} answers something that is no list", plain(path)));
            };
            let Value::Array(items) = found[key].take() else { break };
            let (is_empty, is_part) = (items.is_empty(), items.len() < most);
            rows.extend(items);
            let is_last = match found["pagesAvailable"].as_u64() {
                Some(pages) => u64::try_from(page).is_ok_and(|page| page >= pages),
                None => is_part,
            };
            if is_empty || is_last {
                break;
            }
        }
        Ok(rows)
    }

    /// Changes something. `Null` where it is not there.
    async fn change(&self, message: OutgoingRequest<'_>) -> Result<(), String> {
        let path = plain(message.path).to_owned();
        let answer = self.send(&message).await?;
        let body = String::from_utf8_lossy(&answer.body);
        let done = opened(serde_json::from_str(&body).unwrap_or(Value::Null));
        if answer.status == 200 && done != false && !body.trim().eq_ignore_ascii_case("false") {
            return Ok(());
        }
        Err(format!("{path} answers {}: {}", answer.status, said(&answer.body)))
    }

    async fn send_form(
        &self,
        method: Method,
        path: &str,
        form: &[(&str, &str)],
        headers: &[(&'static str, &str)],
    ) -> Result<(), String> {
        let pairs: Vec<_> =
            form.iter().map(|(name, value)| format!("{name}={}", encoded(value))).collect();
        let body = pairs.join("&").into();
        self.change(OutgoingRequest { method, path, form: FORM, body, headers }).await
    }
}

/// What is in the envelope of an answer, if it has one.
fn opened(mut answer: Value) -> Value {
    let has_envelope = answer.get("code").is_some() && answer.get("data").is_some();
    if has_envelope { answer["data"].take() } else { answer }
}

/// A path without its parameters.
fn plain(path: &str) -> &str {
    path.split('?').next().unwrap_or_default()
}

fn row(item: &Value) -> ColumnValues {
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

/// What a server says about a failure: the message of its page, or its beginning.
fn said(body: &[u8]) -> String {
    let page: Value = serde_json::from_slice(body).unwrap_or_default();
    let text = ["data", "message"].iter().find_map(|key| page[*key].as_str()).map(str::to_owned);
    text.unwrap_or_else(|| String::from_utf8_lossy(body).chars().take(200).collect())
}
