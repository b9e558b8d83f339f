//! Tests of notifications that are acknowledged, lost, dropped by the client, or no longer needed.

use prost::Message as _;
use quorate_core::key::{DataId, Group, NamespaceId};

use super::*;
use crate::api::grpc::payload::Payload;

/// A stub in which all configs exist and services have no instances.
struct StubSource;

impl super::PushSource for StubSource {
    fn exists(&self, _: &Topic) -> bool {
        true
    }

    fn info(&self, _: &ServiceKey) -> Option<Bytes> {
        Some(Bytes::from_static(b"{}"))
    }
}

fn key(name: &str) -> GroupKey {
    let group = Group::parse("G").unwrap();
    let data_id = DataId::parse(name).unwrap();
    GroupKey::new(&NamespaceId::public(), &group, &data_id)
}

fn body(message: Option<Message>) -> String {
    let message = message.expect("a push").into_bytes().split_off(5);
    let body = Payload::decode(message).unwrap().body.expect("a body").value;
    String::from_utf8(body.to_vec()).unwrap()
}

#[test]
fn key_is_pushed_once_and_again_after_new_change() {
    let mut outbox = Outbox::default();
    let now = Instant::now();
    outbox.changed(&key("a"), TENANT_ABSENT);
    outbox.changed(&key("a"), TENANT_ABSENT);
    outbox.changed(&key("b"), TENANT_NAMED);
    assert_eq!(
        body(outbox.next(now, "", &StubSource, || 1)),
        r#"{"headers":{},"requestId":"1","dataId":"a","group":"G","module":"config"}"#
    );
    assert_eq!(
        body(outbox.next(now, "", &StubSource, || 2)),
        r#"{"headers":{},"requestId":"2","dataId":"b","group":"G","tenant":"public","module":"config"}"#
    );
    assert!(outbox.next(now, "", &StubSource, || 3).is_none());
    outbox.changed(&key("a"), TENANT_ABSENT);
    assert!(outbox.next(now, "", &StubSource, || 3).is_none(), "one at a time");
    outbox.acknowledged(1, true, now);
    assert!(body(outbox.next(now, "", &StubSource, || 3)).contains("\"requestId\":\"3\""));
    outbox.acknowledged(3, true, now);
    outbox.acknowledged(2, true, now);
    assert_eq!(outbox.len(), 0);
}

#[test]
fn client_that_acknowledges_without_acting_is_renotified() {
    let mut outbox = Outbox { drops_notifications: true, ..Outbox::default() };
    let mut now = Instant::now();
    let sent = |outbox: &mut Outbox, now: &mut Instant, seconds| {
        let mut count = 0;
        let mut id = 100;
        for _ in 0..seconds {
            while outbox.next(*now, "", &StubSource, || id).is_some() {
                outbox.acknowledged(id, true, *now);
                assert_eq!((outbox.len(), outbox.is_pending(&key("a"))), (0, false));
                count += 1;
                id += 1;
            }
            *now += Duration::from_secs(1);
            outbox.renotify(*now);
        }
        count
    };
    outbox.changed(&key("a"), TENANT_ABSENT);
    assert_eq!(sent(&mut outbox, &mut now, 600), 9, "it never listens again");
    outbox.changed(&key("a"), TENANT_ABSENT);
    assert_eq!(sent(&mut outbox, &mut now, 1), 1);
    outbox.changed(&key("a"), TENANT_ABSENT);
    assert_eq!(sent(&mut outbox, &mut now, 2), 2, "a new change resets the count");
    outbox.acted(&key("a"));
    assert_eq!(sent(&mut outbox, &mut now, 30), 0);
    // The client may read the config before its acknowledgment reaches the server.
    outbox.changed(&key("a"), TENANT_ABSENT);
    assert!(outbox.next(now, "", &StubSource, || 7).is_some());
    outbox.acted(&key("a"));
    outbox.acknowledged(7, true, now);
    assert!(outbox.notifications.is_empty());
}

#[test]
fn late_acknowledgment_ends_retries_unless_the_client_drops_notifications() {
    for drops_notifications in [false, true] {
        let mut outbox = Outbox { drops_notifications, ..Outbox::default() };
        let start = Instant::now();
        outbox.changed(&key("a"), TENANT_ABSENT);
        assert!(outbox.next(start, "", &StubSource, || 1).is_some());
        let late = start + ACK_TIMEOUT;
        let retry = start + ACK_TIMEOUT + RETRY_STEP;
        outbox.check_timeouts(late, late, "", || 2);
        outbox.acknowledged(1, true, late);
        outbox.check_timeouts(retry, retry, "", || 3);
        assert_eq!(outbox.next(retry, "", &StubSource, || 4).is_some(), drops_notifications);
    }
}

#[test]
fn unacknowledged_push_is_retried_until_connection_closes() {
    let mut outbox = Outbox::default();
    let start = Instant::now();
    outbox.changed(&key("a"), TENANT_ABSENT);
    let mut now = start;
    let mut sent = 0;
    for _ in 0..4000 {
        if outbox.next(now, "", &StubSource, || sent + 1).is_some() {
            sent += 1;
        }
        now += Duration::from_secs(1);
        if let (ConnectionHealth::Close(reason), _) = outbox.check_timeouts(now, now, "", || 0) {
            assert_eq!((reason, sent), ("change notifications were not acknowledged", 50));
            return;
        }
    }
    panic!("the connection was never closed");
}

#[test]
fn new_change_resets_attempts() {
    let mut outbox = Outbox::default();
    let mut now = Instant::now();
    for second in 0..4000 {
        if second % 60 == 0 {
            outbox.changed(&key("a"), TENANT_ABSENT);
        }
        outbox.next(now, "", &StubSource, || second);
        now += Duration::from_secs(1);
        assert_eq!(
            outbox.check_timeouts(now, now, "", || 0).0,
            ConnectionHealth::Healthy,
            "{second}"
        );
    }
}

#[test]
fn serial_client_gets_one_push_at_a_time() {
    let mut outbox = Outbox { one_push_at_a_time: true, ..Outbox::default() };
    let now = Instant::now();
    for name in ["a", "b", "c"] {
        outbox.changed(&key(name), TENANT_ABSENT);
    }
    assert!(body(outbox.next(now, "", &StubSource, || 1)).contains("\"a\""));
    assert!(outbox.next(now, "", &StubSource, || 2).is_none());
    outbox.acknowledged(1, true, now);
    assert!(body(outbox.next(now, "", &StubSource, || 2)).contains("\"b\""));
    // A lost notification delays the next one only until its timeout.
    let later = now + ACK_TIMEOUT;
    outbox.check_timeouts(later, later, "", || 0);
    assert!(body(outbox.next(later, "", &StubSource, || 3)).contains("\"c\""));
}

#[test]
fn idle_client_gets_liveness_check() {
    let mut outbox = Outbox::default();
    let start = Instant::now();
    let at = |seconds| start + Duration::from_secs(seconds);
    assert_eq!(outbox.check_timeouts(at(19), start, "", || 7).0, ConnectionHealth::Healthy);
    assert!(outbox.next(at(19), "", &StubSource, || 0).is_none());
    assert_eq!(outbox.check_timeouts(at(20), start, "", || 7).0, ConnectionHealth::Healthy);
    let asked = body(outbox.next(at(20), "", &StubSource, || 0));
    assert_eq!(asked, r#"{"headers":{},"requestId":"7","module":"internal"}"#);
    assert_eq!(outbox.check_timeouts(at(24), start, "", || 8).0, ConnectionHealth::Healthy);
    assert_eq!(
        outbox.check_timeouts(at(25), start, "", || 8).0,
        ConnectionHealth::Close("no response to the liveness check")
    );
    outbox.acknowledged(7, true, at(25));
    assert_eq!(outbox.check_timeouts(at(26), at(25), "", || 8).0, ConnectionHealth::Healthy);
}

#[test]
fn late_acknowledgment_does_not_cover_newer_change() {
    for changes in [false, true] {
        let mut outbox = Outbox::default();
        let now = Instant::now();
        let later = |seconds| now + Duration::from_secs(seconds);
        outbox.changed(&key("a"), TENANT_ABSENT);
        assert!(outbox.next(now, "", &StubSource, || 1).is_some());
        if changes {
            outbox.changed(&key("a"), TENANT_ABSENT);
        }
        assert_eq!(
            outbox.check_timeouts(later(3), later(3), "", || 0),
            (ConnectionHealth::Healthy, 1)
        );
        outbox.acknowledged(1, true, later(4));
        assert_eq!(
            outbox.check_timeouts(later(9), later(9), "", || 0),
            (ConnectionHealth::Healthy, 0)
        );
        assert_eq!(outbox.next(later(9), "", &StubSource, || 2).is_some(), changes);
    }
}

#[test]
fn acknowledgment_applies_to_one_push() {
    let mut outbox = Outbox::default();
    let now = Instant::now();
    let later = |seconds| now + Duration::from_secs(seconds);
    outbox.changed(&key("a"), TENANT_ABSENT);
    assert!(outbox.next(now, "", &StubSource, || 1).is_some());
    outbox.changed(&key("a"), TENANT_ABSENT);
    outbox.check_timeouts(later(3), later(3), "", || 0);
    outbox.check_timeouts(later(5), later(5), "", || 0);
    assert!(outbox.next(later(5), "", &StubSource, || 2).is_some());
    outbox.acknowledged(1, true, later(6));
    outbox.acknowledged(2, false, later(6));
    outbox.check_timeouts(later(20), later(20), "", || 0);
    assert!(
        outbox.next(later(20), "", &StubSource, || 3).is_some(),
        "the second push was rejected"
    );
    outbox.acknowledged(3, true, later(20));
    assert!(outbox.notifications.is_empty() && outbox.sent.is_empty());
}

/// A stub in which every service has a large list that ends with this version.
struct LargeSource(Option<&'static str>);

impl super::PushSource for LargeSource {
    fn exists(&self, _: &Topic) -> bool {
        true
    }

    fn info(&self, _: &ServiceKey) -> Option<Bytes> {
        Some(format!("\"{}{:>9}\"", " ".repeat(99_990), self.0?).into())
    }
}

#[test]
fn large_list_is_overtaken_and_sent_once_with_latest_content() {
    let mut outbox = Outbox::default();
    let now = Instant::now();
    let service = ServiceKey::new("public", "G", "large").unwrap();
    outbox.service_changed(&service);
    outbox.changed(&key("a"), TENANT_ABSENT);
    assert!(body(outbox.next(now, "", &LargeSource(Some("v1")), || 1)).contains("dataId"));
    outbox.service_changed(&service);
    assert!(outbox.next(now, "", &LargeSource(Some("v2")), || 2).is_none());
    assert_eq!(outbox.large_list_bytes(), Some(100_001));
    assert!(body(outbox.next_large_list(now, "", &LargeSource(Some("v2")), 3)).contains("v2"));
    assert_eq!(outbox.large_list_bytes(), None);
    outbox.acknowledged(1, true, now);
    outbox.acknowledged(3, true, now);
    assert_eq!(outbox.len(), 0);
}

#[test]
fn large_list_is_dropped_after_unsubscribe() {
    let mut outbox = Outbox::default();
    let now = Instant::now();
    outbox.service_changed(&ServiceKey::new("public", "G", "large").unwrap());
    assert!(outbox.next(now, "", &LargeSource(Some("v1")), || 1).is_none());
    assert_eq!(outbox.len(), 1);
    assert!(outbox.next_large_list(now, "", &LargeSource(None), 2).is_none());
    assert_eq!((outbox.len(), outbox.large_list_bytes()), (0, None));
}

#[test]
fn large_list_wakes_serial_client_after_other_push_times_out() {
    let mut outbox = Outbox { one_push_at_a_time: true, ..Outbox::default() };
    let now = Instant::now();
    outbox.service_changed(&ServiceKey::new("public", "G", "large").unwrap());
    outbox.changed(&key("a"), TENANT_ABSENT);
    assert!(body(outbox.next(now, "", &LargeSource(Some("v1")), || 1)).contains("dataId"));
    assert_eq!(outbox.large_list_bytes(), None);
    outbox.wait(Waker::noop());
    let later = now + ACK_TIMEOUT;
    outbox.check_timeouts(later, later, "", || 0);
    assert_eq!(outbox.large_list_bytes(), Some(100_001));
    assert!(outbox.waker.is_none(), "the stream was not woken");
}
