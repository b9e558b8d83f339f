//! Pairs configs that are named after their namespaces, such as `orders-staging.yaml` and
//! `orders-prod.yaml`.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::key::{KeyBounds, NamespaceId};
use serde::{Deserialize, Serialize};

use crate::auth::Caller;
use crate::domain::operation::config_kind::ConfigKind;
use crate::domain::operation::query_snapshot::QuerySnapshot;

/// Two configs of one group that correspond although their data IDs differ.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ProfilePair {
    pub group: String,
    /// Data ID in the source namespace.
    pub source: String,
    /// Data ID in the target namespace.
    pub target: String,
}

/// The response of `GET /quorate/v1/configs/pairs`.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ProfilePairs {
    pub pairs: Vec<ProfilePair>,
}

struct PairedNamespace<'a> {
    /// The ID and the display name.
    suffixes: Vec<&'a str>,
    /// The group and the data ID of each config.
    configs: BTreeSet<(&'a str, &'a str)>,
}

/// Returns the pairs among the configs that the caller may see. Blocking.
pub(crate) fn find(
    QuerySnapshot { state }: &QuerySnapshot,
    caller: &Caller,
    namespaces: &[NamespaceId; 2],
) -> ProfilePairs {
    let [source, target] = namespaces.each_ref().map(|id| {
        let keys = state.configs_between(KeyBounds::default(), Some(id)).map(|(key, _)| key);
        let visible = keys.filter(|key| {
            caller.can_list_masked(key) && ConfigKind::by_name(key.parts()) == ConfigKind::Ordinary
        });
        let display_name = state.namespace(id).map(|it| &*it.name);
        PairedNamespace {
            suffixes: display_name.into_iter().chain([id.as_str()]).collect(),
            configs: visible.map(|key| (key.group(), key.data_id())).collect(),
        }
    });
    ProfilePairs { pairs: pair(&source, &target) }
}

fn pair(source: &PairedNamespace<'_>, target: &PairedNamespace<'_>) -> Vec<ProfilePair> {
    let mut candidates = BTreeSet::new();
    for &(group, data_id) in source.configs.difference(&target.configs) {
        let Some((name, extension)) = data_id.rsplit_once('.') else { continue };
        for stem in source.suffixes.iter().filter_map(|it| name.strip_suffix(it)?.strip_suffix('-'))
        {
            let others = target.suffixes.iter().map(|it| format!("{stem}-{it}.{extension}"));
            let unmatched = others.filter(|it| {
                target.configs.contains(&(group, it)) && !source.configs.contains(&(group, it))
            });
            candidates.extend(unmatched.map(|other| (group, [data_id.to_owned(), other])));
        }
    }
    let mut uses = BTreeMap::<_, usize>::new();
    for (group, names) in &candidates {
        names.iter().for_each(|name| *uses.entry((group, name)).or_default() += 1);
    }
    let unique = candidates
        .iter()
        .filter(|(group, names)| names.iter().all(|name| uses.get(&(group, name)) == Some(&1)));
    let all = unique.cloned();
    all.map(|(group, [source, target])| ProfilePair { group: group.to_owned(), source, target })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unique_files_without_counterpart_are_paired() {
        for (sources, targets, expected) in [
            ("a-b-staging.yaml", "a-b-prod.yaml", 1),
            ("a-s1.yaml b-staging.json", "a-prod.yaml b-p1.json", 2),
            ("a-staging.yaml", "a-prod.yml b-prod.yaml a-dev.yaml other/a-prod.yaml", 0),
            ("a-staging.yaml", "a-prod.yaml a-staging.yaml", 0),
            ("a-staging.yaml a-prod.yaml", "a-prod.yaml", 0),
            ("a-staging.yaml", "a-prod.yaml a-p1.yaml", 0),
            ("a-staging.yaml a-s1.yaml", "a-prod.yaml", 0),
            ("astaging.yaml a-staging", "aprod.yaml a-prod", 0),
        ] {
            let side = |suffixes, names: &'static str| PairedNamespace {
                suffixes,
                configs: names
                    .split(' ')
                    .map(|it| it.split_once('/').unwrap_or(("g", it)))
                    .collect(),
            };
            let pairs =
                pair(&side(vec!["s1", "staging"], sources), &side(vec!["p1", "prod"], targets));
            assert_eq!(pairs.len(), expected, "{sources} and {targets}");
        }
    }
}
