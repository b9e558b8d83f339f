//! Tests of permission patterns.

use super::*;

fn place(text: &str) -> Place<'_> {
    let mut parts = text.splitn(4, [':', '/']);
    let mut next = || parts.next().unwrap();
    let (namespace, group, kind) = (next(), next(), next());
    let all = [Kind::Config, Kind::Naming, Kind::Lock];
    let kind = all.into_iter().find(|known| known.name() == kind).unwrap();
    Place { namespace, group, kind, name: next() }
}

#[test]
fn patterns_grant_what_they_say_and_no_more() {
    for (resource, granted, denied) in [
        (
            "dev:*:*",
            "dev:G:config/a dev:G:naming/s dev:X:lock/l",
            "public:G:config/a dev2:G:config/a",
        ),
        (":*:*", "public:G:config/a", "dev:G:config/a"),
        ("*:*:*", "public:G:config/a dev:G:naming/s", ""),
        ("*", "public:G:config/a dev:G:naming/s", ""),
        ("dev:G1:config/*", "dev:G1:config/x", "dev:G1:naming/x dev:G2:config/x dev:G11:config/x"),
        (
            "dev:G1:config/app.yml",
            "dev:G1:config/app.yml",
            "dev:G1:config/appXyml dev:G1:config/app.ymlx",
        ),
        ("dev:G1:config/orders-*", "dev:G1:config/orders-a", "dev:G1:config/order"),
        (
            "dev:*:naming/com.x.*",
            "dev:G:naming/com.x.S",
            "dev:G:naming/com.y.S dev:G:config/com.x.S",
        ),
        ("d*:G*:*", "dev:G1:config/a", "public:G1:config/a dev:X:config/a"),
        ("dev:G1:*", "dev:G1:lock/a", "dev:G2:lock/a"),
        ("dev:.*:config/(a|b)", "", "dev:G:config/a"),
        ("dev", "", "dev:G:config/a"),
        ("dev:G:ai/x", "", "dev:G:config/x"),
        ("nacos/admin", "", "dev:G:config/x"),
        ("", "", "public:G:config/a"),
    ] {
        let mut rights = Rights::default();
        rights.grant(resource, "r");
        for (keys, want) in [(granted, true), (denied, false)] {
            for key in keys.split_whitespace() {
                assert_eq!(rights.may(Action::Read, place(key)), want, "{resource} {key}");
            }
        }
        assert!(!rights.may(Action::Write, place("dev:G1:config/x")), "{resource}");
    }
}

#[test]
fn areas_are_granted_one_by_one() {
    let may = |resource, area, action| {
        let mut rights = Rights::default();
        rights.grant(resource, "rw");
        rights.may_in(area, action)
    };
    assert!(may("cluster/members", Area::Members, Action::Write));
    assert!(may("nacos/admin", Area::Operations, Action::Write));
    assert!(may("*", Area::State, Action::Read) && !may("*", Area::State, Action::Write));
    for area in [Area::Access, Area::Backup, Area::Operations] {
        assert!(!may("*", area, Action::Read) && !may("cluster/access", area, Action::Read));
        assert!(Rights::all().may_in(area, Action::Administer));
    }
}

#[test]
fn namespaces_are_known_by_any_right_there() {
    let mut rights = Rights::default();
    rights.grant("dev:G:config/a", "r");
    rights.grant("test-*:*:*", "ra");
    rights.grant("*:G:config/x", "a");
    let writes = ["dev", "prod"].map(|it| rights.may_some_in(Action::Write, it));
    let reads = ["dev", "test-1", "prod"].map(|it| rights.may_some_in(Action::Read, it));
    assert_eq!((writes, reads), ([false; 2], [true, true, false]));
    let known = ["dev", "test-1", "prod"].map(|it| (rights.knows(it), rights.administers(it)));
    assert_eq!(known, [(true, false), (true, true), (true, false)]);
    assert!(is_understood("*") && is_understood(":*:*") && !is_understood("a:b+:*"));
}

#[test]
fn lock_resource_is_understood_only_if_it_can_match() {
    let lock = Place { namespace: "public", group: LOCK_GROUP, kind: Kind::Lock, name: "a" };
    for (resource, expected) in [
        ("public:*:lock/*", true),
        (":*:lock/a", true),
        ("*:*:lock/*", true),
        ("pub*:**:lock/a*", true),
        ("dev:*:lock/*", false),
        ("public:DEFAULT_GROUP:lock/*", false),
        ("*:G*:lock/*", false),
    ] {
        let mut rights = Rights::default();
        rights.grant(resource, "w");
        assert_eq!(rights.may(Action::Write, lock), expected, "{resource}");
        assert_eq!(is_understood(resource), expected, "{resource}");
        assert_eq!(is_unmatchable_lock(resource), !expected, "{resource}");
    }
    assert!(is_understood("dev:G:*"));
}
