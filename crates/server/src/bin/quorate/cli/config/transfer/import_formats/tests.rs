//! Tests of format detection, the parsers, and the mapping from keys to names.

use proptest::prelude::*;

use super::*;

fn parse_with(
    file: &str,
    text: &str,
    format: Option<FileFormat>,
    names: &DefaultNames,
) -> Result<TransferInput> {
    ExportFile { path: Path::new(file), format, encoding: None, namespace: Some("dev"), names }
        .parse(text.as_bytes())
}

fn parse(file: &str, text: &str) -> Result<TransferInput> {
    parse_with(
        file,
        text,
        None,
        &DefaultNames { group: Some("G".to_owned()), ..Default::default() },
    )
}

fn contents(input: &TransferInput) -> Vec<String> {
    input.configs.iter().map(|(name, config)| format!("{name}={}", config.content)).collect()
}

#[test]
fn consul_keys_map_to_names_below_prefix() {
    let text = r#"[{"key":"config/orders/","flags":0,"value":""},
        {"key":"config/orders/db/url","flags":0,"value":"YQ=="},
        {"key":"config/b","flags":0,"value":"Yg=="},
        {"key":"configuration/x","flags":0,"value":"/w=="}]"#;
    let names = DefaultNames { prefix: "config/".to_owned(), group: Some("G".to_owned()) };
    let input = parse_with("kv.json", text, None, &names).unwrap();
    assert_eq!(contents(&input), ["dev/G/b=b", "dev/orders/db.url=a"]);
    assert!(input.invalid.is_empty());
    assert_eq!(input.notes[1], "keys outside \"config/\" ignored: 1");
}

#[test]
fn format_is_detected_from_content() {
    for (file, text, expected) in [
        ("a.json", r#"[{"key":"log.level","value":"WARN"}]"#, "dev/G/log.level=WARN"),
        (
            "shop+default+application.properties",
            r##"[{"key":"","value":"","comment":"# db"},{"key":"content","value":"YQ==","lineNum":2}]"##,
            "dev/G/content=YQ==",
        ),
        ("db.xml", r#"[{"key":"content","value":"<a/>"}]"#, "dev/G/db.xml=<a/>"),
        ("shop+default+db.yaml", r#"[{"key":"content","value":"a: 1"}]"#, "dev/G/db.yaml=a: 1"),
        ("a.json", r#"[{"LockIndex":0,"Key":"a/b","Flags":0,"Value":"YQ=="}]"#, "dev/a/b=a"),
        ("a.json", r#"{"header":{},"kvs":[{"key":"L2EvYg==","value":"YQ=="}]}"#, "dev/a/b=a"),
        // The Base64 form of this key ends in a slash, but the key is not a directory.
        ("a.json", r#"{"kvs":[{"key":"5Li/","value":"YQ=="}]}"#, "dev/G/丿=a"),
        ("values.txt", "# comment\r\nPKG/b = x=y\r\n\r\n", "dev/PKG/b=x=y"),
        ("values.txt", "PKG=1", "dev/G/PKG=1"),
        ("a.properties", "\u{feff}a=1\na=1\n", "dev/G/a=1"),
    ] {
        let input = parse(file, text).unwrap();
        assert_eq!(contents(&input), [expected], "{text}");
        assert!(input.invalid.is_empty(), "{text}");
    }
}

#[test]
fn base64_values_without_flags_are_never_stored_undecoded() {
    let consul = parse("a.json", r#"[{"key":"app/db","value":"amRiYw=="}]"#).unwrap();
    assert_eq!(contents(&consul), ["dev/app/db=jdbc"]);
    let error = parse("a.json", r#"[{"key":"db","value":"amRiYw=="}]"#).map(drop).unwrap_err();
    assert!(format!("{error:#}").contains("--format consul"), "{error:#}");
}

#[test]
fn format_flag_overrides_detection() {
    for (format, text, expected) in [
        (FileFormat::Consul, r#"[{"key":"G/a","value":"YQ=="}]"#, "dev/G/a=a"),
        (FileFormat::Apollo, r#"[{"key":"G/a","flags":0,"value":"YQ=="}]"#, "dev/G/a=YQ=="),
        (FileFormat::Properties, "G/a: 1", "dev/G/a=1"),
    ] {
        let input = parse_with("a.yml", text, Some(format), &DefaultNames::default()).unwrap();
        assert_eq!(contents(&input), [expected]);
    }
}

#[test]
fn apollo_comment_becomes_description_if_it_fits() {
    let text = format!(
        r#"[{{"key":"a","value":"1","comment":"short"}},{{"key":"b","value":"2","comment":"{}"}}]"#,
        "x".repeat(129)
    );
    let input = parse("a.json", &text).unwrap();
    let descriptions: Vec<_> =
        input.configs.values().map(|config| config.metadata.description.as_deref()).collect();
    assert_eq!(descriptions, [Some("short"), None]);
    assert!(input.notes[1].starts_with("key \"b\" (entry 2): comment not imported"));
}

#[test]
fn unusable_file_is_rejected_with_cause() {
    for (file, text, expected) in [
        ("application.yml", "a: 1\n", "`quorate config publish application.yml application.yml`"),
        ("a.toml", "a = \"1\"\n", "quorate config publish"),
        ("a.json", "{\"port\": 80}", "quorate config publish"),
        ("a.json", "[1]", "not a valid Apollo, Consul or etcd export"),
        ("etcd.txt", "a\n1\n", "line 1 is not a key=value line"),
        ("a.env", "A=1\nDIR=C:\\temp\n", "line 2 is not a key=value line"),
        ("a.json", r#"[{"key":"a","flags":0},{"key":"b"}]"#, "--format consul"),
        ("a.json", r#"{"kvs":[{"key":"YQ=="}],"more":true}"#, "incomplete"),
        ("a.json", r#"{"header":{}}"#, "contains no keys"),
        ("a.properties", "# nothing\n", "contains no keys"),
        ("a.properties", "a=1\ndir=C:\\users\n", "line 2: \\u must be followed"),
        ("a.properties", "a=\\ud83d", "line 1: a \\u escape contains half"),
        ("a.env", "A=\"1\"\n", "line 1 is not a key=value line"),
        ("a.env", "A=1 # one\n", "line 1 is not a key=value line"),
        ("a.json", "// note\n[]", "line 1 column 1"),
        ("a.json", "\n", "the file is empty"),
        ("a.zip", "a=1", "not a ZIP archive"),
    ] {
        let error = parse(file, text).unwrap_err().to_string();
        assert!(error.contains(expected), "{text}: {error}");
    }
}

#[test]
fn conflicting_and_undecodable_entries_are_invalid() {
    let input = parse("a.properties", "a=1\nok=1\na=2\nx/b/c=1\nx/b.c=1\n").unwrap();
    assert_eq!(contents(&input), ["dev/G/ok=1"]);
    assert_eq!(
        input.invalid,
        [
            "key \"a\" (line 1), key \"a\" (line 3): the key is repeated with different values; \
             keep only one",
            "key \"x/b/c\" (line 4), key \"x/b.c\" (line 5): these keys map to the same \
             configuration, dev/x/b.c; rename one",
        ]
    );
    let text = r#"[{"key":"a","flags":0,"value":"/w=="},{"key":"b","flags":0,"value":"de"}]"#;
    let input = parse("a.json", text).unwrap();
    assert!(input.configs.is_empty());
    assert_eq!(input.invalid.len(), 2);
}

proptest! {
    #[test]
    fn parsers_hold_their_invariants_on_any_text(
        text in r"[a=: \\u0d8#\r\n测]{0,40}",
        json in r#"(\[|\{"kvs":\[)(\{"key":"[a/]{0,3}"(,"flags":0)?\},?){0,3}\]\}?"#,
    ) {
        properties::fuzz(text.as_bytes());
        json_export::fuzz(json.as_bytes());
    }
}
