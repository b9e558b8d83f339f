//! Checks that no crate has an import cycle between files, and that type names are unique.

use std::collections::{BTreeMap, BTreeSet};

use super::imports::{imported_paths, module_of};
use super::{File, assert_none, files};

const CORE: &str = "crates/core/src/";
const RAFT: &str = "crates/raft/src/";
const SERVER: &str = "crates/server/src/";

/// The paths that each module of a crate imports.
type Imports = BTreeMap<Vec<String>, Vec<Vec<String>>>;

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

/// Returns the module that defines an item, following re-exports from submodules.
fn defining_module<'a>(imports: &'a Imports, path: &[String]) -> Option<&'a [String]> {
    let (module, own) =
        (1..=path.len()).rev().find_map(|length| imports.get_key_value(path.get(..length)?))?;
    let item = path.get(module.len());
    let reexport = own
        .iter()
        .find(|it| it.starts_with(module) && it.len() > module.len() + 1 && it.last() == item);
    match reexport {
        Some(further) if further != path => defining_module(imports, further),
        _ => Some(module),
    }
}

/// Returns each import that is part of a cycle, as `a imports b`.
///
/// A module and its submodules may import from each other, so a cycle is allowed only if it has both
/// an import from a submodule and an import from an ancestor.
fn cyclic_imports(imports: &Imports) -> Vec<String> {
    let mut findings = cycles_without(imports, |module, source| source.starts_with(module));
    findings.extend(cycles_without(imports, |module, source| module.starts_with(source)));
    findings.sort();
    findings.dedup();
    findings
}

/// Returns the imports that form a cycle when the exempt ones are left out.
fn cycles_without(imports: &Imports, is_exempt: fn(&[String], &[String]) -> bool) -> Vec<String> {
    let sources = |module: &[String]| -> BTreeSet<&[String]> {
        let sources = imports[module].iter().filter_map(|path| defining_module(imports, path));
        sources.filter(|source| !is_exempt(module, source)).collect()
    };
    let graph: BTreeMap<_, _> = imports.keys().map(|it| (it.as_slice(), sources(it))).collect();
    let edges = |module| graph.get(&module).into_iter().flatten().copied();
    let mut findings = Vec::new();
    for start in graph.keys() {
        let (mut reachable, mut open) = (BTreeSet::new(), vec![*start]);
        while let Some(module) = open.pop() {
            open.extend(edges(module).filter(|next| reachable.insert(*next)));
        }
        for module in reachable.into_iter().filter(|module| edges(*module).any(|it| it == *start)) {
            findings.push(format!("{} imports {}", module.join("::"), start.join("::")));
        }
    }
    findings
}

fn parse_imports<'a>(sources: impl IntoIterator<Item = (&'a str, &'a str)>) -> Imports {
    let parse = |(path, text)| {
        let module = module_of(path);
        let paths = imported_paths(text, &module);
        (module, paths)
    };
    sources.into_iter().map(parse).collect()
}

#[test]
fn modules_have_no_import_cycles() {
    let files = files();
    for directory in [CORE, RAFT, SERVER] {
        let sources = files.iter().filter(|it| it.is_source() && !it.path.contains("/tests"));
        let imports = parse_imports(
            sources.filter_map(|it| Some((it.path.strip_prefix(directory)?, it.text.as_str()))),
        );
        let count = imports.values().map(Vec::len).sum::<usize>();
        assert!(count > 200, "found only {count} imports in {directory}; the parser may be broken");
        assert_none(&format!("break the import cycles in {directory}"), &cyclic_imports(&imports));
    }
}

#[test]
fn cycle_check_follows_reexports() {
    let imports = parse_imports([
        ("a.rs", "pub use self::inner::A;"),
        ("a/inner.rs", "use crate::b::B;"),
        ("b.rs", "fn b() { crate::a::A::new(); }"),
        ("c.rs", "use crate::{a::A, b::B};"),
    ]);
    assert_eq!(cyclic_imports(&imports), ["a::inner imports b", "b imports a::inner"]);
}

#[test]
fn cycle_check_follows_imports_from_submodules() {
    let parent = ("oidc.rs", "use self::flow::Flow;");
    let child = ("oidc/flow.rs", "use super::Keys; use crate::login::LoggedIn;");
    assert!(cyclic_imports(&parse_imports([parent, child, ("login.rs", "")])).is_empty());
    let imports = parse_imports([parent, child, ("login.rs", "use crate::oidc::GROUPS;")]);
    let expected = ["login imports oidc", "oidc imports oidc::flow", "oidc::flow imports login"];
    assert_eq!(cyclic_imports(&imports), expected);
}

#[test]
fn type_names_are_unique() {
    assert_unique_type_names(&[CORE, RAFT]);
    assert_unique_type_names(&[SERVER]);
}

fn assert_unique_type_names(crates: &[&str]) {
    let mut found: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (module, code) in modules(crates) {
        for line in code.lines() {
            // Handle a restricted visibility separately, because `pub(in a::b)` contains a space.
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
