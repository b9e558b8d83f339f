//! Renders the notification of a changed config or service.

use bytes::Bytes;
use quorate_core::key::GroupKey;
use quorate_core::naming::ServiceKey;

use super::topic::Topic;
use crate::api::grpc::payload::JsonObject;

/// Listener tag: the client omitted the namespace, so its notifications must omit it too.
pub(in crate::api::grpc) const TENANT_ABSENT: u8 = 0;
/// Listener tag: the client sent a namespace, so its notifications include it.
pub(in crate::api::grpc) const TENANT_NAMED: u8 = 1;

/// The source of a push's content, which is read when the push is sent.
pub(in crate::api::grpc) trait PushSource {
    /// Returns whether a config or service exists.
    fn exists(&self, topic: &Topic) -> bool;
    /// Returns whether a client may know newer configs than this node.
    fn may_be_behind(&self) -> bool {
        false
    }
    /// Returns a service's instance list for this client, or `None` if it is not subscribed.
    fn info(&self, service: &ServiceKey) -> Option<Bytes>;
}

/// Returns the type and fields of a notification, or `None` if it is no longer needed.
pub(super) fn render(
    topic: &Topic,
    tag: u8,
    object: JsonObject,
    source: &dyn PushSource,
) -> Option<(&'static str, JsonObject)> {
    match topic {
        Topic::Config(key) => Some(config_notification(key, tag, object)),
        Topic::Service(service) => {
            let object = object.shared("serviceInfo", &source.info(service)?);
            Some(("NotifySubscriberRequest", object.text("module", "naming")))
        }
    }
}

/// Returns the type and fields of a config's change notification.
pub(super) fn config_notification(
    key: &GroupKey,
    tag: u8,
    object: JsonObject,
) -> (&'static str, JsonObject) {
    let object = object.text("dataId", key.data_id()).text("group", key.group());
    let object = if tag == TENANT_ABSENT { object } else { object.text("tenant", key.namespace()) };
    ("ConfigChangeNotifyRequest", object.text("module", "config"))
}
