//! Compares the table with the server's routes and gRPC request types.

use std::collections::BTreeSet;

use super::table::{Fixture, Request, Rows, Subject, directory, expand};
use crate::auth::route_coverage::routes;

/// The files that name the request types.
const GRPC_SOURCES: [&str; 3] = [
    include_str!("../../../../crates/server/src/api/grpc/unary.rs"),
    include_str!("../../../../crates/server/src/api/grpc/ai.rs"),
    include_str!("../../../../crates/server/src/api/grpc/ai_support.rs"),
];

/// A row of the route table, or a gRPC request type.
struct Operation {
    method: String,
    /// A path pattern, with the query parameter that selects the route.
    target: String,
    /// As in docs/reference/routes.md. Empty for gRPC.
    access: String,
}

fn operations() -> Vec<Operation> {
    let quoted = GRPC_SOURCES.iter().flat_map(|source| source.split('"'));
    let is_type = |it: &&str| it.ends_with("Request") && it.chars().all(char::is_alphanumeric);
    let types: BTreeSet<_> = quoted.filter(is_type).collect();
    assert!(types.len() >= 30, "too few gRPC request types were parsed: {types:?}");
    let grpc = types.into_iter().map(|it| ("GRPC".to_owned(), it.to_owned(), String::new()));
    let operation = |(method, target, access): (String, String, String)| Operation {
        method,
        target: target.replace("?after=invalid", ""),
        access,
    };
    routes().into_iter().chain(grpc).map(operation).collect()
}

impl Operation {
    fn matches(&self, request: &Request<'_>) -> bool {
        let (pattern, selector) = self.target.split_once('?').unwrap_or((&self.target, ""));
        let (path, query) = request.target.split_once('?').unwrap_or((request.target, ""));
        let is_segment =
            |(expected, sent): (&str, &str)| expected == sent || expected.contains('{');
        self.method == request.method
            && pattern.matches('/').count() == path.matches('/').count()
            && pattern.split('/').zip(path.split('/')).all(is_segment)
            && (selector.is_empty() || query.split('&').any(|it| it == selector))
    }

    /// Returns how the expectations for this operation are too weak.
    fn objection(&self, rows: &Rows, allowed: &str) -> Option<&'static str> {
        let is_write = self.access.ends_with("write")
            || matches!(&*self.access, "administer" | "review" | "own");
        let is_open = matches!(&*self.access, "" | "open" | "metrics read");
        let reasons = [
            rows.opaque.as_ref(),
            rows.bypasses_policy.as_ref(),
            rows.fails.as_ref().map(|it| &it.reason),
        ];
        let is_excused = rows.opaque.is_some() || rows.fails.is_some();
        if reasons.into_iter().flatten().any(|it| it.trim().is_empty()) {
            Some("a reason is empty")
        } else if allowed.contains("anonymous") && !is_open {
            Some("the route is not open, so `allowed` must not have `anonymous`")
        } else if rows.changes || is_excused {
            None
        } else if is_write {
            Some("a write needs `changes = true`, or `opaque` with a reason")
        } else {
            rows.shows.is_empty().then_some("a read needs `shows`, or `opaque` with a reason")
        }
    }
}

pub(super) fn check(subjects: &[&str]) {
    let files = std::fs::read_dir(directory().join("requests")).unwrap().count();
    assert_eq!(files, subjects.len(), "add every file of `requests` to `subjects!`");
    let Fixture { variables, closing, .. } = Fixture::load();
    let operations = operations();
    let mut missing: BTreeSet<_> = (0..operations.len()).collect();
    let mut findings = Vec::new();
    for rows in subjects.iter().flat_map(|name| Subject::load(name).rows).chain(closing) {
        for line in &rows.requests {
            let expanded = expand(line, &variables);
            let request = Request::parse(&expanded);
            let matching = operations.iter().enumerate().filter(|(_, it)| it.matches(&request));
            let most_specific = matching.max_by_key(|(_, it)| it.target.contains('?'));
            let Some((index, operation)) = most_specific else {
                findings.push(format!("{line}: no such route or request type"));
                continue;
            };
            missing.remove(&index);
            let objection = operation.objection(&rows, &expand(&rows.allowed, &variables));
            findings.extend(objection.map(|it| format!("{line}: {it}")));
        }
    }
    for Operation { method, target, .. } in missing.into_iter().map(|index| &operations[index]) {
        findings.push(format!(
            "{method} {target} has no row. Add a request that succeeds for an administrator to its \
             subject's file in tests/cluster/auth/access_table/requests, with the `allowed` roles, \
             and with the markers that it `shows` or `changes = true`"
        ));
    }
    assert!(findings.is_empty(), "{}", findings.join("\n"));
}
