//! Import and export of files, directories and archives with the CLI.

use std::fs::{self, File};
use std::io::{Cursor, Write as _};
use std::path::PathBuf;

use serde_json::{Value, json};
use zip::ZipWriter;
use zip::write::SimpleFileOptions;

use crate::harness::{Cluster, CommandOutput, Options, quorate_with};

/// A single node and a directory for files.
struct Fixture {
    cluster: Cluster,
    home: tempfile::TempDir,
}

impl Fixture {
    async fn new() -> Self {
        let cluster = Cluster::start_standalone(&Options::default()).await;
        Self { cluster, home: tempfile::tempdir().unwrap() }
    }

    /// Runs the CLI. In `line`, `~` stands for the directory.
    async fn run(&self, line: &str) -> CommandOutput {
        let server = format!("http://{}", self.cluster.client(0).address());
        let home = self.home.path().to_str().unwrap();
        let words: Vec<_> = line.split(' ').map(|word| word.replace('~', home)).collect();
        let words: Vec<_> = words.iter().map(String::as_str).chain(["--server", &server]).collect();
        quorate_with(&words, &[("HOME", home), ("XDG_CONFIG_HOME", home)], "").await
    }

    async fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.run(&format!("{line} --json")).await.expect_success()).unwrap()
    }

    async fn content(&self, name: &str) -> String {
        self.run(&format!("config get {name}")).await.expect_success()
    }

    /// Returns the names of all configurations on the server.
    async fn names(&self) -> Vec<String> {
        let name = |row: &Value| {
            ["namespace", "group", "dataId"].map(|key| row[key].as_str().unwrap()).join("/")
        };
        let mut names: Vec<_> =
            self.json("config ls").await.as_array().unwrap().iter().map(name).collect();
        names.sort();
        names
    }

    fn write(&self, path: &str, content: impl AsRef<[u8]>) -> PathBuf {
        let path = self.home.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, content).unwrap();
        path
    }
}

#[track_caller]
fn assert_contains(text: &str, expected: &[&str]) {
    for part in expected {
        assert!(text.contains(part), "{part:?} is missing from:\n{text}");
    }
}

fn zip(entries: &[(&str, &[u8])]) -> Vec<u8> {
    let mut zip = ZipWriter::new(Cursor::new(Vec::new()));
    for (name, content) in entries {
        zip.start_file(*name, SimpleFileOptions::default()).unwrap();
        zip.write_all(content).unwrap();
    }
    zip.finish().unwrap().into_inner()
}

#[tokio::test]
async fn import_keeps_apollo_values_unless_format_says_consul() {
    let fixture = Fixture::new().await;
    fixture.write("apollo.json", r#"[{"key":"log.level","value":"WARN"}]"#);
    fixture.run("config import ~/apollo.json").await.expect_success();
    assert_eq!(fixture.content("log.level").await, "WARN");
    fixture.write("consul.json", r#"[{"key":"a","value":"YQ=="}]"#);
    fixture.run("config import ~/consul.json --format consul -g G").await.expect_success();
    assert_eq!(fixture.content("G/a").await, "a");
}

#[tokio::test]
async fn import_reads_properties_as_java_does() {
    let fixture = Fixture::new().await;
    let text = "url=jdbc\\:mysql\\://db?a=1&\\\r  useSSL=false\rtitle=\\u8ba2\r! note a=b\r\
                a: 1\ra=1\rblank=\r";
    fixture.write("a.properties", text);
    let report = fixture.json("config import ~/a.properties -g G").await;
    assert_eq!(report["empty"], json!(["public/G/blank"]));
    assert_eq!(fixture.names().await, ["public/G/a", "public/G/title", "public/G/url"]);
    for (key, value) in [("url", "jdbc:mysql://db?a=1&useSSL=false"), ("title", "订"), ("a", "1")]
    {
        assert_eq!(fixture.content(&format!("G/{key}")).await, value);
    }
}

#[tokio::test]
async fn import_lists_all_invalid_entries_and_skips_them_on_request() {
    let fixture = Fixture::new().await;
    let entries = ["orders,dev/data", "orders/data", "orders/订单", "a/b/c", "a/b.c", "../x"]
        .map(|key| json!({"key": format!("config/{key}"), "flags": 0, "value": "YQ=="}));
    fixture.write("kv.json", json!(entries).to_string());
    let error = fixture.run("config import ~/kv.json --prefix config").await.expect_failure();
    assert_contains(
        &error,
        &[
            "found 4 problems",
            "key \"config/orders,dev/data\" (entry 1): invalid group \"orders,dev\"",
            "the server rejects the name public/orders/订单",
            "the server rejects the name public/../x",
            "map to the same configuration, public/a/b.c",
            "--skip-invalid",
        ],
    );
    assert!(fixture.names().await.is_empty());
    let report = fixture.json("config import ~/kv.json --prefix config --skip-invalid").await;
    assert_eq!(report["invalid"].as_array().unwrap().len(), 4);
    assert_eq!(fixture.names().await, ["public/orders/data"]);
}

#[tokio::test]
async fn import_of_configuration_file_suggests_publish() {
    let fixture = Fixture::new().await;
    fixture.write("application.yml", "server:\n  port: 8080\n");
    let error = fixture.run("config import ~/application.yml").await.expect_failure();
    assert_contains(&error, &["quorate config publish application.yml /"]);
}

#[tokio::test]
async fn flat_directory_and_single_file_use_namespace_and_group_flags() {
    let fixture = Fixture::new().await;
    fixture.write("flat/LICENSE", "text");
    fixture.write("flat/a.yml", "a: 1\n");
    fixture.write("flat/about.toml", "['a.yml']\ntags = [\"db\", \"eu\"]\n");
    let output = fixture.run("config import ~/flat -n dev --group G").await.expect_success();
    assert_contains(&output, &["! ignored LICENSE\n", "+ dev/G/a.yml\n"]);
    assert_eq!(fixture.json("config get dev/G/a.yml").await["configTags"], "db,eu");
    fixture.run("apply -f ~/flat -n qa").await.expect_success();
    fixture.run("apply -f ~/flat/a.yml -n prod -g H").await.expect_success();
    assert_eq!(fixture.names().await, ["dev/G/a.yml", "prod/H/a.yml", "qa/DEFAULT_GROUP/a.yml"]);
}

#[tokio::test]
async fn prune_deletes_only_what_the_input_covers() {
    let fixture = Fixture::new().await;
    fixture.cluster.wait_for_feature_level().await;
    let all = ["dev/G/a", "dev/G/moved", "dev/G/old", "dev/H/other", "docs/G/x"];
    for name in all {
        fixture.write(&format!("seed/{name}"), "1");
    }
    fixture.run("apply -f ~/seed").await.expect_success();
    for path in ["flat/a", "flat/moved", "tree/dev/G/a", "tree/docs/index.md", "tree/moved"] {
        fixture.write(path, "1");
    }
    for (arguments, expected) in [
        ("~/flat/a -n dev -g G", "--prune requires a directory"),
        ("~/flat -n dev", "requires --namespace and --group"),
        ("~/flat -g G", "requires --namespace and --group"),
        ("~/flat -n dev -g G -g H", "several --group flags need the layout"),
        ("~/tree -g H", "no directory for the group"),
    ] {
        let error = fixture.run(&format!("apply --prune -f {arguments}")).await.expect_failure();
        assert_contains(&error, &[expected]);
    }
    assert_eq!(fixture.names().await, all);

    let report = fixture.json("apply --prune -f ~/flat -n dev -g G").await;
    assert_eq!(report["removed"], json!(["dev/G/old"]));
    let report = fixture.json("apply --prune -f ~/tree").await;
    assert_eq!(report["ignored"], json!(["docs/index.md", "moved"]));
    assert_eq!(report["kept"], json!(["dev/G/moved"]));
    assert_eq!(fixture.names().await, ["dev/G/a", "dev/G/moved", "docs/G/x"]);
}

#[tokio::test]
async fn oversized_file_is_rejected_with_name_size_and_limit() {
    let fixture = Fixture::new().await;
    // The file is sparse, and so large that the CLI must reject it by its size without reading it.
    let path = fixture.write("tree/dev/G/huge", "");
    File::options().write(true).open(path).unwrap().set_len(64 << 30).unwrap();
    for (line, limit) in [
        ("apply -f ~/tree", "10485760 characters"),
        ("apply -f ~/tree/dev/G/huge", "10485760 characters"),
        ("config import ~/tree", "10485760 characters"),
        ("config import ~/tree/dev/G/huge", "128 MiB"),
    ] {
        let error = fixture.run(line).await.expect_failure();
        assert_contains(&error, &["dev/G/huge", "68719476736 bytes", limit]);
    }
    fixture.write("large.txt", "a".repeat(11 << 20));
    let error = fixture.run("apply -f ~/large.txt").await.expect_failure();
    assert_contains(&error, &["large.txt", "11534336 bytes", "10485760 characters"]);
}

#[tokio::test]
async fn import_accepts_archive_repacked_on_macos() {
    let fixture = Fixture::new().await;
    let metadata = b"metadata:\n- {dataId: a, group: G, type: json}\n";
    let mut entries: Vec<(&str, &[u8])> = vec![
        ("export/G/a", b"{}"),
        ("export/.metadata.yml", metadata),
        ("__MACOSX/export/G/._a", b"\0\x05\x16\x07"),
    ];
    fixture.write("mac.zip", zip(&entries));
    let report = fixture.json("config import ~/mac.zip").await;
    assert_eq!(report["ignored"], json!(["__MACOSX/export/G/._a"]));
    assert_eq!(fixture.json("config get G/a").await["type"], "json");

    entries.push(("export/G/added", b"1"));
    fixture.write("mac.zip", zip(&entries));
    let error = fixture.run("config import ~/mac.zip -n dev").await.expect_failure();
    assert_contains(&error, &["G/added: not listed in .metadata.yml"]);
}

#[tokio::test]
async fn export_to_zip_round_trips() {
    let fixture = Fixture::new().await;
    fixture.write("a.properties", "G/a=\\ufeff\\u8ba2\\r\\n\nH/.hidden=1\n");
    fixture.run("config import ~/a.properties -n dev").await.expect_success();
    fixture.write("flat/b.yaml", "b: 1\n");
    let about = "['b.yaml']\ntype = 'text'\ndescription = 'x: y'\ntags = 'db,eu'\napp = 'shop'\n";
    fixture.write("flat/about.toml", about);
    fixture.run("apply -f ~/flat -n dev -g G").await.expect_success();

    assert_eq!(fixture.json("config export ~/out.zip").await, json!({"configurations": 3}));
    assert!(fixture.home.path().join("out.zip").is_file());
    fixture.run("config import ~/out.zip -n copy").await.expect_success();
    for name in ["G/a", "G/b.yaml", "H/.hidden"] {
        let original = fixture.json(&format!("config get dev/{name}")).await;
        let copy = fixture.json(&format!("config get copy/{name}")).await;
        for field in ["content", "type", "desc", "configTags", "appName"] {
            assert_eq!(copy[field], original[field], "{name}: {field}");
        }
    }
    let error = fixture.run("config export ~/out.zip").await.expect_failure();
    assert_contains(&error, &["one of copy, dev with --namespace"]);
    let report = fixture.json("config export ~/out.zip -n dev -g H").await;
    assert_eq!(report, json!({"configurations": 1}));
}

#[tokio::test]
async fn export_fails_when_two_names_map_to_one_file() {
    let fixture = Fixture::new().await;
    fixture.write("a.properties", "G/A=1\nG/a=2\n");
    fixture.run("config import ~/a.properties").await.expect_success();
    // A hard link makes `A` and `a` the same file, as on a case-insensitive file system.
    let upper = fixture.write("out/public/G/A", "");
    let lower = upper.with_file_name("a");
    if !lower.exists() {
        fs::hard_link(&upper, lower).unwrap();
    }
    let error = fixture.run("config export ~/out").await.expect_failure();
    assert_contains(&error, &["public/G/A", "public/G/a", "map to the same file"]);
}

#[tokio::test]
async fn apply_rejects_flat_directory_with_nested_file() {
    let fixture = Fixture::new().await;
    fixture.write("mixed/application.yml", "a: 1");
    fixture.write("mixed/scripts/ci/run.sh", "true");
    let error = fixture.run("apply -f ~/mixed").await.expect_failure();
    assert_contains(&error, &["application.yml", "both top-level configuration files"]);
    assert!(fixture.names().await.is_empty());
}
