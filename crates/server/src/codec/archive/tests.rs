//! Tests of both archive formats, archives from other tools, and YAML quoting.

use proptest::prelude::*;

use super::*;

fn zip_of(entries: &[(&str, &[u8])]) -> Vec<u8> {
    let mut zip = ZipWriter::new_stream(Vec::new());
    for (name, content) in entries {
        zip.start_file(*name, SimpleFileOptions::default()).unwrap();
        zip.write_all(content).unwrap();
    }
    zip.finish().unwrap().into_inner()
}

fn names(archive: &Archive) -> Vec<String> {
    archive.items.iter().map(|item| format!("{}/{}", item.group, item.data_id)).collect()
}

fn unpack(entries: &[(&str, &[u8])]) -> Result<Archive, ArchiveError> {
    read(&zip_of(entries), &mut |_| true)
}

#[test]
fn read_supports_1x_format() {
    let meta = b"G.app~yaml.app=shop\r\n\nG2.plain.app=x|";
    let read =
        unpack(&[("G/app.yaml", b"a: 1"), ("G2/plain", b"c"), ("a/b/c", b""), (".meta.yml", meta)]);
    let read = read.unwrap();
    assert_eq!(names(&read), ["G/app.yaml", "G2/plain"]);
    let seen: Vec<_> = read.items.iter().map(|it| (it.kind.as_str(), it.app.as_deref())).collect();
    assert_eq!(seen, [("yaml", Some("shop")), ("text", Some("x"))]);
    assert_eq!(read.unrecognized, [Unrecognized::Name("a/b/c".to_owned())]);
    for invalid in ["a=b=c", "a"] {
        let read = unpack(&[("G/a", b"1"), (".meta.yml", invalid.as_bytes())]);
        assert!(matches!(read, Err(ArchiveError::Metadata(_))), "{invalid}");
    }
    assert_eq!(names(&unpack(&[("G/a.htm", b"1")]).unwrap()), ["G/a.htm"]);
}

#[test]
fn read_rejects_binary_configuration() {
    let with = |meta: &str| unpack(&[("G/a", b"1"), ("G/b", b"\xff"), (METADATA, meta.as_bytes())]);
    let rows = |names: &[&str]| -> String {
        let row = |name| format!("- dataId: {name}\n  group: G\n  type: text\n");
        names.iter().map(row).collect()
    };
    let read = with(&format!("metadata:\n{}", rows(&["a"]))).unwrap();
    assert_eq!(read.unrecognized, [Unrecognized::NotInMetadata("G/b".to_owned())]);
    assert!(matches!(
        with(&format!("metadata:\n{}", rows(&["a", "b"]))),
        Err(ArchiveError::Unreadable(_))
    ));
    let read = unpack(&[("G/a", b"1"), ("G/.DS_Store", b"\xff")]).unwrap();
    assert_eq!(read.unrecognized, [Unrecognized::SystemFile("G/.DS_Store".to_owned())]);
    // Without metadata, a file that is not UTF-8 may be a configuration in another encoding, so it
    // is an error.
    let read = unpack(&[("G/a", b"1"), ("G/b", b"\xff")]);
    assert!(matches!(read, Err(ArchiveError::Unreadable(_))));
}

#[test]
fn read_supports_yaml_metadata() {
    let meta = "metadata:\n- appName: ''\n  dataId: y\n  group: 1\n  type: json\n  configTags: t1,t2\n  \
        desc: 'x: # y'\n- dataId: away\n  group: G\n  type: text\n";
    let read = unpack(&[("1/y", b"{}"), ("G/extra", b"z"), (".metadata.yml", meta.as_bytes())]);
    let read = read.unwrap();
    let expected = ArchiveItem {
        group: "1".to_owned(),
        data_id: "y".to_owned(),
        content: "{}".into(),
        kind: "json".to_owned(),
        app: Some(String::new()),
        tags: Some("t1,t2".to_owned()),
        description: "x: # y".to_owned(),
        encrypted_data_key: String::new(),
    };
    assert_eq!(read.items, [expected]);
    let lost = Unrecognized::NotInFile("G/away".to_owned());
    assert_eq!(read.unrecognized, [lost, Unrecognized::NotInMetadata("G/extra".to_owned())]);
    for invalid in [
        "",
        "x",
        "metadata: []",
        "metadata: {}",
        "metadata: [1]",
        "- a",
        "metadata:\n- dataId: a",
        "metadata:\n- {dataId: a, group: ' ', type: text}",
        "a: &x [*x]",
        "\u{0}",
        "metadata: [",
    ] {
        let read = unpack(&[("G/a", b"1"), (".metadata.yml", invalid.as_bytes())]);
        assert!(matches!(read, Err(ArchiveError::Metadata(_))), "{invalid:?} {read:?}");
    }
}

#[test]
fn read_enforces_size_limits() {
    assert_eq!(read(b"no zip", &mut |_| true).unwrap(), Archive::default());
    assert!(matches!(unpack(&[("G/a", b"\xff")]), Err(ArchiveError::Unreadable(_))));
    let bomb = zip_of(&[("G/a", &vec![b'a'; MAX_ENTRY_BYTES + 1])]);
    assert!(matches!(read(&bomb, &mut |_| true), Err(ArchiveError::TooLarge(_))));
    let mut remaining = 100;
    let mut reserve = |bytes| {
        let fits = bytes <= remaining;
        remaining -= if fits { bytes } else { 0 };
        fits
    };
    let two = zip_of(&[("G/a", &[b'a'; 60]), ("G/b", &[b'a'; 60])]);
    assert!(matches!(read(&two, &mut reserve), Err(ArchiveError::TooLarge(_))));
}

#[test]
fn write_matches_nacos_format() {
    let item = |group: &str, data_id: &str, kind: &str| ArchiveItem {
        group: group.to_owned(),
        data_id: data_id.to_owned(),
        content: "内容".into(),
        kind: kind.to_owned(),
        ..ArchiveItem::default()
    };
    let second = ArchiveItem {
        app: Some("app1".to_owned()),
        tags: Some("t1,t2".to_owned()),
        description: "some: desc # x".to_owned(),
        ..item("G2", "测试.properties", "properties")
    };
    let configs = [item("DEFAULT_GROUP", "app.yaml", "yaml"), second];
    let write =
        |items: &[ArchiveItem], format| super::write(items.to_vec(), format, DateTime::default());
    let meta = |format, name: &str| {
        let bytes = write(&configs, format).unwrap();
        // The first local file header has ZIP version 2.0, the data descriptor flag and the deflate
        // method.
        assert_eq!(bytes[..4], *b"PK\x03\x04");
        assert_eq!((bytes[4], bytes[6] & 8, bytes[8]), (20, 8, 8));
        let last = unzip(&bytes, &mut |_| true).unwrap().pop().unwrap();
        assert_eq!(last.name, name);
        String::from_utf8(last.content).unwrap()
    };
    assert_eq!(
        meta(Format::New { with_tags: true }, METADATA),
        "metadata:\n- appName: ''\n  dataId: app.yaml\n  group: DEFAULT_GROUP\n  type: yaml\n\
         - appName: app1\n  configTags: t1,t2\n  dataId: 测试.properties\n  desc: 'some: desc # x'\n  \
         group: G2\n  type: properties\n"
    );
    assert_eq!(meta(Format::Old, OLD_METADATA), "G2.测试~properties.app=app1\r\n");
    let empty = write(&[], Format::New { with_tags: false }).unwrap();
    assert!(read(&empty, &mut |_| true).is_err());
    assert_eq!(read(&write(&[], Format::Old).unwrap(), &mut |_| true).unwrap(), Archive::default());
    let twice = [configs[0].clone(), configs[0].clone()];
    assert!(matches!(write(&twice, Format::Old), Err(ArchiveError::Twice(_))));
}

#[test]
fn write_uses_yaml_metadata_when_app_name_needs_quoting() {
    for app in ["a=b", "a|b", "a\nG.other.app=b", "a\rb"] {
        let item = |data_id: &str, app: &str| ArchiveItem {
            group: "G".to_owned(),
            data_id: data_id.to_owned(),
            content: "1".into(),
            kind: "text".to_owned(),
            app: Some(app.to_owned()),
            ..ArchiveItem::default()
        };
        let items = [item("first", "shop"), item("second", app), item("other", "till")];
        let written = write(items.clone(), Format::Old, DateTime::default()).unwrap();
        assert_eq!(read(&written, &mut |_| true).unwrap().items, items, "{app:?}");
    }
}

#[test]
fn scalars_are_quoted_only_when_needed() {
    for (text, expected) in [
        ("plain", "plain"),
        ("10.0.0.1", "10.0.0.1"),
        ("a:b#c", "a:b#c"),
        ("-x", "-x"),
        ("", "''"),
        ("null", "'null'"),
        ("Yes", "'Yes'"),
        ("12", "'12'"),
        ("0x1f", "'0x1f'"),
        ("1_000", "'1_000'"),
        ("1e3", "'1e3'"),
        ("12:30", "'12:30'"),
        ("2020-01-02", "'2020-01-02'"),
        ("it's: x", "'it''s: x'"),
        ("- x", "'- x'"),
        ("[a", "'[a'"),
        ("two\nlines", "|-\n    two\n    lines"),
        ("tab\there", "\"tab\\there\""),
        ("测试", "测试"),
    ] {
        assert_eq!(yaml_scalar::to_yaml(text), expected);
    }
}

/// Replaces a placeholder in the entry names with bytes that the ZIP writer would not accept.
fn patched(mut archive: Vec<u8>, placeholder: &[u8], bytes: &[u8]) -> Vec<u8> {
    while let Some(at) = archive.windows(placeholder.len()).position(|it| it == placeholder) {
        archive[at..at + bytes.len()].copy_from_slice(bytes);
    }
    archive
}

#[test]
fn read_normalizes_archives_from_other_tools() {
    let yaml = "\u{feff}metadata:\r\n- {dataId: a, group: G, type: text, appName: shop}\r\n";
    let utf16: Vec<u8> = yaml.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let lines = "\u{feff}G.a.app=shop\r\n".as_bytes();
    let content = "\u{feff}1\r\n".as_bytes();
    let cases: [&[(&str, &[u8])]; 5] = [
        &[("G\\", b""), ("G\\a", content), (OLD_METADATA, lines)],
        &[("./G/a", content), ("G/a", content), ("./.metadata.yml", &utf16)],
        &[("x/y/G/a", content), ("x/y/.metadata.yml", yaml.as_bytes())],
        &[
            ("x/G/a", content),
            ("x/.meta.yml", lines),
            ("__MACOSX/._x", b"1"),
            ("x/.DS_Store", b"1"),
        ],
        &[("G/a", content), (OLD_METADATA, lines), ("G/._a", b"\0\x05"), ("G/Thumbs.db", b"\xd0")],
    ];
    for entries in cases {
        let archive = unpack(entries).unwrap();
        assert_eq!(names(&archive), ["G/a"], "{entries:?}");
        assert_eq!(archive.items[0].content, content);
        assert_eq!(archive.items[0].app.as_deref(), Some("shop"));
        assert!(archive.unrecognized.iter().all(|it| matches!(it, Unrecognized::SystemFile(_))));
    }
}

#[test]
fn read_removes_root_directory_only_if_it_holds_all_files() {
    let export =
        unpack(&[("nacos_config_export_1/G/a", b"1"), ("nacos_config_export_1/H/b", b"1")]);
    assert_eq!(names(&export.unwrap()), ["G/a", "H/b"]);
    assert!(unpack(&[("prod/G/a", b"1")]).unwrap().items.is_empty());
    assert!(unpack(&[("dev/G/a", b"1"), ("prod/G/a", b"2")]).unwrap().items.is_empty());
    assert_eq!(names(&unpack(&[("G/a", b"1"), ("G/sub/b", b"1")]).unwrap()), ["G/a"]);
}

#[test]
fn read_decodes_gbk_names() {
    // The second byte of the second character is 0x5c, a backslash in ASCII.
    let archive = patched(zip_of(&[("G/NAME", b"1")]), b"NAME", b"\xb2\xe2\xd5\x5c");
    assert_eq!(names(&read(&archive, &mut |_| true).unwrap()), ["G/测誠"]);
}

#[test]
fn read_rejects_conflicting_entries() {
    let twice =
        "metadata:\n- {dataId: a, group: G, type: text}\n- {dataId: a, group: G, type: xml}";
    let mut link = ZipWriter::new(Cursor::new(Vec::new()));
    link.add_symlink("G/a", "../b", SimpleFileOptions::default()).unwrap();
    for (archive, expected) in [
        (zip_of(&[("G/a", b"1"), ("G\\a", b"2")]), "different contents map to G/a"),
        (patched(zip_of(&[("G/one", b"1"), ("G/two", b"2")]), b"G/two", b"G/one"), "same name"),
        (zip_of(&[("G/a", b"1"), (METADATA, twice.as_bytes())]), "G/a is listed twice"),
        (zip_of(&[("G/a", b"1"), (OLD_METADATA, b"G.a.app=x\nG.a.app=y")]), "two different values"),
        (link.finish().unwrap().into_inner(), "G/a is a symbolic link"),
    ] {
        let error = read(&archive, &mut |_| true).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn truncated_archive_is_reported_as_truncated() {
    let archive = zip_of(&[("G/a", b"1")]);
    let bytes = &archive[..archive.len() - 30];
    let reason = read(bytes, &mut |_| true).unwrap().explain_empty(bytes);
    assert_eq!(reason, "the ZIP archive is truncated or corrupt");
}

#[test]
fn write_uses_yaml_metadata_when_1x_keys_collide() {
    let items =
        [("a.b", "c.d", "shop"), ("a", "b.c.d", "till")].map(|(group, data_id, app)| ArchiveItem {
            group: group.to_owned(),
            data_id: data_id.to_owned(),
            kind: "text".to_owned(),
            app: Some(app.to_owned()),
            ..ArchiveItem::default()
        });
    let written = write(items.clone(), Format::Old, DateTime::default()).unwrap();
    assert_eq!(read(&written, &mut |_| true).unwrap().items, items);
}

proptest! {
    #[test]
    fn scalars_round_trip(text in "[ -~\n\t:#'测-]{0,20}") {
        let yaml = format!("metadata:\n- x: {}\n", yaml_scalar::to_yaml(&text));
        type Rows = BTreeMap<String, Vec<BTreeMap<String, String>>>;
        let read: Rows = serde_saphyr::from_str(&yaml).unwrap();
        prop_assert_eq!(&read["metadata"][0]["x"], &text, "{}", yaml);
    }

    #[test]
    fn read_never_panics(mut bytes in proptest::collection::vec(any::<u8>(), 0..200), at in 0..200_usize) {
        fuzz(&bytes);
        let complete = zip_of(&[("G/a", b"content"), (METADATA, &bytes)]);
        drop(read(&complete, &mut |_| true));
        bytes = complete;
        if let Some(byte) = bytes.get_mut(at) {
            *byte ^= 0x55;
        }
        drop(read(&bytes, &mut |_| true));
    }
}

#[test]
fn tags_survive_formats_without_tags_in_metadata() {
    let item = ArchiveItem {
        group: "G".to_owned(),
        data_id: "a".to_owned(),
        content: "1".into(),
        kind: "text".to_owned(),
        tags: Some("db,生产".to_owned()),
        ..ArchiveItem::default()
    };
    for format in [Format::Old, Format::New { with_tags: false }] {
        let written = write([item.clone()], format, DateTime::default()).unwrap();
        assert_eq!(read(&written, &mut |_| true).unwrap().items[0].tags, item.tags, "{format:?}");
    }
}
