//! Everyday CLI workflows, from the command that a user types to its output.

use std::fs;
use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use serde_json::Value;

use crate::harness::{Cluster, Printed, quorate_with};
use crate::migrate::answering;

/// A node and a CLI user with an empty home directory.
struct Person {
    cluster: Cluster,
    home: tempfile::TempDir,
}

impl Person {
    async fn new() -> Self {
        Self { cluster: Cluster::start(1).await, home: tempfile::tempdir().unwrap() }
    }

    async fn type_with(&self, line: &str, variables: &[(&str, &str)], input: &str) -> Printed {
        let server = format!("http://{}", self.cluster.client(0).address());
        let data = self.cluster.nodes()[0].data();
        let home = self.home.path().to_str().unwrap();
        let own = [("QUORATE_SERVER", &*server), ("QUORATE_DATA_DIR", data.to_str().unwrap())];
        let all = [&own[..], &[("HOME", home), ("XDG_CONFIG_HOME", home)], variables].concat();
        let line = line.replace('~', home);
        quorate_with(&line.split(' ').collect::<Vec<_>>(), &all, input).await
    }

    async fn types(&self, line: &str) -> String {
        self.type_with(line, &[], "").await.done()
    }

    fn saves(&self, path: &str, bytes: &[u8]) {
        let path = self.home.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, bytes).unwrap();
    }
}

#[tokio::test]
async fn config_commands_publish_edit_and_roll_back() {
    let person = Person::new().await;
    // A Windows editor adds a byte order mark and CRLF.
    person.saves("app.yaml", b"\xef\xbb\xbfa: 1\r\nb: 2\r\n");
    let line = "config publish app.yaml ~/app.yaml --tags x,y --description first";
    assert!(person.types(line).await.starts_with("created public/DEFAULT_GROUP/app.yaml"));
    assert_eq!(person.types("config get app.yaml").await, "a: 1\nb: 2\n");
    assert!(person.types("config publish app.yaml ~/app.yaml").await.contains("is unchanged"));

    let shown =
        person.type_with("config publish app.yaml --dry-run", &[], "a: 1\nb: 3\n").await.done();
    assert!(shown.contains("-b: 2\n+b: 3\n") && shown.contains("0 clients"), "{shown}");
    assert_eq!(person.types("config get app.yaml").await, "a: 1\nb: 2\n", "nothing was written");
    let edited = [("EDITOR", "sed -i s/2/4/")];
    person.type_with("config edit app.yaml --yes", &edited, "").await.done();
    let kept = person.types("config get app.yaml --json").await;
    let kept: serde_json::Value = serde_json::from_str(&kept).unwrap();
    assert_eq!(kept["content"], "a: 1\nb: 4\n");
    assert_eq!(
        (&kept["configTags"], &kept["desc"], &kept["type"]),
        (&"x,y".into(), &"first".into(), &"yaml".into())
    );

    let differing = person.type_with("config diff app.yaml --file ~/app.yaml", &[], "").await;
    assert!(!differing.success && differing.out.contains("-b: 4\n+b: 2\n"), "{differing:?}");
    assert!(person.types("config search B:").await.contains("app.yaml:2:"));
    assert_eq!(person.types("config history app.yaml").await.lines().count(), 3);
    person.types("config rollback app.yaml").await;
    assert_eq!(person.types("config get app.yaml").await, "a: 1\nb: 2\n");
    person.types("config rm app.yaml").await;
    let absent = person.type_with("config get app.yaml", &[], "").await.refused();
    let expected = r#""app.yaml" not found in namespace "public", group "DEFAULT_GROUP""#;
    assert!(absent.contains(expected), "{absent}");
    // Standard input cannot supply both the password and the content.
    for line in ["publish app.yaml", "diff app.yaml --file -"] {
        let line = format!("config {line} --username eve");
        let refused = person.type_with(&line, &[], "a: 1\nb: 2\n").await.refused();
        assert!(refused.contains("pass the content with --file"), "{refused}");
    }
}

/// A command can outlive its token.
#[tokio::test]
async fn cli_logs_in_again_when_token_expires() {
    let logins = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&logins);
    let server = answering(move |_, path| {
        let is_login = path.ends_with("/login");
        let before = counted.fetch_add(usize::from(is_login), Ordering::Relaxed);
        ready(match before {
            _ if is_login => (200, r#"{"accessToken":"token"}"#.into()),
            1 => (403, "token expired!".into()),
            _ => (200, r#"{"data":{"content":"a: 1"}}"#.into()),
        })
    })
    .await;
    let words = ["config", "get", "a", "--server", &server, "--username", "eve"];
    assert_eq!(quorate_with(&words, &[], "password\n").await.done(), "a: 1");
    assert_eq!(logins.load(Ordering::Relaxed), 2);
}

/// Each listener query waits for an unresponsive node.
#[tokio::test]
async fn apply_waits_only_once_for_unresponsive_node() {
    let questions = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&questions);
    let server = answering(move |_, path| {
        let is_question = path.starts_with("/quorate/v1/configs/clients");
        counted.fetch_add(usize::from(is_question), Ordering::Relaxed);
        ready((200, if is_question { r#"{"total":1,"silentNodes":1}"# } else { "{}" }.into()))
    })
    .await;
    let home = tempfile::tempdir().unwrap();
    let group = home.path().join("dev/G");
    fs::create_dir_all(&group).unwrap();
    for name in ["a", "b"] {
        fs::write(group.join(name), "1").unwrap();
    }
    let folder = home.path().to_str().unwrap();
    let words = ["apply", "-f", folder, "--dry-run", "--server", &server];
    let plan = quorate_with(&words, &[], "").await.done();
    assert!(plan.contains("+ dev/G/a (1 listener)\n"), "{plan}");
    assert!(plan.contains("+ dev/G/b\n") && plan.contains("a node is unreachable"), "{plan}");
    assert_eq!(questions.load(Ordering::Relaxed), 1);
}

#[tokio::test]
async fn config_history_shows_and_restores_versions() {
    let person = Person::new().await;
    let publish = async |content: &str| {
        let done = person.type_with("config publish a.json --json", &[], content).await;
        let answer: Value = serde_json::from_str(&done.out).unwrap();
        (answer["revision"].as_u64().unwrap(), done.err)
    };
    let (first, complaint) = publish("{\"a\": 1}").await;
    assert_eq!(complaint, "");
    let (_, complaint) = publish("{\"a\": 2").await;
    assert!(complaint.contains("a.json: line 1, column"), "{complaint}");
    assert_eq!(person.types(&format!("config get a.json --revision {first}")).await, "{\"a\": 1}");
    let last = person.type_with("config diff a.json", &[], "").await;
    assert_eq!(last.code, Some(1));
    assert!(last.out.contains("-{\"a\": 1}") && last.out.contains("+{\"a\": 2"), "{last:?}");

    let done = person.types("config rollback a.json").await;
    assert!(done.contains("reverted the last change to public/DEFAULT_GROUP/a.json"), "{done}");
    let same = person.types(&format!("config diff a.json --revision {first}")).await;
    assert_eq!(same, "");
    // The user probably meant a file with the same name.
    let itself = person.type_with("config diff a.json a.json", &[], "").await;
    assert_eq!(itself.code, Some(2), "nothing was compared");
    assert!(itself.err.contains("to compare with a file, use --file"), "{itself:?}");
    let removed = person.types("config rm a.json").await;
    let last = removed.trim().rsplit(' ').next().unwrap();
    let at = format!("config get a.json --revision {last}");
    let gone = person.type_with(&at, &[], "").await.refused();
    assert!(gone.contains(&format!("did not exist at revision {last}")), "{gone}");
    let later = person.type_with("config get a.json --revision 999999", &[], "").await.refused();
    assert!(later.contains("revision 999999 does not exist"), "{later}");
    let early = person.type_with("config get a.json --revision 1", &[], "").await.refused();
    assert!(early.contains("did not exist at revision 1"), "{early}");
}

#[tokio::test]
async fn apply_and_import_sync_a_directory() {
    let person = Person::new().await;
    person.saves("tree/dev/orders/db.properties", b"url=a\n");
    person.saves("tree/dev/orders/app.yaml", "name: Bücher\n".as_bytes());
    person.saves("tree/about.toml", b"['dev/orders/app.yaml']\ndescription = 'the shop'\n");
    let plan = person.types("apply -f ~/tree --dry-run").await;
    assert!(plan.contains("+url=a") && plan.contains("2 changes would be made"), "{plan}");
    assert_eq!(person.types("config ls").await.lines().count(), 1, "nothing was written");
    person.types("apply -f ~/tree").await;
    assert_eq!(person.types("apply -f ~/tree --prune").await, "no changes\n");

    let other = "config publish dev/orders/other.txt";
    person.type_with(other, &[], "x").await.done();
    person.saves("tree/dev/orders/db.properties", b"url=b\n");
    let done = person.types("apply -f ~/tree --prune").await;
    for want in ["-url=a\n+url=b\n", "- dev/orders/other.txt\n", "\n-x\n", "2 changes at revision"]
    {
        assert!(done.contains(want), "{done}");
    }
    // The apply was a single revision.
    let revision = done.trim().rsplit(' ').next().unwrap();
    person.types(&format!("config rollback --revision {revision}")).await;
    assert_eq!(person.types("config get dev/orders/other.txt").await, "x");

    person.types("config export ~/copy -n dev").await;
    let copy = |path: &str| fs::read_to_string(person.home.path().join("copy").join(path)).unwrap();
    assert_eq!(copy("dev/orders/db.properties"), "url=a\n");
    assert!(copy("about.toml").contains("the shop"));
    person.saves("copy/dev/orders/gbk.txt", b"\xb2\xe2");
    let refused = person.type_with("config import ~/copy", &[], "").await.refused();
    assert!(refused.contains("gbk.txt") && refused.contains("--encoding gbk"), "{refused}");
    person.saves("copy/dev/orders/app.yaml", "name: 书\n".as_bytes());
    person.types("config import ~/copy --encoding gbk --overwrite").await;
    assert_eq!(person.types("config get dev/orders/gbk.txt").await, "测");
    assert_eq!(person.types("config get dev/orders/app.yaml").await, "name: 书\n", "it is UTF-8");

    person.saves("wrong/dev/orders/a b.txt", b"1");
    let refused = person.type_with("apply -f ~/wrong", &[], "").await.refused();
    assert!(
        refused.contains("dev/orders/a b.txt") && refused.contains("use only letters"),
        "{refused}"
    );
    person.saves("wrong/dev/orders/a b.txt", b"");
    person.saves("rules/dev/QUORATE/validation.json", br#"{"wellFormed": ["json"]}"#);
    person.types("apply -f ~/rules").await;
    person.saves("broken/dev/orders/a.json", b"{");
    person.saves("broken/prod/orders/a.txt", b"1");
    for line in ["apply -f ~/broken --dry-run", "config import ~/broken --dry-run"] {
        let dry = person.type_with(line, &[], "").await;
        assert_eq!(dry.code, Some(1), "{dry:?}");
        assert!(dry.out.contains("the server would reject:\n  dev/orders/a.json: "), "{dry:?}");
    }
    let chosen = person.types("apply -f ~/broken -n prod").await;
    assert!(chosen.contains("+ prod/orders/a.txt") && chosen.contains("made 1 change "), "{chosen}");
    let other = person.type_with("apply -f ~/broken -n staging", &[], "").await.refused();
    assert!(other.contains("no directory for the namespace staging"), "{other}");
    fs::create_dir(person.home.path().join("empty")).unwrap();
    let refused = person.type_with("apply -f ~/empty --prune", &[], "").await.refused();
    assert!(refused.contains("empty contains no configuration files"), "{refused}");
}

#[tokio::test]
async fn service_and_namespace_commands_change_state() {
    let person = Person::new().await;
    person.types("namespace add dev --name Development").await;
    assert!(person.types("namespace ls").await.contains("Development"));
    let absent = person.type_with("namespace rm dve", &[], "").await.refused();
    assert!(absent.contains("dve"), "{absent}");
    let wrong = person.type_with("namespace add a.b", &[], "").await.refused();
    assert!(wrong.contains("Valid characters: letters, digits, _ and -"), "{wrong}");
    person.type_with("config publish dev/G/a", &[], "1").await.done();
    let refused = person.type_with("namespace rm dev", &[], "").await.refused();
    assert!(refused.contains("it still has configurations"), "{refused}");
    person.types("namespace rm dev --force").await;

    for port in [8080, 8081] {
        let path = format!("/nacos/v1/ns/instance?serviceName=orders&ip=127.0.0.1&port={port}");
        assert_eq!(person.cluster.client(0).call("POST", &path).await.unwrap().status, 200);
    }
    assert!(person.types("service ls").await.contains("public/DEFAULT_GROUP/orders"));
    person.types("service disable orders 127.0.0.1:8080").await;
    person.types("service weight orders 2.5 127.0.0.1:8081").await;
    let shown = person.types("service show orders").await;
    let line = |port: &str| shown.lines().find(|line| line.contains(port)).unwrap().to_owned();
    let words = |line: String| line.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
    assert_eq!(words(line(":8080"))[2..5], ["yes", "no", "1.0"]);
    assert_eq!(words(line(":8081"))[2..5], ["yes", "yes", "2.5"]);
    let path = "/nacos/v1/ns/instance?serviceName=six&ip=%5B2001:db8::1%5D&port=80";
    assert_eq!(person.cluster.client(0).call("POST", path).await.unwrap().status, 200);
    person.types("service disable six [2001:db8::1]:80").await;
    assert!(person.types("service ls --address [2001:db8::1]:80").await.contains("six"));
    let refused = person.type_with("service enable orders 127.0.0.1:1", &[], "").await.refused();
    assert!(refused.contains("no instance at 127.0.0.1:1"), "{refused}");
}

#[tokio::test]
async fn import_reads_consul_and_nacos_exports() {
    let person = Person::new().await;
    person.saves("consul.json", br#"[{"key":"config/orders/db.url","flags":0,"value":"YQ=="}]"#);
    let done = person.types("config import ~/consul.json --prefix config -n dev").await;
    assert!(done.contains("+ dev/orders/db.url"), "{done}");
    assert_eq!(person.types("config get dev/orders/db.url").await, "a");

    // A ZIP archive as the Nacos console exports it.
    let export = "/nacos/v1/cs/configs?exportV2=true&tenant=dev&group=&appName=&ids=";
    let archive = person.cluster.client(0).get_path(export).await.unwrap();
    person.saves("export.zip", &archive.body);
    person.types("config import ~/export.zip -n copy").await;
    assert_eq!(person.types("config get copy/orders/db.url").await, "a");
}
