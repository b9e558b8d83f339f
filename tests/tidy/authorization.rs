//! Checks that operations pass the authorization check, and lists the allowed exceptions.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use super::{assert_none, files, root};

/// Uses of `Allowed::unchecked`, where the server acts for itself or has already authorized the
/// caller: file, count and reason.
const BY_SERVER: &[(&str, usize, &str)] = &[
    (
        "api/dns/answer.rs",
        1,
        "authorized just above: an empty response would be distinguishable from a denial",
    ),
    ("api/grpc/config.rs", 1, "keys that the caller was authorized to listen to"),
    (
        "api/grpc/naming_lifecycle.rs",
        1,
        "instances that are removed because their permission was revoked",
    ),
    ("domain/ai/catalog.rs", 1, "the namespaces that an operator has published to everyone"),
    ("domain/ai/changes.rs", 2, "the documents of an authorized MCP server or agent"),
    ("domain/rollout/actions.rs", 1, "the documents of an authorized MCP server or agent"),
    ("api/http/native/rollouts/view.rs", 1, "the documents of an authorized MCP server or agent"),
    ("domain/discovery/udp_push.rs", 1, "a subscription that the caller was authorized to make"),
    ("domain/config/listeners.rs", 1, "a peer query about a key that is already authorized"),
    ("domain/discovery/services.rs", 1, "only the services that are visible to the caller"),
    ("testing.rs", 1, "the simulation, whose nodes have no access control"),
    ("domain/config/request.rs", 1, "each item of the list is already authorized"),
];

/// Every bypass of the authorization check must be listed in `BY_SERVER` with a reason.
#[test]
fn authorization_bypasses_are_all_listed() {
    let mut found = BTreeMap::new();
    for file in files() {
        let Some(path) = file.path.strip_prefix("crates/server/src/") else { continue };
        let count = file.text.matches("Allowed::unchecked").count();
        if count > 0 {
            found.insert(path.to_owned(), count);
        }
    }
    let known = BY_SERVER.iter().map(|(path, count, _)| ((*path).to_owned(), *count));
    assert_eq!(found, known.collect());
}

/// A new route does not compile until it declares its required access. The route table
/// macros make that argument mandatory. For gRPC, the match must be exhaustive, and clippy (with
/// warnings denied in CI) rejects wildcard arms.
/// Check 60 in tests/cluster/README.md.
#[test]
fn every_route_declares_required_access() {
    let manifest: toml::Table =
        fs::read_to_string(root().join("Cargo.toml")).unwrap().parse().unwrap();
    assert_eq!(
        manifest["workspace"]["lints"]["clippy"]["wildcard_enum_match_arm"].as_str(),
        Some("warn")
    );
    let steps = fs::read_to_string(root().join(".ci/steps.sh")).unwrap();
    assert!(steps.contains("cargo clippy --workspace --all-targets --locked -- -D warnings"));
    let source = |path| fs::read_to_string(root().join("crates/server/src").join(path)).unwrap();
    for path in
        ["api/http/routes/route.rs", "api/http/routes/configs.rs", "api/http/routes/naming.rs"]
    {
        let text = source(path);
        assert!(text.contains(", $need:expr ") && !text.contains("$(, $need"), "{path}");
    }
    let text = source("api/grpc/unary.rs");
    assert!(
        !text.contains("wildcard_enum_match_arm"),
        "the file must not suppress the wildcard lint"
    );
    let (_, body) = text
        .split_once("const fn required_access(self) -> RequiredAccess {")
        .expect("the function that returns the required access of a gRPC request");
    let body = body.split("fn ").next().unwrap_or_default();
    assert!(body.contains("match ") && !body.contains("_ =>"), "{body}");
}

/// Each numbered authorization check in tests/cluster/README.md must be cited by a test comment,
/// and vice versa.
#[test]
fn every_authorization_check_is_cited_by_a_test() {
    let table = fs::read_to_string(root().join("tests/cluster/README.md")).unwrap();
    let rows = table.lines().filter_map(|line| line.strip_prefix("| ")?.split(' ').next());
    let rows: BTreeSet<u32> = rows.filter_map(|number| number.parse().ok()).collect();
    assert!(rows.len() > 50, "{rows:?}");
    let mut named = BTreeSet::new();
    for file in files().iter().filter(|it| it.path.starts_with("tests/") && it.is_source()) {
        let comments = file.text.lines().filter(|line| line.trim_start().starts_with("//"));
        for citation in comments.flat_map(|line| line.split("Check").skip(1)) {
            let citation = citation
                .strip_prefix('s')
                .unwrap_or(citation)
                .split('.')
                .next()
                .unwrap_or_default();
            if citation.trim_start().starts_with(|character: char| character.is_ascii_digit()) {
                let words = citation.split(|character: char| !character.is_ascii_digit());
                named.extend(words.filter_map(|word| word.parse::<u32>().ok()));
            }
        }
    }
    assert_eq!(named, rows);
}

/// Protocol handlers must not read content directly from the store. They may read only revisions
/// and the MD5s of authorized keys.
#[test]
fn protocol_handlers_read_through_operations() {
    let mut findings = Vec::new();
    for file in files() {
        let path = file.path.trim_start_matches("crates/server/src/");
        let is_protocol =
            ["api/http/", "api/grpc/", "api/dns/"].iter().any(|prefix| path.starts_with(prefix));
        if !is_protocol || path == file.path || path == "api/http/nacos/config/v1/listen.rs" {
            continue;
        }
        for (at, line) in file.text.lines().enumerate() {
            let mut calls = line.split("node.store()").skip(1);
            if calls.any(|rest| !rest.starts_with(".revision()")) {
                findings.push(format!("{path}:{}: {}", at + 1, line.trim()));
            }
        }
    }
    assert_none("call a domain operation instead of reading the store", &findings);
}
