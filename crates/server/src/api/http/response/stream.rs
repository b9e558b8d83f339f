//! Streamed response bodies. Handlers and middleware work with complete bodies, so a handler attaches
//! a stream to its response, and the connection swaps it in just before sending.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::stream::BoxStream;
use http_body_util::Full;
use hyper::body::{Body, Frame, SizeHint};
use parking_lot::Mutex;

use super::Response;

/// A stream in the extensions of a response, which must be `Clone` and `Sync`.
#[derive(Clone)]
struct AttachedStream(Arc<Mutex<Option<BoxStream<'static, Bytes>>>>);

/// Makes `stream` the body that is sent with `response`.
pub(crate) fn attach_stream(response: &mut Response, stream: BoxStream<'static, Bytes>) {
    response.extensions_mut().insert(AttachedStream(Arc::new(Mutex::new(Some(stream)))));
}

/// The body that hyper sends.
pub(crate) enum SentBody {
    Complete(Full<Bytes>),
    Streamed(BoxStream<'static, Bytes>),
}

/// Returns the response with its attached stream as the body, if it has one.
#[inline]
pub(crate) fn into_sent(mut response: Response) -> hyper::Response<SentBody> {
    let attached = response.extensions_mut().remove::<AttachedStream>();
    let stream = attached.and_then(|attached| attached.0.lock().take());
    response.map(|body| stream.map_or(SentBody::Complete(body), SentBody::Streamed))
}

impl Body for SentBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        match &mut *self {
            Self::Complete(body) => Pin::new(body).poll_frame(context),
            Self::Streamed(stream) => {
                stream.as_mut().poll_next(context).map(|chunk| chunk.map(Frame::data).map(Ok))
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Complete(body) => body.is_end_stream(),
            Self::Streamed(_) => false,
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Complete(body) => body.size_hint(),
            Self::Streamed(_) => SizeHint::default(),
        }
    }
}
