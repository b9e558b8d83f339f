//! Collects the schemas of the Rust types, and gives them the form that client generators need.

use schemars::generate::SchemaSettings;
use schemars::transform::{RecursiveTransform, ReplaceConstValue, Transform as _};
use schemars::{Schema, SchemaGenerator};
use serde_json::{Map, Value, json};

/// Returns the schema of one type, usually as a reference.
pub(crate) type SchemaSource = fn(&mut SchemaGenerator) -> Schema;

/// The named schemas of the document. Requests and responses have separate generators, because a
/// field with a default is optional only in a request.
pub(crate) struct SchemaSet {
    requests: SchemaGenerator,
    responses: SchemaGenerator,
}

impl SchemaSet {
    pub(crate) fn new() -> Self {
        let mut settings = SchemaSettings::draft2020_12()
            .with_transform(RecursiveTransform(normalize))
            .with_transform(ReplaceConstValue::default());
        settings.definitions_path = "/components/schemas".into();
        let responses = settings.clone().for_serialize();
        Self {
            requests: settings.for_deserialize().into_generator(),
            responses: responses.with_transform(RecursiveTransform(as_response)).into_generator(),
        }
    }

    pub(crate) fn request(&mut self, source: SchemaSource) -> Value {
        generate(&mut self.requests, source)
    }

    pub(crate) fn response(&mut self, source: SchemaSource) -> Value {
        generate(&mut self.responses, source)
    }

    /// Returns all schemas by name. A type of both requests and responses has its response schema.
    pub(crate) fn finish(mut self) -> Map<String, Value> {
        let mut all = self.responses.take_definitions(true);
        for (name, request) in self.requests.take_definitions(true) {
            let Some(response) = all.get(&name) else {
                all.insert(name, request);
                continue;
            };
            let mut request = Schema::try_from(request).unwrap();
            RecursiveTransform(as_response).transform(&mut request);
            assert_eq!(request.as_value(), response, "requests need their own type for {name}");
        }
        all.values_mut().for_each(add_variant_fields);
        let variants = all.iter_mut().flat_map(|(name, schema)| name_variants(name, schema));
        for (name, variant) in variants.collect::<Vec<_>>() {
            assert_eq!(all.insert(name, variant), None, "a variant has the name of a type");
        }
        // schemars numbers the second type with a name.
        let numbered = all.keys().find(|name| name.ends_with(char::is_numeric));
        assert_eq!(numbered, None, "two types have the same schema name");
        // In Go, `NewRollout` is the constructor of `Rollout`.
        let is_constructor = |name: &&String| {
            name.strip_prefix("New").is_some_and(|constructed| all.contains_key(constructed))
        };
        assert_eq!(all.keys().find(is_constructor), None, "a schema has a constructor's name");
        all.sort_keys();
        all
    }
}

fn generate(generator: &mut SchemaGenerator, source: SchemaSource) -> Value {
    let mut schema = source(generator);
    generator.transforms_mut().for_each(|transform| transform.transform(&mut schema));
    schema.to_value()
}

/// Lists the fields of all variants of a tagged enum beside its `oneOf`. A generator can then make
/// one class of it, which also reads the variants that later releases add.
fn add_variant_fields(schema: &mut Value) {
    let Some(variants) = schema.get("oneOf").and_then(Value::as_array) else { return };
    let Some(tag) = variants[0]["required"][0].as_str().map(str::to_owned) else { return };
    let tags = variants.iter().map(|variant| variant["properties"][&tag]["enum"].get(0));
    let Some(tags) = tags.collect::<Option<Vec<_>>>() else { return };
    let mut fields = Map::new();
    for (name, field) in variants.iter().flat_map(|it| it["properties"].as_object().unwrap()) {
        let mut field = field.clone();
        field.as_object_mut().unwrap().shift_remove("description");
        let merged = fields.entry(name).or_insert_with(|| field.clone());
        let nullable = |inner: &Value| json!({"anyOf": [inner, {"type": "null"}]});
        if field == nullable(merged) {
            *merged = field;
        } else if *merged != field && *merged != nullable(&field) {
            *merged = json!({});
        }
    }
    fields[&tag] = json!({"type": "string", "enum": tags});
    schema["type"] = json!("object");
    schema["properties"] = fields.into();
    schema["required"] = json!([tag]);
}

/// Replaces each object variant of an enum with a reference, and returns the variants by name.
/// Generators otherwise number their classes, and a new variant would renumber them.
fn name_variants(enum_name: &str, schema: &mut Value) -> Map<String, Value> {
    let mut named = Map::new();
    for variant in schema.get_mut("oneOf").and_then(Value::as_array_mut).into_iter().flatten() {
        if variant["type"] != "object" {
            continue;
        }
        // The first required field is the tag or, without one, the name of the variant.
        let field = variant["required"][0].as_str().unwrap_or("object");
        let tag = variant["properties"][field]["enum"][0].as_str().unwrap_or(field);
        let (initial, rest) = tag.split_at(1);
        let name = format!("{enum_name}{}{rest}", initial.to_uppercase());
        let reference = json!({"$ref": format!("#/components/schemas/{name}")});
        assert_eq!(named.insert(name, std::mem::replace(variant, reference)), None);
    }
    named
}

fn normalize(schema: &mut Schema) {
    let Some(schema) = schema.as_object_mut() else { return };
    merge_strings(schema);
    if let Some(Value::Array(values)) = schema.get_mut("enum") {
        // Two variants can have the same encoding.
        for value in std::mem::take(values) {
            if !values.contains(&value) {
                values.push(value);
            }
        }
    }
    if let Some(Value::String(text)) = schema.get_mut("description") {
        *text = text.replace('\n', " ");
        assert!(!text.contains("[`"), "the document cannot link to a Rust item: {text}");
    }
    // OpenAPI knows no unsigned formats, and generators use 32 bits for an unknown one.
    match schema.get("format").and_then(Value::as_str) {
        Some("uint8" | "uint16") => schema["format"] = json!("int32"),
        Some("uint" | "uint32" | "uint64") => schema["format"] = json!("int64"),
        _ => {}
    }
    // Generated clients send a default, but these only stand for an omitted field.
    let placeholders = [json!(null), json!(""), json!(0), json!([])];
    if schema.get("default").is_some_and(|it| it.is_object() || placeholders.contains(it)) {
        schema.shift_remove("default");
    }
}

/// Turns alternatives that are all fixed strings into one `enum`. schemars writes a separate
/// alternative for each variant that has a comment.
fn merge_strings(schema: &mut Map<String, Value>) {
    let keyword = if schema.contains_key("oneOf") { "oneOf" } else { "anyOf" };
    let Some(Value::Array(variants)) = schema.get(keyword) else { return };
    let own_text = schema.get("description").and_then(Value::as_str);
    let mut texts = Vec::from_iter(own_text.map(str::to_owned));
    let mut values = Vec::new();
    for variant in variants {
        if let Some(name) = variant["const"].as_str() {
            values.push(json!(name));
            texts.extend(variant["description"].as_str().map(|text| format!("`{name}`: {text}")));
        } else if let Some(names) = variant["enum"].as_array() {
            values.extend_from_slice(names);
        } else {
            return;
        }
    }
    schema.shift_remove(keyword);
    if !texts.is_empty() {
        schema.insert("description".to_owned(), json!(texts.join(" ")));
    }
    schema.insert("type".to_owned(), json!("string"));
    schema.insert("enum".to_owned(), json!(values));
}

/// Opens an object to the fields of later releases, and removes what only matters to a sender.
fn as_response(schema: &mut Schema) {
    let Some(schema) = schema.as_object_mut() else { return };
    schema.retain(|keyword, value| match keyword.as_str() {
        "additionalProperties" | "unevaluatedProperties" => *value != false,
        "minimum" => *value != 0,
        keyword => keyword != "default",
    });
    let required = schema.get("required").and_then(Value::as_array).cloned().unwrap_or_default();
    let Some(Value::Object(fields)) = schema.get_mut("properties") else { return };
    for (_, field) in fields.iter_mut().filter(|(name, _)| !required.contains(&json!(name))) {
        remove_null(field.as_object_mut().unwrap());
    }
}

/// Removes null from a field that is omitted instead, unless the field is marked as `nullable`.
fn remove_null(field: &mut Map<String, Value>) {
    if field.shift_remove("nullable").is_some() {
        return;
    }
    if let Some([kind, null]) = field.get("type").and_then(Value::as_array).map(Vec::as_slice)
        && null == "null"
    {
        field["type"] = kind.clone();
    }
    if let Some([inner, null]) = field.get("anyOf").and_then(Value::as_array).map(Vec::as_slice)
        && null["type"] == "null"
    {
        let inner = inner.as_object().unwrap().clone();
        field.shift_remove("anyOf");
        field.extend(inner);
    }
}
