//! Tests of the SQL reader. `tests/interop/mariadb_migration.rs` compares it with real databases.

use quorate_core::content::Md5;

use super::*;

const MYSQL: &str = "CREATE TABLE `config_info` (id bigint AUTO_INCREMENT COMMENT 'a, (b)', \
    data_id text, group_id varchar(9) DEFAULT 'G', content longtext, gmt_create datetime DEFAULT \
    now(), PRIMARY KEY (id)); INSERT INTO config_info VALUES (1,'a','G','old',now()),\
    (2,'b','G','two',NULL);\n";
const POSTGRES: &str = "SET standard_conforming_strings = on; CREATE TABLE public.config_info \
    (id bigint, data_id text, group_id text DEFAULT 'G'::character varying, content text); \
    INSERT INTO config_info VALUES (1,'a','G','old'),(2,'b','G','two');\n";
const INSERT: &str = "INSERT INTO config_info (data_id, content) VALUES";

/// Returns the configurations as `data_id=content`, separated by spaces.
fn configs(script: impl AsRef<[u8]>) -> String {
    let script = script.as_ref();
    let dump = read(script).unwrap_or_else(|error| panic!("{}: {error}", script.escape_ascii()));
    let rows = rows(&dump).filter(|row| row.values.contains_key("data_id"));
    let pairs = rows.map(|row| format!("{}={}", row.get("data_id"), row.get("content")));
    pairs.collect::<Vec<_>>().join(" ")
}

#[track_caller]
fn assert_fails(script: impl AsRef<[u8]>, expected: &str) {
    let script = script.as_ref();
    let result = read(script).map_err(|error| error.to_string());
    let is_expected = result.as_ref().is_err_and(|error| error.contains(expected));
    assert!(is_expected, "{}: {result:?}", script.escape_ascii());
}

const MYSQL_CHANGES: [(&str, &str); 19] = [
    ("UPDATE config_info SET content='new' WHERE data_id='a' AND id=1", "a=new b=two"),
    ("UPDATE config_info SET content=REPLACE(content,'o','0')", "a=0ld b=tw0"),
    ("UPDATE config_info SET data_id='c', content=data_id WHERE id>1", "a=old c=c"),
    ("UPDATE config_info SET content='x' WHERE NOT gmt_create = 1 AND id=2", "a=old b=two"),
    ("SET @v='x'; UPDATE config_info SET content=CONCAT(@v,1) WHERE id='2'", "a=old b=x1"),
    ("DELETE FROM config_info WHERE data_id NOT IN ('b','c') OR id IS NULL", "b=two"),
    ("TRUNCATE TABLE config_info", ""),
    ("DROP TABLE IF EXISTS other, config_info", ""),
    ("REPLACE INTO config_info (data_id,content) VALUES ('a','new')", "b=two a=new"),
    ("REPLACE config_info (id,data_id,content) VALUES (2,'a','new')", "a=new"),
    ("INSERT IGNORE INTO config_info (id,data_id) VALUES (2,'c'),(3,'d')", "a=old b=two d="),
    (
        "INSERT config_info SET data_id='a', content='new' \
         ON DUPLICATE KEY UPDATE content=VALUES(content)",
        "a=new b=two",
    ),
    (
        "ALTER TABLE config_info ADD x int AFTER id, ADD KEY k (id, x); \
         INSERT INTO config_info VALUES (3,0,'c',DEFAULT,'z',1.5)",
        "a=old b=two c=z",
    ),
    ("BEGIN; DELETE FROM other; ROLLBACK", "a=old b=two"),
    ("/*!40000 DELETE FROM config_info WHERE id=1 */", "b=two"),
    ("--no space\nDELETE FROM config_info WHERE id=1", "b=two"),
    (
        "INSERT INTO backup SELECT * FROM config_info; LOAD DATA INFILE 'x' INTO TABLE t",
        "a=old b=two",
    ),
    ("CREATE TABLE users (id int); INSERT INTO users SELECT 1", "a=old b=two"),
    (
        "DELIMITER $$\nCREATE PROCEDURE p() BEGIN SELECT 1; DELETE FROM config_info; END$$\n\
         DELIMITER ;\nDELETE FROM config_info WHERE id=2",
        "a=old",
    ),
];

#[test]
fn mysql_statements_are_applied() {
    for (statement, expected) in MYSQL_CHANGES {
        assert_eq!(configs(format!("{MYSQL}{statement};")), expected, "{statement}");
    }
}

#[test]
fn postgres_statements_are_applied() {
    for (statement, expected) in [
        ("UPDATE config_info SET data_id='c', content=data_id||'!' WHERE id=2;", "a=old c=b!"),
        ("INSERT INTO config_info VALUES (3,'a','G','x') ON CONFLICT DO NOTHING;", "a=old b=two"),
        (
            "INSERT INTO config_info VALUES (1,'a','G','x') ON CONFLICT (id) \
             DO UPDATE SET content=excluded.content;",
            "a=x b=two",
        ),
        (
            "\\restrict k\nCOPY other (a) FROM stdin;\nit's\n\\.\nTRUNCATE other, config_info;\n\
             COPY config_info (data_id, content) FROM stdin;\nc\tC:\\\\temp\\r\\n\\v\\101\n\\.\n",
            "c=C:\\temp\r\n\u{b}A",
        ),
        (r#"SET search_path = "$user", public; DELETE FROM config_info;"#, ""),
        ("ALTER TABLE config_info ADD content text;", "a=old b=two"),
        ("CREATE FUNCTION f() AS $$ SELECT 1; DELETE FROM config_info; $$;", "a=old b=two"),
    ] {
        assert_eq!(configs(format!("{POSTGRES}{statement}")), expected, "{statement}");
    }
}

#[test]
fn inexact_statements_fail_with_line_and_verb() {
    for (statement, verb) in [
        ("UPDATE config_info SET content=upper(content)", "UPDATE"),
        ("UPDATE config_info SET content='x' WHERE data_id='A'", "UPDATE"),
        ("UPDATE config_info SET content='x' LIMIT 1", "UPDATE"),
        ("UPDATE config_info SET contnet='x'", "UPDATE"),
        ("UPDATE other o JOIN config_info c SET c.content=o.x", "UPDATE"),
        ("DELETE FROM config_info WHERE data_id LIKE 'a%'", "DELETE"),
        ("DELETE FROM config_info WHERE data_id=0", "DELETE"),
        ("DELETE FROM config_info WHERE id IN (SELECT id FROM other)", "DELETE"),
        ("DELETE c FROM config_info c", "DELETE"),
        ("INSERT config_info SET data_id='c'; DELETE FROM config_info WHERE id=3", "DELETE"),
        ("INSERT INTO config_info SELECT * FROM other", "INSERT"),
        ("INSERT INTO config_info VALUES (3,'c')", "INSERT"),
        ("INSERT INTO config_info (data_id,content) VALUES ('c',0xff)", "INSERT"),
        ("INSERT INTO other VALUES (1) INSERT INTO config_info SET id=3", "INSERT"),
        ("LOAD DATA INFILE 'x' INTO TABLE config_info", "LOAD"),
        ("SET @a=1 DROP TABLE IF EXISTS config_info", "SET"),
        ("SET @a=1; SELECT 2 INTO @a; UPDATE config_info SET content=@a", "UPDATE"),
        ("CREATE VIEW v AS SELECT * FROM config_info; DELETE FROM v", "DELETE"),
        ("ALTER TABLE config_info DROP COLUMN content", "ALTER"),
        ("ALTER TABLE other RENAME TO config_info", "ALTER"),
        ("RENAME TABLE config_info TO other", "RENAME"),
        ("CREATE TABLE config_info (id int)", "CREATE"),
        ("BEGIN; DELETE FROM config_info; ROLLBACK", "ROLLBACK"),
        ("BEGIN; DELETE FROM config_info", "BEGIN"),
        ("CREATE PROCEDURE p() DELETE FROM config_info; CALL p()", "CALL"),
        ("SET @s='DELETE FROM config_info'; PREPARE q FROM @s; EXECUTE q", "EXECUTE"),
        ("CREATE TRIGGER t AFTER INSERT ON x DELETE FROM config_info; INSERT x SET a=1", "INSERT"),
    ] {
        let expected = format!("line 2: cannot apply {verb} on table config_info");
        assert_fails(format!("{MYSQL}{statement};"), &expected);
    }
    for (statement, expected) in [
        ("DO $$ BEGIN DELETE FROM config_info; END $$;", "line 2: cannot apply DO"),
        ("COPY config_info FROM 'x.csv';", "line 2: cannot apply COPY"),
        ("COPY config_info FROM stdin;\n3\tc\tG\tx\n", "line 2: unterminated COPY data"),
        ("\\i other.sql\n", "line 2: cannot apply \\i"),
        ("SELECT 'x", "line 2: unterminated string"),
        ("/* x", "line 2: unterminated comment"),
    ] {
        assert_fails(format!("{POSTGRES}{statement}"), expected);
    }
    assert_fails("DELETE FROM config_info WHERE dataid='a';", "no column \"dataid\"");
    assert_fails("INSERT INTO config_info VALUES (1);", "--complete-insert");
    assert_fails("UPDATE config_info SET content='x';", "rows that are not in this file");
}

#[test]
fn literals_are_decoded_by_dialect() {
    let mysql = "SET NAMES utf8mb4;";
    let standard = "SET standard_conforming_strings = on;";
    let plain = "SET sql_mode='NO_BACKSLASH_ESCAPES';";
    let restored = format!("SET @old=@@sql_mode; {plain} SET sql_mode=@old;");
    for (header, literal, expected) in [
        (mysql, r"'\a\f\%\_\0\Z\n\\\'''; -- x'", "af\\%\\_\0\u{1a}\n\\''; -- x"),
        (mysql, r#""a""b""#, "a\"b"),
        (mysql, "0xE6B58B", "测"),
        (mysql, "_utf8mb4 X'61'", "a"),
        (mysql, "_binary 'a'", "a"),
        (mysql, "b'0'", "0"),
        (mysql, "-007", "-7"),
        (plain, r"'C:\temp\'", r"C:\temp\"),
        (&restored, r"'\t'", "\t"),
        (standard, r"'C:\temp\'", r"C:\temp\"),
        (standard, r"E'\xc3\xa9\u6d4b\ud83d\ude00\f\''", "é测😀\u{c}'"),
        (standard, r"$a$it's \n$a$::text", r"it's \n"),
        ("SET standard_conforming_strings = off;", r"'C:\\temp'", r"C:\temp"),
        ("REM it's Oracle\nSET DEFINE OFF;", r"to_clob('\n') || to_clob('b')", r"\nb"),
        (r#"SET IDENTITY_INSERT "N"."CONFIG_INFO" ON;"#, r"'\n'", r"\n"),
    ] {
        assert_eq!(configs(format!("{header}{INSERT} ('a', {literal});")), format!("a={expected}"));
    }
}

#[test]
fn unknown_dialect_is_decided_only_by_syntax_or_md5() {
    assert_eq!(configs(format!("{INSERT} ('a','`x`');")), "a=`x`");
    assert_eq!(configs(format!(r"{INSERT} ('a','it\'s\n');")), "a=it's\n");
    assert_eq!(configs(format!(r"{INSERT} ('a','C:\temp\');")), r"a=C:\temp\");
    assert_eq!(configs(format!(r#"{INSERT} ("a","\n");"#)), "a=\n");
    let with_md5 = |content: &str| {
        let md5 = Md5::compute(content.as_bytes());
        format!(r"INSERT INTO config_info (data_id,content,md5) VALUES ('a','C:\temp','{md5}');")
    };
    for content in [r"C:\temp", "C:\temp"] {
        assert_eq!(configs(with_md5(content)), format!("a={content}"));
    }
    assert_fails(with_md5("stale"), "line 1: this row depends on the SQL dialect");
}

#[test]
fn postgres_syntax_decides_the_dialect() {
    let columns = "INSERT INTO config_info (data_id,content,md5)";
    let values = r"VALUES ('a','order-\d+','stale');";
    for header in [
        "CREATE TABLE t (id int8 GENERATED BY DEFAULT AS IDENTITY);",
        "CREATE TABLE t (id int8 GENERATED ALWAYS AS IDENTITY);",
        "CREATE TABLE t (created timestamp without time zone);",
        "CREATE TABLE t (created timestamptz);",
        r#"COMMENT ON TABLE "public"."t" IS 'x';"#,
        "comment on column t.id is 'x';",
        "INSERT INTO t (id) OVERRIDING SYSTEM VALUE VALUES (1);",
    ] {
        assert_eq!(configs(format!("{header}{columns} {values}")), r"a=order-\d+", "{header}");
    }
    // MySQL runs these too.
    for header in [
        "CREATE TABLE t (id int8, other serial, name character varying(9) COMMENT 'on table');",
        "SELECT id AS identity FROM t JOIN comment ON id = 1;",
        "-- COMMENT ON TABLE t\n",
    ] {
        assert_fails(format!("{header}{columns} {values}"), "depends on the SQL dialect");
    }
}

#[test]
fn unsupported_formats_are_named() {
    assert_fails("INSERT [dbo].[config_info] ([id]) VALUES (1)\nGO", "SQL Server");
    assert_fails(b"SET NAMES gbk; INSERT INTO t VALUES ('\x95\x5c');", "encoded in gbk");
}

#[test]
fn binary_data_in_unrelated_table_is_skipped() {
    let script = [MYSQL.as_bytes(), b"INSERT INTO images VALUES ('\xff\0\\'');"].concat();
    assert_eq!(configs(script), "a=old b=two");
}

#[test]
fn only_the_nacos_database_is_imported() {
    let users = "INSERT INTO users (username, password) VALUES ('shopper', 'x');";
    let dump = read(format!("USE shop; {users} USE `nacos`; {MYSQL}").as_bytes()).unwrap();
    assert_eq!(dump.tables.keys().map(|it| it.name).collect::<Vec<_>>(), ["config_info"]);
    assert!(dump.warnings[0].starts_with("skipped table users in \"shop\""), "{dump:?}");
    assert_fails(format!("USE a; {MYSQL} USE b; {MYSQL}"), "(\"a\", \"b\")");
    assert_fails(format!("\\connect a\n{POSTGRES}\\connect b\n{POSTGRES}"), "(\"a\", \"b\")");
    assert_eq!(configs(format!("USE a; {MYSQL} DROP DATABASE a; USE b; {MYSQL}")), "a=old b=two");
    assert_eq!(configs(format!("{MYSQL} DELETE FROM nacos.config_info WHERE id=1;")), "b=two");
}

#[test]
fn dump_without_footer_is_reported() {
    let dump = |end: &str| read(format!("-- MySQL dump\n{MYSQL}{end}").as_bytes()).unwrap();
    assert_eq!(dump("").missing_footer, Some("-- Dump completed"));
    assert_eq!(dump("-- Dump completed on 2026-01-01\n").missing_footer, None);
}

#[test]
fn pg_dumpall_needs_more_than_the_footer_of_one_database() {
    let footer = "-- PostgreSQL database cluster dump complete";
    let start = "--\n-- PostgreSQL database cluster dump\n--\nSET standard_conforming_strings = on;\n\
                 -- PostgreSQL database dump\n-- PostgreSQL database dump complete\n";
    let dump = |end: &str| read(format!("{start}{end}\n").as_bytes()).unwrap();
    assert_eq!(dump("").missing_footer, Some(footer));
    assert_eq!(dump(footer).missing_footer, None);
}

#[test]
fn expressions_are_bounded() {
    for prefix in ["(", "-", "NOT ", "concat("] {
        let deep = format!("{}1", prefix.repeat(100_000).replace("--", "- "));
        assert_fails(format!("{MYSQL}DELETE FROM config_info WHERE {deep};"), "nesting deeper");
    }
    let chain = " OR id=1".repeat(20_000);
    assert_eq!(configs(format!("{MYSQL}DELETE FROM config_info WHERE 0{chain};")), "b=two");
    let doubling = "UPDATE config_info SET content=CONCAT(content,content);".repeat(40);
    assert_fails(format!("{MYSQL}{doubling}"), "larger than 16 MiB");
}

#[test]
fn truncated_scripts_do_not_panic() {
    for (statement, _) in MYSQL_CHANGES {
        for end in 0..statement.len() {
            fuzz(&[MYSQL.as_bytes(), &statement.as_bytes()[..end]].concat());
        }
    }
}
