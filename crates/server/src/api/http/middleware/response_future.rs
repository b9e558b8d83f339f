//! The response future that hyper polls.

use std::convert::Infallible;
use std::mem;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use hyper::Uri;

use crate::api::http::request::unread_body::BodyWatch;
use crate::api::http::response::Response;
use crate::api::http::response::stream::{SentBody, into_sent};
use crate::api::state::App;

/// A response that is ready or pending. hyper reserves space for one in every connection, so the
/// pending future is boxed to keep this type small.
pub(crate) struct ResponseFuture(ResponseState);

enum ResponseState {
    Ready(Option<Response>),
    Pending(Pin<Box<dyn Future<Output = Response> + Send>>),
}

impl ResponseFuture {
    pub(crate) const fn from_ready(response: Response) -> Self {
        Self(ResponseState::Ready(Some(response)))
    }

    pub(crate) fn pending(future: impl Future<Output = Response> + Send + 'static) -> Self {
        Self(ResponseState::Pending(Box::pin(future)))
    }
}

impl ResponseFuture {
    /// Waits for the response.
    pub(crate) async fn response(self) -> Response {
        match self.await {
            Ok(response) => response,
            Err(never) => match never {},
        }
    }

    /// Like [`Self::map`], for a transformation that needs the application state and the request
    /// path. A response that is already ready, as nearly all are, is changed in place.
    #[inline]
    pub(crate) fn map_in_place(
        &mut self,
        app: &App,
        uri: &Uri,
        change: fn(&App, &mut Response, &str),
    ) {
        match &mut self.0 {
            ResponseState::Ready(None) => {}
            ResponseState::Ready(Some(response)) => change(app, response, uri.path()),
            ResponseState::Pending(_) => {
                // Copy only the path. Cloning the URI would keep the whole read buffer alive while
                // a long poll waits.
                let app = app.clone();
                let path = uri.path().to_owned();
                if let ResponseState::Pending(future) =
                    mem::replace(&mut self.0, ResponseState::Ready(None))
                {
                    *self = Self::pending(async move {
                        let mut response = future.await;
                        change(&app, &mut response, &path);
                        response
                    });
                }
            }
        }
    }

    /// Transforms the response once it is ready.
    pub(crate) fn map(self, change: impl FnOnce(Response) -> Response + Send + 'static) -> Self {
        match self.0 {
            ResponseState::Ready(response) => Self(ResponseState::Ready(response.map(change))),
            ResponseState::Pending(future) => Self::pending(async move { change(future.await) }),
        }
    }
}

impl Future for ResponseFuture {
    type Output = Result<Response, Infallible>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        match &mut self.0 {
            ResponseState::Ready(response) => {
                Poll::Ready(Ok(response.take().expect("the future is not polled after completion")))
            }
            ResponseState::Pending(future) => future.as_mut().poll(context).map(Ok),
        }
    }
}

/// A [`ResponseFuture`] whose response has the body type that hyper sends.
pub(crate) struct SentResponseFuture {
    pub(crate) response: ResponseFuture,
    /// The request's body, if it has one.
    pub(crate) body: Option<BodyWatch>,
}

impl Future for SentResponseFuture {
    type Output = Result<hyper::Response<SentBody>, Infallible>;

    #[inline]
    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        loop {
            let Ok(response) = ready!(Pin::new(&mut self.response).poll(context));
            match self.body.take().filter(BodyWatch::is_unread) {
                Some(body) => self.response = ResponseFuture::pending(body.settle(response)),
                None => return Poll::Ready(Ok(into_sent(response))),
            }
        }
    }
}
