//! Describes what an administrative request acts on, for the resource and the details of its audit
//! record.

use hyper::http::request::Parts;
use quorate_core::key::{GroupKey, PUBLIC_NAMESPACE};
use quorate_raft::node::Node;
use serde_json::Value;

use super::Response;
use crate::api::http::request::body;
use crate::api::http::request::sender::Client;
use crate::audit::MAX_FIELD_CHARS;
use crate::auth::{Resource, ResourcePath};
use crate::codec::bounded_json::{self, REQUEST_MEMORY};
use crate::codec::form::{Form, FormParams};
use crate::domain::rollout;

/// The parameters that describe a request. No others are recorded, because they may hold config
/// content, passwords or tokens.
const NAMES: [&str; 33] = [
    "namespaceId",
    "customNamespaceId",
    "namespace",
    "tenant",
    "namespaceName",
    "groupName",
    "group",
    "dataId",
    "serviceName",
    "mcpName",
    "agentName",
    "clusterName",
    "cluster",
    "instances",
    "ip",
    "port",
    "weight",
    "protectThreshold",
    "enabled",
    "healthy",
    "valid",
    "ephemeral",
    "entry",
    "value",
    "logName",
    "logLevel",
    "connectionId",
    "redirectAddress",
    "count",
    "quota",
    "maxSize",
    "dry-run",
    "dryRun",
];
/// The names under which requests send a namespace ID.
const NAMESPACE_NAMES: [&str; 4] = ["namespace", "customNamespaceId", "namespaceId", "tenant"];
const GROUP_NAMES: [&str; 2] = ["group", "groupName"];

/// JSON fields whose values are not recorded. Instance metadata can hold credentials: Spring Boot Admin reads
/// `user.password` from it. So can a health checker.
const SECRET_FIELDS: [&str; 5] =
    ["metadata", "healthChecker", "username", "password", "accessToken"];
/// Maximum number of fields that are taken from a JSON document.
const MAX_FIELDS: usize = 64;
/// Length of a list of configs beyond which further ones are only counted.
const MAX_LIST_BYTES: usize = MAX_FIELD_CHARS - 50;
/// The name of a resource that an invalid request does not name.
const UNNAMED: &str = "(unnamed)";

/// The kind of resource that a route acts on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AuditTarget {
    Cluster,
    /// The node that handles the request.
    Node,
    Namespace,
    /// A namespace or a group.
    CapacityOwner,
    Configs,
    Service,
    /// An MCP server or an agent.
    Ai,
    Switch,
    Rollout,
    Endpoint,
    Webhook,
}

/// A description of a request, carried in the response's extensions.
#[derive(Clone, Default)]
pub(crate) struct AuditSubject {
    /// The resource, if the handler has resolved it. Otherwise the fields name it.
    resource: Option<String>,
    fields: Vec<(String, String)>,
    /// Whether the request gets no record.
    pub(crate) is_discarded: bool,
}

impl AuditSubject {
    /// Describes a request by its parameters. Returns `None` if the request is not audited.
    pub(crate) fn from_params(client: &Client, parts: &Parts, bytes: &[u8]) -> Option<Self> {
        let query = parts.uri.query().unwrap_or_default();
        client.is_audited.then(|| Self::from_form(query, body::form(&parts.headers, bytes)))
    }

    pub(crate) fn from_form(query: &str, form: Form<'_>) -> Self {
        let mut subject = Self::default();
        let Ok(params) = FormParams::parse(query, form) else { return subject };
        for name in NAMES {
            let Ok(Some(text)) = params.first(name) else { continue };
            match bounded_json::parse::<Value>(text.as_bytes(), REQUEST_MEMORY) {
                Ok(json) if json.is_array() || json.is_object() => {
                    subject.add_json(name, &json, false)
                }
                Ok(_) | Err(_) => subject.add(name, &text),
            }
        }
        subject
    }

    /// Describes a request by its JSON body. Other bodies are not recorded, because a form may hold credentials.
    pub(crate) fn from_body(client: &Client, bytes: &[u8]) -> Option<Self> {
        let json = client.is_audited.then(|| bounded_json::parse(bytes, REQUEST_MEMORY))?;
        Some(Self::from_json(&json.ok()?))
    }

    pub(crate) fn from_json(json: &Value) -> Self {
        let mut subject = Self::default();
        // Plain values come first, so that large ones cannot displace the name of the resource.
        let fields = json.as_object().into_iter().flatten();
        let (nested, plain): (Vec<_>, Vec<_>) =
            fields.partition(|(_, value)| value.is_array() || value.is_object());
        for (name, value) in plain.into_iter().chain(nested) {
            subject.add_json(name, value, SECRET_FIELDS.contains(&name.as_str()));
        }
        subject
    }

    pub(crate) fn dry_run() -> Self {
        Self { fields: vec![("dryRun".to_owned(), "true".to_owned())], ..Self::default() }
    }

    /// Describes a precheck that has passed.
    pub(crate) fn discarded() -> Self {
        Self { is_discarded: true, ..Self::default() }
    }

    pub(crate) fn with_resource(self, resource: &impl Resource) -> Self {
        Self { resource: Some(resource.resource_path().to_string()), ..self }
    }

    /// Describes a request by the configs that it has selected.
    pub(crate) fn from_configs(keys: &[&GroupKey]) -> Self {
        let resource = (!keys.is_empty()).then(|| list_configs(keys));
        let mut subject = Self { resource, ..Self::default() };
        subject.add("configurations", &keys.len().to_string());
        // The resource has room only for the first configs.
        let mut namespaces: Vec<_> = keys.iter().map(|key| key.namespace()).collect();
        namespaces.sort_unstable();
        namespaces.dedup();
        if namespaces.len() > 1 {
            subject.add("namespaces", &namespaces.join(","));
        }
        subject
    }

    /// Adds a value unless it is blank. Consecutive values of one name form a list.
    pub(crate) fn add(&mut self, name: &str, value: &str) {
        let value: String = value.trim().chars().take(MAX_FIELD_CHARS).collect();
        let has_room = self.fields.len() < MAX_FIELDS;
        match self.fields.last_mut().filter(|(last, _)| last == name) {
            _ if value.is_empty() => {}
            Some((_, list)) if list.len() < MAX_FIELD_CHARS => list.extend([",", &value]),
            None if has_room => self.fields.push((name.to_owned(), value)),
            Some(_) | None => {}
        }
    }

    /// Adds the values of a JSON document under dotted names. Below [`SECRET_FIELDS`], it shows only
    /// which entries were set or removed.
    fn add_json(&mut self, name: &str, json: &Value, is_secret: bool) {
        match json {
            Value::Object(fields) => {
                if let (Some(ip), Some(port), false) =
                    (fields.get("ip"), fields.get("port"), is_secret)
                    && let (Some(ip), Some(port)) = (ip.as_str(), port.as_u64())
                {
                    return self.add(name, &format!("{ip}:{port}"));
                }
                if !is_secret && fields.values().all(Value::is_null) {
                    return self.add(name, "default");
                }
                let name: String = name.chars().take(MAX_FIELD_CHARS).collect();
                // A checker with a type replaces the stored one, so its type describes the change.
                if let Some(Value::String(kind)) = fields.get("type")
                    && name == "cluster.healthChecker"
                {
                    return self.add(&name, kind);
                }
                for (inner, value) in fields {
                    let is_secret = is_secret || SECRET_FIELDS.contains(&inner.as_str());
                    self.add_json(&format!("{name}.{inner}"), value, is_secret);
                }
            }
            Value::Array(items) => items.iter().for_each(|it| self.add_json(name, it, is_secret)),
            Value::Null if is_secret && name.contains('.') => self.add(name, "(removed)"),
            Value::Null => {}
            Value::String(_) | Value::Number(_) if is_secret => self.add(name, "***"),
            Value::String(text) => self.add(name, text),
            Value::Number(_) | Value::Bool(_) => self.add(name, &json.to_string()),
        }
    }

    /// Adds the description to the one that the response may already have, which takes precedence.
    pub(crate) fn attach(subject: Option<Self>, response: &mut Response) {
        if let Some(subject) = subject {
            let merged = subject.merge_from(response);
            response.extensions_mut().insert(merged);
        }
    }

    /// Moves the response's description into this one, and replaces the fields that both have.
    pub(crate) fn merge_from(mut self, response: &mut Response) -> Self {
        let Self { resource, fields, is_discarded } =
            response.extensions_mut().remove().unwrap_or_default();
        self.fields.retain(|(name, _)| fields.iter().all(|(other, _)| other != name));
        self.fields.extend(fields);
        let is_discarded = is_discarded || self.is_discarded;
        Self { resource: resource.or(self.resource), fields: self.fields, is_discarded }
    }

    /// Returns the resource, and the remaining fields as `name=value` pairs.
    pub(crate) fn describe(mut self, target: AuditTarget, route: &str, node: &Node) -> [String; 2] {
        // The name or ID follows `/quorate/v1/KIND/`.
        let in_path = route.split('/').nth(4).filter(|name| !name.is_empty());
        let named = match target {
            AuditTarget::Cluster => "cluster".to_owned(),
            AuditTarget::Node => format!("node {:016x}", node.id()),
            AuditTarget::Namespace => self.take_namespaces(),
            AuditTarget::CapacityOwner => {
                let has_namespace =
                    self.fields.iter().any(|(it, _)| NAMESPACE_NAMES.contains(&&**it));
                let group = (!has_namespace).then(|| self.take(&GROUP_NAMES)).flatten();
                group.map_or_else(|| self.take_namespaces(), |group| format!("group {group}"))
            }
            AuditTarget::Configs => self.take_path("*", "config", &["dataId"], "*"),
            AuditTarget::Service => {
                self.take_path("DEFAULT_GROUP", "naming", &["service", "serviceName"], UNNAMED)
            }
            AuditTarget::Ai => {
                let namespace = self.take(&NAMESPACE_NAMES);
                let name = self.take(&["name", "mcpName", "agentName"]);
                let namespace = namespace.as_deref().unwrap_or(PUBLIC_NAMESPACE);
                ResourcePath::ai(namespace, name.as_deref().unwrap_or(UNNAMED)).to_string()
            }
            AuditTarget::Switch => {
                format!("switch {}", self.take(&["entry"]).as_deref().unwrap_or(UNNAMED))
            }
            AuditTarget::Rollout => {
                let created = self.take(&["id"]);
                let id = in_path.or(created.as_deref()).and_then(|id| id.parse().ok());
                id.map_or_else(|| format!("rollout {UNNAMED}"), |id| describe_rollout(node, id))
            }
            AuditTarget::Endpoint => format!("endpoint {}", in_path.unwrap_or(UNNAMED)),
            AuditTarget::Webhook => format!("webhook {}", in_path.unwrap_or(UNNAMED)),
        };
        let details = self.details();
        [self.resource.unwrap_or(named), details]
    }

    fn details(&self) -> String {
        let pairs = self.fields.iter().map(|(name, value)| {
            if value.contains(' ') {
                format!("{name}={value:?}")
            } else {
                format!("{name}={value}")
            }
        });
        pairs.collect::<Vec<_>>().join(" ")
    }

    /// Removes the first of these fields that is present, and its aliases with the same value.
    fn take(&mut self, names: &[&str]) -> Option<String> {
        let find = |name: &&str| self.fields.iter().find(|(it, _)| it == name);
        let (_, value) = names.iter().find_map(find)?.clone();
        self.fields.retain(|(name, other)| !names.contains(&name.as_str()) || *other != value);
        Some(value)
    }

    /// Names every namespace in the request, because routes differ in the alias that they prefer.
    fn take_namespaces(&mut self) -> String {
        let ids: Vec<_> = std::iter::from_fn(|| self.take(&NAMESPACE_NAMES)).collect();
        if !ids.is_empty() {
            return format!("namespace {}", ids.join(", "));
        }
        // A new namespace without an ID gets a random one.
        format!(
            "namespace {}",
            self.take(&["namespaceName"]).as_deref().unwrap_or(PUBLIC_NAMESPACE)
        )
    }

    /// Builds a resource in the format of permissions.
    fn take_path(&mut self, group: &str, kind: &str, names: &[&str], name: &str) -> String {
        let namespace = self.take(&NAMESPACE_NAMES).unwrap_or_else(|| PUBLIC_NAMESPACE.to_owned());
        let group = self.take(&GROUP_NAMES).unwrap_or_else(|| group.to_owned());
        let name = self.take(names).unwrap_or_else(|| name.to_owned());
        format!("{namespace}:{group}:{kind}/{name}")
    }
}

/// Returns the audit resource of a rollout: its ID and its configs.
pub(crate) fn describe_rollout(node: &Node, id: u64) -> String {
    let Some(keys) = rollout::storage::config_keys(node, id) else {
        return format!("rollout {id}");
    };
    format!("rollout {id}: {}", list_configs(&Vec::from_iter(&keys)))
}

/// Lists as many configs as fit in an audit record, and counts the others.
pub(crate) fn list_configs(keys: &[&GroupKey]) -> String {
    let mut list = String::new();
    for (listed, key) in keys.iter().enumerate() {
        let path = key.resource_path().to_string();
        if listed > 0 && list.len() + path.len() > MAX_LIST_BYTES {
            return format!("{list} and {} more", keys.len() - listed);
        }
        list.extend([if listed > 0 { ", " } else { "" }, &path]);
    }
    list
}

/// A response extension that makes the audit log record a failure. It is needed because Nacos's older
/// API versions report some errors with HTTP 200.
#[derive(Clone, Copy)]
pub(crate) struct FailedMarker;

impl FailedMarker {
    pub(crate) fn mark(mut response: Response) -> Response {
        response.extensions_mut().insert(Self);
        response
    }

    pub(crate) fn is_marked(response: &Response) -> bool {
        response.extensions().get::<Self>().is_some()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn body_becomes_pairs_without_secrets() {
        for (body, expected) in [
            (json!(null), ""),
            (json!({"id": null}), ""),
            (json!({"transfer": {"to": null}}), "transfer=default"),
            (json!({"remove": ["a", "b"], "reason": "too old"}), r#"reason="too old" remove=a,b"#),
            (json!({"instances": [{"ip": "::1", "port": 80}]}), "instances=::1:80"),
            (
                json!({"cluster": {"healthChecker": {"type": "MYSQL", "pwd": "a"}}}),
                "cluster.healthChecker=MYSQL",
            ),
            (json!({"cluster": {"healthChecker": {"pwd": "a"}}}), "cluster.healthChecker.pwd=***"),
            (json!({"metadata": {"ip": "a", "port": 1}}), "metadata.ip=*** metadata.port=***"),
            (
                json!({"metadata": {"a": null}, "password": "b"}),
                "password=*** metadata.a=(removed)",
            ),
        ] {
            assert_eq!(AuditSubject::from_json(&body).details(), expected, "{body}");
        }
    }

    #[test]
    fn large_body_keeps_name_of_resource() {
        let metadata: serde_json::Map<_, _> =
            (0..500).map(|it| (it.to_string(), json!(1))).collect();
        let mut subject = AuditSubject::from_json(&json!({"metadata": metadata, "service": "web"}));
        assert_eq!(subject.fields.len(), MAX_FIELDS);
        assert_eq!(subject.take(&["service"]).as_deref(), Some("web"));
    }

    #[test]
    fn long_config_list_counts_the_rest() {
        let key = GroupKey::from_record("prod\u{2}G\u{2}application.yaml").unwrap();
        assert_eq!(list_configs(&[&key]), "prod:G:config/application.yaml");
        let list = list_configs(&[&key; 1000]);
        assert!(list.ends_with(".yaml and 993 more") && list.len() < MAX_FIELD_CHARS, "{list}");
    }
}
