//! Tests of reading, setting and counting keys. `interop spring_profiles::` compares with Spring.

use super::format::DocumentFormat::{Json, Properties, Toml, Xml, Yaml};
use super::lookup::{LookupError, get, set};
use super::readers::{check, count_added_keys};

#[test]
fn only_new_keys_are_counted() {
    for (format, before, after, expected) in [
        (Yaml, "a: {b: 1}", "a:\n  b: 2\n  c: 3\nd: [1, 2]", 3),
        (Yaml, "a: {b: 1}\nc: 1", "\u{feff}a.b: 2\r\n", 0),
        (Json, r#"{"a": [1]}"#, r#"{"a": [1, /* c */ {"b": 2}]}"#, 1),
        (Properties, "a=1", "# b=1\na=2\nc=3", 1),
        (Toml, "a.b = 1", "[a]\nb = 2\nc = 3", 1),
        (Xml, "<a/>", "<b/>", 0),
    ] {
        assert_eq!(
            count_added_keys(format, before.as_bytes(), after.as_bytes()),
            expected,
            "{after}"
        );
    }
}

#[test]
fn json_error_names_comment_unless_another_error_follows() {
    for (content, expected) in [
        ("{\n  // s\n  \"a\": 1}", "standard JSON allows no comment at line 2, column 3"),
        ("[1/* s */]", "standard JSON allows no comment at line 1, column 3"),
        ("[1 /* s ]", "the comment has no closing */ at line 1, column 4"),
        ("/* 测\n*/ [\"//\",\n]", "expected value at line 3, column 1"),
    ] {
        let error = check(Json, content.as_bytes(), usize::MAX).unwrap_err();
        assert_eq!(error.to_string(), format!("invalid JSON: {expected}"));
    }
    assert_eq!(check(Json, br#"["http://h/*", "*/"]"#, usize::MAX), Ok(()));
}

#[test]
fn limit_errors_name_their_limit() {
    let nested = |levels: usize| "[".repeat(levels) + &"]".repeat(levels);
    let indented: String = (0..70).map(|level| " ".repeat(level) + "a:\n").collect();
    let aliased = format!("a: &a {}\nb: {}", nested(40), nested(40).replace("[]", "[*a]"));
    for (format, content, expected) in [
        (Yaml, indented, "nesting exceeds the limit of 64 levels at line 65"),
        (Yaml, nested(65), "nesting exceeds the limit of 64 levels"),
        (Yaml, nested(5000), "nesting exceeds the limit of 64 levels"),
        (Yaml, aliased, "nesting exceeds the limit of 64 levels"),
        (Yaml, "---\na: 1\n".repeat(1025), "the limit of 1024 documents"),
        (Json, nested(128), "the limit of 128 levels"),
        (Toml, format!("a = {}", nested(100)), "the limit of 80 levels"),
    ] {
        let error = super::readers::values(format, content.as_bytes(), usize::MAX).unwrap_err();
        assert!(error.to_string().contains(expected), "{expected}: {error}");
    }
    assert_eq!(check(Yaml, nested(64).as_bytes(), usize::MAX), Ok(()));
    assert!(super::pitfall::Pitfall::TooDeep.to_string().contains("50 levels in YAML"));
}

#[test]
fn get_returns_value_of_active_profiles() {
    let text = "db: {max-size: 1, hosts: [a, b]}\nme@x: y\n---\nspring.config.activate.onProfile: p & !q\n\
                db.maxSize: '2'\ndb.hosts: [c]\nlate: 1\nown: 1\n---\nlate: 2\n";
    for (name, value) in [
        ("db.maxSize", "1"),
        ("db.max-size@p", "2"),
        ("db.max-size@p,q", "1"),
        ("db.hosts[1]", "b"),
        ("late@p", "2"),
        ("me@x", "y"),
    ] {
        assert_eq!(get(Yaml, text, name), Ok(value.into()), "{name}");
    }
    let hosts = serde_json::json!({"db.hosts[0]": "c"});
    assert_eq!(get(Yaml, text, "db.hosts@p"), Ok(hosts));
    assert_eq!(get(Yaml, text, "own"), Err(LookupError::Similar("own@p & !q".into())));
    assert_eq!(get(Json, r#"{"a-b": 1}"#, "aB"), Err(LookupError::Missing));
}

#[test]
fn merged_fields_keep_position_of_merge_key() {
    for (mapping, expected) in [
        ("{<<: *x, a.b: 3}", "3"),
        ("{a.b: 3, <<: *x}", "1"),
        ("{a: {b: 3}, <<: *x}", "3"),
        ("{<<: *x, a.b: 2, a: {b: 3}}", "2"),
        ("{<<: [{a: {b: 4}}, *x]}", "4"),
    ] {
        let text = format!("x: &x {{a: {{b: 1}}}}\ny: {mapping}");
        assert_eq!(get(Yaml, &text, "y.a.b"), Ok(expected.into()), "{mapping}");
    }
}

#[test]
fn long_keys_are_matched_in_linear_time() {
    // Quadratic work on any of these would exceed the time limit of the suite.
    for input in ["0.b", "0.0.b@p\x000.", "a[0].b\0[0]", "[a\0[", "a\0a@\0.b", "\"a\0\"\\\\"] {
        super::fuzz::fuzz_long_keys(input.as_bytes());
    }
}

#[test]
fn properties_separator_next_to_comment_is_ignored() {
    for (gap, is_split) in [
        ("#---", true),
        ("!--- ", true),
        ("! c\n#---", true),
        ("# c\n\n#---\n", true),
        ("# c\n#---", false),
        ("#---\n\n! c", false),
        (" #---", false),
        ("#----", false),
    ] {
        let text = format!("a=1\n{gap}\nspring.config.activate.on-profile=p\n");
        assert_eq!(get(Properties, &text, "a@q").is_ok(), is_split, "{gap}");
    }
}

#[test]
fn set_keeps_comments_layout_and_quoting() {
    for (format, before, assignment, after) in [
        (Yaml, "\u{feff}a:  1 # c\r\nb: 2", "a=8", "\u{feff}a:  8 # c\r\nb: 2"),
        (Yaml, "a:\n    b: 1\nz: 1\n", "a.c.d=x", "a:\n    b: 1\n    c:\n        d: x\nz: 1\n"),
        (Yaml, "max-size: '1'\n", "maxSize=2", "max-size: '2'\n"),
        (Yaml, "my-db:\n  a: 1\n", "myDb.b=2", "my-db:\n  a: 1\n  b: 2\n"),
        (Yaml, "a: 1\n", "a=1.10", "a: \"1.10\"\n"),
        (Yaml, "a: [x, {b: y}] # c\n", "a[1].b=p,q", "a: [x, {b: \"p,q\"}] # c\n"),
        (Yaml, "a: 1\n---\nspring.profiles: p\n", "a@p=2", "a: 1\n---\nspring.profiles: p\na: 2\n"),
        (Properties, "a.b : 1\n# c\nz=1", "a.c d=C:\\x", "a.b : 1\na.c\\ d=C:\\\\x\n# c\nz=1"),
        (Properties, "h[0]=a\nh[1]=b\n", "h[1]=c", "h[0]=a\nh[1]=c\n"),
        (Json, "{\n  \"a\": 1 // c\n}", "b=true", "{\n  \"a\": 1, // c\n  \"b\": true\n}"),
        (Json, r#"{"a.b": "1"}"#, r#""a.b"=2"#, r#"{"a.b": "2"}"#),
        (Toml, "a = 1_000\n", "a=2_000", "a = 2_000\n"),
        (Toml, "a = 2024-01-01\n", "a=2025-01-01", "a = 2025-01-01\n"),
        (Yaml, "spring.profiles: q,p\na: 1\n", "a@q,p=2", "spring.profiles: q,p\na: 2\n"),
        (Toml, "[a] # c\nb = 1\n", "a.c=x", "[a] # c\nb = 1\nc = \"x\"\n"),
    ] {
        let (name, value) = assignment.split_once('=').unwrap();
        assert_eq!(set(format, before, name, value).map(|it| it.text).as_deref(), Ok(after));
    }
}

#[test]
fn set_value_stays_text() {
    let values = "| |x: y|x\nb: 2|*a|&a|!t| x |# c|a #c|[1]|{}|'|\"|\\|=|no|null|~|0123|${a:b}|测|\u{7f}|\u{2028}|\u{fffe}|-";
    for (format, text) in
        [(Yaml, "a: 1"), (Properties, "a 1"), (Json, "{\"a\": 1}"), (Toml, "a = 1")]
    {
        for (value, name) in values.split('|').flat_map(|it| [(it, "a"), (it, "n.m")]) {
            let found = set(format, text, name, value).and_then(|it| get(format, &it.text, name));
            assert_eq!(found, Ok(value.into()), "{format:?} {name}");
        }
    }
}

#[test]
fn set_refuses_to_change_other_keys() {
    let text = "a: &x 1\nb: *x\nm: {k: 1}\nl: [1]\n";
    for (name, error) in [
        ("a", LookupError::SideEffect("b".into())),
        ("m", LookupError::Collection("m.k".into())),
        ("l", LookupError::Collection("l[0]".into())),
        ("l[1]", LookupError::NotInList),
        ("[0].k", LookupError::NotInList),
        ("m.K", LookupError::Similar("m.k".into())),
        ("m.k.n", LookupError::Unwritable),
        ("m..n", LookupError::Path),
        ("m.k@p", LookupError::Profile("p".into())),
    ] {
        assert_eq!(set(Yaml, text, name, "2"), Err(error), "{name}");
    }
    assert_eq!(set(Toml, "'a.b' = 1", "a.b", "2"), Err(LookupError::Similar("\"a.b\"".into())));
}
