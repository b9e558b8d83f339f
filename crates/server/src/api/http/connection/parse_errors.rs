//! Adds error messages to hyper's responses to unparsable requests. hyper rejects those with a bare
//! status before any handler runs. All other output passes through, with small responses joined
//! into one write.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Pairs of the status line prefix of a bodyless hyper rejection, and the full response to send
/// instead.
const REPLACEMENTS: [(&[u8], &[u8]); 3] = [
    (
        b"HTTP/1.1 400 ",
        b"HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain;charset=UTF-8\r\nConnection: close\r\n\
        Content-Length: 114\r\n\r\n\
          caused: malformed HTTP request: in the URL, encode a quotation mark as %22, \
          a space as %20, < as %3C and > as %3E;",
    ),
    (
        b"HTTP/1.1 414 ",
        b"HTTP/1.1 414 URI Too Long\r\nContent-Type: text/plain;charset=UTF-8\r\nConnection: close\r\n\
        Content-Length: 87\r\n\r\n\
          caused: the URL exceeds 65534 bytes: send the parameters as a form in the request body;",
    ),
    (
        b"HTTP/1.1 431 ",
        b"HTTP/1.1 431 Request Header Fields Too Large\r\nContent-Type: text/plain;charset=UTF-8\r\n\
        Connection: close\r\nContent-Length: 64\r\n\r\n\
          caused: too many request headers, or the headers exceed 128 KiB;",
    ),
];

/// Maximum size in bytes of a response whose HTTP headers and body are joined into one write.
const SMALL_BYTES: usize = 1024;

/// Returns the replacement if `written` is one of hyper's bare rejections.
fn replacement_for(written: &[u8]) -> Option<&'static [u8]> {
    let (_, replacement) =
        REPLACEMENTS.into_iter().find(|(begin, _)| written.starts_with(begin))?;
    // Distinguish hyper's rejections from Quorate's own responses with the same status, which have
    // a content type or a body.
    let has = |line: &[u8]| written.windows(line.len()).any(|part| part.eq_ignore_ascii_case(line));
    (has(b"\r\ncontent-length: 0\r\n") && !has(b"\r\ncontent-type:")).then_some(replacement)
}

/// A stream that replaces hyper's bare rejections with responses that have a message.
#[derive(Debug)]
pub(super) struct ErrorBodyStream<S> {
    stream: S,
    /// The unsent part of the current replacement.
    remaining: &'static [u8],
}

impl<S: AsyncWrite + Unpin> ErrorBodyStream<S> {
    pub(super) const fn new(stream: S) -> Self {
        Self { stream, remaining: &[] }
    }

    /// Sends the replacement. Reports `instead_of`, the length of the original rejection, as the
    /// number of bytes written, so that hyper considers its response sent.
    fn write_replacement(
        &mut self,
        context: &mut Context<'_>,
        instead_of: usize,
    ) -> Poll<io::Result<usize>> {
        while !self.remaining.is_empty() {
            let sent = ready!(Pin::new(&mut self.stream).poll_write(context, self.remaining))?;
            if sent == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.remaining = self.remaining.get(sent..).unwrap_or_default();
        }
        Poll::Ready(Ok(instead_of))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ErrorBodyStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, into)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for ErrorBodyStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        written: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.remaining.is_empty() {
            match replacement_for(written) {
                Some(replacement) => self.remaining = replacement,
                None => return Pin::new(&mut self.stream).poll_write(context, written),
            }
        }
        self.write_replacement(context, written.len())
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        written: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut filled = written.iter().filter(|part| !part.is_empty());
        // hyper passes a response's headers and its body as separate slices.
        match (filled.next(), filled.next(), filled.next()) {
            (Some(head), None, _) => self.poll_write(context, head),
            (Some(head), Some(body), None) if head.len() + body.len() <= SMALL_BYTES => {
                // Copying is faster than a vectored write of two slices.
                let mut joined = [0; SMALL_BYTES];
                let (into, rest) = joined.split_at_mut(head.len());
                into.copy_from_slice(head);
                rest.split_at_mut(body.len()).0.copy_from_slice(body);
                let joined = joined.get(..head.len() + body.len()).unwrap_or_default();
                Pin::new(&mut self.stream).poll_write(context, joined)
            }
            _ => Pin::new(&mut self.stream).poll_write_vectored(context, written),
        }
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;

    use super::*;

    #[test]
    fn replacements_are_well_formed() {
        for (begin, replacement) in REPLACEMENTS {
            let text = std::str::from_utf8(replacement).unwrap();
            let (head, body) = text.split_once("\r\n\r\n").unwrap();
            assert!(
                head.contains(&format!("Content-Length: {}", body.len())),
                "{}: {text}",
                body.len()
            );
            assert!(
                replacement.starts_with(begin)
                    && body.starts_with("caused: ")
                    && !body.contains("  "),
                "{text}"
            );
            assert_eq!(replacement_for(replacement), None);
        }
    }

    /// A writer that accepts only the first slice of a vectored write.
    #[derive(Default)]
    struct OnePart(Vec<u8>);

    impl AsyncWrite for OnePart {
        fn poll_write(
            mut self: Pin<&mut Self>,
            _: &mut Context<'_>,
            written: &[u8],
        ) -> Poll<io::Result<usize>> {
            self.0.extend_from_slice(written);
            Poll::Ready(Ok(written.len()))
        }

        fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }

        fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }
    }

    #[tokio::test]
    async fn small_responses_use_one_write() {
        let head = b"HTTP/1.1 200";
        for (body, written) in
            [(128, 140), (0, 12), (SMALL_BYTES - 12, SMALL_BYTES), (SMALL_BYTES, 12)]
        {
            let body = vec![b'a'; body];
            let mut stream = ErrorBodyStream::new(OnePart::default());
            let parts = [IoSlice::new(head), IoSlice::new(&body)];
            assert_eq!(stream.write_vectored(&parts).await.unwrap(), written, "{}", body.len());
            let joined = [&head[..], &body].concat();
            assert_eq!(stream.stream.0, joined[..written]);
        }
    }

    #[test]
    fn only_bare_rejections_are_replaced() {
        let bare = b"HTTP/1.1 400 Bad Request\r\nContent-Length: 0\r\nDate: x\r\n\r\n";
        assert!(replacement_for(bare).is_some());
        for other in [
            &b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n"[..],
            b"HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nContent-Length: 0\r\n\r\n",
            b"HTTP/1.1 400 Bad Request\r\nContent-Length: 5\r\n\r\n",
        ] {
            assert_eq!(replacement_for(other), None);
        }
    }
}
