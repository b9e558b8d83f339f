//! Records as `proto/record.proto` has them, and what all who write and read them need. What a record means
//! is said where its kind is.

use bytes::{Bytes, BytesMut};
use prost::Message;

use crate::content::Md5;
use crate::key::InvalidKey;

pub(crate) use self::generated::*;

#[expect(unreachable_pub, clippy::large_enum_variant, reason = "generated")]
mod generated {
    include!(concat!(env!("OUT_DIR"), "/quorate.record.rs"));
}

/// Why bytes are no record.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// Not protobuf, or not ours.
    #[error("cannot decode the record")]
    Malformed(#[from] prost::DecodeError),
    /// A kind of command or row that this release does not know.
    #[error("unknown record type, written by a newer release")]
    UnknownKind,
    /// A field has a length or value it cannot have.
    #[error("record field {0} is malformed")]
    Field(&'static str),
    /// A key that no edge lets in.
    #[error("record key is malformed")]
    Key(#[from] InvalidKey),
}

pub(crate) fn md5_from_wire(bytes: &[u8]) -> Result<Md5, RecordError> {
    bytes.try_into().map(Md5).map_err(|_| RecordError::Field("md5"))
}

/// A message in one allocation of its exact size.
pub(crate) fn exact(message: &impl Message) -> Bytes {
    let mut buffer = BytesMut::with_capacity(message.encoded_len());
    message.encode_raw(&mut buffer);
    buffer.freeze()
}
