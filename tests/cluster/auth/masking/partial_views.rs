//! What searches, plans and lists say about the configs that they leave out.

use serde_json::{Value, json};

use super::{MaskedCluster, encoded, native_key};
use crate::harness::quorate_with;

const NOTE: &str = "note: configurations that you cannot read";

impl MaskedCluster {
    /// Returns the standard error of a successful command.
    async fn stderr_with(&self, token: &str, line: &str) -> String {
        let server = format!("http://{}", self.auth.cluster.client(0).address());
        let variables = [("QUORATE_SERVER", &*server), ("QUORATE_TOKEN", token)];
        let output = quorate_with(&Vec::from_iter(line.split(' ')), &variables, "").await;
        assert!(output.success, "{line}: {output:#?}");
        output.stderr
    }

    async fn json_with(&self, token: &str, route: &str, body: &Value) -> Value {
        let client = self.auth.cluster.client(0);
        let path = format!("/quorate/v1/{route}");
        let response = client.post_form(&path, &[("accessToken", token)], &body.to_string()).await;
        serde_json::from_str(response.unwrap().text()).unwrap()
    }
}

#[tokio::test]
async fn note_about_unreadable_configs_depends_only_on_permissions() {
    let masked = MaskedCluster::start().await;
    let team = masked.auth.add_user("team", "public:k:config/*", "rw").await;
    masked.store("public/k/a.yaml", "a: old").await;
    let admin = masked.token("nacos");
    let viewer = masked.token("viewer");
    let replace = "config replace old new --dry-run";
    let unused = "config list --unused 1d --force";
    let cases = [
        (admin, "config search old", "", false),
        (admin, replace, " -n public", false),
        (admin, unused, "", false),
        (&team, "config search old", " -n public", true),
        (&team, "config search old", " -n public -g k", false),
        (&team, replace, " -n public", true),
        (&team, replace, " -n public -g k", false),
        (&team, unused, " -n public", true),
        (&team, unused, " -n public -g k --json", false),
        (masked.token("dev"), "config search old", "", true),
        (masked.token("dev"), "config search old", " -n dev", false),
        (viewer, "config search old", "", false),
        (viewer, unused, " -n dev --json", true),
    ];
    for has_hidden_config in [false, true] {
        if has_hidden_config {
            masked.store("public/other/b.yaml", "a: old").await;
        }
        for (token, command, flags, is_partial) in cases {
            let printed = masked.stderr_with(token, &format!("{command}{flags}")).await;
            assert_eq!(printed.contains(NOTE), is_partial, "{command}{flags}: {printed}");
        }
        // A cursor would show that a config follows the last visible one.
        let page = masked.json_with(&team, "search?limit=1", &json!({"text": "old"})).await;
        assert_eq!(
            (&page["matches"][0]["dataId"], &page["next"]),
            (&json!("a.yaml"), &json!(null))
        );
    }
}

#[tokio::test]
async fn search_prints_one_line_about_masking() {
    let masked = MaskedCluster::start().await;
    let printed = masked.cli("nacos", "config search port").await.stderr;
    let expected = "quorate: warning: 6 configurations searched without masked values and comments, \
        and 5 configurations not searched, because masking hides the whole content; pass --reveal, \
        which requires read permission";
    assert_eq!(Vec::from_iter(printed.lines().filter(|it| it.contains("mask"))), [expected]);
}

#[tokio::test]
async fn replacement_warns_only_about_what_concerns_the_value() {
    let masked = MaskedCluster::start().await;
    masked.store("public/k/a.yaml", "a: old\nb: it's\nflag: yes\n").await;
    masked.store("public/k/broken.yaml", "a: ['it''s'").await;
    let run = async |values: &str| {
        let line = format!("config replace {values} -n public --dry-run");
        masked.stderr_with(masked.token("nacos"), &line).await
    };
    assert_eq!(run("old new").await, "");
    assert!(run("it's new").await.contains("1 configuration could not be parsed"));
    assert!(run("old ${new").await.contains("no closing brace"));
}

#[tokio::test]
async fn plan_continues_within_gray_releases_and_rollouts() {
    let masked = MaskedCluster::start().await;
    let team = masked.auth.add_user("team", "public:k:config/*", "r").await;
    for name in ["k/a.yaml", "k/b.yaml", "other/c.yaml"] {
        masked.store(&format!("public/{name}"), "a: old").await;
    }
    for name in ["k/d.yaml&tag=x", "k/d.yaml&tag=y", "other/d.yaml&tag=x"] {
        masked.store(&format!("public/{name}"), "a: old").await;
    }
    masked.store("public/QUORATE/policy.json", r#"{"rules": [{"approvals": 1}]}"#).await;
    for port in 1..=2 {
        let change = |(group, data_id)| {
            let content = format!("a: old\nport: {port}");
            json!({"publish": {"group": group, "dataId": data_id, "content": content}})
        };
        let changes = [("other", "c.yaml"), ("k", "b.yaml"), ("k", "a.yaml")].map(change);
        let body = json!({"changes": changes});
        let created = masked.json_with(masked.token("nacos"), "rollouts", &body).await;
        assert_eq!(created["id"], port, "{created}");
    }
    let documents = [
        ("b.yaml", "d.yaml: gray release \"tag_x\""),
        ("d.yaml~gray~tag_x", "d.yaml: gray release \"tag_y\""),
        ("d.yaml~gray~tag_y", "a.yaml: open rollout 1"),
        ("a.yaml~rollout~1", "b.yaml: open rollout 1"),
        ("b.yaml~rollout~1", "a.yaml: open rollout 2"),
        ("a.yaml~rollout~2", "b.yaml: open rollout 2"),
    ];
    for (index, (previous, _)) in documents.iter().enumerate() {
        let route =
            format!("configs/replacement?after={}", encoded(&format!("public~k~{previous}")));
        let page = masked.json_with(&team, &route, &json!({"old": "old", "new": "new"})).await;
        let rest =
            documents[index..].iter().map(|it| format!("public/k/{} keeps the old text", it.1));
        assert_eq!(page["unchanged"], Value::from_iter(rest), "{page}");
        assert_eq!((&page["configs"], &page["next"]), (&json!([]), &json!(null)));
    }
}

#[tokio::test]
async fn source_lines_of_a_view_require_read_permission() {
    let masked = MaskedCluster::start().await;
    let route = format!("configs/view?{}", native_key("app.yaml"));
    for (user, flag, expected) in [
        ("dev", "&sourceLines=true", json!([1, 3])),
        ("dev", "", json!(null)),
        ("viewer", "&sourceLines=true", json!(null)),
        ("editor", "&sourceLines=true", json!(null)),
    ] {
        assert_eq!(masked.get(user, &format!("{route}{flag}")).await["sourceLines"], expected);
    }
    assert_eq!(masked.reveals().await, [""; 0]);
}
