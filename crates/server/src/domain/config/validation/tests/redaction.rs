//! Errors quote no value of a config, and syntax errors no name.

const SECRET: &str = "hunter2";

fn error(rules: &str, kind: &str, content: &str) -> Option<String> {
    super::check(rules, "d", kind, content).err()
}

#[test]
fn schema_error_names_path_without_value() {
    for constraint in [
        r#"{"type": "integer"}"#,
        r#"{"minLength": 20}"#,
        r#"{"pattern": "^x"}"#,
        r#"{"enum": ["a"]}"#,
        r#"{"not": {}}"#,
        r#"{"anyOf": [{"type": "null"}]}"#,
        "false",
    ] {
        let schema = format!(r#"{{"properties": {{"password": {constraint}}}}}"#);
        let rules = format!(r#"{{"schemas": [{{"dataId": "d", "schema": {schema}}}]}}"#);
        let text = error(&rules, "yaml", &format!("password: {SECRET}")).unwrap();
        assert!(text.contains("/password: ") && !text.contains(SECRET), "{text}");
    }
}

/// Surrounds a secret with every pair of special characters, and checks that no error quotes
/// it.
#[test]
fn syntax_error_omits_values_and_names() {
    let well_formed = r#"{"wellFormed": ["json", "yaml", "toml", "xml", "properties"]}"#;
    let schema = r#"{"schemas": [{"dataId": "d", "schema": true}]}"#;
    let mut affixes: Vec<String> =
        (' '..='~').filter(|it| !it.is_alphanumeric()).map(String::from).collect();
    let longer =
        ["", "!!int ", "!!float ", "!!binary ", "!!null ", "&#", "</", "<?", "<!", "\\u", ":a/>"];
    affixes.extend(longer.map(String::from));
    for (rules, kind, template) in [
        (well_formed, "json", "{\"password\": VALUE}"),
        (well_formed, "yaml", "password: VALUE\n"),
        (schema, "yaml", "password: VALUE\n"),
        (well_formed, "toml", "password = VALUE\n"),
        (well_formed, "xml", "<password>VALUE</password>"),
        (well_formed, "xml", "<db password='VALUE'/>"),
        (well_formed, "properties", "password=VALUE"),
        (well_formed, "yaml", "VALUE: 1\nVALUE: 2\n"),
        (well_formed, "toml", "VALUE = 1\nVALUE = 2\n"),
        (well_formed, "toml", "VALUE = 1\n[VALUE.a]\n"),
        (well_formed, "xml", "<VALUE VALUE='1' VALUE='2'></a>"),
    ] {
        let mut rejected = 0;
        for before in &affixes {
            for after in &affixes {
                let content = template.replace("VALUE", &format!("{before}{SECRET}{after}"));
                let Some(text) = error(rules, kind, &content) else { continue };
                assert!(!text.contains(SECRET), "{content}: {text}");
                rejected += 1;
            }
        }
        assert!(rejected > 0, "{template}");
    }
    let pin = "123456789012345678901234567890";
    let text = error(well_formed, "toml", &format!("pin = {pin}")).unwrap();
    assert_eq!(text, "invalid TOML: value out of range at line 1, column 7");
}
