//! A minimal HTTP/1.1 client that uses little CPU, because it shares cores with the servers.
//! Responses are parsed only for status and length.

use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Range;

use anyhow::{Context as _, bail};
use md5::{Digest as _, Md5};
use percent_encoding::percent_encode_byte;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream};

use crate::values::value;

/// The group of every key the benchmark writes.
pub(crate) const GROUP: &str = "DEFAULT_GROUP";
/// Number of digits at the end of a data ID.
const KEY_DIGITS: usize = 8;

/// Returns the data ID of a numbered key.
pub(crate) fn data_id(key: u64) -> String {
    format!("bench-{key:0KEY_DIGITS$}")
}

/// Builds the requests of one client.
#[derive(Clone)]
pub(crate) struct Template {
    bytes: Vec<u8>,
    kind: TemplateKind,
}

#[derive(Clone)]
enum TemplateKind {
    Publish { host: SocketAddr, size: usize },
    Get,
}

impl Template {
    /// Builds a template that publishes `size` bytes to a numbered key.
    pub(crate) const fn publish(host: SocketAddr, size: usize) -> Self {
        Self { bytes: Vec::new(), kind: TemplateKind::Publish { host, size } }
    }

    /// Builds a template that reads a numbered key, with an access token unless `token` is empty.
    pub(crate) fn get(host: SocketAddr, token: &str) -> Self {
        let mut bytes = get(host, &config_path(&data_id(0)));
        if !token.is_empty() {
            bytes.truncate(bytes.len() - 2);
            bytes.extend(format!("accessToken: {token}\r\n\r\n").bytes());
        }
        Self { bytes, kind: TemplateKind::Get }
    }

    /// Returns the request bytes for this key, and for a publish with the value of this stamp.
    pub(crate) fn fill(&mut self, key: u64, stamp: u64) -> &[u8] {
        match self.kind {
            TemplateKind::Publish { host, size } => {
                self.bytes = publish(host, &data_id(key), &value(stamp, size));
            }
            TemplateKind::Get => {
                let start = "GET /nacos/v1/cs/configs?dataId=bench-".len();
                write_digits(self.bytes.get_mut(start..start + KEY_DIGITS), key);
            }
        }
        &self.bytes
    }
}

fn write_digits(slot: Option<&mut [u8]>, mut number: u64) {
    for digit in slot.into_iter().flatten().rev() {
        *digit = b'0' + u8::try_from(number % 10).unwrap_or(0);
        number /= 10;
    }
}

/// Appends text to a form, escaped as the Java SDK's `URLEncoder` does.
fn push_form_value(form: &mut Vec<u8>, text: &str) {
    for byte in text.bytes() {
        match byte {
            b' ' => form.push(b'+'),
            b'0'..=b'9' | b'A'..=b'Z' | b'a'..=b'z' | b'-' | b'_' | b'.' | b'*' => form.push(byte),
            _ => form.extend_from_slice(percent_encode_byte(byte).as_bytes()),
        }
    }
}

/// Returns the URL path for reading a config.
pub(crate) fn config_path(data_id: &str) -> String {
    format!("/nacos/v1/cs/configs?dataId={data_id}&group={GROUP}")
}

/// Encodes a GET request.
pub(crate) fn get(host: SocketAddr, path: &str) -> Vec<u8> {
    format!("GET {path} HTTP/1.1\r\nHost: {host}\r\n\r\n").into_bytes()
}

/// Encodes a form POST request. Each line in `headers` must end with CRLF.
pub(crate) fn post(host: SocketAddr, path: &str, headers: &str, body: impl AsRef<[u8]>) -> Vec<u8> {
    let body = body.as_ref();
    let length = body.len();
    let mut text = format!("POST {path} HTTP/1.1\r\nHost: {host}\r\n{headers}");
    text.push_str("Content-Type: application/x-www-form-urlencoded\r\n");
    text.push_str(&format!("Content-Length: {length}\r\n\r\n"));
    [text.as_bytes(), body].concat()
}

/// Encodes a publish request.
pub(crate) fn publish(host: SocketAddr, data_id: &str, content: &str) -> Vec<u8> {
    let mut body = format!("dataId={data_id}&group={GROUP}&content=").into_bytes();
    body.reserve(2 * content.len());
    push_form_value(&mut body, content);
    post(host, "/nacos/v1/cs/configs", "", &body)
}

/// Encodes a long poll for one key with a two-minute timeout. `content` is the client's current
/// content, or `None` if the config does not exist.
pub(crate) fn listen(host: SocketAddr, data_id: &str, content: Option<&str>) -> Vec<u8> {
    let md5 = content.map(hex_md5).unwrap_or_default();
    let body = format!("Listening-Configs={data_id}%02{GROUP}%02{md5}%01");
    let headers = "Long-Pulling-Timeout: 120000\r\n";
    post(host, "/nacos/v1/cs/configs/listener", headers, &body)
}

pub(crate) fn hex_md5(content: &str) -> String {
    Md5::digest(content).iter().map(|byte| format!("{byte:02x}")).collect()
}

/// The status of a response and the position of its body in the read buffer.
pub(crate) struct ParsedResponse {
    pub(crate) status: u16,
    /// The body's position in the read buffer. It is empty for a response with several chunks,
    /// which the benchmark does not reassemble.
    pub(crate) body: Range<usize>,
    /// Content length in bytes, also for a chunked response.
    pub(crate) length: usize,
}

/// Parses the bytes read so far. Returns `None` if the response is incomplete.
///
/// # Errors
/// Fails unless this is an HTTP/1.x response with a content length or chunked encoding.
pub(crate) fn parse_response(bytes: &[u8]) -> anyhow::Result<Option<ParsedResponse>> {
    let Some(head) = find(bytes, b"\r\n\r\n") else { return Ok(None) };
    let (head, body) = bytes.split_at_checked(head + 4).context("split")?;
    let digits = head.get(9..12).context("short status line")?;
    let status = std::str::from_utf8(digits)?.parse()?;
    for line in head.split(|byte| *byte == b'\n') {
        let Some(colon) = line.iter().position(|byte| *byte == b':') else { continue };
        let Some((name, value)) = line.split_at_checked(colon) else { continue };
        let value = value.get(1..).unwrap_or_default().trim_ascii();
        if name.eq_ignore_ascii_case(b"content-length") {
            let length: usize = std::str::from_utf8(value)?.parse()?;
            let at = head.len();
            let response = ParsedResponse { status, body: at..at + length, length };
            return Ok((body.len() >= length).then_some(response));
        }
        if name.eq_ignore_ascii_case(b"transfer-encoding") {
            let length = chunked_length(body)?;
            // Nacos sends short bodies as one chunk, which can be returned like an unchunked body.
            let start = head.len() + find(body, b"\r\n").map_or(0, |end| end + 2);
            let is_one_chunk = |length| bytes.get(start + length..) == Some(b"\r\n0\r\n\r\n");
            return Ok(length.map(|length| {
                let body = if is_one_chunk(length) { start..start + length } else { 0..0 };
                ParsedResponse { status, body, length }
            }));
        }
    }
    if status == 204 {
        return Ok(Some(ParsedResponse { status, body: 0..0, length: 0 }));
    }
    bail!("the response has no content length")
}

/// Returns the content length of a chunked body, or `None` if its last chunk has not arrived yet.
fn chunked_length(mut body: &[u8]) -> anyhow::Result<Option<usize>> {
    let mut total = 0;
    loop {
        let Some(end) = find(body, b"\r\n") else { return Ok(None) };
        let size = std::str::from_utf8(body.get(..end).unwrap_or_default())?;
        let size = usize::from_str_radix(size.trim(), 16)?;
        let Some(rest) = body.get(end + 2 + size + 2..) else { return Ok(None) };
        if size == 0 {
            return Ok(Some(total));
        }
        total += size;
        body = rest;
    }
}

fn find(bytes: &[u8], needle: &[u8]) -> Option<usize> {
    bytes.windows(needle.len()).position(|window| window == needle)
}

/// One keep-alive connection, opened on first use and again after a failure.
pub(crate) struct Connection {
    pub(crate) address: SocketAddr,
    source: Option<Ipv4Addr>,
    stream: Option<TcpStream>,
    buffer: Vec<u8>,
}

impl Connection {
    pub(crate) fn new(address: SocketAddr) -> Self {
        Self { address, source: None, stream: None, buffer: Vec::new() }
    }

    /// Sets the address from which the connection is opened.
    pub(crate) fn with_source(self, source: Ipv4Addr) -> Self {
        Self { source: Some(source), ..self }
    }

    /// Opens the connection now.
    pub(crate) async fn open(&mut self) -> anyhow::Result<()> {
        let socket = TcpSocket::new_v4()?;
        // Close with a reset to avoid TIME_WAIT. Thousands of long polls reconnect repeatedly, and
        // there are only about 28,000 ephemeral ports per destination.
        socket.set_zero_linger()?;
        socket.set_nodelay(true)?;
        if let Some(source) = self.source {
            socket.bind((source, 0).into())?;
        }
        self.stream = Some(socket.connect(self.address).await?);
        Ok(())
    }

    /// Sends a request, connecting first if necessary.
    pub(crate) async fn send(&mut self, request: &[u8]) -> anyhow::Result<()> {
        if self.stream.is_none() {
            self.open().await?;
        }
        let stream = self.stream.as_mut().context("opened above")?;
        let sent = stream.write_all(request).await;
        if sent.is_err() {
            self.stream = None;
        }
        Ok(sent?)
    }

    /// Waits for the response to the last request and returns it with its body.
    pub(crate) async fn receive(&mut self) -> anyhow::Result<(ParsedResponse, &[u8])> {
        let response = self.read_response().await;
        if response.is_err() {
            self.stream = None;
        }
        let response = response?;
        let body = self.buffer.get(response.body.clone()).unwrap_or_default();
        Ok((response, body))
    }

    async fn read_response(&mut self) -> anyhow::Result<ParsedResponse> {
        let stream = self.stream.as_mut().context("not connected")?;
        self.buffer.clear();
        loop {
            self.buffer.reserve(1024);
            if stream.read_buf(&mut self.buffer).await? == 0 {
                bail!("the server closed the connection");
            }
            if let Some(response) = parse_response(&self.buffer)? {
                return Ok(response);
            }
        }
    }
}
