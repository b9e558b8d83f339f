//! The response future that hyper polls.

use std::convert::Infallible;
use std::mem;
use std::pin::Pin;
use std::task::{Context, Poll};

use hyper::Uri;

use super::response::Response;
use crate::app::App;

/// A response that is ready or pending. hyper reserves space for one in every connection, so the
/// pending future is boxed to keep this type small.
pub(crate) struct Answering(AnswerState);

enum AnswerState {
    Now(Option<Response>),
    Later(Pin<Box<dyn Future<Output = Response> + Send>>),
}

impl Answering {
    pub(super) const fn now(response: Response) -> Self {
        Self(AnswerState::Now(Some(response)))
    }

    pub(super) fn later(answer: impl Future<Output = Response> + Send + 'static) -> Self {
        Self(AnswerState::Later(Box::pin(answer)))
    }
}

impl Answering {
    /// Waits for the response.
    pub(super) async fn response(self) -> Response {
        match self.await {
            Ok(response) => response,
            Err(never) => match never {},
        }
    }

    /// Like [`Self::map`], for a change that needs the application state and the request path.
    /// Nearly all responses are ready, and are changed in place.
    #[inline]
    pub(super) fn change_at(
        &mut self,
        (app, uri): (&App, &Uri),
        change: fn(&App, &mut Response, &str),
    ) {
        match &mut self.0 {
            AnswerState::Now(None) => {}
            AnswerState::Now(Some(response)) => change(app, response, uri.path()),
            AnswerState::Later(_) => {
                // Cloning the URI would keep the whole read buffer alive while a long poll waits.
                let (app, path) = (app.clone(), uri.path().to_owned());
                if let AnswerState::Later(answer) =
                    mem::replace(&mut self.0, AnswerState::Now(None))
                {
                    *self = Self::later(async move {
                        let mut response = answer.await;
                        change(&app, &mut response, &path);
                        response
                    });
                }
            }
        }
    }

    /// Transforms the response once it is ready.
    pub(super) fn map(self, change: impl FnOnce(Response) -> Response + Send + 'static) -> Self {
        match self.0 {
            AnswerState::Now(response) => Self(AnswerState::Now(response.map(change))),
            AnswerState::Later(answer) => Self::later(async move { change(answer.await) }),
        }
    }
}

impl Future for Answering {
    type Output = Result<Response, Infallible>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        match &mut self.0 {
            AnswerState::Now(response) => {
                Poll::Ready(Ok(response.take().expect("the future is not polled after completion")))
            }
            AnswerState::Later(answer) => answer.as_mut().poll(context).map(Ok),
        }
    }
}
