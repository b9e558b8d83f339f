//! Recognizes the configs that Dubbo for Java and dubbo-go publish at run time, by name and content.
//!
//! They describe the running providers, so neither a repository nor an earlier revision knows their
//! correct content, and a new consumer finds no provider without them. `apply` and restores leave
//! them alone, and a policy can exempt Dubbo's own writes. The formats are those of
//! `NacosMetadataReport` in Dubbo 3.3.6, and of `metadata/report/nacos` in dubbo-go 3.1.0 to 3.3.3.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::content::ContentType;
use quorate_core::key::GroupKey;
use quorate_core::model::config::ConfigEntry;
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};

/// The group of the configs that map an interface to the applications that provide it.
const MAPPING_GROUP: &str = "mapping";

/// The lengths of a hexadecimal revision: an MD5 in Java and dubbo-go 3.3.3, and a SHA-512 in
/// dubbo-go 3.3.2.
const HEX_REVISION_DIGITS: [usize; 2] = [32, 128];

/// The revision of an application without services, which dubbo-go omits from the content.
const EMPTY_REVISION: &str = "0";

/// Maximum size of a mapping or a consumer's definition. It bounds the memory for their parts.
const MAX_LIST_BYTES: usize = 256 * 1024;

/// Returns whether Dubbo could have published a config with this name. Only the content of such a
/// config needs to be read.
pub fn has_dubbo_name(name: [&str; 3]) -> bool {
    DubboName::readings(name).next().is_some()
}

/// Returns whether a config has one of Dubbo's names, and content that agrees with that name.
/// Unknown keys are allowed, so that the data of a newer Dubbo is not pruned.
pub fn is_published_by_dubbo(name: [&str; 3], content: &str) -> bool {
    DubboName::readings(name).any(|it| it.agrees_with(content))
}

/// Like [`is_published_by_dubbo`], for a stored config.
pub(crate) fn is_dubbo_data(key: &GroupKey, entry: &ConfigEntry) -> bool {
    let name = key.parts();
    has_dubbo_name(name)
        && str::from_utf8(&entry.content()).is_ok_and(|it| is_published_by_dubbo(name, it))
}

/// Returns whether Dubbo itself could make a write. `None` stands for a config that does not exist.
pub(crate) fn is_dubbo_write(name: [&str; 3], stored: Option<&str>, next: Option<&str>) -> bool {
    DubboName::readings(name).any(|name| {
        let is_exact = |content: &str| name.agrees_with(content) && name.has_known_keys(content);
        let is_allowed = match (name, stored, next) {
            (DubboName::Mapping, Some(stored), Some(next)) => keeps_applications(stored, next),
            // A deleted mapping loses all of its names.
            (DubboName::Mapping, _, None) => false,
            _ => true,
        };
        stored.into_iter().chain(next).all(is_exact) && is_allowed
    })
}

/// What a name says about the content, if Dubbo has chosen it.
#[derive(Clone, Copy)]
enum DubboName<'a> {
    /// `mapping/INTERFACE`
    Mapping,
    /// `REVISION/APPLICATION`. dubbo-go also publishes a copy as `GROUP/APPLICATION:REVISION`.
    Metadata { application: &'a str, revision: &'a str },
    /// `GROUP/INTERFACE:VERSION:SERVICE_GROUP:SIDE:APPLICATION`
    Definition(DefinitionName<'a>),
}

#[derive(Clone, Copy)]
struct DefinitionName<'a> {
    interface: &'a str,
    version: &'a str,
    group: &'a str,
    side: &'a str,
    /// dubbo-go 3.1 and 3.2 omit it.
    application: Option<&'a str>,
}

impl<'a> DubboName<'a> {
    /// Returns every way to read a name, because the metadata center's group is configurable.
    fn readings([_, group, data_id]: [&'a str; 3]) -> impl Iterator<Item = Self> {
        let mapping =
            (group == MAPPING_GROUP && is_interface_name(data_id)).then_some(Self::Mapping);
        let metadata = [Some((data_id, group)), data_id.rsplit_once(':')].into_iter().flatten();
        let metadata = metadata
            .filter(|(_, revision)| is_revision(revision))
            .map(|(application, revision)| Self::Metadata { application, revision });
        let definition = DefinitionName::parse(data_id).map(Self::Definition);
        mapping.into_iter().chain(metadata).chain(definition)
    }

    fn agrees_with(self, content: &str) -> bool {
        match self {
            Self::Mapping => {
                content.len() <= MAX_LIST_BYTES
                    && content.split(',').all(|it| is_application_name(it.trim()))
            }
            Self::Metadata { application, revision } => {
                parse_object(content).is_some_and(|found: ApplicationMetadata| {
                    is_stored_as(&found.app, application)
                        && found.revision.as_deref().unwrap_or(EMPTY_REVISION) == revision
                })
            }
            Self::Definition(name) if name.is_provider() => parse_object(content)
                .is_some_and(|found: ProviderDefinition| name.agrees_with(&found.parameters)),
            Self::Definition(name) => parse_object(content)
                .is_some_and(|found: ServiceParameters| name.agrees_with(&found)),
        }
    }

    /// Returns whether the content has no top-level key that an application could read as a setting.
    fn has_known_keys(self, content: &str) -> bool {
        match self {
            Self::Mapping => true,
            Self::Metadata { .. } => {
                parse_object::<BTreeMap<MetadataKey, IgnoredAny>>(content).is_some()
            }
            Self::Definition(name) if name.is_provider() => {
                parse_object::<BTreeMap<DefinitionKey, IgnoredAny>>(content).is_some()
            }
            // These are the parameters of the consumer's URL, which can have any names.
            Self::Definition(_) => {
                content.len() <= MAX_LIST_BYTES
                    && parse_object::<BTreeMap<String, String>>(content).is_some()
            }
        }
    }
}

impl<'a> DefinitionName<'a> {
    fn parse(data_id: &'a str) -> Option<Self> {
        let mut parts = data_id.split(':');
        let name = Self {
            interface: parts.next().filter(|it| !it.is_empty())?,
            version: parts.next()?,
            group: parts.next()?,
            side: parts.next().filter(|it| matches!(*it, "provider" | "consumer"))?,
            application: parts.next(),
        };
        parts.next().is_none().then_some(name)
    }

    fn is_provider(self) -> bool {
        self.side == "provider"
    }

    fn agrees_with(self, found: &ServiceParameters) -> bool {
        // dubbo-go 3.1 and 3.2 name a service without a group as if it were in the group "dubbo".
        let is_default_group =
            self.application.is_none() && self.group == "dubbo" && found.group.is_empty();
        is_stored_as(&found.interface, self.interface)
            && is_stored_as(&found.version, self.version)
            && (is_stored_as(&found.group, self.group) || is_default_group)
            && found.side == self.side
            && self.application.is_none_or(|it| is_stored_as(&found.application, it))
    }
}

/// The fields of an application's metadata that its name repeats.
#[derive(Deserialize)]
struct ApplicationMetadata {
    app: String,
    revision: Option<String>,
}

#[derive(Deserialize, PartialEq, Eq, PartialOrd, Ord)]
#[serde(rename_all = "camelCase")]
enum MetadataKey {
    App,
    Revision,
    Services,
    Tag,
    LastUpdatedTime,
}

#[derive(Deserialize)]
struct ProviderDefinition {
    parameters: ServiceParameters,
}

#[derive(Deserialize, PartialEq, Eq, PartialOrd, Ord)]
#[serde(rename_all = "camelCase")]
enum DefinitionKey {
    Annotations,
    CanonicalName,
    CodeSource,
    Methods,
    Parameters,
    Types,
    UniqueId,
}

/// The parameters of a service's URL that the name of its definition repeats.
#[derive(Default, Deserialize)]
#[serde(default)]
struct ServiceParameters {
    interface: String,
    version: String,
    group: String,
    side: String,
    application: String,
}

/// Parses a JSON object. Serde would also read a struct from an array.
fn parse_object<T: DeserializeOwned>(content: &str) -> Option<T> {
    content.trim_start().starts_with('{').then(|| serde_json::from_str(content).ok()).flatten()
}

/// Returns whether `part` of a config's name stands for `value`. Dubbo replaces the characters that
/// Nacos does not allow in a name.
fn is_stored_as(value: &str, part: &str) -> bool {
    value.replace('$', "___").replace('/', "-") == part
}

/// Returns whether a text is a hexadecimal revision, or the sum of checksums that dubbo-go uses up to
/// 3.3.1.
fn is_revision(text: &str) -> bool {
    let is_hex = HEX_REVISION_DIGITS.contains(&text.len())
        && text.bytes().all(|it| matches!(it, b'0'..=b'9' | b'a'..=b'f'));
    is_hex || text.parse::<u64>().is_ok()
}

fn is_application_name(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|it| it.is_alphanumeric() || matches!(it, '-' | '.' | '_'))
}

/// Returns whether a mapping still has all of its names. dubbo-go does not trim them, so a name that
/// gains white space is lost.
fn keeps_applications(stored: &str, next: &str) -> bool {
    next.len() <= MAX_LIST_BYTES && {
        let next: BTreeSet<_> = next.split(',').collect();
        stored.split(',').all(|name| next.contains(name) || next.contains(name.trim()))
    }
}

/// Returns whether a data ID names a Java type, such as `com.acme.Orders`. A file name such as
/// `routes.yaml` consists of identifiers too, but its last one has no capital letter.
fn is_interface_name(data_id: &str) -> bool {
    let is_identifier = |part: &str| {
        part.starts_with(|it: char| !it.is_numeric())
            && part.chars().all(|it| it.is_alphanumeric() || matches!(it, '_' | '$'))
    };
    let simple_name = data_id.rsplit('.').next().unwrap_or_default();
    let is_capitalized_extension = !simple_name.contains(char::is_lowercase)
        && ContentType::parse_alias(&simple_name.to_lowercase()).is_some();
    data_id.split('.').all(is_identifier)
        && simple_name.contains(char::is_uppercase)
        && !is_capitalized_extension
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    const RECORDED: &str = include_str!("../../../../../tests/fixtures/dubbo/published.txt");
    const MAPPING: [&str; 3] = ["prod", "mapping", "com.acme.Orders"];

    fn name(path: &str) -> [&str; 3] {
        let (group, data_id) = path.split_once('/').unwrap();
        ["prod", group, data_id]
    }

    fn recorded() -> Vec<([&'static str; 3], &'static str)> {
        let lines = RECORDED.lines().filter(|line| !line.starts_with('#'));
        let split = lines.map(|line| line.split_once(' ').unwrap());
        let all: Vec<_> = split.map(|(path, content)| (name(path), content)).collect();
        assert!(all.len() >= 12);
        all
    }

    fn recorded_json() -> impl Iterator<Item = ([&'static str; 3], &'static str)> {
        recorded().into_iter().filter(|(name, _)| name[1] != MAPPING_GROUP)
    }

    #[test]
    fn recorded_data_can_be_created_and_published_again() {
        for (name, content) in recorded() {
            assert!(has_dubbo_name(name) && is_published_by_dubbo(name, content), "{name:?}");
            assert!(is_dubbo_write(name, None, Some(content)), "{name:?}");
            assert!(is_dubbo_write(name, Some(content), Some(content)), "{name:?}");
            assert_eq!(is_dubbo_write(name, Some(content), None), name[1] != MAPPING_GROUP);
        }
    }

    #[test]
    fn other_content_under_recorded_name_is_neither_recognized_nor_exempt() {
        for (name, content) in recorded() {
            let appended = format!("{content}\nthreads: 8");
            for other in ["", "threads: 8", "a=1", "{}", r#"{"threads": 8}"#, &appended] {
                assert!(!is_published_by_dubbo(name, other), "{name:?}: {other}");
                assert!(!is_dubbo_write(name, Some(content), Some(other)), "{name:?}: {other}");
                assert!(!is_dubbo_write(name, Some(other), Some(content)), "{name:?}: {other}");
                assert!(!is_dubbo_write(name, Some(other), None), "{name:?}: {other}");
            }
        }
    }

    #[test]
    fn content_must_agree_with_every_part_of_name() {
        for ([namespace, group, data_id], content) in recorded_json() {
            let parts: Vec<_> = data_id.split(':').collect();
            for changed in 0..parts.len() {
                let mut parts: Vec<_> = parts.iter().map(|it| (*it).to_owned()).collect();
                parts[changed].push('1');
                let other = parts.join(":");
                assert!(!is_published_by_dubbo([namespace, group, &other], content), "{other}");
            }
            let is_in_any_group = is_published_by_dubbo([namespace, "1", data_id], content);
            assert_eq!(is_in_any_group, parts.len() > 1, "{data_id}");
        }
    }

    #[test]
    fn unknown_key_is_recognized_but_not_exempt() {
        for (name, content) in recorded_json() {
            let mut extended: Value = serde_json::from_str(content).unwrap();
            extended["spring"] = json!({"threads": 8});
            let extended = extended.to_string();
            assert!(is_published_by_dubbo(name, &extended), "{name:?}");
            assert!(!is_dubbo_write(name, None, Some(&extended)), "{name:?}");
            assert!(!is_dubbo_write(name, Some(&extended), Some(content)), "{name:?}");
            assert!(!is_dubbo_write(name, Some(&extended), None), "{name:?}");
        }
    }

    #[test]
    fn lookalikes_are_not_recognized() {
        let nested = format!(r#"{{"app":"a","revision":"7","services":{}"#, "[".repeat(100_000));
        for (path, content, expected) in [
            ("mapping/com.acme.v2.API", "shop, cart\n", true),
            ("mapping/com.acme.Properties", "商店", true),
            ("0/shop", r#"{"app":"shop"}"#, true),
            ("mapping/routes.yaml", "shop", false),
            ("mapping/Routes.YAML", "shop", false),
            ("mapping/my-app.Routes", "shop", false),
            ("mapping/com.acme.Orders", "shop,,cart", false),
            ("dubbo/com.acme.Orders", "shop", false),
            ("G/kafka:consumer:orders.yaml", r#"{"interface":"kafka","side":"consumer"}"#, false),
            ("G/redis:6379", r#"{"app":"redis"}"#, false),
            ("7/a", r#"["a","7"]"#, false),
            ("7/a", r#"{"app":"b","app":"a","revision":"7"}"#, false),
            ("7/a", &nested, false),
            ("v7/a", r#"{"app":"a","revision":"v7"}"#, false),
        ] {
            assert_eq!(is_published_by_dubbo(name(path), content), expected, "{path}");
        }
    }

    #[test]
    fn mapping_may_only_gain_names() {
        for (stored, next, expected) in [
            ("shop", "shop,cart", true),
            ("shop,cart", "cart,pay,shop", true),
            ("shop\n", "shop\n,cart", true),
            ("shop\n", "shop,cart\n", true),
            ("shop", "cart", false),
            ("shop,cart", "shop", false),
            ("shop", "shop2", false),
            ("shop", "shop ,cart", false),
        ] {
            assert_eq!(is_dubbo_write(MAPPING, Some(stored), Some(next)), expected, "{next}");
        }
    }
}
