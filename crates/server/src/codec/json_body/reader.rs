//! A deserializer over a JSON tree, whose errors have a path and describe types in JSON's terms.

use std::iter::Enumerate;
use std::vec;

use serde::de::value::StrDeserializer;
use serde::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, EnumAccess, Error as _, MapAccess, SeqAccess,
    VariantAccess, Visitor,
};
use serde_json::{Value, map};

use super::error::{BodyError, BodyFault, FieldNames};

pub(super) fn read<T: DeserializeOwned>(tree: Value) -> Result<T, BodyError> {
    T::deserialize(TreeReader(tree))
}

fn must_be(valid: impl Into<String>) -> BodyError {
    BodyFault::MustBe(valid.into()).into()
}

struct TreeReader(Value);

/// Implements methods that differ only in their description of the valid values.
macro_rules! described {
    ($($method:ident => $valid:expr,)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, BodyError> {
            self.deserialize_any(visitor).map_err(|error| error.expecting($valid))
        }
    )*};
}

impl<'de> Deserializer<'de> for TreeReader {
    type Error = BodyError;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, BodyError> {
        match self.0 {
            Value::Null => visitor.visit_unit(),
            Value::Bool(value) => visitor.visit_bool(value),
            Value::Number(number) => match (number.as_u64(), number.as_i64()) {
                (Some(value), _) => visitor.visit_u64(value),
                (None, Some(value)) => visitor.visit_i64(value),
                (None, None) => visitor.visit_f64(number.as_f64().unwrap_or_default()),
            },
            Value::String(text) => visitor.visit_string(text),
            Value::Array(items) => visitor.visit_seq(ItemReader(items.into_iter().enumerate())),
            Value::Object(fields) => {
                visitor.visit_map(FieldReader { rest: fields.into_iter(), current: None })
            }
        }
    }

    described! {
        deserialize_bool => "true or false",
        deserialize_u8 => "a whole number from 0 to 255",
        deserialize_u16 => "a whole number from 0 to 65535",
        deserialize_u32 => "a whole number from 0 to 4294967295",
        deserialize_u64 => "a whole number from 0 to 2^64 - 1",
        deserialize_i64 => "a whole number",
        deserialize_f64 => "a number",
        deserialize_str => "a string",
        deserialize_string => "a string",
        deserialize_seq => "an array",
        deserialize_map => "an object",
        deserialize_unit => "null",
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, BodyError> {
        if self.0.is_null() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, BodyError> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_tuple<V: Visitor<'de>>(
        self,
        length: usize,
        visitor: V,
    ) -> Result<V::Value, BodyError> {
        if self.0.as_array().is_none_or(|items| items.len() != length) {
            return Err(must_be(format!("an array of {length} items")));
        }
        self.deserialize_any(visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, BodyError> {
        if self.0.is_object() { self.deserialize_any(visitor) } else { Err(must_be("an object")) }
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, BodyError> {
        visitor.visit_enum(VariantReader::new(self.0, FieldNames(variants))?)
    }

    serde::forward_to_deserialize_any! {
        i8 i16 i32 f32 char bytes byte_buf unit_struct tuple_struct identifier ignored_any
    }
}

struct ItemReader(Enumerate<vec::IntoIter<Value>>);

impl<'de> SeqAccess<'de> for ItemReader {
    type Error = BodyError;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, BodyError> {
        let Some((index, item)) = self.0.next() else { return Ok(None) };
        seed.deserialize(TreeReader(item)).map(Some).map_err(|error| error.in_item(index))
    }
}

struct FieldReader {
    rest: map::IntoIter,
    /// The field whose name has been read.
    current: Option<(String, Value)>,
}

impl<'de> MapAccess<'de> for FieldReader {
    type Error = BodyError;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, BodyError> {
        self.current = self.rest.next();
        let Some((name, _)) = &self.current else { return Ok(None) };
        seed.deserialize(StrDeserializer::new(name)).map(Some)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, BodyError> {
        let (name, value) = self.current.take().unwrap_or_default();
        seed.deserialize(TreeReader(value)).map_err(|error| error.in_field(&name))
    }
}

/// The variant of an enum: a string, or an object with one field.
struct VariantReader {
    name: &'static str,
    /// The value of the field, or `None` for a string.
    content: Option<Value>,
}

impl VariantReader {
    fn new(value: Value, variants: FieldNames) -> Result<Self, BodyError> {
        let find = |name: &str| variants.0.iter().copied().find(|it| *it == name);
        let Value::Object(fields) = value else {
            let name =
                value.as_str().and_then(find).ok_or_else(|| must_be(variants.to_string()))?;
            return Ok(Self { name, content: None });
        };
        let mut chosen = Vec::new();
        for (name, content) in fields {
            let name = find(&name).ok_or_else(|| BodyError::unknown_field(&name, variants.0))?;
            chosen.push(Self { name, content: Some(content) });
        }
        let only = chosen.pop().filter(|_| chosen.is_empty());
        only.ok_or_else(|| BodyFault::NotOneField(variants).into())
    }

    fn read_content<T>(
        self,
        read: impl FnOnce(TreeReader) -> Result<T, BodyError>,
    ) -> Result<T, BodyError> {
        let Self { name, content } = self;
        let content =
            content.ok_or_else(|| must_be(format!("an object with the field `{name}`")))?;
        read(TreeReader(content)).map_err(|error| error.in_field(name))
    }
}

impl<'de> EnumAccess<'de> for VariantReader {
    type Error = BodyError;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self), BodyError> {
        let variant = seed.deserialize(StrDeserializer::<BodyError>::new(self.name))?;
        Ok((variant, self))
    }
}

impl<'de> VariantAccess<'de> for VariantReader {
    type Error = BodyError;

    fn unit_variant(self) -> Result<(), BodyError> {
        match self.content {
            None | Some(Value::Null) => Ok(()),
            Some(_) => Err(must_be(format!("the string `{}`", self.name))),
        }
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, BodyError> {
        self.read_content(|content| seed.deserialize(content))
    }

    fn tuple_variant<V: Visitor<'de>>(
        self,
        length: usize,
        visitor: V,
    ) -> Result<V::Value, BodyError> {
        self.read_content(|content| content.deserialize_tuple(length, visitor))
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, BodyError> {
        self.read_content(|content| content.deserialize_struct("", fields, visitor))
    }
}
