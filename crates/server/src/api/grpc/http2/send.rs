//! The sending side of HTTP/2: response headers, messages and trailers, subject to flow control.

use bytes::BytesMut;

use super::frame::{self, ErrorCode, MAX_PAYLOAD, flag, kind};
use super::{
    Http2, MAX_OUT, Message, NOT_GRPC_HEADERS, OK_TRAILERS, RESPONSE_HEADERS, Status, Stream, hpack,
};

/// Minimum payload size of a sent frame that counts as progress. Progress resets the count of
/// client frames that `MAX_IDLE_FRAMES` limits.
const MIN_PROGRESS_BYTES: usize = 256;
/// The highest possible stream ID. A GOAWAY with this ID rejects none of the client's streams.
const MAX_STREAM_ID: u32 = (1 << 31) - 1;

impl Http2 {
    /// Returns whether a stream can accept another message: it has none pending, and the output
    /// buffer has space.
    pub(crate) fn can_send(&self, id: u32) -> bool {
        let mut streams = self.streams.iter();
        self.out.len() < MAX_OUT
            && streams.any(|it| it.id == id && it.message.is_empty() && it.end.is_none())
    }

    /// Returns the number of message bytes that have not been sent yet.
    pub(crate) fn unsent(&self) -> usize {
        self.streams.iter().map(|stream| stream.message.len()).sum()
    }

    /// Returns whether no stream is open.
    pub(crate) const fn is_idle(&self) -> bool {
        self.streams.is_empty()
    }

    /// Returns whether the output buffer is full.
    pub(crate) fn is_full(&self) -> bool {
        self.out.len() >= MAX_OUT
    }

    /// Sends the response headers. Sending a message does this implicitly.
    pub(crate) fn send_headers(&mut self, id: u32) {
        if let Some(stream) = self.streams.iter_mut().find(|stream| stream.id == id) {
            stream.send_headers(&mut self.is_table_reduced, &mut self.out);
        }
    }

    /// Queues a message if the stream is still open. The stream must have no pending message.
    pub(crate) fn send(&mut self, id: u32, message: Message) {
        if let Some(stream) = self.streams.iter_mut().find(|stream| stream.id == id) {
            self.idle_frames = 0;
            // The extra 128 bytes are for the response headers and trailers.
            self.out.reserve(message.len().min(MAX_OUT) + 128);
            stream.send_headers(&mut self.is_table_reduced, &mut self.out);
            stream.message = message;
        }
    }

    /// Queues the only message of a response and ends the stream.
    pub(crate) fn respond(&mut self, id: u32, message: Message) {
        self.send(id, message);
        self.end(id, Ok(()));
    }

    /// Ends a stream after its pending message.
    pub(crate) fn end(&mut self, id: u32, end: Result<(), Status>) {
        if let Some(stream) = self.streams.iter_mut().find(|stream| stream.id == id) {
            stream.end = Some(end);
        }
    }

    /// Responds to a request that is not a gRPC call with HTTP 415, as the gRPC protocol recommends.
    /// The response waits for the end of the request, so that the stream needs no reset, which an
    /// HTTP client may report instead of the response.
    pub(crate) fn reject_non_grpc(&mut self, id: u32, body: Message, status: Status) {
        if let Some(stream) = self.stream(id) {
            stream.is_not_grpc = true;
            stream.message = body;
            stream.end = Some(Err(status));
        }
    }

    /// Moves frames to the output buffer as flow control allows, one frame per stream in turn.
    pub(crate) fn advance(&mut self) {
        if self.out.capacity() == 0 && !self.streams.is_empty() && self.unsent() >= MAX_OUT {
            // Allocate once, rather than grow and copy the buffer with every frame.
            self.out.reserve(MAX_OUT + 2 * MAX_PAYLOAD);
        }
        let mut is_moving = true;
        while is_moving && self.out.len() < MAX_OUT {
            is_moving = false;
            for stream in &mut self.streams {
                let sent = stream.advance(
                    &mut self.send_window,
                    &mut self.is_table_reduced,
                    &mut self.out,
                );
                if sent >= MIN_PROGRESS_BYTES {
                    self.idle_frames = 0;
                }
                if stream.has_ended && !stream.is_half_closed {
                    self.last_reset = self.last_reset.max(stream.id);
                }
                is_moving |= sent > 0;
                if self.out.len() >= MAX_OUT {
                    break;
                }
            }
            self.streams.retain(|stream| !stream.has_ended);
        }
        // Rotate the streams, so that a different one sends first in the next call.
        if is_moving && !self.streams.is_empty() {
            self.streams.rotate_left(1);
        }
    }

    /// Sends the first GOAWAY of a graceful shutdown. Requests that still arrive are handled.
    pub(crate) fn begin_shutdown(&mut self) {
        self.go_away(MAX_STREAM_ID, ErrorCode::NoError);
    }

    /// Sends the final GOAWAY. It informs the client that no stream after the last received one was
    /// processed.
    pub(crate) fn finish_shutdown(&mut self, reason: ErrorCode) {
        self.go_away(self.last, reason);
    }

    fn go_away(&mut self, last: u32, reason: ErrorCode) {
        let payload = [last.to_be_bytes(), (reason as u32).to_be_bytes()].concat();
        frame::write(&mut self.out, kind::GOAWAY, 0, 0, &payload);
    }
}

/// Returns the dynamic table size update that must start the next header block after the client
/// reduced the table (RFC 7541 §4.2). The size is 0, because the server never uses the table.
const fn table_size(is_table_reduced: &mut bool) -> &'static [u8] {
    const NO_TABLE: &[u8] = &[0x20];
    if *is_table_reduced {
        *is_table_reduced = false;
        NO_TABLE
    } else {
        &[]
    }
}

impl Stream {
    fn send_headers(&mut self, is_table_reduced: &mut bool, out: &mut BytesMut) {
        if !self.has_sent_headers {
            self.has_sent_headers = true;
            let fields = if self.is_not_grpc { NOT_GRPC_HEADERS } else { RESPONSE_HEADERS };
            let headers = [table_size(is_table_reduced), fields].concat();
            frame::write(out, kind::HEADERS, flag::END_HEADERS, self.id, &headers);
        }
    }

    /// Writes the next frame and returns its payload size, or 0 if there is nothing to write.
    fn advance(
        &mut self,
        send_window: &mut i64,
        is_table_reduced: &mut bool,
        out: &mut BytesMut,
    ) -> usize {
        if self.is_not_grpc {
            if !self.is_half_closed {
                return 0;
            }
            self.send_headers(is_table_reduced, out);
        }
        if self.message.is_empty() {
            return self
                .end
                .take()
                .map_or(0, |end| self.write_trailers(end, is_table_reduced, out));
        }
        let window = usize::try_from(self.send_window.min(*send_window)).unwrap_or_default();
        let chunk = self.message.take(window.min(MAX_PAYLOAD));
        if !chunk.is_empty() {
            let bytes = i64::try_from(chunk.len()).unwrap_or_default();
            self.send_window -= bytes;
            *send_window -= bytes;
            frame::write(out, kind::DATA, 0, self.id, &chunk);
        }
        chunk.len()
    }

    fn write_trailers(
        &mut self,
        end: Result<(), Status>,
        is_table_reduced: &mut bool,
        out: &mut BytesMut,
    ) -> usize {
        let mut fields = table_size(is_table_reduced).to_vec();
        if !self.has_sent_headers {
            fields.extend_from_slice(RESPONSE_HEADERS);
        }
        match end {
            Ok(()) => fields.extend_from_slice(OK_TRAILERS),
            Err(status) => {
                hpack::write(&mut fields, "grpc-status", &(status.code as u8).to_string());
                hpack::write(&mut fields, "grpc-message", &status.encoded());
                // List the supported encodings, in case the error is about compression.
                hpack::write(&mut fields, "grpc-accept-encoding", "gzip,identity");
            }
        }
        let flags = flag::END_HEADERS | flag::END_STREAM;
        frame::write(out, kind::HEADERS, flags, self.id, &fields);
        if !self.is_half_closed {
            // Tell the client to stop sending the request.
            let reason = (ErrorCode::NoError as u32).to_be_bytes();
            frame::write(out, kind::RST_STREAM, 0, self.id, &reason);
        }
        self.has_ended = true;
        fields.len()
    }
}
