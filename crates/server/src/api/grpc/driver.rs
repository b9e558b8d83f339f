//! Serves one connection in a single future. Requests are read and handled inline, and one that has
//! to wait does not block the others. An idle connection needs no extra task, timer or buffer.

use std::collections::VecDeque;
use std::future::{Future, poll_fn};
use std::io;
use std::mem::MaybeUninit;
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, Bytes, BytesMut};
use futures_util::FutureExt as _;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::time::{Duration, Instant, timeout};

use super::connection::Connection;
use super::http2::{ErrorCode, Event, Http2, Message, RequestHeaders};
use super::message_reader::MessageReader;
use super::payload::{GrpcError, Payload};
use super::push_scheduler::PollEnd;
use super::status::{GrpcCode, Status};
use super::stream::PushStream;
use super::{Server, unary};
use crate::platform::memory_budget::{Budget, BudgetPermit};

/// Size of the buffer for one socket read, in bytes. It almost holds an HTTP/2 frame of maximum
/// size.
const READ_BYTES: usize = 16 * 1024;
/// Number of read and write rounds before the task yields.
const ROUNDS_PER_POLL: usize = 8;
/// Maximum number of bidirectional streams per connection. Only one receives pushes at a time;
/// another takes over when it ends.
const MAX_PUSH_STREAMS: usize = 16;
/// Maximum number of concurrently handled requests per connection. Further requests wait.
const MAX_IN_FLIGHT: usize = 128;
/// Number of unsent response bytes at which a connection stops starting new requests. It exceeds
/// the largest response, so a single response never blocks others.
const MAX_UNSENT: usize = 16 * 1024 * 1024;
/// Grace period for in-flight requests when a connection closes, the same as for HTTP.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(6);

/// The prefix of every gRPC content type.
const GRPC: &str = "application/grpc";
/// The response body for a request with another content type.
const NOT_GRPC: &str = "This port serves only gRPC. Use the HTTP port for other requests.\n";

/// A connection and its in-flight requests.
pub(super) struct ConnectionDriver<S> {
    socket: S,
    server: Server,
    connection: Arc<Connection>,
    http2: Http2,
    /// The bytes received so far of an incomplete HTTP/2 frame.
    input: BytesMut,
    calls: Vec<Call>,
    /// Complete requests that wait because too many bytes are unsent or too many requests are in
    /// flight.
    queued: VecDeque<ReceivedRequest>,
    /// Requests that could not complete immediately. A canceled request runs to completion and
    /// counts against the limit until then.
    in_flight: FuturesUnordered<PendingResponse>,
    /// The number of unsent response bytes at the last `report_progress` call, to detect progress.
    unsent: usize,
}

/// A stream that is still receiving a request, or that carries pushes.
struct Call {
    stream: u32,
    reader: MessageReader,
    /// The time at which the partly received message began, or `None` if there is no such message.
    incomplete_since: Option<Instant>,
    kind: CallKind,
}

enum CallKind {
    /// A unary call, with its request once that has arrived.
    Unary(Option<Box<Payload>>),
    Push(PushStream),
}

struct ReceivedRequest {
    stream: u32,
    payload: Box<Payload>,
    permit: BudgetPermit,
}

struct PendingResponse {
    stream: u32,
    response: Pin<Box<dyn Future<Output = Result<Message, Status>> + Send>>,
    _permit: BudgetPermit,
}

impl Future for PendingResponse {
    type Output = (u32, Result<Message, Status>);

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let message = ready!(self.response.as_mut().poll(context));
        Poll::Ready((self.stream, message))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> ConnectionDriver<S> {
    pub(super) fn new(socket: S, server: Server, connection: Arc<Connection>) -> Self {
        Self {
            socket,
            server,
            connection,
            http2: Http2::new(),
            input: BytesMut::new(),
            calls: Vec::new(),
            queued: VecDeque::new(),
            in_flight: FuturesUnordered::new(),
            unsent: 0,
        }
    }

    /// Serves until the client disconnects or the connection is closed.
    ///
    /// # Errors
    /// Fails on an I/O error or a protocol violation.
    pub(super) async fn serve(&mut self) -> io::Result<()> {
        let is_closing = poll_fn(|context| {
            if self.connection.poll_closing(context) {
                return Poll::Ready(Ok(true));
            }
            self.poll(context).map_ok(|()| false)
        });
        if is_closing.await? {
            return timeout(SHUTDOWN_GRACE, self.shut_down()).await.unwrap_or(Ok(()));
        }
        Ok(())
    }

    /// Completes the in-flight requests and closes the connection.
    async fn shut_down(&mut self) -> io::Result<()> {
        self.http2.begin_shutdown();
        for call in &mut self.calls {
            if let CallKind::Push(pushes) = &mut call.kind {
                pushes.end();
            }
        }
        poll_fn(|context| {
            let polled = self.poll(context);
            let is_done = self.http2.is_idle() && self.http2.out.is_empty();
            if polled.is_pending() && is_done { Poll::Ready(Ok(())) } else { polled }
        })
        .await?;
        self.http2.finish_shutdown(ErrorCode::NoError);
        self.socket.write_all_buf(&mut self.http2.out).await?;
        self.socket.shutdown().await
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut is_flushed = false;
        for _ in 0..ROUNDS_PER_POLL {
            let is_read = match self.read(context) {
                Poll::Ready(Ok(0)) => return Poll::Ready(Ok(())),
                Poll::Ready(Ok(_)) => true,
                Poll::Ready(Err(error)) => return Poll::Ready(Err(error)),
                Poll::Pending if is_flushed => {
                    self.end_poll(PollEnd::Waiting);
                    return Poll::Pending;
                }
                Poll::Pending => false,
            };
            self.handle_requests(context);
            let http2 = &mut self.http2;
            let calls = self.calls.len();
            // Move pending messages to the output buffer first, because a stream with an unsent
            // message accepts no new push.
            http2.advance();
            self.calls.retain_mut(|call| call.send_pushes(http2, context));
            http2.advance();
            // If a push stream has ended, poll again so that another one takes over.
            is_flushed = !http2.is_full() && http2.unsent() == 0 && self.calls.len() == calls;
            let is_written = !http2.out.is_empty() && self.write(context)?.is_ready();
            if !is_read && (is_flushed || !is_written) {
                self.end_poll(PollEnd::Waiting);
                return Poll::Pending;
            }
        }
        self.end_poll(PollEnd::Yielded);
        context.waker().wake_by_ref();
        Poll::Pending
    }

    fn end_poll(&mut self, end: PollEnd) {
        for call in &mut self.calls {
            if let CallKind::Push(pushes) = &mut call.kind {
                pushes.turn.end_poll(end);
            }
        }
        self.report_progress();
    }

    /// Reports incomplete messages and stalled responses to the maintenance task.
    fn report_progress(&mut self) {
        let incomplete_since = self.calls.iter().filter_map(|call| call.incomplete_since).min();
        let unsent = self.http2.unsent();
        let is_moving = unsent < self.unsent;
        self.unsent = unsent;
        self.connection.record_progress(incomplete_since, unsent > 0, is_moving);
    }

    /// Reads from the socket once and processes the complete frames. Returns 0 at end of stream.
    fn read(&mut self, context: &mut Context<'_>) -> Poll<io::Result<usize>> {
        if self.http2.is_full() {
            return Poll::Pending;
        }
        let mut space = [const { MaybeUninit::uninit() }; READ_BYTES];
        let mut read = ReadBuf::uninit(&mut space);
        ready!(Pin::new(&mut self.socket).poll_read(context, &mut read))?;
        let read = read.filled();
        let taken = if self.input.is_empty() {
            self.process_input(read).map(|rest| self.input = BytesMut::from(rest))
        } else {
            let mut input = std::mem::take(&mut self.input);
            input.extend_from_slice(read);
            self.process_input(&input).map(<[u8]>::len).map(|rest| {
                if rest > 0 {
                    input.advance(input.len() - rest);
                    self.input = input;
                }
            })
        };
        if let Err(reason) = taken {
            self.http2.finish_shutdown(reason);
            // Send GOAWAY on a best-effort basis, without waiting for a misbehaving client.
            let _best_effort = self.write(context)?;
            let error = io::Error::new(io::ErrorKind::InvalidData, format!("{reason:?}"));
            return Poll::Ready(Err(error));
        }
        Poll::Ready(Ok(read.len()))
    }

    /// Processes the complete frames, and returns the bytes of a trailing incomplete one.
    fn process_input<'a>(&mut self, mut input: &'a [u8]) -> Result<&'a [u8], ErrorCode> {
        while let Some(event) = self.http2.receive(&mut input)? {
            match event {
                Event::Opened { stream, headers, end_stream: is_over } => {
                    match self.open(stream, &headers) {
                        Ok(()) if is_over => self.data(stream, &[], is_over),
                        Ok(()) => {}
                        Err(status) if !is_grpc(&headers) => {
                            let body = Bytes::from(if headers.is_head { "" } else { NOT_GRPC });
                            self.http2.reject_non_grpc(stream, body.into(), status);
                        }
                        Err(status) => self.http2.end(stream, Err(status)),
                    }
                }
                Event::Data { stream, bytes, end_stream: is_over } => {
                    self.data(stream, bytes, is_over)
                }
                Event::Reset { stream } => {
                    self.calls.retain(|call| call.stream != stream);
                    self.queued.retain(|queued| queued.stream != stream);
                }
            }
        }
        Ok(input)
    }

    fn open(&mut self, stream: u32, headers: &RequestHeaders) -> Result<(), Status> {
        reject_browsers(headers)?;
        let kind = match headers.path.as_str() {
            "/Request/request" => CallKind::Unary(None),
            "/BiRequestStream/requestBiStream" => {
                let is_stream = |call: &&Call| matches!(call.kind, CallKind::Push(_));
                if self.calls.iter().filter(is_stream).count() >= MAX_PUSH_STREAMS {
                    return Err(Status::new(
                        GrpcCode::ResourceExhausted,
                        format!(
                            "too many push streams on this connection: the limit is {MAX_PUSH_STREAMS}"
                        ),
                    ));
                }
                let server = self.server.clone();
                let connection = Arc::clone(&self.connection);
                CallKind::Push(PushStream::new(server, connection))
            }
            other => {
                let method = other.trim_start_matches('/');
                let message = format!("Method not found: {method}");
                return Err(Status::new(GrpcCode::Unimplemented, message));
            }
        };
        let reader = MessageReader::new(&headers.encoding)?;
        if matches!(kind, CallKind::Push(_)) {
            // Send the response headers now, because clients wait for them before using this
            // stream.
            self.http2.send_headers(stream);
        }
        self.calls.push(Call { stream, reader, incomplete_since: None, kind });
        Ok(())
    }

    fn data(&mut self, stream: u32, bytes: &[u8], is_over: bool) {
        // Ignore data for a stream that has already ended.
        let Some(at) = self.calls.iter().position(|call| call.stream == stream) else { return };
        let Some(call) = self.calls.get_mut(at) else { return };
        let taken = {
            let budget = &self.server.app.bodies;
            call.reader.push(bytes, budget).and_then(|()| call.process_input(budget))
        };
        let queued = match (taken, &mut call.kind) {
            (Err(status), _) => Err(status),
            (Ok(()), CallKind::Push(pushes)) => {
                if is_over {
                    pushes.end();
                }
                return;
            }
            (Ok(()), CallKind::Unary(_)) if !is_over => return,
            (Ok(()), CallKind::Unary(payload)) => payload
                .take()
                .ok_or_else(|| Status::new(GrpcCode::Internal, "Missing request message.")),
        };
        let mut call = self.calls.swap_remove(at);
        match queued {
            Ok(payload) => {
                let permit = call.reader.take_permit();
                self.queued.push_back(ReceivedRequest { stream, payload, permit });
            }
            Err(status) => self.http2.end(stream, Err(status)),
        }
    }

    fn handle_requests(&mut self, context: &mut Context<'_>) {
        loop {
            while self.in_flight.len() < MAX_IN_FLIGHT && self.http2.unsent() < MAX_UNSENT {
                let Some(queued) = self.queued.pop_front() else { break };
                self.start_request(queued, context);
            }
            if self.in_flight.is_empty() {
                return;
            }
            let Poll::Ready(Some((stream, message))) = self.in_flight.poll_next_unpin(context)
            else {
                return;
            };
            self.respond(stream, message);
        }
    }

    fn start_request(&mut self, queued: ReceivedRequest, context: &mut Context<'_>) {
        let ReceivedRequest { stream, payload, permit } = queued;
        let server = self.server.clone();
        let connection = Arc::clone(&self.connection);
        // Catch a panic, so that it fails only this request. Losing the connection would also fail
        // the other requests and deregister the client's instances.
        let panics = self.server.app.metrics.panics.clone();
        let mut response = Box::pin(async move {
            server.check_new_client(&connection, &payload).await?;
            let response = unary::handle_unary(&server, &connection, *payload);
            Ok(AssertUnwindSafe(response).catch_unwind().await.unwrap_or_else(|_| {
                panics.inc();
                GrpcError::new(500, "internal error while handling the request").error_response()
            }))
        });
        // Poll once before queueing the future, because most responses are ready immediately.
        match response.as_mut().poll(context) {
            Poll::Ready(message) => self.respond(stream, message),
            Poll::Pending => {
                self.in_flight.push(PendingResponse { stream, response, _permit: permit })
            }
        }
    }

    fn respond(&mut self, stream: u32, response: Result<Message, Status>) {
        match response {
            Ok(message) => self.http2.respond(stream, message),
            Err(status) => self.http2.end(stream, Err(status)),
        }
    }

    fn write(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.http2.out.is_empty() {
            let socket = Pin::new(&mut self.socket);
            let written = ready!(socket.poll_write(context, &self.http2.out))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.http2.out.advance(written);
        }
        self.http2.out = BytesMut::new();
        Pin::new(&mut self.socket).poll_flush(context)
    }
}

/// Rejects requests from web pages. A page can make a browser send anything, but the browser then
/// adds `Origin`. gRPC clients never send that header, and always send a gRPC content type.
fn reject_browsers(headers: &RequestHeaders) -> Result<(), Status> {
    if headers.has_origin {
        return Err(Status::new(
            GrpcCode::PermissionDenied,
            "gRPC requests from web pages are not allowed",
        ));
    }
    if is_grpc(headers) {
        return Ok(());
    }
    // Truncate the value, because the stream holds this message until the request ends.
    let message = format!("Content-Type '{:.64}' is not supported", headers.content_type);
    Err(Status::new(GrpcCode::Internal, message))
}

fn is_grpc(headers: &RequestHeaders) -> bool {
    headers.content_type.get(..GRPC.len()).is_some_and(|it| it.eq_ignore_ascii_case(GRPC))
}

impl Call {
    /// Processes the complete messages in the buffer.
    fn process_input(&mut self, budget: &Budget) -> Result<(), Status> {
        while let Some(payload) = self.reader.next(budget)? {
            self.incomplete_since = None;
            match &mut self.kind {
                CallKind::Unary(request @ None) => *request = Some(Box::new(payload)),
                CallKind::Unary(Some(_)) => {
                    return Err(Status::new(GrpcCode::Internal, "more than one request message"));
                }
                CallKind::Push(pushes) => {
                    pushes.received(payload);
                    drop(self.reader.take_permit());
                }
            }
        }
        let is_incomplete = self.reader.has_pending();
        self.incomplete_since =
            is_incomplete.then(|| self.incomplete_since.unwrap_or_else(Instant::now));
        Ok(())
    }

    /// Sends pending pushes while flow control allows. Returns false when the push stream has
    /// ended.
    fn send_pushes(&mut self, http2: &mut Http2, context: &mut Context<'_>) -> bool {
        let CallKind::Push(pushes) = &mut self.kind else { return true };
        pushes.turn.poll(context);
        while http2.can_send(self.stream) {
            match pushes.poll_next(context) {
                Poll::Pending => break,
                Poll::Ready(Some(message)) => {
                    http2.send(self.stream, message);
                    http2.advance();
                }
                Poll::Ready(None) => {
                    http2.end(self.stream, pushes.final_status());
                    return false;
                }
            }
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn browsers_and_non_grpc_content_types_are_rejected() {
        for (content_type, has_origin, rejection) in [
            ("application/grpc", false, None),
            ("Application/gRPC+proto", false, None),
            ("application/grpc", true, Some(GrpcCode::PermissionDenied)),
            ("text/plain", false, Some(GrpcCode::Internal)),
            ("", false, Some(GrpcCode::Internal)),
        ] {
            let content_type = content_type.to_owned();
            let headers = RequestHeaders { content_type, has_origin, ..RequestHeaders::default() };
            assert_eq!(
                reject_browsers(&headers).err().map(|status| status.code),
                rejection,
                "{headers:?}"
            );
        }
    }
}
