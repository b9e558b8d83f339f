//! Parsers for naming parameters: booleans, metadata, heartbeats and grouped service names. They
//! return a value or an error for any input.

use std::collections::HashMap;

use bytes::Bytes;
use quorate_core::naming::instance::weight as weight_of;
use quorate_core::naming::{DEFAULT_CLUSTER, InstanceAddress, Metadata};
use serde_json::value::RawValue;
use serde_json::{Map, Value};

use super::super::envelope::ApiError;
use crate::api::params::{ParamError, naming as check};
use crate::codec::bounded_json::{self, ParseLimit, REQUEST_MEMORY};
use crate::codec::excerpt::excerpt;
use crate::codec::form::{MAX_LIST_ITEMS, is_long_list};
use crate::codec::lenient_json::JsonFields;

/// The reason a naming parameter is malformed.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum NamingValueError {
    #[error("invalid instances {0:?}: expected a JSON array of objects with ip and port")]
    Instances(String),
    #[error("invalid beat {0:?}: expected a JSON object")]
    Beat(String),
    #[error("metadata format incorrect:{0}")]
    Metadata(String),
    #[error(
        "metadata format incorrect: nesting exceeds the limit of 1 level; a value cannot be an \
         object or an array"
    )]
    NestedMetadata,
    #[error("metadata is too complex: {0}")]
    ComplexMetadata(#[from] ParseLimit),
    #[error("metadata exceeds the limit of {MAX_LIST_ITEMS} entries")]
    LongMetadata,
    #[error("Param 'serviceName' is illegal, it should be format as 'groupName@@serviceName'")]
    NotGrouped,
    #[error("Param 'serviceName' is illegal, groupName can't be empty")]
    EmptyGroup,
    #[error(transparent)]
    Port(#[from] ParamError),
}

impl From<NamingValueError> for ApiError {
    fn from(error: NamingValueError) -> Self {
        Self::invalid(error.to_string())
    }
}

/// Parses a boolean as v1 does for most instance flags. Unlike
/// [`boolean::parse`](crate::codec::boolean::parse), this treats `1` as false.
pub(super) fn parse_v1_flag(text: &str) -> bool {
    ["true", "y", "yes", "on", "t"].iter().any(|yes| text.eq_ignore_ascii_case(yes))
}

/// Converts a JSON object to metadata. Returns `None` if a value is an array or an object.
fn metadata_from_map(
    map: &Map<String, Value>,
    raw: &HashMap<String, Box<RawValue>>,
) -> Option<Metadata> {
    let mut texts = Vec::with_capacity(map.len());
    for (name, value) in map {
        texts.push((
            name.as_str(),
            match value {
                Value::Null => continue,
                Value::String(text) => text.clone(),
                Value::Bool(flag) => flag.to_string(),
                // Keep the original digits: version 1.10 is not 1.1.
                Value::Number(_) => raw.get(name)?.get().to_owned(),
                Value::Array(_) | Value::Object(_) => return None,
            },
        ));
    }
    Some(texts.iter().map(|(name, value)| (*name, value.as_str())).collect())
}

/// Parses `name=value`, with a non-empty value and exactly one `=`.
fn pair(part: &str) -> Option<(&str, &str)> {
    part.split_once('=').filter(|(_, value)| !value.is_empty() && !value.contains('='))
}

/// Parses a port from JSON, where an integer may have a fraction of zeros, as in `80.0`.
fn port_in_json(text: &str) -> Result<u16, ParamError> {
    let whole = text.split_once('.').filter(|(_, rest)| rest.bytes().all(|digit| digit == b'0'));
    check::port(whole.map_or(text, |(whole, _)| whole))
}

/// Parses the IP, port and cluster of each instance in a JSON array.
pub(super) fn parse_addresses(text: &str) -> Result<Vec<InstanceAddress>, NamingValueError> {
    if text.is_empty() {
        return Ok(Vec::new());
    }
    let invalid = || NamingValueError::Instances(excerpt(text).into_owned());
    // Wrap the array in an object, because `JsonFields::parse` requires one at the top level.
    let json = Bytes::from(format!("{{\"instances\":{text}}}"));
    let fields = JsonFields::parse(&json).map_err(|_| invalid())?;
    let address = |fields: JsonFields| {
        let field = |name| fields.text(name).map_err(|_| invalid());
        Ok(InstanceAddress {
            ip: field("ip")?.ok_or_else(invalid)?.into(),
            port: port_in_json(&field("port")?.ok_or_else(invalid)?)?,
            cluster: field("clusterName")?.map_or_else(|| DEFAULT_CLUSTER.into(), Into::into),
        })
    };
    let listed = fields.objects("instances").map_err(|_| invalid())?;
    listed.into_iter().map(address).collect()
}

/// Parses metadata from a JSON object or from comma-separated `name=value` pairs.
pub(super) fn metadata(text: &str) -> Result<Metadata, NamingValueError> {
    if text.trim().is_empty() {
        return Ok(Metadata::default());
    }
    if is_long_list(text) {
        return Err(NamingValueError::LongMetadata);
    }
    bounded_json::tree_bytes(text.as_bytes(), REQUEST_MEMORY)?;
    // Parse into `Option`, because some clients send `null` for empty metadata.
    if let (Ok(map), Ok(raw)) =
        (serde_json::from_str::<Option<_>>(text), serde_json::from_str::<Option<_>>(text))
        && let Some(metadata) =
            metadata_from_map(&map.unwrap_or_default(), &raw.unwrap_or_default())
    {
        return Ok(metadata);
    }
    // Ignore trailing commas, as Java's `String.split` does in Nacos.
    let parts = text.trim_end_matches(',').split(',');
    let params: Option<Vec<_>> = parts.map(pair).collect();
    let params = params.ok_or_else(|| metadata_error(text))?;
    Ok(params.into_iter().collect())
}

/// Returns the reason why a text is not metadata in either form.
fn metadata_error(text: &str) -> NamingValueError {
    // Raw values are not subject to the parser's limit on nesting.
    let fields: HashMap<String, &RawValue> = serde_json::from_str(text).unwrap_or_default();
    if fields.values().any(|value| value.get().starts_with(['{', '['])) {
        NamingValueError::NestedMetadata
    } else {
        NamingValueError::Metadata(excerpt(text).into_owned())
    }
}

/// The instance fields in a heartbeat. Unknown fields are ignored.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct BeatInfo {
    pub(super) ip: Option<String>,
    pub(super) port: u16,
    pub(super) cluster: Option<String>,
    pub(super) weight: f64,
    pub(super) metadata: Metadata,
}

impl BeatInfo {
    /// Parses the `beat` parameter, accepting numbers and strings interchangeably. Returns `None`
    /// if it is blank.
    pub(super) fn parse(text: &str) -> Result<Option<Self>, NamingValueError> {
        if text.trim().is_empty() {
            return Ok(None);
        }
        let invalid = |_| NamingValueError::Beat(excerpt(text).into_owned());
        let fields =
            JsonFields::parse(&Bytes::copy_from_slice(text.as_bytes())).map_err(invalid)?;
        let weight = fields.text("weight").map_err(invalid)?;
        let metadata = fields.object("metadata").map_err(invalid)?.unwrap_or_default();
        let metadata: Vec<_> = metadata.texts().collect();
        Ok(Some(Self {
            ip: fields.text("ip").map_err(invalid)?,
            port: port_in_json(&fields.text("port").map_err(invalid)?.unwrap_or_default())?,
            cluster: fields.text("cluster").map_err(invalid)?,
            // A heartbeat without a weight registers an instance with weight 0, which gets no
            // traffic.
            weight: weight.and_then(|text| weight_of(&text)).unwrap_or_default(),
            metadata: metadata.iter().map(|(name, value)| (&**name, &**value)).collect(),
        }))
    }
}

/// Splits `group@@name`. Anything after a second `@@` is ignored.
pub(super) fn grouped(text: &str) -> Result<(&str, &str), NamingValueError> {
    let mut parts = text.split("@@");
    let group = parts.next().unwrap_or_default();
    let name = parts.next().unwrap_or_default();
    match (group.is_empty(), name.is_empty()) {
        (_, true) => Err(NamingValueError::NotGrouped),
        (true, false) => Err(NamingValueError::EmptyGroup),
        (false, false) => Ok((group, name)),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn v1_flags_accept_words_but_not_digits() {
        for (texts, expected) in [("y yes on true t TRUE Yes", true), ("1 no off false 0", false)] {
            assert!(texts.split(' ').all(|text| parse_v1_flag(text) == expected), "{texts}");
        }
        assert!(!parse_v1_flag(""));
    }

    #[test]
    fn metadata_parses_json_and_pairs() {
        let read = |text| {
            metadata(text).map(|metadata| {
                let params: Vec<_> = metadata.iter().map(|(k, v)| format!("{k}:{v}")).collect();
                params.join(" ")
            })
        };
        for (text, expected) in [
            ("", ""),
            ("{}", ""),
            ("null", ""),
            ("a=b", "a:b"),
            ("a=b,", "a:b"),
            ("a=b,c=d", "a:b c:d"),
            ("{\"a\":1,\"b\":true,\"c\":null,\"d\":\"x\"}", "a:1 b:true d:x"),
            (
                "{\"version\":1.10,\"id\":12345678901234567890123}",
                "version:1.10 id:12345678901234567890123",
            ),
        ] {
            assert_eq!(read(text).as_deref(), Ok(expected), "{text}");
        }
        let deep = "{\"a\":".repeat(200) + "1" + &"}".repeat(200);
        for text in ["{\"a\":{}}", "{\"a\": [1]}", deep.as_str()] {
            assert_eq!(metadata(text).err(), Some(NamingValueError::NestedMetadata), "{text}");
        }
        for text in ["a", "a=", "a=b=c", "[1]", "{"] {
            assert_eq!(
                read(text).unwrap_err().to_string(),
                format!("metadata format incorrect:{text}")
            );
        }
    }

    #[test]
    fn beat_accepts_numbers_and_strings() {
        let beat = "{\"ip\":\"1.1.1.1\",\"port\":1,\"cluster\":\"C\",\"scheduled\":true,\
                    \"metadata\":{\"a\":\"b\"},\"period\":5000,\"stopped\":false}";
        let beat = BeatInfo::parse(beat).unwrap().unwrap();
        assert_eq!((beat.ip.as_deref(), beat.port, beat.weight), (Some("1.1.1.1"), 1, 0.0));
        assert_eq!(beat.metadata.get("a"), Some("b"));
        let beat =
            BeatInfo::parse("{\"port\":\"80\",\"weight\":\"2.5\",\"metadata\":null}").unwrap();
        assert_eq!(beat.map(|beat| (beat.port, beat.weight)), Some((80, 2.5)));
        let beat = BeatInfo::parse("{\"port\":7001.0}").unwrap().unwrap();
        assert_eq!(beat.port, 7001);
        assert!(BeatInfo::parse("{\"port\":7001.5}").is_err());
        assert_eq!(BeatInfo::parse(" "), Ok(None));
        assert!(BeatInfo::parse("x").is_err() && BeatInfo::parse("{\"port\":65536}").is_err());
    }

    #[test]
    fn addresses_accept_ports_as_strings() {
        let read = |text| {
            parse_addresses(text).map(|addresses| {
                let shown =
                    addresses.iter().map(|it| format!("{}:{}:{}", it.ip, it.port, it.cluster));
                shown.collect::<Vec<_>>().join(" ")
            })
        };
        let listed = "[{\"ip\":\"1.1.1.1\",\"port\":\"1\",\"ephemeral\":\"true\"},\
                      {\"ip\":\"2.2.2.2\",\"port\":2,\"clusterName\":\"c\"}]";
        assert_eq!(read(listed).as_deref(), Ok("1.1.1.1:1:DEFAULT 2.2.2.2:2:c"));
        assert_eq!(read("").as_deref(), Ok(""));
        for text in ["x", "{}", "[1]", "[{}]", "[{\"ip\":\"a\"}]", "[],\"a\":[1"] {
            assert!(read(text).is_err(), "{text}");
        }
    }

    #[test]
    fn grouped_name_requires_both_parts() {
        assert_eq!(grouped("a@@b@@c"), Ok(("a", "b")));
        for (text, expected) in [("s", "format as"), ("", "format as"), ("g@@", "format as")] {
            assert!(grouped(text).unwrap_err().to_string().contains(expected), "{text}");
        }
        assert!(grouped("@@s").unwrap_err().to_string().contains("can't be empty"));
    }

    proptest! {
        #[test]
        fn arbitrary_input_does_not_panic(text in any::<String>(), inner in "[\\[\\]{}:,\"a-c0-9.=e-]{0,40}") {
            for text in [text, inner] {
                drop((metadata(&text), grouped(&text), parse_addresses(&text)));
                drop(BeatInfo::parse(&text));
            }
        }
    }
}
