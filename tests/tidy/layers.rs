//! Checks the server's layering: a file may import only from its own layer or a lower one.

use super::imports::{BINARY, imported_paths, module_of};
use super::{assert_none, files, root};

const SERVER: &str = "crates/server/src/";

/// The layers, bottom to top, each with its modules. A submodule that is not listed belongs to the
/// layer of its parent.
const LAYERS: &[&[&str]] = &[
    &["codec"],
    &["document"],
    &["telemetry"],
    &["platform"],
    &["audit"],
    &["auth"],
    &["settings"],
    &["domain::operation"],
    &["domain::events"],
    &["domain::policy"],
    &["domain::namespace"],
    &["domain::integrations"],
    &["domain::lock"],
    &["domain::service_records"],
    &["domain::clients"],
    &["domain::discovery"],
    &["domain::config"],
    &["domain::rollout"],
    &["domain::applied_records"],
    &["domain::plan"],
    &["domain::ai"],
    &["domain::access"],
    &["domain::cluster"],
    &["domain::reports"],
    &["api"],
    &["api::state"],
    &["api::dns", "api::grpc", "api::http"],
    &["api::http::connection", "api::http::middleware", "api::http::routes"],
    &["daemon"],
    &["terminal"],
    &["client"],
    &["migration"],
    &["cli"],
    &["lib", "main", "released_formats", "testing"],
];

/// Returns the layer of a module or item, which is that of the closest listed module around it.
fn layer(path: &[String]) -> Option<usize> {
    (1..=path.len()).rev().find_map(|length| {
        let module = path.get(..length)?.join("::");
        LAYERS.iter().position(|modules| modules.contains(&module.as_str()))
    })
}

#[test]
fn layers_list_existing_modules() {
    let exists = |module: &str| {
        let file = format!("{}.rs", module.replace("::", "/"));
        ["", BINARY].iter().any(|folder| root().join(SERVER).join(folder).join(&file).exists())
    };
    let modules = LAYERS.iter().flat_map(|modules| modules.iter());
    let missing: Vec<_> = modules.filter(|it| !exists(it)).map(|it| (*it).to_owned()).collect();
    assert_none("LAYERS lists modules that do not exist", &missing);
}

#[test]
fn server_imports_follow_layer_order() {
    let mut findings = Vec::new();
    let mut imports = 0;
    for file in files() {
        let Some(path) = file.path.strip_prefix(SERVER).filter(|path| path.ends_with(".rs")) else {
            continue;
        };
        // This file only declares its layers.
        if path == "domain.rs" {
            continue;
        }
        let module = module_of(path);
        let Some(own) = layer(&module) else {
            findings.push(format!("{path}: not assigned to a layer in LAYERS"));
            continue;
        };
        for name in imported_paths(&file.text, &module) {
            let Some(other) = layer(&name) else { continue };
            imports += 1;
            // A module may import from its own submodules.
            if other > own && !name.starts_with(&module) {
                let name = name.join("::");
                findings.push(format!("{path} imports {name}, which is above {}", LAYERS[own][0]));
            }
        }
    }
    findings.dedup();
    assert!(imports > 2000, "found only {imports} imports; the import parser may be broken");
    assert_none("import only from the same layer or a lower one", &findings);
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
            // The permission import scans a bounded number of configs on its own thread, and a new
            // leader finds the MCP servers on a blocking thread.
            let is_scan = line.contains("state.configs()")
                && !path.starts_with("domain/access/import")
                && path != "domain/ai/mcp/direct_sync.rs";
            // `KeyRanges` can also cover all configs. A `PageTimer` ends a scan that is canceled.
            let is_range_scan =
                [".configs(state)", ".configs(&state)"].iter().any(|it| line.contains(it));
            scans += usize::from(is_scan || is_range_scan);
            if is_scan && !line.contains(".until_canceled(")
                || is_range_scan
                    && !code.contains(".until_canceled(")
                    && !code.contains("PageTimer::start(")
                || line.contains("CancelGuard::default()") && path != "api/state.rs"
            {
                findings.push(format!("{path}: {}", line.trim()));
            }
        }
    }
    assert!(scans > 0, "found no config scans; this check may be out of date");
    assert_none("run full scans through App::scan_blocking", &findings);
}
