//! A long-lived gRPC connection with optional TLS. It performs the Java SDK's handshake and
//! acknowledges every push. Messages are searched rather than parsed, to leave the CPU to the
//! servers.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::mem::MaybeUninit;
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::task::{Poll, ready};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bytes::BytesMut;
use rustls::pki_types::ServerName;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::net::TcpSocket;
use tokio_rustls::TlsConnector;

use super::client::{message_from, read};
pub(crate) use super::decoder::Received;
use super::decoder::{Decoder, WINDOW_BYTES};
use super::raw_connection::{
    BIDI_STREAM_ID, DATA, END_HEADERS, END_STREAM, FIRST_UNARY_HEADERS, HEADERS, SETTINGS,
    STREAM_HEADERS, UNARY_HEADERS, WINDOW_UPDATE, frame,
};
use crate::http::GROUP;

/// Number of bytes at the start of a message that are searched for its type, request ID and service
/// name.
pub(crate) const HEAD_BYTES: usize = 512;
const READ_BYTES: usize = 64 * 1024;
/// HTTP/2's initial flow-control window and maximum frame size.
const DEFAULT_WINDOW_BYTES: u32 = 65_535;
const MAX_FRAME_BYTES: usize = 16 * 1024;
/// Time for which the Java SDK waits after the setup, if the server does not acknowledge setups.
const SETUP_DELAY: Duration = Duration::from_millis(100);
/// Time for which a closing session waits for the server to close its side.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The pushes that have their own response type, by the name without `Request` or `Response`.
const PUSH_TYPES: [&str; 3] = ["ConfigChangeNotify", "ClientDetection", "SetupAck"];

trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}
impl<S: AsyncRead + AsyncWrite + Send + Unpin> Socket for S {}

/// The settings of a client.
#[derive(Clone)]
pub(crate) struct Profile {
    pub(crate) tls: Option<TlsConnector>,
    /// Access token. Empty for anonymous requests.
    pub(crate) token: String,
    /// Maximum number of bytes to keep of each message.
    pub(crate) keep: usize,
    /// Timeouts of the handshake and of each later request.
    pub(crate) connect_timeout: Duration,
    pub(crate) request_timeout: Duration,
}

impl Profile {
    /// Returns the settings of an anonymous client without TLS that keeps whole messages.
    pub(crate) const fn plain(timeout: Duration) -> Self {
        Self {
            tls: None,
            token: String::new(),
            keep: usize::MAX,
            connect_timeout: timeout,
            request_timeout: timeout,
        }
    }
}

/// The application to which a connection belongs.
pub(crate) struct Identity {
    pub(crate) application: String,
    /// The address that the client reports as its own.
    pub(crate) address: Ipv4Addr,
    /// The source address of the connection, or `None` for the default one.
    pub(crate) source: Option<Ipv4Addr>,
}

pub(crate) struct Session {
    socket: Box<dyn Socket>,
    decoder: Decoder,
    write: BytesMut,
    next_stream: u32,
    client_ip: String,
    /// The headers of every request.
    headers: Vec<(&'static str, String)>,
    request_timeout: Duration,
    pushes: VecDeque<Received>,
    response: Option<Received>,
}

impl Session {
    /// Connects, sends Nacos's `ServerCheckRequest` and performs connection setup. `module` is
    /// `config` or `naming`.
    pub(crate) async fn connect(
        address: SocketAddr,
        module: &str,
        profile: &Profile,
    ) -> anyhow::Result<Self> {
        let application = "bench".to_owned();
        let identity = Identity { application, address: Ipv4Addr::LOCALHOST, source: None };
        Self::connect_as(&identity, address, module, profile).await
    }

    /// Like [`Self::connect`], for a specific application.
    pub(crate) async fn connect_as(
        identity: &Identity,
        address: SocketAddr,
        module: &str,
        profile: &Profile,
    ) -> anyhow::Result<Self> {
        let handshake = Box::pin(Self::handshake(identity, address, module, profile));
        tokio::time::timeout(profile.connect_timeout, handshake)
            .await
            .context("the handshake timed out")?
    }

    async fn handshake(
        identity: &Identity,
        address: SocketAddr,
        module: &str,
        profile: &Profile,
    ) -> anyhow::Result<Self> {
        let socket = TcpSocket::new_v4()?;
        // Close with a reset, so that TIME_WAIT does not use up the ephemeral ports.
        socket.set_zero_linger()?;
        socket.set_nodelay(true)?;
        if let Some(source) = identity.source {
            socket.bind((source, 0).into())?;
        }
        let stream = socket.connect(address).await?;
        let socket: Box<dyn Socket> = match &profile.tls {
            Some(tls) => Box::new(tls.connect(ServerName::try_from("localhost")?, stream).await?),
            None => Box::new(stream),
        };
        let mut write = BytesMut::from(&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..]);
        // Streams get the largest window, so that only the connection's window needs updates.
        frame(&mut write, SETTINGS, 0, 0, &[0, 4, 0x7f, 0xff, 0xff, 0xff]);
        frame(
            &mut write,
            WINDOW_UPDATE,
            0,
            0,
            &(WINDOW_BYTES - DEFAULT_WINDOW_BYTES).to_be_bytes(),
        );
        frame(&mut write, HEADERS, END_HEADERS, BIDI_STREAM_ID, STREAM_HEADERS);
        let application = &identity.application;
        let name_header = if module == "config" { "Client-AppName" } else { "app" };
        let mut headers = vec![(name_header, application.clone())];
        headers.extend((!profile.token.is_empty()).then(|| ("accessToken", profile.token.clone())));
        let mut session = Self {
            socket,
            decoder: Decoder::new(profile.keep),
            write,
            next_stream: 3,
            client_ip: identity.address.to_string(),
            headers,
            request_timeout: profile.request_timeout,
            pushes: VecDeque::new(),
            response: None,
        };
        let check = session.request("ServerCheckRequest", "{}".to_owned()).await?;
        let setup = format!(
            r#"{{"clientVersion":"Nacos-Java-Client:v2.5.1","abilityTable":{{}},"labels":{{"source":"sdk","module":"{module}","AppName":"{application}"}}}}"#
        );
        session.send_on_stream("ConnectionSetupRequest", setup);
        if check.find(r#""supportAbilityNegotiation":true"#).is_none() {
            session.flush().await?;
            tokio::time::sleep(SETUP_DELAY).await;
            return Ok(session);
        }
        let push = session.next_push().await?;
        ensure!(push.find("SetupAckRequest").is_some(), "the server did not acknowledge the setup");
        Ok(session)
    }

    /// Sends a request and returns its successful response.
    pub(crate) async fn request(&mut self, kind: &str, body: String) -> anyhow::Result<Received> {
        let stream = self.next_stream;
        self.next_stream += 2;
        let headers = if stream == 3 { FIRST_UNARY_HEADERS } else { UNARY_HEADERS };
        frame(&mut self.write, HEADERS, END_HEADERS, stream, headers);
        let headers = self.headers.iter().map(|(name, value)| (*name, value.as_str()));
        let request = message_from(&self.client_ip, headers, kind, body);
        ensure!(request.len() <= MAX_FRAME_BYTES, "{kind} does not fit in one frame");
        frame(&mut self.write, DATA, END_STREAM, stream, &request);
        let deadline = tokio::time::Instant::now() + self.request_timeout;
        loop {
            // A response on another stream belongs to a request that timed out.
            if let Some(response) = self.response.take().filter(|it| it.stream == stream) {
                ensure!(
                    response.find(r#""resultCode":200"#).is_some(),
                    "{kind} failed: {}",
                    String::from_utf8_lossy(&response.bytes).escape_debug()
                );
                return Ok(response);
            }
            let received = tokio::time::timeout_at(deadline, self.receive()).await;
            received.with_context(|| format!("{kind} timed out"))??;
        }
    }

    /// Waits for the next push. Cancel safe.
    pub(crate) async fn next_push(&mut self) -> anyhow::Result<Received> {
        loop {
            if let Some(push) = self.pushes.pop_front() {
                return Ok(push);
            }
            self.receive().await?;
        }
    }

    /// Registers or deregisters an ephemeral instance. `action` is the request's `type` field, such
    /// as `registerInstance`.
    pub(crate) async fn update_instance(
        &mut self,
        action: &str,
        service: &str,
        number: u32,
        version: &str,
    ) -> anyhow::Result<()> {
        let ip = instance_ip(number);
        let body = format!(
            r#"{{"namespace":"public","groupName":"{GROUP}","serviceName":"{service}","type":"{action}","instance":{{"ip":"{ip}","port":8080,"ephemeral":true,"healthy":true,"enabled":true,"weight":1.0,"clusterName":"DEFAULT","metadata":{{"version":"{version}"}}}}}}"#
        );
        self.request("InstanceRequest", body).await.map(drop)
    }

    /// Subscribes to a service. The response contains its instance list.
    pub(crate) async fn subscribe(&mut self, service: &str) -> anyhow::Result<Received> {
        let body = format!(
            r#"{{"namespace":"public","groupName":"{GROUP}","serviceName":"{service}","subscribe":true,"clusters":""}}"#
        );
        self.request("SubscribeServiceRequest", body).await
    }

    /// Queries a service's instance list.
    pub(crate) async fn query(&mut self, service: &str) -> anyhow::Result<Received> {
        let body =
            format!(r#"{{"namespace":"public","groupName":"{GROUP}","serviceName":"{service}"}}"#);
        self.request("ServiceQueryRequest", body).await
    }

    /// Ends the push stream and closes the connection, as the SDK does when it shuts down. Dropping
    /// a session resets the connection instead.
    pub(crate) async fn close(mut self) -> anyhow::Result<()> {
        frame(&mut self.write, DATA, END_STREAM, BIDI_STREAM_ID, &[]);
        self.flush().await?;
        self.socket.shutdown().await?;
        // The server may close its side, reset it or keep it open. None of these is an error.
        let mut sink = tokio::io::sink();
        let drained = tokio::io::copy(&mut self.socket, &mut sink);
        drop(tokio::time::timeout(CLOSE_TIMEOUT, drained).await);
        Ok(())
    }

    fn send_on_stream(&mut self, kind: &str, body: String) {
        let message = message_from(&self.client_ip, None, kind, body);
        frame(&mut self.write, DATA, 0, BIDI_STREAM_ID, &message);
    }

    async fn flush(&mut self) -> anyhow::Result<()> {
        self.socket.write_all_buf(&mut self.write).await?;
        Ok(self.socket.flush().await?)
    }

    /// Sends the buffered output and reads once. Cancel safe.
    async fn receive(&mut self) -> anyhow::Result<()> {
        self.flush().await?;
        poll_fn(|context| {
            let mut space = [const { MaybeUninit::uninit() }; READ_BYTES];
            let mut read = ReadBuf::uninit(&mut space);
            ready!(Pin::new(&mut self.socket).poll_read(context, &mut read))?;
            if read.filled().is_empty() {
                return Poll::Ready(Err(anyhow::anyhow!("the server closed the connection")));
            }
            Poll::Ready(self.decoder.feed(read.filled(), &mut self.write))
        })
        .await?;
        while let Some(received) = self.decoder.messages.pop_front() {
            if received.stream != BIDI_STREAM_ID {
                self.response = Some(received);
                continue;
            }
            if let Some(id) = received.text_after(r#""requestId":""#) {
                let kind = PUSH_TYPES.into_iter().find(|kind| received.has_type(kind));
                self.send_on_stream(
                    &format!("{}Response", kind.unwrap_or("NotifySubscriber")),
                    format!(r#"{{"resultCode":200,"requestId":"{id}"}}"#),
                );
            }
            self.pushes.push_back(received);
        }
        Ok(())
    }
}

/// Returns the address of a numbered instance. Nothing connects to it.
pub(crate) fn instance_ip(number: u32) -> Ipv4Addr {
    Ipv4Addr::from_bits(Ipv4Addr::new(127, 128, 0, 0).to_bits() + number)
}

impl Received {
    /// Returns the offset after the first occurrence of `text` that starts within the message's
    /// first `HEAD_BYTES` bytes.
    fn find(&self, text: &str) -> Option<usize> {
        let mut windows = self.bytes.windows(text.len()).take(HEAD_BYTES);
        Some(windows.position(|window| window == text.as_bytes())? + text.len())
    }

    /// Returns whether the message's type starts with `prefix`. The type follows two field tags and
    /// two lengths, which take at most 5 bytes.
    fn has_type(&self, prefix: &str) -> bool {
        self.bytes.windows(prefix.len()).take(6).any(|window| window == prefix.as_bytes())
    }

    /// Parses the JSON body. The session's `Profile::keep` must not have truncated it.
    pub(crate) fn parse<T: DeserializeOwned>(&self) -> anyhow::Result<T> {
        let (_, body) = read(self.bytes.as_slice())?;
        Ok(serde_json::from_slice(&body)?)
    }

    /// Returns the text between `prefix` and the next quote.
    pub(crate) fn text_after(&self, prefix: &str) -> Option<&str> {
        let rest = self.bytes.get(self.find(prefix)?..)?;
        std::str::from_utf8(rest.split(|byte| *byte == b'"').next()?).ok()
    }

    /// Returns the number of bytes from the start of the instance list to the end of the message,
    /// or `None` if the message has no instance list.
    pub(crate) fn list_bytes(&self) -> Option<usize> {
        Some(self.length - self.find(r#""serviceInfo":"#)?)
    }

    /// Parses the instance list. This requires the whole message, so the session's `Profile::keep`
    /// must not have truncated it.
    pub(crate) fn hosts(&self) -> anyhow::Result<Vec<ListedHost>> {
        #[derive(serde::Deserialize)]
        struct ServiceInfo {
            hosts: Vec<ListedHost>,
        }
        let list = self.find(r#""serviceInfo":"#).and_then(|at| self.bytes.get(at..));
        let mut values = serde_json::Deserializer::from_slice(list.context("no instance list")?)
            .into_iter::<ServiceInfo>();
        Ok(values.next().context("no instance list")??.hosts)
    }
}

/// One instance in a service's instance list.
#[derive(serde::Deserialize)]
pub(crate) struct ListedHost {
    pub(crate) ip: Ipv4Addr,
    pub(crate) port: u16,
    pub(crate) weight: f64,
    pub(crate) healthy: bool,
    pub(crate) metadata: HostMetadata,
}

#[derive(serde::Deserialize)]
pub(crate) struct HostMetadata {
    pub(crate) version: String,
}
