//! Tests of validation rules, syntax checks and their limits.

mod redaction;

use serde_json::json;

use super::*;

fn check_syntax(kind: ContentType, content: &str) -> Option<SyntaxError> {
    inspect(DocumentFormat::named(kind), content.as_bytes(), LARGE_MEMORY).err()
}

/// Returns the type of a request, in which "" stands for none.
fn published(kind: &str) -> PublishedType {
    PublishedType { kind: ContentType::parse_or_text(kind), is_explicit: !kind.is_empty() }
}

fn check(rules: &str, data_id: &str, kind: &str, content: &str) -> Result<(), String> {
    let key = GroupKey::parse("", "G", data_id).unwrap();
    let kind = published(kind);
    let rules = ValidationRules::read(rules.as_bytes(), LARGE_MEMORY).unwrap();
    rules.check(&key, kind, content.as_bytes(), LARGE_MEMORY).map_err(|error| error.to_string())
}

#[test]
fn costly_xml_is_rejected() {
    let element = |count: usize| -> String {
        let attributes: String = (0..count).map(|index| format!(" a{index}='>\"'")).collect();
        format!("<!-- \"\" --><a{attributes}><b x='1'/></a>")
    };
    let rules = "{\"wellFormed\": [\"xml\"]}";
    assert_eq!(check(rules, "a", "xml", &element(1000)), Ok(()));
    for costly in [
        element(1001),
        "<!DOCTYPE a [<!ENTITY e 'x'>]><a>&e;</a>".to_owned(),
        format!("<a>{}</a>", "<b xmlns='x'/>".repeat(20_000)),
        format!("{}{}", "<a>".repeat(257), "</a>".repeat(257)),
    ] {
        assert!(check(rules, "a", "xml", &costly).is_err(), "{costly}");
    }
}

/// Some editors write a byte order mark. It is invisible, so the error must name it.
#[test]
fn byte_order_mark_is_named_in_error() {
    let well_formed = "{\"wellFormed\": [\"json\"]}";
    let schema = "{\"schemas\": [{\"dataId\": \"a\", \"schema\": {\"type\": \"object\"}}]}";
    for rules in [well_formed, schema] {
        let reason = check(rules, "a", "json", "\u{feff}{}").unwrap_err();
        assert!(reason.contains("content starts with a byte order mark"), "{reason}");
    }
    let error = check_syntax(ContentType::parse_or_text("json"), "\u{feff}{").unwrap();
    assert!(!error.text.contains("byte order mark"), "another error takes precedence: {error:?}");
}

/// The TOML parser limits the depth of brackets and of dotted keys separately, so combining
/// them can nest far deeper than either limit.
#[test]
fn deeply_nested_toml_is_rejected() {
    let nested = |tables: usize, parts: usize| {
        let key = vec!["a"; parts].join(".");
        let value = format!("{{{key} = ").repeat(tables);
        format!("x = {value}1{}", "}".repeat(tables))
    };
    let rules = "{\"wellFormed\": [\"toml\"]}";
    for (tables, parts, is_good) in [(3, 75, true), (70, 1, true), (4, 75, false), (70, 78, false)]
    {
        let checked = check(rules, "a", "toml", &nested(tables, parts));
        assert_eq!(checked.is_ok(), is_good, "{tables} of {parts}: {checked:?}");
    }
}

#[test]
fn invalid_rules_are_rejected() {
    for invalid in [
        "",
        "[]",
        "{\"other\": 1}",
        "{\"wellFormed\": [\"text\"]}",
        "{\"wellFormed\": [\"JSON\"]}",
        "{\"schemas\": [{\"dataId\": \"a\", \"schema\": {\"type\": 1}}]}",
        "{\"schemas\": [{\"dataId\": \"a\", \"schema\": {\"pattern\": \"(?=a)\"}}]}",
        "{\"schemas\": [{\"dataId\": \"a\", \"schema\": {\"$ref\": \"http://x.invalid/y\"}}]}",
    ] {
        assert!(ValidationRules::read(invalid.as_bytes(), LARGE_MEMORY).is_err(), "{invalid}");
    }
    assert_eq!(check("{}", "d", "json", "{"), Ok(()));
}

#[test]
fn contents_are_checked_by_their_type() {
    let rules = "{\"wellFormed\": [\"json\", \"yaml\", \"toml\", \"xml\", \"properties\"]}";
    for (kind, good, bad) in [
        ("json", "{\"a\": [1, null]} ", "{\"a\": 1,}"),
        ("json", "1", "{} {}"),
        ("yaml", "a: 1\n---\nb: [x]\n", "a: 1\na: 2\n"),
        ("yaml", "", "a: [1"),
        ("yaml", "a: &x 1\nb: *x", "a: *nobody"),
        ("xml", "<a><b/></a><!-- -->", "<a"),
        ("yaml", "a: .inf\nnull: 1\n? [b]\n: c\n", "a: [b"),
        ("toml", "[a]\nb = 1", "a = 1\na = 2"),
        ("xml", "<a><b x='1'/></a>", "<a><b></a>"),
        ("xml", "<?xml version='1.0' encoding='GBK'?><a>测</a>", "<a>测"),
        ("xml", "<!DOCTYPE a SYSTEM 'a.dtd'><a/>", "<a/><b/>"),
        ("properties", "a=\\u00e9\n#\\uzz\n! \\u\nb", "a=\\u00g9"),
        ("text", "{", ""),
    ] {
        assert_eq!(check(rules, "d", kind, good), Ok(()), "{kind} {good}");
        let invalid = check(rules, "d", kind, bad);
        assert_eq!(invalid.is_err(), kind != "text", "{kind} {bad}: {invalid:?}");
    }
}

#[test]
fn syntax_errors_have_line_and_column() {
    for (kind, content, location) in [
        ("json", "{\"a\": 1,}", (1, 9)),
        ("json", "{\r\n  \"\u{1f600}\": x}", (2, 9)),
        ("json", "[1,\n", (2, 1)),
        ("json", "", (1, 1)),
        ("yaml", "a: 1\nb: 2\r\na: 3\n", (3, 1)),
        ("yaml", "测: [1", (1, 4)),
        ("toml", "a = 1\n\u{1f600} = 2", (2, 1)),
        ("toml", "[a]\nb = 1\nb = 2\n", (3, 1)),
        ("xml", "<a>\r\n测<b></a>", (2, 8)),
        ("xml", "<a>\n<!ENTITY", (2, 1)),
        ("properties", "a=1\r\nb=测\\u00g9", (2, 4)),
    ] {
        let found = check_syntax(ContentType::parse_or_text(kind), content);
        let found = found.unwrap_or_else(|| panic!("{kind} {content}"));
        assert_eq!((found.line, found.column), location, "{kind} {content:?}: {}", found.text);
    }
    assert_eq!(check_syntax(ContentType::Text, "{"), None);
    let twice = check_syntax(ContentType::parse_or_text("yaml"), "a: 1\na: 2\n").unwrap();
    assert_eq!(twice.text, "invalid YAML: duplicate mapping key");
    for kind in ["json", "yaml", "xml"] {
        let text = check_syntax(ContentType::parse_or_text(kind), "[<").expect(kind).text;
        assert!(
            !text.contains("line") && !text.contains(":1"),
            "the message must not repeat the position: {text}"
        );
    }
}

#[test]
fn schemas_apply_to_matching_configs() {
    let rules = "{\"schemas\": [{\"dataId\": \"limits*\", \"group\": \"G\", \"schema\": \
        {\"type\": \"object\", \"properties\": {\"max\": {\"type\": \"integer\", \
        \"maximum\": 10}}, \"required\": [\"max\"]}}]}";
    for (data_id, kind, content, is_good) in [
        ("limits", "json", "{\"max\": 3}", true),
        ("limits", "json", "{\"max\": 11}", false),
        ("limits.yaml", "yaml", "max: 3", true),
        ("limits.yaml", "yaml", "max: 3\n---\nmin: 3", false),
        ("limits.yaml", "yaml", "# nothing", false),
        ("limits.toml", "toml", "max = 3", true),
        ("limits.toml", "toml", "max = '3'", false),
        ("limits.toml", "text", "max = 3", true),
        ("limits.toml", "text", "max = '3'", false),
        ("limits", "text", "{\"max\": 3}", false),
        ("others", "json", "no json", true),
    ] {
        let checked = check(rules, data_id, kind, content);
        assert_eq!(checked.is_ok(), is_good, "{data_id} {content}: {checked:?}");
    }
    let text = check(rules, "limits", "json", "{\"max\": 11}").unwrap_err();
    assert!(text.contains("/max") && text.contains("10"), "{text}");
}

fn rules_for(schema: &Value) -> String {
    json!({"schemas": [{"dataId": "a", "schema": schema}]}).to_string()
}

/// Returns a schema with a chain of definitions. `link` builds one from a reference to the next.
fn chain(levels: usize, link: impl Fn(Value) -> Value) -> Value {
    let reference = |level| json!({"$ref": format!("#/$defs/d{level}")});
    let mut all: Map<_, _> =
        (0..levels).map(|n| (format!("d{n}"), link(reference(n + 1)))).collect();
    all.insert(format!("d{levels}"), true.into());
    json!({"$ref": "#/$defs/d0", "$defs": all})
}

#[test]
fn costly_schema_rejects_only_its_configs() {
    let patterns: Vec<_> =
        (0..50).map(|n| json!({"pattern": format!("\\p{{L}}{{90}}{n}")})).collect();
    let resource = |name: String, next: usize| {
        let properties =
            json!({"a": {"$ref": format!("urn:a{next}")}, "b": {"$ref": format!("urn:b{next}")}});
        let properties = if next < 40 { properties } else { json!({}) };
        (name.clone(), json!({"$id": format!("urn:{name}"), "properties": properties}))
    };
    let resources: Map<_, _> =
        (0..40).flat_map(|n| ["a", "b"].map(|it| resource(format!("{it}{n}"), n + 1))).collect();
    let unevaluated = |mut next: Value| {
        next["unevaluatedProperties"] = false.into();
        json!({"allOf": [{"properties": {"a": next, "b": next}}]})
    };
    for (schema, limit) in [
        (chain(40, |next| json!({"allOf": [next, next]})), "100000 subschemas"),
        (chain(5000, |next| json!({"items": next})), "512 levels"),
        (chain(40, unevaluated), "64 MiB"),
        (json!({"$ref": "urn:a0", "$defs": resources}), "64 MiB"),
        (json!({"anyOf": patterns}), "64 MiB"),
        (json!({"properties": {"k".repeat(100_000): {"allOf": vec![true; 10_000]}}}), "64 MiB"),
    ] {
        let rules = ValidationRules::read(rules_for(&schema).as_bytes(), LARGE_MEMORY).unwrap();
        let reason = rules.check_limits().unwrap_err().to_string();
        assert!(reason.contains(limit), "{reason}");
        let accepts = |data_id| {
            let key = GroupKey::parse("", "G", data_id).unwrap();
            rules.check(&key, published("json"), b"{}", LARGE_MEMORY).is_ok()
        };
        assert_eq!(["a", "other"].map(accepts), [false, true]);
    }
}

#[test]
fn costly_validation_names_its_limit() {
    let nested = |depth| "[".repeat(depth) + &"]".repeat(depth);
    let mut cyclic = chain(200, |next| json!({"allOf": [next]}));
    cyclic["$defs"]["d200"] = json!({"items": {"$ref": "#"}});
    for (schema, content, limit) in [
        (chain(40, |next| json!({"items": next, "contains": next})), nested(50), "1000000 steps"),
        (cyclic, nested(120), "1 MiB of stack"),
        (
            json!({"pattern": "a.{2000}c"}),
            format!("{:?}", "ab".repeat(500_000)),
            "for the patterns",
        ),
    ] {
        let mut memory = SchemaMemory { used: 0, limit: LARGE_MEMORY };
        let schema = BoundedSchema::compile(&schema, &mut memory).unwrap();
        let check = |content| {
            let mut budget = ValidationBudget::new(1_000_000, Duration::MAX);
            schema.check(&serde_json::from_str(content).unwrap(), &mut budget)
        };
        let reason = check(&content).unwrap_err().to_string();
        assert!(reason.contains(limit), "{reason}");
        assert!(check("1").is_ok(), "the validator works after it was stopped");
    }
}

#[test]
fn violations_match_those_of_unmetered_validator() {
    let draft7 = "http://json-schema.org/draft-07/schema#";
    for schema in [
        json!({"uniqueItems": true}),
        json!({"propertyNames": {"maxLength": 1}, "required": ["a"], "minLength": 2}),
        json!({"enum": [[1, 1.0], "é", null]}),
        json!({"$id": "a/b.json", "items": {"$ref": "#"}, "type": "array"}),
        json!({"$id": "https://example.invalid/s#", "unevaluatedItems": false}),
        json!({"$schema": draft7, "items": [true], "additionalItems": false}),
        json!({"$schema": draft7, "$id": "#root", "contentMediaType": "application/json"}),
        json!({"$schema": draft7, "$ref": draft7}),
        json!({"$ref": "https://json-schema.org/draft/2020-12/schema", "unevaluatedProperties": false}),
    ] {
        let plain = jsonschema::validator_for(&schema).unwrap();
        for content in [
            "[1, 1.0]",
            "[0, -0.0]",
            "[[[]], []]",
            "[9007199254740992, 9007199254740993]",
            r#"[{"a": 1, "b": 2}, {"b": 2, "a": 1}]"#,
            r#"{"type": 1}"#,
            r#""é""#,
            "null",
        ] {
            let document: Value = serde_json::from_str(content).unwrap();
            let checked = check(&rules_for(&schema), "a", "json", content);
            assert_eq!(
                checked.is_ok(),
                plain.is_valid(&document),
                "{schema} {content}: {checked:?}"
            );
            for error in plain.iter_errors(&document).take(3) {
                let reason = checked.as_ref().unwrap_err();
                assert!(
                    reason.contains(&error.masked().to_string()),
                    "{schema} {content}: {reason}"
                );
            }
        }
    }
}

#[test]
fn json_hidden_in_yaml_is_rejected() {
    let key = bounded_json::RAW_VALUE_KEY;
    for key in
        [format!("'{key}'"), format!("!!binary {}", crate::codec::base64::encode(key.as_bytes()))]
    {
        let reason = check(&rules_for(&json!(true)), "a", "yaml", &format!("{key}: '[1]'"));
        assert!(reason.unwrap_err().contains("is not allowed"));
    }
}

#[test]
fn strict_rules_reject_malformed_profile_expression_but_not_old_key() {
    let check = |content: &str| check(r#"{"strict": true}"#, "a.yaml", "yaml", content);
    let old = "---\nspring.profiles: prod\n".repeat(30);
    assert!(check(&old).is_ok());
    let reason = check(&format!("{old}---\nspring.config.activate.on-profile: a & b | c\n"));
    assert!(reason.unwrap_err().contains("profile expression"));
}

#[test]
fn strict_rules_check_only_syntax_by_extension() {
    let strict = r#"{"strict": true}"#;
    let well_formed = r#"{"wellFormed": ["yaml"]}"#;
    for (rules, data_id, kind, content, is_accepted) in [
        (strict, "a.YML", "", "a: [1", false),
        (strict, "a.xml", "unset", "<a", false),
        (strict, "a.yaml", "", "country: NO", true),
        (strict, "a.yaml", "yaml", "country: NO", false),
        (strict, "a.yaml", "text", "a: [1", true),
        (strict, "a.conf", "", "a: [1", true),
        (well_formed, "a.yaml", "", "a: [1", true),
    ] {
        assert_eq!(
            check(rules, data_id, kind, content).is_ok(),
            is_accepted,
            "{data_id} {kind} {content}"
        );
    }
}
