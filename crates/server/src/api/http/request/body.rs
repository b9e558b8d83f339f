//! Buffers request bodies, subject to size limits, timeouts and a memory budget.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::StatusCode;
use hyper::body::{Body, Frame};
use hyper::header::{CONTENT_TYPE, HeaderMap};
use tokio::time::{Instant, timeout_at};

use crate::api::http::response::{EarlyResponse, error_page, failed};
use crate::api::state::App;
use crate::codec::bounded_json::{self, REQUEST_MEMORY};
use crate::codec::form::Form;
use crate::domain::operation::error::OperationError;
use crate::platform::blocking;
use crate::platform::memory_budget::{Budget, BudgetPermit};
use crate::platform::work_queue::{WORK_QUEUE, WorkClass};

pub(crate) use crate::platform::blocking::LARGE_BYTES;

/// Maximum total time to receive a body, even if data keeps arriving.
const MAX_BODY_TIME: Duration = Duration::from_mins(10);

/// A buffered body and its reservation in the memory budget.
#[derive(Debug, Default)]
pub(crate) struct BufferedBody {
    pub(crate) bytes: Bytes,
    /// The reservation for `bytes` in the memory budget, released on drop.
    permit: BudgetPermit,
}

impl BufferedBody {
    /// Drops the bytes and returns their reservation, for the caller to hold while the parsed
    /// request is in flight.
    pub(crate) fn into_permit(self) -> BudgetPermit {
        self.permit
    }
}

/// Reads a complete body. Bytes are charged to the budget as they arrive, so a large
/// `Content-Length` alone takes no capacity from other requests.
///
/// # Errors
/// 413 if the body exceeds the limit, 503 if the budget is exhausted, 408 on timeout, and 400 if
/// the body is incomplete.
pub(crate) async fn read<B>(app: &App, body: B, path: &str) -> Result<BufferedBody, EarlyResponse>
where
    B: Body<Data = Bytes> + Unpin,
{
    BodyReader::new(app, &app.bodies).read(body, path).await
}

/// Reads a body that may be parsed as JSON.
///
/// # Errors
/// Those of [`read`], and 413 if parsing would take more than [`REQUEST_MEMORY`].
pub(crate) async fn read_json<B>(
    app: &App,
    body: B,
    path: &str,
) -> Result<BufferedBody, EarlyResponse>
where
    B: Body<Data = Bytes> + Unpin,
{
    let buffered = read(app, body, path).await?;
    let measured = off_thread(buffered.bytes.len() > LARGE_BYTES, move || {
        Ok(bounded_json::tree_bytes(&buffered.bytes, REQUEST_MEMORY).map(|_| buffered))
    });
    measured.await?.map_err(|limit| {
        let message = format!("request body is too complex: {limit}");
        Box::new(error_page(StatusCode::PAYLOAD_TOO_LARGE, &message, path))
    })
}

/// Reads the body of an import, which has a separate budget.
///
/// # Errors
/// See [`read`].
pub(crate) async fn read_import<B>(
    app: &App,
    body: B,
    path: &str,
) -> Result<BufferedBody, EarlyResponse>
where
    B: Body<Data = Bytes> + Unpin,
{
    BodyReader::new(app, &app.imports).read(body, path).await
}

/// Reads the body of a request that has no credentials in its headers or query. Such bodies are
/// charged to a separate memory budget.
///
/// # Errors
/// See [`read`].
pub(crate) async fn read_unauthenticated<B>(
    app: &App,
    body: B,
    path: &str,
) -> Result<BufferedBody, EarlyResponse>
where
    B: Body<Data = Bytes> + Unpin,
{
    BodyReader::new(app, &app.unauthenticated_bodies).read(body, path).await
}

struct BodyReader<'a> {
    budget: &'a Budget,
    max_bytes: usize,
    /// Maximum time to wait for the next chunk of the body.
    idle_timeout: Duration,
}

impl<'a> BodyReader<'a> {
    fn new(app: &App, budget: &'a Budget) -> Self {
        Self { budget, max_bytes: app.limits.body_bytes, idle_timeout: app.limits.body_timeout }
    }

    async fn read<B>(&self, mut body: B, path: &str) -> Result<BufferedBody, EarlyResponse>
    where
        B: Body<Data = Bytes> + Unpin,
    {
        if body.size_hint().lower() > u64::try_from(self.max_bytes).unwrap_or(u64::MAX) {
            return Err(self.too_large(path));
        }
        let mut buffered = BufferedBody::default();
        if body.is_end_stream() {
            return Ok(buffered);
        }
        let end = Instant::now() + MAX_BODY_TIME;
        let mut joined = BytesMut::new();
        while let Some(frame) = self.next(&mut body, end, path).await? {
            let Ok(data) = frame.into_data() else { continue };
            let length = buffered.bytes.len() + joined.len() + data.len();
            if length > self.max_bytes {
                return Err(self.too_large(path));
            }
            if !self.budget.try_reserve(&mut buffered.permit, data.len()) {
                return Err(Box::new(failed(&OperationError::BodiesInFlight)));
            }
            if length == data.len() {
                // This is the first chunk. Most bodies have only one, so keep it without copying.
                buffered.bytes = data;
                continue;
            }
            if joined.is_empty() {
                let rest = usize::try_from(body.size_hint().lower()).unwrap_or_default();
                joined.reserve((length + rest).min(self.max_bytes));
                joined.extend_from_slice(&std::mem::take(&mut buffered.bytes));
            }
            joined.extend_from_slice(&data);
        }
        if !joined.is_empty() {
            buffered.bytes = joined.freeze();
        }
        Ok(buffered)
    }

    async fn next<B>(
        &self,
        body: &mut B,
        end: Instant,
        path: &str,
    ) -> Result<Option<Frame<Bytes>>, EarlyResponse>
    where
        B: Body<Data = Bytes> + Unpin,
    {
        if body.is_end_stream() {
            return Ok(None);
        }
        let rejection = |status, text| Err(Box::new(error_page(status, text, path)));
        match timeout_at(end.min(Instant::now() + self.idle_timeout), body.frame()).await {
            Ok(Some(Ok(frame))) => Ok(Some(frame)),
            Ok(None) => Ok(None),
            Ok(Some(Err(_))) => {
                rejection(StatusCode::BAD_REQUEST, "request body is incomplete or malformed")
            }
            Err(_) => rejection(StatusCode::REQUEST_TIMEOUT, "timed out reading the request body"),
        }
    }

    fn too_large(&self, path: &str) -> EarlyResponse {
        let message = format!("request body exceeds the limit of {} bytes", self.max_bytes);
        Box::new(error_page(StatusCode::PAYLOAD_TOO_LARGE, &message, path))
    }
}

/// Runs `read` with [`blocking::off_thread`], and turns a panic into a 500 response.
pub(crate) async fn off_thread<T: Send + 'static>(
    is_large: bool,
    read: impl FnOnce() -> Result<T, EarlyResponse> + Send + 'static,
) -> Result<T, EarlyResponse> {
    blocking::off_thread(is_large, read).await.unwrap_or_else(|_| {
        let status = StatusCode::INTERNAL_SERVER_ERROR;
        Err(Box::new(error_page(status, "internal error while parsing the request", "")))
    })
}

/// Parses the body of a write that came from [`read_json`], in the work queue if it is large.
pub(crate) async fn parse_write<T: Send + 'static>(
    bytes: usize,
    parse: impl FnOnce() -> Result<T, EarlyResponse> + Send + 'static,
) -> Result<T, EarlyResponse> {
    if bytes <= LARGE_BYTES {
        return parse();
    }
    let parsed = WORK_QUEUE.run(WorkClass::Write, bytes, REQUEST_MEMORY, parse).await;
    parsed.map_err(|error| Box::new(failed(&error.into())))?
}

/// Interprets the body as a form according to its `Content-Type`. The charset parameter is ignored,
/// because Nacos forces UTF-8.
pub(crate) fn form<'a>(headers: &'a HeaderMap, body: &'a [u8]) -> Form<'a> {
    let content_type = headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let mut parts = content_type.unwrap_or_default().split(';').map(str::trim);
    let media_type = parts.next().unwrap_or_default();
    if media_type.eq_ignore_ascii_case("application/x-www-form-urlencoded") {
        return Form::UrlEncoded(body);
    }
    if !media_type.eq_ignore_ascii_case("multipart/form-data") {
        return Form::None;
    }
    let boundary = parts
        .filter_map(|part| part.split_once('='))
        .find(|(name, _)| name.eq_ignore_ascii_case("boundary"))
        .map_or("", |(_, value)| value.trim_matches('"'));
    Form::Multipart { boundary, body }
}

/// Returns whether the `Content-Type` is a form type.
pub(crate) fn has_form(headers: &HeaderMap) -> bool {
    !matches!(form(headers, b""), Form::None)
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;
    use std::convert::Infallible;
    use std::pin::Pin;
    use std::task::{Context, Poll, ready};

    use tokio::time::{Sleep, sleep};

    use super::*;
    use crate::api::http::response::tests::response_parts;

    /// A body of unknown length that yields the given frames.
    struct Frames(VecDeque<&'static str>);

    impl Body for Frames {
        type Data = Bytes;
        type Error = Infallible;

        fn poll_frame(
            mut self: Pin<&mut Self>,
            _: &mut Context<'_>,
        ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
            Poll::Ready(self.0.pop_front().map(|data| Ok(Frame::data(data.into()))))
        }
    }

    async fn read(budget: &Budget, frames: &[&'static str]) -> Result<BufferedBody, u16> {
        let body = Frames(frames.iter().copied().collect());
        let reader = BodyReader { budget, max_bytes: 10, idle_timeout: Duration::from_secs(1) };
        reader
            .read(body, "/nacos/v1/cs/configs")
            .await
            .map_err(|rejection| response_parts(*rejection).0)
    }

    #[tokio::test]
    async fn bodies_are_joined_and_bounded() {
        // Two bytes of this budget are reserved for small bodies.
        let budget = Budget::new("bytes", 22);
        for (frames, expected) in [
            (&[][..], Ok("")),
            (&["abc"], Ok("abc")),
            (&["abc", "", "def", "g"], Ok("abcdefg")),
            (&["0123456789"], Ok("0123456789")),
            (&["0123456789", "a"], Err(413)),
        ] {
            let actual = read(&budget, frames).await;
            let actual = actual.as_ref().map(|buffered| &*buffered.bytes).map_err(|status| *status);
            assert_eq!(actual, expected.map(str::as_bytes));
        }
        let first = read(&budget, &["01234", "56789"]).await.unwrap();
        let second = read(&budget, &["0123456789"]).await.unwrap();
        assert_eq!((budget.used(), read(&budget, &["abc"]).await.err()), (20, Some(503)));
        let permit = second.into_permit();
        assert_eq!((budget.used(), read(&budget, &["abc"]).await.err()), (20, Some(503)));
        drop((first, permit));
        assert_eq!((budget.used(), read(&budget, &["a"]).await.is_ok()), (0, true));
    }

    #[tokio::test(start_paused = true)]
    async fn slow_body_is_accepted_until_it_stalls() {
        /// A body that yields the given number of bytes, with a pause before each, and then stalls.
        struct Slow(usize, Duration, Option<Pin<Box<Sleep>>>);
        impl Body for Slow {
            type Data = Bytes;
            type Error = Infallible;

            fn poll_frame(
                mut self: Pin<&mut Self>,
                context: &mut Context<'_>,
            ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
                if self.0 == 0 {
                    return Poll::Pending;
                }
                let pause = self.1;
                let sleep = self.2.get_or_insert_with(|| Box::pin(sleep(pause)));
                ready!(sleep.as_mut().poll(context));
                self.0 -= 1;
                self.2 = None;
                Poll::Ready(Some(Ok(Frame::data("x".into()))))
            }
        }
        let budget = Budget::new("bytes", 1 << 20);
        let reader =
            BodyReader { budget: &budget, max_bytes: 1000, idle_timeout: Duration::from_secs(30) };
        for (bytes, pause, seconds) in [(0, 1, 30), (4, 29, 4 * 29 + 30), (100, 29, 600)] {
            let started = Instant::now();
            let body = Slow(bytes, Duration::from_secs(pause), None);
            let rejection = reader.read(body, "/").await.expect_err("the body never ends");
            assert_eq!((response_parts(*rejection).0, started.elapsed().as_secs()), (408, seconds));
        }
    }

    #[test]
    fn form_follows_content_type() {
        for (content_type, expected) in [
            ("application/x-www-form-urlencoded", "UrlEncoded"),
            ("Application/X-WWW-Form-UrlEncoded; charset=utf8", "UrlEncoded"),
            ("multipart/form-data; boundary=\"x y\"", "Multipart { boundary: \"x y\""),
            ("application/json", "None"),
            ("", "None"),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(CONTENT_TYPE, content_type.parse().unwrap());
            assert!(format!("{:?}", form(&headers, b"")).starts_with(expected), "{content_type}");
        }
        assert!(matches!(form(&HeaderMap::new(), b""), Form::None));
    }
}
