//! Tests of permission patterns.

use super::*;

fn resource_path(text: &str) -> ResourcePath<'_> {
    let mut parts = text.splitn(4, [':', '/']);
    let mut next = || parts.next().unwrap();
    let namespace = next();
    let group = next();
    let kind = next();
    let kind = ResourceKind::ALL.into_iter().find(|known| known.name() == kind).unwrap();
    ResourcePath { namespace, group, kind, name: next() }
}

#[test]
fn patterns_grant_only_matching_resources() {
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
        let mut permissions = PermissionSet::default();
        permissions.grant(resource, "r");
        for (keys, expected) in [(granted, true), (denied, false)] {
            for key in keys.split_whitespace() {
                assert_eq!(
                    permissions.allows(Action::Read, resource_path(key)),
                    expected,
                    "{resource} {key}"
                );
            }
        }
        assert!(!permissions.allows(Action::Write, resource_path("dev:G1:config/x")), "{resource}");
    }
}

#[test]
fn cluster_areas_are_granted_separately() {
    let allows = |resource, area, action| {
        let mut permissions = PermissionSet::default();
        permissions.grant(resource, "rw");
        permissions.allows_area(area, action)
    };
    assert!(allows("cluster/members", Area::Members, Action::Write));
    assert!(allows("nacos/admin", Area::Operations, Action::Write));
    assert!(allows("*", Area::State, Action::Read) && !allows("*", Area::State, Action::Write));
    for area in [Area::Access, Area::Backup, Area::Operations] {
        assert!(!allows("*", area, Action::Read) && !allows("cluster/access", area, Action::Read));
        assert!(PermissionSet::all().allows_area(area, Action::Administer));
    }
}

#[test]
fn any_permission_makes_namespace_visible() {
    let mut permissions = PermissionSet::default();
    permissions.grant("dev:G:config/a", "r");
    permissions.grant("test-*:*:*", "ra");
    permissions.grant("*:G:config/x", "a");
    let writes = ["dev", "prod"].map(|it| permissions.allows_any_in(Action::Write, it));
    let reads = ["dev", "test-1", "prod"].map(|it| permissions.allows_any_in(Action::Read, it));
    assert_eq!((writes, reads), ([false; 2], [true, true, false]));
    let known = ["dev", "test-1", "prod"]
        .map(|it| (permissions.has_any_in(it), permissions.administers(it)));
    assert_eq!(known, [(true, false), (true, true), (true, false)]);
    assert!(is_valid_resource("*") && is_valid_resource(":*:*") && !is_valid_resource("a:b+:*"));
}

#[test]
fn lock_resource_is_valid_only_if_it_can_match() {
    let lock = ResourcePath {
        namespace: "public",
        group: LOCK_GROUP,
        kind: ResourceKind::Lock,
        name: "a",
    };
    for (resource, expected) in [
        ("public:*:lock/*", true),
        (":*:lock/a", true),
        ("*:*:lock/*", true),
        ("pub*:**:lock/a*", true),
        ("dev:*:lock/*", false),
        ("public:DEFAULT_GROUP:lock/*", false),
        ("*:G*:lock/*", false),
    ] {
        let mut permissions = PermissionSet::default();
        permissions.grant(resource, "w");
        assert_eq!(permissions.allows(Action::Write, lock), expected, "{resource}");
        assert_eq!(is_valid_resource(resource), expected, "{resource}");
        assert_eq!(is_unmatchable_lock(resource), !expected, "{resource}");
    }
    assert!(is_valid_resource("dev:G:*"));
}

#[test]
fn ai_names_match_as_in_nacos() {
    let server = ResourcePath::ai("dev", "com.example/weather");
    for (resource, expected) in [
        ("dev:DEFAULT_GROUP:ai/com.example/weather", true),
        ("dev:*:ai/com.example/*", true),
        ("*:*:ai/*", true),
        ("dev:DEFAULT_GROUP:*", true),
        ("dev:*:*", true),
        ("*", true),
        ("dev:*:ai/com.example", false),
        ("prod:*:ai/*", false),
        ("dev:orders:*", false),
        ("dev:*:config/*", false),
        ("dev:*:naming/*", false),
    ] {
        let mut permissions = PermissionSet::default();
        permissions.grant(resource, "r");
        assert!(is_valid_resource(resource), "{resource}");
        assert_eq!(permissions.allows(Action::Read, server), expected, "{resource}");
    }
    assert!(is_unmatchable_ai("dev:orders:ai/*") && !is_valid_resource("dev:orders:ai/*"));
    let mut permissions = PermissionSet::default();
    permissions.grant("*:*:ai/*", "rw");
    for other in ["dev:DEFAULT_GROUP:config/a", "dev:mcp-endpoints:naming/a", "public:*:lock/a"] {
        assert!(!permissions.allows(Action::Read, resource_path(other)), "{other}");
    }
}
