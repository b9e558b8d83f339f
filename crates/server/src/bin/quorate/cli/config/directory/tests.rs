//! Tests of directory layouts.

use super::*;

/// Reads a directory with the given files. A path that ends in a slash is an empty directory.
fn read(files: &[(&str, &str)], namespace: Option<&str>) -> Result<TransferInput> {
    let root = tempfile::tempdir().unwrap();
    for (path, content) in files {
        let (directory, file) = path.rsplit_once('/').unwrap_or(("", path));
        fs::create_dir_all(root.path().join(directory)).unwrap();
        if !file.is_empty() {
            fs::write(root.path().join(path), content).unwrap();
        }
    }
    Folder { path: root.path(), encoding: None, namespace, group: "G" }.read()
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
