//! Promotes random selections between random trees, and reads the results with other parsers.

use proptest::prelude::*;
use proptest::test_runner::{RngAlgorithm, TestRng, TestRunner};
use serde_json::{Value, json};

use super::{DocumentFormat, Json, Properties, Toml, Yaml, plan};
use crate::codec::properties;

fn tree() -> impl Strategy<Value = Value> {
    fn mapping(values: impl Strategy<Value = Value>) -> impl Strategy<Value = Value> {
        prop::collection::vec(("[a-d]", values), 1..4).prop_map(Value::from_iter)
    }
    let leaves = json!([1, "1", true, "", "测 #x", "a: b, c", "x\n y\n", [], [1, "x"], [{"n": 1}, {"n": 2}]]);
    let leaf = prop::sample::select(leaves.as_array().unwrap().clone());
    mapping(leaf.prop_recursive(3, 12, 3, mapping))
}

fn block_yaml(value: &Value, indent: &str, step: &str) -> String {
    let entry = |(name, value): (&String, &Value)| {
        let inner = format!("{indent}{step}");
        let rest = if value.is_object() {
            format!("\n{}", block_yaml(value, &inner, step))
        } else if let Some(text) = value.as_str().filter(|it| it.contains('\n')) {
            text.lines().fold(" |\n".to_owned(), |all, it| format!("{all}{inner}{it}\n"))
        } else if let Some(items) = value.as_array().filter(|it| !it.is_empty()) {
            items.iter().fold("\n".to_owned(), |all, it| format!("{all}{indent}- {it}\n"))
        } else {
            format!(" {value} # after\n")
        };
        format!("{indent}# above\n{indent}{name}:{rest}")
    };
    value.as_object().unwrap().iter().map(entry).collect()
}

fn write(format: DocumentFormat, value: &Value, style: usize) -> String {
    let fields = value.as_object().unwrap().iter();
    match (format, style) {
        (Yaml | Json, 0) => value.to_string(),
        (Json, _) | (Yaml, 1) => format!("{value:#}\n"),
        (Yaml, _) => block_yaml(value, "", &" ".repeat(style)),
        (Toml, 0) => toml::to_string(value).unwrap(),
        (Toml, _) => toml::to_string_pretty(value).unwrap(),
        (Properties | DocumentFormat::Xml, _) => {
            fields.map(|(name, it)| format!("# above\n{name} = {it}\n")).collect()
        }
    }
}

fn read(format: DocumentFormat, text: &str) -> Value {
    let value: Value = match format {
        Yaml => serde_saphyr::from_str(text).unwrap(),
        Json => serde_json::from_str(text).unwrap(),
        Toml => toml::from_str(text).unwrap(),
        Properties | DocumentFormat::Xml => {
            properties::parse(text).flatten().map(|it| (it.key, it.value)).collect()
        }
    };
    if value.is_null() { json!({}) } else { value }
}

/// Copies or removes the value at a path, and removes the mappings that become empty.
fn promote(source: &Value, target: &mut Value, path: &str) {
    let (name, rest) = path.split_once('.').unwrap_or((path, ""));
    match rest {
        "" => target[name] = source[name].clone(),
        _ => promote(&source[name], &mut target[name], rest),
    }
    target.as_object_mut().unwrap().retain(|_, it| !it.is_null() && *it != json!({}));
}

#[test]
fn exactly_selected_keys_change() {
    let config = ProptestConfig { cases: 150, failure_persistence: None, ..Default::default() };
    let rng = TestRng::deterministic_rng(RngAlgorithm::ChaCha);
    let inputs = ([(tree(), 0..5_usize), (tree(), 0..5)], any::<[bool; 8]>());
    let result = TestRunner::new_with_rng(config, rng).run(&inputs, |(sides, picks)| {
        for format in DocumentFormat::KEYED {
            let [source, target] =
                sides.each_ref().map(|(tree, style)| write(format, tree, *style));
            let changes = plan(format, &source, &target, "").changes;
            let apply = |keys: &[&str]| {
                let source = read(format, &source);
                let mut result = read(format, &target);
                keys.iter().for_each(|key| promote(&source, &mut result, key));
                result
            };
            let mut keys: Vec<_> = changes.iter().map(|it| it.key.as_str()).collect();
            prop_assert_eq!(apply(&keys), read(format, &source));
            let mut picks = picks.into_iter().cycle();
            keys.retain(|_| picks.next().unwrap());
            if keys.is_empty() {
                continue;
            }
            let plan = plan(format, &source, &target, &keys.join(" "));
            prop_assert_eq!(plan.obstacle, None, "{:?} of {:?} to {:?}", keys, source, target);
            let result = plan.content.unwrap();
            prop_assert_eq!(read(format, &result), apply(&keys), "{:?}", result);
            let comments = |text: &str| text.matches("# above").count();
            prop_assert_eq!(comments(&result), comments(&target), "{:?} to {:?}", target, result);
        }
        Ok(())
    });
    result.unwrap();
}
