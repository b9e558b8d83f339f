//! What a request of an operator is about, for the audit log: told by the dialect that has read it.

use hyper::http::request::Parts;
use serde::de::IgnoredAny;

use super::body;
use super::client::Client;
use super::response::Response;
use crate::text::pairs::Pairs;

/// Parameters that say what a request is about. No other is noted: contents, passwords and tokens are
/// parameters, too.
const NAMES: [&str; 26] = [
    "namespaceId",
    "customNamespaceId",
    "namespace",
    "tenant",
    "groupName",
    "group",
    "serviceName",
    "clusterName",
    "cluster",
    "instances",
    "ip",
    "port",
    "weight",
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
];

/// It travels with the answer.
#[derive(Clone)]
pub(super) struct AuditSubject(String);

impl AuditSubject {
    /// By the parameters; `None`: it is not noted.
    pub(super) fn of(client: &Client, head: &Parts, bytes: &[u8]) -> Option<Self> {
        if !client.is_noted {
            return None;
        }
        let form = body::form(&head.headers, bytes);
        let pairs = Pairs::parse(head.uri.query().unwrap_or_default(), form).ok()?;
        let said = NAMES.iter().filter_map(|name| Some((name, pairs.first(name).ok().flatten()?)));
        let said = said.filter(|(_, value)| !value.trim().is_empty());
        let said: Vec<_> = said.map(|(name, value)| format!("{name}={value}")).collect();
        Some(Self(said.join(" ")))
    }

    /// By a body in JSON that holds no secret. Anything else is not noted: forms may say who asks.
    pub(super) fn of_body(client: &Client, bytes: &[u8]) -> Option<Self> {
        let is_json = client.is_noted && serde_json::from_slice::<IgnoredAny>(bytes).is_ok();
        is_json.then(|| Self(String::from_utf8_lossy(bytes).into_owned()))
    }

    pub(super) fn tell(subject: Option<Self>, response: &mut Response) {
        if let Some(subject) = subject {
            response.extensions_mut().insert(subject);
        }
    }

    pub(super) fn into_text(self) -> String {
        self.0
    }
}

/// In an answer whose status says that all is well, as old generations have it.
#[derive(Clone, Copy)]
pub(super) struct NotDone;

impl NotDone {
    pub(super) fn tell(mut response: Response) -> Response {
        response.extensions_mut().insert(Self);
        response
    }

    pub(super) fn is_told(response: &Response) -> bool {
        response.extensions().get::<Self>().is_some()
    }
}
