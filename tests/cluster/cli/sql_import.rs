//! Import of SQL files and table exports.

use std::io::Write;

use quorate_core::content::Md5;
use serde_json::{Value, json};

use crate::auth::fixture::{admin_command, admin_ok};
use crate::harness::{Cluster, CommandOutput, Options};

const SEED: &str = "INSERT INTO `config_info` (data_id, group_id, content, gmt_create) \
    VALUES ('a', 'G', 'old', now());\n";
const HEADER: &str = "data_id\tgroup_id\ttenant_id\tcontent\tmd5\tc_desc\n";

/// Runs `migrate copy` on files named `0.sql`, `1.sql` and so on.
async fn copy(cluster: &Cluster, files: &[&[u8]]) -> CommandOutput {
    let home = tempfile::tempdir().unwrap();
    let mut words = ["migrate", "copy", "--json", "--tables"].map(str::to_owned).to_vec();
    for (number, contents) in files.iter().enumerate() {
        let path = home.path().join(format!("{number}.sql"));
        std::fs::write(&path, contents).unwrap();
        words.push(path.to_str().unwrap().to_owned());
    }
    admin_command(cluster, &words.iter().map(String::as_str).collect::<Vec<_>>()).await
}

#[tokio::test]
async fn copy_applies_update_in_gzip_file() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    write!(gzip, "{SEED}UPDATE config_info SET content = 'new' WHERE data_id = 'a';").unwrap();
    copy(&cluster, &[&gzip.finish().unwrap()]).await.expect_success();
    assert_eq!(admin_ok(&cluster, &["config", "get", "G/a"]).await, "new");
}

#[tokio::test]
async fn copy_writes_nothing_when_a_file_is_inexact() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    cluster.wait_for_feature_level().await;
    let before = cluster.client(0).state().await.unwrap().revision;
    let changed = SEED.replace("old", "new");
    let public = format!("{HEADER}a\tG\tpublic\tnew\tNULL\tNULL\n");
    for (second, expected) in [
        (
            &b"\nLOAD DATA INFILE 'x' INTO TABLE config_info;"[..],
            "1.sql: line 2: cannot apply LOAD",
        ),
        (b"DELETE FROM config_info;", "Concatenate the files"),
        (changed.as_bytes(), "0.sql, line 1, with a different content"),
        (public.as_bytes(), "line 2: config_info row \"public/G/a\" is also defined"),
        (b"INSERT INTO config_info (data_id) VALUES ('b');", "has no group_id"),
        (b"CREATE TABLE orders (id int);", "1.sql: no Nacos tables found"),
        (b"\xff\xfe-\0-", "1.sql: line 1 is not valid UTF-16LE text: save the file as UTF-8"),
        (b"PGDMP\x01\x0e", "pg_restore"),
        (b"PK\x03\x04", "compressed with ZIP"),
        (b"\x1f\x8b\x08", "cannot decompress gzip"),
    ] {
        let error = copy(&cluster, &[SEED.as_bytes(), second]).await.expect_failure();
        assert!(error.contains(expected), "{error}");
    }
    assert_eq!(cluster.client(0).state().await.unwrap().revision, before);
}

#[tokio::test]
async fn copy_loads_identical_rows_once_from_utf16() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    let tag =
        "INSERT INTO config_tags_relation (data_id, group_id, tag_name) VALUES ('a','G','eu');";
    let script = format!("\u{feff}{SEED}{tag}");
    let utf16: Vec<_> = script.encode_utf16().flat_map(u16::to_le_bytes).collect();
    copy(&cluster, &[script.as_bytes(), &utf16]).await.expect_success();
    let config = admin_ok(&cluster, &["config", "get", "G/a", "--json"]).await;
    assert!(config.contains("\"configTags\": \"eu\""), "{config}");
}

#[tokio::test]
async fn copy_skips_binary_data_in_other_tables() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    let plain = [b"INSERT INTO images VALUES ('\xff\0');\n", SEED.as_bytes()].concat();
    let marked = [b"\xef\xbb\xbf", &plain[..]].concat();
    let script = format!("\u{feff}INSERT INTO images VALUES ('\0');\n{SEED}");
    let utf16: Vec<_> = script.encode_utf16().flat_map(u16::to_be_bytes).collect();
    copy(&cluster, &[&plain, &marked, &utf16]).await.expect_success();
    assert_eq!(admin_ok(&cluster, &["config", "get", "G/a"]).await, "old");
}

#[tokio::test]
async fn copy_warns_for_each_harmless_md5_mismatch_and_loads_the_row() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    let rows = [("edited", "new", "old", "edited"), ("endings", r"a\nb", "a\r\nb", "line endings")];
    let mut table = format!("{HEADER}good\tG\t\tx\t{}\tNULL\n", Md5::compute(b"x"));
    for (name, content, original, _) in rows {
        table.push_str(&format!(
            "{name}\tG\t\t{content}\t{}\tNULL\n",
            Md5::compute(original.as_bytes())
        ));
    }
    let printed = copy(&cluster, &[table.as_bytes()]).await;
    let warnings: Vec<_> =
        printed.stderr.lines().filter(|line| line.contains("md5 column")).collect();
    assert!(printed.success && warnings.len() == rows.len(), "{printed:?}");
    for (warning, (name, _, _, cause)) in warnings.iter().zip(rows) {
        assert!(
            warning.contains(&format!("public/G/{name}")) && warning.contains(cause),
            "{warning}"
        );
    }
    assert_eq!(admin_ok(&cluster, &["config", "get", "G/edited"]).await, "new");
}

/// Runs `quorate migrate` with the words of `line` on a file that holds `dump`.
async fn migrate(cluster: &Cluster, line: &str, dump: &str) -> CommandOutput {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), dump).unwrap();
    let mut words = vec!["migrate"];
    words.extend(line.split(' '));
    words.extend(["--tables", file.path().to_str().unwrap()]);
    admin_command(cluster, &words).await
}

#[tokio::test]
async fn damaged_dump_is_rejected_unless_forced() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    let md5 = Md5::compute("é".as_bytes());
    for (name, dump, cause) in [
        ("G/lost", format!("{HEADER}lost\tG\t\t??\t{md5}\tNULL\n"), "probably lost"),
        ("G/latin", format!("{HEADER}latin\tG\t\tÃ©\t{md5}\tNULL\n"), "Latin-1"),
        ("G/a", format!("-- MySQL dump\n{SEED}"), "truncated"),
    ] {
        for (step, code) in [("plan", 1), ("copy", 1), ("verify", 2)] {
            let printed = migrate(&cluster, step, &dump).await;
            let is_explained = printed.stderr.contains(cause) && printed.stderr.contains("--force");
            assert!(printed.code == Some(code) && is_explained, "{step}: {printed:?}");
        }
        admin_command(&cluster, &["config", "get", name]).await.expect_failure();
        for line in ["copy --force", "verify --force"] {
            let printed = migrate(&cluster, line, &dump).await;
            assert!(printed.success && printed.stderr.contains(cause), "{line}: {printed:?}");
        }
        admin_ok(&cluster, &["config", "get", name]).await;
    }
}

#[tokio::test]
async fn dump_is_accepted_if_its_imported_rows_are_intact() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    let lost = Md5::compute("订单".as_bytes());
    let intact = Md5::compute(b"a ?? b");
    let columns = "(data_id, group_id, tenant_id, content, md5)";
    let dump = format!(
        "-- MySQL dump\n\
         INSERT INTO `config_info` {columns} VALUES ('a', 'G', '', 'a ?? b', '{intact}');\n\
         INSERT INTO `config_info` {columns} VALUES ('b', 'G', 'dev', '??', '{lost}');\n\
         INSERT INTO `his_config_info` {columns} VALUES ('a', 'G', '', '??', '{lost}');\n\
         -- Dump completed\n"
    );
    for (line, row) in
        [("copy", "\"dev/G/b\""), ("copy --namespaces public --history 1", "his_config_info")]
    {
        let error = migrate(&cluster, line, &dump).await.expect_failure();
        assert!(error.contains(row), "{line}: {error}");
    }
    migrate(&cluster, "copy --namespaces public", &dump).await.expect_success();
    assert_eq!(admin_ok(&cluster, &["config", "get", "G/a"]).await, "a ?? b");
}

#[tokio::test]
async fn copy_keeps_users_disabled_and_reports_roles_without_account() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    let hash = bcrypt::hash("secret", 4).unwrap();
    let script = format!(
        "INSERT INTO `users` (username, password, enabled) VALUES ('a', '{hash}', FALSE), \
         ('b', '{hash}', b'0'), ('c', '{hash}', 'f'), ('d', '{hash}', _binary '\\0'), \
         ('e', '{hash}', TRUE); INSERT INTO roles (username, role) VALUES ('ghost', 'reader');"
    );
    let report = copy(&cluster, &[script.as_bytes()]).await.expect_success();
    let access = &serde_json::from_str::<Value>(&report).unwrap()["access"];
    assert_eq!(access["disabled"], json!(["user a", "user b", "user c", "user d"]));
    assert_eq!(access["notUnderstood"], json!(["user ghost: has roles (reader) but no account"]));
}

#[tokio::test]
async fn every_step_names_skipped_tables_that_have_rows() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    let home = tempfile::tempdir().unwrap();
    let mysql = format!(
        "{SEED}CREATE TABLE unused (id int); DELETE FROM unused; \
         INSERT INTO `ai_resource` VALUES (1, 'skill'); INSERT IGNORE ai_resource VALUES (2, 'into'); \
         LOAD DATA INFILE 'x' INTO TABLE loaded; USE shop; REPLACE INTO orders VALUES (1);"
    );
    let postgres = "SET standard_conforming_strings = on;\n\
        COPY public.unused (id) FROM stdin;\n\\.\nCOPY public.future (id) FROM stdin;\n1\n\\.\n";
    std::fs::write(home.path().join("mysql.sql"), mysql).unwrap();
    std::fs::write(home.path().join("postgres.sql"), postgres).unwrap();
    let expected = ["ai_resource", "loaded", "public.future", "shop.orders"]
        .map(|table| format!("table {table}: has rows, which Quorate does not import"));
    for (step, field) in [("plan", "notes"), ("copy", "notes"), ("verify", "warnings")] {
        let words = ["migrate", step, "--json", "--tables", home.path().to_str().unwrap()];
        let report: Value = serde_json::from_str(&admin_ok(&cluster, &words).await).unwrap();
        assert_eq!(report[field], json!(expected), "{step}");
    }
}

#[tokio::test]
async fn plan_names_unknown_table_export_and_history_of_deleted_config() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    let home = tempfile::tempdir().unwrap();
    for (name, contents) in [
        ("seed.sql", SEED),
        ("history", "op_type\tdata_id\tgroup_id\tcontent\nU\ta\tG\t1\nI\tb\tG\t1\nD\tb\tG\t1\n"),
        ("future", "id\tname\r\n1\tthe team's skill\r\n"),
        ("unused", "id\tname\n"),
        ("schema.sql", "CREATE TABLE\tunused\n(id int);\n"),
    ] {
        std::fs::write(home.path().join(name), contents).unwrap();
    }
    let home = home.path().to_str().unwrap();
    let table = format!("table in {home}/future: has rows, which Quorate does not import");
    let history = "public/G/b: history of a deleted configuration";
    for (versions, expected) in [("0", json!([table])), ("5", json!([history, table]))] {
        let words = ["migrate", "plan", "--json", "--history", versions, "--tables", home];
        let report: Value = serde_json::from_str(&admin_ok(&cluster, &words).await).unwrap();
        assert_eq!(report["notes"], expected, "--history {versions}");
    }
}
