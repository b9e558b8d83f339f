//! Local edits, deletions and failures, outside a Git work tree.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, symlink};

use super::fixture::{EXPORT, ExportSite, assert_names};

const A: &str = "tree/public/G/a.yaml";
const B: &str = "tree/public/G/b.yaml";
const APPLY: &str = "apply -f ~/tree";

async fn exported() -> ExportSite {
    let site = ExportSite::start().await;
    site.publish("a.yaml", "a: 1\n").await;
    site.publish("b.yaml --app shop", "b: 1\n").await;
    site.ok(EXPORT).await;
    site
}

#[tokio::test]
async fn local_edit_stops_export_until_forced() {
    let site = exported().await;
    site.write(A, "a: 2\n");
    site.publish("b.yaml", "b: 2\n").await;
    site.publish("new.yaml", "c: 1\n").await;
    assert_names(&site.fails(EXPORT).await, &["public/G/a.yaml", "--force"], &["b.yaml"]);
    site.ok(&format!("{EXPORT} b.yaml")).await;
    assert_eq!([site.read(A), site.read(B)], ["a: 2\n", "b: 2\n"]);
    site.ok(&format!("{EXPORT} --force")).await;
    assert_eq!(site.read(A), "a: 1\n");

    // A return to an earlier value is an edit too, although the history has that content.
    site.write(B, "b: 1\n");
    assert_names(&site.fails(EXPORT).await, &["public/G/b.yaml"], &["a.yaml"]);
}

#[tokio::test]
async fn applied_edit_is_no_local_edit() {
    let site = exported().await;
    site.write(A, "a: 2\n");
    assert_names(&site.ok("apply -f ~/tree").await, &["+a: 2"], &[".quorate"]);
    site.publish("a.yaml", "a: 3\n").await;
    site.ok(EXPORT).await;
    assert_eq!(site.read(A), "a: 3\n");
}

#[tokio::test]
async fn second_export_rewrites_nothing_and_tolerates_crlf() {
    let site = exported().await;
    assert_eq!(site.read("tree/.quorate/.gitignore"), "*\n");
    site.write(A, "a: 1\r\n");
    let files = [A, B, "tree/about.toml", "tree/.quorate/exports.json"];
    let inodes = || files.map(|it| fs::metadata(site.path(it)).unwrap().ino());
    let before = inodes();
    assert_names(&site.ok(EXPORT).await, &["exported 2 configurations"], &["quorate:"]);
    assert_eq!(inodes(), before);

    site.publish("a.yaml", "a: 2\n").await;
    fs::remove_file(site.path(B)).unwrap();
    assert_names(&site.ok(EXPORT).await, &["recreated 1 file", "public/G/b.yaml"], &["a.yaml"]);
    assert_eq!([site.read(A), site.read(B)], ["a: 2\n", "b: 1\n"]);
}

#[tokio::test]
async fn about_toml_keeps_comments_and_edited_fields() {
    let site = exported().await;
    let about = |app: &str| format!("# Owners\n['public/G/b.yaml']\napp = \"{app}\" # ask Ada\n");
    site.write("tree/about.toml", &about("shop"));
    site.publish("b.yaml --app cart", "b: 2\n").await;
    site.ok(EXPORT).await;
    assert_eq!(site.read("tree/about.toml"), about("cart"));

    site.write("tree/about.toml", &about("mine"));
    assert_names(&site.fails(EXPORT).await, &["about.toml: the section \"public/G/b.yaml\""], &[]);
    site.ok(&format!("{EXPORT} --force")).await;
    assert_eq!(site.read("tree/about.toml"), about("cart"));
}

#[tokio::test]
async fn only_unedited_file_of_deleted_config_is_removed() {
    let site = exported().await;
    site.write(A, "a: 2\n");
    site.write("tree/public/G/draft.yaml", "d: 1\n");
    site.write("tree/other/G/elsewhere.yaml", "e: 1\n");
    site.publish("b.yaml", "b: 2\n").await;
    site.ok("config delete public/G/a.yaml public/G/b.yaml").await;
    assert_names(&site.ok(&format!("{EXPORT} -g H")).await, &[], &[".yaml"]);
    assert!(site.path(B).exists());

    let output = site.ok(&format!("{EXPORT} -n public --force")).await;
    let kept = "public/G/a.yaml, public/G/draft.yaml";
    assert_names(&output, &["removed public/G/b.yaml", "kept 2 files", kept], &["elsewhere"]);
    assert!(site.path(A).exists() && !site.path(B).exists());
    assert_names(&site.read("tree/about.toml"), &[], &["b.yaml"]);

    // This file is newer than the deletion.
    site.write(B, "b: 2\n");
    assert_names(&site.ok(EXPORT).await, &["kept 4 files"], &["removed"]);
}

#[tokio::test]
async fn many_deleted_configs_are_removed() {
    let site = ExportSite::start().await;
    let names: Vec<_> = (0..210).map(|it| format!("public/G/{it}.yaml")).collect();
    names.iter().for_each(|name| site.write(&format!("tree/{name}"), "a: 1\n"));
    site.ok("config import ~/tree").await;
    site.ok(EXPORT).await;
    site.ok(&format!("config delete {}", names.join(" "))).await;
    site.ok(EXPORT).await;
    assert_eq!(fs::read_dir(site.path("tree/public/G")).unwrap().count(), 0);
}

#[tokio::test]
async fn file_stays_if_history_has_lost_its_content() {
    let site = ExportSite::start().await;
    site.publish("a.yaml", "a: 1\n").await;
    site.ok(EXPORT).await;
    site.overflow_history("a.yaml").await;
    site.publish("a.yaml", "a: 3\n").await;
    // The notes show that the file is unedited, without the history.
    site.ok(EXPORT).await;
    site.overflow_history("a.yaml").await;
    site.ok("config delete public/G/a.yaml").await;
    assert_names(&site.ok(EXPORT).await, &["kept 1 file", "public/G/a.yaml"], &[]);
    assert_eq!(site.read(A), "a: 3\n");
}

/// The second cluster stands for one that was restored from an older backup.
#[tokio::test]
async fn cluster_with_older_data_destroys_no_file() {
    let site = exported().await;
    for content in ["a: 2\n", "a: 3\n", "a: 4\n"] {
        site.publish("a.yaml", content).await;
    }
    site.ok(EXPORT).await;
    let older = ExportSite::start().await;
    symlink(site.path("tree"), older.path("tree")).unwrap();
    older.publish("a.yaml", "a: 1\n").await;
    assert_names(&older.fails(EXPORT).await, &["a.yaml (exported from a later revision)"], &[]);

    older.publish("b.yaml", "b: other\n").await;
    older.ok("config delete public/G/b.yaml").await;
    assert_names(&older.ok(&format!("{EXPORT} --force")).await, &["kept 1 file"], &[]);
    assert_eq!([site.read(A), site.read(B)], ["a: 1\n", "b: 1\n"]);
}

#[tokio::test]
async fn corrupt_notes_are_replaced_and_vouch_for_nothing() {
    let site = exported().await;
    site.write("tree/.quorate/exports.json", "{\"conf");
    site.write(A, "a: 2\n");
    assert_names(&site.fails(EXPORT).await, &["ignoring the export's notes", "G/a.yaml"], &[]);
    site.write(A, "a: 1\n");
    site.ok(EXPORT).await;
    assert_names(&site.ok(EXPORT).await, &[], &["warning"]);
}

#[tokio::test]
async fn failure_at_last_file_leaves_tree_unchanged() {
    let site = exported().await;
    site.publish("a.yaml --app cart", "a: 2\n").await;
    site.write("new/other/H/c.yaml", "c: 1\n");
    site.ok("config import ~/new").await;
    fs::remove_dir_all(site.path("tree/.quorate")).unwrap();
    site.write("tree/.quorate", "in the way");
    assert_names(&site.fails(EXPORT).await, &["cannot write", ".quorate"], &[]);
}

#[tokio::test]
async fn export_writes_through_links_and_removes_only_them() {
    let site = ExportSite::start().await;
    site.write("shared.yaml", "a: 1\n");
    fs::create_dir_all(site.path("tree/public/G")).unwrap();
    for (name, link) in [("a.yaml", A), ("b.yaml", B)] {
        symlink("../../../shared.yaml", site.path(link)).unwrap();
        site.publish(name, "a: 1\n").await;
    }
    site.ok(EXPORT).await;
    site.publish("a.yaml", "a: 2\n").await;
    assert_names(&site.fails(EXPORT).await, &["map to the same file"], &[]);
    site.ok("config delete public/G/b.yaml").await;
    site.ok(EXPORT).await;
    assert!(site.path(A).is_symlink() && !site.path(B).is_symlink());
    assert_eq!(site.read("shared.yaml"), "a: 2\n");
}

#[tokio::test]
async fn discarded_export_vouches_for_nothing() {
    let site = exported().await;
    let about = site.read("tree/about.toml");
    site.ok(APPLY).await;
    for content in ["a: 2\n", "a: 3\n"] {
        site.publish("a.yaml", content).await;
        site.ok(EXPORT).await;
    }
    for old in ["a: 1\n", "a: 1\r\n", "a: 2\n", "a: 1\nmore: 1\n"] {
        site.write(A, old);
        assert_names(&site.fails(APPLY).await, &["public/G/a.yaml: changed"], &["b.yaml"]);
    }
    site.write(A, "a: 3\nmore: 1\n");
    site.ok(APPLY).await;

    // Only the section is discarded, and the file is edited.
    site.publish("b.yaml --app cart", "b: 1\n").await;
    site.ok(EXPORT).await;
    site.write(B, "b: 2\n");
    site.write("tree/about.toml", &about);
    assert_names(&site.fails(APPLY).await, &["public/G/b.yaml: changed"], &["a.yaml"]);
    site.write("tree/about.toml", &about.replace("shop", "mine"));
    site.ok(APPLY).await;
}

#[tokio::test]
async fn edit_may_be_repeated_on_top_of_export() {
    let site = exported().await;
    site.ok(APPLY).await;
    site.write(A, "a: 2\n");
    site.publish("a.yaml", "a: 1\nhotfix: 1\n").await;
    site.ok(&format!("{EXPORT} --force")).await;
    site.write(A, "a: 2\nhotfix: 1\n");
    assert_names(&site.ok(APPLY).await, &["+a: 2"], &[]);
}
