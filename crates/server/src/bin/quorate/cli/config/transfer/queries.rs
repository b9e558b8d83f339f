//! Selects the part of the server's state that a plan of `apply` or `config import` reads.

use quorate::codec::form::encoded;
use quorate::domain::operation::config_kind::ConfigKind;

use super::input::TransferInput;

/// Maximum number of configurations in one namespace that are requested by name. For more, a list of
/// the namespace usually takes fewer requests.
const MAX_NAMED_CONFIGS: usize = 500;
/// The length after which a query takes no more names. Proxies often limit a URL to 8 KiB.
const MAX_QUERY_BYTES: usize = 3000;

/// Returns the queries that select the input's configurations, for the routes that list configurations
/// and apply records. Each ends in `&`.
pub(super) fn of(input: &TransferInput, prunes: bool) -> Vec<String> {
    let mut queries = Vec::new();
    for namespace in &input.namespaces {
        let names: Vec<_> = input.configs.keys().filter(|it| it.namespace == *namespace).collect();
        // A stale list would make a file look as if it were already published.
        let whole = format!("consistency=linearizable&namespace={}&", encoded(namespace));
        // The checks of an AI registry document also read the related documents.
        let has_registry = names.iter().any(|it| ConfigKind::by_name(it.parts()).is_registry());
        if prunes || has_registry || names.len() > MAX_NAMED_CONFIGS {
            queries.push(whole);
            continue;
        }
        // A namespace with nothing left to publish gets no query. Its ID may be invalid, which would
        // fail the request.
        let mut lists: Vec<String> = Vec::new();
        for name in names {
            let item = format!("{}/{}", encoded(&name.group), encoded(&name.name));
            match lists.last_mut().filter(|list| list.len() < MAX_QUERY_BYTES) {
                Some(list) => list.extend([",", item.as_str()]),
                None => lists.push(item),
            }
        }
        queries.extend(lists.iter().map(|list| format!("{whole}configs={list}&")));
    }
    queries
}
