//! Tests that feed raw client frames to the HTTP/2 state machine.

use bytes::Bytes;
use proptest::prelude::*;

use super::frame::{MAX_PAYLOAD, kind};
use super::*;
use crate::grpc::status::GrpcCode;

/// `:method` POST, `:scheme` http, `:path` /p.
const ASK: &[u8] = b"\x83\x86\x04\x02/p";

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let mut bytes = BytesMut::new();
    frame::write(&mut bytes, kind, flags, stream, payload);
    bytes.to_vec()
}

fn ask(stream: u32) -> Vec<u8> {
    frame(kind::HEADERS, flag::END_HEADERS | flag::END_STREAM, stream, ASK)
}

fn more_credit(stream: u32, bytes: u32) -> Vec<u8> {
    frame(kind::WINDOW_UPDATE, 0, stream, &bytes.to_be_bytes())
}

/// Feeds bytes to the server and describes the resulting events.
fn told(http2: &mut Http2, bytes: &[u8]) -> Result<Vec<String>, Reason> {
    let (mut input, mut events) = (bytes, Vec::new());
    while let Some(event) = http2.receive(&mut input)? {
        events.push(match event {
            Event::Opened { stream, head, is_over } => {
                format!("{stream} opened {} {is_over}", head.path)
            }
            Event::Data { stream, bytes, is_over } => {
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
    let (out, mut frames) = (std::mem::take(&mut http2.out), Vec::new());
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
fn greeted() -> Http2 {
    let mut http2 = Http2::new();
    let greeting = [GREETING, &frame(kind::SETTINGS, 0, 0, &[])].concat();
    assert_eq!(told(&mut http2, &greeting), Ok(vec![]));
    let frames = written(&mut http2);
    assert_eq!(frames, [(4, 0, 0, 18), (8, 0, 0, 4), (4, 1, 0, 0)]);
    http2
}

#[test]
fn a_request_is_read_and_answered() {
    let mut http2 = greeted();
    // Headers in two frames, one of them padded, then a body in two frames, then trailers.
    let (begin, rest) = ASK.split_at(3);
    let padded = [&[2], begin, &[0, 0]].concat();
    let bytes = [
        frame(kind::HEADERS, flag::PADDED, 1, &padded),
        frame(kind::CONTINUATION, flag::END_HEADERS, 1, rest),
        frame(kind::DATA, 0, 1, b"hello"),
        frame(kind::DATA, flag::PADDED, 1, b"\x01you\0"),
        frame(kind::HEADERS, flag::END_HEADERS | flag::END_STREAM, 1, b""),
    ];
    let expected = ["1 opened /p false", "1 data 5 false", "1 data 3 false", "1 data 0 true"];
    assert_eq!(told(&mut http2, &bytes.concat()).unwrap(), expected);
    http2.answer(1, Bytes::from_static(b"answer").into());
    let frames = written(&mut http2);
    assert_eq!(frames, [(1, 4, 1, HEAD.len()), (0, 0, 1, 6), (1, 5, 1, ENDED_WELL.len())]);
    assert!(http2.is_idle());
    // The stream is closed, so another response and late client frames are harmless.
    http2.answer(1, Bytes::from_static(b"again").into());
    let late = [more_credit(1, 9), frame(kind::RST_STREAM, 0, 1, &[0; 4])].concat();
    assert_eq!(told(&mut http2, &late).unwrap(), ["1 reset"]);
    assert_eq!(written(&mut http2), []);
}

#[test]
fn a_refusal_has_a_head_and_stops_the_client() {
    let mut http2 = greeted();
    told(&mut http2, &frame(kind::HEADERS, flag::END_HEADERS, 1, ASK)).unwrap();
    http2.end(1, Err(Status::new(GrpcCode::Unimplemented, "no")));
    let frames = written(&mut http2);
    assert_eq!(frames.iter().map(|it| (it.0, it.1)).collect::<Vec<_>>(), [(1, 5), (3, 0)]);
}

#[test]
fn a_slow_reader_is_sent_what_it_takes() {
    let mut http2 = greeted();
    // A stream window of 100 bytes. The connection window keeps its initial size.
    let settings = frame(kind::SETTINGS, 0, 0, &[0, 4, 0, 0, 0, 100]);
    told(&mut http2, &[settings, ask(1), ask(3)].concat()).unwrap();
    http2.answer(1, vec![0; 300].into());
    http2.answer(3, vec![0; 70].into());
    let data = |frames: Vec<(u8, u8, u32, usize)>| {
        let data = frames.into_iter().filter(|frame| frame.0 == kind::DATA);
        data.map(|(.., stream, length)| (stream, length)).collect::<Vec<_>>()
    };
    assert_eq!(data(written(&mut http2)), [(1, 100), (3, 70)]);
    assert_eq!(http2.unsent(), 200);
    assert!(!http2.takes_more(1));
    assert_eq!(data(written(&mut http2)), []);
    told(&mut http2, &more_credit(1, 50)).unwrap();
    assert_eq!(data(written(&mut http2)), [(1, 50)]);
    // A stream's window may become negative.
    told(&mut http2, &frame(kind::SETTINGS, 0, 0, &[0, 4, 0, 0, 0, 10])).unwrap();
    told(&mut http2, &more_credit(1, 90)).unwrap();
    assert_eq!(data(written(&mut http2)), []);
    told(&mut http2, &more_credit(1, 1000)).unwrap();
    assert_eq!(data(written(&mut http2)), [(1, 150)]);
    assert!(http2.is_idle());
}

#[test]
fn large_answers_go_by_turns_and_within_bounds() {
    let mut http2 = greeted();
    let settings = frame(kind::SETTINGS, 0, 0, &[0, 4, 0x7f, 0, 0, 0]);
    told(&mut http2, &[settings, more_credit(0, 1 << 30), ask(1), ask(3)].concat()).unwrap();
    http2.answer(1, vec![0; 1 << 20].into());
    http2.answer(3, vec![0; 1 << 20].into());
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
fn a_client_may_send_on_as_it_is_read() {
    let mut http2 = greeted();
    told(&mut http2, &frame(kind::HEADERS, flag::END_HEADERS, 1, ASK)).unwrap();
    let data = frame(kind::DATA, 0, 1, &[0; MAX_PAYLOAD]);
    let (mut stream, mut connection) = (0, 0);
    for _ in 0..1000 {
        told(&mut http2, &data).unwrap();
        stream += written(&mut http2).iter().filter(|it| (it.0, it.2) == (8, 1)).count();
        connection += 1;
    }
    assert_eq!((stream, connection), (1000 / 8, 1000));
}

#[test]
fn who_breaks_the_rules_is_told_which() {
    let open = frame(kind::HEADERS, flag::END_HEADERS, 1, ASK);
    let begun = frame(kind::HEADERS, 0, 1, ASK);
    let with = |first: &[u8], then: Vec<u8>| [first, &then].concat();
    for (bytes, reason) in [
        (b"\xff\xff\xff\0\0\0\0\0\0".to_vec(), Reason::FrameSize),
        (frame(kind::DATA, 0, 1, b"x"), Reason::Protocol),
        (frame(kind::RST_STREAM, 0, 7, &[0; 4]), Reason::Protocol),
        (frame(kind::PING, 0, 0, &[0; 7]), Reason::FrameSize),
        (frame(kind::SETTINGS, 0, 0, &[0; 7]), Reason::FrameSize),
        (frame(kind::SETTINGS, 0, 0, &[0, 4, 0xff, 0, 0, 0]), Reason::FlowControl),
        (frame(kind::PUSH_PROMISE, 0, 1, &[0; 7]), Reason::Protocol),
        (frame(kind::CONTINUATION, 0, 1, ASK), Reason::Protocol),
        (more_credit(0, 0), Reason::Protocol),
        (more_credit(0, (1 << 31) - 1), Reason::FlowControl),
        (ask(2), Reason::Protocol),
        (ask(0), Reason::Protocol),
        (frame(kind::HEADERS, flag::END_HEADERS, 1, b"\xff"), Reason::Compression),
        (frame(kind::HEADERS, flag::PADDED, 1, b"\x05abc"), Reason::Protocol),
        (with(&begun, frame(kind::DATA, 0, 1, b"x")), Reason::Protocol),
        (with(&begun, frame(kind::CONTINUATION, 0, 3, b"x")), Reason::Protocol),
        (with(&open, open.clone()), Reason::Protocol),
        (with(&ask(1), frame(kind::DATA, 0, 1, b"x")), Reason::FlowControl),
    ] {
        assert_eq!(told(&mut greeted(), &bytes), Err(reason), "{bytes:x?}");
    }
    assert_eq!(told(&mut Http2::new(), b"GET / HTTP/1.1\r\n"), Err(Reason::Protocol));
}

#[test]
fn who_keeps_the_server_busy_for_nothing_is_stopped() {
    let opened = [ask(1), frame(kind::RST_STREAM, 0, 1, &[0; 4])].concat();
    let begun = frame(kind::HEADERS, 0, 1, ASK);
    for (what, first, flood) in [
        ("pings", vec![], frame(kind::PING, 0, 0, &[0; 8])),
        ("settings", vec![], frame(kind::SETTINGS, 0, 0, &[])),
        ("resets", opened, frame(kind::RST_STREAM, 0, 1, &[0; 4])),
        ("empty data", frame(kind::HEADERS, flag::END_HEADERS, 1, ASK), frame(0, 0, 1, &[])),
        ("an endless head", begun, frame(kind::CONTINUATION, 0, 1, &[])),
        ("priorities", vec![], frame(2, 0, 1, &[0; 5])),
    ] {
        let mut http2 = greeted();
        told(&mut http2, &first).unwrap();
        let times = (0..=MAX_USELESS).take_while(|_| told(&mut http2, &flood).is_ok()).count();
        assert!(times < MAX_USELESS as usize, "{what}: {times}");
    }
    // A large header block that continues in another frame.
    let mut http2 = greeted();
    told(&mut http2, &frame(kind::HEADERS, 0, 1, &[0x86; MAX_PAYLOAD])).unwrap();
    let more = frame(kind::CONTINUATION, 0, 1, &[0x86; 300]);
    assert_eq!(told(&mut http2, &more), Err(Reason::Calm));
}

#[test]
fn who_asks_and_gives_up_over_and_over_is_stopped() {
    let mut http2 = greeted();
    let mut asked = 0;
    let reset = |stream| [ask(stream), frame(kind::RST_STREAM, 0, stream, &[0; 4])].concat();
    while told(&mut http2, &reset(2 * asked + 1)).is_ok() {
        asked += 1;
    }
    assert!(asked <= MAX_USELESS / 2, "{asked}");
    // A client that waits for its responses is never stopped.
    let mut http2 = greeted();
    for number in 0..3 * MAX_USELESS {
        let stream = 2 * number + 1;
        told(&mut http2, &[ask(stream), frame(kind::PING, 0, 0, &[0; 8])].concat()).unwrap();
        http2.answer(stream, Bytes::from_static(b"x").into());
        http2.advance();
        http2.out.clear();
    }
}

#[test]
fn more_requests_than_may_be_are_refused() {
    let mut http2 = greeted();
    for stream in (1..).step_by(2).take(usize::from(MAX_STREAMS)) {
        assert_eq!(told(&mut http2, &ask(stream)).unwrap().len(), 1);
    }
    assert_eq!(told(&mut http2, &ask(3001)).unwrap(), Vec::<String>::new());
    assert_eq!(written(&mut http2), [(kind::RST_STREAM, 0, 3001, 4)]);
    // A request whose decoded headers exceed the limit is refused too.
    let mut http2 = greeted();
    let long = [&b"\x40\x01a\x7f\xa1\x1e"[..], &[b'x'; 4000], &[0xbe; 9]].concat();
    assert_eq!(told(&mut http2, &frame(kind::HEADERS, 5, 1, &long)), Ok(vec![]));
    assert_eq!(written(&mut http2), [(kind::RST_STREAM, 0, 1, 4)]);
}

/// Feeds bytes in chunks of the given size, and returns the events and any error.
fn fed(bytes: &[u8], piece: usize) -> (Vec<String>, Option<Reason>) {
    let (mut http2, mut events, mut rest) = (greeted(), Vec::new(), Vec::new());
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
    fn what_comes_in_pieces_is_the_same(
        frames in prop::collection::vec(
            (0_u8..11, any::<u8>(), 0_u32..8, prop::collection::vec(any::<u8>(), 0..40)),
            0..60,
        ),
        piece in 1_usize..50,
    ) {
        let frames = frames.iter().map(|(kind, flags, stream, payload)| {
            let payload = if *kind == kind::HEADERS { ASK } else { payload };
            frame(*kind, *flags, *stream, payload)
        });
        let bytes: Vec<u8> = frames.flatten().collect();
        prop_assert_eq!(fed(&bytes, piece), fed(&bytes, usize::MAX));
        fuzz(&bytes);
    }
}
