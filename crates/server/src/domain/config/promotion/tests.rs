//! Exact results of promotions in each format.

mod generated;
mod selection;

use super::comparison::{PlanVisibility, TextComparison};
use super::plan::{KeyRisk, KeySelection, PromotionObstacle, PromotionPlan};
use crate::document::format::DocumentFormat::{self, Json, Properties, Toml, Yaml};
use crate::domain::config::masking::rules::SecretRules;

/// Plans a promotion of the space-separated `keys`. "" is the default selection or a missing target.
fn plan(format: DocumentFormat, source: &str, target: &str, keys: &str) -> PromotionPlan {
    let keys = (!keys.is_empty()).then(|| keys.split(' ').map(str::to_owned).collect());
    plan_with(format, source, target, &KeySelection { keys, ..KeySelection::default() })
}

fn plan_with(
    format: DocumentFormat,
    source: &str,
    target: &str,
    selection: &KeySelection,
) -> PromotionPlan {
    let rules = &SecretRules::default();
    let visibility = PlanVisibility::Unrestricted;
    let target = Some(target).filter(|it| !it.is_empty());
    let comparison =
        TextComparison { format, source, target, rules, target_rules: rules, visibility };
    comparison.plan(selection).unwrap()
}

/// Checks rows of source, target, keys and result, with each kind of line break in the target.
fn check(format: DocumentFormat, rows: &[[&str; 4]]) {
    for [source, target, keys, expected] in rows {
        for line_break in ["\n", "\r\n"].into_iter().take(1 + usize::from(target.contains('\n'))) {
            let [target, expected] = [target, expected].map(|it| it.replace('\n', line_break));
            let plan = plan(format, source, &target, keys);
            assert_eq!(plan.obstacle, None, "{source:?} to {target:?}");
            assert_eq!(
                plan.content.as_ref().unwrap_or(&target),
                &expected,
                "{source:?} to {target:?}"
            );
        }
    }
}

#[test]
fn yaml_keeps_layout_of_target() {
    check(
        Yaml,
        &[
            [
                "a:\n  x: 1\n  b:\n    c: 2",
                "# p\na:\n    x: '9' # q\nz: 1",
                "",
                "# p\na:\n    x: '9' # q\n    b:\n        c: 2\nz: 1",
            ],
            ["a: 1\nb: 2\n", "\u{feff}a:   \"测\"  # q\n", "a", "\u{feff}a:   1  # q\n"],
            ["a:\n  b: 1\n  c: 2\n", "a.b: 1\nz: 1\n", "", "a.b: 1\na.c: 2\nz: 1\n"],
            ["a.b: 1\na.c: 2\n", "a:\n  b: 1\n", "", "a:\n  b: 1\n  c: 2\n"],
            [
                "a:\n  c: x,y\n  d:\n  - 1\n",
                "a: { b: 1 } # q\n",
                "",
                "a: { b: 1, c: \"x,y\", d: [1] } # q\n",
            ],
            ["a:\n  b: 1\n", "a: # q\nz: 1\n", "", "a: # q\n  b: 1\nz: 1\n"],
            ["a: |\n  x\n  # y\n", "a: 1 # q\nz: 1\n", "a", "a: | # q\n  x\n  # y\nz: 1\n"],
            ["a: |\n  x\n", "z: 1", "", "z: 1\na: |\n  x\n"],
            ["a: 1\n", "z: |\n  x", "", "a: 1\nz: |\n  x"],
            ["a: >\n  x", "z: 1\n", "", "z: 1\na: x\n"],
            ["a:\n- 1\n-\n", "z: 1\n", "", "z: 1\na:\n- 1\n-\n"],
            ["a: 1\n", "z: |+\n  x\n\n", "", "a: 1\nz: |+\n  x\n\n"],
            ["a:\n- x\n- y\n", "a: # p\n# q\n- x # r\n", "a", "a: # p\n# q\n- x # r\n- y\n"],
            ["z: 1\n", "a:\n  # q\n  b: 1\nz: 1\n", "a.b", "  # q\nz: 1\n"],
        ],
    );
}

#[test]
fn added_key_that_replaces_value_needs_selection() {
    check(
        Yaml,
        &[
            ["a:\n  b: 1\n", "a: off\nz: 1\n", "", "a: off\nz: 1\n"],
            ["a:\n  b: 1\n", "a: off\nz: 1\n", "a", "a:\n  b: 1\nz: 1\n"],
            ["a: off\n", "a:\n  b: 1\n", "", "a:\n  b: 1\n"],
            ["a: 1\n---\nspring.profiles: x\na: 2\n", "a: 9\n", "", "a: 9\n"],
            ["maxSize: 1\n", "max-size: 9\n", "", "max-size: 9\n"],
            ["spring.profiles: test\nb: 1\n", "a: 1\n", "", "a: 1\nb: 1\n"],
            ["a: 1\n---\nb: 1\n", "b: 9\n", "", "a: 1\nb: 9\n"],
        ],
    );
}

#[test]
fn documents_are_matched_by_profile() {
    let source = "a: 1\n---\nspring.profiles: x\nb: 2\n---\nspring.profiles: y\nb: 3\n";
    let target = "spring.config.activate.on-profile: y\n";
    check(
        Yaml,
        &[
            [source, target, "b@y", &format!("{target}b: 3\n")],
            [
                source,
                target,
                "a b@x",
                &format!("a: 1\n---\nspring.profiles: x\nb: 2\n---\n{target}"),
            ],
        ],
    );
    let profile = "#---\nspring.config.activate.on-profile=x\na=2\n";
    let [source, target, result] =
        ["a=1\nb=1\n", "a=9\n", "a=9\nb=1\n"].map(|it| [it, profile].concat());
    check(Properties, &[[&source, &target, "", &result]]);
}

#[test]
fn aliases_are_kept_or_expanded() {
    let source = "d: &d\n  x: 1\ns:\n  <<: *d\n";
    let target = "d: &e\n  x: 9\ns:\n  <<: *e\n";
    check(
        Yaml,
        &[
            [source, target, "*", "d: &e\n  x: 1\ns:\n  <<: *e\n"],
            [source, target, "s.x", "d: &e\n  x: 9\ns:\n  <<: *e\n  x: 1\n"],
            ["a: &x 1\nb: [*x]\n", "a: &x 9\n", "", "a: &x 9\nb: [1]\n"],
            [source, "", "s.x", "s:\n  x: 1\n"],
        ],
    );
}

#[test]
fn obstacle_names_key() {
    use PromotionObstacle::{Placeholder, SideEffect, UnknownKey, Unwritable};
    for (source, target, keys, expected) in [
        ("a: 1\nb: 9\n", "a: &x 9\nb: *x\n", "a", SideEffect("b".into())),
        ("b: 9\nc: 1\n", "a: &x 9\nb: *x\nd: 1\n", "a c d", Unwritable("a".into())),
        ("b: {y: 1}\n", "a: &x {x: 9}\nb: *x\n", "", Unwritable("b.y".into())),
        ("a: <quorate:masked>\n", "b: 1\n", "a", Placeholder("a".into())),
        ("a: 1\n", "a: 9\n", "a typo", UnknownKey("typo".into())),
    ] {
        let plan = plan(Yaml, source, target, keys);
        assert_eq!((plan.obstacle, plan.content), (Some(expected), None));
    }
}

#[test]
fn properties_keep_layout_of_target() {
    check(
        Properties,
        &[
            [
                "a.y=\\u6d4b\na.x=1",
                "! p\na.x : 9\nz 1\nflag",
                "*",
                "! p\na.y=\\u6d4b\na.x : 1\nz 1\nflag",
            ],
            ["a=1,\\\n  2\n", "a = 8,\\\n 9\nz=1\n", "a", "a = 1,\\\n  2\nz=1\n"],
            ["a=1\n", "a=8\nb=1\na=9\nb=2\n", "a b", "a=8\na=1\n"],
            ["h[0]=a\nh[1]=b\n", "h[0]=p\nz=1\n", "", "h[0]=p\nz=1\n"],
            ["h[0]=a\nh[1]=b\n", "h[0]=p\nz=1\n", "h", "h[0]=a\nh[1]=b\nz=1\n"],
        ],
    );
}

#[test]
fn json_keeps_layout_of_target() {
    check(
        Json,
        &[
            [
                r#"{"a":{"b":1.50}}"#,
                "{\n\t\"z\": 1e3\n}\n",
                "",
                "{\n\t\"z\": 1e3,\n\t\"a\": {\n\t\t\"b\": 1.50\n\t}\n}\n",
            ],
            [r#"{"a.b":1}"#, r#"{"a": {"b": 9}}"#, "", r#"{"a": {"b": 9}, "a.b": 1}"#],
            [r#"{"b":"1"}"#, r#"{"a": 1, "b": 1, "c": 1}"#, "a b c", r#"{"b": "1"}"#],
        ],
    );
}

#[test]
fn toml_keeps_layout_of_target() {
    check(
        Toml,
        &[
            ["z = 1\n", "z = 1\n[a]\n[a.b]\nc = 1\n", "a.b.c", "z = 1\n"],
            [
                "r = 1\n[a]\nx = 1\ny = 2\n[b]\nz = 3\n",
                "[a] # p\nx=9 # q\n",
                "*",
                "r = 1\n[a] # p\nx=1 # q\ny = 2\n\n[b]\nz = 3\n",
            ],
            [
                "[a]\ny = 2\n[b]\ny = 2\n",
                "a.x = 1\nb = { x = 1 }\n",
                "",
                "a.x = 1\na.y = 2\nb = { x = 1, y = 2 }\n",
            ],
            [
                "[[s]]\nn = 1\n[[s]]\nn = 2\n",
                "[[s]]\nn = 1 # p\n[z]\n",
                "s",
                "[[s]]\nn = 1 # p\n\n[[s]]\nn = 2\n[z]\n",
            ],
        ],
    );
}

#[test]
fn secrets_are_copied_only_by_name_and_never_shown() {
    let source = "# db\n# password: Old9secret\nport: 1\npassword: Stg9secret\ncopy: Stg9secret\n\
                  secrets:\n  Key9secret: 1\n";
    let target = "password: Prd9secret\n";
    check(
        Yaml,
        &[
            [source, "", "", "port: 1\n"],
            [source, target, "*", "port: 1\npassword: Prd9secret\n"],
            [source, target, "password", "password: Stg9secret\n"],
        ],
    );
    let plan =
        PromotionPlan { content: None, ..plan(Yaml, source, target, "copy secrets.Key9secret") };
    let shown = serde_json::to_string(&plan).unwrap();
    assert!(plan.diff.is_some() && !shown.contains("9secret"), "{shown}");
}

#[test]
fn secret_that_result_would_show_is_marked() {
    let source = "password: Stg9secret\ncopy: Stg9secret\n";
    assert_eq!(plan(Yaml, source, "a: 1\n", "copy").changes[1].risks, [KeyRisk::Unmasked]);
    let both = plan(Yaml, source, "a: 1\n", "copy password");
    assert!(both.changes.iter().all(|it| it.risks.is_empty()));
}

#[test]
fn key_that_may_override_another_profile_needs_selection() {
    for activation in ["spring.config.activate.on-profile", "spring.profiles"] {
        let text = |profile, line| format!("a: 1\n---\n{activation}: '{profile}'\n{line}\n");
        let target = text("prod", "db-url: prod");
        for profile in ["prod | staging", "prod,staging", "!dev", "mysql"] {
            for (line, is_safe) in [("db-url: s", false), ("dbUrl: s", false), ("new: s", true)] {
                let plan = plan(Yaml, &text(profile, line), &target, "");
                assert_eq!(plan.content.is_some(), is_safe, "{profile}: {line}");
            }
        }
    }
    let profile = "spring.profiles: x\nb: 9\n";
    let first = format!("a: 1\n---\n{profile}");
    let last = format!("{profile}---\na: 1\n");
    check(
        Yaml,
        &[
            ["a: 1\nb: 1\n", &first, "", &format!("a: 1\nb: 1\n---\n{profile}")],
            ["a: 1\nb: 1\n", &last, "", &last],
            ["h[0]: s\n", "h: [p]\n", "", "h: [p]\n"],
        ],
    );
}

#[test]
fn similar_name_never_removes_key_of_target() {
    check(
        Yaml,
        &[
            ["c: {\"-1\": f}", "c: {\"1\": ok}", "*", "c: {\"1\": ok, \"-1\": f}"],
            ["a-1-2: 1\n", "a-12: 9\n", "*", "a-12: 9\na-1-2: 1\n"],
            ["A: 1\n", "a: 9\n", "*", "a: 9\nA: 1\n"],
            ["A: 1\n", "a: 9\n", "", "a: 9\n"],
            ["A: 1\na: 1\n", "a: 9\n", "", "A: 1\na: 9\n"],
            ["myDb:\n  maxSize: 1\n", "my-db.max_size: 9 # q\n", "*", "my-db.max_size: 1 # q\n"],
        ],
    );
    check(
        Properties,
        &[
            ["maxSize=1\n", "max-size=9\n", "*", "max-size=1\n"],
            ["m[a_b]=1\n", "m[a-b]=9\n", "*", "m[a-b]=9\nm[a_b]=1\n"],
            ["aB[0]=1\n", "a-b[0]=9\n", "*", "a-b[0]=1\n"],
        ],
    );
}

#[test]
fn comments_of_source_are_never_copied() {
    check(
        Yaml,
        &[
            ["l:\n- a # s\n# s\n- 'b #c' # s\n", "k: 1\n", "", "k: 1\nl:\n- a\n- 'b #c'\n"],
            ["l: [a, # s\n  b]\n", "l: 1\n", "l", "l: [a,\n  b]\n"],
            ["# 密码是Abc12345\r\na: 测 # root / Abc@12345\r\n", "", "", "a: 测\r\n"],
            ["a: |+ # s\n  # x\n# s\n\nb: 1\n", "", "", "a: |+\n  # x\nb: 1\n"],
        ],
    );
    check(Toml, &[["l = [\n1,#s\n# s\n'#']\n", "k = 1\n", "", "k = 1\nl = [\n1,\n'#']\n"]]);
    let values = "a=1 # x\\\n# y\n#---\nb=2\n";
    check(Properties, &[[&format!("# s\n  ! s\n{values}#s"), "", "", values]]);
}

#[test]
fn final_backslash_of_properties_continues_no_other_line() {
    let profile = "#---\nspring.profiles=x\nb=1\n";
    check(
        Properties,
        &[
            ["a=1\n", "p=C:\\", "", "a=1\np=C:\\"],
            ["a=1\n", "p=C:\\\n", "", "a=1\np=C:\\\n"],
            ["p=1\n", "p=C:\\", "p", "p=1"],
            ["p=C:\\", "p=1\nz=1\n", "p", "p=C:\\\n\nz=1\n"],
            [&format!("p=1\n{profile}"), "p=C:\\\n", "", &format!("p=C:\\\n\n{profile}")],
        ],
    );
}
