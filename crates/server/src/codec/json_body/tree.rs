//! Builds the tree of a JSON text, and finds the path of a syntax error or a duplicate field.

use std::fmt;

use serde::de::{DeserializeSeed, Deserializer, Error as _, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};

use super::error::{BodyError, BodyFault};
use crate::codec::excerpt::excerpt;

/// The byte order marks of UTF-8 and UTF-16.
const BYTE_ORDER_MARKS: [&[u8]; 3] = [b"\xef\xbb\xbf", b"\xff\xfe", b"\xfe\xff"];

pub(super) fn build(json: &[u8]) -> Result<Value, BodyError> {
    if json.trim_ascii().is_empty() {
        return Err(BodyFault::Empty.into());
    }
    if BYTE_ORDER_MARKS.iter().any(|mark| json.starts_with(mark)) {
        return Err(BodyFault::ByteOrderMark.into());
    }
    let mut failure = None;
    let mut text = serde_json::Deserializer::from_slice(json);
    let built = TreeBuilder { failure: &mut failure }.deserialize(&mut text);
    built.and_then(|tree| text.end().map(|()| tree)).map_err(|error| {
        let failure = failure.unwrap_or_else(BodyError::unexplained);
        if failure.is_duplicate() {
            failure
        } else if error.is_eof() {
            failure.with_fault(BodyFault::Truncated)
        } else {
            failure.with_fault(BodyFault::Syntax(crate::codec::bounded_json::describe(&error)))
        }
    })
}

struct TreeBuilder<'a> {
    /// Collects the path while an error of `serde_json`, which cannot hold one, is returned.
    failure: &'a mut Option<BodyError>,
}

impl TreeBuilder<'_> {
    fn nested(&mut self) -> TreeBuilder<'_> {
        TreeBuilder { failure: self.failure }
    }

    fn place_failure(&mut self, place: impl FnOnce(BodyError) -> BodyError) {
        *self.failure = Some(place(self.failure.take().unwrap_or_else(BodyError::unexplained)));
    }
}

impl<'de> DeserializeSeed<'de> for TreeBuilder<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for TreeBuilder<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_f64<E>(self, value: f64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_str<E>(self, value: &str) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut text: A) -> Result<Value, A::Error> {
        let mut items = Vec::new();
        loop {
            let item = text.next_element_seed(self.nested());
            match item.inspect_err(|_| self.place_failure(|it| it.in_item(items.len())))? {
                Some(item) => items.push(item),
                None => return Ok(Value::Array(items)),
            }
        }
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut text: A) -> Result<Value, A::Error> {
        let mut fields = Map::new();
        while let Some(name) = text.next_key::<String>()? {
            if fields.contains_key(&name) {
                *self.failure = Some(BodyFault::DuplicateField(excerpt(&name).into_owned()).into());
                return Err(A::Error::custom("duplicate field"));
            }
            let value = text.next_value_seed(self.nested());
            let value = value.inspect_err(|_| self.place_failure(|it| it.in_field(&name)))?;
            fields.insert(name, value);
        }
        Ok(Value::Object(fields))
    }
}
