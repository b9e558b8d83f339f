//! Names of configurations and services: `NAMESPACE/GROUP/NAME`. Only a service name can contain a
//! slash.

use std::fmt;

use anyhow::{Result, bail};
use quorate::api::native_types::config::ConfigName;
use quorate::api::native_types::service::ServiceName;
use quorate::codec::form::encoded;
use quorate::codec::shell;

/// The default namespace.
pub(crate) const DEFAULT_NAMESPACE: &str = "public";

/// The default group.
pub(crate) const DEFAULT_GROUP: &str = "DEFAULT_GROUP";

/// The full name of a configuration or a service.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ResourceName {
    pub(crate) namespace: String,
    pub(crate) group: String,
    pub(crate) name: String,
}

impl ResourceName {
    pub(crate) fn new(namespace: &str, group: &str, name: &str) -> Self {
        let [namespace, group, name] = [namespace, group, name].map(str::to_owned);
        Self { namespace, group, name }
    }

    /// Returns the arguments that name the resource in a printed command.
    pub(crate) fn to_shell_words(&self) -> String {
        if !self.namespace.starts_with('-') {
            return shell::quote(&self.to_string());
        }
        // An argument that starts with a dash would be read as a flag.
        let namespace = shell::option("-n", &self.namespace);
        let name = shell::quote(&format!("{}/{}", self.group, self.name));
        format!("{name} {namespace}")
    }

    pub(crate) fn parts(&self) -> [&str; 3] {
        [&self.namespace, &self.group, &self.name]
    }

    /// Parses `[[NAMESPACE/]GROUP/]NAME`.
    ///
    /// # Errors
    /// The text has too many parts, or a blank one.
    pub(crate) fn parse(text: &str, namespace: &str) -> Result<Self> {
        let parsed = match text.split('/').collect::<Vec<_>>()[..] {
            [name] => Self::new(namespace, DEFAULT_GROUP, name),
            [group, name] => Self::new(namespace, group, name),
            [namespace, group, name] => Self::new(namespace, group, name),
            _ => bail!("invalid name {text:?}: expected [[NAMESPACE/]GROUP/]NAME"),
        };
        if [&parsed.namespace, &parsed.group, &parsed.name]
            .iter()
            .any(|part| part.trim().is_empty())
        {
            bail!("invalid name {text:?}: the namespace, group and name cannot be blank");
        }
        Ok(parsed)
    }

    /// Parses the name of a service. In the three-part form, the last part can contain slashes.
    pub(crate) fn parse_service(text: &str, namespace: &str) -> Result<Self> {
        match text.splitn(3, '/').collect::<Vec<_>>()[..] {
            [namespace, group, name] if name.contains('/') => Ok(Self::new(namespace, group, name)),
            _ => Self::parse(text, namespace),
        }
    }

    /// Returns the query parameters for a Quorate route. `name` is the parameter that carries the
    /// data ID or service name, such as `dataId`.
    pub(crate) fn query(&self, name: &str) -> String {
        let [namespace, group, value] =
            [&self.namespace, &self.group, &self.name].map(|it| encoded(it));
        format!("namespace={namespace}&group={group}&{name}={value}")
    }

    /// Returns the query parameters for a Nacos v3 route. `name` is the parameter that carries the
    /// data ID or service name, such as `dataId`.
    pub(crate) fn v3_query(&self, name: &str) -> String {
        let [namespace, group, value] =
            [&self.namespace, &self.group, &self.name].map(|it| encoded(it));
        format!("namespaceId={namespace}&groupName={group}&{name}={value}")
    }

    /// Returns the error message for a missing `kind`, such as "configuration" or "service".
    pub(crate) fn not_found(&self, kind: &str) -> String {
        let Self { namespace, group, name } = self;
        format!("{kind} {name:?} not found in namespace {namespace:?}, group {group:?}")
    }
}

impl From<&ConfigName> for ResourceName {
    fn from(ConfigName { namespace, group, data_id }: &ConfigName) -> Self {
        Self::new(namespace, group, data_id)
    }
}

impl From<&ServiceName> for ResourceName {
    fn from(ServiceName { namespace, group, name }: &ServiceName) -> Self {
        Self::new(namespace, group, name)
    }
}

impl From<&ResourceName> for ConfigName {
    fn from(name: &ResourceName) -> Self {
        let ResourceName { namespace, group, name } = name.clone();
        Self { namespace, group, data_id: name }
    }
}

impl fmt::Display for ResourceName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}", self.namespace, self.group, self.name)
    }
}

/// Checks that `content` can be published.
///
/// # Errors
/// The content is blank.
pub(crate) fn check_content(name: &ResourceName, content: &str) -> Result<()> {
    if content.trim().is_empty() {
        bail!("{name} is empty: a configuration must have content");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_uses_defaults_for_omitted_parts() {
        for (text, expected) in [
            ("app.yaml", "dev/DEFAULT_GROUP/app.yaml"),
            ("orders/app.yaml", "dev/orders/app.yaml"),
            ("prod/orders/app.yaml", "prod/orders/app.yaml"),
        ] {
            assert_eq!(ResourceName::parse(text, "dev").unwrap().to_string(), expected);
        }
        for invalid in ["", "/a", "a/", "a//b", "a/b/c/d", " "] {
            assert!(ResourceName::parse(invalid, "dev").is_err(), "{invalid:?}");
        }
        let service = ResourceName::parse_service("dev/G/a/b", "").unwrap();
        assert_eq!((&*service.group, &*service.name), ("G", "a/b"));
        let name = ResourceName::new("public", "a&b", "测");
        assert_eq!(name.query("dataId"), "namespace=public&group=a%26b&dataId=%E6%B5%8B");
    }
}
