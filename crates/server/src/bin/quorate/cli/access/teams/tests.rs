//! Tests the checks of a teams file, and the permissions that it derives.

use quorate::auth::permissions::{Action, PermissionSet, ResourceKind, ResourcePath};

use super::file::FileErrors;
use super::{roles, validation};

const HEAD: &str = "[namespaces]\nprod = {}\n[teams.pay]\ngroups = [\"pay\"]\n\
    applications.billing = { services = [\"ledger\"], interfaces = [\"a.Bill\"] }\n[teams.a]\n";

/// Returns the errors of a file whose line 7 and later are `lines`, in the team `a`.
fn errors(lines: &str) -> String {
    let text = format!("{HEAD}{lines}\n");
    let mut errors = FileErrors::new("f", &text);
    let result = errors.parse().and_then(|file| {
        validation::check(&file, &mut errors);
        errors.ensure_none()
    });
    result.err().map(|error| error.to_string()).unwrap_or_default()
}

#[test]
fn invalid_group_is_rejected_with_its_line() {
    for (group, expected) in [
        ("QUORATE", "holds the policy"),
        ("*", "wildcards"),
        ("pa*", "wildcards"),
        ("", "invalid group"),
        ("pay:config/x", "invalid group"),
        ("a:b", "invalid group"),
        ("pay ", "invalid group"),
        ("pay", r#"already belongs to team "pay" (line 4)"#),
        ("dubbo", "Dubbo"),
        ("mapping", "Dubbo"),
        ("0123456789abcdef0123456789abcdef", "Dubbo"),
        ("mcp-server", "MCP"),
        ("agent", "MCP"),
    ] {
        let found = errors(&format!("groups = [\n\"{group}\"]"));
        assert!(found.contains("\nf:8: ") && found.contains(expected), "{group}: {found}");
    }
}

#[test]
fn invalid_application_is_rejected_with_its_line() {
    for (entry, expected) in [
        (r#"x = { services = ["ledger"] }"#, "already belongs"),
        (r#"x = { services = ["DEFAULT_GROUP/ledger"] }"#, "already belongs"),
        (r#"x = { services = ["billing"] }"#, "already belongs"),
        (r#"x = { services = ["pay/x"] }"#, r#"belongs to team "pay""#),
        (r#"x = { services = ["providers:a.Bill::"] }"#, "are Dubbo's"),
        (r#"x = { services = ["DEFAULT_GROUP/consumers:a.Bill::"] }"#, "are Dubbo's"),
        (r#"x = { services = ["pay@@x"] }"#, "GROUP/NAME"),
        (r#"x = { services = ["a|b"] }"#, "cannot contain"),
        (r#"x = { services = ["ledger "] }"#, "cannot contain"),
        (r#"x = { services = ["a/"] }"#, "1 to 256 bytes"),
        (r#"x = { services = ["*"] }"#, "wildcards"),
        (r#"x = { services = ["*/x"] }"#, "wildcards"),
        (r#"x = { services = ["mcp-endpoints/x"] }"#, "MCP"),
        (r#"x = { interfaces = ["a.Bill"] }"#, "already belongs"),
        (r#"x = { interfaces = ["a.*"] }"#, "wildcards"),
        (r#"x = { interfaces = ["a.B"], dubbo = false }"#, "need Dubbo"),
        (r#"x = { reads = ["pay/*"] }"#, "invalid data ID"),
        (r#"x = { reads = ["*/a"] }"#, "wildcards"),
        (r#"x = { reads = ["pay"] }"#, "GROUP/DATA_ID"),
        (r#"x = { reads = ["QUORATE/policy.json"] }"#, "holds the policy"),
        (r#"x = { password = "Zx9marker" }"#, "unknown field `password`"),
        ("ledger = { dubbo = true }", "already belongs"),
        ("pay = { dubbo = true }", r#"belongs to team "pay""#),
        ("ci = {}", "reserved"),
        (r#""b.c" = {}"#, "invalid application"),
        (r#""b:c" = {}"#, "invalid application"),
    ] {
        let found = errors(&format!("groups = []\napplications.{entry}"));
        assert!(found.contains("f:8: ") && found.contains(expected), "{entry}: {found}");
        assert!(!found.contains("Zx9marker"), "{found}");
    }
}

#[test]
fn harmless_overlaps_are_accepted() {
    let lines = r#"groups = ["a", "a", "DEFAULT_GROUP", "payments", "dubbo-demo", "mcp-team", "订单"]
        applications.a = { services = ["x", "a/ledger"], reads = ["pay/db:eu.yaml"], dubbo = true }
        applications.billing = { services = ["x", "pay"] }
        applications.pay = {}"#;
    assert_eq!(errors(lines), "");
}

#[test]
fn service_with_punctuation_gets_an_exact_permission() {
    for name in
        ["orders:v1", "ledger:v1", "a/b:naming/c", "a@b#c,d=e", "providers", "providers-x:y"]
    {
        let lines = format!("groups = []\napplications.x.services = [\"DEFAULT_GROUP/{name}\"]");
        assert_eq!(errors(&lines), "");
        let text = format!("{HEAD}{lines}");
        let file = FileErrors::new("f", &text).parse().unwrap();
        let mut permissions = PermissionSet::default();
        for it in &roles::derive(&file)["team:a:x:prod"].permissions {
            permissions.grant(&it.resource, &it.action);
        }
        let kind = ResourceKind::Naming;
        for other in [name, &format!("{name}2"), "ledger", "providers:a.Bill::"] {
            let path =
                ResourcePath { namespace: "prod", group: "DEFAULT_GROUP", kind, name: other };
            assert_eq!(permissions.allows(Action::Write, path), other == name, "{name}: {other}");
        }
    }
}

#[test]
fn all_errors_are_reported_in_the_order_of_their_lines() {
    let found = errors("applications.ci = {}\ngroups = [\"*\",\n\"QUORATE\"]");
    let lines: Vec<_> = found.lines().skip(1).filter_map(|it| it.split(':').nth(1)).collect();
    assert_eq!(lines, ["7", "8", "9"], "{found}");
}

#[test]
fn hyphens_do_not_make_names_collide() {
    let text = "namespaces.prod = {}\nteams.a-b = { groups = [], applications.c = {} }\n\
        teams.a = { groups = [], applications.b-c = {}, applications.developers = {} }";
    let file = FileErrors::new("f", text).parse().unwrap();
    let roles = roles::derive(&file);
    let accounts: Vec<_> = roles.keys().filter_map(|role| roles::account_of(role)).collect();
    let expected = ["a-b.c.prod", "a-b.ci.prod", "a.b-c.prod", "a.ci.prod", "a.developers.prod"];
    assert_eq!(accounts, expected);
    assert_eq!(roles.len(), expected.len() + 6);
}

#[test]
fn dubbo_application_writes_only_its_own_metadata() {
    let text = format!("{HEAD}groups = [\"a\"]\napplications.shop.interfaces = [\"a.Cart$Api\"]");
    let file = FileErrors::new("f", &text).parse().unwrap();
    let mut permissions = PermissionSet::default();
    for it in &roles::derive(&file)["team:a:shop:prod"].permissions {
        permissions.grant(&it.resource, &it.action);
    }
    let config = ResourceKind::Config;
    let service = ResourceKind::Naming;
    for (group, kind, name, expected) in [
        ("mapping", config, "a.Cart___Api", "rw"),
        ("mapping", config, "a.Bill", "r"),
        ("dubbo", config, "a.Cart___Api:1.0:eu:provider:shop", "rw"),
        ("dubbo", config, "a.Bill:::consumer:shop", "rw"),
        ("dubbo", config, "a.Bill:::provider:billing", "r"),
        ("dubbo", config, "a.Bill:::provider:shop", "r"),
        ("dubbo", config, "dubbo.properties", "r"),
        ("dubbo", config, "shop.tag-router", "r"),
        ("dubbo", config, "a.Cart___Api:1.0:provider:shop.condition-router", "r"),
        ("dubbo", config, "a.Bill:consumer:shop.configurators", "r"),
        ("shop", config, "dubbo.properties", "r"),
        ("pay", config, "dubbo.properties", ""),
        ("pay", config, "shop", ""),
        ("DEFAULT_GROUP", service, "shop", "rw"),
        ("DEFAULT_GROUP", service, "providers:a.Cart___Api::", "rw"),
        ("DEFAULT_GROUP", service, "providers:a.Cart___Api2::", "r"),
        ("DEFAULT_GROUP", service, "providers:a.Bill::", "r"),
        ("DEFAULT_GROUP", service, "consumers:a.Bill::", "rw"),
        ("DEFAULT_GROUP", service, "billing", "r"),
    ] {
        let path = ResourcePath { namespace: "prod", group, kind, name };
        let allowed = [Action::Read, Action::Write].map(|it| permissions.allows(it, path));
        assert_eq!(allowed, ['r', 'w'].map(|it| expected.contains(it)), "{path}");
    }
}
