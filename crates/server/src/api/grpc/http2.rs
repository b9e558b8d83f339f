//! The subset of HTTP/2 (RFC 9113) that gRPC clients need, as a state machine without I/O: bytes go
//! in, and [`Event`]s and bytes come out. An idle connection holds no buffer.
//!
//! A malformed request resets its stream, and a framing error closes the connection. The memory and
//! work that a client can cause are bounded. `tests/h2spec/run` checks conformance.

mod frame;
mod header_block;
mod hpack;
#[cfg(any(test, fuzzing))]
pub(crate) mod hpack_comparison;
mod huffman;
mod message;
mod send;
#[cfg(test)]
mod tests;

use bytes::{BufMut as _, BytesMut};

pub(super) use self::frame::ErrorCode;
use self::frame::{Frame, flag, kind, setting};
pub(super) use self::header_block::RequestHeaders;
use self::header_block::{HeaderBlock, MAX_HEADER_BYTES};
use self::hpack::Decoder;
pub(super) use self::message::Message;
use super::status::Status;

/// Maximum number of concurrent streams. It is high because the C# SDK, when it reaches the limit,
/// opens a second connection and never sends a setup request on it.
pub(super) const MAX_STREAMS: u16 = 1024;
/// The flow control window for receiving on one stream, in bytes. The next constant is the window
/// of the whole connection.
const STREAM_WINDOW: u32 = 256 * 1024;
const CONNECTION_WINDOW: u32 = 1024 * 1024;
/// The initial flow control window that the RFC defines for streams and connections.
const INITIAL_WINDOW: u32 = 65_535;
/// The initial size of the HPACK dynamic table, in bytes.
const INITIAL_TABLE_BYTES: u32 = 4096;
const MAX_WINDOW: i64 = (1 << 31) - 1;
/// Size of the output buffer, in bytes, at which the connection stops writing frames and reading
/// requests.
const MAX_OUT: usize = 64 * 1024;
/// Maximum number of frames that a client may send while no request or response data moves. Beyond
/// it, the connection is closed with `ENHANCE_YOUR_CALM`.
const MAX_IDLE_FRAMES: u32 = 4096;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// The HPACK-encoded response headers `:status: 200` and `content-type: application/grpc`.
const RESPONSE_HEADERS: &[u8] = b"\x88\x0f\x10\x10application/grpc";
/// The HPACK-encoded response headers `:status: 415` and `content-type: text/plain`.
const NOT_GRPC_HEADERS: &[u8] = b"\x08\x03415\x0f\x10\x0atext/plain";
/// The HPACK-encoded trailer of a successful call, `grpc-status: 0`.
const OK_TRAILERS: &[u8] = b"\x00\x0bgrpc-status\x010";

/// An event caused by the client's frames.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Event<'a> {
    /// The client opened a stream.
    Opened { stream: u32, headers: RequestHeaders, end_stream: bool },
    /// Request data arrived. `end_stream` marks the end of the request.
    Data { stream: u32, bytes: &'a [u8], end_stream: bool },
    /// The client canceled the stream, or caused a stream error.
    Reset { stream: u32 },
}

/// A stream whose response is not complete.
#[derive(Debug)]
struct Stream {
    id: u32,
    /// The number of bytes that flow control still allows the server to send on this stream.
    send_window: i64,
    /// Bytes received on this stream since the server last sent a `WINDOW_UPDATE` for it.
    received: u32,
    /// The part of the request's `content-length` that has not been received yet.
    remaining_length: Option<u64>,
    /// The request is not a gRPC call, and gets an HTTP error when it is complete.
    is_not_grpc: bool,
    /// The client has finished sending.
    is_half_closed: bool,
    has_sent_headers: bool,
    /// The unsent part of the current message.
    message: Message,
    /// The gRPC status that ends the stream once `message` has been sent. `None` keeps it open.
    end: Option<Result<(), Status>>,
    has_ended: bool,
}

/// A header block that continues in the next frame.
#[derive(Debug)]
struct PartialHeaders {
    stream: u32,
    end_stream: bool,
    block: Vec<u8>,
}

/// The server side of one HTTP/2 connection.
#[derive(Debug)]
pub(super) struct Http2 {
    /// The part of the connection preface that has not been received yet.
    preface: &'static [u8],
    decoder: Decoder,
    continued: Option<PartialHeaders>,
    streams: Vec<Stream>,
    last: u32,
    /// The highest ID of a stream that the server has reset. Frames for closed streams up to this ID
    /// are ignored, because the client may have sent them before it received the reset.
    last_reset: u32,
    /// The send window of the connection, in bytes. The next field is the send window with which
    /// each stream starts.
    send_window: i64,
    initial_send_window: i64,
    /// Bytes received on all streams since the last connection-level `WINDOW_UPDATE`.
    received: u32,
    idle_frames: u32,
    /// The client reduced its HPACK table size, which the next header block must acknowledge.
    is_table_reduced: bool,
    /// The output buffer for the socket.
    pub(super) out: BytesMut,
}

impl Http2 {
    pub(super) fn new() -> Self {
        let mut settings = BytesMut::with_capacity(64);
        for (name, value) in [
            (setting::MAX_CONCURRENT_STREAMS, u32::from(MAX_STREAMS)),
            (setting::INITIAL_WINDOW_SIZE, STREAM_WINDOW),
            (setting::MAX_HEADER_LIST_SIZE, 16 * 1024),
        ] {
            settings.put_u16(name);
            settings.put_u32(value);
        }
        let mut http2 = Self {
            preface: PREFACE,
            decoder: Decoder::new(),
            continued: None,
            streams: Vec::new(),
            last: 0,
            last_reset: 0,
            send_window: i64::from(INITIAL_WINDOW),
            initial_send_window: i64::from(INITIAL_WINDOW),
            received: 0,
            idle_frames: 0,
            is_table_reduced: false,
            out: BytesMut::new(),
        };
        frame::write(&mut http2.out, kind::SETTINGS, 0, 0, &settings);
        http2.send_window_update(0, CONNECTION_WINDOW - INITIAL_WINDOW);
        http2
    }

    /// Consumes frames from `input` until one produces an event. Returns `None` if more input is
    /// needed.
    ///
    /// # Errors
    /// The client violated the protocol, and the connection must be closed.
    pub(super) fn receive<'a>(
        &mut self,
        input: &mut &'a [u8],
    ) -> Result<Option<Event<'a>>, ErrorCode> {
        while let Some((expected, rest)) = self.preface.split_first() {
            let Some((byte, increment)) = input.split_first() else { return Ok(None) };
            if byte != expected {
                return Err(ErrorCode::Protocol);
            }
            self.preface = rest;
            *input = increment;
        }
        while let Some(frame) = Frame::take(input)? {
            self.idle_frames += 1;
            if self.idle_frames > MAX_IDLE_FRAMES {
                return Err(ErrorCode::EnhanceYourCalm);
            }
            let event = self.handle_frame(frame)?;
            if event.is_some() {
                return Ok(event);
            }
        }
        Ok(None)
    }

    fn handle_frame<'a>(&mut self, frame: Frame<'a>) -> Result<Option<Event<'a>>, ErrorCode> {
        let continues = self.continued.as_ref().map(|continued| continued.stream);
        if continues.is_some() != (frame.kind == kind::CONTINUATION)
            || continues.is_some_and(|stream| stream != frame.stream)
        {
            return Err(ErrorCode::Protocol);
        }
        match frame.kind {
            kind::DATA => return self.data(frame),
            kind::HEADERS | kind::CONTINUATION => return self.handle_headers(frame),
            kind::RST_STREAM => {
                frame.exactly::<4>()?;
                self.check_stream_opened(frame.stream)?;
                self.streams.retain(|stream| stream.id != frame.stream);
                return Ok(Some(Event::Reset { stream: frame.stream }));
            }
            kind::SETTINGS | kind::PING | kind::GOAWAY if frame.stream != 0 => {
                return Err(ErrorCode::Protocol);
            }
            kind::SETTINGS if frame.has(flag::ACK) => {
                frame.exactly::<0>()?;
            }
            kind::SETTINGS => self.settings(frame)?,
            kind::PING => {
                let payload = frame.exactly::<8>()?;
                if !frame.has(flag::ACK) {
                    frame::write(&mut self.out, kind::PING, flag::ACK, 0, &payload);
                }
            }
            kind::PRIORITY => frame.check_priority(frame.exactly()?)?,
            kind::GOAWAY if frame.payload.len() < 8 => return Err(ErrorCode::FrameSize),
            kind::WINDOW_UPDATE => return self.handle_window_update(frame),
            kind::PUSH_PROMISE => return Err(ErrorCode::Protocol),
            // Ignore unknown frame types, and GOAWAY, after which the client closes the connection.
            _ => {}
        }
        Ok(None)
    }

    fn check_stream_opened(&self, stream: u32) -> Result<(), ErrorCode> {
        if stream.is_multiple_of(2) || stream > self.last {
            Err(ErrorCode::Protocol)
        } else {
            Ok(())
        }
    }

    fn stream(&mut self, id: u32) -> Option<&mut Stream> {
        self.streams.iter_mut().find(|stream| stream.id == id)
    }

    fn data<'a>(&mut self, frame: Frame<'a>) -> Result<Option<Event<'a>>, ErrorCode> {
        self.check_stream_opened(frame.stream)?;
        let bytes = frame.unpadded()?;
        let end_stream = frame.has(flag::END_STREAM);
        let length = u32::try_from(frame.payload.len()).map_err(|_| ErrorCode::FrameSize)?;
        self.received += length;
        if self.received > CONNECTION_WINDOW {
            return Err(ErrorCode::FlowControl);
        }
        if self.received >= CONNECTION_WINDOW / 2 {
            let received = std::mem::take(&mut self.received);
            self.send_window_update(0, received);
        }
        let Some(stream) = self.streams.iter_mut().find(|it| it.id == frame.stream) else {
            if frame.stream > self.last_reset {
                self.reset(frame.stream, ErrorCode::StreamClosed);
            }
            return Ok(None);
        };
        if stream.is_half_closed {
            return Err(ErrorCode::StreamClosed);
        }
        if let Some(remaining) = stream.remaining_length {
            stream.remaining_length = remaining.checked_sub(bytes.len() as u64);
            if stream.remaining_length.is_none_or(|remaining| end_stream && remaining > 0) {
                return Ok(Some(self.fail_stream(frame.stream, ErrorCode::Protocol)));
            }
        }
        if !bytes.is_empty() && !stream.is_not_grpc {
            self.idle_frames = self.idle_frames.saturating_sub(2);
        }
        stream.received += length;
        if stream.received > STREAM_WINDOW {
            return Err(ErrorCode::FlowControl);
        }
        stream.is_half_closed = end_stream;
        if !end_stream && stream.received >= STREAM_WINDOW / 2 {
            let received = std::mem::take(&mut stream.received);
            self.send_window_update(frame.stream, received);
        }
        Ok(Some(Event::Data { stream: frame.stream, bytes, end_stream }))
    }

    /// Handles a frame of request headers or trailers.
    fn handle_headers<'a>(&mut self, frame: Frame<'_>) -> Result<Option<Event<'a>>, ErrorCode> {
        let (end_stream, mut block) = match self.continued.take() {
            Some(mut partial) => {
                partial.block.extend_from_slice(frame.payload);
                (partial.end_stream, std::borrow::Cow::Owned(partial.block))
            }
            None => {
                let mut block = frame.unpadded()?;
                if frame.has(flag::PRIORITY) {
                    let (priority, rest) = block.split_first_chunk().ok_or(ErrorCode::FrameSize)?;
                    frame.check_priority(*priority)?;
                    block = rest;
                }
                (frame.has(flag::END_STREAM), std::borrow::Cow::Borrowed(block))
            }
        };
        if block.len() > MAX_HEADER_BYTES {
            return Err(ErrorCode::EnhanceYourCalm);
        }
        if !frame.has(flag::END_HEADERS) {
            let block = std::mem::take(block.to_mut());
            self.continued = Some(PartialHeaders { stream: frame.stream, end_stream, block });
            return Ok(None);
        }
        // Decode even a block that is then ignored, because it can change the dynamic table.
        let block = HeaderBlock::decode(&mut self.decoder, &block)?;
        if frame.stream.is_multiple_of(2) {
            Err(ErrorCode::Protocol)
        } else if frame.stream > self.last {
            Ok(self.open(frame.stream, block, end_stream))
        } else {
            self.trailers(frame.stream, &block, end_stream)
        }
    }

    fn trailers<'a>(
        &mut self,
        id: u32,
        block: &HeaderBlock,
        end_stream: bool,
    ) -> Result<Option<Event<'a>>, ErrorCode> {
        let Some(stream) = self.stream(id) else {
            return if id <= self.last_reset { Ok(None) } else { Err(ErrorCode::Protocol) };
        };
        if stream.is_half_closed {
            return Err(ErrorCode::StreamClosed);
        }
        if !end_stream {
            return Err(ErrorCode::Protocol);
        }
        if !block.is_valid_as_trailers() || stream.remaining_length.is_some_and(|it| it > 0) {
            return Ok(Some(self.fail_stream(id, ErrorCode::Protocol)));
        }
        stream.is_half_closed = true;
        Ok(Some(Event::Data { stream: id, bytes: &[], end_stream }))
    }

    fn open<'a>(&mut self, id: u32, block: HeaderBlock, end_stream: bool) -> Option<Event<'a>> {
        self.last = id;
        // After `REFUSED_STREAM`, the client may retry.
        let is_full = self.streams.len() >= usize::from(MAX_STREAMS);
        let refusal = is_full.then_some(ErrorCode::RefusedStream);
        if let Some(reason) = block.request_error(end_stream).or(refusal) {
            self.reset(id, reason);
            return None;
        }
        self.streams.push(Stream {
            id,
            send_window: self.initial_send_window,
            received: 0,
            remaining_length: block.content_length,
            is_not_grpc: false,
            is_half_closed: end_stream,
            has_sent_headers: false,
            message: Message::default(),
            end: None,
            has_ended: false,
        });
        Some(Event::Opened { stream: id, headers: block.headers, end_stream })
    }

    fn settings(&mut self, frame: Frame<'_>) -> Result<(), ErrorCode> {
        let (settings, rest) = frame.payload.as_chunks::<6>();
        if !rest.is_empty() {
            return Err(ErrorCode::FrameSize);
        }
        for [high, low, a, b, c, d] in settings {
            let value = u32::from_be_bytes([*a, *b, *c, *d]);
            match u16::from_be_bytes([*high, *low]) {
                setting::HEADER_TABLE_SIZE => self.is_table_reduced |= value < INITIAL_TABLE_BYTES,
                setting::ENABLE_PUSH if value > 1 => return Err(ErrorCode::Protocol),
                setting::MAX_FRAME_SIZE if !setting::FRAME_SIZES.contains(&value) => {
                    return Err(ErrorCode::Protocol);
                }
                setting::INITIAL_WINDOW_SIZE => {
                    let increment = i64::from(value) - self.initial_send_window;
                    add(&mut self.initial_send_window, increment)?;
                    self.streams
                        .iter_mut()
                        .try_for_each(|stream| add(&mut stream.send_window, increment))?;
                }
                // The remaining settings concern features that this server does not use.
                _ => {}
            }
        }
        frame::write(&mut self.out, kind::SETTINGS, flag::ACK, 0, &[]);
        Ok(())
    }

    fn handle_window_update<'a>(
        &mut self,
        frame: Frame<'_>,
    ) -> Result<Option<Event<'a>>, ErrorCode> {
        let increment = i64::from(u32::from_be_bytes(frame.exactly::<4>()?) & !(1 << 31));
        if increment == 0 {
            return Err(ErrorCode::Protocol);
        }
        if frame.stream == 0 {
            return add(&mut self.send_window, increment).map(|()| None);
        }
        self.check_stream_opened(frame.stream)?;
        let Some(stream) = self.stream(frame.stream) else { return Ok(None) };
        let overflow = add(&mut stream.send_window, increment).err();
        Ok(overflow.map(|reason| self.fail_stream(frame.stream, reason)))
    }

    fn send_window_update(&mut self, stream: u32, bytes: u32) {
        frame::write(&mut self.out, kind::WINDOW_UPDATE, 0, stream, &bytes.to_be_bytes());
    }

    /// Ends an open stream with a stream error, and returns the event that cancels its call.
    fn fail_stream<'a>(&mut self, id: u32, reason: ErrorCode) -> Event<'a> {
        self.streams.retain(|stream| stream.id != id);
        self.reset(id, reason);
        Event::Reset { stream: id }
    }

    fn reset(&mut self, stream: u32, reason: ErrorCode) {
        self.last_reset = self.last_reset.max(stream);
        let reason = (reason as u32).to_be_bytes();
        frame::write(&mut self.out, kind::RST_STREAM, 0, stream, &reason);
    }
}

fn add(send_window: &mut i64, increment: i64) -> Result<(), ErrorCode> {
    *send_window += increment;
    if *send_window > MAX_WINDOW { Err(ErrorCode::FlowControl) } else { Ok(()) }
}

/// Entry point of the `http2` fuzz target. Checks that no input causes a panic and that the output
/// stays bounded.
pub fn fuzz(bytes: &[u8]) {
    let mut http2 = Http2::new();
    let mut input = bytes;
    http2.preface = b"";
    while let Ok(Some(event)) = http2.receive(&mut input) {
        if let Event::Opened { stream, .. } = event {
            http2.respond(stream, vec![0; 3 * frame::MAX_PAYLOAD].into());
        }
        http2.advance();
        assert!(http2.out.len() <= MAX_OUT + 2 * bytes.len() + 2 * frame::MAX_PAYLOAD);
        http2.out.clear();
    }
}
