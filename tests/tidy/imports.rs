//! Parses the imports of a Rust file, for the checks of import cycles and layers. Paths are
//! relative to the crate root.

/// The folder of the server's binary, below `src`. Its modules and the library's have distinct names.
pub(super) const BINARY: &str = "bin/quorate/";

/// Converts `a/b.rs` to `a::b`.
pub(super) fn module_of(path: &str) -> Vec<String> {
    path.trim_start_matches(BINARY).trim_end_matches(".rs").split('/').map(str::to_owned).collect()
}

/// Returns every `crate::`, `super::` and `self::` path in a file, with use trees expanded. Unit
/// tests are exempt.
pub(super) fn imported_paths(text: &str, module: &[String]) -> Vec<Vec<String>> {
    let text = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    let code = text.lines().filter(|line| !line.trim_start().starts_with("//"));
    let code = code.collect::<Vec<_>>().join("\n");
    let (mut found, mut rest) = (Vec::new(), code.as_str());
    while let Some((before, more)) = rest.split_once("::") {
        let is_end = |character: char| !character.is_alphanumeric() && character != '_';
        let base = match before.rsplit(is_end).next() {
            Some("crate") => Default::default(),
            Some("self") => module,
            Some("super") => parent(module),
            _ => {
                rest = more;
                continue;
            }
        };
        rest = expand_use_tree(base, more, &mut found);
    }
    found
}

fn parent(module: &[String]) -> &[String] {
    module.split_last().map_or(Default::default(), |(_, parent)| parent)
}

/// Expands one path or use tree into `found`, and returns the remaining text.
fn expand_use_tree<'a>(prefix: &[String], text: &'a str, found: &mut Vec<Vec<String>>) -> &'a str {
    let text = text.trim_start();
    if let Some(mut list) = text.strip_prefix('{') {
        while !list.trim_start().starts_with('}') {
            let rest = expand_use_tree(prefix, list, found);
            // Skip an `as` alias.
            list = match rest.find([',', '}']) {
                Some(end) => rest.split_at(end).1.trim_start_matches(','),
                None => "}",
            };
        }
        return list.trim_start().strip_prefix('}').unwrap_or_default();
    }
    let end = text.find(|character: char| !character.is_alphanumeric() && character != '_');
    let (name, rest) = text.split_at(end.unwrap_or(text.len()));
    let path = match name {
        "super" => parent(prefix).to_vec(),
        "self" => prefix.to_vec(),
        _ => [prefix, &[name.to_owned()]].concat(),
    };
    if let Some(more) = rest.strip_prefix("::") {
        return expand_use_tree(&path, more, found);
    }
    found.push(path);
    rest
}

#[test]
fn import_parser_expands_use_trees() {
    let text = "use crate::a::{self, b::{c, D as E}};\nuse super::{f, super::g};\n// crate::no\n\
                let x = super::h::i(crate::j);\n#[cfg(test)]\nmod tests {\n    use super::*;";
    let found = imported_paths(text, &module_of("http/v1/get.rs"));
    let found: Vec<_> = found.iter().map(|path| path.join("::")).collect();
    let expected = ["a", "a::b::c", "a::b::D", "http::v1::f", "http::g", "http::v1::h::i", "j"];
    assert_eq!(found, expected);
}
