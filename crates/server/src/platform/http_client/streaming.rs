//! Request and response bodies that are too large to hold in memory.

use std::io;

use bytes::Bytes;
use futures_util::{Stream, TryStreamExt as _};
use http_body_util::StreamBody;
use hyper::body::Frame;

use super::{HttpClient, HttpError, HttpRequest, HttpResponse};

impl HttpClient {
    /// Like [`Self::send`], but sends `chunks` instead of the request's body. The caller sets the
    /// `Content-Length` header.
    ///
    /// # Errors
    /// Any [`HttpError`].
    pub(crate) async fn send_chunks(
        &self,
        request: HttpRequest<'_>,
        chunks: impl Stream<Item = io::Result<Bytes>> + Send + Sync + 'static,
    ) -> Result<HttpResponse, HttpError> {
        let HttpRequest { method, url, headers, timeout, .. } = request;
        let proxy = self.proxies.select(&url)?;
        let body = reqwest::Body::wrap(StreamBody::new(chunks.map_ok(Frame::data)));
        let mut request = self.inner.request(method, url).timeout(timeout).body(body);
        for (name, value) in headers {
            request = request.header(name, value.as_bytes());
        }
        match request.send().await {
            Ok(inner) => Ok(HttpResponse { inner, timeout }),
            Err(error) => Err(HttpError::classify(&error, proxy, timeout)),
        }
    }
}

impl HttpResponse {
    /// Reads the next part of the body. Returns `None` at its end.
    ///
    /// # Errors
    /// The request times out, or the connection fails.
    pub async fn next_chunk(&mut self) -> Result<Option<Bytes>, HttpError> {
        self.inner.chunk().await.map_err(|error| HttpError::classify(&error, None, self.timeout))
    }
}
