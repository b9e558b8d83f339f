//! Checks the tool diff against a JSON Schema validator, with generated schemas.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::{Map, Value, json};

use super::{ChangeImpact, compare_tools};

/// Number of choices that describe a schema. Changing one choice gives a similar schema.
const CHOICES: usize = 31;

/// Builds the schema at `node` of a binary tree of choices. Objects are closed or have typed
/// values, because the diff assumes that undeclared properties of an open object are unused.
fn schema(choices: &[u8], node: usize, definitions: &mut Map<String, Value>) -> Value {
    let choice = usize::from(choices[node]);
    let is_leaf = 2 * node + 2 >= choices.len();
    let form = choice % if is_leaf { 8 } else { 16 };
    let small = choice / 16 % 4;
    let mut child = |side: usize| schema(choices, 2 * node + side, definitions);
    match form {
        0 => json!({"type": (["string", "integer", "number", "null"][small])}),
        1 => json!({"type": "number", "minimum": small, "multipleOf": choice / 64 + 1}),
        2 => json!({"type": "integer", "exclusiveMinimum": small, "maximum": choice / 64 + 2}),
        3 => json!({"type": ["string", "null"], "maxLength": small}),
        4 => json!({"enum": ([json!("a"), json!(1), json!("ab"), json!(true)][..=small])}),
        5 => json!({"const": ([json!("a"), json!(1.5), json!(null), json!(false)][small])}),
        6 => json!({"exclusiveMaximum": small, "minItems": choice / 128}),
        7 => json!(small > 0),
        8 => json!({"type": "array", "items": child(1), "maxItems": small}),
        9 => json!({"type": "array", "prefixItems": [child(1)], "items": child(2)}),
        10 => json!({"type": "object", "properties": {"a": child(1), "b": child(2)},
            "required": (["a", "b"][..small.min(2)]), "additionalProperties": false}),
        11 => json!({"properties": {"a": child(1)}, "additionalProperties":
            if small > 1 { json!({"type": "integer"}) } else { json!(false) }}),
        12 => json!({"anyOf": [child(1), child(2)]}),
        13 => json!({(["oneOf", "oneOf", "allOf", "anyOf"][small]): [child(1), child(2)]}),
        14 if small == 0 => json!({"not": child(1)}),
        _ => {
            let target = child(1);
            definitions.insert(node.to_string(), target);
            json!({"$ref": format!("#/$defs/{node}")})
        }
    }
}

fn document(choices: &[u8]) -> Value {
    let mut definitions = Map::new();
    let property = schema(choices, 0, &mut definitions);
    json!({"type": "object", "properties": {"p": property}, "$defs": definitions})
}

fn sample_values() -> Vec<Value> {
    let scalars =
        json!([null, true, false, -1, 0, 1, 1.5, 2, 3, 4, 6, "", "a", "ab", "abcd", [], {}]);
    let scalars = scalars.as_array().unwrap();
    let mut values = scalars.clone();
    for first in scalars {
        values.extend([json!([first]), json!({"a": first}), json!({"b": first})]);
        values.extend([json!([[first]]), json!({"a": [first]}), json!([{"a": first}])]);
        for second in [json!(1), json!("a"), json!(null)] {
            values.extend([json!([second, first]), json!({"a": second, "b": first})]);
        }
    }
    values.into_iter().map(|value| json!({"p": value})).collect()
}

/// Returns true if the diff relies on its assumption: a property was added to an open object.
fn assumes_unused_property(diff: &Value) -> bool {
    let changes = diff["tools"][0]["changes"].as_array().into_iter().flatten();
    let kinds: Vec<_> = changes.map(|change| (&change["kind"], &change["keyword"])).collect();
    kinds.iter().any(|(kind, _)| *kind == "property_added")
        && kinds.iter().any(|(_, keyword)| *keyword == "additionalProperties")
}

fn any_json() -> impl Strategy<Value = Value> {
    let words = prop::sample::select(vec![
        "type",
        "properties",
        "items",
        "prefixItems",
        "anyOf",
        "oneOf",
        "allOf",
        "$ref",
        "$defs",
        "enum",
        "const",
        "required",
        "minimum",
        "multipleOf",
        "additionalProperties",
        "object",
        "#",
        "#/$defs",
        "#/properties",
        "description",
    ]);
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        any::<f64>().prop_map(Value::from),
        words.clone().prop_map(Value::from),
    ];
    leaf.prop_recursive(4, 32, 4, move |inner| {
        prop_oneof![
            1 => vec(inner.clone(), 0..3).prop_map(Value::from),
            3 => vec((words.clone(), inner), 0..4).prop_map(|it| it.into_iter().collect::<Value>()),
        ]
    })
}

fn specification(field: &str, schema: &Value) -> Value {
    json!({"tools": [{"name": "t", field: schema}]})
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 2000,
        rng_seed: RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]

    #[test]
    fn compatible_change_keeps_every_sample_valid(
        choices in vec(any::<u8>(), CHOICES),
        edits in vec((0..7_usize, any::<u8>()), 1..4),
    ) {
        let mut edited = choices.clone();
        for (node, choice) in edits {
            // Most edits keep the form of the node, and change only its limits.
            edited[node] = if choice % 4 == 0 { choice / 4 } else { choice & 0xf0 | edited[node] & 0x0f };
        }
        let old = document(&choices);
        let new = document(&edited);
        // Old inputs must stay valid, and new outputs must be valid under the old schema.
        for (field, subset, superset) in [("inputSchema", &old, &new), ("outputSchema", &new, &old)] {
            let diff = compare_tools(&specification(field, &old), &specification(field, &new));
            if old == new || diff.impact != ChangeImpact::Compatible || assumes_unused_property(&json!(diff)) {
                continue;
            }
            let [subset, superset] = [subset, superset].map(|it| jsonschema::validator_for(it).unwrap());
            for value in SAMPLES.iter().filter(|value| subset.is_valid(value)) {
                prop_assert!(superset.is_valid(value), "{field}: {value}\nold {old}\nnew {new}");
            }
        }
    }

    #[test]
    fn unrelated_edit_is_the_only_change(choices in vec(any::<u8>(), CHOICES)) {
        let old = document(&choices);
        let mut new = old.clone();
        new["description"] = json!("new");
        let diff = compare_tools(&specification("inputSchema", &old), &specification("inputSchema", &new));
        let changes = &diff.tools[0].changes;
        prop_assert_eq!(changes.len(), 1, "{}: {:?}", old, changes);
        prop_assert_eq!(diff.impact, ChangeImpact::Compatible);
    }

    #[test]
    fn malformed_schemas_have_a_consistent_impact(old in any_json(), new in any_json()) {
        let diff = compare_tools(&specification("inputSchema", &old), &specification("inputSchema", &new));
        let changes = diff.tools.iter().flat_map(|tool| &tool.changes);
        prop_assert_eq!(diff.impact, changes.map(|it| it.impact).max().unwrap_or_default());
    }
}

static SAMPLES: std::sync::LazyLock<Vec<Value>> = std::sync::LazyLock::new(sample_values);
