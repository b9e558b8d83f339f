//! A promotion changes only what was chosen.

use super::*;

const PROFILE: &str = "spring.config.activate.on-profile";

fn plan_all(format: DocumentFormat, source: &str, target: &str, exclude: &str) -> PromotionPlan {
    let exclude = exclude.split_whitespace().map(str::to_owned).collect();
    let keys = Some(vec!["*".to_owned()]);
    plan_with(
        format,
        source,
        target,
        &KeySelection { keys, exclude, prune: true, include_secrets: false },
    )
}

#[test]
fn exclusion_covers_every_profile_and_spelling() {
    let text = |[first, second]: [&str; 2], v| {
        format!(
            "db:\n  {first}: {v}\n  pool: {v}\nl: [{{uri: {v}, id: 1}}]\n---\n{PROFILE}: my-sql\ndb{second}: {v}\n"
        )
    };
    let source = text(["base-url", ".base_url"], "s");
    let target = text(["baseUrl", "[BASEURL]"], "p");
    for (exclude, selected) in [
        ("db.base-url", "db.pool l"),
        ("*.base-url", "db.pool l"),
        ("DB.BASE_URL l[0].uri", "db.pool"),
        ("db *.id", "l"),
        ("db.baseUrl@my-sql *.uri", "db.baseUrl db.pool"),
    ] {
        let changes = plan_all(Yaml, &source, &target, exclude).changes;
        let keys: Vec<_> = changes.iter().filter(|it| it.is_selected).map(|it| &*it.key).collect();
        assert_eq!(keys.join(" "), selected, "{exclude}");
    }
    let unknown = PromotionObstacle::UnknownKey("db.base-url@mysql".into());
    assert_eq!(plan_all(Yaml, &source, &target, "db.base-url@mysql").obstacle, Some(unknown));
    let json = plan_all(Json, r#"{"a-b": 1, "aB": 1}"#, r#"{"a-b": 9, "aB": 9}"#, "a-b");
    assert_eq!(json.content.unwrap(), r#"{"a-b": 9, "aB": 1}"#);
    assert_eq!(plan_all(Yaml, "db: off", "db: {url: p}", "db.url").content, None);
}

#[test]
fn keys_are_selected_as_set_matches_them() {
    let text = |v| {
        format!(
            "my-db.max-size: {v}\nt: {{'[t1]': {v}, '[t-1]': {v}}}\n---\n{PROFILE}: a | b\nt.x: {v}\n"
        )
    };
    let selected = |plan: PromotionPlan| {
        let keys = plan.changes.into_iter().filter(|it| it.is_selected).map(|it| it.key);
        Vec::from_iter(keys).join(" ")
    };
    for (keys, expected) in [
        ("myDb.maxSize", "my-db.max-size"),
        ("my_db t[t1]", "my-db.max-size t.[t1]"),
        ("t@a|b", "t.x@a | b"),
        ("t.x@a", ""),
        ("MY-DB", ""),
    ] {
        assert_eq!(selected(plan(Yaml, &text(1), &text(9), keys)), expected, "{keys}");
    }
    assert_eq!(selected(plan_all(Yaml, &text(1), &text(9), "t[t1] t.x@a myDb")), "t.[t-1]");
}

#[test]
fn keys_of_target_stay_in_their_profile() {
    for (format, source, target, expected) in [
        (Yaml, "@: staging\na: 1\n", "@: prod\na: 9\n", "@: prod\na: 1\n"),
        (
            Yaml,
            "a: 1\n",
            "spring.config.activate.onProfile: p\n",
            "spring.config.activate.onProfile: p\na: 1\n",
        ),
        (Properties, "a=1\n#---\n@=x\nb=1\n", "a=1\n# end\n", "a=1\n# end\n\n#---\n@=x\nb=1\n"),
        (Properties, "a=1\n#---\n@=x\n", "a=1\n# c\nb=1\n#---\n@=x\n", "a=1\n# c\n\n#---\n@=x\n"),
    ] {
        let [source, target, expected] =
            [source, target, expected].map(|it| it.replace('@', PROFILE));
        assert_eq!(plan_all(format, &source, &target, "").content, Some(expected));
    }
    let named = plan(Yaml, &format!("{PROFILE}: staging"), &format!("{PROFILE}: prod"), PROFILE);
    assert_eq!(named.obstacle, Some(PromotionObstacle::Activation(PROFILE.into())));
    // Without `b`, the comment would cancel the separator.
    let target = format!("a=1\n#---\nb=1\n# c\n{PROFILE}=x\n");
    let joined = plan_all(Properties, "a=1\n", &target, "");
    assert_eq!(joined.obstacle, Some(PromotionObstacle::SideEffect("a".into())));
}

#[test]
fn result_that_spring_cannot_load_is_refused() {
    let plan = plan(Yaml, "b: 1\n", "a: 1\n...\n---\nb: 1\n", "a");
    assert_eq!(plan.obstacle, Some(PromotionObstacle::Unwritable("a".into())));
}

#[test]
fn new_default_does_not_override_profile() {
    let target = "spring.profiles: x\nb: 9\n---\na: 1\n";
    check(Yaml, &[["a: 1\nb: 1\n", target, "b", &format!("b: 1\n---\n{target}")]]);
}

#[test]
fn new_keys_keep_order_of_source() {
    check(
        Yaml,
        &[
            [
                "m:\n  /a/**: 1\n  /**: 2\n",
                "m:\n  # c\n  /**: 9\n",
                "",
                "m:\n  /a/**: 1\n  # c\n  /**: 9\n",
            ],
            ["a: 1\nb: 1\nc: 1\n", "b: 9\na: 9\nz: 9\n", "", "b: 9\na: 9\nc: 1\nz: 9\n"],
            [
                "myMap:\n  /a: 1\n  /**: 1\n",
                "my-map:\n  /**: 9\n",
                "",
                "my-map:\n  /a: 1\n  /**: 9\n",
            ],
            ["m: {a: 1, b: 1, c: 1}", "m: {b: 9}", "", "m: {a: 1, b: 9, c: 1}"],
        ],
    );
    check(
        Properties,
        &[["z=1\nm[/a]=1\nm[/**]=1\n", "m[/**]=9\nz=9\n", "", "m[/a]=1\nm[/**]=9\nz=9\n"]],
    );
    check(
        Toml,
        &[[
            "[a]\nx = 1\n[b]\nx = 1\ny = 1\n",
            "[b]\ny = 9\n",
            "",
            "[a]\nx = 1\n[b]\nx = 1\ny = 9\n",
        ]],
    );
}

#[test]
fn json_keeps_comments_of_target_only() {
    let source = "// s\n{\"a\": /* s */ 1, \"b\": [1 /* s */], \"c\": \"//\"}";
    check(
        Json,
        &[
            [source, "", "*", "{\"a\": 1, \"b\": [1], \"c\": \"//\"}"],
            [
                source,
                "{\n  // p\n  \"b\": /* q */ 9 /* r,\n */\n}",
                "*",
                "{\n  \"a\": 1,\n  // p\n  \"b\": /* q */ [1], /* r,\n */\n  \"c\": \"//\"\n}",
            ],
            [
                source,
                "{\n  \"a\": 9 /* p */, // q\n  \"z\": 9 // r\n}",
                "z",
                "{\n  \"a\": 9 /* p */ // q\n}",
            ],
        ],
    );
}

#[test]
fn placeholder_of_omitted_key_gets_warning() {
    let source = "pay.apiToken: x\nurl: ${pay.api-token}\nsafe: ${HOME} ${pay.api-token:none}\n";
    for (target, keys, expected) in [
        ("a: 1", "*", &[["url", "pay.apiToken"]][..]),
        ("a: 1\nb: ${a}", "a", &[["b", "a"]]),
        ("a: 1", "* pay.apiToken", &[]),
        ("pay.api_token: y", "*", &[]),
        ("own: ${pay.api-token}", "safe", &[]),
    ] {
        let plan = plan(Yaml, source, target, keys);
        let found: Vec<_> = plan.unresolved.iter().map(|it| [&*it.key, &it.placeholder]).collect();
        assert_eq!((&*found, plan.warnings.len()), (expected, expected.len()), "{target} {keys}");
    }
}

#[test]
fn value_replaces_a_mapping_only_if_named_or_pruned() {
    let source = "db:\n#  url: s\n";
    let target = "db:\n  url: p\n";
    assert_eq!(plan(Yaml, source, target, "*").content, None);
    assert_eq!(plan(Yaml, source, target, "db").content.unwrap(), "db:\n");
    assert_eq!(plan_all(Yaml, source, target, "").content.unwrap(), "db:\n");
}

#[test]
fn exclusion_in_one_profile_covers_a_shared_document() {
    let text = |values: [u8; 3]| {
        let documents = ["prod", "prod,eu", "eu"].iter().zip(values);
        Vec::from_iter(documents.map(|(name, u)| format!("{PROFILE}: {name}\nu: {u}\n")))
            .join("---\n")
    };
    let plan = plan_all(Yaml, &text([1, 1, 1]), &text([9, 9, 9]), "u@prod");
    assert_eq!(plan.content.unwrap(), text([9, 9, 1]));
}
