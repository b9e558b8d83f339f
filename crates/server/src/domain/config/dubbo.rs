//! Recognizes the configs that Dubbo's `NacosMetadataReport` publishes at run time.
//!
//! They describe the running providers, so neither a repository nor an earlier revision knows their
//! correct content, and a new consumer finds no provider without them. They are ordinary configs for
//! everything but `apply` and the deletions of a restore.

use quorate_core::content::ContentType;

/// The group of the configs that map an interface to the applications that provide it.
const MAPPING_GROUP: &str = "mapping";

/// The length of a metadata revision, which is an MD5. Dubbo uses it as the group.
const REVISION_DIGITS: usize = 32;

/// The endings of the data IDs that operators write: Dubbo's settings and governance rules.
const OPERATOR_SUFFIXES: [&str; 9] = [
    "dubbo.properties",
    ".configurators",
    ".routers",
    ".affinity-router",
    ".condition-router",
    ".script-router",
    ".tag-router",
    ".migration",
    ".MESHAPPRULE",
];

/// Returns whether a name is that of an interface's mapping, of a service definition
/// (`INTERFACE:VERSION:GROUP:SIDE:APPLICATION`), or of an application's metadata at a revision.
pub fn is_published_by_dubbo([_, group, data_id]: [&str; 3]) -> bool {
    let is_mapping = group == MAPPING_GROUP && is_interface_name(data_id);
    let is_definition = data_id.contains(":provider:") || data_id.contains(":consumer:");
    let is_revision =
        group.len() == REVISION_DIGITS && group.bytes().all(|it| it.is_ascii_hexdigit());
    (is_mapping || is_definition || is_revision)
        && !OPERATOR_SUFFIXES.iter().any(|suffix| data_id.ends_with(suffix))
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
    use super::*;

    #[test]
    fn only_names_of_metadata_report_are_recognized() {
        let revision = "0123456789abcdef0123456789abcdef";
        for (group, data_id, expected) in [
            ("mapping", "com.acme.Orders", true),
            ("mapping", "com.acme.v2.API", true),
            ("mapping", "com.acme.Properties", true),
            ("mapping", "Greeter", true),
            ("dubbo", "com.acme.Orders:::provider:shop", true),
            ("custom", "com.acme.Orders:1.0:eu:consumer:edge-router", true),
            (revision, "shop", true),
            ("mapping", "routes.yaml", false),
            ("mapping", "Routes.YAML", false),
            ("mapping", "Routes.conf", false),
            ("mapping", "my-app.Routes", false),
            ("mapping", "a..B", false),
            ("dubbo", "com.acme.Orders", false),
            ("dubbo", "com.acme.Orders:provider:.configurators", false),
            ("dubbo", "com.acme.Orders:consumer:eu.condition-router", false),
            (revision, "dubbo.properties", false),
            (&revision[1..], "shop", false),
            (&format!("{revision}0"), "shop", false),
            (&revision.replace('f', "g"), "shop", false),
        ] {
            let found = is_published_by_dubbo(["prod", group, data_id]);
            assert_eq!(found, expected, "{group}/{data_id}");
        }
    }
}
