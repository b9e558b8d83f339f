//! Checks the server's layering: a file may import only from its own layer or a lower one.

use super::imports::{BINARY, imported_paths, module_of};
use super::{assert_none, files, root};

const SERVER: &str = "crates/server/src/";

/// The layers, bottom to top, each with its modules. A submodule that is not listed belongs to the
/// layer of its parent.
const LAYERS: &[(&str, &[&str])] = &[
    ("codec", &["codec"]),
    ("document", &["document"]),
    ("telemetry", &["telemetry"]),
    ("platform", &["platform"]),
    ("audit", &["audit"]),
    ("auth", &["auth"]),
    ("settings", &["settings"]),
    (
        "domain basics",
        &["domain", "domain::config::kind", "domain::ai::stored_configs::registry_document"],
    ),
    (
        "domain data",
        &[
            "domain::config",
            "domain::ai::stored_configs",
            "domain::safe_changes::integrations",
            "domain::lock",
            "domain::namespace",
            "domain::discovery",
            "domain::applications::model",
            "domain::applications::usage::attribution",
            "domain::applications::usage::callers",
            "domain::applications::usage::maintenance",
            "domain::applications::usage::readers",
        ],
    ),
    (
        "domain administration",
        &[
            "domain::access",
            "domain::cluster::after_restore",
            "domain::cluster::capacity_alarms",
            "domain::ai",
            "domain::applications::clients",
            "domain::applications::held_version",
            "domain::applications::known_clients",
            "domain::applications::reach",
            "domain::applications::received_keys",
            "domain::config::redelivery",
            "domain::config::replacement",
            "domain::cluster::resource_counts",
            "domain::safe_changes::rollout",
        ],
    ),
    ("domain problems", &["domain::cluster::problems"]),
    ("api basics", &["api"]),
    ("domain format tests", &["domain::released_queries", "domain::released_records"]),
    ("api state", &["api::state"]),
    ("api protocols", &["api::dns", "api::grpc", "api::http"]),
    (
        "api routing and dispatch",
        &["api::http::connection", "api::http::middleware", "api::http::routes"],
    ),
    ("daemon", &["daemon"]),
    ("terminal", &["terminal"]),
    ("client", &["client"]),
    ("migration", &["migration"]),
    ("cli", &["cli"]),
    ("entry points", &["lib", "main", "testing"]),
];

/// Returns the layer of a module or item, which is that of the closest listed module around it.
fn layer(path: &[String]) -> Option<usize> {
    (1..=path.len()).rev().find_map(|length| {
        let module = path.get(..length)?.join("::");
        LAYERS.iter().position(|(_, modules)| modules.contains(&module.as_str()))
    })
}

#[test]
fn layers_list_existing_modules() {
    let exists = |module: &str| {
        let file = format!("{}.rs", module.replace("::", "/"));
        ["", BINARY].iter().any(|folder| root().join(SERVER).join(folder).join(&file).exists())
    };
    let modules = LAYERS.iter().flat_map(|(_, modules)| modules.iter());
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
                let (own, other, name) = (LAYERS[own].0, LAYERS[other].0, name.join("::"));
                findings.push(format!("{path}: layer `{own}` imports {name} from `{other}`"));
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
