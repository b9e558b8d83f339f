//! Imports the output of a real `pg_dump`.

use std::path::{Path, PathBuf};

use tokio::process::Command;

use super::{cli, copy, install};
use crate::clients::run;
use crate::harness::{Cluster, quorate};

const SCHEMA: &str = "
CREATE TABLE config_info (id bigserial PRIMARY KEY, data_id varchar(255) NOT NULL,
  group_id varchar(128), content text NOT NULL, md5 varchar(32), gmt_create timestamp DEFAULT now(),
  tenant_id varchar(128) DEFAULT '', UNIQUE (data_id, group_id, tenant_id));
CREATE TABLE users (username varchar(50), password varchar(500), enabled boolean);
CREATE TABLE unrelated (data bytea, tags text[]);
INSERT INTO unrelated VALUES ('\\xff27', ARRAY['it''s']);
CREATE FUNCTION wipe() RETURNS void LANGUAGE plpgsql AS 'BEGIN DELETE FROM config_info; END';
";

const CONTENTS: [(&str, &str); 4] = [
    ("path", r"C:\temp\new\"),
    ("lines", "a\r\n\\.\n\tb: 'x'; -- \"y\" `z` $$ 测😀\n"),
    ("controls", "\u{8}\u{b}\u{c}\u{1a} \\d+"),
    ("null", r"\N"),
];

/// A server that listens only on a Unix socket in its temporary directory.
struct Postgres {
    home: tempfile::TempDir,
    binaries: PathBuf,
}

impl Postgres {
    async fn start() -> Self {
        let versions = Path::new("/usr/lib/postgresql");
        if !versions.exists() {
            install("postgresql", &["postgresql"]).await;
        }
        let version = std::fs::read_dir(versions).unwrap().map(|it| it.unwrap().path()).max();
        let binaries = version.unwrap().join("bin");
        let server = Self { home: tempfile::tempdir().unwrap(), binaries };
        let home = server.home.path();
        run(Command::new("chown").arg("postgres").arg(home)).await.unwrap();
        server.run("initdb", &["-D", "data", "-E", "UTF8", "--no-locale", "--no-sync"]).await;
        let options = format!("-c listen_addresses= -c fsync=off -k {}", home.display());
        server.run("pg_ctl", &["-D", "data", "-l", "log", "-o", &options, "start"]).await;
        server
    }

    /// Prepares a tool to run as `postgres`, because the server refuses to run as root.
    fn tool(&self, name: &str) -> std::process::Command {
        let mut command = std::process::Command::new("runuser");
        command.args(["-u", "postgres", "--"]).arg(self.binaries.join(name));
        command.current_dir(self.home.path()).env("PGHOST", self.home.path());
        command
    }

    async fn run(&self, name: &str, arguments: &[&str]) -> Vec<u8> {
        run(Command::from(self.tool(name)).args(arguments)).await.unwrap().stdout
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        drop(self.tool("pg_ctl").args(["-D", "data", "-m", "immediate", "stop"]).output());
    }
}

#[tokio::test]
#[ignore = "services: installs a database"]
async fn pg_dump_output_is_imported_exactly() {
    let (server, cluster) = (Postgres::start().await, Cluster::start(1).await);
    let hash = bcrypt::hash("secret", 4).unwrap();
    let mut sql = format!("{SCHEMA} INSERT INTO users VALUES ('ada', '{hash}', false);");
    for (name, content) in CONTENTS {
        sql.push_str(&format!(
            "INSERT INTO config_info (data_id, group_id, content) \
             VALUES ('{name}', 'G', $q${content}$q$);"
        ));
    }
    server.run("createdb", &["nacos"]).await;
    server.run("psql", &["-d", "nacos", "-c", &sql]).await;
    let file = server.home.path().join("dump");
    let dump = async |tool: &str, options: &str| {
        let output = server.run(tool, &options.split(' ').collect::<Vec<_>>()).await;
        std::fs::write(&file, output).unwrap();
    };

    dump("pg_dump", "nacos").await;
    let report = copy(&cluster, &file).await;
    assert_eq!(report["access"]["disabled"], serde_json::json!(["user ada"]));
    for (name, content) in CONTENTS {
        assert_eq!(cli(&cluster, &["config", "get", &format!("G/{name}")]).await, content);
    }
    for (tool, options) in [
        ("pg_dump", "nacos --inserts"),
        ("pg_dump", "nacos --column-inserts --data-only --disable-triggers"),
        ("pg_dump", "nacos --rows-per-insert=3 --on-conflict-do-nothing --quote-all-identifiers"),
        ("pg_dump", "nacos --clean --create --compress=6"),
        ("pg_dump", "--inserts postgresql:///nacos?options=-cstandard_conforming_strings%3Doff"),
        ("pg_dumpall", "--clean"),
    ] {
        dump(tool, options).await;
        let report = copy(&cluster, &file).await;
        assert_eq!(report["kinds"]["configurations"]["same"], 4, "{options}: {report:#}");
    }
    let address = format!("http://{}", cluster.client(0).address());
    for options in ["nacos --format=custom", "nacos --format=tar"] {
        dump("pg_dump", options).await;
        let words = ["migrate", "plan", "--server", &address, "--tables", file.to_str().unwrap()];
        assert!(quorate(&words).await.expect_failure().contains("pg_restore"), "{options}");
    }
}
