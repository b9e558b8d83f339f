//! Compares the warnings about content with what Spring's loaders make of that content.

use std::fs;

use serde_json::{Value, json};

use super::clients::{compile, java, run};
use super::harness::{Cluster, TestRng};

const DOCUMENT: &str = "# note\ndb:\n  pool: 5 # note\n\n  user: 'app'\n  url: \"x\"\n  hosts:\n    - a b\n    \
                        - [c, d]\n  text: |\n    one\n    two\n  last: &z {k: v}\ncopy: *z\n";

/// Returns the properties of each `[type, content]`, or null if Spring fails to load it.
async fn load(inputs: &[Value]) -> Vec<Value> {
    run_class("app.Loaders", inputs).await
}

/// Runs a Java class that returns one result for each input.
pub(super) async fn run_class(class: &str, inputs: &[Value]) -> Vec<Value> {
    let home = tempfile::tempdir().unwrap();
    fs::write(home.path().join("in"), json!(inputs).to_string()).unwrap();
    let mut command = java(&compile("spring", "spring", &[]).await);
    command.args(["-Dfile.encoding=UTF-8", class, "in", "out"]).current_dir(&home);
    run(&mut command).await.unwrap();
    let loaded: Vec<Value> =
        serde_json::from_slice(&fs::read(home.path().join("out")).unwrap()).unwrap();
    assert_eq!(loaded.len(), inputs.len());
    loaded
}

#[tokio::test]
#[ignore = "applications: Spring's loaders"]
async fn spring_loads_each_case_as_recorded() {
    let cases = include_str!("spring/pitfalls.jsonl").lines();
    let cases = cases.map(|line| serde_json::from_str::<Value>(line).unwrap());
    let cases: Vec<_> = cases.filter(|case| case.get("spring").is_some()).collect();
    let inputs: Vec<_> = cases.iter().map(|case| json!([case["type"], case["content"]])).collect();
    for (case, loaded) in cases.iter().zip(load(&inputs).await) {
        assert_eq!(loaded, case["spring"], "{case}");
    }
}

#[tokio::test]
#[ignore = "applications: Spring's loaders"]
async fn tab_is_reported_exactly_where_spring_fails() {
    let mut seed = TestRng::new("tabs in YAML");
    let edit = |_| {
        let (mut text, at) = (DOCUMENT.to_owned(), seed.below(DOCUMENT.len()));
        text.insert_str(at, ["\t", " \t", "\t ", "\t\t"][seed.below(4)]);
        json!(["yaml", text.replace('\n', ["\n", "\r\n"][seed.below(2)])])
    };
    let inputs: Vec<_> = (0..2000).map(edit).collect();
    let cluster = Cluster::start(1).await;
    let mut warned = 0;
    for (input, loaded) in inputs.iter().zip(load(&inputs).await) {
        let draft = json!({"type": input[0], "content": input[1]}).to_string();
        let response =
            cluster.client(0).post_json("/quorate/v1/configs/check", &draft).await.unwrap();
        if response.text().contains(r#""mistake":null"#) {
            let has_tab = response.text().contains(r#""code":"tab""#);
            assert_eq!(has_tab, loaded.is_null(), "{input}: {}", response.text());
            warned += usize::from(has_tab);
        }
    }
    assert!(warned > 100, "{warned}");
}
