//! The search and the history agree with `get --key` on generated files. `interop spring_profiles::`
//! compares `get --key` with Spring on the same files.

mod files;

use std::collections::{BTreeMap, BTreeSet};

use quorate::codec::form::encoded;
use quorate::document::format::DocumentFormat::{self, Json, Properties, Toml, Yaml};
use serde_json::{Value, json};

use self::files::{expect_none, generate, post, publish, read_all};
use crate::harness::{Client, Cluster, TestRng};

const FORMATS: [DocumentFormat; 4] = [Yaml, Properties, Json, Toml];

/// Returns the indexes of the files that a search finds.
async fn search(client: &Client, format: DocumentFormat, text: &str) -> BTreeSet<usize> {
    let group = format.content_type().as_str();
    let mut found = BTreeSet::new();
    let mut after = String::new();
    loop {
        let path = format!("search?group={group}&limit=500&reveal=true{after}");
        let page = post(client, &path, &json!({"text": text})).await;
        let lines = page["matches"].as_array().unwrap().iter().filter(|it| it["line"].is_u64());
        found.extend(lines.map(|it| it["dataId"].as_str().unwrap().parse::<usize>().unwrap()));
        let Some(next) = page["next"].as_str() else { return found };
        after = format!("&after={}", encoded(next));
    }
}

#[tokio::test]
async fn search_finds_every_key_and_value_that_get_reads() {
    let cluster = Cluster::start(1).await;
    let rng = &mut TestRng::new("search by key");
    let mut violations = Vec::new();
    let mut cases = 0;
    for format in FORMATS {
        let files = Vec::from_iter((0..8).map(|_| generate(format, rng.next(), None)));
        publish(cluster.client(0), format, &files).await;
        let mut expected = BTreeMap::<_, BTreeSet<_>>::new();
        for (at, text) in files.iter().enumerate() {
            // A text with `@` is usually an address, unless the file has that profile.
            let profile = if text.contains("dev") { "@dev" } else { "" };
            for (name, value) in read_all(format, text, profile) {
                for needle in value.as_str().into_iter().chain([&*name]) {
                    expected.entry(needle.to_owned()).or_default().insert(at);
                }
            }
        }
        for (needle, indexes) in expected {
            let found = search(cluster.client(0), format, &needle).await;
            let missed = |at: &usize| (format!("{format:?} {needle}"), files[*at].clone());
            violations.extend(indexes.difference(&found).map(missed));
            cases += indexes.len();
        }
    }
    assert!(cases > 200, "{cases}");
    expect_none(violations, cases);
}

#[tokio::test]
async fn history_lists_every_change_of_what_get_reads() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(0);
    let rng = &mut TestRng::new("history by key");
    let mut violations = Vec::new();
    let mut cases = 0;
    for format in FORMATS {
        let group = format.content_type().as_str();
        let seeds = Vec::from_iter((0..25).map(|_| rng.next()));
        let old = Vec::from_iter(seeds.iter().map(|it| generate(format, *it, None)));
        let change = |(seed, old): (&u64, &String)| {
            // The first choices are those of the documents' order and conditions.
            let bound = [8, 40, 200][rng.below(3)];
            let mut versions =
                (bound..1000).map(|it| generate(format, *seed, Some(1 + rng.below(it))));
            versions.find(|it| it != old).unwrap()
        };
        let new = Vec::from_iter(seeds.iter().zip(&old).map(change));
        publish(client, format, &old).await;
        publish(client, format, &new).await;
        for (at, (old, new)) in old.iter().zip(&new).enumerate() {
            let profile = ["", "@dev", "@test,prod"][rng.below(3)];
            let [before, after] = [old, new].map(|it| read_all(format, it, profile));
            let names =
                before.keys().chain(after.keys()).filter(|it| before.get(*it) != after.get(*it));
            let names = Vec::from_iter(BTreeSet::from_iter(names));
            for index in rng.permutation(names.len()).into_iter().take(3) {
                let name = names[index];
                let path = format!(
                    "/quorate/v1/history?namespace=public&group={group}&dataId={at}&reveal=true&key={}",
                    encoded(name)
                );
                let page: Value =
                    serde_json::from_slice(&client.get_path(&path).await.unwrap().body).unwrap();
                let newest = &page["records"][0];
                if newest["operation"] != "update" || newest["touched"]["total"] == 0 {
                    violations.push((format!("{format:?} {name}"), format!("{old}\n=====\n{new}")));
                }
                cases += 1;
            }
        }
    }
    assert!(cases > 60, "{cases}");
    expect_none(violations, cases);
}
