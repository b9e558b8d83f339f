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

use bytes::{Buf as _, BytesMut};
use futures_util::FutureExt as _;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::time::{Duration, Instant, timeout};

use super::connection::Connection;
use super::http2::{Event, Head, Http2, Message, Reason};
use super::inbound::Inbound;
use super::status::{GrpcCode, Status};
use super::stream::PushStream;
use super::wire::{Payload, Refusal};
use super::{Server, unary};
use crate::budget::{Budget, Share};

/// Size of one socket read. A maximum-size frame nearly fits.
const READ: usize = 16 * 1024;
/// Number of read and write rounds before the task yields.
const TURN: usize = 8;
/// Maximum number of push streams per connection. One is active, and another takes over when it
/// ends.
const MAX_PUSH_STREAMS: usize = 16;
/// Maximum number of concurrently handled requests per connection. Further requests wait.
const MAX_ANSWERING: usize = 128;
/// Maximum unsent response bytes before new requests wait. It exceeds the largest response, so a
/// single response never blocks others.
const MAX_UNSENT: usize = 16 * 1024 * 1024;
/// Grace period for in-flight requests when a connection closes, the same as for HTTP.
const LAST_WORDS: Duration = Duration::from_secs(6);

/// The prefix of every gRPC content type.
const GRPC: &str = "application/grpc";

/// A connection and its in-flight requests.
pub(super) struct Serving<S> {
    socket: S,
    server: Server,
    connection: Arc<Connection>,
    http2: Http2,
    /// The received part of an incomplete frame.
    input: BytesMut,
    calls: Vec<Call>,
    /// Complete requests that wait because too many bytes are unsent or too many requests are in
    /// flight.
    asked: VecDeque<Received>,
    /// Requests that could not complete immediately. A canceled request runs to completion and
    /// counts against the limit until then.
    answering: FuturesUnordered<PendingAnswer>,
    /// Unsent response bytes at the last check.
    unsent: usize,
}

/// A stream that is still receiving a request, or that carries pushes.
struct Call {
    stream: u32,
    inbound: Inbound,
    /// Since when a message has been incomplete.
    half_since: Option<Instant>,
    to: To,
}

enum To {
    /// A unary call, with its request once that has arrived.
    Ask(Option<Box<Payload>>),
    Listen(PushStream),
}

struct Received {
    stream: u32,
    payload: Box<Payload>,
    share: Share,
}

struct PendingAnswer {
    stream: u32,
    answer: Pin<Box<dyn Future<Output = Message> + Send>>,
    _share: Share,
}

impl Future for PendingAnswer {
    type Output = (u32, Message);

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<(u32, Message)> {
        let message = ready!(self.answer.as_mut().poll(context));
        Poll::Ready((self.stream, message))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Serving<S> {
    pub(super) fn new(socket: S, server: Server, connection: Arc<Connection>) -> Self {
        Self {
            socket,
            server,
            connection,
            http2: Http2::new(),
            input: BytesMut::new(),
            calls: Vec::new(),
            asked: VecDeque::new(),
            answering: FuturesUnordered::new(),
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
            return timeout(LAST_WORDS, self.part()).await.unwrap_or(Ok(()));
        }
        Ok(())
    }

    /// Completes the in-flight requests and closes the connection.
    async fn part(&mut self) -> io::Result<()> {
        self.http2.part();
        for call in &mut self.calls {
            if let To::Listen(pushes) = &mut call.to {
                pushes.end();
            }
        }
        poll_fn(|context| {
            let polled = self.poll(context);
            let is_done = self.http2.is_idle() && self.http2.out.is_empty();
            if polled.is_pending() && is_done { Poll::Ready(Ok(())) } else { polled }
        })
        .await?;
        self.http2.leave(Reason::Fine);
        self.socket.write_all_buf(&mut self.http2.out).await?;
        self.socket.shutdown().await
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut has_said_all = false;
        for _ in 0..TURN {
            let is_read = match self.read(context) {
                Poll::Ready(Ok(0)) => return Poll::Ready(Ok(())),
                Poll::Ready(Ok(_)) => true,
                Poll::Ready(Err(error)) => return Poll::Ready(Err(error)),
                Poll::Pending if has_said_all => {
                    self.note_what_waits();
                    return Poll::Pending;
                }
                Poll::Pending => false,
            };
            self.answer(context);
            let (http2, calls) = (&mut self.http2, self.calls.len());
            // Flush first, because a stream with an unsent message takes no new push.
            http2.advance();
            self.calls.retain_mut(|call| call.tell(http2, context));
            http2.advance();
            // If a push stream has ended, poll again so that another one takes over.
            has_said_all = !http2.is_full() && http2.unsent() == 0 && self.calls.len() == calls;
            let is_written = !http2.out.is_empty() && self.write(context)?.is_ready();
            if !is_read && (has_said_all || !is_written) {
                self.note_what_waits();
                return Poll::Pending;
            }
        }
        self.note_what_waits();
        context.waker().wake_by_ref();
        Poll::Pending
    }

    /// Reports incomplete messages and stalled responses to the maintenance task.
    fn note_what_waits(&mut self) {
        let half_since = self.calls.iter().filter_map(|call| call.half_since).min();
        let unsent = self.http2.unsent();
        let is_moving = unsent < self.unsent;
        self.unsent = unsent;
        self.connection.note_what_waits(half_since, unsent > 0, is_moving);
    }

    /// Reads from the socket once and processes the complete frames. Returns 0 at end of stream.
    fn read(&mut self, context: &mut Context<'_>) -> Poll<io::Result<usize>> {
        if self.http2.is_full() {
            return Poll::Pending;
        }
        let mut space = [const { MaybeUninit::uninit() }; READ];
        let mut read = ReadBuf::uninit(&mut space);
        ready!(Pin::new(&mut self.socket).poll_read(context, &mut read))?;
        let read = read.filled();
        let taken = if self.input.is_empty() {
            self.take_in(read).map(|rest| self.input = BytesMut::from(rest))
        } else {
            let mut input = std::mem::take(&mut self.input);
            input.extend_from_slice(read);
            self.take_in(&input).map(<[u8]>::len).map(|rest| {
                if rest > 0 {
                    input.advance(input.len() - rest);
                    self.input = input;
                }
            })
        };
        if let Err(reason) = taken {
            self.http2.leave(reason);
            // Send GOAWAY on a best-effort basis, without waiting for a misbehaving client.
            let _as_far = self.write(context)?;
            let error = io::Error::new(io::ErrorKind::InvalidData, format!("{reason:?}"));
            return Poll::Ready(Err(error));
        }
        Poll::Ready(Ok(read.len()))
    }

    /// Processes the complete frames, and returns the bytes of a trailing incomplete one.
    fn take_in<'a>(&mut self, mut input: &'a [u8]) -> Result<&'a [u8], Reason> {
        while let Some(event) = self.http2.receive(&mut input)? {
            match event {
                Event::Opened { stream, head, is_over } => match self.open(stream, &head) {
                    Ok(()) if is_over => self.data(stream, &[], is_over),
                    Ok(()) => {}
                    Err(status) => self.http2.end(stream, Err(status)),
                },
                Event::Data { stream, bytes, is_over } => self.data(stream, bytes, is_over),
                Event::Reset { stream } => {
                    self.calls.retain(|call| call.stream != stream);
                    self.asked.retain(|asked| asked.stream != stream);
                }
            }
        }
        Ok(input)
    }

    fn open(&mut self, stream: u32, head: &Head) -> Result<(), Status> {
        refuse_pages(head)?;
        let to = match head.path.as_str() {
            "/Request/request" => To::Ask(None),
            "/BiRequestStream/requestBiStream" => {
                let is_stream = |call: &&Call| matches!(call.to, To::Listen(_));
                if self.calls.iter().filter(is_stream).count() >= MAX_PUSH_STREAMS {
                    return Err(Status::new(
                        GrpcCode::ResourceExhausted,
                        "too many push streams on this connection",
                    ));
                }
                let (server, connection) = (self.server.clone(), Arc::clone(&self.connection));
                To::Listen(PushStream::new(server, connection))
            }
            other => {
                let method = other.trim_start_matches('/');
                let message = format!("Method not found: {method}");
                return Err(Status::new(GrpcCode::Unimplemented, message));
            }
        };
        let inbound = Inbound::new(&head.encoding)?;
        if matches!(to, To::Listen(_)) {
            // Clients wait for the response headers before they send anything.
            self.http2.begin(stream);
        }
        self.calls.push(Call { stream, inbound, half_since: None, to });
        Ok(())
    }

    fn data(&mut self, stream: u32, bytes: &[u8], is_over: bool) {
        // Ignore data for a stream that has already ended.
        let Some(at) = self.calls.iter().position(|call| call.stream == stream) else { return };
        let Some(call) = self.calls.get_mut(at) else { return };
        let taken = {
            let budget = &self.server.app.bodies;
            call.inbound.push(bytes, budget).and_then(|()| call.take_in(budget))
        };
        let asked = match (taken, &mut call.to) {
            (Err(status), _) => Err(status),
            (Ok(()), To::Listen(pushes)) => {
                if is_over {
                    pushes.end();
                }
                return;
            }
            (Ok(()), To::Ask(_)) if !is_over => return,
            (Ok(()), To::Ask(payload)) => payload
                .take()
                .ok_or_else(|| Status::new(GrpcCode::Internal, "Missing request message.")),
        };
        let mut call = self.calls.swap_remove(at);
        match asked {
            Ok(payload) => {
                let share = call.inbound.take_share();
                self.asked.push_back(Received { stream, payload, share });
            }
            Err(status) => self.http2.end(stream, Err(status)),
        }
    }

    fn answer(&mut self, context: &mut Context<'_>) {
        loop {
            while self.answering.len() < MAX_ANSWERING && self.http2.unsent() < MAX_UNSENT {
                let Some(asked) = self.asked.pop_front() else { break };
                self.begin(asked, context);
            }
            if self.answering.is_empty() {
                return;
            }
            let Poll::Ready(Some((stream, message))) = self.answering.poll_next_unpin(context)
            else {
                return;
            };
            self.http2.answer(stream, message);
        }
    }

    fn begin(&mut self, asked: Received, context: &mut Context<'_>) {
        let Received { stream, payload, share } = asked;
        let (server, connection) = (self.server.clone(), Arc::clone(&self.connection));
        // A panic fails only this request. The connection has other requests and owns the client's
        // instances.
        let panics = self.server.app.metrics.panics.clone();
        let mut answer = Box::pin(async move {
            let answer = unary::answer_to(&server, &connection, *payload);
            AssertUnwindSafe(answer).catch_unwind().await.unwrap_or_else(|_| {
                panics.inc();
                Refusal::new(500, "internal error while handling the request").error_response()
            })
        });
        // Most responses are ready immediately.
        match answer.as_mut().poll(context) {
            Poll::Ready(message) => self.http2.answer(stream, message),
            Poll::Pending => self.answering.push(PendingAnswer { stream, answer, _share: share }),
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
fn refuse_pages(head: &Head) -> Result<(), Status> {
    if head.has_origin {
        return Err(Status::new(
            GrpcCode::PermissionDenied,
            "gRPC requests from web pages are not allowed",
        ));
    }
    let is_grpc =
        head.content_type.get(..GRPC.len()).is_some_and(|it| it.eq_ignore_ascii_case(GRPC));
    if is_grpc {
        return Ok(());
    }
    let message = format!("Content-Type '{}' is not supported", head.content_type);
    Err(Status::new(GrpcCode::Internal, message))
}

impl Call {
    /// Processes the complete messages in the buffer.
    fn take_in(&mut self, budget: &Budget) -> Result<(), Status> {
        while let Some(payload) = self.inbound.next(budget)? {
            self.half_since = None;
            match &mut self.to {
                To::Ask(asked @ None) => *asked = Some(Box::new(payload)),
                To::Ask(Some(_)) => {
                    return Err(Status::new(GrpcCode::Internal, "more than one request message"));
                }
                To::Listen(pushes) => {
                    pushes.received(payload);
                    drop(self.inbound.take_share());
                }
            }
        }
        let is_half = self.inbound.holds_some();
        self.half_since = is_half.then(|| self.half_since.unwrap_or_else(Instant::now));
        Ok(())
    }

    /// Sends pending pushes while flow control allows. Returns false when the push stream has
    /// ended.
    fn tell(&mut self, http2: &mut Http2, context: &mut Context<'_>) -> bool {
        let To::Listen(pushes) = &mut self.to else { return true };
        while http2.takes_more(self.stream) {
            match pushes.poll_next(context) {
                Poll::Pending => break,
                Poll::Ready(Some(message)) => {
                    http2.send(self.stream, message);
                    http2.advance();
                }
                Poll::Ready(None) => {
                    http2.end(self.stream, pushes.ending());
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
    fn pages_and_whatever_is_no_client_of_grpc_are_refused() {
        for (content_type, has_origin, refused) in [
            ("application/grpc", false, None),
            ("Application/gRPC+proto", false, None),
            ("application/grpc", true, Some(GrpcCode::PermissionDenied)),
            ("text/plain", false, Some(GrpcCode::Internal)),
            ("", false, Some(GrpcCode::Internal)),
        ] {
            let content_type = content_type.to_owned();
            let head = Head { content_type, has_origin, ..Head::default() };
            assert_eq!(refuse_pages(&head).err().map(|status| status.code), refused, "{head:?}");
        }
    }
}
