//! The `Quorate-Revision` header of queries that run concurrently with writes.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::harness::{Cluster, Options};

const WRITES: usize = 150;

/// Each query, and the JSON pointer to the number of the newest write in its response.
const QUERIES: [(&str, &str); 4] = [
    ("configs?dataId=counter", "/configs/0/description"),
    ("configs/view?group=G&dataId=counter", "/content"),
    ("history?limit=200", "/records/0/note"),
    ("search?text=write-", "/matches/0/after"),
];

#[tokio::test]
async fn revision_header_matches_rows_during_writes() {
    let cluster = Cluster::start_standalone(&Options::default().long_write_deadline()).await;
    cluster.wait_for_feature_level().await;
    let client = cluster.client(0);
    let write = async |number: usize| {
        let text = format!("write-{number}");
        let publish =
            json!({"group": "G", "dataId": "counter", "content": text, "description": text});
        let request = json!({"changes": [{"publish": publish}], "note": text}).to_string();
        let response = client.post_json("/quorate/v1/changes", &request).await.unwrap();
        let result: Value = serde_json::from_str(response.text()).unwrap();
        result["revision"].as_u64().unwrap_or_else(|| panic!("{result}"))
    };
    let mut numbers = BTreeMap::from([(write(0).await, 0)]);
    let mut seen = Vec::new();
    let writer = async {
        for number in 1..WRITES {
            numbers.insert(write(number).await, number);
        }
    };
    let reader = async {
        for (query, pointer) in QUERIES.iter().cycle() {
            let response = client.get_path(&format!("/quorate/v1/{query}")).await.unwrap();
            let body: Value = serde_json::from_str(response.text()).unwrap();
            let text = body.pointer(pointer).and_then(Value::as_str);
            let text = text.unwrap_or_else(|| panic!("{query}: {body}"));
            let number: usize = text.trim_start_matches("write-").parse().unwrap();
            seen.push((query, response.revision(), number));
            if number == WRITES - 1 {
                break;
            }
        }
    };
    tokio::join!(writer, reader);
    for (query, revision, number) in seen {
        let expected = numbers.range(..=revision).next_back().map(|(_, number)| *number);
        assert_eq!(Some(number), expected, "{query} at revision {revision}");
    }
}
