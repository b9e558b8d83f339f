//! Checks the server's layering: a file may import only from its own layer or a lower one.

use super::{assert_none, files};

const SERVER: &str = "crates/server/src/";

/// The top-level modules, bottom to top.
const LAYERS: &[&str] = &[
    "codec",
    "telemetry",
    "platform",
    "audit",
    "auth",
    "settings",
    "domain",
    "api",
    "daemon",
    "cli",
    "main",
];

/// Returns the layer of a module or item.
fn layer(path: &[String]) -> Option<usize> {
    let module = path.first()?;
    LAYERS.iter().position(|name| name == module)
}

/// Converts `a/b.rs` to `a::b`.
fn module_of(path: &str) -> Vec<String> {
    path.trim_end_matches(".rs").split('/').map(str::to_owned).collect()
}

/// Returns every `crate::`, `super::` and `self::` path in a file, with use trees expanded. Unit
/// tests are exempt.
fn imported_paths(text: &str, module: &[String]) -> Vec<Vec<String>> {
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
fn server_imports_follow_layer_order() {
    let mut findings = Vec::new();
    let mut imports = 0;
    for file in files() {
        let Some(path) = file.path.strip_prefix(SERVER).filter(|path| path.ends_with(".rs")) else {
            continue;
        };
        let module = module_of(path);
        let Some(own) = layer(&module) else {
            findings.push(format!("{path}: not assigned to a layer in LAYERS"));
            continue;
        };
        for name in imported_paths(&file.text, &module) {
            let Some(other) = layer(&name) else { continue };
            imports += 1;
            if other > own {
                let (own, other, name) = (LAYERS[own], LAYERS[other], name.join("::"));
                findings.push(format!("{path}: layer {own} imports {name} from layer {other}"));
            }
        }
    }
    findings.dedup();
    assert!(imports > 2000, "found only {imports} imports; the import parser may be broken");
    assert_none("import only from the same layer or a lower one", &findings);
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

/// A scan of all configs must be cancelable, and only `App::scan_blocking`, which runs off the request
/// threads, may create the cancellation guard.
#[test]
fn config_scans_run_off_request_threads() {
    let (mut findings, mut scans) = (Vec::new(), 0);
    for file in files() {
        let Some(path) = file.path.strip_prefix(SERVER) else { continue };
        let code = file.text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
        for line in code.lines().filter(|_| !path.ends_with("tests.rs")) {
            // The permission import scans a bounded number of configs on its own thread.
            let is_scan =
                line.contains("state.configs()") && !path.starts_with("domain/access/import");
            scans += usize::from(is_scan);
            if is_scan && !line.contains(".until_canceled(")
                || line.contains("CancelGuard::default()") && path != "api/state.rs"
            {
                findings.push(format!("{path}: {}", line.trim()));
            }
        }
    }
    assert!(scans > 0, "found no config scans; this check may be out of date");
    assert_none("run full scans through App::scan_blocking", &findings);
}
