//! Imports Nacos's tables from the output of real MariaDB and PostgreSQL tools.

mod postgres;

use std::path::Path;
use std::process::Stdio;

use tokio::process::{Child, Command};

use super::clients::{install_once, run};
use super::harness::{Cluster, READY_TIMEOUT, quorate_with, wait_until};

/// Debian packages with the server and its tools. They do not start a service.
const PACKAGES: [&str; 2] = ["mariadb-server-core", "mariadb-client"];

/// SQL that creates Nacos's tables, with the columns that Quorate imports and a few others.
const TABLES: &str = r"
CREATE TABLE config_info (id bigint NOT NULL AUTO_INCREMENT COMMENT 'id', data_id varchar(255) NOT NULL,
  group_id varchar(128), content longtext NOT NULL, md5 varchar(32), gmt_modified datetime DEFAULT now(),
  app_name varchar(128), tenant_id varchar(128) DEFAULT '', c_desc varchar(256), c_use varchar(64),
  effect varchar(64), type varchar(64), c_schema text, encrypted_data_key varchar(1024) NOT NULL DEFAULT '',
  PRIMARY KEY (id), UNIQUE KEY uk (data_id, group_id, tenant_id)) DEFAULT CHARSET=utf8mb4;
CREATE TABLE config_info_beta (id bigint, data_id varchar(255), group_id varchar(128), content longtext,
  beta_ips varchar(1024), tenant_id varchar(128) DEFAULT '') DEFAULT CHARSET=utf8mb4;
CREATE TABLE config_tags_relation (id bigint, tag_name varchar(128), data_id varchar(255),
  group_id varchar(128), tenant_id varchar(128) DEFAULT '') DEFAULT CHARSET=utf8mb4;
CREATE TABLE his_config_info (id bigint, nid bigint AUTO_INCREMENT PRIMARY KEY, data_id varchar(255),
  group_id varchar(128), content longtext, op_type char(10), tenant_id varchar(128) DEFAULT '')
  DEFAULT CHARSET=utf8mb4;
CREATE TABLE tenant_info (id bigint, tenant_id varchar(128), tenant_name varchar(128), tenant_desc varchar(256))
  DEFAULT CHARSET=utf8mb4;
CREATE TABLE users (username varchar(50), password varchar(500), enabled boolean);
CREATE TABLE roles (username varchar(50), role varchar(50));
CREATE TABLE permissions (role varchar(50), resource varchar(128), action varchar(8));
";

/// Data ID, content as a MySQL literal, and expected content.
const CONTENTS: [(&str, &str, &str); 4] = [
    ("plain.yaml", r"a: 1\nb: ''x''\n", "a: 1\nb: 'x'\n"),
    ("windows.txt", r"a\r\nb\r\n", "a\r\nb\r\n"),
    (
        "odd",
        r#"\\n is no line; tab\there -- "x" /* y */ `z` 测😀"#,
        "\\n is no line; tab\there -- \"x\" /* y */ `z` 测😀",
    ),
    ("null", "NULL", "NULL"),
];

/// A database server that listens only on a Unix socket.
struct MariaDb {
    home: tempfile::TempDir,
    _process: Child,
}

impl MariaDb {
    async fn start() -> Self {
        let home = tempfile::tempdir().unwrap();
        let data = format!("--datadir={}", home.path().join("data").display());
        let user = "--user=root";
        run(Command::new("mariadb-install-db").args([
            "--no-defaults",
            &data,
            user,
            "--skip-test-db",
        ]))
        .await
        .expect("a data directory");
        let socket = format!("--socket={}", home.path().join("socket").display());
        let mut command = Command::new("mariadbd");
        command.args(["--no-defaults", &data, &socket, user, "--skip-networking"]);
        command.kill_on_drop(true).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        let process = command.spawn().expect("mariadbd starts");
        let server = Self { home, _process: process };
        wait_until("MariaDB to accept queries", READY_TIMEOUT, async || {
            server.query("select 1").await.ok()
        })
        .await;
        server
    }

    fn tool(&self, name: &str) -> Command {
        let mut command = Command::new(name);
        command.arg("--no-defaults");
        command.arg(format!("--socket={}", self.home.path().join("socket").display()));
        command.args(["--user=root", "--default-character-set=utf8mb4"]);
        command
    }

    /// Runs SQL and returns the output of `mysql --batch`.
    async fn query(&self, sql: &str) -> Result<Vec<u8>, String> {
        run(self.tool("mariadb").args(["--batch", "-e", sql])).await.map(|output| output.stdout)
    }
}

async fn populated_database() -> MariaDb {
    let server = MariaDb::start().await;
    let mut sql = format!("create database nacos; use nacos; {TABLES}");
    for (name, text, _) in CONTENTS {
        sql.push_str(&format!(
            "insert into config_info (data_id, group_id, content, type, c_desc) \
             values ('{name}', 'G', '{text}', 'text', 'of a table');"
        ));
    }
    let hash = bcrypt::hash("of ada", 4).unwrap();
    sql.push_str(&format!("insert into users values ('ada', '{hash}', 1);"));
    sql.push_str(
        "insert into his_config_info (data_id, group_id, content, op_type) values ('null', 'G', 'old', 'U');\
         insert into config_info_beta (data_id, group_id, content, beta_ips) values ('odd', 'G', 'b', '10.0.0.1');\
         insert into config_tags_relation (tag_name, data_id, group_id) values ('eu', 'odd', 'G');\
         insert into tenant_info (tenant_id, tenant_name) values ('dev', 'Development');\
         insert into roles values ('ada', 'reader'); insert into permissions values ('reader', 'dev:*:*', 'r');",
    );
    server.query(&sql).await.expect("tables");
    server
}

async fn cli(cluster: &Cluster, args: &[&str]) -> String {
    let server = format!("http://{}", cluster.client(0).address());
    let data = cluster.nodes()[0].data_dir();
    let environment = [("QUORATE_SERVER", &*server), ("QUORATE_DATA_DIR", data.to_str().unwrap())];
    quorate_with(args, &environment, "").await.expect_success()
}

async fn copy(cluster: &Cluster, path: &Path) -> serde_json::Value {
    let path = path.to_str().unwrap();
    let args = ["migrate", "copy", "--json", "--history", "9", "--tables", path];
    serde_json::from_str(&cli(cluster, &args).await).unwrap()
}

async fn install(name: &str, packages: &[&str]) {
    install_once(name, async |directory| {
        let mut install = Command::new("apt-get");
        install.args(["install", "-y", "-qq", "--no-install-recommends"]).args(packages);
        run(install.env("DEBIAN_FRONTEND", "noninteractive")).await.map(|_| directory)
    })
    .await;
}

#[tokio::test]
#[ignore = "services: installs a database"]
async fn mariadb_exports_are_imported_exactly() {
    install("mariadb", &PACKAGES).await;
    let server = populated_database().await;
    let cluster = Cluster::start(1).await;

    let dump = run(server.tool("mariadb-dump").arg("nacos")).await.unwrap().stdout;
    let file = server.home.path().join("dump.sql");
    std::fs::write(&file, dump).unwrap();
    let report = copy(&cluster, &file).await;
    let configurations = &report["kinds"]["configurations"];
    assert_eq!(
        (&configurations["copied"], &configurations["refused"]),
        (&4.into(), &serde_json::json!([]))
    );
    for (name, _, expected) in CONTENTS {
        assert_eq!(
            cli(&cluster, &["config", "get", &format!("G/{name}")]).await,
            expected,
            "{name}"
        );
    }
    let odd = cli(&cluster, &["config", "get", "G/odd", "--json"]).await;
    assert!(odd.contains("\"configTags\": \"eu\"") && odd.contains("of a table"), "{odd}");
    assert_eq!(cli(&cluster, &["config", "history", "G/null"]).await.lines().count(), 3);
    assert!(cli(&cluster, &["namespace", "ls"]).await.contains("Development"));
    assert!(cli(&cluster, &["user", "list"]).await.contains("ada"));

    // Other dump options, with a second database that has its own `users` table.
    let shop = "create database shop; use shop; create table users (username text, password blob); \
        insert into users values ('shopper', 0xff005c27); \
        create trigger t before insert on users for each row set new.username = 'x';";
    server.query(shop).await.unwrap();
    for options in [
        "--all-databases --add-drop-database --routines",
        "--databases shop nacos --hex-blob --skip-extended-insert",
        "nacos --no-create-info --complete-insert --replace",
        "nacos --compact --insert-ignore --skip-quote-names",
        "nacos --compatible=ansi --no-autocommit",
    ] {
        let dump = run(server.tool("mariadb-dump").args(options.split(' '))).await.unwrap();
        std::fs::write(&file, dump.stdout).unwrap();
        let report = copy(&cluster, &file).await;
        assert_eq!(report["kinds"]["configurations"]["same"], 4, "{options}: {report:#}");
    }
    assert!(!cli(&cluster, &["user", "list"]).await.contains("shopper"));

    // The same tables as `mysql --batch` output, one file each.
    let directory = server.home.path().join("tables");
    std::fs::create_dir(&directory).unwrap();
    for table in [
        "config_info",
        "config_info_beta",
        "config_tags_relation",
        "his_config_info",
        "tenant_info",
    ] {
        let rows = server.query(&format!("select * from nacos.{table}")).await.unwrap();
        std::fs::write(directory.join(format!("{table}.tsv")), rows).unwrap();
    }
    let report = copy(&cluster, &directory).await;
    for (kind, count) in [("configurations", 4), ("releases", 1), ("namespaces", 1)] {
        assert_eq!(report["kinds"][kind]["same"], count, "{kind}: {report:#}");
    }
}

/// SQL statements from which the importer must compute the same rows as MariaDB does.
const SCRIPT: &str = r#"
INSERT INTO config_info (id, data_id, group_id, content, gmt_modified) VALUES
  (1, 'escapes', 'G', '\a\f\%\_\Z\b\q\\n', now()), (2, 'updated', 'G', "old", DEFAULT),
  (3, 'deleted', 'G', 'x', NULL), (4, 'replaced', 'G', 'old', NULL), (5, 'upserted', 'G', 0xE6B58B, NULL);
SET @suffix = '!';
UPDATE config_info SET c_desc = 'new', content = CONCAT(REPLACE(content, 'o', c_desc), @suffix) WHERE id = 2;
DELETE FROM config_info WHERE data_id IN ('deleted', 'absent') AND tenant_id = '';
REPLACE INTO config_info (id, data_id, group_id, content) VALUES (6, 'replaced', 'G', 'new');
INSERT IGNORE INTO config_info (id, data_id, group_id, content) VALUES (1, 'ignored', 'G', 'x');
INSERT INTO config_info (data_id, group_id, content) VALUES ('upserted', 'G', 'new')
  ON DUPLICATE KEY UPDATE content = CONCAT(content, VALUES(content));
SET sql_mode = 'NO_BACKSLASH_ESCAPES';
INSERT INTO config_info SET data_id = 'path', group_id = 'G', content = 'C:\temp\';
"#;

#[tokio::test]
#[ignore = "services: installs a database"]
async fn script_import_matches_mariadb() {
    install("mariadb", &PACKAGES).await;
    let (server, cluster) = (MariaDb::start().await, Cluster::start(1).await);
    let script = format!("create database nacos; use nacos; {TABLES}{SCRIPT}");
    server.query(&script).await.unwrap();
    let file = server.home.path().join("script.sql");
    std::fs::write(&file, script).unwrap();
    assert_eq!(copy(&cluster, &file).await["kinds"]["configurations"]["copied"], 5);
    let rows = server.query("select data_id, hex(content) from nacos.config_info").await.unwrap();
    let rows = String::from_utf8(rows).unwrap();
    assert_eq!(rows.lines().count(), 6, "{rows}");
    for (name, expected) in rows.lines().skip(1).map(|row| row.split_once('\t').unwrap()) {
        let content = cli(&cluster, &["config", "get", &format!("G/{name}")]).await;
        let found: String = content.bytes().map(|byte| format!("{byte:02X}")).collect();
        assert_eq!(found, expected, "{name}");
    }
}
