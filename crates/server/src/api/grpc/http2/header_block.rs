//! Validates the fields of a request's headers or trailers (RFC 9113 §8.2 and §8.3), and extracts
//! those that the server uses.

use super::frame::ErrorCode;
use super::hpack::Decoder;

/// Maximum size of a request's header block in bytes, checked before and after HPACK decoding.
pub(super) const MAX_HEADER_BYTES: usize = 16 * 1024;

// One bit for each pseudo-header of a request.
const METHOD: u8 = 1;
const SCHEME: u8 = 2;
const PATH: u8 = 4;
const AUTHORITY: u8 = 8;
const REQUIRED: u8 = METHOD | SCHEME | PATH;

/// The request headers that the server uses.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct RequestHeaders {
    pub(crate) path: String,
    /// The `grpc-encoding` header: the compression of messages.
    pub(crate) encoding: String,
    pub(crate) content_type: String,
    /// Whether the request has an `Origin` header, which means that a browser sent it.
    pub(crate) has_origin: bool,
    /// Whether the method is HEAD, whose response has no body.
    pub(crate) is_head: bool,
}

/// A decoded header block.
#[derive(Debug, Default)]
pub(super) struct HeaderBlock {
    pub(super) headers: RequestHeaders,
    pub(super) content_length: Option<u64>,
    /// The length of each name and value, plus 32 bytes per field.
    size: usize,
    pseudo_headers: u8,
    has_regular_field: bool,
    is_malformed: bool,
}

impl HeaderBlock {
    /// Decodes a block. Fails only with a connection error, if the block is not valid HPACK.
    pub(super) fn decode(decoder: &mut Decoder, bytes: &[u8]) -> Result<Self, ErrorCode> {
        let mut block = Self::default();
        let read = decoder.read(bytes, |name, value| {
            block.size += name.len() + value.len() + 32;
            // One byte can refer to a 4 KiB table entry, so do not scan fields beyond the limit.
            block.is_malformed |= block.size > MAX_HEADER_BYTES || !block.add(name, value);
        });
        read.map(|()| block).map_err(|_| ErrorCode::Compression)
    }

    /// Returns the stream error if this block cannot start a request.
    pub(super) fn request_error(&self, end_stream: bool) -> Option<ErrorCode> {
        if self.size > MAX_HEADER_BYTES {
            return Some(ErrorCode::EnhanceYourCalm);
        }
        let lacks_body = end_stream && self.content_length.is_some_and(|length| length > 0);
        (self.is_malformed || self.pseudo_headers & REQUIRED != REQUIRED || lacks_body)
            .then_some(ErrorCode::Protocol)
    }

    pub(super) const fn is_valid_as_trailers(&self) -> bool {
        !self.is_malformed && self.pseudo_headers == 0
    }

    /// Records a field, and returns whether it is valid.
    fn add(&mut self, name: &[u8], value: &[u8]) -> bool {
        if memchr::memchr3(0, b'\r', b'\n', value).is_some() {
            return false;
        }
        if name.starts_with(b":") {
            return self.add_pseudo_header(name, value);
        }
        self.has_regular_field = true;
        match name {
            b"content-type" => self.headers.content_type = text(value),
            b"grpc-encoding" => self.headers.encoding = text(value),
            b"origin" => self.headers.has_origin = true,
            b"te" => return value.eq_ignore_ascii_case(b"trailers"),
            b"content-length" => {
                return parse_length(value)
                    .is_some_and(|it| *self.content_length.get_or_insert(it) == it);
            }
            b"" | b"connection" | b"keep-alive" | b"proxy-connection" | b"transfer-encoding"
            | b"upgrade" => return false,
            // Visible ASCII, except the colon and uppercase letters.
            _ => {
                return name.iter().all(|it| matches!(it, b'!'..=b'9' | b';'..=b'@' | b'['..=b'~'));
            }
        }
        true
    }

    fn add_pseudo_header(&mut self, name: &[u8], value: &[u8]) -> bool {
        let bit = match name {
            b":method" => {
                self.headers.is_head = value == b"HEAD";
                METHOD
            }
            b":scheme" => SCHEME,
            b":path" => {
                self.headers.path = text(value);
                PATH
            }
            b":authority" => AUTHORITY,
            _ => return false,
        };
        let is_first = self.pseudo_headers & bit == 0;
        self.pseudo_headers |= bit;
        is_first && !self.has_regular_field && (bit == AUTHORITY || !value.is_empty())
    }
}

fn text(value: &[u8]) -> String {
    String::from_utf8_lossy(value).into_owned()
}

fn parse_length(value: &[u8]) -> Option<u64> {
    str::from_utf8(value).ok().filter(|it| !it.starts_with('+'))?.parse().ok()
}
