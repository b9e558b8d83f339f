//! Repository checks that no lint covers: module docs, file lengths and names, dependencies, and
//! docs that must match the code. Each failure names the location and the fix.
//!
//! The check that `deploy/quorate.toml` documents every setting and its default is in the settings
//! module's tests, because it needs the list of settings.

#[path = "tidy/authorization.rs"]
mod authorization;
#[path = "tidy/benchmark_rows.rs"]
mod benchmark_rows;
#[path = "tidy/blocking_calls.rs"]
mod blocking_calls;
#[path = "tidy/cycles_and_type_names.rs"]
mod cycles_and_type_names;
#[path = "tidy/filters.rs"]
mod filters;
#[path = "tidy/imports.rs"]
mod imports;
#[path = "tidy/layers.rs"]
mod layers;
#[path = "tidy/portability.rs"]
mod portability;
#[path = "tidy/server_library.rs"]
mod server_library;
#[path = "tidy/statements.rs"]
mod statements;
#[path = "tidy/tiers.rs"]
mod tiers;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// Maximum number of lines in a source file, unless its module comment gives a reason after `Long
/// file:`.
const MAX_FILE_LINES: usize = 500;

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").canonicalize().expect("the repository")
}

/// A repository file: its `/`-separated path from the root, and its content.
struct File {
    path: String,
    text: String,
}

impl File {
    fn is_source(&self) -> bool {
        has_extension(&self.path, &["rs"])
    }
}

/// Returns all hand-written text files, skipping build output and test artifacts.
fn files() -> Vec<File> {
    let root = root();
    let mut found = Vec::new();
    let mut open = vec![root.clone()];
    while let Some(directory) = open.pop() {
        for entry in fs::read_dir(&directory).expect("a readable directory") {
            let entry = entry.expect("a readable entry");
            let name = entry.file_name().to_string_lossy().into_owned();
            let kind = entry.file_type().expect("a kind of file");
            if kind.is_dir() && !is_skipped(&name) {
                open.push(entry.path());
            } else if kind.is_file() && is_text(&name) {
                let path = entry.path();
                let text = fs::read_to_string(&path).expect("UTF-8");
                let path = path.strip_prefix(&root).expect("below the root");
                found.push(File { path: path.to_string_lossy().into_owned(), text });
            }
        }
    }
    found.sort_by(|a, b| a.path.cmp(&b.path));
    assert!(found.len() > 20, "only {} files: is this the repository?", found.len());
    found
}

fn is_skipped(name: &str) -> bool {
    (name.starts_with('.') && name != ".ci")
        || name.ends_with("quorate-data")
        || ["target", "node_modules", "corpus", "artifacts", "stage"].contains(&name)
}

fn is_text(name: &str) -> bool {
    let ends = ["rs", "toml", "proto", "md", "sh", "yaml", "yml", "json", "txt", "py", "js"];
    name == "Dockerfile" || name == "justfile" || name == "run" || has_extension(name, &ends)
}

fn has_extension(name: &str, ends: &[&str]) -> bool {
    name.rsplit_once('.').is_some_and(|(_, end)| ends.contains(&end))
}

/// Returns the numbered lines of a code file. Docs and data files are exempt and yield none.
fn code_lines(file: &File) -> impl Iterator<Item = (usize, &str)> {
    let is_code = !has_extension(&file.path, &["md", "json", "txt"]);
    file.text.lines().filter(move |_| is_code).enumerate().map(|(index, line)| (index + 1, line))
}

#[track_caller]
fn assert_none(what: &str, findings: &[String]) {
    assert!(findings.is_empty(), "{what}:\n  {}\n", findings.join("\n  "));
}

#[test]
fn source_files_stay_within_line_limit() {
    let long = |file: &File| {
        let lines = file.text.lines().count();
        let excused = file.text.lines().take(20).any(|line| line.contains("Long file:"));
        (lines > MAX_FILE_LINES && !excused).then(|| format!("{}: {lines} lines", file.path))
    };
    let findings: Vec<_> = files().iter().filter(|it| it.is_source()).filter_map(long).collect();
    assert_none(
        "split these files by subject, or give a `Long file:` reason in the first 20 lines",
        &findings,
    );
}

#[test]
fn source_files_start_with_module_doc() {
    let lacks_module_doc = |file: &File| !file.text.starts_with("//! ");
    let findings: Vec<_> = files()
        .iter()
        .filter(|file| file.is_source() && lacks_module_doc(file))
        .map(|file| file.path.clone())
        .collect();
    assert_none("start these files with a `//!` comment that states their purpose", &findings);
}

#[test]
fn file_names_avoid_vague_words() {
    let vague_words =
        ["manager", "util", "utils", "helper", "helpers", "common", "misc", "traits", "impls"];
    let bad = |path: &str| {
        let mut words = path.split(['/', '_', '-', '.']);
        path.ends_with("/mod.rs") || words.any(|word| vague_words.contains(&word))
    };
    let findings: Vec<_> =
        files().into_iter().map(|file| file.path).filter(|path| bad(path)).collect();
    assert_none("name each file after its subject, and use name.rs instead of mod.rs", &findings);
}

#[test]
fn work_markers_cite_an_issue() {
    // Split the literals so that this file does not match itself.
    let (later, now) = (concat!("TO", "DO"), concat!("FIX", "ME"));
    let has_issue = |rest: &str| {
        let number = rest.strip_prefix("(#").and_then(|rest| rest.split_once(')'));
        number.is_some_and(|(number, _)| number.parse::<u32>().is_ok())
    };
    let mut findings = Vec::new();
    for file in files() {
        for (number, line) in code_lines(&file) {
            let mut marks = line.split(later).skip(1);
            if line.contains(now) || marks.any(|rest| !has_issue(rest)) {
                findings.push(format!("{}:{number}: {}", file.path, line.trim()));
            }
        }
    }
    assert_none("cite an issue after the marker, as in (#12), or do the work now", &findings);
}

/// Apply must be deterministic, and wire formats belong to the server. `crates/core/clippy.toml` bans
/// the sockets and clocks of the standard library, and this test those of other libraries.
#[test]
fn core_depends_on_no_networking_or_clock() {
    // Every library for HTTP, gRPC, TLS, DNS or the time of day in the workspace builds on these.
    const BANNED: [&str; 8] =
        ["http", "rustls", "socket2", "hickory-proto", "openraft", "chrono", "jiff", "time"];
    let read = |path: &str| -> toml::Table {
        fs::read_to_string(root().join(path)).unwrap().parse().unwrap()
    };
    let manifest = read("crates/core/Cargo.toml");
    let dependencies = manifest["dependencies"].as_table().unwrap();
    // The lock file unites the features of all crates, so tokio is checked by its own entry.
    let features = dependencies["tokio"]["features"].as_array().unwrap();
    let has_sockets = features.iter().any(|it| matches!(it.as_str(), Some("net" | "full")));
    assert!(!has_sockets, "crates/core must not enable the networking of tokio");

    let lock = read("Cargo.lock");
    let packages = lock["package"].as_array().unwrap();
    let mut reached = BTreeSet::from(["tokio"]);
    let mut open: Vec<&str> = dependencies.keys().map(String::as_str).collect();
    while let Some(name) = open.pop() {
        if !reached.insert(name) {
            continue;
        }
        let versions = packages.iter().filter(|it| it["name"].as_str() == Some(name));
        let entries = versions.filter_map(|it| it.get("dependencies")?.as_array()).flatten();
        open.extend(entries.filter_map(|it| it.as_str()?.split(' ').next()));
    }
    assert!(reached.len() > dependencies.len(), "found no indirect dependency: {reached:?}");
    let found = BANNED.into_iter().filter(|it| reached.contains(it));
    assert_none("crates/core must not depend on", &Vec::from_iter(found.map(str::to_owned)));
}

/// Returns the metric names in the sources: the name in each call that registers a metric, with the
/// prefix added, and every literal that has the prefix, except crate names. Counters get their
/// `_total` suffix only when they are exported.
fn registered_metrics() -> BTreeSet<String> {
    const PREFIX: &str = "quorate_";
    const CRATES: [&str; 3] = ["quorate_core", "quorate_raft", "quorate_server"];
    let mut metrics = BTreeSet::new();
    for file in files() {
        if !file.path.starts_with("crates/") || !file.path.contains("/src/") || !file.is_source() {
            continue;
        }
        let literals = file.text.split('"').filter(|text| text.starts_with(PREFIX));
        let is_name = |text: &&str| text.bytes().all(|b| b == b'_' || b.is_ascii_alphanumeric());
        // Strip the sample suffixes, because tests refer to a histogram `x` as `x_bucket`, `x_sum`
        // or `x_count`.
        let family = |text: &str| {
            let ends = ["_bucket", "_sum", "_count"];
            ends.iter().find_map(|end| text.strip_suffix(end)).unwrap_or(text).to_owned()
        };
        metrics.extend(literals.filter(is_name).map(family));
        // The functions of `telemetry::registration` take the registry as their first argument.
        let marker = if file.path.contains("/telemetry/") { "registry," } else { ".register(" };
        let calls = file.text.split(marker).skip(1);
        for name in calls.filter_map(|call| call.trim_start().strip_prefix('"')?.split('"').next())
        {
            let bare = name.strip_prefix(PREFIX).unwrap_or(name);
            metrics.insert(format!("{PREFIX}{bare}"));
        }
    }
    metrics.retain(|name| !CRATES.contains(&name.as_str()));
    metrics
}

#[test]
fn metrics_page_matches_registered_metrics() {
    let text = fs::read_to_string(root().join("docs/reference/metrics.md")).unwrap();
    let listed: BTreeSet<_> = text
        .lines()
        .filter_map(|line| line.strip_prefix("| `")?.split_once('`').map(|(name, _)| name))
        .collect();
    let registered = registered_metrics();
    let total = |name: &str| format!("{name}_total");
    let missing: Vec<_> = registered
        .iter()
        .filter(|name| !listed.contains(name.as_str()) && !listed.contains(total(name).as_str()))
        .cloned()
        .collect();
    assert_none("add a row to docs/reference/metrics.md", &missing);
    let stale: Vec<_> = listed
        .iter()
        .filter(|name| {
            let base = name.strip_suffix("_total").unwrap_or(name);
            !registered.contains(**name) && !registered.contains(base)
        })
        .map(|name| (*name).to_owned())
        .collect();
    assert_none("docs/reference/metrics.md lists metrics that are not registered", &stale);
}

/// Alerts must use exported sample names. For example, a histogram `x` has no sample named `x`.
#[test]
fn alerts_reference_existing_metrics() {
    let metrics = fs::read_to_string(root().join("docs/reference/metrics.md")).unwrap();
    let mut samples = BTreeSet::new();
    for row in metrics.lines().filter_map(|line| line.strip_prefix("| `")) {
        let (name, rest) = row.split_once("` | ").expect("a name and its kind");
        let ends: &[_] =
            if rest.starts_with("histogram") { &["_bucket", "_sum", "_count"] } else { &[""] };
        samples.extend(ends.iter().map(|end| format!("{name}{end}")));
    }
    let rules = fs::read_to_string(root().join("deploy/prometheus/alerts.yaml")).unwrap();
    let is_part = |character: char| character == '_' || character.is_ascii_alphanumeric();
    let referenced: BTreeSet<_> = rules
        .lines()
        .filter(|line| !line.starts_with('#'))
        .flat_map(|line| line.split(|character| !is_part(character)))
        .filter(|word| word.starts_with("quorate_"))
        .collect();
    assert!(referenced.len() > 10, "{referenced:?}");
    let missing: Vec<_> =
        referenced.into_iter().filter(|name| !samples.contains(*name)).map(str::to_owned).collect();
    assert_none("deploy/prometheus/alerts.yaml uses metrics that do not exist", &missing);
}

#[test]
fn docs_reference_existing_files() {
    let root = root();
    let mut findings = Vec::new();
    for file in files().into_iter().filter(|file| has_extension(&file.path, &["md"])) {
        let directory = root.join(&file.path);
        let directory = directory.parent().expect("a folder");
        for target in file.text.split("](").skip(1).filter_map(|rest| rest.split(')').next()) {
            let path = target.split('#').next().unwrap_or_default();
            if !path.is_empty() && !path.contains("://") && !directory.join(path).exists() {
                findings.push(format!("{}: link to {target}", file.path));
            }
        }
        for quoted in file.text.split('`').skip(1).step_by(2) {
            let starts = ["crates/", "tests/", "deploy/", "docs/", "proto/", ".ci/"];
            let is_path = starts.iter().any(|start| quoted.starts_with(start))
                && !quoted.contains(|character: char| "{}*<>… \n".contains(character));
            if is_path && !root.join(quoted).exists() && !is_generated(&root.join(quoted)) {
                findings.push(format!("{}: `{quoted}`", file.path));
            }
        }
    }
    assert_none("these docs refer to files that do not exist", &findings);
}

/// Returns whether a file is generated, that is, listed in the `.gitignore` of its directory.
fn is_generated(path: &Path) -> bool {
    let Some(name) = path.file_name().and_then(|name| name.to_str()) else { return false };
    let ignored = fs::read_to_string(path.with_file_name(".gitignore")).unwrap_or_default();
    ignored.lines().any(|line| line.strip_prefix('/') == Some(name))
}

/// Only CI builds the fuzz targets, so a normal build does not detect their stale paths.
#[test]
fn path_attributes_reference_existing_files() {
    let mut findings = Vec::new();
    for file in files().iter().filter(|it| it.path.ends_with(".rs")) {
        let source = root().join(&file.path);
        let named = file
            .text
            .lines()
            .filter_map(|line| line.trim().strip_prefix("#[path = \"")?.strip_suffix("\"]"));
        let absent = named.filter(|path| !source.with_file_name(path).exists());
        findings.extend(absent.map(|path| format!("{}: {path}", file.path)));
    }
    assert_none("these path attributes refer to files that do not exist", &findings);
}

/// tests/simulation/mutants.sh applies this patch to check that the simulation detects injected
/// bugs.
#[test]
#[ignore = "system: needs git"]
fn mutants_patch_applies_cleanly() {
    let patch = root().join("tests/simulation/mutants.patch");
    let mut apply = std::process::Command::new("git");
    // `git apply` also works outside a repository.
    apply.args(["apply", "--check"]).arg(&patch).current_dir(root());
    let applied = apply.output().expect("git is installed");
    let stderr = String::from_utf8_lossy(&applied.stderr).into_owned();
    assert!(applied.status.success(), "update {}:\n{stderr}", patch.display());
}

#[test]
fn files_contain_no_machine_specific_paths() {
    // Split the literals so that this file does not match itself.
    let prefixes = [concat!("/ro", "ot/"), concat!("/wo", "rk/"), concat!("/Us", "ers/")];
    let home = concat!("/ho", "me/");
    let mut findings = Vec::new();
    for file in files() {
        for (number, line) in file.text.lines().enumerate() {
            // The Nacos image has the same home directory on every machine.
            let mut users = line.split(home).skip(1).filter(|rest| !rest.starts_with("nacos/"));
            let at_home = users.any(|rest| rest.starts_with(char::is_alphabetic));
            if at_home || prefixes.iter().any(|place| line.contains(place)) {
                findings.push(format!("{}:{}: {}", file.path, number + 1, line.trim()));
            }
        }
    }
    assert_none("remove these machine-specific paths", &findings);
}
