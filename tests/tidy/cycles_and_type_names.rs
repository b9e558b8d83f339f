//! Checks that type names are unique, and that `crates/core` and `crates/raft` have no import
//! cycles between files.

use std::collections::{BTreeMap, BTreeSet};

use super::{File, assert_none, files};

const CRATES: &[&str] = &["crates/core/src/", "crates/raft/src/"];

/// The one allowed cycle: the disk writer thread, the tree that it writes, and the tree's rebuild.
const ALLOWED_CYCLE: &[&str] =
    &["core::store::disk::rebuild", "core::store::disk::sled_tree", "core::store::disk::writer"];

/// Returns a file's module path, such as `raft::peer::codec`, and its code without comments and
/// unit tests.
fn module(file: &File, crates: &[&str]) -> Option<(String, String)> {
    let is_ours = file.is_source() && crates.iter().any(|sources| file.path.starts_with(sources));
    if !is_ours || file.path.contains("/tests") {
        return None;
    }
    let name = file.path.strip_prefix("crates/")?.strip_suffix(".rs")?;
    let code = file.text.split("#[cfg(test)]\nmod tests {").next()?;
    let code: Vec<_> = code.lines().map(|line| line.split("//").next().unwrap_or(line)).collect();
    Some((name.replace("/src/", "/").replace('/', "::"), code.join("\n")))
}

fn modules(crates: &[&str]) -> BTreeMap<String, String> {
    let modules: BTreeMap<_, _> = files().iter().filter_map(|file| module(file, crates)).collect();
    assert!(
        modules.len() > 100,
        "found only {} modules; the source scan may be broken",
        modules.len()
    );
    modules
}

/// Expands the use tree `a::{b::C, d}` to `a::b::C` and `a::d`.
fn expand(tree: &str, into: &mut Vec<String>) {
    let Some((before, inside)) = tree.split_once('{') else {
        into.extend(tree.split_whitespace().next().map(str::to_owned));
        return;
    };
    let inside = inside.rsplit_once('}').map_or(inside, |it| it.0);
    let mut depth = 0;
    let parts = inside.split(|character| {
        depth += i32::from(character == '{') - i32::from(character == '}');
        character == ',' && depth == 0
    });
    for part in parts.filter(|part| !part.trim().is_empty()) {
        expand(&format!("{}{}", before.trim(), part.trim()), into);
    }
}

/// Returns the paths within its own crate that a module refers to, each starting with the crate
/// name.
fn named(module: &str, code: &str) -> Vec<String> {
    let mut names = Vec::new();
    let statements = code.split(';').filter_map(|it| it.rsplit_once("use ").map(|it| it.1));
    statements.for_each(|tree| expand(tree, &mut names));
    let is_path =
        |character: char| character.is_alphanumeric() || character == '_' || character == ':';
    for rest in code.split("crate::").skip(1) {
        let path = rest.split(|character| !is_path(character)).next().unwrap_or_default();
        names.push(format!("crate::{path}"));
    }
    let full = |name: String| {
        let (first, mut rest) = name.split_once("::")?;
        let mut from = match first {
            "crate" => module.split("::").next()?,
            "self" => module,
            "super" => module.rsplit_once("::")?.0,
            _ => return None,
        };
        while let Some(further) = rest.strip_prefix("super::") {
            (from, rest) = (from.rsplit_once("::")?.0, further);
        }
        Some(format!("{from}::{rest}"))
    };
    names.into_iter().filter_map(full).collect()
}

/// Returns the module that defines an item, following re-exports.
fn defining_module<'a>(names: &'a BTreeMap<String, Vec<String>>, name: &str) -> Option<&'a str> {
    let mut path = name;
    loop {
        if let Some((module, own)) = names.get_key_value(path) {
            let item = name.strip_prefix(path)?;
            let reexport = own.iter().find(|it| {
                !item.is_empty() && it.starts_with(&format!("{path}::")) && it.ends_with(item)
            });
            return match reexport {
                Some(further) if further != name => defining_module(names, further),
                _ => Some(module),
            };
        }
        path = path.rsplit_once("::")?.0;
    }
}

#[test]
fn modules_have_no_import_cycles() {
    let modules = modules(CRATES);
    let named: BTreeMap<_, _> =
        modules.iter().map(|(name, code)| (name.clone(), named(name, code))).collect();
    let imports_of = |module: &str| -> BTreeSet<&str> {
        let below = format!("{module}::");
        let sources = named[module].iter().filter_map(|name| defining_module(&named, name));
        // A module may import from its own submodules.
        sources.filter(|other| *other != module && !other.starts_with(&below)).collect()
    };
    let direct: BTreeMap<&str, BTreeSet<&str>> =
        named.keys().map(|module| (module.as_str(), imports_of(module))).collect();
    assert!(
        direct.values().map(BTreeSet::len).sum::<usize>() > 400,
        "found too few imports; the import parser may be broken"
    );
    let mut cycles = Vec::new();
    for start in direct.keys() {
        let (mut visited, mut open) = (BTreeSet::new(), vec![*start]);
        while let Some(module) = open.pop() {
            open.extend(direct[module].iter().filter(|next| visited.insert(**next)));
        }
        if visited.contains(start) && !ALLOWED_CYCLE.contains(start) {
            cycles.push(format!("{start} is part of an import cycle"));
        }
    }
    assert_none("break these import cycles", &cycles);
}

#[test]
fn type_names_are_unique() {
    assert_unique_type_names(CRATES);
    assert_unique_type_names(&["crates/server/src/"]);
}

fn assert_unique_type_names(crates: &[&str]) {
    let mut found: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (module, code) in modules(crates) {
        for line in code.lines() {
            // `pub(in a::b) struct` contains an extra space.
            let part = || Some(line.strip_prefix("pub(")?.split_once(") ")?.1);
            let item = line.strip_prefix("pub ").or_else(part).unwrap_or(line);
            let Some((kind, rest)) = item.split_once(' ') else { continue };
            if ["struct", "enum", "trait", "type", "union"].contains(&kind) {
                let name = rest.split(|character: char| !character.is_alphanumeric()).next();
                found.entry(name.unwrap_or_default().to_owned()).or_default().push(module.clone());
            }
        }
    }
    assert!(found.len() > 300, "found only {} types; the source scan may be broken", found.len());
    found.retain(|_, modules| modules.len() > 1);
    let duplicates: Vec<_> =
        found.iter().map(|(name, modules)| format!("{name}: {}", modules.join(", "))).collect();
    assert_none("give each of these types a unique name", &duplicates);
}
