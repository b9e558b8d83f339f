//! Tests of directory layouts.

use std::fs;
use std::io::Write as _;

use super::*;

/// Reads a directory with the given files. A path that ends in a slash is an empty directory.
fn read(files: &[(&str, &str)], namespace: Option<&str>) -> Result<TransferInput> {
    read_in(files, namespace, Some("G"))
}

fn read_in(
    files: &[(&str, &str)],
    namespace: Option<&str>,
    group: Option<&str>,
) -> Result<TransferInput> {
    let root = tempfile::tempdir().unwrap();
    for (path, content) in files {
        let (directory, file) = path.rsplit_once('/').unwrap_or(("", path));
        fs::create_dir_all(root.path().join(directory)).unwrap();
        if !file.is_empty() {
            fs::write(root.path().join(path), content).unwrap();
        }
    }
    Folder { path: root.path(), encoding: None, namespace, group }.read()
}

fn names(input: &TransferInput) -> Vec<String> {
    input.configs.keys().map(ResourceName::to_string).collect()
}

#[test]
fn tree_ignores_unrelated_files() {
    let files = [
        "README.md",
        "pom.xml",
        "docs/index.md",
        "scripts/deploy.sh",
        "dev/README.md",
        "dev/A/a.yaml",
        "dev/A/a.yaml~",
        "dev/A/notes.md",
        "empty/",
        ".git/config",
    ];
    let input = read(&files.map(|path| (path, "1")), None).unwrap();
    assert_eq!(names(&input), ["dev/A/a.yaml", "dev/A/notes.md"]);
    assert_eq!(Vec::from_iter(input.namespaces), ["dev", "empty"]);
    assert_eq!(
        input.ignored,
        [
            "README.md",
            "dev/README.md",
            "docs/index.md",
            "pom.xml",
            "scripts/deploy.sh",
            "dev/A/a.yaml~"
        ]
    );
    assert!(input.invalid.is_empty());
}

#[test]
fn tree_reports_every_misplaced_file() {
    let files = ["dev/A/ok", "dev/A/sub/a.yaml", "dev/flag", "prod/a.yaml"];
    let input = read(&files.map(|path| (path, "1")), None).unwrap();
    assert_eq!(input.invalid.len(), 3);
    let expected =
        ["dev/A/sub: directory nested too deeply", "dev/flag: misplaced", "prod/a.yaml: misplaced"];
    for (problem, expected) in input.invalid.iter().zip(expected) {
        assert!(problem.contains(expected), "{problem}");
    }
}

#[test]
fn flat_directory_uses_given_namespace_and_group() {
    let metadata = "['license.yml']\ntags = ['db', 'eu']\n['gone']\napp = 'x'\n";
    let files =
        [("LICENSE", "1"), ("license.yml", "1"), ("old/b.yml", "1"), (METADATA_FILE, metadata)];
    let input = read(&files, Some("dev")).unwrap();
    assert_eq!(names(&input), ["dev/G/license.yml"]);
    assert_eq!(input.configs.values().next().unwrap().metadata.tags.as_deref(), Some("db,eu"));
    assert_eq!(input.ignored, ["LICENSE", "old/b.yml"]);
    assert_eq!(input.invalid, ["about.toml: the section \"gone\" matches no file"]);
}

#[test]
fn tree_with_unknown_namespace_is_not_read_as_flat() {
    let error = read(&[("pom.xml", "1"), ("dev/A/a", "1")], Some("dve")).unwrap_err().to_string();
    assert!(error.ends_with("no directory for the namespace dve; it has dev"), "{error}");
}

#[test]
fn tag_list_rejects_commas() {
    let files = [("a", "1"), (METADATA_FILE, "[a]\ntags = ['db,eu']\n")];
    let error = format!("{:#}", read(&files, None).unwrap_err());
    assert!(error.contains("the tag \"db,eu\" contains a comma"), "{error}");
}

fn with_contents(paths: &str) -> Vec<(&str, &str)> {
    let content = |path: &str| match path.rsplit('/').next().unwrap() {
        ".metadata.yml" => "metadata:\n- {group: g, dataId: a.yaml, type: json, desc: d}\n",
        ".meta.yml" => "g.a~yaml.app=shop",
        "about.TOML" | "about.toml" => "",
        "Thumbs.db" => "\0",
        _ => "a: 1\r\n",
    };
    paths.split(' ').map(|path| (path, content(path))).collect()
}

fn read_zip(files: &[(&str, &str)], root: &str, namespace: Option<&str>) -> Result<TransferInput> {
    let mut zip = zip::ZipWriter::new_stream(Vec::new());
    for (path, content) in files {
        zip.start_file(format!("{root}{path}"), zip::write::SimpleFileOptions::default()).unwrap();
        zip.write_all(content.as_bytes()).unwrap();
    }
    let folder = Folder { path: Path::new("a.zip"), encoding: None, namespace, group: None };
    folder.read_archive(&zip.finish().unwrap().into_inner())
}

#[test]
fn only_directory_of_archive_is_a_namespace_if_selected() {
    let error = read_zip(&[("g/a", "1")], "dev/", None).unwrap_err().to_string();
    assert!(error.contains("either a namespace or a directory"), "{error}");
    assert_eq!(names(&read_zip(&[("g/a", "1")], "dev/", Some("dev")).unwrap()), ["dev/g/a"]);
}

#[test]
fn directory_and_its_archive_give_same_result() {
    for (paths, root, expected, problems) in [
        (".metadata.yml g/a.yaml", "", "dev/g/a.yaml", 0),
        (".metadata.yml g/a.yaml", "export/", "dev/g/a.yaml", 0),
        (
            ".git/config .gitignore .metadata.yml README.md g/Thumbs.db g/a.yaml g/a.yaml~",
            "",
            "dev/g/a.yaml",
            0,
        ),
        (".meta.yml g/.env g/a.yaml", "", "dev/g/.env dev/g/a.yaml", 0),
        (".git/config g/a.yaml h/b", "", "dev/g/a.yaml dev/h/b", 0),
        (".metadata.yml extra.yaml g/a.yaml", "", "dev/g/a.yaml", 1),
        ("SEATA_GROUP/a extra.yaml", "", "dev/SEATA_GROUP/a", 1),
        ("Thumbs.db a about.TOML docs/index.md", "", "dev/DEFAULT_GROUP/a", 0),
        ("dev/README.md dev/g/Thumbs.db dev/g/a dev/g/desktop.ini prod/g/a", "", "dev/g/a", 0),
        (".metadata.yml g/a.yaml g/desktop.ini", "", "dev/g/a.yaml", 0),
        ("about.toml dev/g/a", "configs/", "dev/g/a", 0),
    ] {
        let files = with_contents(paths);
        let namespace = Some("dev");
        let mut packed = read_zip(&files, root, namespace).expect(paths);
        packed.notes.clear();
        let input = read_in(&files, namespace, None).expect(paths);
        assert_eq!(format!("{input:?}"), format!("{packed:?}"));
        assert_eq!((&*names(&input).join(" "), input.invalid.len()), (expected, problems));
        assert!(input.invalid.iter().all(|it| it.contains("export") && it.contains("flat")));
    }
}

#[test]
fn tree_and_flat_directory_are_not_mistaken_for_export() {
    for (paths, namespace, group, expected) in [
        ("a old/b.yml old/c.yml", Some("dev"), None, "dev/DEFAULT_GROUP/a"),
        ("a OLD_GROUP/b.yml", Some("dev"), Some("G"), "dev/G/a"),
        (".metadata.yml a old/b.yml", None, None, "public/DEFAULT_GROUP/a"),
        (".metadata.yml dev/g/a.yaml scripts/run.sh", None, None, "dev/g/a.yaml"),
        ("dev/.metadata.yml dev/g/a.yaml", None, None, "dev/g/a.yaml"),
        ("dev/ scripts/run.sh", Some("dev"), None, ""),
        ("dev/a.yaml", Some("dev"), None, ""),
        ("dev/a.yaml", None, None, ""),
    ] {
        let input = read_in(&with_contents(paths), namespace, group).expect(paths);
        assert_eq!(names(&input).join(" "), expected, "{paths}");
    }
}
