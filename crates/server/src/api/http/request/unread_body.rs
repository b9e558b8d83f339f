//! Decides whether a connection stays usable after a response to a request whose body is unread.
//!
//! hyper discards an unread body only if one read completes it. Otherwise it closes the connection,
//! usually after it has sent a response that does not say so, and the client's next request fails.
//! So a small body is discarded here, and any other gets `Connection: close`.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt as _;
use hyper::Request;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use hyper::header::{CONNECTION, EXPECT};
use parking_lot::Mutex;
use tokio::time::timeout;

use crate::api::http::response::{Response, announce_close};

/// Maximum number of bytes that are discarded to keep a connection.
const MAX_DISCARDED_BYTES: u64 = 64 << 10;
/// Maximum time for which a response waits for those bytes.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(1);

enum BodyProgress {
    Reading(Incoming),
    Complete,
    Failed,
}

/// A request body that the handler shares with a [`BodyWatch`]. `None` is an empty body.
pub(crate) struct WatchedBody(Option<Arc<Mutex<BodyProgress>>>);

/// The connection's view of a request body.
pub(crate) struct BodyWatch {
    body: WatchedBody,
    /// Whether the client sends the body only when asked, which reading it would do.
    expects_continue: bool,
}

/// Returns the request for the handler and, if it has a body, the watch for its response.
#[inline]
pub(crate) fn watch(request: Request<Incoming>) -> (Request<WatchedBody>, Option<BodyWatch>) {
    if request.body().is_end_stream() {
        return (request.map(|_| WatchedBody(None)), None);
    }
    let expects_continue = request.headers().contains_key(EXPECT);
    let request =
        request.map(|body| WatchedBody(Some(Arc::new(Mutex::new(BodyProgress::Reading(body))))));
    let body = WatchedBody(request.body().0.clone());
    (request, Some(BodyWatch { body, expects_continue }))
}

impl BodyWatch {
    pub(crate) fn is_unread(&self) -> bool {
        !self.body.is_end_stream()
    }

    /// Discards the rest of the body, or else makes the response close the connection.
    pub(crate) async fn settle(mut self, mut response: Response) -> Response {
        if self.is_unread() && !response.headers().contains_key(CONNECTION) {
            let is_discarded = !self.expects_continue
                && timeout(DISCARD_TIMEOUT, self.discard()).await.unwrap_or(false);
            if !is_discarded {
                announce_close(&mut response);
            }
        }
        response
    }

    /// Returns whether the body has ended within the limit.
    async fn discard(&mut self) -> bool {
        let mut discarded: u64 = 0;
        while discarded.saturating_add(self.body.size_hint().lower()) <= MAX_DISCARDED_BYTES {
            let Some(Ok(frame)) = self.body.frame().await else { break };
            discarded += frame.data_ref().map_or(0, Bytes::len) as u64;
        }
        !self.is_unread()
    }
}

impl Body for WatchedBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        let Some(shared) = &self.0 else { return Poll::Ready(None) };
        let mut progress = shared.lock();
        let BodyProgress::Reading(body) = &mut *progress else { return Poll::Ready(None) };
        let frame = ready!(Pin::new(&mut *body).poll_frame(context));
        // Dropping a complete body frees its channel, which a long poll would otherwise keep.
        match &frame {
            Some(Ok(_)) if !body.is_end_stream() => {}
            Some(Ok(_)) | None => *progress = BodyProgress::Complete,
            Some(Err(_)) => *progress = BodyProgress::Failed,
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.0.as_ref().is_none_or(|shared| matches!(*shared.lock(), BodyProgress::Complete))
    }

    fn size_hint(&self) -> SizeHint {
        match self.0.as_ref().map(|shared| shared.lock()).as_deref() {
            Some(BodyProgress::Reading(body)) => body.size_hint(),
            Some(BodyProgress::Complete | BodyProgress::Failed) | None => SizeHint::with_exact(0),
        }
    }
}
