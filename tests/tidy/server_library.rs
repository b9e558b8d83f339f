//! Checks that other targets use the server as a library, and that it keeps its log targets.

use std::collections::BTreeSet;
use std::fs;

use super::{assert_none, files, root};

const SERVER: &str = "crates/server/src/";

#[test]
fn server_source_is_not_included_by_path() {
    let mut findings = Vec::new();
    for file in files().iter().filter(|file| file.is_source()) {
        for line in file.text.lines().map(str::trim) {
            let is_include = line.starts_with("#[path") || line.starts_with("include!");
            let is_in_server = file.path.starts_with(SERVER) && !line.contains("OUT_DIR");
            if is_include && (is_in_server || line.contains("server/src")) {
                findings.push(format!("{}: {line}", file.path));
            }
        }
    }
    assert_none("export the items from crates/server/src/testing.rs instead", &findings);
}

/// A log target defaults to the module path, so moving a module would break operators' filters.
#[test]
fn released_log_targets_still_exist() {
    let manifest = fs::read_to_string(root().join("crates/server/Cargo.toml")).unwrap();
    let manifest: toml::Table = manifest.parse().unwrap();
    let name = manifest["lib"]["name"].as_str().unwrap();
    let mut targets = BTreeSet::new();
    for file in files().iter().filter(|file| file.is_source()) {
        let Some(path) = file.path.strip_prefix(SERVER) else { continue };
        let module = format!("{name}::{}", path.trim_end_matches(".rs").replace('/', "::"));
        let macros = ["trace!(", "debug!(", "info!(", "warn!(", "error!("];
        for call in macros.into_iter().flat_map(|it| file.text.split(it).skip(1)) {
            let explicit = match call.trim_start().strip_prefix("target: ") {
                Some(rest) if rest.starts_with("LOG_TARGET") => {
                    file.text.split("const LOG_TARGET").nth(1)
                }
                other => other,
            };
            let explicit = explicit.and_then(|rest| rest.split('"').nth(1));
            targets.insert(explicit.unwrap_or(module.trim_end_matches("::lib")).to_owned());
        }
    }
    let released = include_str!("released_log_targets.txt").lines();
    let lost: Vec<_> = released.filter(|it| !targets.contains(*it)).map(str::to_owned).collect();
    assert_none(
        "set `target:` on the moved log lines, or unlist a target that has none left",
        &lost,
    );
}
