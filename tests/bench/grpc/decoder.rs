//! An incremental decoder of the server's HTTP/2 frames and gRPC messages. It can discard all but
//! the start of each message, so that a large push costs the load generator only a socket read.

use std::collections::{BTreeMap, VecDeque};
use std::time::Instant;

use anyhow::{bail, ensure};
use bytes::BytesMut;

use super::raw_connection::{
    ACK, BIDI_STREAM_ID, DATA, END_STREAM, GOAWAY, HEADERS, PING, RST_STREAM, SETTINGS,
    WINDOW_UPDATE, frame,
};

/// The HTTP/2 flow-control window of a connection. The value is grpc-java's default.
pub(super) const WINDOW_BYTES: u32 = 1 << 20;
const FRAME_HEADER_BYTES: usize = 9;
/// Size of the compression flag and the length that precede a gRPC message.
const PREFIX_BYTES: usize = 5;

/// A complete gRPC message.
pub(crate) struct Received {
    pub(super) stream: u32,
    /// The encoded payload, or its start if it is longer than the decoder keeps.
    pub(crate) bytes: Vec<u8>,
    /// The full length of the payload.
    pub(super) length: usize,
    pub(crate) at: Instant,
}

#[derive(Default)]
struct PartialMessage {
    prefix: Vec<u8>,
    bytes: Vec<u8>,
    length: usize,
}

pub(super) struct Decoder {
    /// Maximum number of bytes to keep of each message.
    keep: usize,
    /// The bytes received so far of the current HTTP/2 frame's header.
    header: Vec<u8>,
    /// Number of payload bytes received of the current frame.
    received: usize,
    /// The payload of the current PING frame.
    ping: Vec<u8>,
    /// Data bytes received since the last window update.
    consumed: u32,
    partial: BTreeMap<u32, PartialMessage>,
    pub(super) messages: VecDeque<Received>,
}

impl Decoder {
    pub(super) const fn new(keep: usize) -> Self {
        Self {
            keep,
            header: Vec::new(),
            received: 0,
            ping: Vec::new(),
            consumed: 0,
            partial: BTreeMap::new(),
            messages: VecDeque::new(),
        }
    }

    /// Decodes `input`, and appends acknowledgments and window updates to `out`.
    pub(super) fn feed(&mut self, mut input: &[u8], out: &mut BytesMut) -> anyhow::Result<()> {
        loop {
            let missing = FRAME_HEADER_BYTES - self.header.len();
            self.header.extend_from_slice(take(&mut input, missing));
            let &[top, high, low, kind, flags, a, b, c, d] = self.header.as_slice() else {
                return Ok(());
            };
            let (length, stream) =
                (u32::from_be_bytes([0, top, high, low]), u32::from_be_bytes([a, b, c, d]));
            let payload = take(&mut input, length as usize - self.received);
            self.received += payload.len();
            match kind {
                DATA => self.data(stream, payload),
                PING => self.ping.extend_from_slice(payload),
                _ => {}
            }
            if self.received < length as usize {
                return Ok(());
            }
            match kind {
                DATA => self.consumed += length,
                HEADERS => ensure!(
                    stream != BIDI_STREAM_ID || flags & END_STREAM == 0,
                    "the server ended the push stream"
                ),
                SETTINGS if flags & ACK == 0 => frame(out, SETTINGS, ACK, 0, &[]),
                PING if flags & ACK == 0 => frame(out, PING, ACK, 0, &self.ping),
                GOAWAY | RST_STREAM => bail!("the server sent GOAWAY or RST_STREAM"),
                _ => {}
            }
            if self.consumed >= WINDOW_BYTES / 2 {
                frame(out, WINDOW_UPDATE, 0, 0, &std::mem::take(&mut self.consumed).to_be_bytes());
            }
            self.header.clear();
            self.ping.clear();
            self.received = 0;
        }
    }

    fn data(&mut self, stream: u32, mut input: &[u8]) {
        while !input.is_empty() {
            let message = self.partial.entry(stream).or_default();
            let missing = PREFIX_BYTES - message.prefix.len();
            message.prefix.extend_from_slice(take(&mut input, missing));
            let &[_, a, b, c, d] = message.prefix.as_slice() else { return };
            let length = u32::from_be_bytes([a, b, c, d]) as usize;
            let mut part = take(&mut input, length - message.length);
            message.length += part.len();
            let capacity_left = self.keep - message.bytes.len();
            message.bytes.extend_from_slice(take(&mut part, capacity_left));
            if message.length == length {
                let bytes = std::mem::take(&mut message.bytes);
                self.partial.remove(&stream);
                self.messages.push_back(Received { stream, bytes, length, at: Instant::now() });
            }
        }
    }
}

/// Removes up to `count` bytes from the start of `input` and returns them.
fn take<'a>(input: &mut &'a [u8], count: usize) -> &'a [u8] {
    let (taken, rest) = input.split_at(count.min(input.len()));
    *input = rest;
    taken
}
