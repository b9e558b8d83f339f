//! Tests that feed raw client frames to the HTTP/2 state machine.

use bytes::Bytes;
use proptest::prelude::*;

use super::super::status::GrpcCode;
use super::frame::{MAX_PAYLOAD, kind};
use super::*;

/// The HPACK-encoded request headers `:method: POST`, `:scheme: http` and `:path: /p`.
const REQUEST_HEADERS: &[u8] = b"\x83\x86\x04\x02/p";

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let mut bytes = BytesMut::new();
    frame::write(&mut bytes, kind, flags, stream, payload);
    bytes.to_vec()
}

fn request(stream: u32) -> Vec<u8> {
    frame(kind::HEADERS, flag::END_HEADERS | flag::END_STREAM, stream, REQUEST_HEADERS)
}

fn window_update(stream: u32, bytes: u32) -> Vec<u8> {
    frame(kind::WINDOW_UPDATE, 0, stream, &bytes.to_be_bytes())
}

/// Feeds bytes to the server and describes the resulting events.
fn feed(http2: &mut Http2, bytes: &[u8]) -> Result<Vec<String>, ErrorCode> {
    let mut input = bytes;
    let mut events = Vec::new();
    while let Some(event) = http2.receive(&mut input)? {
        events.push(match event {
            Event::Opened { stream, headers: head, end_stream: is_over } => {
                format!("{stream} opened {} {is_over}", head.path)
            }
            Event::Data { stream, bytes, end_stream: is_over } => {
                format!("{stream} data {} {is_over}", bytes.len())
            }
            Event::Reset { stream } => format!("{stream} reset"),
        });
    }
    assert!(input.is_empty(), "whole frames");
    Ok(events)
}

/// Returns the type, flags, stream and length of each frame that the server writes.
fn written(http2: &mut Http2) -> Vec<(u8, u8, u32, usize)> {
    http2.advance();
    let out = std::mem::take(&mut http2.out);
    let mut frames = Vec::new();
    let mut rest = &out[..];
    while let Some((&[_, high, low, kind, flags, _, b, c, d], payload)) =
        rest.split_first_chunk::<9>()
    {
        let length = usize::from(u16::from_be_bytes([high, low]));
        frames.push((kind, flags, u32::from_be_bytes([0, b, c, d]), length));
        rest = &payload[length..];
    }
    frames
}

/// Returns a server that has received the preface and written its settings.
fn connected() -> Http2 {
    let mut http2 = Http2::new();
    let preface = [PREFACE, &frame(kind::SETTINGS, 0, 0, &[])].concat();
    assert_eq!(feed(&mut http2, &preface), Ok(vec![]));
    let frames = written(&mut http2);
    assert_eq!(frames, [(4, 0, 0, 18), (8, 0, 0, 4), (4, 1, 0, 0)]);
    http2
}

#[test]
fn request_is_read_and_response_is_written() {
    let mut http2 = connected();
    // Headers in two frames, one of them padded, then a body in two frames, then trailers.
    let (begin, rest) = REQUEST_HEADERS.split_at(3);
    let padded = [&[2], begin, &[0, 0]].concat();
    let bytes = [
        frame(kind::HEADERS, flag::PADDED, 1, &padded),
        frame(kind::CONTINUATION, flag::END_HEADERS, 1, rest),
        frame(kind::DATA, 0, 1, b"hello"),
        frame(kind::DATA, flag::PADDED, 1, b"\x01you\0"),
        frame(kind::HEADERS, flag::END_HEADERS | flag::END_STREAM, 1, b""),
    ];
    let expected = ["1 opened /p false", "1 data 5 false", "1 data 3 false", "1 data 0 true"];
    assert_eq!(feed(&mut http2, &bytes.concat()).unwrap(), expected);
    http2.respond(1, Bytes::from_static(b"answer").into());
    let frames = written(&mut http2);
    assert_eq!(
        frames,
        [(1, 4, 1, RESPONSE_HEADERS.len()), (0, 0, 1, 6), (1, 5, 1, OK_TRAILERS.len())]
    );
    assert!(http2.is_idle());
    // The stream is closed, so another response and late client frames are harmless.
    http2.respond(1, Bytes::from_static(b"again").into());
    let late = [window_update(1, 9), frame(kind::RST_STREAM, 0, 1, &[0; 4])].concat();
    assert_eq!(feed(&mut http2, &late).unwrap(), ["1 reset"]);
    assert_eq!(written(&mut http2), []);
}

#[test]
fn error_status_sends_headers_and_resets_stream() {
    let mut http2 = connected();
    feed(&mut http2, &frame(kind::HEADERS, flag::END_HEADERS, 1, REQUEST_HEADERS)).unwrap();
    http2.end(1, Err(Status::new(GrpcCode::Unimplemented, "no")));
    let frames = written(&mut http2);
    assert_eq!(frames.iter().map(|it| (it.0, it.1)).collect::<Vec<_>>(), [(1, 5), (3, 0)]);
    // The rest of the request may already be in transit.
    let rest = [frame(kind::DATA, 0, 1, b"x"), headers(flag::END_STREAM, b"", &[])];
    assert_eq!(feed(&mut http2, &rest.concat()), Ok(vec![]));
    assert_eq!(written(&mut http2), []);
}

#[test]
fn response_respects_flow_control() {
    let mut http2 = connected();
    // Set the initial stream window to 100 bytes. The connection window keeps its size.
    let settings = frame(kind::SETTINGS, 0, 0, &[0, 4, 0, 0, 0, 100]);
    feed(&mut http2, &[settings, request(1), request(3)].concat()).unwrap();
    http2.respond(1, vec![0; 300].into());
    http2.respond(3, vec![0; 70].into());
    let data = |frames: Vec<(u8, u8, u32, usize)>| {
        let data = frames.into_iter().filter(|frame| frame.0 == kind::DATA);
        data.map(|(.., stream, length)| (stream, length)).collect::<Vec<_>>()
    };
    assert_eq!(data(written(&mut http2)), [(1, 100), (3, 70)]);
    assert_eq!(http2.unsent(), 200);
    assert!(!http2.can_send(1));
    assert_eq!(data(written(&mut http2)), []);
    feed(&mut http2, &window_update(1, 50)).unwrap();
    assert_eq!(data(written(&mut http2)), [(1, 50)]);
    // Lowering the initial window makes stream 1's window negative, so adding 90 bytes releases no
    // data.
    feed(&mut http2, &frame(kind::SETTINGS, 0, 0, &[0, 4, 0, 0, 0, 10])).unwrap();
    feed(&mut http2, &window_update(1, 90)).unwrap();
    assert_eq!(data(written(&mut http2)), []);
    feed(&mut http2, &window_update(1, 1000)).unwrap();
    assert_eq!(data(written(&mut http2)), [(1, 150)]);
    assert!(http2.is_idle());
}

#[test]
fn large_responses_are_interleaved_and_bounded() {
    let mut http2 = connected();
    let settings = frame(kind::SETTINGS, 0, 0, &[0, 4, 0x7f, 0, 0, 0]);
    feed(&mut http2, &[settings, window_update(0, 1 << 30), request(1), request(3)].concat())
        .unwrap();
    http2.respond(1, vec![0; 1 << 20].into());
    http2.respond(3, vec![0; 1 << 20].into());
    let mut sent = [0, 0];
    while !http2.is_idle() {
        http2.advance();
        assert!(http2.out.len() <= MAX_OUT + 2 * MAX_PAYLOAD, "{}", http2.out.len());
        for (kind, _, stream, length) in written(&mut http2) {
            if kind == kind::DATA {
                sent[usize::from(stream == 3)] += length;
            }
        }
        assert!(sent[0].abs_diff(sent[1]) <= 4 * MAX_PAYLOAD, "{sent:?}");
    }
    assert_eq!(sent, [1 << 20; 2]);
}

#[test]
fn receive_window_is_replenished() {
    let mut http2 = connected();
    feed(&mut http2, &frame(kind::HEADERS, flag::END_HEADERS, 1, REQUEST_HEADERS)).unwrap();
    let data = frame(kind::DATA, 0, 1, &[0; MAX_PAYLOAD]);
    let mut stream = 0;
    let mut connection = 0;
    for _ in 0..1000 {
        feed(&mut http2, &data).unwrap();
        stream += written(&mut http2).iter().filter(|it| (it.0, it.2) == (8, 1)).count();
        connection += 1;
    }
    assert_eq!((stream, connection), (1000 / 8, 1000));
}

#[test]
fn protocol_violation_returns_its_error_code() {
    let open = frame(kind::HEADERS, flag::END_HEADERS, 1, REQUEST_HEADERS);
    let started = frame(kind::HEADERS, 0, 1, REQUEST_HEADERS);
    let with = |first: &[u8], then: Vec<u8>| [first, &then].concat();
    for (bytes, reason) in [
        (b"\xff\xff\xff\0\0\0\0\0\0".to_vec(), ErrorCode::FrameSize),
        (frame(kind::DATA, 0, 1, b"x"), ErrorCode::Protocol),
        (frame(kind::RST_STREAM, 0, 7, &[0; 4]), ErrorCode::Protocol),
        (frame(kind::PING, 0, 0, &[0; 7]), ErrorCode::FrameSize),
        (frame(kind::SETTINGS, 0, 0, &[0; 7]), ErrorCode::FrameSize),
        (frame(kind::SETTINGS, 0, 0, &[0, 4, 0xff, 0, 0, 0]), ErrorCode::FlowControl),
        (frame(kind::PUSH_PROMISE, 0, 1, &[0; 7]), ErrorCode::Protocol),
        (frame(kind::CONTINUATION, 0, 1, REQUEST_HEADERS), ErrorCode::Protocol),
        (window_update(0, 0), ErrorCode::Protocol),
        (window_update(0, (1 << 31) - 1), ErrorCode::FlowControl),
        (request(2), ErrorCode::Protocol),
        (request(0), ErrorCode::Protocol),
        (frame(kind::HEADERS, flag::END_HEADERS, 1, b"\xff"), ErrorCode::Compression),
        (frame(kind::HEADERS, flag::PADDED, 1, b"\x05abc"), ErrorCode::Protocol),
        (with(&started, frame(kind::DATA, 0, 1, b"x")), ErrorCode::Protocol),
        (with(&started, frame(kind::CONTINUATION, 0, 3, b"x")), ErrorCode::Protocol),
        (with(&open, open.clone()), ErrorCode::Protocol),
        (with(&request(1), frame(kind::DATA, 0, 1, b"x")), ErrorCode::StreamClosed),
        (with(&request(1), request(1)), ErrorCode::StreamClosed),
        (with(&request(5), request(3)), ErrorCode::Protocol),
        (with(&request(3), window_update(2, 1)), ErrorCode::Protocol),
        (
            [open.clone(), frame(kind::RST_STREAM, 0, 1, &[0; 4]), request(1)].concat(),
            ErrorCode::Protocol,
        ),
        (frame(kind::SETTINGS, 0, 1, &[]), ErrorCode::Protocol),
        (frame(kind::SETTINGS, flag::ACK, 0, &[0; 6]), ErrorCode::FrameSize),
        (frame(kind::SETTINGS, 0, 0, &[0, 2, 0, 0, 0, 2]), ErrorCode::Protocol),
        (frame(kind::SETTINGS, 0, 0, &[0, 5, 0, 0, 0x3f, 0xff]), ErrorCode::Protocol),
        (frame(kind::SETTINGS, 0, 0, &[0, 5, 1, 0, 0, 0]), ErrorCode::Protocol),
        (frame(kind::PING, 0, 1, &[0; 8]), ErrorCode::Protocol),
        (frame(kind::PING, flag::ACK, 0, &[0; 7]), ErrorCode::FrameSize),
        (frame(kind::GOAWAY, 0, 1, &[0; 8]), ErrorCode::Protocol),
        (frame(kind::GOAWAY, 0, 0, &[0; 7]), ErrorCode::FrameSize),
        (frame(kind::PRIORITY, 0, 0, &[0, 0, 0, 1, 0]), ErrorCode::Protocol),
        (frame(kind::PRIORITY, 0, 1, &[0x80, 0, 0, 1, 0]), ErrorCode::Protocol),
        (frame(kind::PRIORITY, 0, 1, &[0; 4]), ErrorCode::FrameSize),
        (frame(kind::HEADERS, flag::PRIORITY, 1, &[0, 0, 0, 1, 0]), ErrorCode::Protocol),
    ] {
        assert_eq!(feed(&mut connected(), &bytes), Err(reason), "{bytes:x?}");
    }
    assert_eq!(feed(&mut Http2::new(), b"GET / HTTP/1.1\r\n"), Err(ErrorCode::Protocol));
}

/// Returns a HEADERS frame for stream 1 with the encoded fields `start`, followed by `fields`.
fn headers(flags: u8, start: &[u8], fields: &[(&str, &str)]) -> Vec<u8> {
    let mut block = start.to_vec();
    for (name, value) in fields {
        hpack::write(&mut block, name, value);
    }
    frame(kind::HEADERS, flag::END_HEADERS | flags, 1, &block)
}

/// Asserts that the frames reset stream 1, cancel its call, and leave the connection usable.
fn assert_stream_error(frames: &[&[u8]], reason: ErrorCode) {
    let mut http2 = connected();
    let events = feed(&mut http2, &frames.concat()).unwrap();
    assert!(events.last().is_none_or(|it| it == "1 reset"), "{events:?} {frames:x?}");
    assert!(http2.is_idle());
    let in_transit = [frame(kind::DATA, 0, 1, b"x"), headers(flag::END_STREAM, b"", &[])];
    assert_eq!(feed(&mut http2, &in_transit.concat()), Ok(vec![]));
    assert_eq!(http2.out, frame(kind::RST_STREAM, 0, 1, &(reason as u32).to_be_bytes()));
    assert_eq!(feed(&mut http2, &request(3)).unwrap(), ["3 opened /p true"]);
}

#[test]
fn malformed_headers_reset_only_their_stream() {
    for fields in [
        &[(":unknown", "x")][..],
        &[(":status", "200")],
        &[(":method", "POST")],
        &[(":scheme", "http")],
        &[(":path", "/p")],
        &[("a", "b"), (":authority", "x")],
        &[("Upper", "x")],
        &[("", "x")],
        &[("a b", "x")],
        &[("a", "x\r\ny")],
        &[("connection", "keep-alive")],
        &[("te", "trailers, deflate")],
        &[("content-length", "+1")],
        &[("content-length", "1"), ("content-length", "2")],
    ] {
        assert_stream_error(&[&headers(0, REQUEST_HEADERS, fields)], ErrorCode::Protocol);
    }
    // No method, no scheme, no path, and an empty path.
    for block in [&b"\x86\x84"[..], b"\x83\x84", b"\x83\x86", b"\x83\x86\x04\x00"] {
        assert_stream_error(&[&headers(0, block, &[])], ErrorCode::Protocol);
    }
}

#[test]
fn body_must_match_content_length() {
    let start = |flags| headers(flags, REQUEST_HEADERS, &[("content-length", "2")]);
    let last = frame(kind::DATA, flag::END_STREAM, 1, b"x");
    assert_stream_error(&[&start(flag::END_STREAM)], ErrorCode::Protocol);
    for next in [&last, &frame(kind::DATA, 0, 1, b"xyz"), &headers(flag::END_STREAM, b"", &[])] {
        assert_stream_error(&[&start(0), next], ErrorCode::Protocol);
    }
    let exact = [start(0), frame(kind::DATA, flag::PADDED, 1, b"\x01x\0"), last].concat();
    assert_eq!(feed(&mut connected(), &exact).unwrap()[2], "1 data 1 true");
}

#[test]
fn invalid_frame_on_stream_cancels_its_call() {
    let open = headers(0, REQUEST_HEADERS, &[]);
    assert_stream_error(&[&open, &request(1)], ErrorCode::Protocol);
    assert_stream_error(&[&open, &window_update(1, (1 << 31) - 1)], ErrorCode::FlowControl);
    let cancel = frame(kind::RST_STREAM, 0, 1, &[0; 4]);
    assert_stream_error(&[&open, &cancel, &frame(kind::DATA, 0, 1, b"x")], ErrorCode::StreamClosed);
}

#[test]
fn provoked_resets_close_connection() {
    let mut http2 = connected();
    let malformed = |number| frame(kind::HEADERS, flag::END_HEADERS, 2 * number + 1, b"\x83");
    let flood: Vec<u8> = (0..MAX_IDLE_FRAMES).flat_map(malformed).collect();
    assert_eq!(feed(&mut http2, &flood), Err(ErrorCode::EnhanceYourCalm));
}

#[test]
fn non_grpc_request_gets_415_after_it_ends() {
    let mut http2 = connected();
    feed(&mut http2, &headers(0, REQUEST_HEADERS, &[])).unwrap();
    http2.reject_non_grpc(1, Bytes::from("no").into(), Status::new(GrpcCode::Internal, "no"));
    assert_eq!(written(&mut http2), []);
    feed(&mut http2, &frame(kind::DATA, flag::END_STREAM, 1, b"x")).unwrap();
    http2.advance();
    let fields = loona_hpack::Decoder::new().decode(&http2.out[9..][..NOT_GRPC_HEADERS.len()]);
    assert_eq!(fields.unwrap()[0], (b":status".to_vec(), b"415".to_vec()));
    let frames: Vec<_> = written(&mut http2).iter().map(|it| (it.0, it.1)).collect();
    assert_eq!(frames, [(kind::HEADERS, 4), (kind::DATA, 0), (kind::HEADERS, 5)]);
}

#[test]
fn frame_flood_closes_connection() {
    let opened = [request(1), frame(kind::RST_STREAM, 0, 1, &[0; 4])].concat();
    let started = frame(kind::HEADERS, 0, 1, REQUEST_HEADERS);
    for (what, first, flood) in [
        ("pings", vec![], frame(kind::PING, 0, 0, &[0; 8])),
        ("settings", vec![], frame(kind::SETTINGS, 0, 0, &[])),
        ("resets", opened, frame(kind::RST_STREAM, 0, 1, &[0; 4])),
        (
            "empty data",
            frame(kind::HEADERS, flag::END_HEADERS, 1, REQUEST_HEADERS),
            frame(0, 0, 1, &[]),
        ),
        ("an endless head", started, frame(kind::CONTINUATION, 0, 1, &[])),
        ("priorities", vec![], frame(2, 0, 1, &[0; 5])),
    ] {
        let mut http2 = connected();
        feed(&mut http2, &first).unwrap();
        let times = (0..=MAX_IDLE_FRAMES).take_while(|_| feed(&mut http2, &flood).is_ok()).count();
        assert!(times < MAX_IDLE_FRAMES as usize, "{what}: {times}");
    }
    // A header block that exceeds the size limit only with its CONTINUATION frame is rejected.
    let mut http2 = connected();
    feed(&mut http2, &frame(kind::HEADERS, 0, 1, &[0x86; MAX_PAYLOAD])).unwrap();
    let more = frame(kind::CONTINUATION, 0, 1, &[0x86; 300]);
    assert_eq!(feed(&mut http2, &more), Err(ErrorCode::EnhanceYourCalm));
}

#[test]
fn rapid_reset_closes_connection() {
    let mut http2 = connected();
    let mut requests = 0;
    let reset = |stream| [request(stream), frame(kind::RST_STREAM, 0, stream, &[0; 4])].concat();
    while feed(&mut http2, &reset(2 * requests + 1)).is_ok() {
        requests += 1;
    }
    assert!(requests <= MAX_IDLE_FRAMES / 2, "{requests}");
    // A client that waits for each response never reaches the limit on idle frames.
    let mut http2 = connected();
    for number in 0..3 * MAX_IDLE_FRAMES {
        let stream = 2 * number + 1;
        feed(&mut http2, &[request(stream), frame(kind::PING, 0, 0, &[0; 8])].concat()).unwrap();
        http2.respond(stream, Bytes::from_static(b"x").into());
        http2.advance();
        http2.out.clear();
    }
}

#[test]
fn streams_beyond_limits_are_reset() {
    let mut http2 = connected();
    for stream in (1..).step_by(2).take(usize::from(MAX_STREAMS)) {
        assert_eq!(feed(&mut http2, &request(stream)).unwrap().len(), 1);
    }
    assert_eq!(feed(&mut http2, &request(3001)).unwrap(), Vec::<String>::new());
    assert_eq!(written(&mut http2), [(kind::RST_STREAM, 0, 3001, 4)]);
    // A request whose decoded headers exceed the limit is refused too.
    let mut http2 = connected();
    let long = [&b"\x40\x01a\x7f\xa1\x1e"[..], &[b'x'; 4000], &[0xbe; 9]].concat();
    assert_eq!(feed(&mut http2, &frame(kind::HEADERS, 5, 1, &long)), Ok(vec![]));
    assert_eq!(written(&mut http2), [(kind::RST_STREAM, 0, 1, 4)]);
}

/// Feeds bytes in chunks of the given size, and returns the events and any error.
fn feed_in_chunks(bytes: &[u8], piece: usize) -> (Vec<String>, Option<ErrorCode>) {
    let mut http2 = connected();
    let mut events = Vec::new();
    let mut rest = Vec::new();
    for piece in bytes.chunks(piece) {
        rest.extend_from_slice(piece);
        let mut input = &rest[..];
        loop {
            match http2.receive(&mut input) {
                Ok(None) => break,
                Ok(Some(event)) => events.push(format!("{event:?}")),
                Err(reason) => return (events, Some(reason)),
            }
        }
        rest = input.to_vec();
    }
    (events, None)
}

proptest! {
    /// Arbitrary frames give the same result however they are split.
    #[test]
    fn events_do_not_depend_on_chunking(
        frames in prop::collection::vec(
            (0_u8..11, any::<u8>(), 0_u32..8, prop::collection::vec(any::<u8>(), 0..40)),
            0..60,
        ),
        piece in 1_usize..50,
    ) {
        let frames = frames.iter().map(|(kind, flags, stream, payload)| {
            let payload = if *kind == kind::HEADERS { REQUEST_HEADERS } else { payload };
            frame(*kind, *flags, *stream, payload)
        });
        let bytes: Vec<u8> = frames.flatten().collect();
        prop_assert_eq!(feed_in_chunks(&bytes, piece), feed_in_chunks(&bytes, usize::MAX));
        fuzz(&bytes);
    }
}
