//! Changes single settings of a service atomically, and leaves all others as they are stored.

use std::collections::BTreeMap;

use quorate_core::naming::{Metadata, ServiceKey};
use quorate_core::time::Revision;
use quorate_raft::node::Node;
use serde_json::{Map, Value};
use tokio::time::Instant;

use super::instances::wait_for_registrations;
use super::services;
use crate::auth::{Allowed, Caller, Denied, Write};
use crate::domain::operation::error::{OperationError, Subject};
use crate::domain::operation::kv;
use crate::domain::operation::propose::update_kv;
use crate::domain::service_records::checker::{CheckerSpec, InvalidChecker};
use crate::domain::service_records::{
    self, Checker, Cluster, Selector, ServiceSettings, Versioned, adds_blank_key, excess_length,
};

/// The fields of a checker that have no effect until [`Cluster::is_strict`] is set.
const STRICT_FIELDS: [&str; 4] = ["expectedResponseCode", "user", "pwd", "cmd"];

/// The metadata entries to set. `None` removes the key.
pub(crate) type MetadataPatch = BTreeMap<String, Option<String>>;

/// The settings to change. Those that are not set stay unchanged.
#[derive(Debug, Default)]
pub(crate) struct SettingsEdit {
    pub(crate) protect_threshold: Option<f32>,
    pub(crate) selector: Option<Selector>,
    pub(crate) metadata: MetadataPatch,
    pub(crate) cluster: Option<ClusterEdit>,
}

/// The settings of one cluster to change.
#[derive(Debug, Default)]
pub(crate) struct ClusterEdit {
    pub(crate) name: String,
    /// See [`CheckerSpec::patched`].
    pub(crate) checker: Map<String, Value>,
    pub(crate) check_port: Option<u16>,
    pub(crate) uses_instance_port: Option<bool>,
    pub(crate) metadata: MetadataPatch,
}

/// The reason that an edit failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SettingsEditError {
    #[error("the service does not exist")]
    NotFound,
    #[error("invalid healthChecker: {0}")]
    Checker(#[from] InvalidChecker),
    #[error("checkPort cannot be 0 unless usesInstancePort is true")]
    NoCheckPort,
    #[error(
        "the metadata would have {length} characters; the limit is {max} (max_metadata), so remove a \
         key first"
    )]
    MetadataTooLong { length: usize, max: usize },
    #[error("a metadata key cannot be blank")]
    BlankKey,
    #[error("{0}")]
    Denied(Denied),
    #[error(transparent)]
    Failed(#[from] OperationError),
}

fn patch_metadata(
    metadata: &mut Metadata,
    patch: &MetadataPatch,
    max: usize,
) -> Result<(), SettingsEditError> {
    let put = patch.iter().filter_map(|(name, value)| Some((&**name, value.as_deref()?)));
    let removed = patch.iter().filter(|(_, value)| value.is_none()).map(|(name, _)| (&**name, ""));
    let patched = metadata.with(&put.collect()).without(&removed.collect());
    if adds_blank_key(metadata, &patched) {
        return Err(SettingsEditError::BlankKey);
    }
    if let Some(length) = excess_length(metadata, &patched, max) {
        return Err(SettingsEditError::MetadataTooLong { length, max });
    }
    *metadata = patched;
    Ok(())
}

impl ClusterEdit {
    const fn sets_port(&self) -> bool {
        self.check_port.is_some() || self.uses_instance_port.is_some()
    }

    fn is_empty(&self) -> bool {
        self.checker.is_empty() && !self.sets_port() && self.metadata.is_empty()
    }

    fn apply(&self, cluster: &mut Cluster, max_metadata: usize) -> Result<(), SettingsEditError> {
        if !self.checker.is_empty() {
            let CheckerSpec { checker, timeout_ms } =
                cluster.checker_spec().patched(&self.checker)?;
            cluster.checker = checker;
            cluster.timeout_ms = timeout_ms;
        }
        cluster.check_port = self.check_port.unwrap_or(cluster.check_port);
        cluster.uses_instance_port = self.uses_instance_port.unwrap_or(cluster.uses_instance_port);
        // The untried values of a record that is not strict take effect only once an edit
        // depends on them.
        cluster.is_strict |= self.checker.contains_key("type")
            || STRICT_FIELDS.iter().any(|name| self.checker.contains_key(*name))
            || self.sets_port() && matches!(cluster.checker, Checker::Mysql { .. });
        if cluster.lacks_check_port() {
            return Err(SettingsEditError::NoCheckPort);
        }
        patch_metadata(&mut cluster.metadata, &self.metadata, max_metadata)
    }
}

impl SettingsEdit {
    fn cluster(&self) -> Option<&ClusterEdit> {
        self.cluster.as_ref().filter(|edit| !edit.is_empty())
    }

    fn is_empty(&self) -> bool {
        self.protect_threshold.is_none()
            && self.selector.is_none()
            && self.metadata.is_empty()
            && self.cluster().is_none()
    }

    fn apply(
        &self,
        settings: &mut ServiceSettings,
        max_metadata: usize,
    ) -> Result<(), SettingsEditError> {
        settings.protect_threshold = self.protect_threshold.unwrap_or(settings.protect_threshold);
        if let Some(selector) = &self.selector {
            settings.selector = selector.clone();
        }
        if let Some(edit) = self.cluster() {
            edit.apply(settings.clusters.entry(edit.name.clone()).or_default(), max_metadata)?;
        }
        patch_metadata(&mut settings.metadata, &self.metadata, max_metadata)
    }
}

/// Edits the settings of a known service, and returns the revision of the write.
pub(crate) async fn edit(
    node: &Node,
    caller: &Caller,
    key: &Allowed<Write, ServiceKey>,
    edit: &SettingsEdit,
    max_metadata: usize,
    deadline: Instant,
) -> Result<Revision, SettingsEditError> {
    if services::exists(node, key) {
        // A patch is valid or not depending on the current checker.
        node.read_barrier(deadline).await.map_err(OperationError::Read)?;
    } else {
        wait_for_registrations(node, deadline).await?;
    }
    let subject = Subject::Service(ServiceKey::clone(key));
    let edited = update_kv(node, subject, deadline, |state| {
        let service = service_records::snapshot_in(state, key, node.naming().view(key));
        if !service.exists {
            return Err(SettingsEditError::NotFound);
        }
        if edit.is_empty() {
            return Ok((Vec::new(), ()));
        }
        let (mut settings, revision) = match service_records::settings(state, key) {
            Some(Versioned { value, revision }) => (value, Some(revision)),
            None => (ServiceSettings::neutral(service.is_ephemeral), None),
        };
        edit.apply(&mut settings, max_metadata)?;
        if let Some(cluster) = edit.cluster().and_then(|it| settings.clusters.get(&it.name)) {
            // Such a checker makes the server send headers or SQL to any registered address.
            if cluster.checker.sends_custom_data() {
                caller
                    .authorize_namespace_admin(key.namespace())
                    .map_err(SettingsEditError::Denied)?;
            }
        }
        Ok((vec![kv::put(service_records::service_key(key), &settings, revision)], ()))
    });
    edited.await.map(|((), revision)| revision)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// The record of a release that ignored the expected status, so `is_strict` is absent.
    fn stored() -> Value {
        let checker =
            json!({"type": "HTTP", "path": "/a", "headers": "a:b", "expectedResponseCode": 204});
        let cluster = json!({"check_port": 81, "uses_instance_port": false, "checker": checker,
            "timeout_ms": 900, "metadata": [["rack", "7"]]});
        json!({"is_ephemeral": true, "protect_threshold": 0.0, "selector": {"Label": "a"},
            "metadata": [["z", "1"], ["a", "2"]], "clusters": {"east": cluster, "west": cluster}})
    }

    fn edited(edit: &SettingsEdit) -> Result<Value, SettingsEditError> {
        let mut settings = serde_json::from_value(stored()).unwrap();
        edit.apply(&mut settings, 8).map(|()| json!(settings))
    }

    fn east(edit: ClusterEdit) -> SettingsEdit {
        let cluster = Some(ClusterEdit { name: "east".to_owned(), ..edit });
        SettingsEdit { cluster, ..SettingsEdit::default() }
    }

    fn checker(patch: Value) -> SettingsEdit {
        east(ClusterEdit {
            checker: serde_json::from_value(patch).unwrap(),
            ..ClusterEdit::default()
        })
    }

    fn patch(name: &str, value: Option<&str>) -> MetadataPatch {
        [(name.to_owned(), value.map(str::to_owned))].into()
    }

    #[test]
    fn edit_changes_one_field_of_the_stored_record() {
        let service = SettingsEdit::default;
        let cluster = ClusterEdit::default;
        for (edit, field, value) in [
            (
                SettingsEdit { protect_threshold: Some(0.5), ..service() },
                "/protect_threshold",
                json!(0.5),
            ),
            (
                SettingsEdit { selector: Some(Selector::None), ..service() },
                "/selector",
                json!("None"),
            ),
            (
                SettingsEdit { metadata: patch("a", Some("3")), ..service() },
                "/metadata/1/1",
                json!("3"),
            ),
            (
                SettingsEdit { metadata: patch("z", None), ..service() },
                "/metadata",
                json!([["a", "2"]]),
            ),
            (
                east(ClusterEdit { check_port: Some(82), ..cluster() }),
                "/clusters/east/check_port",
                json!(82),
            ),
            (
                east(ClusterEdit { uses_instance_port: Some(true), ..cluster() }),
                "/clusters/east/uses_instance_port",
                json!(true),
            ),
            (
                east(ClusterEdit { metadata: patch("rack", None), ..cluster() }),
                "/clusters/east/metadata",
                json!([]),
            ),
            (checker(json!({"timeoutMs": 60})), "/clusters/east/timeout_ms", json!(60)),
            (checker(json!({"path": "/b"})), "/clusters/east/checker/path", json!("/b")),
            (checker(json!({"headers": null})), "/clusters/east/checker/headers", json!("")),
        ] {
            let mut expected = stored();
            *expected.pointer_mut(field).unwrap() = value;
            assert_eq!(edited(&edit).unwrap(), expected, "{field}");
        }
    }

    #[test]
    fn edit_of_an_ignored_field_takes_effect() {
        let mut expected = stored();
        expected["clusters"]["east"]["is_strict"] = json!(true);
        expected["clusters"]["east"]["checker"]["expectedResponseCode"] = json!(201);
        assert_eq!(edited(&checker(json!({"expectedResponseCode": 201}))).unwrap(), expected);
        expected["clusters"]["east"]["checker"] = json!({"type": "MYSQL", "user": "u"});
        assert_eq!(edited(&checker(json!({"type": "mysql", "user": "u"}))).unwrap(), expected);
    }

    #[test]
    fn edit_that_cannot_take_effect_is_rejected() {
        for (edit, error) in [
            (
                checker(json!({"user": "u", "pwd": "p", "cmd": "c"})),
                "is not a field of HTTP checkers",
            ),
            (checker(json!({"type": null})), "must be TCP"),
            (checker(json!({"timeoutMs": 2})), "timeoutMs"),
            (east(ClusterEdit { check_port: Some(0), ..ClusterEdit::default() }), "checkPort"),
            (
                SettingsEdit { metadata: patch("b", Some("long")), ..SettingsEdit::default() },
                "9 characters",
            ),
        ] {
            let actual = edited(&edit).unwrap_err().to_string();
            assert!(actual.contains(error), "{actual}");
        }
    }
}
