//! Parses JSON requests as leniently as Nacos does: unknown fields are ignored, numbers and strings
//! are interchangeable, null means absent, and data after the first value is ignored. Fields are
//! parsed on demand, because most requests contain more than the server needs.

use std::borrow::Cow;
use std::fmt;
use std::ops::Range;

use bytes::Bytes;
use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

/// The fields of a JSON object, as byte ranges of their names and values.
#[derive(Debug, Default)]
pub(crate) struct JsonFields {
    /// The request body, shared by all objects in it.
    json: Bytes,
    fields: Vec<(FieldName, Range<usize>)>,
}

#[derive(Debug)]
enum FieldName {
    At(Range<usize>),
    /// A name that contained an escape, decoded.
    Read(Box<str>),
}

/// Maximum number of objects in a JSON array. It bounds memory use, because a parsed object is many
/// times larger than its JSON.
const MAX_OBJECTS: usize = 20_000;

/// Maximum number of fields of a request, which stay in memory while it is handled.
const MAX_REQUEST_FIELDS: usize = 1000;
/// Maximum number of fields in a nested object or in all objects of an array, and of array items.
const MAX_MEMBERS: usize = 400_000;

/// The reason a request body cannot be parsed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum JsonError {
    /// The body is invalid JSON, or a field has the wrong type.
    Malformed,
    /// The body is `null`.
    Null,
    /// An object or array has more members than this limit.
    TooMany(usize),
}

/// An object split into fields. Each range holds memory addresses in the request body, until
/// [`JsonFields::from_parsed`] converts them to offsets.
struct ParsedObject<const LIMIT: usize = MAX_MEMBERS>(Vec<(FieldName, Range<usize>)>);

impl<'de, const LIMIT: usize> Deserialize<'de> for ParsedObject<LIMIT> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Pairs<const LIMIT: usize>;
        impl<'de, const LIMIT: usize> Visitor<'de> for Pairs<LIMIT> {
            type Value = ParsedObject<LIMIT>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an object")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
                let at = |part: &str| {
                    let begin = part.as_ptr().addr();
                    begin..begin + part.len()
                };
                let mut fields = Vec::with_capacity(8);
                while let Some((Text(name), value)) = map.next_entry::<_, &RawValue>()? {
                    let name = match name {
                        Cow::Borrowed(name) => FieldName::At(at(name)),
                        Cow::Owned(name) => FieldName::Read(name.into()),
                    };
                    // One field past the limit is enough to report it.
                    if fields.len() <= LIMIT {
                        fields.push((name, at(value.get())));
                    }
                }
                Ok(ParsedObject(fields))
            }
        }
        deserializer.deserialize_map(Pairs)
    }
}

/// The items of an array, up to one more than [`MAX_MEMBERS`].
#[derive(Default)]
struct ParsedItems<'a>(Vec<&'a RawValue>);

impl<'de> Visitor<'de> for ParsedItems<'de> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut items: A) -> Result<Self, A::Error> {
        while let Some(item) = items.next_element()? {
            if self.0.len() <= MAX_MEMBERS {
                self.0.push(item);
            }
        }
        Ok(self)
    }
}

impl<'de> Deserialize<'de> for ParsedItems<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(Self::default())
    }
}

/// Splits an array into its items. `null` has none.
fn read_items(json: &[u8]) -> Result<Vec<&RawValue>, JsonError> {
    let ParsedItems(items) = read::<Option<_>>(json)?.unwrap_or_default();
    check_count(items.len(), MAX_MEMBERS)?;
    Ok(items)
}

const fn check_count(count: usize, limit: usize) -> Result<(), JsonError> {
    if count > limit { Err(JsonError::TooMany(limit)) } else { Ok(()) }
}

/// A JSON string, borrowed unless it contains an escape.
#[derive(serde::Deserialize)]
struct Text<'a>(#[serde(borrow)] Cow<'a, str>);

/// Deserializes a raw value without type coercion.
fn read<'a, T: Deserialize<'a>>(json: &'a [u8]) -> Result<T, JsonError> {
    serde_json::from_slice(json).map_err(|_| JsonError::Malformed)
}

impl JsonFields {
    /// Parses a request body.
    ///
    /// # Errors
    /// The body is `null`, or is not a JSON object, or its `requestId` has the wrong type.
    pub(crate) fn parse(body: &Bytes) -> Result<Self, JsonError> {
        let mut values = serde_json::Deserializer::from_slice(body).into_iter();
        let object = match values.next() {
            Some(Ok(Some(ParsedObject::<MAX_REQUEST_FIELDS>(fields)))) => ParsedObject(fields),
            Some(Ok(None)) => return Err(JsonError::Null),
            Some(Err(_)) | None => return Err(JsonError::Malformed),
        };
        let fields = Self::from_parsed(body, object);
        check_count(fields.fields.len(), MAX_REQUEST_FIELDS)?;
        // Check the type of `requestId` here, because all request types have this field.
        fields.borrowed("requestId")?;
        Ok(fields)
    }

    /// Returns the size of the request body.
    pub(crate) const fn len(&self) -> usize {
        self.json.len()
    }

    /// Converts the addresses of an object that was parsed from `json` into offsets.
    fn from_parsed(json: &Bytes, ParsedObject(mut fields): ParsedObject) -> Self {
        let begin = json.as_ptr().addr();
        let within = |at: &mut Range<usize>| {
            *at = at.start.saturating_sub(begin)..at.end.saturating_sub(begin);
        };
        for (name, value) in &mut fields {
            if let FieldName::At(name) = name {
                within(name);
            }
            within(value);
        }
        Self { fields, json: json.clone() }
    }

    fn all(&self) -> impl DoubleEndedIterator<Item = (&[u8], &[u8])> {
        let at = |range: &Range<usize>| self.json.get(range.clone()).unwrap_or_default();
        self.fields.iter().map(move |(name, value)| match name {
            FieldName::At(name) => (at(name), at(value)),
            FieldName::Read(name) => (name.as_bytes(), at(value)),
        })
    }

    /// Returns a field's raw value. The last of duplicate fields wins.
    fn find(&self, name: &str) -> Option<&[u8]> {
        self.all().rfind(|(field_name, _)| *field_name == name.as_bytes()).map(|(_, value)| value)
    }

    /// Returns a field's JSON without copying it, or `None` if it is absent or null.
    pub(crate) fn raw(&self, name: &str) -> Option<Bytes> {
        self.find(name).filter(|value| *value != b"null").map(|value| self.json.slice_ref(value))
    }

    /// Returns a string field, or `None` if it is absent or null.
    pub(crate) fn text(&self, name: &str) -> Result<Option<String>, JsonError> {
        Ok(self.borrowed(name)?.map(Cow::into_owned))
    }

    /// Like [`Self::text`], but borrows the value unless it contains an escape.
    pub(crate) fn borrowed(&self, name: &str) -> Result<Option<Cow<'_, str>>, JsonError> {
        self.find(name).map_or(Ok(None), as_text)
    }

    /// Returns a boolean field, or `default` if it is absent.
    pub(crate) fn flag(&self, name: &str, default: bool) -> Result<bool, JsonError> {
        let Some(value) = self.find(name) else { return Ok(default) };
        match value.first() {
            Some(b'n') => Ok(false),
            Some(b't' | b'f') => read(value),
            Some(b'"') => match read::<Cow<'_, str>>(value)?.trim() {
                "true" | "True" | "TRUE" => Ok(true),
                "false" | "False" | "FALSE" | "" => Ok(false),
                _ => Err(JsonError::Malformed),
            },
            Some(b'{' | b'[') | None => Err(JsonError::Malformed),
            Some(_) => Ok(read::<i64>(value) != Ok(0)),
        }
    }

    /// Returns an object field, or `None` if it is absent or null.
    pub(crate) fn object(&self, name: &str) -> Result<Option<Self>, JsonError> {
        let Some(value) = self.find(name) else { return Ok(None) };
        let object: Option<ParsedObject> = read(value)?;
        check_count(object.as_ref().map_or(0, |it| it.0.len()), MAX_MEMBERS)?;
        Ok(object.map(|object| Self::from_parsed(&self.json, object)))
    }

    /// Returns a list of objects, which is empty if the field is absent.
    pub(crate) fn objects(&self, name: &str) -> Result<Vec<Self>, JsonError> {
        let Some(value) = self.find(name) else { return Ok(Vec::new()) };
        let items = read_items(value)?;
        if items.len() > MAX_OBJECTS {
            return Err(JsonError::Malformed);
        }
        let mut count = 0;
        let object = |item: &RawValue| {
            let object = Self::from_parsed(&self.json, read(item.get().as_bytes())?);
            count += object.fields.len();
            check_count(count, MAX_MEMBERS).map(|()| object)
        };
        items.into_iter().map(object).collect()
    }

    /// Returns a list of strings, which is empty if the field is absent.
    pub(crate) fn list(&self, name: &str) -> Result<Vec<String>, JsonError> {
        let Some(value) = self.find(name) else { return Ok(Vec::new()) };
        let items = read_items(value)?.into_iter();
        let texts = items.filter_map(|item| as_text(item.get().as_bytes()).transpose());
        texts.map(|text| text.map(Cow::into_owned)).collect()
    }

    /// Returns all scalar fields as strings, for use as labels.
    pub(crate) fn texts(&self) -> impl Iterator<Item = (String, String)> {
        self.all().filter_map(|(name, value)| {
            let name = String::from_utf8_lossy(name).into_owned();
            Some((name, as_text(value).ok()??.into_owned()))
        })
    }
}

/// Converts a valid JSON scalar to a string. A number keeps its original spelling.
fn as_text(json: &[u8]) -> Result<Option<Cow<'_, str>>, JsonError> {
    match json {
        [b'n', ..] => Ok(None),
        [b'"', text @ .., b'"'] if !text.contains(&b'\\') => {
            Ok(Some(String::from_utf8_lossy(text)))
        }
        [b'"', ..] => read(json).map(|text: String| Some(text.into())),
        [b'{' | b'[', ..] | [] => Err(JsonError::Malformed),
        _ => Ok(Some(String::from_utf8_lossy(json))),
    }
}

/// Entry point of the fuzz target `lenient_json`. Checks that parsing terminates without a panic.
pub fn fuzz(bytes: &[u8]) {
    let Ok(fields) = JsonFields::parse(&Bytes::copy_from_slice(bytes)) else { return };
    for (name, _) in fields.all().take(8) {
        let name = String::from_utf8_lossy(name);
        drop((fields.text(&name), fields.flag(&name, true), fields.list(&name), fields.raw(&name)));
        for inner in fields.objects(&name).unwrap_or_default() {
            inner.texts().for_each(drop);
        }
        if let Ok(Some(inner)) = fields.object(&name) {
            inner.texts().for_each(drop);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(body: &[u8]) -> Result<JsonFields, JsonError> {
        JsonFields::parse(&Bytes::copy_from_slice(body))
    }

    #[test]
    fn parse_accepts_objects_and_rejects_other_bodies() {
        for good in [
            "{}",
            "{\"requestId\":5}",
            "{\"headers\":null}",
            "{} trailing",
            "{\"module\":{\"a\":1}}",
            "{\"zzz\":1}",
            " {\"a\":1,\"a\":2}",
        ] {
            assert!(parse(good.as_bytes()).is_ok(), "{good}");
        }
        let bad: [&[u8]; 8] =
            [b"{bad", b"[]", b"5", b"\"abc\"", b"", b"{'a':1}", b"{\"a\":1,}", b"\xff\xfe"];
        for body in bad {
            assert_eq!(parse(body).err(), Some(JsonError::Malformed), "{body:?}");
        }
        assert_eq!(parse(b"null").err(), Some(JsonError::Null));
        let list = format!("{{\"l\":[{}{{}}]}}", "{},".repeat(MAX_OBJECTS));
        assert_eq!(parse(list.as_bytes()).unwrap().objects("l").err(), Some(JsonError::Malformed));
        assert!(parse(b"{\"requestId\":{\"a\":1}}").is_err());
    }

    #[test]
    fn arbitrary_input_does_not_panic() {
        for bytes in [&b"{\"a\":[1,{}],\"b\":{\"c\":null}}"[..], b"\xff", b"[]", b"{}"] {
            fuzz(bytes);
        }
    }

    #[test]
    fn scalar_types_are_coerced() {
        let json = br#"{"ts":["a",null,5],"tx":[{}],"n":5,"t":"x","b":true,"z":null,"o":{"k":1,"l":[]},"f":"false","l":[{}]}"#;
        let fields = parse(json).unwrap();
        assert_eq!(fields.text("n").unwrap().as_deref(), Some("5"));
        assert_eq!(fields.text("t").unwrap().as_deref(), Some("x"));
        assert_eq!(fields.list("ts").unwrap(), ["a", "5"]);
        assert_eq!(fields.list("tx"), Err(JsonError::Malformed));
        assert_eq!(fields.list("absent").unwrap(), Vec::<String>::new());
        assert_eq!(fields.text("z"), Ok(None));
        assert_eq!(fields.text("o"), Err(JsonError::Malformed));
        assert_eq!((fields.flag("b", false), fields.flag("f", true)), (Ok(true), Ok(false)));
        assert_eq!((fields.flag("absent", true), fields.flag("n", false)), (Ok(true), Ok(true)));
        assert_eq!(fields.objects("l").unwrap().len(), 1);
        let labels: Vec<_> = fields.object("o").unwrap().unwrap().texts().collect();
        assert_eq!(labels, [("k".to_owned(), "1".to_owned())]);
    }
}
