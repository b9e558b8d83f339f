//! Finds the places in a text that define a key, and the scalars that read differently from their source.

use std::collections::BTreeSet;
use std::ops::Range;

use super::error::UnreadableContent;
use super::flat::FlatContent;
use super::key_name::{KeyName, MatchMode};
use super::keys::KeyedText;
use super::profiles;
use super::text::{BOM, line_end, slice};
use super::tree::{SourceNode, SourceTree};

/// Returns where the `text` of a tree defines a key or one that ends with it. Each range is the
/// innermost name. Definitions that a later one overrides are included.
pub(crate) fn definitions(
    tree: &SourceTree<'_>,
    text: &str,
    name: &KeyName,
) -> Result<Vec<Range<usize>>, UnreadableContent> {
    let flat = FlatContent::new(tree)?;
    let matcher = name.matcher(MatchMode::Loose, flat.values.iter().map(|it| &*it.path));
    let mut values = Vec::from_iter(&flat.values);
    let active = &matcher.key.profile;
    if !active.is_empty() {
        let keyed = KeyedText::with_list(&flat, text)?;
        // Otherwise the text is more likely an address or a password.
        let has_profile = keyed.profiles.iter().any(|it| profiles::mentions(it, active));
        let applying = keyed.active_documents(active);
        values.retain(|it| has_profile && applying.contains(&it.document));
    }
    let nodes = values.into_iter().filter_map(|value| {
        let end = matcher.end_in(&value.path)?;
        let last = value.key.and_then(|it| flat.keys.get(it));
        let mut keys = std::iter::successors(last, |it| flat.keys.get(it.parent?));
        // An item of content that is a list has no key.
        Some(keys.find(|it| it.offset < end).or(last).map_or(value.node, |it| it.node))
    });
    let body = text.trim_start_matches(BOM);
    let names = BTreeSet::from_iter(nodes).into_iter().filter_map(|node| {
        let span = &tree.nodes.get(node)?.1.span;
        let source = slice(body, span.clone());
        let name = slice(source, ..line_end(source, 0)).trim_end_matches([':', '=', ' ', '\t']);
        let start = text.len() - body.len() + span.start;
        Some(start..start + name.len())
    });
    Ok(names.collect())
}

/// Iterates over the keys and values that differ from their source, with its range in the `text`.
pub(crate) fn decoded_scalars<'a>(
    tree: &'a SourceTree<'_>,
    text: &'a str,
) -> impl Iterator<Item = (&'a str, Range<usize>)> {
    let start = text.len() - text.trim_start_matches(BOM).len();
    tree.nodes.iter().filter_map(move |(node, layout)| {
        let SourceNode::Scalar(scalar) = node else { return None };
        let span = start + layout.span.start..start + layout.span.end;
        (slice(text, span.clone()) != scalar.value).then_some((&*scalar.value, span))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::document::format::DocumentFormat::{Json, Properties, Toml, Yaml};
    use crate::document::readers;

    #[test]
    fn definitions_are_located_in_every_nesting_and_spelling() {
        let name = KeyName::new("db.pool.max-size");
        for (format, text, expected) in [
            (Yaml, "\u{feff}db:\r\n    pool:\r\n        maxSize: 5\r\n", &["maxSize"][..]),
            (
                Yaml,
                "db: {pool.max_size: [1, 2]}\n---\ndb.pool: {MaxSize: 2}",
                &["pool.max_size", "MaxSize"],
            ),
            (Properties, "# é\napp.db.pool.maxSize = 5", &["app.db.pool.maxSize"]),
            (Json, r#"[{"db": {"pool": {"maxSize" : 5}}}]"#, &["\"maxSize\""]),
            (Toml, "[db.pool]\nmax_size = 5", &["max_size"]),
            (Yaml, "mydb.pool.max-size: 1\ndb.max-size: 1\ndb.pool.max-sizes: 1", &[]),
        ] {
            let tree = readers::tree(Some(format), text.as_bytes()).unwrap();
            let found = definitions(&tree, text, &name).unwrap();
            assert_eq!(Vec::from_iter(found.into_iter().map(|it| slice(text, it))), expected);
        }
    }

    /// Matching from every segment would take hours here, and exceed the time limit of the suite.
    #[test]
    fn key_with_many_segments_is_searched_in_one_pass() {
        let text = format!("{}x=b", "0.".repeat(400_000));
        let tree = readers::tree(Some(Properties), text.as_bytes()).unwrap();
        for (name, count) in [("0.b".to_owned(), 0), (format!("{}x", "0.".repeat(127)), 1)] {
            assert_eq!(definitions(&tree, &text, &KeyName::new(&name)).unwrap().len(), count);
        }
    }
}
