//! Tests of the masking rules, the masked view and its diffs.

mod generated;
mod recognition;

use proptest::prelude::*;
use proptest::test_runner::{RngAlgorithm, TestRng, TestRunner};
use serde_json::{Value, json};

use super::view::fuzz;
use super::*;

const RULES: &str =
    r#"{"keys": ["*password*", "*secret*", "*key", "db.user"], "configs": ["*/*.pem"]}"#;

fn secrets() -> NamespaceSecrets {
    NamespaceSecrets::Rules(Arc::new(SecretRules::parse(RULES.as_bytes()).unwrap()))
}

fn version(content: &str) -> ContentVersion {
    ContentVersion { content: content.to_owned().into(), content_type: ContentType::Text }
}

fn masked(data_id: &str, content: &str) -> MaskedView {
    secrets().masking("G", data_id).unwrap().view(data_id, &version(content))
}

/// Returns the view's text, with `*` for the placeholder.
fn shown(data_id: &str, content: &str) -> String {
    masked(data_id, content).text().replace(view::PLACEHOLDER, "*")
}

#[test]
fn each_line_of_a_view_maps_to_its_line_in_the_content() {
    for (data_id, content, expected) in [
        (
            "a.yaml",
            "\u{feff}# c\r\ndb:\r\n  url:\r\n    x\r\n  password: |\r\n    y\r\nz: 1",
            &[3, 5, 7][..],
        ),
        ("a.yaml", "secret:\n  a: 1\n  b: 2\nlist:\n- 1\n- a: 2\n---\n\nc: 3\n", &[1, 5, 6, 9, 9]),
        ("a.yaml", "a: &x 1\n\nb: *x\n", &[1, 3]),
        ("a.properties", "# c\n\na=1\\\n  2\npassword=x\n", &[3, 5]),
        ("a.json", "{\n\"a\": [\n1,\n2],\n\"b\": {}}", &[3, 4, 5]),
        ("a.toml", "# c\n[a]\nb = [\n1]\n[c]\nd = 1\n[a.e]\nf = 1\n", &[4, 8, 6]),
    ] {
        let view = masked(data_id, content);
        assert_eq!(view.source_lines(content), expected, "{}", view.text());
        assert_eq!(view.text().lines().count(), expected.len());
    }
}

#[test]
fn copy_is_found_among_thousands_of_secrets() {
    let service = |n| format!("s{n}.url=http://host-{n}/x\ns{n}.password=sekret{n:08}\n");
    let content = (0..5000).map(service).collect::<String>() + "dsn=db://u:sekret00004321@h\n";
    let view = shown("a.properties", &content);
    assert!(view.contains("http://host-4999/x") && view.contains("dsn = db://*@h"), "{view:.200}");
    assert!(!view.contains("sekret"));
}

#[test]
fn view_masks_matching_paths_in_every_format() {
    for (data_id, content) in [
        ("a.properties", "# old: x\ndb.PassWord = hun\\\n  ter2\ndb.port:1\n"),
        ("a.yaml", "db:\n  PassWord: |\n    hun\n    ter2\n  port: 1 # old: x\n"),
        ("a.json", "\u{feff}{\"db\": {\"PassWord\": [\"hunter2\", {\"a\": 2}], \"port\": 1}}"),
        ("a.toml", "[db] # old: x\nPassWord = '''\nhunter2'''\nport = 1\n"),
    ] {
        assert_eq!(shown(data_id, content), "db.PassWord = *\ndb.port = 1\n", "{data_id}");
    }
}

#[test]
fn view_masks_secrets_outside_matching_paths() {
    for (content, expected) in [
        ("a: &x hunter2\npassword: *x\nb: [*x, c]", "a = *\npassword = *\nb[0] = *\nb[1] = c\n"),
        ("a: &x {b: 1234}\nsecret: {<<: *x}", "a.b = *\nsecret = *\n"),
        ("password: hunter22\nrun: mysql -phunter22", "password = *\nrun = *\n"),
        ("a: hunter2\n---\npassword: hunter2", "a = *\n---\npassword = *\n"),
        ("secret.on: true\na: true", "secret = *\na = true\n"),
        ("url: jdbc:mysql://h/d?user=a&password=b", "url = jdbc:mysql://h/d?user=a&password=*\n"),
        ("url: 'jdbc:sqlserver://h;PWD=b'", "url = jdbc:sqlserver://h;PWD=*\n"),
        ("url: redis://:a/b@h:6379", "url = redis://*@h:6379\n"),
        ("url: jdbc:oracle:thin:a/b@h", "url = *\n"),
        ("url: https://h:8443/a?b=c", "url = https://h:8443/a?b=c\n"),
        ("mail: a@example.com", "mail = a@example.com\n"),
        ("a: '{\"apiKey\": \"b\"}'", "a = *\n"),
        ("a: <password>b</password>", "a = *\n"),
        ("a: run --secret b", "a = *\n"),
        ("a:\n  password:b", "a = *\n"),
        ("env: [{name: DB_PASSWORD, value: b}]", "env[0].name = DB_PASSWORD\nenv[0].value = *\n"),
        ("x: {db: {user: a, users: 2}}", "x.db.user = *\nx.db.users = 2\n"),
        ("a: \"b\\nc\\e\"", "a = \"b\\nc\\e\"\n"),
        ("{password: ab,cd, a: }", "password = *\n* = *\na = \n"),
        ("{}", "{}\n"),
        ("{password:hunter2, a: 1}", "* = *\na = 1\n"),
        ("password: &x abc\nb: {*x : 1}", "password = *\nb.* = *\n"),
        ("'redis://:hunter2@h': 1", "* = *\n"),
        ("a: &x abc\nb: abc\npassword: *x", "a = *\nb = abc\npassword = *\n"),
        ("a: &x {b: 1, c: 2}\nd: {<<: *x, b: 3}", "a.b = 1\na.c = 2\nd.b = 3\nd.c = 2\n"),
        ("a: b&c\npassword: root\nroot: root", "a = b&c\npassword = *\nroot = root\n"),
    ] {
        assert_eq!(shown("a.yaml", content), expected, "{content}");
    }
    assert_eq!(shown("a.properties", "a.secrets.b=1\na.secrets.c=2"), "a.secrets = *\n");
    assert_eq!(shown("a.properties", "pwd=a\nQUJD9=="), "pwd = *\n* = *\n");
    assert_eq!(shown("a.toml", "day = 2026-01-02"), "day = 2026-01-02\n");
}

#[test]
fn view_shows_values_as_written() {
    let common = r#"1.10 1e3 -0 12345678901234567890123 "1" "true" "" "a\u0041""#;
    for (data_id, template, values) in [
        ("a.yaml", "é: @ # note", "0755 N ~ null 0x1F 1_000 .inf 1:30 '0755'"),
        ("a.json", "{\"é\": @}", "null 1E999 [] {}"),
        ("a.toml", "'é' = @ # note", "0o755 1_000 +1 nan 1979-05-27t07:32:00.50z"),
        ("a.properties", "é=@", r"0755 C:\temp"),
    ] {
        for value in common.split(' ').chain(values.split(' ')) {
            assert_eq!(
                shown(data_id, &template.replace('@', value)),
                format!("é = {value}\n"),
                "{data_id}"
            );
        }
    }
    let content = "a:\nb: !!str 1\nc: | # note\n  d\ne: !t [f]\na: 2";
    assert_eq!(
        shown("a.yaml", content),
        "a = \nb = !!str 1\nc = \"d\\n\"\ne = !t\ne[0] = f\na = 2\n"
    );
}

#[test]
fn view_hides_content_that_it_cannot_mask() {
    let long_paths = format!("{{\"{}\": [{}1]}}", "k".repeat(10_000), "1,".repeat(10_000));
    for (data_id, content, reason) in [
        ("cipher-AES-a.yaml", "a: 1", HiddenReason::Cipher),
        ("a.pem", "a=1", HiddenReason::Rule),
        ("a.yaml", "a: &x [*x]", HiddenReason::Unparsable),
        ("a.json", &("[".repeat(9000) + &"]".repeat(9000)), HiddenReason::TooLarge),
        ("a.yaml", "password: [hunter2", HiddenReason::Unparsable),
        ("a.yaml", "hunter2", HiddenReason::Unparsable),
        ("a.properties", "a.key=-----BEGIN\nMIIE\n", HiddenReason::Unparsable),
        ("a.xml", "<a>hunter2</a>", HiddenReason::Unparsable),
        ("a", "a=hunter2", HiddenReason::Unparsable),
        ("a.json", &long_paths, HiddenReason::TooLarge),
        ("a.properties", &"a=1\n".repeat(600_000), HiddenReason::TooLarge),
    ] {
        let view = masked(data_id, content);
        assert_eq!(
            (view.hidden(), view.text().trim()),
            (Some(reason), view::PLACEHOLDER),
            "{data_id}"
        );
    }
}

#[test]
fn view_parses_by_extension_if_yaml_is_declared_as_properties() {
    let version =
        ContentVersion { content_type: ContentType::Properties, ..version("secret:\n  a: b") };
    let text = secrets().masking("G", "a.yml").unwrap().view("a.yml", &version).text();
    assert_eq!(text, "secret = <quorate:masked>\n");
}

#[test]
fn diff_marks_changed_secrets_only_if_comparison_is_allowed() {
    let diff = |before: &str, after: &str, comparison| {
        let versions = [version(before), version(after)];
        let [before, after] = versions.each_ref().map(|version| DiffOperand {
            data_id: "a.yaml",
            masking: secrets().masking("G", "a.yaml"),
            version: Some(version),
        });
        let diff = ContentDiff::new(&before, &after, comparison);
        (diff.after.unwrap().replace(view::PLACEHOLDER, "*"), diff.is_changed)
    };
    let before = "password: a\nsecret: {x: 1}";
    for (after, text, is_changed) in [
        (before, "password = *\nsecret = *\n", false),
        ("password: a # note\nsecret: {x: 1}", "password = *\nsecret = *\n", true),
        ("password: b\nsecret: {x: 1}", "password = * (changed)\nsecret = *\n", true),
        ("password: a\nsecret: {y: 1}", "password = *\nsecret = * (changed)\n", true),
    ] {
        assert_eq!(diff(before, after, SecretComparison::Allowed), (text.to_owned(), is_changed));
        let unknown = "password = * (not compared)\nsecret = * (not compared)\n".to_owned();
        assert_eq!(diff(before, after, SecretComparison::Denied), (unknown, true));
    }
    for (before, after, text) in
        [("a: x\npwd: ${a}", "a: x", "a = *\n"), ("pwd: x", "pdw: x", "pdw = *\n")]
    {
        assert_eq!(diff(before, after, SecretComparison::Allowed).0, text);
    }
    assert_eq!(diff("[", "{", SecretComparison::Allowed), ("* (changed)\n".to_owned(), true));
}

#[test]
fn invalid_rules_are_rejected_with_field_name() {
    let too_many = json!({"keys": vec!["a"; 101]}).to_string();
    for (rules, start) in [
        ("[]", "expected a JSON object"),
        (r#"{"key": []}"#, "key: unknown field"),
        (r#"{"keys": "a"}"#, "keys: expected an array"),
        (r#"{"keys": ["a", 1]}"#, "keys[1]: expected a string"),
        (r#"{"keys": [""]}"#, "keys[0]: expected a pattern"),
        (r#"{"keys": ["^pass.*$"]}"#, "keys[0]: the only wildcard"),
        (r#"{"configs": ["a.pem"]}"#, "configs[0]: expected GROUP/DATA-ID"),
        (&too_many, "keys: expected at most 100"),
    ] {
        let error = SecretRules::parse(rules.as_bytes()).unwrap_err().to_string();
        assert!(error.starts_with(start), "{rules}: {error}");
    }
}

/// Returns documents in which strings that start with `S3cr3t` are under a secret name, and those
/// that start with `plain` are not.
fn documents() -> impl Strategy<Value = Value> {
    let nested = |leaf: BoxedStrategy<Value>| {
        leaf.prop_recursive(3, 12, 3, |inner| {
            prop_oneof![
                prop::collection::vec(inner.clone(), 1..3).prop_map(Value::Array),
                prop::collection::btree_map("[a-c测.]{1,3}", inner, 1..3).prop_map(|it| json!(it)),
            ]
        })
    };
    let secret = nested("S3cr3t[ -~\n测]{0,8}".prop_map(Value::String).boxed());
    let name = "[a-c.]{0,2}(password|SECRET|Key)";
    let leaf = prop_oneof![
        "plain[0-9]{3}".prop_map(Value::String),
        (name, secret).prop_map(|(name, secret)| json!({name: secret})),
    ];
    nested(leaf.boxed()).prop_map(|value| json!({"root": value}))
}

fn to_properties(path: &str, value: &Value) -> String {
    match value {
        Value::Object(fields) => {
            fields.iter().map(|(name, it)| to_properties(&format!("{path}.{name}"), it)).collect()
        }
        Value::Array(items) => {
            (0..).zip(items).map(|(at, it)| to_properties(&format!("{path}[{at}]"), it)).collect()
        }
        Value::String(text) => {
            format!("{path}={}\n", text.replace('\\', "\\\\").replace('\n', "\\n"))
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => String::new(),
    }
}

#[test]
fn view_shows_every_plain_value_and_no_secret_in_random_documents() {
    let config = ProptestConfig { cases: 300, failure_persistence: None, ..Default::default() };
    let rng = TestRng::deterministic_rng(RngAlgorithm::ChaCha);
    let inputs = (documents(), any::<prop::sample::Index>());
    let result = TestRunner::new_with_rng(config, rng).run(&inputs, |(document, cut)| {
        for (data_id, content) in [
            ("a.json", document.to_string()),
            ("a.yaml", format!("# S3cr3t\n{document:#}")),
            ("a.toml", format!("# S3cr3t\n{}", toml::to_string(&document).unwrap())),
            ("a.properties", format!("# S3cr3t\n{}", to_properties("p", &document))),
        ] {
            let text = masked(data_id, &content).text();
            prop_assert!(!text.contains("S3cr3t"), "{}\n{}", content, text);
            let count = |text: &str| text.matches("plain").count();
            prop_assert_eq!(count(&text), count(&document.to_string()), "{}\n{}", content, text);
            // Content that was cut off may or may not parse, but must not leak either.
            let cut = content.get(..cut.index(content.len())).unwrap_or_default();
            prop_assert!(!masked(data_id, cut).text().contains("S3cr3t"), "{}", cut);
        }
        Ok(())
    });
    result.unwrap();
}

#[test]
fn fuzz_target_accepts_sample_inputs() {
    for input in ["", "b: *a", "*a : 1", "  more", "b: [*a, {*a : *a}]", "1}", "[t]\nb=1", "\u{0}"]
    {
        fuzz(input.as_bytes());
    }
}

#[test]
fn diff_says_only_formatting_only_if_values_are_equal() {
    let profile = "spring.config.activate.on-profile=test";
    let split = format!("url=a\n#---\n{profile}\nurl=b\n");
    for (data_id, before, after, is_equal) in [
        ("a.properties", &*split, &*format!("url=a\n{profile}\n#---\nurl=b\n"), false),
        ("a.properties", &split, &split.replace("#---", "# c\n#---"), false),
        ("a.properties", &split, &split.replace("#---", "# c\n\n!---"), true),
        ("a.properties", "a=1", "\u{feff}a=1", false),
        ("a.yaml", "a: |\n  x\n", "a: |\n  x", false),
        ("a.yaml", "'on': 1", "on: 1", false),
        ("a.yaml", "a: {b: 1, c: 1}", "a: {b: 1}\na: {c: 1}", false),
        ("a.yaml", "a: 1\n\nb: 1", "a: 1\n\t\nb: 1", false),
        ("a.yaml", "a: {b: 'x', c: 0123}", "a.b: x # c\na.c: 0123", true),
        ("a.json", "{\"a\": 1}", "{\"a\": 1} // password: hunter2", true),
    ] {
        let versions = [version(before), version(after)];
        let masking = || secrets().masking("G", data_id);
        let [old, new] = versions.each_ref().map(|it| DiffOperand {
            data_id,
            masking: masking(),
            version: Some(it),
        });
        let diff = ContentDiff::new(&old, &new, SecretComparison::Allowed);
        assert_eq!((diff.hidden, diff.remark().is_some()), (None, is_equal), "{after:?}");
        assert_ne!(ContentDiff::new(&old, &new, SecretComparison::Denied).after, diff.before);
    }
}

#[test]
fn digest_is_masked_only_as_login() {
    let content = "zookeeper.digest: x\nregistry.digest: admin:word\nimage.digest: sha256:9f86d081\na.digest: MD5";
    let expected = "zookeeper.digest = *\nregistry.digest = *\nimage.digest = sha256:9f86d081\na.digest = MD5\n";
    assert_eq!(shown("a.yaml", content), expected);
}

#[test]
fn pattern_that_cannot_match_is_rejected_but_still_loads() {
    for rules in
        [r#"{"keys": ["a, b"]}"#, r#"{"exceptKeys": [".*a"]}"#, r#"{"configs": ["prod/G/a"]}"#]
    {
        let error = SecretRules::check_new(rules.as_bytes()).unwrap_err().to_string();
        assert!(error.contains("can never match") && SecretRules::parse(rules.as_bytes()).is_ok());
    }
    SecretRules::check_new(br#"{"keys": ["my name", "l[0].*"], "configs": ["*.pem"]}"#).unwrap();
}
