//! Nacos's gRPC payloads: a type name and a JSON body in a fixed protobuf envelope.

use bytes::{BufMut as _, Bytes, BytesMut};
use prost::{encode_length_delimiter, length_delimiter_len};

use super::http2::Message;
use crate::auth::Denied;
use crate::codec::excerpt::limit_message;
use crate::platform::memory_budget::COUNTED_BYTES;

#[expect(unreachable_pub, reason = "generated")]
pub(crate) mod generated {
    include!(concat!(env!("OUT_DIR"), "/_.rs"));
}

pub(crate) use self::generated::{Metadata, Payload};

/// The protobuf tag byte of each field in `proto/nacos.proto`: the field number shifted left by
/// three bits, plus wire type 2 (length-delimited).
mod field {
    pub(super) const METADATA: u8 = 2 << 3 | 2;
    pub(super) const TYPE: u8 = 3 << 3 | 2;
    pub(super) const CLIENT_IP: u8 = 8 << 3 | 2;
    pub(super) const BODY: u8 = 3 << 3 | 2;
    pub(super) const VALUE: u8 = 2 << 3 | 2;
}

/// Splits a payload into its metadata and body.
pub(crate) fn parts(payload: Payload) -> (Metadata, Bytes) {
    let body = payload.body.map(|body| body.value).unwrap_or_default();
    (payload.metadata.unwrap_or_default(), body)
}

/// Encodes a response as a gRPC message. Its metadata has only the type.
pub(crate) fn encode_response(kind: &str, json: JsonObject) -> Message {
    message(kind, "", json)
}

/// Encodes a push as a gRPC message. Its metadata also has this server's address.
pub(crate) fn push(kind: &str, server_ip: &str, json: JsonObject) -> Message {
    message(kind, server_ip, json)
}

/// Encodes an uncompressed, length-prefixed payload in one pass. A large value that was added with
/// `JsonObject::shared` is referenced instead of copied, so all notified clients share it.
fn message(kind: &str, client_ip: &str, json: JsonObject) -> Message {
    let field_len = |length| 1 + length_delimiter_len(length) + length;
    let string_len = |text: &str| if text.is_empty() { 0 } else { field_len(text.len()) };
    let (json, shared) = json.ended();
    let (at, shared) = shared.unwrap_or((json.len(), Bytes::new()));
    let metadata = string_len(kind) + string_len(client_ip);
    let body = field_len(json.len() + shared.len());
    let length = field_len(metadata) + field_len(body);
    let mut out = BytesMut::with_capacity(5 + length - shared.len());
    out.put_u8(0);
    // The length always fits in 32 bits, because payloads are far smaller than 4 GiB.
    out.put_u32(u32::try_from(length).unwrap_or(u32::MAX));
    begin(&mut out, field::METADATA, metadata);
    for (field, text) in [(field::TYPE, kind), (field::CLIENT_IP, client_ip)] {
        if !text.is_empty() {
            begin(&mut out, field, text.len());
            out.put_slice(text.as_bytes());
        }
    }
    begin(&mut out, field::BODY, body);
    begin(&mut out, field::VALUE, json.len() + shared.len());
    if shared.is_empty() {
        out.put_slice(&json);
        return out.freeze().into();
    }
    let (before, after) = json.split_at(at);
    out.put_slice(before);
    let before = out.split().freeze();
    out.put_slice(after);
    Message::from_pieces([before, shared, out.freeze()])
}

fn begin(out: &mut BytesMut, field: u8, length: usize) {
    out.put_u8(field);
    let encoded = encode_length_delimiter(length, out);
    debug_assert!(encoded.is_ok(), "the buffer grows as needed");
}

/// A JSON object builder. Clients expect fields in Nacos's order, with nulls omitted.
#[derive(Debug)]
pub(crate) struct JsonObject {
    text: Vec<u8>,
    /// A JSON value shared with other messages, and its offset in `text`.
    shared: Option<(usize, Bytes)>,
}

impl JsonObject {
    pub(crate) fn new() -> Self {
        // Most objects are shorter than this and need no reallocation.
        let mut text = Vec::with_capacity(256);
        text.push(b'{');
        Self { text, shared: None }
    }

    /// Starts an object with the fields common to all requests.
    pub(crate) fn request(id: Option<u64>) -> Self {
        let object = Self::new().raw("headers", b"{}");
        match id {
            Some(id) => object.text("requestId", &id.to_string()),
            None => object,
        }
    }

    /// Starts an object with the fields common to all responses.
    pub(crate) fn response(outcome: &Result<(), GrpcError>) -> Self {
        match outcome {
            Ok(()) => Self::new().number("resultCode", 200).number("errorCode", 0),
            Err(GrpcError { result, error, message }) => {
                let object = Self::new().number("resultCode", *result).number("errorCode", *error);
                if message.is_empty() {
                    object
                } else {
                    object.text("message", &limit_message(message))
                }
            }
        }
    }

    fn name(&mut self, name: &str) {
        if self.text.len() > 1 {
            self.text.push(b',');
        }
        self.value(name);
        self.text.push(b':');
    }

    fn value(&mut self, value: impl serde::Serialize) {
        // Serializing strings and numbers to memory cannot fail.
        drop(serde_json::to_writer(&mut self.text, &value));
    }

    pub(crate) fn text(mut self, name: &str, value: &str) -> Self {
        self.name(name);
        self.value(value);
        self
    }

    pub(crate) fn number(mut self, name: &str, value: u64) -> Self {
        self.name(name);
        self.value(value);
        self
    }

    pub(crate) fn flag(mut self, name: &str, value: bool) -> Self {
        self.name(name);
        self.value(value);
        self
    }

    /// Adds a field whose value is already serialized JSON.
    pub(crate) fn raw(mut self, name: &str, json: &[u8]) -> Self {
        self.name(name);
        self.text.extend_from_slice(json);
        self
    }

    /// Like [`Self::raw`], but a large value is shared with other messages instead of copied.
    pub(crate) fn shared(mut self, name: &str, json: &Bytes) -> Self {
        if json.len() <= COUNTED_BYTES || self.shared.is_some() {
            return self.raw(name, json);
        }
        self.name(name);
        self.shared = Some((self.text.len(), json.clone()));
        self
    }

    /// Returns the size of the JSON in bytes, excluding a value that is shared with other messages.
    pub(crate) const fn own_bytes(&self) -> usize {
        self.text.len()
    }

    /// Returns the size of the shared value in bytes, if there is one.
    pub(crate) fn shared_bytes(&self) -> Option<usize> {
        self.shared.as_ref().map(|(_, json)| json.len())
    }

    /// Adds an array of objects.
    pub(crate) fn list(mut self, name: &str, items: impl IntoIterator<Item = Self>) -> Self {
        self.name(name);
        self.text.push(b'[');
        for (at, item) in items.into_iter().enumerate() {
            if at > 0 {
                self.text.push(b',');
            }
            let (text, shared) = item.ended();
            debug_assert!(shared.is_none(), "list items have no shared part");
            self.text.extend_from_slice(&text);
        }
        self.text.push(b']');
        self
    }

    fn ended(mut self) -> (Vec<u8>, Option<(usize, Bytes)>) {
        self.text.push(b'}');
        (self.text, self.shared)
    }

    #[cfg(test)]
    pub(crate) fn finish(self) -> Bytes {
        self.ended().0.into()
    }
}

/// A request error with Nacos's result and error codes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct GrpcError {
    pub(crate) result: u64,
    pub(crate) error: u64,
    pub(crate) message: String,
}

impl From<Denied> for GrpcError {
    fn from(denied: Denied) -> Self {
        if denied.is_unauthenticated() {
            return Self::new(403, denied.to_string());
        }
        // SDKs log this message, and gRPC responses have no header for the reason.
        Self::new(403, format!("{denied} Reason: {}", denied.reason()))
    }
}

impl GrpcError {
    /// Creates an error with result code 500 and the given error code.
    pub(crate) fn new(error: u64, message: impl Into<String>) -> Self {
        Self { result: 500, error, message: message.into() }
    }

    /// Encodes the error as a generic `ErrorResponse`.
    pub(crate) fn error_response(self) -> Message {
        let json = JsonObject::response(&Err(self)).flag("success", false);
        encode_response("ErrorResponse", json)
    }
}

/// Truncates text sent by a client to 128 characters, to bound the memory of the copy that each
/// subscription keeps.
pub(super) fn truncate(text: String) -> String {
    const MAX_CHARS: usize = 128;
    if text.len() <= MAX_CHARS { text } else { text.chars().take(MAX_CHARS).collect() }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;

    #[test]
    fn encoded_message_decodes_as_payload() {
        let long = "x".repeat(300);
        for (kind, ip, text) in [("A", "", ""), ("B", "10.0.0.1", "y"), ("C", "::1", &long)] {
            let message = push(kind, ip, JsonObject::new().text("t", text)).into_bytes();
            let (head, payload) = message.split_at(5);
            let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
            assert_eq!(head, [&[0][..], &length].concat());
            let payload = Payload::decode(payload).unwrap();
            assert_eq!(payload.encoded_len(), message.len() - 5, "as prost writes it");
            let (metadata, body) = parts(payload);
            assert_eq!((&*metadata.r#type, &*metadata.client_ip), (kind, ip));
            assert_eq!(body, format!("{{\"t\":\"{text}\"}}"));
        }
    }

    #[test]
    fn large_shared_value_is_not_copied() {
        let list = Bytes::from(format!("[{}1]", "1,".repeat(COUNTED_BYTES)));
        let object = || JsonObject::new().number("a", 1).shared("list", &list).flag("b", true);
        assert!(object().own_bytes() < 100);
        let mut message = push("A", "10.0.0.1", object());
        let before = message.take(usize::MAX);
        assert_eq!(message.take(usize::MAX).as_ptr(), list.as_ptr(), "not a copy");
        assert!(before.len() + message.len() < 100);
        let payload = Payload::decode(push("A", "", object()).into_bytes().split_off(5)).unwrap();
        let expected =
            format!("{{\"a\":1,\"list\":{},\"b\":true}}", str::from_utf8(&list).unwrap());
        assert_eq!(parts(payload).1, expected);
    }
}
