//! The configs and services of a simulated fleet, and the contents of the configs.

use std::sync::{Arc, LazyLock};

use quorate_core::content::Md5;

use crate::domain::clients::item::{ClientItemKind, ItemName};
use crate::domain::clients::model::report::ReportedItem;

pub(super) const NAMESPACE: &str = "prod";

pub(super) static NEW: LazyLock<Md5> = LazyLock::new(|| Md5::compute(b"new"));
pub(super) static OLD: LazyLock<Md5> = LazyLock::new(|| Md5::compute(b"old"));

pub(super) type Item = Arc<ReportedItem>;

/// A config with the content that a client has.
#[derive(Debug, Clone)]
pub(super) struct HeldConfig {
    pub(super) item: Item,
    pub(super) md5: Md5,
}

fn item(kind: ClientItemKind, name: String) -> Item {
    let name = ItemName { kind, namespace: NAMESPACE.to_owned(), group: "G".to_owned(), name };
    Arc::new(ReportedItem::new(name))
}

/// Returns a config that the rollout changes. Its data ID says nothing about its clients.
pub(super) fn changed_config(index: usize) -> Item {
    item(ClientItemKind::Config, format!("c{index}"))
}

/// Returns the config that is named after a service, as in Spring Cloud. It never changes.
pub(super) fn own_config(service: usize) -> Item {
    item(ClientItemKind::Config, format!("s{service}.yml"))
}

pub(super) fn service(index: usize) -> Item {
    item(ClientItemKind::Service, format!("s{index}"))
}

/// Returns a service outside the fleet, which its pods call.
pub(super) fn called_service() -> Item {
    item(ClientItemKind::Service, "backend".to_owned())
}
