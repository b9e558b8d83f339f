//! Tests of notifications that are acknowledged, lost, dropped by the client, or no longer needed.

use prost::Message as _;
use quorate_core::key::{DataId, Group, NamespaceId};

use super::*;
use crate::grpc::wire::Payload;

/// A stub in which all configs exist and services have no instances.
struct Facts;

impl super::Facts for Facts {
    fn exists(&self, _: &Topic) -> bool {
        true
    }

    fn info(&self, _: &ServiceKey) -> Option<Bytes> {
        Some(Bytes::from_static(b"{}"))
    }
}

fn key(name: &str) -> GroupKey {
    let (group, data_id) = (Group::parse("G").unwrap(), DataId::parse(name).unwrap());
    GroupKey::new(&NamespaceId::public(), &group, &data_id)
}

fn body(message: Option<Message>) -> String {
    let message = message.expect("a push").whole().split_off(5);
    let body = Payload::decode(message).unwrap().body.expect("a body").value;
    String::from_utf8(body.to_vec()).unwrap()
}

#[test]
fn a_key_is_told_once_and_again_when_it_changed_meanwhile() {
    let (mut outbox, now) = (Outbox::default(), Instant::now());
    outbox.changed(&key("a"), TENANT_ABSENT);
    outbox.changed(&key("a"), TENANT_ABSENT);
    outbox.changed(&key("b"), TENANT_NAMED);
    assert_eq!(
        body(outbox.next(now, "", &Facts, || 1)),
        r#"{"headers":{},"requestId":"1","dataId":"a","group":"G","module":"config"}"#
    );
    assert_eq!(
        body(outbox.next(now, "", &Facts, || 2)),
        r#"{"headers":{},"requestId":"2","dataId":"b","group":"G","tenant":"public","module":"config"}"#
    );
    assert!(outbox.next(now, "", &Facts, || 3).is_none());
    outbox.changed(&key("a"), TENANT_ABSENT);
    assert!(outbox.next(now, "", &Facts, || 3).is_none(), "one at a time");
    outbox.acknowledged(1, true, now);
    assert!(body(outbox.next(now, "", &Facts, || 3)).contains("\"requestId\":\"3\""));
    outbox.acknowledged(3, true, now);
    outbox.acknowledged(2, true, now);
    assert_eq!(outbox.len(), 0);
}

#[test]
fn who_acknowledges_and_does_not_act_is_told_again() {
    let mut outbox = Outbox { is_forgetful: true, ..Outbox::default() };
    let mut now = Instant::now();
    let sent = |outbox: &mut Outbox, now: &mut Instant, seconds| {
        let (mut count, mut id) = (0, 100);
        for _ in 0..seconds {
            while outbox.next(*now, "", &Facts, || id).is_some() {
                outbox.acknowledged(id, true, *now);
                assert_eq!((outbox.len(), outbox.is_waiting(&key("a"))), (0, false));
                (count, id) = (count + 1, id + 1);
            }
            *now += Duration::from_secs(1);
            outbox.tell_again(*now);
        }
        count
    };
    outbox.changed(&key("a"), TENANT_ABSENT);
    assert_eq!(sent(&mut outbox, &mut now, 30), 3, "it never listens again");
    outbox.changed(&key("a"), TENANT_ABSENT);
    assert_eq!(sent(&mut outbox, &mut now, 1), 1);
    outbox.changed(&key("a"), TENANT_ABSENT);
    assert_eq!(sent(&mut outbox, &mut now, 2), 2, "a new change resets the count");
    outbox.acted(&key("a"));
    assert_eq!(sent(&mut outbox, &mut now, 30), 0);
    // The client may act before its acknowledgment arrives.
    outbox.changed(&key("a"), TENANT_ABSENT);
    assert!(outbox.next(now, "", &Facts, || 7).is_some());
    outbox.acted(&key("a"));
    outbox.acknowledged(7, true, now);
    assert!(outbox.notices.is_empty());
}

#[test]
fn what_is_not_acknowledged_is_tried_again_and_then_given_up() {
    let (mut outbox, start) = (Outbox::default(), Instant::now());
    outbox.changed(&key("a"), TENANT_ABSENT);
    let mut now = start;
    let mut sent = 0;
    for _ in 0..4000 {
        if outbox.next(now, "", &Facts, || sent + 1).is_some() {
            sent += 1;
        }
        now += Duration::from_secs(1);
        if let (Verdict::GiveUp(why), _) = outbox.look(now, now, "", || 0) {
            assert_eq!((why, sent), ("change notifications were not acknowledged", 50));
            return;
        }
    }
    panic!("the connection was never closed");
}

#[test]
fn each_change_is_tried_anew() {
    let (mut outbox, mut now) = (Outbox::default(), Instant::now());
    for second in 0..4000 {
        if second % 60 == 0 {
            outbox.changed(&key("a"), TENANT_ABSENT);
        }
        outbox.next(now, "", &Facts, || second);
        now += Duration::from_secs(1);
        assert_eq!(outbox.look(now, now, "", || 0).0, Verdict::Fine, "{second}");
    }
}

#[test]
fn a_client_may_take_one_notice_at_a_time() {
    let mut outbox = Outbox { is_one_by_one: true, ..Outbox::default() };
    let now = Instant::now();
    for name in ["a", "b", "c"] {
        outbox.changed(&key(name), TENANT_ABSENT);
    }
    assert!(body(outbox.next(now, "", &Facts, || 1)).contains("\"a\""));
    assert!(outbox.next(now, "", &Facts, || 2).is_none());
    outbox.acknowledged(1, true, now);
    assert!(body(outbox.next(now, "", &Facts, || 2)).contains("\"b\""));
    // A lost notification delays the next one only until its timeout.
    let later = now + NOTICE_LIMIT;
    outbox.look(later, later, "", || 0);
    assert!(body(outbox.next(later, "", &Facts, || 3)).contains("\"c\""));
}

#[test]
fn an_idle_client_is_asked_whether_it_is_there() {
    let (mut outbox, start) = (Outbox::default(), Instant::now());
    let at = |seconds| start + Duration::from_secs(seconds);
    assert_eq!(outbox.look(at(19), start, "", || 7).0, Verdict::Fine);
    assert!(outbox.next(at(19), "", &Facts, || 0).is_none());
    assert_eq!(outbox.look(at(20), start, "", || 7).0, Verdict::Fine);
    let asked = body(outbox.next(at(20), "", &Facts, || 0));
    assert_eq!(asked, r#"{"headers":{},"requestId":"7","module":"internal"}"#);
    assert_eq!(outbox.look(at(24), start, "", || 8).0, Verdict::Fine);
    assert_eq!(
        outbox.look(at(25), start, "", || 8).0,
        Verdict::GiveUp("no response to the liveness check")
    );
    outbox.acknowledged(7, true, at(25));
    assert_eq!(outbox.look(at(26), at(25), "", || 8).0, Verdict::Fine);
}

#[test]
fn a_late_acknowledgement_is_not_of_what_changed_meanwhile() {
    for changes in [false, true] {
        let (mut outbox, now) = (Outbox::default(), Instant::now());
        let later = |seconds| now + Duration::from_secs(seconds);
        outbox.changed(&key("a"), TENANT_ABSENT);
        assert!(outbox.next(now, "", &Facts, || 1).is_some());
        if changes {
            outbox.changed(&key("a"), TENANT_ABSENT);
        }
        assert_eq!(outbox.look(later(3), later(3), "", || 0), (Verdict::Fine, 1));
        outbox.acknowledged(1, true, later(4));
        assert_eq!(outbox.look(later(9), later(9), "", || 0), (Verdict::Fine, 0));
        assert_eq!(outbox.next(later(9), "", &Facts, || 2).is_some(), changes);
    }
}

#[test]
fn an_acknowledgement_is_of_one_push() {
    let (mut outbox, now) = (Outbox::default(), Instant::now());
    let later = |seconds| now + Duration::from_secs(seconds);
    outbox.changed(&key("a"), TENANT_ABSENT);
    assert!(outbox.next(now, "", &Facts, || 1).is_some());
    outbox.changed(&key("a"), TENANT_ABSENT);
    outbox.look(later(3), later(3), "", || 0);
    outbox.look(later(5), later(5), "", || 0);
    assert!(outbox.next(later(5), "", &Facts, || 2).is_some());
    outbox.acknowledged(1, true, later(6));
    outbox.acknowledged(2, false, later(6));
    outbox.look(later(20), later(20), "", || 0);
    assert!(outbox.next(later(20), "", &Facts, || 3).is_some(), "the second push was rejected");
    outbox.acknowledged(3, true, later(20));
    assert!(outbox.notices.is_empty() && outbox.sent.is_empty());
}
