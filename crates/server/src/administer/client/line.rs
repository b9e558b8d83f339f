//! A connection to a server, over which one request follows the other.

use std::pin::{Pin, pin};

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::Request;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};

/// A whole answer.
#[derive(Debug)]
pub(in crate::administer) struct Answer {
    pub(in crate::administer) status: u16,
    /// Of the state that was asked, where a node says it.
    pub(in crate::administer) revision: Option<u64>,
    pub(in crate::administer) body: Bytes,
}

/// See the module. It is driven only while somebody waits for something of it.
pub(super) struct Line {
    /// The address at its other end.
    pub(super) address: String,
    sender: SendRequest<Full<Bytes>>,
    connection: Pin<Box<dyn Future<Output = hyper::Result<()>>>>,
}

impl Line {
    pub(super) async fn new(
        address: String,
        stream: impl AsyncRead + AsyncWrite + Unpin + 'static,
    ) -> hyper::Result<Self> {
        let (sender, connection) = handshake(TokioIo::new(stream)).await?;
        Ok(Self { address, sender, connection: Box::pin(connection) })
    }

    /// Whether it can take another request: the other side may have ended it meanwhile.
    pub(super) async fn is_open(&mut self) -> bool {
        tokio::select! {
            biased;
            _ = &mut self.connection => false,
            ready = self.sender.ready() => ready.is_ok(),
        }
    }

    /// The answer, and the connection if it can be kept.
    pub(super) async fn ask(
        self,
        request: Request<Full<Bytes>>,
    ) -> hyper::Result<(Answer, Option<Self>)> {
        let Self { address, mut sender, mut connection } = self;
        let (answer, kept) = {
            let mut answered = pin!(async {
                let response = sender.send_request(request).await?;
                let status = response.status().as_u16();
                let revision = response.headers().get("quorate-revision");
                let revision = revision.and_then(|it| it.to_str().ok()?.parse().ok());
                let body = response.into_body().collect().await?.to_bytes();
                Ok::<_, hyper::Error>(Answer { status, revision, body })
            });
            // It may end before its last answer is looked at.
            tokio::select! {
                answer = &mut answered => (answer?, Some(connection)),
                ended = &mut connection => {
                    ended?;
                    // A request that it has not sent fails only with its drop.
                    drop(connection);
                    (answered.await?, None)
                }
            }
        };
        Ok((answer, kept.map(|connection| Self { address, sender, connection })))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    use super::*;

    /// As when a node stops right after an answer.
    #[tokio::test(start_paused = true)]
    async fn issue_13_a_request_fails_at_once_when_its_connection_has_just_ended() {
        // Which of request and connection is looked at first is drawn by lot.
        for _ in 0..40 {
            let (near, mut far) = duplex(1024);
            let line = Line::new(String::new(), near).await.unwrap();
            let answer = async {
                assert_ne!(far.read(&mut [0; 1024]).await.unwrap(), 0);
                far.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n").await.unwrap();
            };
            let (asked, ()) = tokio::join!(line.ask(Request::default()), answer);
            let mut line = asked.unwrap().1.expect("it is kept");
            assert!(line.is_open().await);
            drop(far);
            let asked = tokio::time::timeout(Duration::from_secs(1), line.ask(Request::default()));
            assert!(asked.await.expect("no wait").is_err());
        }
    }
}
