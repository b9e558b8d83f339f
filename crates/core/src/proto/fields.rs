//! Encodes and splits protobuf messages without allocating. prost's generated types own their
//! strings, which makes them several times slower for config and history rows, of which a node
//! writes two per publish and reads all at startup.
//!
//! A message is an array in which field number `n` has index `n - 1`, for at most 15 fields. The
//! output is identical to prost's. [`split`] accepts only the layout that prost writes, so its
//! callers must fall back to prost for any other input.

use prost::encoding::{decode_varint, encode_varint, encoded_len_varint};

const VARINT: u8 = 0;
const LENGTH_DELIMITED: u8 = 2;

/// The value of one field.
#[derive(Debug, Clone, Copy)]
pub(crate) enum WireField<'a> {
    /// A field that is not set.
    Absent,
    /// An unsigned integer. Zero is not encoded.
    Number(u64),
    /// A string or bytes. An empty value is not encoded.
    Bytes(&'a [u8]),
    /// An embedded message that is already encoded. [`split`] returns all length-delimited fields
    /// in this form.
    Encoded(&'a [u8]),
    /// An embedded message.
    Message(&'a [WireField<'a>]),
}

impl<'a> WireField<'a> {
    /// Creates a string field.
    pub(crate) const fn string(value: &'a str) -> Self {
        Self::Bytes(value.as_bytes())
    }

    /// Returns the value of a `uint64` field, or `None` if the field has another type.
    pub(crate) const fn as_u64(self) -> Option<u64> {
        match self {
            Self::Absent => Some(0),
            Self::Number(number) => Some(number),
            Self::Bytes(_) | Self::Encoded(_) | Self::Message(_) => None,
        }
    }

    /// Returns the value of a `uint32` field, or `None` if the field has another type.
    pub(crate) fn as_u32(self) -> Option<u32> {
        self.as_u64()?.try_into().ok()
    }

    /// Returns the value of a `bytes` field, or `None` if the field has another type.
    pub(crate) const fn as_bytes(self) -> Option<&'a [u8]> {
        match self {
            Self::Absent => Some(&[]),
            Self::Bytes(bytes) | Self::Encoded(bytes) => Some(bytes),
            Self::Number(_) | Self::Message(_) => None,
        }
    }

    /// Returns the value of a `string` field, or `None` if the field has another type.
    pub(crate) fn as_str(self) -> Option<&'a str> {
        std::str::from_utf8(self.as_bytes()?).ok()
    }

    /// Returns an embedded message, or `None` if the field is absent or has another type.
    pub(crate) const fn as_message(self) -> Option<&'a [u8]> {
        if let Self::Encoded(bytes) = self { Some(bytes) } else { None }
    }
}

/// Returns the size of an encoded message.
pub(crate) fn encoded_len(fields: &[WireField<'_>]) -> usize {
    let delimited = |length: usize| 1 + encoded_len_varint(length as u64) + length;
    let field_len = |field: &WireField<'_>| match *field {
        WireField::Absent | WireField::Number(0) | WireField::Bytes([]) => 0,
        WireField::Number(number) => 1 + encoded_len_varint(number),
        WireField::Bytes(bytes) | WireField::Encoded(bytes) => delimited(bytes.len()),
        WireField::Message(inner) => delimited(encoded_len(inner)),
    };
    fields.iter().map(field_len).sum()
}

/// Appends an encoded message to `out`.
pub(crate) fn encode(fields: &[WireField<'_>], out: &mut Vec<u8>) {
    for (number, field) in (1_u8..).zip(fields) {
        let mut begin = |wire_type: u8, value: u64| {
            out.push(number << 3 | wire_type);
            encode_varint(value, out);
        };
        match *field {
            WireField::Absent | WireField::Number(0) | WireField::Bytes([]) => {}
            WireField::Number(value) => begin(VARINT, value),
            WireField::Bytes(bytes) | WireField::Encoded(bytes) => {
                begin(LENGTH_DELIMITED, bytes.len() as u64);
                out.extend_from_slice(bytes);
            }
            WireField::Message(inner) => {
                begin(LENGTH_DELIMITED, encoded_len(inner) as u64);
                encode(inner, out);
            }
        }
    }
}

/// Encodes a message into one exactly sized allocation.
pub(crate) fn encode_to_vec(fields: &[WireField<'_>]) -> Vec<u8> {
    let mut out = Vec::with_capacity(encoded_len(fields));
    encode(fields, &mut out);
    out
}

/// Splits a message into its fields. Returns `None` if it is malformed, if a field is repeated or
/// out of order, or if a field number exceeds `N`.
pub(crate) fn split<const N: usize>(mut message: &[u8]) -> Option<[WireField<'_>; N]> {
    let mut fields = [WireField::Absent; N];
    let mut previous = 0;
    while let Some(&key) = message.split_off_first() {
        let number = usize::from(key >> 3);
        if number <= previous {
            return None;
        }
        previous = number;
        let value = decode_varint(&mut message).ok()?;
        *fields.get_mut(number - 1)? = match key & 7 {
            VARINT => WireField::Number(value),
            LENGTH_DELIMITED => WireField::Encoded(message.split_off(..value.try_into().ok()?)?),
            _ => return None,
        };
    }
    Some(fields)
}
