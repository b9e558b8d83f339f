//! The subset of HTTP/2 (RFC 9113) that gRPC clients need, as a state machine without I/O: bytes go
//! in, and [`Event`]s and bytes come out. An idle connection holds no buffer.
//!
//! A protocol violation closes the connection, even where the RFC allows a stream error, since
//! keeping the connection has no benefit. The memory and work that a client can cause are bounded.

// The modules below have `#[path]` attributes because tests/fuzz also compiles this file.
#[path = "http2/frame.rs"]
mod frame;
#[path = "http2/hpack.rs"]
mod hpack;
#[path = "http2/huffman.rs"]
mod huffman;
#[path = "http2/message.rs"]
mod message;
#[path = "http2/send.rs"]
mod send;
#[cfg(test)]
#[path = "http2/tests.rs"]
mod tests;

use bytes::{BufMut as _, BytesMut};

pub(super) use self::frame::ErrorCode;
use self::frame::{Frame, flag, kind};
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
/// Maximum size of a request's header block in bytes, checked before and after HPACK decoding.
const MAX_HEADER_BYTES: usize = 16 * 1024;
/// Maximum number of frames that a client may send while no request or response data moves. Beyond
/// it, the connection is closed with `ENHANCE_YOUR_CALM`.
const MAX_IDLE_FRAMES: u32 = 4096;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// The HPACK-encoded response headers `:status: 200` and `content-type: application/grpc`.
const RESPONSE_HEADERS: &[u8] = b"\x88\x0f\x10\x10application/grpc";
/// The HPACK-encoded trailer of a successful call, `grpc-status: 0`.
const OK_TRAILERS: &[u8] = b"\x00\x0bgrpc-status\x010";

/// An event caused by the client's frames.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Event<'a> {
    /// The client opened a stream.
    Opened { stream: u32, headers: RequestHeaders, end_stream: bool },
    /// Request data arrived. `end_stream` marks the end of the request.
    Data { stream: u32, bytes: &'a [u8], end_stream: bool },
    /// The client canceled the stream.
    Reset { stream: u32 },
}

/// The request headers that the server uses.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct RequestHeaders {
    pub(super) path: String,
    /// The `grpc-encoding` header: the compression of messages.
    pub(super) encoding: String,
    pub(super) content_type: String,
    /// Whether the request has an `Origin` header, which means that a browser sent it.
    pub(super) has_origin: bool,
}

/// A stream whose response is not complete.
#[derive(Debug)]
struct Stream {
    id: u32,
    /// The number of bytes that flow control still allows the server to send on this stream.
    send_window: i64,
    /// Bytes received on this stream since the server last sent a `WINDOW_UPDATE` for it.
    received: u32,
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
        for (name, value) in [(3_u16, u32::from(MAX_STREAMS)), (4, STREAM_WINDOW), (6, 16 * 1024)] {
            settings.put_u16(name);
            settings.put_u32(value);
        }
        let mut http2 = Self {
            preface: PREFACE,
            decoder: Decoder::new(),
            continued: None,
            streams: Vec::new(),
            last: 0,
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
            (self.preface, *input) = (rest, increment);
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
            kind::SETTINGS if !frame.has(flag::ACK) => self.settings(frame)?,
            kind::PING if !frame.has(flag::ACK) => {
                let payload = frame.exactly::<8>()?;
                frame::write(&mut self.out, kind::PING, flag::ACK, 0, &payload);
            }
            kind::WINDOW_UPDATE => self.handle_window_update(frame)?,
            kind::PUSH_PROMISE => return Err(ErrorCode::Protocol),
            // Ignore PRIORITY, acknowledgments, GOAWAY and unknown frame types.
            _ => {}
        }
        Ok(None)
    }

    fn check_stream_opened(&self, stream: u32) -> Result<(), ErrorCode> {
        if stream == 0 || stream > self.last { Err(ErrorCode::Protocol) } else { Ok(()) }
    }

    fn stream(&mut self, id: u32) -> Option<&mut Stream> {
        self.streams.iter_mut().find(|stream| stream.id == id)
    }

    fn data<'a>(&mut self, frame: Frame<'a>) -> Result<Option<Event<'a>>, ErrorCode> {
        self.check_stream_opened(frame.stream)?;
        let (bytes, end_stream) = (frame.unpadded()?, frame.has(flag::END_STREAM));
        let length = u32::try_from(frame.payload.len()).map_err(|_| ErrorCode::FrameSize)?;
        self.received += length;
        if self.received > CONNECTION_WINDOW {
            return Err(ErrorCode::FlowControl);
        }
        if self.received >= CONNECTION_WINDOW / 2 {
            let received = std::mem::take(&mut self.received);
            self.send_window_update(0, received);
        }
        // Ignore data for a stream that the server has ended. The client may not know that yet.
        if self.stream(frame.stream).is_none() {
            return Ok(None);
        }
        if !bytes.is_empty() {
            self.idle_frames = self.idle_frames.saturating_sub(2);
        }
        let Some(stream) = self.stream(frame.stream) else { return Ok(None) };
        stream.received += length;
        if stream.is_half_closed || stream.received > STREAM_WINDOW {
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
                let block = frame.unpadded()?;
                let skipped = if frame.has(flag::PRIORITY) { 5 } else { 0 };
                let block = block.get(skipped..).ok_or(ErrorCode::FrameSize)?;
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
        let (headers, size) = self.decode_headers(&block)?;
        self.open(frame.stream, headers, size, end_stream)
    }

    /// Decodes an HPACK header block. Also returns its decoded size: the length of each name and
    /// value, plus 32 bytes per field.
    fn decode_headers(&mut self, block: &[u8]) -> Result<(RequestHeaders, usize), ErrorCode> {
        let (mut headers, mut size) = (RequestHeaders::default(), 0);
        let read = self.decoder.read(block, |name, value| {
            size += name.len() + value.len() + 32;
            let field = match name {
                b":path" => &mut headers.path,
                b"grpc-encoding" => &mut headers.encoding,
                b"content-type" => &mut headers.content_type,
                b"origin" => {
                    headers.has_origin = true;
                    return;
                }
                _ => return,
            };
            if size <= MAX_HEADER_BYTES {
                *field = String::from_utf8_lossy(value).into_owned();
            }
        });
        read.map(|()| (headers, size)).map_err(|_| ErrorCode::Compression)
    }

    fn open<'a>(
        &mut self,
        id: u32,
        headers: RequestHeaders,
        size: usize,
        end_stream: bool,
    ) -> Result<Option<Event<'a>>, ErrorCode> {
        if id <= self.last {
            self.check_stream_opened(id)?;
            let Some(stream) = self.stream(id) else { return Ok(None) };
            if stream.is_half_closed || !end_stream {
                return Err(ErrorCode::Protocol);
            }
            stream.is_half_closed = true;
            return Ok(Some(Event::Data { stream: id, bytes: &[], end_stream }));
        }
        if id.is_multiple_of(2) {
            return Err(ErrorCode::Protocol);
        }
        self.last = id;
        if self.streams.len() >= usize::from(MAX_STREAMS) || size > MAX_HEADER_BYTES {
            // Reset only this stream and keep the connection. After `REFUSED_STREAM`, the client
            // may retry.
            self.reset(
                id,
                if size > MAX_HEADER_BYTES {
                    ErrorCode::EnhanceYourCalm
                } else {
                    ErrorCode::RefusedStream
                },
            );
            return Ok(None);
        }
        self.streams.push(Stream {
            id,
            send_window: self.initial_send_window,
            received: 0,
            is_half_closed: end_stream,
            has_sent_headers: false,
            message: Message::default(),
            end: None,
            has_ended: false,
        });
        Ok(Some(Event::Opened { stream: id, headers, end_stream }))
    }

    fn settings(&mut self, frame: Frame<'_>) -> Result<(), ErrorCode> {
        let (settings, rest) = frame.payload.as_chunks::<6>();
        if !rest.is_empty() {
            return Err(ErrorCode::FrameSize);
        }
        for [high, low, a, b, c, d] in settings {
            let (name, value) = (u16::from_be_bytes([*high, *low]), [*a, *b, *c, *d]);
            if name == 1 {
                self.is_table_reduced |= u32::from_be_bytes(value) < INITIAL_TABLE_BYTES;
            }
            // Setting 4 is `SETTINGS_INITIAL_WINDOW_SIZE`. The remaining settings concern features
            // that this server does not use.
            if name == 4 {
                let send_window = i64::from(u32::from_be_bytes(value));
                if send_window > MAX_WINDOW {
                    return Err(ErrorCode::FlowControl);
                }
                let increment = send_window - self.initial_send_window;
                self.initial_send_window = send_window;
                self.streams
                    .iter_mut()
                    .try_for_each(|stream| add(&mut stream.send_window, increment))?;
            }
        }
        frame::write(&mut self.out, kind::SETTINGS, flag::ACK, 0, &[]);
        Ok(())
    }

    fn handle_window_update(&mut self, frame: Frame<'_>) -> Result<(), ErrorCode> {
        let increment = i64::from(u32::from_be_bytes(frame.exactly::<4>()?) & !(1 << 31));
        if increment == 0 {
            return Err(ErrorCode::Protocol);
        }
        if frame.stream == 0 {
            return add(&mut self.send_window, increment);
        }
        self.check_stream_opened(frame.stream)?;
        self.stream(frame.stream).map_or(Ok(()), |stream| add(&mut stream.send_window, increment))
    }

    fn send_window_update(&mut self, stream: u32, bytes: u32) {
        frame::write(&mut self.out, kind::WINDOW_UPDATE, 0, stream, &bytes.to_be_bytes());
    }

    fn reset(&mut self, stream: u32, reason: ErrorCode) {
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
#[cfg_attr(not(test), expect(dead_code, reason = "called by tests/fuzz, which includes this file"))]
pub(crate) fn fuzz(bytes: &[u8]) {
    let (mut http2, mut input) = (Http2::new(), bytes);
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
