//! Compares `get --key`, `set` and `replace` with what Spring Boot binds.

use quorate::document::format::DocumentFormat::{self, Properties, Yaml};
use quorate::document::lookup;
use serde_json::{Value, json};

use super::pick;
use crate::harness::{Cluster, TestRng};
use crate::key_files::{VALUES, expect_none, generate, post, publish};
use crate::spring_loaders::run_class;

const CASES: usize = 150;
/// The names of all generated scalars. The last two belong to content that is a list.
const NAMES: [&str; 18] = [
    "my-db.max-size",
    "my-db.pool.size",
    "my-db.url",
    "web.max-size",
    "web.pool.size",
    "web.url",
    "tenants[t1]",
    "tenants[t-1]",
    "routes[/Orders]",
    "routes[/orders]",
    "cors[/**].allowed-origins",
    "cors[a.b:c].allowed-origins",
    "hosts[0]",
    "hosts[1]",
    "rules[0].count",
    "rules[1].count",
    "[0].count",
    "[1].count",
];
const ACTIVE: [&str; 5] = ["", "dev", "test", "prod", "dev,prod"];
/// Values that need quotes or escape sequences in some places.
const NEW_VALUES: [&str; 14] = [
    "http://a/x?ssl=true",
    "?",
    ":a",
    "a,b",
    "a]",
    "{a}",
    "a: b #c",
    "-",
    "<<",
    "*a",
    "a\tb",
    "0123",
    "\\",
    "\u{fffe}",
];

fn files(format: DocumentFormat, rng: &mut TestRng) -> Vec<String> {
    (0..CASES).map(|_| generate(format, rng.next(), None)).collect()
}

/// Spring calls content that is a list `document`.
fn spring_name(name: &str) -> String {
    if name.starts_with('[') { format!("document{name}") } else { name.to_owned() }
}

/// Returns Spring's values for each file and each of [`ACTIVE`].
async fn bind(format: DocumentFormat, files: &[String]) -> Vec<Vec<Value>> {
    let kind = format.content_type().as_str();
    let names = &NAMES.map(spring_name).join(" ");
    let inputs = files.iter().flat_map(|text| ACTIVE.map(|it| json!([kind, text, it, names])));
    let loaded = run_class("app.Profiles", &Vec::from_iter(inputs)).await;
    loaded.chunks(ACTIVE.len()).map(<[_]>::to_vec).collect()
}

#[tokio::test]
#[ignore = "applications: Spring's loaders"]
async fn get_prints_what_spring_binds() {
    let rng = &mut TestRng::new("get");
    let mut violations = Vec::new();
    let mut cases = 0;
    for format in [Yaml, Properties] {
        let files = files(format, rng);
        for (text, bound) in files.iter().zip(bind(format, &files).await) {
            for (active, bound) in ACTIVE.into_iter().zip(bound) {
                assert!(bound["failure"].is_null(), "{bound}\n{text}");
                for name in NAMES {
                    let key = format!("{name}@{active}");
                    let read = lookup::get(format, text, key.trim_end_matches('@'));
                    let expected = &bound[spring_name(name)];
                    cases += usize::from(expected.is_string());
                    if read.as_ref().unwrap_or(&Value::Null) != expected {
                        let example = format!("{key}: {read:?}, not {expected}\n{text}");
                        violations.push((format!("{format:?} {name}"), example));
                    }
                }
            }
        }
    }
    assert!(cases > 20 * CASES, "{cases}");
    expect_none(violations, cases);
}

/// An edit that a command has accepted.
struct AcceptedEdit {
    texts: [String; 2],
    name: &'static str,
    /// The profile after `@`, or "".
    profile: &'static str,
    /// The value that `replace` looks for.
    old: Option<&'static str>,
    new: &'static str,
}

impl AcceptedEdit {
    /// Returns how the values that Spring binds with the `active` profiles violate the edit.
    fn violation(&self, active: &str, before: &Value, after: &Value) -> Option<String> {
        if after["failure"].is_string() {
            return Some("the result cannot be loaded".to_owned());
        }
        let own = spring_name(self.name);
        let changed =
            NAMES.map(spring_name).into_iter().find(|it| *it != own && before[it] != after[it]);
        if let Some(other) = changed {
            return Some(format!("{other} changes too"));
        }
        let is_new = after[&own] == self.new;
        let is_kept = after[&own] == before[&own];
        let is_correct = match self.old {
            Some(old) if before[&own] != old => is_kept,
            Some(_) if self.profile.is_empty() => is_new,
            None if active == self.profile => is_new,
            _ if active.contains(self.profile) => is_new || is_kept,
            _ => is_kept,
        };
        (!is_correct).then(|| format!("the key has the wrong value with {active:?}"))
    }
}

async fn check_edits(format: DocumentFormat, edits: &[AcceptedEdit]) -> Vec<(String, String)> {
    assert!(edits.len() > CASES / 4, "{}", edits.len());
    let texts = Vec::from_iter(edits.iter().flat_map(|it| it.texts.clone()));
    let mut violations = Vec::new();
    for (edit, bound) in edits.iter().zip(bind(format, &texts).await.chunks(2)) {
        let AcceptedEdit { texts, name, profile, new, .. } = edit;
        let mut results = ACTIVE.iter().zip(&bound[0]).zip(&bound[1]);
        let found = results.find_map(|((active, old), new)| edit.violation(active, old, new));
        let example = format!("{name}@{profile} = {new:?}\n{}", texts.join("=====\n"));
        violations.extend(found.map(|it| (format!("{format:?}: {it}"), example)));
    }
    violations
}

/// Spring Boot reads a local properties file as Latin-1, unlike one from a config server.
fn new_value(format: DocumentFormat, rng: &mut TestRng) -> &'static str {
    let value = pick(rng, &NEW_VALUES);
    if format == Properties && !value.is_ascii() { "x" } else { value }
}

#[tokio::test]
#[ignore = "applications: Spring's loaders"]
async fn set_changes_exactly_the_named_key_in_spring() {
    let rng = &mut TestRng::new("set");
    let mut violations = Vec::new();
    let mut cases = 0;
    for format in [Yaml, Properties] {
        let mut edits = Vec::new();
        for text in files(format, rng).iter().flat_map(|it| [it; 2]) {
            let name = pick(rng, &NAMES);
            let profile = pick(rng, &["", "", "dev"]);
            let new = new_value(format, rng);
            let key = format!("{name}@{profile}");
            if let Ok(result) = lookup::set(format, text, key.trim_end_matches('@'), new) {
                let texts = [text.clone(), result.text];
                edits.push(AcceptedEdit { texts, name, profile, old: None, new });
            }
        }
        cases += edits.len();
        violations.extend(check_edits(format, &edits).await);
    }
    expect_none(violations, cases);
}

#[tokio::test]
#[ignore = "applications: Spring's loaders"]
async fn replace_changes_exactly_the_named_key_in_spring() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(0);
    let rng = &mut TestRng::new("replace");
    let mut violations = Vec::new();
    let mut cases = 0;
    for format in [Yaml, Properties] {
        let mut edits = Vec::new();
        for files in files(format, rng).chunks(10) {
            publish(client, format, files).await;
            for name in NAMES {
                let old = pick(rng, &VALUES);
                let profile = pick(rng, &["", "", "dev"]);
                let new = new_value(format, rng);
                let key = format!("{name}@{profile}");
                let request = json!({
                    "namespace": "public", "group": format.content_type().as_str(),
                    "key": key.trim_end_matches('@'), "old": old, "new": new,
                });
                let plan = post(client, "configs/replacement", &request).await;
                for config in plan["configs"].as_array().unwrap() {
                    let at: usize = config["dataId"].as_str().unwrap().parse().unwrap();
                    let texts = [files[at].clone(), config["content"].as_str().unwrap().to_owned()];
                    edits.push(AcceptedEdit { texts, name, profile, old: Some(old), new });
                }
            }
        }
        cases += edits.len();
        violations.extend(check_edits(format, &edits).await);
    }
    expect_none(violations, cases);
}
