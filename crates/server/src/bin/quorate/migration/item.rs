//! The four kinds of synced items: how each is identified, compared, read and written.

use std::collections::BTreeSet;
use std::fmt;

use anyhow::{Context as _, Result, bail};
use hyper::Method;
use quorate_core::content::{ContentType, Md5};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::nacos_client::{
    Address, GrayRelease, GrayRule, Instance, NacosApiError, NacosClient, NacosService, Namespace,
};
use super::{checkers, services};
use crate::client::config_metadata::FileMetadata;
use crate::client::current_config::CurrentConfig;
use crate::client::resource_name::ResourceName;

/// The message for an encrypted config that cannot be copied through the API.
pub(super) const DECRYPTED_CONFIG: &str = "an encryption plugin in Nacos hides the stored ciphertext; copy the \
    configuration from a database dump with --tables";
/// The message for an encrypted gray release that cannot be copied through the API.
pub(super) const HIDDEN_DATA_KEY: &str = "the Nacos API does not return the ciphertext with its data key; copy \
    the release from a database dump with --tables";

/// Hex digits in the hash of an item's attributes.
const ATTRIBUTE_DIGITS: usize = 12;

/// Identifies an item. The order of the variants is the order of the sync.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "Vec<String>", into = "Vec<String>")]
pub(super) enum ItemKey {
    Namespace(String),
    Config(ResourceName),
    Beta(ResourceName),
    Instance(ResourceName, Address),
}

impl ItemKey {
    /// Returns the key of a beta release, or `None` for a tag release, because those are not
    /// synced.
    pub(super) fn for_release(name: &ResourceName, release: &GrayRelease) -> Option<Self> {
        matches!(release.rule, GrayRule::Beta(_)).then(|| Self::Beta(name.clone()))
    }

    pub(super) fn namespace(&self) -> &str {
        match self {
            Self::Namespace(id) => id,
            Self::Config(name) | Self::Beta(name) | Self::Instance(name, _) => &name.namespace,
        }
    }

    /// Returns the config that a config or beta key refers to.
    pub(super) const fn config_name(&self) -> Option<&ResourceName> {
        match self {
            Self::Config(name) | Self::Beta(name) => Some(name),
            Self::Namespace(_) | Self::Instance(..) => None,
        }
    }

    pub(super) const fn kind(&self) -> ItemKind {
        match self {
            Self::Namespace(_) => ItemKind::Namespace,
            Self::Config(_) => ItemKind::Config,
            Self::Beta(_) => ItemKind::Beta,
            Self::Instance(..) => ItemKind::Instance,
        }
    }
}

/// The kind of an item.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ItemKind {
    Namespace,
    Config,
    Beta,
    Instance,
}

impl ItemKind {
    pub(super) const fn plural(self) -> &'static str {
        match self {
            Self::Namespace => "namespaces",
            Self::Config => "configurations",
            Self::Beta => "beta releases",
            Self::Instance => "persistent instances",
        }
    }
}

impl fmt::Display for ItemKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Namespace(id) => write!(f, "namespace {id}"),
            Self::Config(name) => write!(f, "configuration {name}"),
            Self::Beta(name) => write!(f, "beta release {name}"),
            Self::Instance(name, Address { ip, port, cluster }) => {
                write!(f, "instance {ip}:{port} of {name}, cluster {cluster}")
            }
        }
    }
}

impl From<ItemKey> for Vec<String> {
    fn from(key: ItemKey) -> Self {
        let named = |kind: &str, ResourceName { namespace, group, name }| {
            vec![kind.to_owned(), namespace, group, name]
        };
        match key {
            ItemKey::Namespace(id) => vec!["namespace".to_owned(), id],
            ItemKey::Config(name) => named("config", name),
            ItemKey::Beta(name) => named("beta", name),
            ItemKey::Instance(name, Address { ip, port, cluster }) => {
                [named("instance", name), vec![ip, port.to_string(), cluster]].concat()
            }
        }
    }
}

impl TryFrom<Vec<String>> for ItemKey {
    type Error = anyhow::Error;

    fn try_from(parts: Vec<String>) -> Result<Self> {
        Ok(match parts.iter().map(String::as_str).collect::<Vec<_>>()[..] {
            ["namespace", id] => Self::Namespace(id.to_owned()),
            ["config", namespace, group, name] => {
                Self::Config(ResourceName::new(namespace, group, name))
            }
            ["beta", namespace, group, name] => {
                Self::Beta(ResourceName::new(namespace, group, name))
            }
            ["instance", namespace, group, name, ip, port, cluster] => {
                let ip = ip.to_owned();
                let cluster = cluster.to_owned();
                let address = Address { ip, port: port.parse()?, cluster };
                Self::Instance(ResourceName::new(namespace, group, name), address)
            }
            _ => bail!("invalid key {parts:?}"),
        })
    }
}

/// A digest of an item's state: the MD5 of its content, a colon, and a hash of its attributes.
///
/// The two parts are separate because both clusters store content exactly, but may normalize
/// attributes. An instance without the default health check has a hash of its check as a third part.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Fingerprint(String);

impl Fingerprint {
    fn new(content_md5: &str, attributes: &Value) -> Self {
        Self(format!("{content_md5}:{}", short_hash(attributes)))
    }

    pub(super) fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the MD5 of the content. It is empty for namespaces and instances.
    pub(super) fn content_md5(&self) -> &str {
        self.0.split(':').next().unwrap_or_default()
    }

    /// Returns the fingerprint of a config. It includes only the metadata that every API version
    /// returns.
    pub(super) fn from_metadata(md5: &str, metadata: &FileMetadata) -> Self {
        let FileMetadata { content_type, description, tags, app, .. } = metadata;
        let [content_type, description, tags, app] =
            [content_type, description, tags, app].map(|it| it.as_deref().unwrap_or_default());
        Self::new(md5, &json!([comparable_type(content_type), description, tag_set(tags), app]))
    }

    pub(super) fn for_config(live: &CurrentConfig) -> Self {
        Self::from_metadata(&live.md5().unwrap_or_default(), &live.metadata())
    }

    pub(super) fn for_namespace(namespace: &Namespace) -> Self {
        Self::new("", &json!([namespace.name, namespace.description]))
    }

    pub(super) fn for_beta(GrayRelease { rule, content, .. }: &GrayRelease) -> Self {
        let (GrayRule::Beta(clients) | GrayRule::Tag(clients) | GrayRule::Labels(clients)) = rule;
        Self::new(&Md5::compute(content.as_bytes()).to_string(), &json!(clients))
    }

    /// Returns the fingerprint of an instance. It includes the health only if there is no health
    /// check, because each cluster runs its checks independently.
    pub(super) fn for_instance(instance: &Instance) -> Self {
        let check = checkers::comparable(&instance.cluster)
            .map(|check| short_hash(&json!([check, checkers::fixed_health(instance)])));
        Self::new("", &instance.attributes()).with_check(check.as_deref())
    }

    /// Returns the part for the health check of an instance.
    pub(super) fn check(&self) -> Option<&str> {
        self.0.split(':').nth(2)
    }

    pub(super) fn with_check(&self, check: Option<&str>) -> Self {
        Self(self.0.split(':').take(2).chain(check).collect::<Vec<_>>().join(":"))
    }
}

fn short_hash(value: &Value) -> String {
    Md5::compute(value.to_string().as_bytes()).to_string().chars().take(ATTRIBUTE_DIGITS).collect()
}

/// Returns the content type name that the APIs accept for a stored type. SQL scripts that seed a
/// Nacos database contain variants such as `yml`.
pub(super) fn canonical_type(stored: &str) -> &'static str {
    ContentType::parse_alias(stored).unwrap_or_default().as_str()
}

/// Returns the content type to use in comparisons. TOML counts as text, because Nacos before 2.3
/// stores it as text.
pub(super) fn comparable_type(stored: &str) -> &'static str {
    match canonical_type(stored) {
        "toml" => "text",
        name => name,
    }
}

pub(super) fn tag_set(tags: &str) -> BTreeSet<&str> {
    tags.split(',').map(str::trim).filter(|tag| !tag.is_empty()).collect()
}

/// The state of an item in one of the two clusters.
pub(super) enum MigrationItem {
    Namespace(Namespace),
    Config(CurrentConfig),
    Beta(GrayRelease),
    Instance(Instance, Box<NacosService>),
}

impl MigrationItem {
    pub(super) fn fingerprint(&self) -> Fingerprint {
        match self {
            Self::Namespace(namespace) => Fingerprint::for_namespace(namespace),
            Self::Config(live) => Fingerprint::for_config(live),
            Self::Beta(release) => Fingerprint::for_beta(release),
            Self::Instance(instance, _) => Fingerprint::for_instance(instance),
        }
    }

    /// Returns the attributes of an item that has no history, so that the values that a conflict
    /// overwrites can be logged.
    pub(super) fn attributes(&self) -> Option<Value> {
        match self {
            Self::Namespace(it) => Some(json!({"name": it.name, "description": it.description})),
            Self::Instance(it, _) => {
                Some(json!({"weight": it.weight, "enabled": it.is_enabled, "metadata": it.metadata,
                    "healthy": it.is_healthy, "checker": it.cluster.checker.get("type")}))
            }
            Self::Config(_) | Self::Beta(_) => None,
        }
    }

    /// Reads one item. Returns `None` only if the server confirms that it does not exist.
    pub(super) async fn read(
        server: &NacosClient,
        key: &ItemKey,
    ) -> Result<Option<Self>, NacosApiError> {
        Ok(match key {
            ItemKey::Namespace(id) => server.namespaces().await?.remove(id).map(Self::Namespace),
            ItemKey::Config(name) => {
                let live = server.config(name).await?;
                live.content().is_some().then_some(Self::Config(live))
            }
            ItemKey::Beta(name) => server.beta(name).await?.map(Self::Beta),
            ItemKey::Instance(name, address) => {
                let Some(service) = server.service(name).await? else { return Ok(None) };
                let instance = service.persistent().find(|it| it.address() == *address).cloned();
                instance.map(|instance| Self::Instance(instance, Box::new(service)))
            }
        })
    }

    /// Replaces `old` with `new` on `server`. `None` means that the item does not exist.
    pub(super) async fn write(
        server: &NacosClient,
        key: &ItemKey,
        old: Option<&Self>,
        new: Option<&Self>,
    ) -> Result<()> {
        match (key, old, new) {
            (ItemKey::Namespace(id), _, Some(Self::Namespace(namespace))) => {
                server.put_namespace(id, namespace, old.is_some()).await?;
            }
            (ItemKey::Namespace(id), _, None) => server.delete_namespace(id).await?,
            (ItemKey::Config(name), _, Some(Self::Config(source))) => {
                if source.is_decrypted() {
                    bail!(DECRYPTED_CONFIG);
                }
                let absent = CurrentConfig::default();
                let target = if let Some(Self::Config(target)) = old { target } else { &absent };
                let content = source.content().context("the configuration has no content")?;
                server.publish(name, content, &metadata_to_write(source, target), target).await?;
            }
            (ItemKey::Config(name), Some(Self::Config(target)), None) => {
                server.delete_config(name, target.md5().as_deref()).await?;
            }
            (ItemKey::Beta(name), _, Some(Self::Beta(release))) => {
                if release.data_key.is_none() {
                    bail!(HIDDEN_DATA_KEY);
                }
                server.publish_gray(name, release).await?;
            }
            (ItemKey::Beta(name), _, None) => server.stop_beta(name).await?,
            (ItemKey::Instance(..), _, Some(Self::Instance(instance, service))) => {
                services::sync_instance(server, instance, service).await?;
            }
            (ItemKey::Instance(name, _), Some(Self::Instance(target, _)), None) => {
                server.send_instance(Method::DELETE, name, target).await?;
            }
            _ => bail!("internal error: {key} has a value of another kind"),
        }
        Ok(())
    }
}

/// Returns the metadata for publishing `source` over `target`. Empty fields are sent too, so that they are
/// cleared. The fields that some API versions omit keep the target's value.
fn metadata_to_write(source: &CurrentConfig, target: &CurrentConfig) -> FileMetadata {
    let source = source.metadata();
    let target = target.metadata();
    let content_type = match (
        source.content_type.as_deref().map(canonical_type),
        target.content_type.as_deref(),
    ) {
        (Some("text"), Some("toml")) => Some("toml"),
        (source_type, _) => source_type,
    };
    FileMetadata {
        content_type: content_type.map(str::to_owned),
        description: Some(source.description.unwrap_or_default()),
        tags: Some(source.tags.unwrap_or_default()),
        app: Some(source.app.unwrap_or_default()),
        r#use: source.r#use.or(target.r#use),
        effect: source.effect.or(target.effect),
        schema: source.schema.or(target.schema),
        encrypted_data_key: Some(source.encrypted_data_key.unwrap_or_default()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::lenient_serde::from_object;

    #[test]
    fn metadata_keeps_fields_that_the_source_omits() {
        let source =
            from_object::<CurrentConfig>(&json!({"type": "yml", "desc": null, "configTags": "a"}));
        let target = from_object::<CurrentConfig>(
            &json!({"type": "text", "desc": "old", "use": "u", "configTags": "b"}),
        );
        let FileMetadata { content_type, description, tags, r#use, .. } =
            metadata_to_write(&source, &target);
        let expected = ["yaml", "", "a", "u"].map(|it| Some(it.to_owned()));
        assert_eq!([content_type, description, tags, r#use], expected);
    }

    #[test]
    fn fingerprint_ignores_tag_order_and_toml_stored_as_text() {
        let [text, toml, yaml] =
            [("text", "a,b"), ("toml", "b, a"), ("yaml", "a,b")].map(|(kind, tags)| {
                from_object::<CurrentConfig>(
                    &json!({"content": "x", "type": kind, "configTags": tags}),
                )
            });
        assert_eq!(Fingerprint::for_config(&text), Fingerprint::for_config(&toml));
        assert_ne!(Fingerprint::for_config(&text), Fingerprint::for_config(&yaml));
        assert_eq!(metadata_to_write(&text, &toml).content_type.as_deref(), Some("toml"));
    }
}
