//! HTTP/2 frames (RFC 9113 §4.1): a nine-byte header and a payload.

use bytes::{BufMut, BytesMut};

/// Maximum frame payload in both directions. Every HTTP/2 implementation must support this size.
pub(super) const MAX_PAYLOAD: usize = 16 * 1024;
const HEADER_BYTES: usize = 9;

/// Frame types.
pub(super) mod kind {
    pub(crate) const DATA: u8 = 0;
    pub(crate) const HEADERS: u8 = 1;
    pub(crate) const PRIORITY: u8 = 2;
    pub(crate) const RST_STREAM: u8 = 3;
    pub(crate) const SETTINGS: u8 = 4;
    pub(crate) const PUSH_PROMISE: u8 = 5;
    pub(crate) const PING: u8 = 6;
    pub(crate) const GOAWAY: u8 = 7;
    pub(crate) const WINDOW_UPDATE: u8 = 8;
    pub(crate) const CONTINUATION: u8 = 9;
}

/// Frame flags. `ACK` and `END_STREAM` share a bit and apply to different frame types.
pub(super) mod flag {
    pub(crate) const ACK: u8 = 1;
    pub(crate) const END_STREAM: u8 = 1;
    pub(crate) const END_HEADERS: u8 = 4;
    pub(crate) const PADDED: u8 = 8;
    pub(crate) const PRIORITY: u8 = 32;
}

/// Setting identifiers (RFC 9113 §6.5.2).
pub(super) mod setting {
    pub(crate) const HEADER_TABLE_SIZE: u16 = 1;
    pub(crate) const ENABLE_PUSH: u16 = 2;
    pub(crate) const MAX_CONCURRENT_STREAMS: u16 = 3;
    pub(crate) const INITIAL_WINDOW_SIZE: u16 = 4;
    pub(crate) const MAX_FRAME_SIZE: u16 = 5;
    pub(crate) const MAX_HEADER_LIST_SIZE: u16 = 6;

    /// The valid values of [`MAX_FRAME_SIZE`].
    pub(crate) const FRAME_SIZES: std::ops::Range<u32> = 1 << 14..1 << 24;
}

/// The error code with which a connection or stream ends (RFC 9113 §7).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ErrorCode {
    /// `NO_ERROR`: a normal close, such as a graceful shutdown.
    NoError = 0,
    /// `PROTOCOL_ERROR`: the client violated the protocol.
    Protocol = 1,
    /// `FLOW_CONTROL_ERROR`: the client exceeded a flow control window.
    FlowControl = 3,
    /// `STREAM_CLOSED`: the client sent a frame after it had ended the stream.
    StreamClosed = 5,
    /// `FRAME_SIZE_ERROR`: a frame is too large or has the wrong size for its type.
    FrameSize = 6,
    /// `REFUSED_STREAM`: there are too many concurrent streams, and this one was not processed.
    RefusedStream = 7,
    /// `COMPRESSION_ERROR`: a header block cannot be decoded.
    Compression = 9,
    /// `ENHANCE_YOUR_CALM`: the client causes excessive load.
    EnhanceYourCalm = 11,
}

/// A frame received from the client.
#[derive(Debug, Clone, Copy)]
pub(super) struct Frame<'a> {
    pub(super) kind: u8,
    flags: u8,
    /// The stream ID, or 0 for the connection.
    pub(super) stream: u32,
    pub(super) payload: &'a [u8],
}

impl<'a> Frame<'a> {
    /// Takes the first frame from `input` if it is complete.
    pub(super) fn take(input: &mut &'a [u8]) -> Result<Option<Self>, ErrorCode> {
        let Some((&[high, middle, low, kind, flags, a, b, c, d], rest)) =
            input.split_first_chunk::<HEADER_BYTES>()
        else {
            return Ok(None);
        };
        let length = usize::from(high) << 16 | usize::from(middle) << 8 | usize::from(low);
        if length > MAX_PAYLOAD {
            return Err(ErrorCode::FrameSize);
        }
        let Some((payload, rest)) = rest.split_at_checked(length) else { return Ok(None) };
        *input = rest;
        // Clear the highest bit of the stream ID, which is reserved.
        let stream = u32::from_be_bytes([a, b, c, d]) & !(1 << 31);
        Ok(Some(Self { kind, flags, stream, payload }))
    }

    pub(super) const fn has(&self, flag: u8) -> bool {
        self.flags & flag != 0
    }

    /// Returns the payload without its padding.
    pub(super) fn unpadded(&self) -> Result<&'a [u8], ErrorCode> {
        if !self.has(flag::PADDED) {
            return Ok(self.payload);
        }
        let (padding, rest) = self.payload.split_first().ok_or(ErrorCode::FrameSize)?;
        let length = rest.len().checked_sub(usize::from(*padding)).ok_or(ErrorCode::Protocol)?;
        rest.get(..length).ok_or(ErrorCode::Protocol)
    }

    /// Checks the frame's priority fields, which are otherwise unused. They must belong to a stream,
    /// and that stream must not depend on itself (RFC 7540 §5.3.1).
    pub(super) const fn check_priority(&self, [a, b, c, d, _]: [u8; 5]) -> Result<(), ErrorCode> {
        let parent = u32::from_be_bytes([a, b, c, d]) & !(1 << 31);
        if self.stream == 0 || self.stream == parent { Err(ErrorCode::Protocol) } else { Ok(()) }
    }

    /// Returns the payload, or a `FrameSize` error unless it has exactly `N` bytes.
    pub(super) fn exactly<const N: usize>(&self) -> Result<[u8; N], ErrorCode> {
        self.payload.try_into().map_err(|_| ErrorCode::FrameSize)
    }
}

/// Writes a frame whose payload is at most [`MAX_PAYLOAD`] bytes.
pub(super) fn write(out: &mut BytesMut, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
    debug_assert!(payload.len() <= MAX_PAYLOAD);
    out.put_uint(payload.len() as u64, 3);
    out.put_slice(&[kind, flags]);
    out.put_u32(stream);
    out.put_slice(payload);
}
