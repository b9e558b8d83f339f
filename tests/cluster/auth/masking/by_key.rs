//! Search, history and the comparison of namespaces by key.

use serde_json::{Value, json};

use super::{MARKER, MaskedCluster, native_key};

impl MaskedCluster {
    /// Publishes `NAMESPACE/GROUP/DATA-ID` as the administrator.
    pub(super) async fn store(&self, name: &str, content: &str) {
        let [namespace, group, data_id] = Vec::from_iter(name.split('/'))[..] else {
            panic!("{name}")
        };
        let path =
            format!("/nacos/v1/cs/configs?tenant={namespace}&group={group}&dataId={data_id}");
        assert_eq!(self.publish("nacos", &path, content).await.text(), "true");
    }

    /// Returns the keys of each change, newest first.
    async fn touched(&self, user: &str, query: &str) -> Value {
        let page = self.get(user, &format!("history?{}&{query}", native_key("h.yaml"))).await;
        page["records"].as_array().unwrap().iter().map(|it| it["touched"]["keys"].clone()).collect()
    }
}

#[tokio::test]
async fn search_finds_definitions_and_says_what_it_skipped() {
    let masked = MaskedCluster::start().await;
    for namespace in ["dev", "public"] {
        for (data_id, content) in [
            ("a.yaml", "db:\r\n    pool:\r\n        maxSize: 1\r\nmax-size: 2\r\n"),
            ("b.properties", "x=${db.pool.max-size}\ndb.pool.max_size=3\ndb.pool.max-size=4"),
            ("c.yaml", "db.pool.max-size: ["),
            ("d.yaml", "max-size: ["),
            ("e.yaml", "secret: {db.pool.maxSize: 5}"),
        ] {
            masked.store(&format!("{namespace}/k/{data_id}"), content).await;
        }
    }
    let stored = "a.yaml:3: b.properties:1: b.properties:2: b.properties:3: c.yaml:1: e.yaml:1:";
    let viewed = "a.yaml:3: b.properties:1: b.properties:2: b.properties:3:";
    let unnumbered = "a.yaml: b.properties: b.properties: b.properties:";
    let skipped = "1 configuration searched without masked values";
    let unparsed = "1 configuration could not be parsed";
    for (user, flags, expected, warning) in [
        ("nacos", "-n public", stored, unparsed),
        ("dev", "--reveal", stored, unparsed),
        ("dev", "-n dev", viewed, skipped),
        ("viewer", "-n dev --reveal", unnumbered, skipped),
    ] {
        let output =
            masked.cli(user, &format!("config search db.pool.max-size -g k {flags}")).await;
        let places =
            output.stdout.lines().filter_map(|it| it.split(' ').next()?.rsplit('/').next());
        assert_eq!(Vec::from_iter(places).join(" "), expected, "{user} {flags}");
        assert!(output.stderr.contains(warning), "{output:#?}");
        assert_eq!(output.stderr.contains("masked"), warning == skipped, "{output:#?}");
    }
    let right = masked.get("viewer", &format!("search?text={MARKER}")).await;
    assert_eq!(right, masked.get("viewer", "search?text=wrong").await);
    assert!(right["masked"].is_u64(), "{right}");
}

#[tokio::test]
async fn history_lists_keys_without_confirming_guesses() {
    let masked = MaskedCluster::start().await;
    masked.store("dev/g/h.yaml", "max-size: 1\npassword: one\n").await;
    masked.cli("dev", "config set dev/g/h.yaml maxSize=2 --note load").await.expect_success();
    masked.store("dev/g/h.yaml", "max-size: 2\npassword: two\n").await;
    masked.store("dev/g/h.yaml", "# comment\npassword: 'two'\nmax-size: 2\n").await;
    let size = |change| json!({"key": "max-size", "change": change});
    let password = |change| json!({"key": "password", "change": change});
    let created = [size("added"), password("added")];
    for user in ["dev", "viewer"] {
        let expected = json!([[], [password("changed")], [size("changed")], created]);
        assert_eq!(masked.touched(user, "keys=true").await, expected);
    }
    let unsure = password("notCompared");
    let expected = json!([[unsure], [unsure], [size("changed"), unsure], created]);
    assert_eq!(masked.touched("editor", "keys=true&reveal=true").await, expected);
    assert_eq!(masked.touched("editor", "key=password").await.as_array().unwrap().len(), 4);
    assert_eq!(masked.touched("dev", "key=password").await[0][0]["after"], "<quorate:masked>");
    assert_eq!(masked.reveals().await, [""; 0]);
    assert_eq!(masked.touched("dev", "key=password&reveal=true").await[0][0]["after"], "two");
    assert_eq!(masked.reveals().await, ["dev dev:g:config/h.yaml"]);

    let command = "config history dev/g/h.yaml --key max_size";
    let output = masked.cli("viewer", command).await;
    let rows = output
        .stdout
        .lines()
        .skip(1)
        .map(|it| Vec::from_iter(it.split_whitespace().skip(2)).join(" "));
    assert_eq!(Vec::from_iter(rows), ["dev max-size changed 2 1 load", "nacos max-size added 1 -"]);
    assert!(!output.stderr.contains("retained history"), "{output:#?}");
    assert!(!masked.cli("viewer", &format!("{command} --reveal")).await.success);
    assert!(!masked.cli("writer", command).await.success);
    let all = masked.cli("viewer", "config history -n dev").await;
    assert!(
        all.stdout.contains("+max-size, +password") && all.stdout.contains("(hidden)"),
        "{all:#?}"
    );
    assert!(
        all.stderr.contains("the keys of 2 changes are unknown") && !all.stdout.contains(MARKER)
    );
}

#[tokio::test]
async fn loose_matching_confirms_no_hidden_name_or_value() {
    let masked = MaskedCluster::start().await;
    let text = |value| {
        format!("secret: {{user: {value}}}\nl: [{{token: \"a\\x3ab\"}}]\nurl: \"x\\u003ay\"\n")
    };
    masked.store("dev/g/h.yaml", &text(1)).await;
    masked.store("dev/g/h.yaml", &text(2)).await;
    for [right, wrong] in
        [["user", "name"], ["secret.user", "secret.name"], ["secret.user@a", "secret.name@a"]]
    {
        let history = async |key| masked.touched("viewer", &format!("key={key}")).await;
        assert_eq!(history(right).await, history(wrong).await, "{right}");
    }
    assert_eq!(masked.touched("dev", "key=user&reveal=true").await[0][0]["key"], "secret.user");
    let search = async |query| masked.get("dev", &format!("search?group=g&text={query}")).await;
    for [right, wrong] in [["a:b", "a:c"], ["secret.user", "secret.name"]] {
        assert_eq!(search(right).await, search(wrong).await, "{right}");
    }
    for query in ["x:y", "a:b&reveal=true"] {
        assert_eq!(search(query).await["matches"][0]["dataId"], "h.yaml", "{query}");
    }
}

#[tokio::test]
async fn namespaces_are_compared_with_their_profile_files_paired() {
    let masked = MaskedCluster::start().await;
    masked.cli("nacos", "namespace create p1 --name prod").await.expect_success();
    masked.store("dev/k/orders-dev.yaml", "size: 1\npassword: one\n").await;
    masked.store("p1/k/orders-prod.yaml", "size: 1\npassword: one\n").await;
    let command = "config diff --from dev --to p1 -g k";
    assert_eq!(masked.cli("nacos", command).await.expect_success(), "");
    let equal = masked.cli("viewer", command).await;
    masked.store("p1/k/orders-prod.yaml", &format!("size: 1\npassword: {MARKER}\n")).await;
    let different = masked.cli("viewer", command).await;
    assert!(equal.code == Some(1) && equal.stdout.contains("(not compared)"), "{equal:#?}");
    assert_eq!(format!("{equal:?}"), format!("{different:?}"));

    masked.store("dev/k/a", "1").await;
    masked.store("p1/k/b", "1").await;
    let output = masked.cli("nacos", command).await;
    assert_eq!(output.code, Some(1));
    for line in [
        "Only in dev: k/a",
        "diff dev/k/orders-dev.yaml p1/k/orders-prod.yaml",
        "+password = <quorate:masked> (changed)",
        "Only in p1: k/b",
    ] {
        assert!(output.stdout.lines().any(|it| it == line), "{line}: {output:#?}");
    }
    assert_eq!(masked.cli("nacos", "config diff --from dev --to absent").await.code, Some(2));
    assert_eq!(masked.cli("nacos", "config diff --from dev --to p1 -g typo").await.code, Some(2));
    assert_eq!(masked.cli("dev", command).await.code, Some(2));
    assert_eq!(
        masked.get("dev", "configs/pairs?namespace=dev&toNamespace=p1").await["pairs"],
        json!([])
    );

    let promote = "config promote dev/k/orders-dev.yaml --to p1 --key size";
    let output = masked.cli("nacos", promote).await;
    let advice =
        ": quorate config promote dev/k/orders-dev.yaml p1/k/orders-prod.yaml --key size --server ";
    assert!(output.code == Some(1) && output.stderr.contains(advice), "{output:#?}");
    let named = promote.replace("--to p1", "p1/k/orders-dev.yaml");
    let created = masked.cli("nacos", &named).await.expect_success();
    assert!(created.contains("created p1/k/orders-dev.yaml"), "{created}");
    masked.cli("nacos", promote).await.expect_success();
}
