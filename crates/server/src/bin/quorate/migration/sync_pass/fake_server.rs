//! An in-memory server with the part of Nacos's API v1 that the sync uses. Tests use it as both
//! Nacos and Quorate.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use futures_util::future::LocalBoxFuture;
use quorate::codec::form::{Form, FormParams};
use quorate_core::content::Md5;
use serde_json::{Value, json};

use crate::client::resource_name::ResourceName;
use crate::client::{ApiResponse, OutgoingRequest};
use crate::migration::item::ItemKey;
use crate::migration::nacos_client::{Address, NacosTransport};
use crate::migration::source_and_target::Side;

/// The data of one cluster. Each item is a string: the content of a config or beta release, the name of a
/// namespace, or a metadata value of an instance.
#[derive(Default)]
pub(super) struct FakeCluster {
    pub(super) items: BTreeMap<ItemKey, String>,
    /// The config, the operation and the content of each history record.
    pub(super) history: Vec<(ItemKey, &'static str, String)>,
    /// The `modifyTime` of every config.
    pub(super) clock: u64,
    /// The only valid token, or `None` if authentication is disabled.
    pub(super) token: Option<u64>,
    /// Makes list responses silently omit their first row.
    pub(super) drops_rows: bool,
}

impl FakeCluster {
    pub(super) fn set(&mut self, key: &ItemKey, value: Option<String>) {
        let old = match value.clone() {
            Some(value) => self.items.insert(key.clone(), value),
            None => self.items.remove(key),
        };
        let record = match (old, value) {
            (Some(old), new) => Some((if new.is_some() { "U" } else { "D" }, old)),
            (None, new) => new.map(|new| ("I", new)),
        };
        if let (ItemKey::Config(_), Some((operation, content))) = (key, record) {
            self.history.push((key.clone(), operation, content));
        }
    }

    fn md5(&self, key: &ItemKey) -> Option<String> {
        self.items.get(key).map(|content| Md5::compute(content.as_bytes()).to_string())
    }

    fn page(&self, list_key: &str, row: impl Fn(&ItemKey, &String) -> Option<Value>) -> Value {
        let rows = self.items.iter().filter_map(|(key, value)| row(key, value));
        let rows: Vec<_> = rows.skip(usize::from(self.drops_rows)).collect();
        json!({"totalCount": rows.len(), "pagesAvailable": 1, list_key: rows})
    }

    fn handle(&mut self, request: &OutgoingRequest<'_>, token: Option<u64>) -> (u16, Value) {
        let (path, query) = request.path.split_once('?').unwrap_or((request.path, ""));
        // Like Nacos, reject a login request that carries an invalid token.
        let is_login = path.ends_with("/login");
        if token != self.token && (token.is_some() || !is_login) {
            return (403, json!({"message": "token expired!"}));
        }
        if is_login {
            return (200, json!({"accessToken": self.token.map(|token| token.to_string())}));
        }
        if path == "/quorate/v1/changes" {
            return self
                .change(&serde_json::from_slice::<Value>(&request.body).unwrap()["changes"][0]);
        }
        let pairs = FormParams::parse(query, Form::UrlEncoded(&request.body)).unwrap();
        let get = |name: &str| pairs.first(name).unwrap().unwrap_or_default().into_owned();
        let header =
            |name| request.headers.iter().find(|it| it.0 == name).map(|it| it.1.to_owned());
        let namespace = Some(get("tenant") + &get("namespaceId")).filter(|id| !id.is_empty());
        let namespace = namespace.unwrap_or_else(|| "public".to_owned());
        let name = ResourceName::new(&namespace, &get("group"), &get("dataId"));
        let config = ItemKey::Config(name.clone());
        let beta = ItemKey::Beta(name);
        let (key, value) = match (request.method.as_str(), path.trim_start_matches("/nacos/v1")) {
            ("GET", route) => return self.read(route, &get, &namespace, [&config, &beta]),
            ("POST", "/cs/configs") if header("betaIps").is_some() => (beta, Some(get("content"))),
            ("POST", "/cs/configs") => {
                let stored = self.md5(&config);
                if stored.is_some() && header("casMd5").is_some_and(|md5| Some(md5) != stored) {
                    return (500, json!({"message": "Cas publish fail"}));
                }
                (config, Some(get("content")))
            }
            ("DELETE", "/cs/configs") => (if get("beta") == "true" { beta } else { config }, None),
            ("DELETE", "/console/namespaces") => (ItemKey::Namespace(namespace), None),
            (_, "/console/namespaces") => (
                ItemKey::Namespace(get("customNamespaceId") + &get("namespace")),
                Some(get("namespaceName") + &get("namespaceShowName")),
            ),
            ("DELETE", "/ns/instance") => (instance_key(get("port").parse().unwrap()), None),
            (_, "/ns/instance") => {
                let metadata: Value = serde_json::from_str(&get("metadata")).unwrap();
                let value = metadata["value"].as_str();
                (instance_key(get("port").parse().unwrap()), value.map(str::to_owned))
            }
            _ => panic!("unexpected request {} {path}", request.method),
        };
        self.set(&key, value);
        (200, json!(true))
    }

    fn change(&mut self, change: &Value) -> (u16, Value) {
        let part = change.get("publish").unwrap_or(&change["remove"]);
        let field = |key: &str| part[key].as_str().map(str::to_owned);
        let [namespace, group, name] =
            ["namespace", "group", "dataId"].map(|key| field(key).unwrap());
        let key = ItemKey::Config(ResourceName::new(&namespace, &group, &name));
        if self.md5(&key) != field("expectedMd5") {
            return (409, json!({"error": "md5 mismatch", "change": 1}));
        }
        self.set(&key, field("content"));
        (200, json!({}))
    }

    fn read(
        &self,
        route: &str,
        get: &dyn Fn(&str) -> String,
        namespace: &str,
        [config, beta]: [&ItemKey; 2],
    ) -> (u16, Value) {
        let body = match route {
            "/console/namespaces" => {
                let row = |(key, name): (&ItemKey, &String)| {
                    matches!(key, ItemKey::Namespace(_))
                        .then(|| json!({"namespace": key.namespace(), "namespaceShowName": name}))
                };
                let rows = self.items.iter().filter_map(row).chain([json!({"namespace": ""})]);
                json!({"code": 200, "data": rows.collect::<Vec<_>>()})
            }
            "/cs/configs" if get("beta") == "true" => {
                let data =
                    self.items.get(beta).map(|it| json!({"content": it, "betaIps": "127.0.0.9"}));
                json!({"code": 200, "data": data})
            }
            "/cs/configs" if get("show") == "all" => json!(self.items.get(config).map(|content| {
                json!({"content": content, "md5": self.md5(config), "type": "text", "modifyTime": self.clock})
            })),
            "/cs/configs" => self.page("pageItems", |key, content| {
                let ItemKey::Config(name) = key else { return None };
                (name.namespace == namespace || namespace == "*").then(|| {
                    json!({"tenant": name.namespace, "group": name.group, "dataId": name.name,
                        "content": content})
                })
            }),
            "/cs/history" if get("nid").is_empty() => {
                let records =
                    self.history.iter().enumerate().rev().filter(|(_, it)| it.0 == *config);
                let rows =
                    records.map(|(at, it)| json!({"id": (at + 1).to_string(), "opType": it.1}));
                json!({"pageItems": rows.take(get("pageSize").parse().unwrap()).collect::<Vec<_>>()})
            }
            "/cs/history" => {
                json!({"content": self.history[get("nid").parse::<usize>().unwrap() - 1].2})
            }
            "/ns/catalog/services" => {
                let rows = [json!({"groupName": "G", "name": "db"})];
                let is_listed = namespace == "public" && !self.drops_rows;
                json!({"serviceList": &rows[..usize::from(is_listed)]})
            }
            "/ns/catalog/service" => json!({"service": {}, "clusters": [{"name": "DEFAULT"}]}),
            "/ns/catalog/instances" => {
                let rows = self.items.iter().filter_map(|(key, value)| {
                    let ItemKey::Instance(_, Address { ip, port, .. }) = key else { return None };
                    Some(json!({"ip": ip, "port": port, "ephemeral": false, "metadata": {"value": value}}))
                });
                json!({"list": rows.collect::<Vec<_>>()})
            }
            "/quorate/v1/me" => json!({}),
            _ => return (404, json!({"path": route})),
        };
        (200, body)
    }
}

pub(super) fn instance_key(port: u64) -> ItemKey {
    let address = Address { ip: "127.0.0.1".to_owned(), port, cluster: "DEFAULT".to_owned() };
    ItemKey::Instance(ResourceName::new("public", "G", "db"), address)
}

/// The simulated outcome of a request.
pub(super) enum InjectedFault {
    None,
    /// The server returns this response without handling the request.
    Respond(u16, Value),
    /// The server handles the request, but the response is lost.
    LoseResponse,
    /// The process is killed before or after the server handles the request.
    Kill {
        is_handled: bool,
    },
}

/// The environment of a simulated `follow` process.
pub(super) trait Network {
    fn cluster(&self, side: Side) -> &RefCell<FakeCluster>;
    fn next_fault(&self, side: Side, is_write: bool) -> InjectedFault;
    fn kill(&self);
}

/// A connection to one of the two simulated clusters.
pub(super) struct FakeConnection {
    pub(super) network: Rc<dyn Network>,
    pub(super) side: Side,
    pub(super) token: Cell<Option<u64>>,
}

impl NacosTransport for FakeConnection {
    fn send<'a>(
        &'a self,
        request: &'a OutgoingRequest<'a>,
    ) -> LocalBoxFuture<'a, anyhow::Result<ApiResponse>> {
        Box::pin(async move {
            let handle =
                || self.network.cluster(self.side).borrow_mut().handle(request, self.token.get());
            let (status, body) =
                match self.network.next_fault(self.side, request.method != hyper::Method::GET) {
                    InjectedFault::None => handle(),
                    InjectedFault::Respond(status, body) => (status, body),
                    InjectedFault::LoseResponse => {
                        handle();
                        anyhow::bail!("connection reset");
                    }
                    InjectedFault::Kill { is_handled } => {
                        if is_handled {
                            handle();
                        }
                        self.network.kill();
                        std::future::pending().await
                    }
                };
            Ok(ApiResponse {
                status,
                revision: None,
                error_code: None,
                error_details: None,
                denied: None,
                retry_after: None,
                body: body.to_string().into(),
            })
        })
    }

    fn set_token(&self, token: &str) {
        self.token.set(token.parse().ok());
    }
}
