//! The subset of HTTP/2 (RFC 9113) that gRPC clients need, as a state machine without I/O: bytes go
//! in, and [`Event`]s and bytes come out. An idle connection holds no buffer.
//!
//! A protocol violation closes the connection, even where the RFC allows a stream error, since
//! keeping the connection has no benefit. The memory and work that a client can cause are bounded.

// The paths are explicit because tests/fuzz includes this file.
#[path = "http2/answers.rs"]
mod answers;
#[path = "http2/frame.rs"]
mod frame;
#[path = "http2/hpack.rs"]
mod hpack;
#[path = "http2/huffman.rs"]
mod huffman;
#[path = "http2/message.rs"]
mod message;
#[cfg(test)]
#[path = "http2/tests.rs"]
mod tests;

use bytes::{BufMut as _, BytesMut};

pub(super) use self::frame::Reason;
use self::frame::{Frame, flag, kind};
use self::hpack::Decoder;
pub(super) use self::message::Message;
use super::status::Status;

/// Maximum number of concurrent streams. Beyond the limit, the C# SDK opens a second connection
/// that it never sets up.
pub(super) const MAX_STREAMS: u16 = 1024;
/// The receive windows of a stream and of the connection.
const STREAM_WINDOW: u32 = 256 * 1024;
const CONNECTION_WINDOW: u32 = 1024 * 1024;
/// The initial flow control window that the RFC defines for streams and connections.
const FIRST_WINDOW: u32 = 65_535;
/// The initial size of the HPACK dynamic table, in bytes.
const FIRST_TABLE: u32 = 4096;
const LARGEST_WINDOW: i64 = (1 << 31) - 1;
/// Maximum size of the output buffer. Beyond it, no frames are written and no requests are read.
const MAX_OUT: usize = 64 * 1024;
/// Maximum size of a request's headers, both compressed and decoded.
const MAX_HEAD: usize = 16 * 1024;
/// Maximum number of frames that a client may send without any request or response data making
/// progress.
const MAX_USELESS: u32 = 4096;

const GREETING: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// `:status` 200, `content-type` application/grpc.
const HEAD: &[u8] = b"\x88\x0f\x10\x10application/grpc";
/// `grpc-status` 0.
const ENDED_WELL: &[u8] = b"\x00\x0bgrpc-status\x010";

/// An event caused by the client's frames.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Event<'a> {
    /// The client opened a stream.
    Opened { stream: u32, head: Head, is_over: bool },
    /// Request data arrived. `is_over` marks the end of the request.
    Data { stream: u32, bytes: &'a [u8], is_over: bool },
    /// The client canceled the stream.
    Reset { stream: u32 },
}

/// The request headers that the server uses.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Head {
    pub(super) path: String,
    /// The `grpc-encoding` header: the compression of messages.
    pub(super) encoding: String,
    pub(super) content_type: String,
    /// Whether there is an `Origin` header, which means that a browser sent the request (RFC 6454
    /// §7).
    pub(super) has_origin: bool,
}

/// A stream whose response is not complete.
#[derive(Debug)]
struct Stream {
    id: u32,
    /// The send window, in bytes.
    credit: i64,
    /// Bytes received since the last window update.
    taken: u32,
    /// The client has finished sending.
    is_half_closed: bool,
    has_begun: bool,
    /// The unsent part of the current message.
    message: Message,
    /// The status to send after that message.
    end: Option<Result<(), Status>>,
    has_ended: bool,
}

/// A header block that continues in the next frame.
#[derive(Debug)]
struct Continued {
    stream: u32,
    is_over: bool,
    block: Vec<u8>,
}

/// The server side of one HTTP/2 connection.
#[derive(Debug)]
pub(super) struct Http2 {
    /// The part of the connection preface that has not been received yet.
    greeting: &'static [u8],
    decoder: Decoder,
    continued: Option<Continued>,
    streams: Vec<Stream>,
    last: u32,
    /// The connection's send window. `stream_credit` is the initial send window of a stream.
    credit: i64,
    stream_credit: i64,
    /// Bytes received since the last window update.
    taken: u32,
    useless: u32,
    /// The client reduced its HPACK table size, which the next header block must acknowledge.
    has_less_table: bool,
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
            greeting: GREETING,
            decoder: Decoder::new(),
            continued: None,
            streams: Vec::new(),
            last: 0,
            credit: i64::from(FIRST_WINDOW),
            stream_credit: i64::from(FIRST_WINDOW),
            taken: 0,
            useless: 0,
            has_less_table: false,
            out: BytesMut::new(),
        };
        frame::write(&mut http2.out, kind::SETTINGS, 0, 0, &settings);
        http2.widen(0, CONNECTION_WINDOW - FIRST_WINDOW);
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
    ) -> Result<Option<Event<'a>>, Reason> {
        while let Some((expected, rest)) = self.greeting.split_first() {
            let Some((byte, more)) = input.split_first() else { return Ok(None) };
            if byte != expected {
                return Err(Reason::Protocol);
            }
            (self.greeting, *input) = (rest, more);
        }
        while let Some(frame) = Frame::take(input)? {
            self.useless += 1;
            if self.useless > MAX_USELESS {
                return Err(Reason::Calm);
            }
            let event = self.take_in(frame)?;
            if event.is_some() {
                return Ok(event);
            }
        }
        Ok(None)
    }

    fn take_in<'a>(&mut self, frame: Frame<'a>) -> Result<Option<Event<'a>>, Reason> {
        let continues = self.continued.as_ref().map(|continued| continued.stream);
        if continues.is_some() != (frame.kind == kind::CONTINUATION)
            || continues.is_some_and(|stream| stream != frame.stream)
        {
            return Err(Reason::Protocol);
        }
        match frame.kind {
            kind::DATA => return self.data(frame),
            kind::HEADERS | kind::CONTINUATION => return self.head(frame),
            kind::RST_STREAM => {
                frame.exactly::<4>()?;
                self.must_have_begun(frame.stream)?;
                self.streams.retain(|stream| stream.id != frame.stream);
                return Ok(Some(Event::Reset { stream: frame.stream }));
            }
            kind::SETTINGS if !frame.has(flag::ACK) => self.settings(frame)?,
            kind::PING if !frame.has(flag::ACK) => {
                let payload = frame.exactly::<8>()?;
                frame::write(&mut self.out, kind::PING, flag::ACK, 0, &payload);
            }
            kind::WINDOW_UPDATE => self.take_credit(frame)?,
            kind::PUSH_PROMISE => return Err(Reason::Protocol),
            // Ignore PRIORITY, acknowledgments, GOAWAY and unknown frame types.
            _ => {}
        }
        Ok(None)
    }

    fn must_have_begun(&self, stream: u32) -> Result<(), Reason> {
        if stream == 0 || stream > self.last { Err(Reason::Protocol) } else { Ok(()) }
    }

    fn stream(&mut self, id: u32) -> Option<&mut Stream> {
        self.streams.iter_mut().find(|stream| stream.id == id)
    }

    fn data<'a>(&mut self, frame: Frame<'a>) -> Result<Option<Event<'a>>, Reason> {
        self.must_have_begun(frame.stream)?;
        let (bytes, is_over) = (frame.unpadded()?, frame.has(flag::END_STREAM));
        let length = u32::try_from(frame.payload.len()).map_err(|_| Reason::FrameSize)?;
        self.taken += length;
        if self.taken > CONNECTION_WINDOW {
            return Err(Reason::FlowControl);
        }
        if self.taken >= CONNECTION_WINDOW / 2 {
            let taken = std::mem::take(&mut self.taken);
            self.widen(0, taken);
        }
        // The stream may have ended before the client learned of it.
        if self.stream(frame.stream).is_none() {
            return Ok(None);
        }
        if !bytes.is_empty() {
            self.useless = self.useless.saturating_sub(2);
        }
        let Some(stream) = self.stream(frame.stream) else { return Ok(None) };
        stream.taken += length;
        if stream.is_half_closed || stream.taken > STREAM_WINDOW {
            return Err(Reason::FlowControl);
        }
        stream.is_half_closed = is_over;
        if !is_over && stream.taken >= STREAM_WINDOW / 2 {
            let taken = std::mem::take(&mut stream.taken);
            self.widen(frame.stream, taken);
        }
        Ok(Some(Event::Data { stream: frame.stream, bytes, is_over }))
    }

    /// Handles a frame of request headers or trailers.
    fn head<'a>(&mut self, frame: Frame<'_>) -> Result<Option<Event<'a>>, Reason> {
        let (is_over, mut block) = match self.continued.take() {
            Some(mut begun) => {
                begun.block.extend_from_slice(frame.payload);
                (begun.is_over, std::borrow::Cow::Owned(begun.block))
            }
            None => {
                let block = frame.unpadded()?;
                let skipped = if frame.has(flag::PRIORITY) { 5 } else { 0 };
                let block = block.get(skipped..).ok_or(Reason::FrameSize)?;
                (frame.has(flag::END_STREAM), std::borrow::Cow::Borrowed(block))
            }
        };
        if block.len() > MAX_HEAD {
            return Err(Reason::Calm);
        }
        if !frame.has(flag::END_HEADERS) {
            let block = std::mem::take(block.to_mut());
            self.continued = Some(Continued { stream: frame.stream, is_over, block });
            return Ok(None);
        }
        let (head, size) = self.read_head(&block)?;
        self.open(frame.stream, head, size, is_over)
    }

    /// Decodes a header block. Also returns the total size of its fields.
    fn read_head(&mut self, block: &[u8]) -> Result<(Head, usize), Reason> {
        let (mut head, mut size) = (Head::default(), 0);
        let read = self.decoder.read(block, |name, value| {
            size += name.len() + value.len() + 32;
            let kept = match name {
                b":path" => &mut head.path,
                b"grpc-encoding" => &mut head.encoding,
                b"content-type" => &mut head.content_type,
                b"origin" => {
                    head.has_origin = true;
                    return;
                }
                _ => return,
            };
            if size <= MAX_HEAD {
                *kept = String::from_utf8_lossy(value).into_owned();
            }
        });
        read.map(|()| (head, size)).map_err(|_| Reason::Compression)
    }

    fn open<'a>(
        &mut self,
        id: u32,
        head: Head,
        size: usize,
        is_over: bool,
    ) -> Result<Option<Event<'a>>, Reason> {
        if id <= self.last {
            self.must_have_begun(id)?;
            let Some(stream) = self.stream(id) else { return Ok(None) };
            if stream.is_half_closed || !is_over {
                return Err(Reason::Protocol);
            }
            stream.is_half_closed = true;
            return Ok(Some(Event::Data { stream: id, bytes: &[], is_over }));
        }
        if id.is_multiple_of(2) {
            return Err(Reason::Protocol);
        }
        self.last = id;
        if self.streams.len() >= usize::from(MAX_STREAMS) || size > MAX_HEAD {
            // The client may retry a refused stream.
            self.reset(id, if size > MAX_HEAD { Reason::Calm } else { Reason::Refused });
            return Ok(None);
        }
        self.streams.push(Stream {
            id,
            credit: self.stream_credit,
            taken: 0,
            is_half_closed: is_over,
            has_begun: false,
            message: Message::default(),
            end: None,
            has_ended: false,
        });
        Ok(Some(Event::Opened { stream: id, head, is_over }))
    }

    fn settings(&mut self, frame: Frame<'_>) -> Result<(), Reason> {
        let (settings, rest) = frame.payload.as_chunks::<6>();
        if !rest.is_empty() {
            return Err(Reason::FrameSize);
        }
        for [high, low, a, b, c, d] in settings {
            let (name, value) = (u16::from_be_bytes([*high, *low]), [*a, *b, *c, *d]);
            if name == 1 {
                self.has_less_table |= u32::from_be_bytes(value) < FIRST_TABLE;
            }
            // SETTINGS_INITIAL_WINDOW_SIZE. The other settings concern unused features.
            if name == 4 {
                let credit = i64::from(u32::from_be_bytes(value));
                if credit > LARGEST_WINDOW {
                    return Err(Reason::FlowControl);
                }
                let more = credit - self.stream_credit;
                self.stream_credit = credit;
                self.streams.iter_mut().try_for_each(|stream| add(&mut stream.credit, more))?;
            }
        }
        frame::write(&mut self.out, kind::SETTINGS, flag::ACK, 0, &[]);
        Ok(())
    }

    fn take_credit(&mut self, frame: Frame<'_>) -> Result<(), Reason> {
        let more = i64::from(u32::from_be_bytes(frame.exactly::<4>()?) & !(1 << 31));
        if more == 0 {
            return Err(Reason::Protocol);
        }
        if frame.stream == 0 {
            return add(&mut self.credit, more);
        }
        self.must_have_begun(frame.stream)?;
        self.stream(frame.stream).map_or(Ok(()), |stream| add(&mut stream.credit, more))
    }

    /// Sends a WINDOW_UPDATE.
    fn widen(&mut self, stream: u32, bytes: u32) {
        frame::write(&mut self.out, kind::WINDOW_UPDATE, 0, stream, &bytes.to_be_bytes());
    }

    fn reset(&mut self, stream: u32, reason: Reason) {
        let reason = (reason as u32).to_be_bytes();
        frame::write(&mut self.out, kind::RST_STREAM, 0, stream, &reason);
    }
}

fn add(credit: &mut i64, more: i64) -> Result<(), Reason> {
    *credit += more;
    if *credit > LARGEST_WINDOW { Err(Reason::FlowControl) } else { Ok(()) }
}

/// Entry point of the `http2` fuzz target. Checks that no input causes a panic and that the output
/// stays bounded.
#[cfg_attr(not(test), expect(dead_code, reason = "called by tests/fuzz, which includes this file"))]
pub(crate) fn fuzz(bytes: &[u8]) {
    let (mut http2, mut input) = (Http2::new(), bytes);
    http2.greeting = b"";
    while let Ok(Some(event)) = http2.receive(&mut input) {
        if let Event::Opened { stream, .. } = event {
            http2.answer(stream, vec![0; 3 * frame::MAX_PAYLOAD].into());
        }
        http2.advance();
        assert!(http2.out.len() <= MAX_OUT + 2 * bytes.len() + 2 * frame::MAX_PAYLOAD);
        http2.out.clear();
    }
}
