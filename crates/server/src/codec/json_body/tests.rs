//! Tests of the errors for request bodies, and of the lists that stand for an unset field.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::json;

use super::*;

#[derive(Debug, PartialEq, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "lowercase")]
enum Change {
    Add { port: u16, pair: Option<(String, String)> },
    Remove(Vec<u64>),
    Label(BTreeMap<String, String>),
    Reset,
}

#[derive(Debug, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
struct Request {
    changes: Vec<Change>,
}

const CHANGES: Alternatives = Alternatives { lists: &["remove"], others: &["add"] };
const VARIANTS: &str = "one of `add`, `remove`, `label`, `reset`";

fn error(json: impl AsRef<[u8]>) -> String {
    parse::<Request>(json.as_ref()).unwrap_err().to_string()
}

#[test]
fn type_error_names_path_without_value() {
    let port = "`changes[1].add.port` must be a whole number from 0 to 65535";
    for (change, expected) in [
        (r#"{"add": {"port": "secret"}}"#, port),
        (r#"{"add": {"port": 65536}}"#, port),
        (r#"{"add": {"port": -1.5}}"#, port),
        (r#"{"add": {"port": {"a": 1}}}"#, port),
        (
            r#"{"add": {"pair": ["a", "b", "c"]}}"#,
            "`changes[1].add.pair` must be an array of 2 items",
        ),
        (r#"{"add": {"pair": ["a", 1]}}"#, "`changes[1].add.pair[1]` must be a string"),
        (r#"{"add": "secret"}"#, "`changes[1].add` must be an object"),
        (r#"{"add": {}}"#, "missing field `port` in `changes[1].add`"),
        (r#"{"add": {"port": 1, "port": 2}}"#, "duplicate field `port` in `changes[1].add`"),
        (r#"{"remove": "secret"}"#, "`changes[1].remove` must be an array"),
        (r#"{"label": {"zone": 1}}"#, "`changes[1].label.zone` must be a string"),
        (r#"{"reset": "secret"}"#, "`changes[1]` must be the string `reset`"),
        (r#""add""#, "`changes[1]` must be an object with the field `add`"),
        (r#""secret""#, &format!("`changes[1]` must be {VARIANTS}")),
        ("7", &format!("`changes[1]` must be {VARIANTS}")),
        ("{}", &format!("`changes[1]` must have exactly {VARIANTS}")),
        (r#"{"remove": [], "label": {}}"#, &format!("`changes[1]` must have exactly {VARIANTS}")),
        (
            r#"{"drop": "secret"}"#,
            &format!("unknown field `drop` in `changes[1]`, expected {VARIANTS}"),
        ),
    ] {
        assert_eq!(error(format!(r#"{{"changes": ["reset", {change}]}}"#)), expected, "{change}");
    }
    assert_eq!(error(r#""secret""#), "the body must be an object");
    assert_eq!(error(r#"{"note": "secret"}"#), "unknown field `note`, expected `changes`");
}

#[test]
fn syntax_error_names_path_without_value() {
    let mark = "the body starts with a byte order mark, expected UTF-8 without one";
    let cases: [(&[u8], &str); 8] = [
        (b" \n", "the body is empty, expected JSON"),
        (b"\xef\xbb\xbf{\"changes\": []}", mark),
        (b"\xff\xfe{\0}\0", mark),
        (br#"{"changes": [{"label": {"a": "secr"#, "the JSON is truncated in `changes[0].label.a`"),
        (br#"{"changes": []"#, "the JSON is truncated"),
        (
            br#"{"changes": secret}"#,
            "invalid JSON in `changes`: expected value at line 1 column 13",
        ),
        (br#"{"changes": []} secret"#, "invalid JSON: trailing characters at line 1 column 17"),
        (b"{\"changes\": [\"\xff\"]}", "invalid JSON in `changes[0]`: invalid unicode code point"),
    ];
    for (json, expected) in cases {
        assert!(error(json).starts_with(expected), "{}", error(json));
    }
}

#[test]
fn error_is_short_for_long_names_and_deep_nesting() {
    let name = "n".repeat(100_000);
    let nested = format!(r#"{{"{name}":"#).repeat(20);
    for json in [format!(r#"{{"{name}": 1}}"#), nested, "[".repeat(100_000)] {
        assert!(error(&json).len() < 2048, "{:.100}", error(&json));
    }
}

#[test]
fn empty_list_is_ignored_only_beside_another_alternative() {
    let parse = |body: Value| {
        let parsed = parse_alternative::<Change>(body.to_string().as_bytes(), &CHANGES);
        parsed.map_err(|error| error.to_string())
    };
    let add = json!({"port": 1});
    assert_eq!(parse(json!({"remove": [], "add": add})), Ok(Change::Add { port: 1, pair: None }));
    assert_eq!(parse(json!({"remove": []})), Ok(Change::Remove(Vec::new())));
    let both = format!("the body must have exactly {VARIANTS}");
    assert_eq!(parse(json!({"remove": [1], "add": add})), Err(both));
    assert!(parse(json!({"other": [], "add": add})).unwrap_err().starts_with("unknown field"));
    let mut step = json!({"remove": [], "bake": "1m"});
    CHANGES.remove_unset_lists(&mut step);
    assert_eq!(step, json!({"remove": [], "bake": "1m"}));
}
