//! Import and export of ZIP archives over HTTP, and other bulk operations.

use std::io::{Cursor, Read, Write};
use std::net::SocketAddr;

use quorate_core::content::Md5;
use serde_json::{Value, json};
use zip::write::SimpleFileOptions;
use zip::{ZipArchive, ZipWriter};

use super::exchange::{exchange_bytes, get, send};
use super::harness::{Client, Cluster, Key, Options};
use super::vector::RawResponse;

const V1: &str = "/nacos/v1/cs/configs?import=true";
const ADMIN: &str = "/nacos/v3/admin/cs/config/import";

fn zip_entries(entries: &[(&str, &str)]) -> Vec<u8> {
    let mut zip = ZipWriter::new(Cursor::new(Vec::new()));
    for (name, content) in entries {
        zip.start_file(*name, SimpleFileOptions::default()).unwrap();
        zip.write_all(content.as_bytes()).unwrap();
    }
    zip.finish().unwrap().into_inner()
}

fn unzip_entries(archive: &[u8]) -> Vec<(String, String)> {
    let mut zip = ZipArchive::new(Cursor::new(archive)).expect("an archive");
    let count = zip.len();
    let read = |index| {
        let mut file = zip.by_index(index).unwrap();
        let mut content = String::new();
        file.read_to_string(&mut content).unwrap();
        (file.name().unwrap().into_owned(), content)
    };
    (0..count).map(read).collect()
}

async fn upload(address: SocketAddr, path: &str, file: Option<&[u8]>) -> RawResponse {
    let mut body =
        b"--B\r\nContent-Disposition: form-data; name=\"src_user\"\r\n\r\nme\r\n".to_vec();
    if let Some(file) = file {
        body.extend_from_slice(
            b"--B\r\nContent-Disposition: form-data; name=\"file\"; filename=\"a.zip\"\r\n\
              Content-Type: application/zip\r\n\r\n",
        );
        body.extend_from_slice(file);
        body.extend_from_slice(b"\r\n");
    }
    body.extend_from_slice(b"--B--\r\n");
    let mut request = format!(
        "POST {path} HTTP/1.1\r\nHost: localhost\r\nContent-Type: multipart/form-data; boundary=B\r\n\
         Content-Length: {}\r\n\r\n",
        body.len()
    )
    .into_bytes();
    request.extend_from_slice(&body);
    exchange_bytes(address, &request).await
}

fn body(response: &RawResponse) -> Value {
    serde_json::from_slice(&response.body).unwrap_or_else(|error| {
        panic!("{error}: {} {}", response.status, String::from_utf8_lossy(&response.body))
    })
}

async fn publish(client: &Client, data_id: &str, content: &str) {
    client.publish(&Key::new(data_id), content).await.acknowledged();
}

const METADATA: &str = "metadata:\n- {dataId: a.json, group: G, type: json, desc: 'x: y'}\n\
    - {dataId: b, group: G, type: text, appName: shop}\n- {dataId: away, group: G, type: text}\n";

#[tokio::test]
async fn import_applies_conflict_policy() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    let client = cluster.client(0);
    let address = client.address();
    let archive = zip_entries(&[
        ("G/a.json", "{}"),
        ("G/b", "new"),
        ("G/extra", "z"),
        (".metadata.yml", METADATA),
    ]);
    let lost = ["未在文件中找到: G/away", "未在元数据中找到: G/extra"];
    let rows = |names: &[&str]| names.iter().map(|it| json!({"itemName": it})).collect::<Vec<_>>();
    let answer = upload(address, V1, Some(&archive)).await;
    let want = json!({"code": 200, "message": "import success", "data": {
        "succCount": 2, "skipCount": 0, "unrecognizedCount": 2, "unrecognizedData": rows(&lost),
    }, "noRight": false});
    assert_eq!((answer.status, body(&answer)), (200, want));
    let found = body(&get(address, "/nacos/v1/cs/configs?show=all&dataId=a.json&group=G").await);
    let shown = (&found["content"], &found["type"], &found["desc"], &found["createUser"]);
    assert_eq!(shown, (&json!("{}"), &json!("json"), &json!("x: y"), &json!("me")));
    let list = "/nacos/v1/cs/history?search=accurate&dataId=a.json&group=G";
    let history = body(&get(address, list).await);
    assert_eq!(history["totalCount"], 1, "{history}");

    publish(client, "b", "old").await;
    let key = |data_id: &str| json!({"dataId": data_id, "group": "G"});
    let lost = ["Item not found in file: G/away", "Item not found in metadata: G/extra"];
    for (policy, content, counts) in [
        (
            "SKIP",
            "old",
            json!({"succCount": 0, "skipCount": 2,
            "skipData": [key("a.json"), key("b")]}),
        ),
        (
            "ABORT",
            "old",
            json!({"succCount": 0, "skipCount": 1,
            "failData": [key("a.json")], "skipData": [key("b")]}),
        ),
        ("OVERWRITE", "new", json!({"succCount": 2, "skipCount": 0})),
    ] {
        let answer = upload(address, &format!("{ADMIN}?policy={policy}"), Some(&archive)).await;
        let mut want = counts;
        want["unrecognizedCount"] = 2.into();
        want["unrecognizedData"] = rows(&lost).into();
        let want = json!({"code": 0, "message": "success", "data": want});
        assert_eq!((answer.status, body(&answer)), (200, want), "{policy}");
        assert_eq!(client.read(&Key::new("b")).await.as_deref(), Some(content), "{policy}");
    }
}

#[tokio::test]
async fn invalid_import_changes_nothing() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    let address = cluster.client(0).address();
    let good = zip_entries(&[("G/a", "1")]);
    let metadata = |text: &str| zip_entries(&[("G/a", "1"), (".metadata.yml", text)]);
    let spaced = zip_entries(&[("G/a", "1"), ("G/a b", "1"), ("G/c,d", "1")]);
    let latin = {
        let mut zip = ZipWriter::new(Cursor::new(Vec::new()));
        zip.start_file("G/a", SimpleFileOptions::default()).unwrap();
        zip.write_all(b"\xff").unwrap();
        zip.finish().unwrap().into_inner()
    };
    for (file, query, v1, v3) in [
        (None, "", 100_005, 100_005),
        (Some(b"no zip".to_vec()), "", 100_005, 100_005),
        (Some(zip_entries(&[("a/b/c/d", "1")])), "", 100_005, 100_005),
        (Some(metadata("metadata: []")), "", 100_002, 100_002),
        (Some(metadata("metadata: [{dataId: a}]")), "", 100_002, 100_002),
        (Some(zip_entries(&[("G/a", "1"), (".meta.yml", "a=b=c")])), "", 100_002, 100_002),
        (Some(latin), "", 100_004, 100_004),
        (Some(good), "away", 100_001, 22_001),
    ] {
        let answer = upload(address, &format!("{V1}&namespace={query}"), file.as_deref()).await;
        assert_eq!((answer.status, &body(&answer)["code"]), (200, &json!(v1)), "{query} {v1}");
        let path = format!("{ADMIN}?namespaceId={query}");
        let answer = upload(address, &path, file.as_deref()).await;
        assert_eq!((answer.status, &body(&answer)["code"]), (200, &json!(v3)), "{query} {v3}");
    }
    // The error lists all invalid entries, and the valid one is not imported.
    let answer = upload(address, V1, Some(&spaced)).await;
    let text = String::from_utf8(answer.body).unwrap();
    assert_eq!(answer.status, 400, "{text}");
    assert!(["G/a b", "G/c,d", "dataId"].iter().all(|part| text.contains(part)), "{text}");
    let answer = upload(address, &format!("{ADMIN}?policy=MAYBE"), Some(&spaced)).await;
    assert_eq!((answer.status, body(&answer)["code"].clone()), (400, json!(20_002)));
    let list = "/nacos/v3/admin/cs/config/list?dataId=&groupName=";
    assert_eq!(body(&get(address, list).await)["data"]["totalCount"], 0);
}

/// Each error explains how to correct the request.
#[tokio::test]
async fn errors_explain_the_fix() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    let address = cluster.client(0).address();
    let latin = {
        let mut zip = ZipWriter::new(Cursor::new(Vec::new()));
        zip.start_file("G/latin.txt", SimpleFileOptions::default()).unwrap();
        zip.write_all(b"\xe9t\xe9").unwrap();
        zip.finish().unwrap().into_inner()
    };
    for (file, reason) in [
        (zip_entries(&[("a.txt", "1")]), "a.txt: expected an entry named GROUP/DATA-ID"),
        (latin, "G/latin.txt is not UTF-8"),
        (b"a,b".to_vec(), "the file is not a ZIP archive"),
    ] {
        for path in [V1, ADMIN] {
            let answer = body(&upload(address, path, Some(&file)).await);
            let message = answer["message"].as_str().expect("a message");
            assert!(message.contains(reason), "{message}");
            assert_eq!(answer["data"]["succCount"], 0);
        }
    }
    let archive = zip_entries(&[("G/a", "1")]);
    let head = format!(
        "POST {V1} HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/x-www-form-urlencoded\r\n\
         Content-Length: {}\r\n\r\n",
        archive.len()
    );
    let sent_as_data = [head.as_bytes(), &archive].concat();
    let long = format!(
        "GET /nacos/v1/cs/configs?dataId={} HTTP/1.1\r\nHost: localhost\r\n\r\n",
        "a".repeat(70_000)
    );
    let quoted =
        b"GET /nacos/v1/cs/configs?dataId=\"a\"&group=G HTTP/1.1\r\nHost: localhost\r\n\r\n";
    let name =
        b"GET /nacos/v3/admin/cs/config?dataId=a%20b&groupName=G HTTP/1.1\r\nHost: localhost\r\n\r\n";
    for (request, status, reason) in [
        (&sent_as_data[..], 400, "--form file=@"),
        (quoted, 400, "%22"),
        (long.as_bytes(), 414, "in the request body"),
        (name, 400, "Valid characters: letters, digits, _ - . and :"),
    ] {
        let answer = exchange_bytes(address, request).await;
        let text = String::from_utf8_lossy(&answer.body);
        assert!(answer.status == status && text.contains(reason), "{}: {text}", answer.status);
    }
    // The error text must match Nacos's, so a response header lists the valid characters.
    let name = "/nacos/v1/cs/configs?dataId=a%20b&group=G";
    let allowed = get(address, name).await.header("Quorate-Allowed").map(str::to_owned);
    assert_eq!(allowed.as_deref(), Some("letters, digits, _ - . and :"));
}

#[tokio::test]
async fn export_round_trips() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    let client = cluster.client(0);
    let address = client.address();
    let archive = zip_entries(&[
        ("G/a.json", "{\"测\": 1}"),
        ("G/b", "line\n"),
        (
            ".metadata.yml",
            "metadata:\n- {dataId: a.json, group: G, type: json, configTags: 't1,t2'}\n\
             - {dataId: b, group: G, type: text, appName: shop, desc: \"it's: #\"}\n",
        ),
    ]);
    assert_eq!(body(&upload(address, V1, Some(&archive)).await)["code"], 200);
    let with_tags = "metadata:\n- appName: ''\n  configTags: t1,t2\n  dataId: a.json\n  group: G\n  \
        type: json\n- appName: shop\n  dataId: b\n  desc: 'it''s: #'\n  group: G\n  type: text\n";
    let without = with_tags.replace("  configTags: t1,t2\n", "");
    let old = "G.b.app=shop\r\n";
    for (path, name, metadata) in [
        ("/nacos/v1/cs/configs?exportV2=true&tenant=&ids=", ".metadata.yml", with_tags),
        ("/nacos/v1/cs/configs?export=true&tenant=&group=G&ids=", ".meta.yml", old),
        ("/nacos/v3/admin/cs/config/export?ids=&groupName=G", ".metadata.yml", &without),
        ("/v3/console/cs/config/export2?ids=&dataId=*", ".metadata.yml", &without),
    ] {
        let answer = get(address, path).await;
        assert_eq!(answer.status, 200, "{path}: {}", String::from_utf8_lossy(&answer.body));
        let disposition = answer.header("Content-Disposition").expect("a name");
        assert!(disposition.starts_with("attachment;filename=nacos_config_export_20"));
        assert_eq!(answer.header("Content-Type"), Some("application/octet-stream"));
        let entry = |name: &str, content: &str| (name.to_owned(), content.to_owned());
        let want =
            [entry("G/a.json", "{\"测\": 1}"), entry("G/b", "line\n"), entry(name, metadata)];
        assert_eq!(unzip_entries(&answer.body), want, "{path}");
        client.remove(&Key::new("a.json")).await.acknowledged();
        let again = upload(address, &format!("{V1}&policy=OVERWRITE"), Some(&answer.body)).await;
        assert_eq!(body(&again)["data"]["succCount"], 2, "{path}");
        // Reimport the original to restore the tags, which Nacos 1.x and v3 API exports omit.
        assert_eq!(
            body(&upload(address, &format!("{V1}&policy=OVERWRITE"), Some(&archive)).await)["code"],
            200
        );
    }
    let ids = "/nacos/v3/admin/cs/config/list?dataId=b&groupName=G";
    let id =
        body(&get(address, ids).await)["data"]["pageItems"][0]["id"].as_str().unwrap().to_owned();
    let path = format!("/nacos/v1/cs/configs?export=true&dataId=nothing&ids={id}");
    assert_eq!(get(address, &format!("{path},x")).await.status, 400);
    let answer = get(address, &path).await;
    assert_eq!(unzip_entries(&answer.body)[0].0, "G/b");
    let none = get(address, "/nacos/v1/cs/configs?exportV2=true&dataId=nothing&ids=").await;
    assert_eq!(
        unzip_entries(&none.body),
        [(".metadata.yml".to_owned(), "metadata: []\n".to_owned())]
    );
}

#[tokio::test]
async fn export_without_ids_returns_everything_that_matches_the_filter() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    let address = cluster.client(0).address();
    let archive = zip_entries(&[("G/a", "1"), ("G/b", "2"), ("H/c", "3")]);
    assert_eq!(body(&upload(address, V1, Some(&archive)).await)["code"], 200);
    for (path, expected) in [
        ("/nacos/v1/cs/configs?export=true", &["G/a", "G/b", "H/c"][..]),
        ("/nacos/v1/cs/configs?exportV2=true&group=G", &[".metadata.yml", "G/a", "G/b"]),
        ("/nacos/v3/admin/cs/config/export?groupName=H", &[".metadata.yml", "H/c"]),
        ("/v3/console/cs/config/export2?dataId=b", &[".metadata.yml", "G/b"]),
    ] {
        let response = get(address, path).await;
        assert_eq!(response.status, 200, "{path}");
        let mut names: Vec<_> = unzip_entries(&response.body).into_iter().map(|it| it.0).collect();
        names.sort();
        assert_eq!(names, expected, "{path}");
    }
}

#[tokio::test]
async fn overwrite_keeps_metadata_that_the_archive_omits() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    let address = cluster.client(0).address();
    let form =
        "dataId=a&group=G&content=0&desc=old&use=u&effect=e&schema=s&config_tags=t&appName=p";
    assert_eq!(send(address, "POST", "/nacos/v1/cs/configs", "", form).await.status, 200);
    let metadata = |more| format!("metadata:\n- {{dataId: a, group: G, type: text{more}}}\n");
    for (archive, content, description) in [
        (zip_entries(&[("G/a", "1")]), "1", "old"),
        (zip_entries(&[("G/a", "2"), (".metadata.yml", &metadata(""))]), "2", "old"),
        (zip_entries(&[("G/a", "3"), (".metadata.yml", &metadata(", desc: new"))]), "3", "new"),
    ] {
        upload(address, &format!("{V1}&policy=OVERWRITE"), Some(&archive)).await;
        let stored = body(&get(address, "/nacos/v1/cs/configs?show=all&dataId=a&group=G").await);
        let fields = ["content", "desc", "use", "effect", "schema", "configTags", "appName"];
        let actual = fields.map(|field| stored[field].as_str().unwrap_or_default());
        assert_eq!(actual, [content, description, "u", "e", "s", "t", "p"]);
    }
}

#[tokio::test]
async fn import_accepts_archive_repacked_on_another_system() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    let client = cluster.client(0);
    let archive = zip_entries(&[
        ("nacos_config_export_1\\G\\a", "1"),
        ("__MACOSX/._export", "resource fork"),
    ]);
    let response = body(&upload(client.address(), V1, Some(&archive)).await);
    let expected = json!({"succCount": 1, "skipCount": 0, "unrecognizedCount": 1,
        "unrecognizedData": [{"itemName": "__MACOSX/._export"}]});
    assert_eq!(response["data"], expected);
    assert_eq!(client.read(&Key::new("a")).await.as_deref(), Some("1"));
}

#[tokio::test]
async fn export_is_rejected_when_import_would_exceed_its_memory_limit() {
    let options = Options::default()
        .with("--form-body-max-bytes", "512KiB")
        .with("--body-in-flight-max-bytes", "4MiB");
    let cluster = Cluster::start_standalone(&options).await;
    let address = cluster.client(0).address();
    for count in 1..=12 {
        publish(cluster.client(0), &format!("large-{count}"), &"x".repeat(100_000)).await;
        let exported = get(address, "/nacos/v1/cs/configs?exportV2=true&tenant=&ids=").await;
        if exported.status != 200 {
            assert_eq!(exported.status, 400);
            assert!(count > 4, "the export of {count} configurations is within the limits");
            let error = String::from_utf8(exported.body).unwrap();
            assert!(error.contains("body_in_flight_max_bytes"), "{error}");
            return;
        }
        let path = format!("{V1}&policy=OVERWRITE");
        let imported = upload(address, &path, Some(&exported.body)).await;
        assert_eq!(imported.status, 200, "{}", String::from_utf8_lossy(&imported.body));
        assert_eq!(body(&imported)["data"]["succCount"], count);
    }
    panic!("no export was rejected");
}

#[tokio::test]
async fn export_is_rejected_when_import_would_exceed_the_upload_limit() {
    let options = Options::default().with("--form-body-max-bytes", "64KiB");
    let cluster = Cluster::start_standalone(&options).await;
    for number in 0..4 {
        // Use MD5 digests as content, because they compress to only about half their length.
        let digest = |line| Md5::compute(format!("{number} {line}").as_bytes()).to_string();
        let content: String = (0..1500).map(digest).collect();
        publish(cluster.client(0), &format!("random-{number}"), &content).await;
    }
    let path = "/nacos/v3/admin/cs/config/export?ids=";
    let exported = get(cluster.client(0).address(), path).await;
    assert_eq!(exported.status, 400);
    assert!(body(&exported)["data"].as_str().unwrap().contains("form_body_max_bytes"));
}

/// Returns the IDs of all configurations.
async fn config_ids(address: SocketAddr) -> Vec<String> {
    let list = "/nacos/v3/admin/cs/config/list?dataId=&groupName=&pageNo=1&pageSize=5000";
    let listed = body(&get(address, list).await);
    let rows = listed["data"]["pageItems"].as_array().expect("rows");
    rows.iter().map(|row| row["id"].as_str().expect("a number").to_owned()).collect()
}

#[tokio::test]
async fn import_is_atomic() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    let address = cluster.client(0).address();
    let rules =
        "tenant=public&dataId=validation.json&group=QUORATE&content={\"wellFormed\":[\"json\"]}";
    assert_eq!(send(address, "POST", "/nacos/v1/cs/configs", "", rules).await.status, 200);
    let archive = zip_entries(&[("Z/a.json", "{}"), ("Z/b.json", "{"), ("Z/c.json", "{}")]);
    assert_eq!(upload(address, V1, Some(&archive)).await.status, 400);
    let quota = "group=Z&quota=2";
    assert_eq!(send(address, "POST", "/nacos/v1/cs/capacity", "", quota).await.status, 200);
    let archive = zip_entries(&[("Z/a", "1"), ("Z/b", "2"), ("Z/c", "3")]);
    assert_eq!(upload(address, V1, Some(&archive)).await.status, 429);
    let history = "/nacos/v1/cs/history/configs?tenant=public";
    let left = body(&get(address, history).await);
    assert_eq!(left.as_array().map(Vec::len), Some(1), "only the rules remain: {left}");
}

#[tokio::test]
async fn bulk_delete_removes_listed_ids() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    let address = cluster.client(0).address();
    let part =
        |number| json!({"publish": {"group": "G", "dataId": format!("d{number}"), "content": "x"}});
    let changes = json!({"changes": (0..600).map(part).collect::<Vec<_>>()}).to_string();
    let made = send(address, "POST", "/quorate/v1/changes", "", &changes).await;
    assert_eq!(made.status, 200, "{}", body(&made));
    let ids = config_ids(address).await;
    assert_eq!(ids.len(), 600, "the requested page size applies");
    // Use both a comma-separated list and a repeated parameter.
    let some = format!("ids={},{}&ids={}", ids[0], ids[1], ids[2]);
    // The user name is stored with each deletion, so its length is limited.
    let long = format!("&src_user={}", "x".repeat(129));
    for (more, status, left) in
        [("&dry-run=true", 400, 600), (",oops", 400, 600), (&*long, 500, 600), ("", 200, 597)]
    {
        let path = format!("/nacos/v1/cs/configs?delType=ids&{some}{more}");
        let answer = send(address, "DELETE", &path, "", "").await;
        assert_eq!((answer.status, config_ids(address).await.len()), (status, left), "{more}");
    }
}

/// The v3 API ignores the numeric ID of a config that is not in the requested namespace.
#[tokio::test]
async fn v3_ignores_ids_of_other_namespaces() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    let address = cluster.client(0).address();
    publish(cluster.client(0), "a", "x").await;
    let id = config_ids(address).await.pop().expect("a number");
    let path = "/v3/console/cs/config/clone?targetNamespaceId=public&namespaceId=dev";
    let copied = json!([{"cfgId": id, "dataId": "b", "group": "G"}]).to_string();
    let answer = send(address, "POST", path, "", &copied).await;
    assert_eq!(body(&answer)["code"], 100_005);
    // If an ID is repeated, only its first entry is used.
    let twice = json!([{"cfgId": id, "dataId": "b"}, {"cfgId": id, "dataId": "c"}]).to_string();
    let path = "/v3/console/cs/config/clone?targetNamespaceId=public";
    assert_eq!(body(&send(address, "POST", path, "", &twice).await)["data"]["succCount"], 1);
    assert_eq!(get(address, "/nacos/v1/cs/configs?dataId=c&group=G").await.status, 404);
    let copy = "/nacos/v1/cs/configs?dataId=b&group=G";
    assert_eq!(send(address, "DELETE", copy, "", "").await.status, 200);
    let path = format!("/nacos/v3/admin/cs/config/export?ids={id}&namespaceId=dev");
    assert_eq!(unzip_entries(&get(address, &path).await.body).len(), 1, "only the metadata");
    for (namespace, left) in [("&namespaceId=dev", 1), ("&namespaceId=public", 0)] {
        let path = format!("/nacos/v3/admin/cs/config/batch?ids={id}{namespace}");
        assert_eq!(send(address, "DELETE", &path, "", "").await.status, 200);
        assert_eq!(config_ids(address).await.len(), left, "{namespace}");
    }
}

#[tokio::test]
async fn malformed_condition_is_not_ignored() {
    let cluster = Cluster::start_standalone(&Options::default()).await;
    let (address, path) = (cluster.client(0).address(), "/nacos/v1/cs/configs");
    let publish = |head: &'static str, content: &str| {
        let form = format!("dataId=a&group=G&content={content}");
        async move { send(address, "POST", path, head, &form).await }
    };
    assert_eq!(publish("", "stable").await.status, 200);
    assert_eq!(publish("betaIps: 10.0.0.1，10.0.0.2\r\n", "beta").await.status, 400);
    assert_eq!(publish("casMd5: é\r\n", "mine").await.status, 500);
    let seen = get(address, "/nacos/v1/cs/configs?dataId=a&group=G").await;
    assert_eq!(String::from_utf8_lossy(&seen.body), "stable");
    let query = format!("{path}?dataId=a&group=G&dry-run=true");
    assert_eq!(send(address, "DELETE", &query, "", "").await.status, 400);
    let parts = [("dataId", "a"), ("group", "G"), ("dry-run", "true")]
        .map(|(name, value)| {
            format!("--B\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{value}\r\n")
        })
        .concat();
    let head = "Content-Type: multipart/form-data; boundary=B\r\n";
    // The form body can also specify what to delete.
    assert_eq!(send(address, "DELETE", path, "", "dataId=a&group=G&beta=true").await.status, 200);
    assert_eq!(get(address, "/nacos/v1/cs/configs?dataId=a&group=G").await.status, 200);
    let refused =
        send(address, "DELETE", "/nacos/v2/cs/config", head, &format!("{parts}--B--\r\n")).await;
    assert!(String::from_utf8_lossy(&refused.body).contains("nothing was changed"), "{refused:?}");
    assert_eq!(get(address, "/nacos/v1/cs/configs?dataId=a&group=G").await.status, 200);
}
