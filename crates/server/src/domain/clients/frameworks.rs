//! Recognizes the items that Spring and Dubbo request whether or not they exist.

use std::collections::HashSet;

use super::item::{ClientItemKind, ItemName};
use super::spelling::stem;

/// The endings of the data IDs of Dubbo's settings and governance rules.
const DUBBO_SUFFIXES: [&str; 5] =
    ["dubbo.properties", ".configurators", "-router", ".migration", ".MESHAPPRULE"];

/// The service that Dubbo queries at startup to test its connection.
pub(crate) const DUBBO_PROBE: &str = "Dubbo-Nacos-Test";

/// Returns whether an item is a rule, a mapping, the probe or an interface of Dubbo.
pub(crate) fn is_dubbo(ItemName { kind, group, name, .. }: &ItemName) -> bool {
    if *kind == ClientItemKind::Service {
        return name == DUBBO_PROBE
            || name.starts_with("providers:")
            || name.starts_with("consumers:");
    }
    // `vets-router` can be the name of an application, unlike `vets.tag-router`.
    group == "mapping" || name.contains('.') && DUBBO_SUFFIXES.iter().any(|it| name.ends_with(it))
}

/// Returns whether an item holds the rules of Sentinel or the settings of Seata.
pub(crate) fn is_library_config(ItemName { kind, group, name, .. }: &ItemName) -> bool {
    *kind == ClientItemKind::Config
        && (["SENTINEL_GROUP", "SEATA_GROUP"].contains(&group.as_str())
            || stem(name).ends_with("-rules"))
}

/// Returns the interface and the version in `providers:INTERFACE:VERSION:GROUP`.
pub(crate) fn dubbo_interface(name: &str) -> Option<(&str, &str)> {
    let mut parts = name.strip_prefix("providers:")?.split(':');
    parts.next().zip(parts.next()).filter(|_| parts.next().is_some())
}

/// Returns the data IDs that form Spring's pattern: at least two of `app`, `app.yml` and
/// `app-PROFILE.yml`.
pub(crate) fn spring_data_ids<'a>(data_ids: &HashSet<&'a str>) -> HashSet<&'a str> {
    let mut found = HashSet::new();
    for &name in data_ids {
        let extension = name.strip_prefix(stem(name)).filter(|it| !it.is_empty());
        let Some(extension) = extension else { continue };
        let applications = name.match_indices('-').filter_map(|(at, _)| name.get(..at));
        let bases = applications.map(|application| format!("{application}{extension}"));
        for base in bases.chain([stem(name).to_owned()]) {
            found.extend(data_ids.get(base.as_str()).into_iter().flat_map(|base| [name, *base]));
        }
    }
    found
}
