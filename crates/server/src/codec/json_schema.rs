//! Additions to the derived JSON Schemas, from which a unit test generates `docs/openapi.json`.

use std::borrow::Cow;

use quorate_core::naming::change::{ChangeCause, ChangeEffect};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::value::Error;
use serde::de::{DeserializeOwned, Error as _, Visitor};
use serde::{Deserializer, Serialize};
use serde_json::{Map, Value, json};

/// The schema of [`ChangeCause`]. The core crate cannot derive it in the server's tests.
pub(crate) struct CauseSchema;

impl JsonSchema for CauseSchema {
    fn schema_name() -> Cow<'static, str> {
        "ChangeCause".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        unit_enum::<ChangeCause>()
    }
}

/// Returns the schema of [`ChangeEffect`].
pub(crate) fn change_effect(_: &mut SchemaGenerator) -> Schema {
    unit_enum::<ChangeEffect>()
}

/// Returns the schema of an enum without fields, from the variants that serde knows.
fn unit_enum<T: Serialize + DeserializeOwned>() -> Schema {
    let mut variants = VariantNames(&[]);
    assert!(T::deserialize(&mut variants).is_err() && !variants.0.is_empty());
    let encode = |name| json!(serde_json::from_value::<T>(json!(name)).unwrap());
    let values: Vec<_> = variants.0.iter().map(encode).collect();
    json_schema!({"type": "string", "enum": values})
}

/// A deserializer that only records the variants of the requested enum.
struct VariantNames(&'static [&'static str]);

impl<'de> Deserializer<'de> for &mut VariantNames {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        Err(Error::custom("there is no input"))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.0 = variants;
        self.deserialize_any(visitor)
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit
        unit_struct newtype_struct seq tuple tuple_struct map struct identifier ignored_any
    }
}

/// Describes an enum as one object with the fields of all variants. A generated client then has one
/// class for it, instead of a numbered class for each variant.
pub(crate) fn merge_variants(schema: &mut Schema) {
    let variants: Vec<Value> = serde_json::from_value(schema.remove("oneOf").unwrap()).unwrap();
    let (objects, mut strings): (Vec<_>, Vec<_>) =
        variants.into_iter().partition(|variant| variant["type"] == "object");
    let mut fields = Map::new();
    let mut tag = None;
    for variant in &objects {
        let own = variant["properties"].as_object().unwrap();
        for (name, field) in own {
            let mut field = field.clone();
            let is_tag = field.get("const").is_some();
            if let Some(text) = variant.get("description").filter(|_| is_tag || own.len() == 1) {
                field["description"] = text.clone();
            }
            if is_tag {
                let values = fields.entry(name).or_insert(json!({"oneOf": []}));
                values["oneOf"].as_array_mut().unwrap().push(field);
                tag = Some(name);
            } else {
                fields.entry(name).or_insert(field);
            }
        }
    }
    // The enum is flattened into a struct.
    if let Some(Value::Object(outer)) = schema.get_mut("properties") {
        fields.append(outer);
        *outer = fields;
        return;
    }
    let mut merged = json!({"type": "object", "properties": fields, "additionalProperties": false});
    if let Some(tag) = tag {
        merged["required"] = json!([tag]);
    } else {
        merged["minProperties"] = json!(1);
        // The server ignores an empty list beside another variant.
        if fields.values().all(|field| field["type"] != "array") {
            merged["maxProperties"] = json!(1);
        }
    }
    if !strings.is_empty() {
        strings.push(merged);
        merged = json!({"oneOf": strings});
    }
    schema.ensure_object().append(merged.as_object_mut().unwrap());
}
