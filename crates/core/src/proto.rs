//! The types generated from `proto/record.proto`, and shared encoding helpers. Each module in
//! [`crate::model`] converts its own records.

pub(crate) mod fields;

use bytes::{Bytes, BytesMut};
use prost::Message;

use crate::content::Md5;
use crate::key::InvalidKey;

pub(crate) use self::generated::*;

#[expect(unreachable_pub, clippy::large_enum_variant, reason = "generated")]
mod generated {
    include!(concat!(env!("OUT_DIR"), "/quorate.record.rs"));
}

/// An error while decoding a record.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// The bytes are not a valid protobuf message of the expected type.
    #[error("cannot decode the record")]
    Malformed(#[from] prost::DecodeError),
    /// The command or row type is unknown to this release.
    #[error("unknown record type, written by a newer release")]
    UnknownKind,
    /// A field is missing or has an invalid length or value.
    #[error("record field {0} is malformed")]
    Field(&'static str),
    /// The record contains an invalid config key.
    #[error("record key is malformed")]
    Key(#[from] InvalidKey),
}

pub(crate) fn md5_from_wire(bytes: &[u8]) -> Result<Md5, RecordError> {
    bytes.try_into().map(Md5).map_err(|_| RecordError::Field("md5"))
}

/// Encodes a message into one exactly sized allocation.
pub(crate) fn encode_exact(message: &impl Message) -> Bytes {
    let mut buffer = BytesMut::with_capacity(message.encoded_len());
    message.encode_raw(&mut buffer);
    buffer.freeze()
}
