//! Tests of catalog names and of the removal of secrets. tests/cluster/ai covers whole entries.

use serde_json::json;

use super::input::{CatalogInput, has_url_credential};
use super::name::{catalog_name, is_valid};

#[test]
fn catalog_name_has_official_format() {
    let long_namespace = "n".repeat(128);
    let long_name = "s".repeat(128);
    let shortened = format!("{}/{long_name}", "n".repeat(71));
    for (namespace, name, expected) in [
        ("prod", "com.example/weather", "com.example/weather"),
        ("prod", "my_weather", "prod/my_weather"),
        ("team_a:1", "weather", "team-a-1/weather"),
        ("prod", "a/b/c", "prod/a-b-c"),
        ("prod", "my_org/weather", "prod/my_org-weather"),
        ("prod", "/", "prod/-"),
        ("prod", "天气", "prod/--"),
        (&long_namespace, &long_name, &shortened),
    ] {
        assert_eq!(catalog_name(namespace, name), expected);
        assert!(is_valid(expected), "{expected}");
    }
}

#[test]
fn secret_values_are_removed_from_inputs() {
    type Convert = fn(CatalogInput) -> Option<CatalogInput>;
    let header: Convert = CatalogInput::into_header;
    let variable: Convert = CatalogInput::into_environment_variable;
    let argument: Convert = CatalogInput::into_argument;
    for (convert, input, is_published) in [
        (header, json!({"name": "X-Region", "value": "marked", "isSecret": false}), true),
        (header, json!({"name": "X-Region", "value": "marked"}), false),
        (header, json!({"name": "Authorization", "value": "marked", "isSecret": false}), false),
        (header, json!({"name": "X", "value": "Bearer {marked}"}), false),
        (header, json!({"name": "X", "value": "marked {t}", "variables": {"t": {}}}), false),
        (
            header,
            json!({"name": "X", "value": "{t}", "variables": {"t": {"default": "marked"}}}),
            false,
        ),
        (variable, json!({"name": "REGION", "default": "marked"}), true),
        (variable, json!({"name": "REGION", "default": "marked", "is_secret": true}), false),
        (variable, json!({"name": "API_KEY", "choices": ["marked"]}), false),
        (variable, json!({"name": "DATABASE", "value": "postgres://a:marked@db/x"}), false),
        (variable, json!({"name": "A", "variables": {"token": {"value": "marked"}}}), false),
        (argument, json!({"type": "named", "name": "--port", "value": "marked"}), true),
        (argument, json!({"type": "named", "name": "--token", "value": "marked"}), false),
        (argument, json!({"type": "positional", "value": "marked", "isSecret": true}), false),
        (argument, json!({"type": "named", "name": "-e", "value": "GITHUB_TOKEN=marked"}), false),
        (argument, json!({"type": "named", "name": "-e", "value": "REGION=marked"}), true),
        (argument, json!({"type": "named", "name": "--token=marked"}), false),
        (argument, json!({"type": "positional", "value": "--env=GH_PAT=marked"}), false),
        (argument, json!({"type": "positional", "value": "Authorization: Bearer marked"}), false),
        (variable, json!({"name": "A", "value": "TOKEN=marked", "isSecret": false}), false),
        (variable, json!({"name": "AUTH_MODE", "choices": ["marked"], "isSecret": false}), true),
        (variable, json!({"name": "A", "value": "marked?key={k}", "variables": {"k": {}}}), true),
        (
            variable,
            json!({"name": "A", "value": "PWD={k}", "variables": {"k": {"default": "marked"}}}),
            false,
        ),
    ] {
        let converted = convert(serde_json::from_value(input.clone()).unwrap()).unwrap();
        let text = serde_json::to_string(&converted).unwrap();
        assert_eq!(text.contains("marked"), is_published, "{input}");
    }
}

#[test]
fn secret_arguments_keep_their_names() {
    let values = ["--api-key", "abc", "GITHUB_TOKEN=abc", "--port", "80"];
    let parse = |it| serde_json::from_value(json!({"type": "positional", "value": it})).unwrap();
    let mut arguments: [CatalogInput; 5] = values.map(parse);
    CatalogInput::mark_option_values(&mut arguments);
    let published = arguments.map(|it| json!(it.into_argument())["value"].clone());
    assert_eq!(
        json!(published),
        json!(["--api-key", null, "GITHUB_TOKEN={GITHUB_TOKEN}", "--port", "80"])
    );
}

#[test]
fn url_credentials_are_detected() {
    for (url, expected) in [
        ("https://user:password@example.com/a", true),
        ("https://example.com/sse?a=1&apiKey=x", true),
        ("https://example.com/sse?a=1&apiKey={apiKey}", false),
        ("https://example.com/@scope/keyboard", false),
        ("@scope/package", false),
    ] {
        assert_eq!(has_url_credential(url), expected, "{url}");
    }
}
