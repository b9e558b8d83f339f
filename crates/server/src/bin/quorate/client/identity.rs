//! The user that the server authenticated, and a summary of its permissions.

use std::collections::BTreeMap;

use quorate::api::native_types::access::CallerInfo;
use serde::Serialize;
use serde_json::{Map, Value};

use super::ApiClient;
use crate::terminal::output::plain_text;

/// The output of `quorate whoami --json`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Identity {
    /// The user name. Empty for an anonymous caller, and while access control is off.
    pub(crate) user: String,
    pub(crate) is_admin: bool,
    pub(crate) mode: String,
    /// The permitted actions in each cluster area.
    pub(crate) areas: BTreeMap<String, String>,
    /// The actions permitted on at least one resource of each visible namespace.
    pub(crate) namespaces: BTreeMap<String, String>,
}

impl Identity {
    pub(crate) async fn fetch(server: &ApiClient) -> anyhow::Result<Self> {
        let CallerInfo { user, is_admin, mode, areas, namespaces, .. } =
            server.get_json("/quorate/v1/me").await?;
        let sorted = |actions: Map<String, Value>| {
            actions.into_iter().map(|(name, letters)| (name, plain_text(&letters))).collect()
        };
        Ok(Self { user, is_admin, mode, areas: sorted(areas), namespaces: sorted(namespaces) })
    }
}
