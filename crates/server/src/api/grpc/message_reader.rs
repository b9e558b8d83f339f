//! Decodes incoming gRPC messages, each prefixed by five bytes: a compression flag and the length.
//! While in memory, they count against the same budget as HTTP request bodies.

use std::io::Read as _;

use bytes::{Buf as _, Bytes, BytesMut};
use flate2::read::GzDecoder;
use prost::Message as _;

use super::payload::Payload;
use super::status::{GrpcCode, Status};
use crate::platform::memory_budget::{Budget, BudgetPermit};

/// Maximum message size, as in Nacos. A config of 10 MiB does not quite fit.
const MAX_MESSAGE: usize = 10 * 1024 * 1024;
/// The keys in a payload's `metadata.headers` map that carry credentials.
pub(super) const CREDENTIALS: [&str; 4] = ["Authorization", "accessToken", "username", "password"];
/// The header with which the Java SDK marks a config read for a listener.
pub(super) const NOTIFY: &str = "notify";
/// The header with the application name of a naming request.
pub(super) const APPLICATION: &str = "app";
/// Size in bytes up to which a message is accepted even if the memory budget for requests is
/// exhausted.
const SMALL: usize = 1024;

/// Maximum number of entries in a payload's `metadata.headers` map.
const MAX_HEADERS: usize = 10_000;

/// A [`Payload`] that is decoded only to count its headers, which allocates nothing.
#[derive(prost::Message)]
struct PayloadOutline {
    #[prost(message, optional, tag = "2")]
    metadata: Option<MetadataOutline>,
}

#[derive(prost::Message)]
struct MetadataOutline {
    #[prost(message, repeated, tag = "7")]
    headers: Vec<()>,
}

/// The receive buffer of one stream.
#[derive(Debug, Default)]
pub(super) struct MessageReader {
    bytes: BytesMut,
    permit: BudgetPermit,
    has_gzip: bool,
}

impl MessageReader {
    /// Creates a buffer for messages with the given `grpc-encoding`.
    ///
    /// # Errors
    /// Fails if the encoding is not supported.
    pub(super) fn new(encoding: &str) -> Result<Self, Status> {
        let has_gzip = match encoding {
            "" | "identity" => false,
            "gzip" => true,
            other => {
                let message = format!("Content is compressed with `{other}` which isn't supported");
                return Err(Status::new(GrpcCode::Unimplemented, message));
            }
        };
        Ok(Self { has_gzip, ..Self::default() })
    }

    /// Appends received bytes.
    ///
    /// # Errors
    /// Fails if the memory budget for requests is exhausted.
    pub(super) fn push(&mut self, bytes: &[u8], budget: &Budget) -> Result<(), Status> {
        // Accept a small message without budget, so that health checks get through under memory
        // pressure.
        let is_small = self.bytes.len() + bytes.len() <= SMALL;
        if !bytes.is_empty() && !budget.try_reserve(&mut self.permit, bytes.len()) && !is_small {
            return Err(overloaded());
        }
        self.bytes.extend_from_slice(bytes);
        Ok(())
    }

    /// Returns the next message if it has arrived completely.
    ///
    /// # Errors
    /// Fails if the message is too large or malformed.
    pub(super) fn next(&mut self, budget: &Budget) -> Result<Option<Payload>, Status> {
        let Some((&[is_compressed, a, b, c, d], rest)) = self.bytes.split_first_chunk::<5>() else {
            return Ok(None);
        };
        let length = usize::try_from(u32::from_be_bytes([a, b, c, d])).unwrap_or(usize::MAX);
        if length > MAX_MESSAGE {
            return Err(too_long(length));
        }
        if rest.len() < length {
            return Ok(None);
        }
        self.bytes.advance(5);
        let message = self.bytes.split_to(length).freeze();
        if self.bytes.is_empty() {
            self.bytes = BytesMut::new();
        }
        let message = match (is_compressed, self.has_gzip) {
            (0, _) => message,
            (1, true) => {
                let message = decompress(&message)?;
                if !budget.try_reserve(&mut self.permit, message.len()) {
                    return Err(overloaded());
                }
                message
            }
            _ => {
                return Err(Status::new(
                    GrpcCode::Internal,
                    "invalid compression flag: it must be 0, or 1 with grpc-encoding gzip",
                ));
            }
        };
        let malformed =
            |error| Status::new(GrpcCode::Internal, format!("malformed payload: {error}"));
        // A header takes at least two bytes.
        if message.len() > 2 * MAX_HEADERS {
            let PayloadOutline { metadata } =
                PayloadOutline::decode(&*message).map_err(malformed)?;
            if metadata.is_some_and(|it| it.headers.len() > MAX_HEADERS) {
                let message = format!("the payload exceeds the limit of {MAX_HEADERS} headers");
                return Err(Status::new(GrpcCode::ResourceExhausted, message));
            }
        }
        let mut payload = Payload::decode(message).map_err(malformed)?;
        // Drop the unused headers, which in a map take many times their wire size.
        if let Some(metadata) = &mut payload.metadata {
            metadata.headers.retain(|name, _| {
                name == NOTIFY || name == APPLICATION || CREDENTIALS.contains(&name.as_str())
            });
        }
        Ok(Some(payload))
    }

    /// Returns whether the stream holds an incomplete message, or a complete one that has not been
    /// handled.
    pub(super) fn has_pending(&self) -> bool {
        !self.bytes.is_empty() || !self.permit.is_empty()
    }

    /// Takes the memory reservation, which is released when it is dropped.
    pub(super) fn take_permit(&mut self) -> BudgetPermit {
        std::mem::take(&mut self.permit)
    }
}

fn overloaded() -> Status {
    Status::new(GrpcCode::ResourceExhausted, "too many request bytes in flight, try again later")
}

fn too_long(length: usize) -> Status {
    let message = format!(
        "Error, decoded message length too large: found {length} bytes, the limit is: {MAX_MESSAGE} bytes"
    );
    Status::new(GrpcCode::ResourceExhausted, message)
}

fn decompress(compressed: &[u8]) -> Result<Bytes, Status> {
    let mut message = Vec::new();
    let limit = u64::try_from(MAX_MESSAGE).unwrap_or(u64::MAX);
    match GzDecoder::new(compressed).take(limit + 1).read_to_end(&mut message) {
        Ok(length) if length > MAX_MESSAGE => Err(too_long(length)),
        Ok(_) => Ok(message.into()),
        Err(error) => Err(Status::new(GrpcCode::Internal, format!("invalid gzip data: {error}"))),
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use flate2::Compression;
    use flate2::write::GzEncoder;

    use super::*;
    use crate::api::grpc::payload::{JsonObject, encode_response};

    fn budget() -> Budget {
        Budget::new("bytes", 1 << 20)
    }

    fn kinds(reader: &mut MessageReader, budget: &Budget) -> Vec<String> {
        std::iter::from_fn(|| reader.next(budget).unwrap())
            .map(|payload| payload.metadata.unwrap().r#type)
            .collect()
    }

    #[test]
    fn reader_handles_split_and_joined_messages() {
        let budget = budget();
        let mut reader = MessageReader::new("identity").unwrap();
        let all = [
            encode_response("A", JsonObject::new()).into_bytes(),
            encode_response("B", JsonObject::new()).into_bytes(),
        ];
        let all = all.concat();
        for byte in &all {
            reader.push(&[*byte], &budget).unwrap();
        }
        assert_eq!(budget.used(), all.len());
        assert_eq!(kinds(&mut reader, &budget), ["A", "B"]);
        drop(reader.take_permit());
        assert_eq!(budget.used(), 0);
    }

    #[test]
    fn compressed_messages_are_read_up_to_the_limit() {
        let compressed = |text: &[u8]| {
            let mut gzip = GzEncoder::new(Vec::new(), Compression::default());
            gzip.write_all(text).unwrap();
            let compressed = gzip.finish().unwrap();
            let length = u32::try_from(compressed.len()).unwrap().to_be_bytes();
            [&[1][..], &length, &compressed].concat()
        };
        let message = encode_response("A", JsonObject::new()).into_bytes();
        let budget = budget();
        let mut reader = MessageReader::new("gzip").unwrap();
        reader.push(&compressed(&message[5..]), &budget).unwrap();
        reader.push(&message, &budget).unwrap();
        assert_eq!(
            kinds(&mut reader, &budget),
            ["A", "A"],
            "each message has its own compression flag"
        );
        reader.push(&compressed(&vec![0; MAX_MESSAGE + 1]), &budget).unwrap();
        assert_eq!(reader.next(&budget).unwrap_err().code, GrpcCode::ResourceExhausted);
        let mut reader = MessageReader::new("").unwrap();
        reader.push(&compressed(&message[5..]), &budget).unwrap();
        assert_eq!(
            reader.next(&budget).unwrap_err().code,
            GrpcCode::Internal,
            "no encoding was declared"
        );
        assert_eq!(MessageReader::new("br").unwrap_err().code, GrpcCode::Unimplemented);
    }

    #[test]
    fn oversized_messages_are_rejected() {
        let budget = budget();
        let mut reader = MessageReader::new("").unwrap();
        let rejection = reader.push(&vec![0; (1 << 20) + 1], &budget).unwrap_err();
        assert_eq!(rejection.code, GrpcCode::ResourceExhausted);
        reader.push(&[0, 0x7f, 0, 0, 0], &budget).unwrap();
        assert_eq!(reader.next(&budget).unwrap_err().code, GrpcCode::ResourceExhausted);
    }
}
