//! A minimal HTTP/2 client with pre-encoded headers and no task or queue between a call and its
//! socket. tonic's client would use several times more CPU than the servers.

use std::collections::VecDeque;
use std::net::SocketAddr;

use anyhow::{Context as _, bail};
use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

pub(super) const DATA: u8 = 0;
pub(super) const HEADERS: u8 = 1;
pub(super) const RST_STREAM: u8 = 3;
pub(super) const SETTINGS: u8 = 4;
pub(super) const PING: u8 = 6;
pub(super) const GOAWAY: u8 = 7;
pub(super) const WINDOW_UPDATE: u8 = 8;
pub(super) const END_STREAM: u8 = 1;
pub(super) const ACK: u8 = 1;
pub(super) const END_HEADERS: u8 = 4;

/// ID of the long-lived bidirectional stream.
pub(super) const BIDI_STREAM_ID: u32 = 1;
/// Pre-encoded HPACK header blocks: `:method` POST, `:scheme` http, `:authority`, `:path` and other
/// fields. As with real clients, the first requests add fields to HPACK's dynamic table, and later
/// requests refer to each with a one-byte index. Index 62 is the table's newest entry.
pub(super) const STREAM_HEADERS: &[u8] =
    b"\x83\x86\x41\x09localhost\x04\x20/BiRequestStream/requestBiStream\
    \x40\x02te\x08trailers\x5f\x10application/grpc\x7a\x05bench";
pub(super) const FIRST_UNARY_HEADERS: &[u8] = b"\x83\x86\xc1\x44\x10/Request/request\xc1\xc0\xbf";
pub(super) const UNARY_HEADERS: &[u8] = b"\x83\x86\xc2\xbe\xc1\xc0\xbf";

/// One HTTP/2 connection with a bidirectional stream and unary calls.
pub(super) struct RawConnection {
    socket: TcpStream,
    read: BytesMut,
    write: BytesMut,
    /// Stream ID of the next request.
    next: u32,
    /// Pushes that arrived while waiting for a unary response.
    pushes: VecDeque<Bytes>,
    /// The start of a gRPC message that continues in the next frame. One buffer serves all streams,
    /// because these messages are too short to be interleaved with another stream's.
    partial_message: BytesMut,
}

impl RawConnection {
    /// Connects, opens the bidirectional stream and sends its first message.
    pub(super) async fn open(address: SocketAddr, first: &[u8]) -> anyhow::Result<Self> {
        let socket = TcpStream::connect(address).await?;
        socket.set_nodelay(true)?;
        let mut write = BytesMut::from(&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..]);
        // Make the flow-control windows large enough for a whole measurement.
        frame(&mut write, SETTINGS, 0, 0, &[0, 4, 0x7f, 0xff, 0xff, 0xff]);
        frame(&mut write, WINDOW_UPDATE, 0, 0, &[0x7f, 0xf0, 0, 0]);
        frame(&mut write, HEADERS, END_HEADERS, BIDI_STREAM_ID, STREAM_HEADERS);
        let (pushes, partial_message) = (VecDeque::new(), BytesMut::new());
        let mut connection =
            Self { socket, read: BytesMut::new(), write, next: 3, pushes, partial_message };
        connection.send_on_stream(first).await?;
        Ok(connection)
    }

    /// Sends a message on the bidirectional stream.
    pub(super) async fn send_on_stream(&mut self, message: &[u8]) -> anyhow::Result<()> {
        frame(&mut self.write, DATA, 0, BIDI_STREAM_ID, message);
        self.flush().await
    }

    /// Sends a unary request and returns the response.
    pub(super) async fn unary(&mut self, message: &[u8]) -> anyhow::Result<Bytes> {
        let stream = self.next;
        self.next += 2;
        let headers = if stream == 3 { FIRST_UNARY_HEADERS } else { UNARY_HEADERS };
        frame(&mut self.write, HEADERS, END_HEADERS, stream, headers);
        frame(&mut self.write, DATA, END_STREAM, stream, message);
        self.flush().await?;
        let mut response = None;
        loop {
            match self.receive().await? {
                (id, Some(message)) if id == stream => response = Some(message),
                (BIDI_STREAM_ID, Some(message)) => self.pushes.push_back(message),
                (id, None) if id == stream => {
                    return response.context("the stream ended without a response");
                }
                _ => {}
            }
        }
    }

    /// Waits for the next message on the bidirectional stream. Cancel safe.
    pub(super) async fn pushes(&mut self) -> anyhow::Result<Bytes> {
        if let Some(message) = self.pushes.pop_front() {
            return Ok(message);
        }
        loop {
            if let (BIDI_STREAM_ID, Some(message)) = self.receive().await? {
                return Ok(message);
            }
        }
    }

    async fn flush(&mut self) -> anyhow::Result<()> {
        Ok(self.socket.write_all_buf(&mut self.write).await?)
    }

    /// Returns a stream ID and its next message, or `None` at the end of that stream.
    async fn receive(&mut self) -> anyhow::Result<(u32, Option<Bytes>)> {
        loop {
            while let Some((kind, flags, stream, payload)) = take_frame(&mut self.read) {
                match kind {
                    DATA => {
                        self.partial_message.extend_from_slice(&payload);
                        if let Some(message) = take_message(&mut self.partial_message) {
                            return Ok((stream, Some(message)));
                        }
                    }
                    HEADERS if flags & END_STREAM != 0 => return Ok((stream, None)),
                    SETTINGS if flags & ACK == 0 => frame(&mut self.write, SETTINGS, ACK, 0, &[]),
                    PING if flags & ACK == 0 => frame(&mut self.write, PING, ACK, 0, &payload),
                    GOAWAY | RST_STREAM => bail!("the server sent GOAWAY or RST_STREAM"),
                    _ => {}
                }
            }
            // Send any pending acknowledgments.
            self.flush().await?;
            if self.socket.read_buf(&mut self.read).await? == 0 {
                bail!("the server closed the connection");
            }
        }
    }
}

pub(super) fn frame(out: &mut BytesMut, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
    out.put_uint(payload.len() as u64, 3);
    out.put_slice(&[kind, flags]);
    out.put_u32(stream);
    out.put_slice(payload);
}

fn take_frame(input: &mut BytesMut) -> Option<(u8, u8, u32, Bytes)> {
    let (&[_, high, low, kind, flags, a, b, c, d], rest) = input.split_first_chunk::<9>()?;
    let length = usize::from(u16::from_be_bytes([high, low]));
    if rest.len() < length {
        return None;
    }
    input.advance(9);
    Some((kind, flags, u32::from_be_bytes([a, b, c, d]), input.split_to(length).freeze()))
}

/// Takes one complete gRPC message from the buffer, without its five-byte prefix.
fn take_message(partial_message: &mut BytesMut) -> Option<Bytes> {
    let (&[_, a, b, c, d], rest) = partial_message.split_first_chunk::<5>()?;
    let length = usize::try_from(u32::from_be_bytes([a, b, c, d])).ok()?;
    if rest.len() < length {
        return None;
    }
    partial_message.advance(5);
    Some(partial_message.split_to(length).freeze())
}
