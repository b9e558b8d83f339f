//! Request and response bodies as streams of frames.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::Frame;
use tokio::sync::mpsc;
use tokio::time::sleep;
use tokio_util::sync::DropGuard;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::StdError;

/// The default maximum size of an HTTP/2 frame.
const FRAME_BYTES: usize = 16 << 10;

/// A frame, an error or the end of a body.
#[derive(Debug)]
pub(crate) enum Part {
    Frame(Frame<Bytes>),
    Failed(Status),
    End,
}

/// A reader that splits a body into its frames, followed by its end or an error.
pub(crate) struct Parts(Option<Body>);

impl Part {
    pub(crate) const fn read(body: Body) -> Parts {
        Parts(Some(body))
    }

    pub(crate) fn from_data(data: Bytes) -> Self {
        Self::Frame(Frame::data(data))
    }

    pub(crate) fn data(&self) -> Option<&Bytes> {
        match self {
            Self::Frame(frame) => frame.data_ref(),
            Self::Failed(_) | Self::End => None,
        }
    }

    /// Splits the data into HTTP/2 frames, each of which takes its time at this bandwidth.
    pub(crate) fn paced(self, bytes_per_second: Option<u32>) -> Vec<impl Future<Output = Self>> {
        let parts = match self.data().zip(bytes_per_second) {
            None => vec![self],
            Some((data, _)) => {
                data.chunks(FRAME_BYTES).map(|it| Self::from_data(data.slice_ref(it))).collect()
            }
        };
        let send = |part: Self| async move {
            if let Some((data, rate)) = part.data().zip(bytes_per_second) {
                sleep(Duration::from_secs(data.len() as u64) / rate).await;
            }
            part
        };
        parts.into_iter().map(send).collect()
    }

    pub(crate) const fn is_end(&self) -> bool {
        matches!(self, Self::End | Self::Failed(_))
    }
}

impl Parts {
    /// Returns the next part. The last one is `End` or `Failed`.
    pub(crate) async fn next(&mut self) -> Option<Part> {
        let body = self.0.as_mut()?;
        let part = match body.frame().await {
            Some(Ok(frame)) => return Some(Part::Frame(frame)),
            Some(Err(status)) => Part::Failed(status),
            None => Part::End,
        };
        self.0 = None;
        Some(part)
    }
}

/// A body received over the simulated network.
pub(crate) struct Incoming {
    parts: mpsc::Receiver<Result<Part, Status>>,
    ended: bool,
    guard: Option<DropGuard>,
}

impl Incoming {
    pub(crate) const fn new(parts: mpsc::Receiver<Result<Part, Status>>) -> Self {
        Self { parts, ended: false, guard: None }
    }

    /// Keeps `guard` alive until this body is dropped.
    pub(crate) fn with_guard(mut self, guard: DropGuard) -> Self {
        self.guard = Some(guard);
        self
    }
}

impl hyper::body::Body for Incoming {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if self.ended {
            return Poll::Ready(None);
        }
        let next = match self.parts.poll_recv(context) {
            Poll::Pending => return Poll::Pending,
            Poll::Ready(next) => next,
        };
        let frame = match next {
            Some(Ok(Part::Frame(frame))) => return Poll::Ready(Some(Ok(frame))),
            Some(Ok(Part::End)) => None,
            Some(Ok(Part::Failed(status)) | Err(status)) => Some(Err(status)),
            None => Some(Err(Status::unavailable("connection reset"))),
        };
        self.ended = true;
        Poll::Ready(frame)
    }
}

/// The buffered body of a unary call.
#[derive(Debug, Clone)]
pub(crate) struct BufferedBody(Bytes);

impl BufferedBody {
    pub(crate) async fn read(body: Body) -> Result<Self, StdError> {
        Ok(Self(body.collect().await?.to_bytes()))
    }

    pub(crate) fn into_body(self) -> Body {
        Body::new(http_body_util::Full::new(self.0))
    }
}
