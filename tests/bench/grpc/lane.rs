//! A minimal HTTP/2 client with pre-encoded headers and no task or queue between a call and its
//! socket. tonic's client would use several times more CPU than the servers.

use std::collections::VecDeque;
use std::net::SocketAddr;

use anyhow::{Context as _, bail};
use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;
const END_STREAM: u8 = 1;
const ACK: u8 = 1;
const END_HEADERS: u8 = 4;

/// ID of the long-lived bidirectional stream.
const STREAM: u32 = 1;
/// HPACK header blocks: `:method` POST, `:scheme` http, `:authority`, `:path` and other fields.
/// Like real clients, the first requests add fields to the dynamic table, and later ones refer to
/// them with one byte each (62 is the newest entry).
const FIRST: &[u8] = b"\x83\x86\x41\x09localhost\x04\x20/BiRequestStream/requestBiStream\
    \x40\x02te\x08trailers\x5f\x10application/grpc\x7a\x05bench";
const SECOND: &[u8] = b"\x83\x86\xc1\x44\x10/Request/request\xc1\xc0\xbf";
const LATER: &[u8] = b"\x83\x86\xc2\xbe\xc1\xc0\xbf";

/// One HTTP/2 connection with a bidirectional stream and unary calls.
pub(super) struct Lane {
    socket: TcpStream,
    read: BytesMut,
    write: BytesMut,
    /// Stream ID of the next request.
    next: u32,
    /// Pushes that arrived while waiting for a unary response.
    told: VecDeque<Bytes>,
    /// A partial message that continues in the next frame. Messages here are too short to be
    /// interleaved with another stream's.
    begun: BytesMut,
}

impl Lane {
    /// Connects, opens the bidirectional stream and sends its first message.
    pub(super) async fn open(address: SocketAddr, first: &[u8]) -> anyhow::Result<Self> {
        let socket = TcpStream::connect(address).await?;
        socket.set_nodelay(true)?;
        let mut write = BytesMut::from(&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..]);
        // Make the flow-control windows large enough for a whole measurement.
        frame(&mut write, SETTINGS, 0, 0, &[0, 4, 0x7f, 0xff, 0xff, 0xff]);
        frame(&mut write, WINDOW_UPDATE, 0, 0, &[0x7f, 0xf0, 0, 0]);
        frame(&mut write, HEADERS, END_HEADERS, STREAM, FIRST);
        let (told, begun) = (VecDeque::new(), BytesMut::new());
        let mut lane = Self { socket, read: BytesMut::new(), write, next: 3, told, begun };
        lane.say(first).await?;
        Ok(lane)
    }

    /// Sends a message on the bidirectional stream.
    pub(super) async fn say(&mut self, message: &[u8]) -> anyhow::Result<()> {
        frame(&mut self.write, DATA, 0, STREAM, message);
        self.flush().await
    }

    /// Sends a unary request and returns the response.
    pub(super) async fn ask(&mut self, message: &[u8]) -> anyhow::Result<Bytes> {
        let stream = self.next;
        self.next += 2;
        let head = if stream == 3 { SECOND } else { LATER };
        frame(&mut self.write, HEADERS, END_HEADERS, stream, head);
        frame(&mut self.write, DATA, END_STREAM, stream, message);
        self.flush().await?;
        let mut answer = None;
        loop {
            match self.receive().await? {
                (id, Some(message)) if id == stream => answer = Some(message),
                (STREAM, Some(message)) => self.told.push_back(message),
                (id, None) if id == stream => {
                    return answer.context("the stream ended without a response");
                }
                _ => {}
            }
        }
    }

    /// Waits for the next message on the bidirectional stream. Cancel safe.
    pub(super) async fn told(&mut self) -> anyhow::Result<Bytes> {
        if let Some(message) = self.told.pop_front() {
            return Ok(message);
        }
        loop {
            if let (STREAM, Some(message)) = self.receive().await? {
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
            while let Some((kind, flags, stream, payload)) = take(&mut self.read) {
                match kind {
                    DATA => {
                        self.begun.extend_from_slice(&payload);
                        if let Some(message) = whole(&mut self.begun) {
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

fn frame(out: &mut BytesMut, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
    out.put_uint(payload.len() as u64, 3);
    out.put_slice(&[kind, flags]);
    out.put_u32(stream);
    out.put_slice(payload);
}

fn take(input: &mut BytesMut) -> Option<(u8, u8, u32, Bytes)> {
    let (&[_, high, low, kind, flags, a, b, c, d], rest) = input.split_first_chunk::<9>()?;
    let length = usize::from(u16::from_be_bytes([high, low]));
    if rest.len() < length {
        return None;
    }
    input.advance(9);
    Some((kind, flags, u32::from_be_bytes([a, b, c, d]), input.split_to(length).freeze()))
}

/// Takes one complete gRPC message from the buffer, without its five-byte prefix.
fn whole(begun: &mut BytesMut) -> Option<Bytes> {
    let (&[_, a, b, c, d], rest) = begun.split_first_chunk::<5>()?;
    let length = usize::try_from(u32::from_be_bytes([a, b, c, d])).ok()?;
    if rest.len() < length {
        return None;
    }
    begun.advance(5);
    Some(begun.split_to(length).freeze())
}
