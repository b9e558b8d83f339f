//! Tests of request parsing and of the get response. Tests that need a node are in
//! `tests/conformance`.

use bytes::Bytes;
use quorate_core::command::{
    Cause, Command, ConfigMetadata, ExpectedMd5, Presence, Proposal, ProposalId, Publish,
};
use quorate_core::content::Md5;
use quorate_core::store::Store;
use quorate_core::time::Timestamp;

use super::*;
use crate::api::http::response::tests::response_parts;
use crate::auth::Caller;

const PATH: &str = "/nacos/v1/cs/configs";

fn client() -> Client {
    let peer = [127, 0, 0, 1].into();
    Client { peer, address: peer, caller: Caller::unrestricted(), is_audited: false }
}

fn error_of<T>(result: Result<T, EarlyResponse>) -> (u16, String) {
    result.err().map_or((0, String::new()), |rejection| {
        let (status, _, body) = response_parts(*rejection);
        (status, body)
    })
}

#[test]
fn get_is_parsed_or_rejected() {
    for (query, status, body) in [
        ("dataId=d&group=G", 0, ""),
        ("dataId=d&group=G&tenant=&tag=&consistency=local", 0, ""),
        ("group=G", 400, "Required parameter 'dataId' is not present."),
        ("dataId=d", 400, "Required parameter 'group' is not present."),
        ("dataId=&group=G", 400, "caused: invalid dataId : ;"),
        ("dataId=a%20b&group=", 400, "Param 'dataId' is illegal, illegal characters"),
        ("dataId=d&group=G&tag=a@b", 400, "caused: invalid tag : a@b;"),
        (
            "dataId=d&group=G&consistency=x",
            400,
            "caused: invalid consistency \"x\": expected local",
        ),
        ("dataId=d&group=G&min-revision=-1", 400, "caused: invalid min-revision \"-1\": expected"),
        ("dataId=%zz&group=G", 400, "caused: a parameter is not valid percent-encoded UTF-8;"),
    ] {
        let (actual, text) = error_of(read_get(query, PATH));
        assert_eq!(actual, status, "{query}: {text}");
        assert!(text.contains(body), "{query}: {text}");
    }
}

#[test]
fn get_parses_key_and_consistency() {
    let at = Revision(7);
    for (query, key, freshness) in [
        ("dataId=d&group=G", "d+G+public", Consistency::Local),
        ("dataId=d&group=G&tenant=dev", "d+G+dev", Consistency::Local),
        ("tenant=dev&dataId=d&group=G&namespaceId=x", "d+G+x", Consistency::Local),
        ("dataId=d&group=G&tenant=+", "d+G+public", Consistency::Local),
        ("dataId=d&group=G&consistency=linearizable", "d+G+public", Consistency::Linearizable),
        ("dataId=d&group=G&min-revision=7", "d+G+public", Consistency::AtLeast(at)),
        (
            "dataId=d&group=G&min-revision=7&consistency=linearizable",
            "d+G+public",
            Consistency::LinearizableAtLeast(at),
        ),
    ] {
        let Ok(get) = read_get(query, PATH) else { panic!("{query}") };
        assert_eq!(
            (get.named.key.to_string().as_str(), get.freshness),
            (key, freshness),
            "{query}"
        );
    }
}

#[test]
fn get_response_has_nacos_headers_in_order() {
    let store = Store::default();
    let Ok(get) = read_get("dataId=d&group=G", PATH) else { panic!("valid") };
    let content = Bytes::from_static("测试".as_bytes());
    let publish = Publish {
        key: get.named.key.clone(),
        md5: Md5::compute(&content),
        content,
        content_type: ContentType::Yaml,
        metadata: ConfigMetadata::default(),
        source: WriteSource::default(),
        expected: None,
        presence: Presence::Any,
        cause: Cause::Publish,
    };
    let time = Timestamp::at(1_700_000_000_123);
    let command = Command::Publish(publish);
    store.apply().proposal(Revision(3), &Proposal { id: ProposalId::default(), time, command });
    let (entry, _) = store.config(&get.named.key);
    let found_one = ResolvedConfig::Formal(entry.expect("published"));
    let (status, headers, body) = response_parts(found(&found_one, Revision(3)));
    assert_eq!((status, body.as_str()), (200, "测试"));
    let headers: Vec<_> =
        headers.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
    assert_eq!(
        headers,
        [
            ("config-type", "yaml"),
            ("content-md5", "db06c78d1e24cf708a14ce81c9b617ec"),
            ("pragma", "no-cache"),
            ("expires", "Thu, 01 Jan 1970 00:00:00 GMT"),
            ("cache-control", "no-cache,no-store"),
            ("last-modified", "Tue, 14 Nov 2023 22:13:20 GMT"),
            ("encrypted-data-key", ""),
            ("content-type", "text/plain;charset=UTF-8"),
            ("x-content-type-options", "nosniff"),
            ("quorate-revision", "3"),
        ]
    );
}

#[test]
fn remove_accepts_query_form_and_gray_name() {
    let read = |query, form| {
        let mut headers = HeaderMap::new();
        headers.insert("x-real-ip", HeaderValue::from_static("10.0.0.1"));
        read_remove(query, form, PATH, &headers, &client()).map(|read| {
            let (named, release, write_source) = read;
            format!("{} {release:?} {} {}", named.key, write_source.user, write_source.ip)
        })
    };
    for (form, expected) in [
        (&b"group=G&src_user=u"[..], "d+G+public None u 10.0.0.1"),
        (b"group=G&tag=tag_v1", "d+G+public Some(\"tag_v1\")  10.0.0.1"),
    ] {
        let Ok(text) = read("dataId=d", Form::UrlEncoded(form)) else { panic!("valid") };
        assert_eq!(text, expected);
    }
    let cases = [("dataId=d&group=G&tag=a@b", 400), ("dataId=d", 400)];
    for (query, status) in cases {
        assert_eq!(error_of(read(query, Form::None)).0, status, "{query}");
    }
}

mod publishing {
    use super::super::publish::{PublishForm, read};
    use super::*;

    fn published(
        query: &str,
        form: &str,
        headers: &[(&'static str, &str)],
    ) -> Result<PublishForm, EarlyResponse> {
        let mut map = HeaderMap::new();
        for (name, value) in headers {
            map.insert(*name, value.parse().expect("a header value"));
        }
        read(query, Form::UrlEncoded(form.as_bytes()), PATH, &map, &client())
    }

    #[test]
    fn query_and_form_become_one_request() {
        let form = "group=G2&content=a%3D1%2B1+x&tenant=dev&appName=+&config_tags=&desc=why&use=u\
            &effect=e&type=json&schema=s&encryptedDataKey=k&username=me";
        let headers = [("casmd5", "xyz"), ("x-forwarded-for", "10.0.0.1, 10.0.0.2")];
        let Ok(PublishForm { request, tenant, .. }) = published("dataId=d&group=G", form, &headers)
        else {
            panic!("valid")
        };
        assert_eq!((request.key.to_string().as_str(), tenant.as_str()), ("d+G+dev", "dev"));
        assert_eq!(
            (request.content.as_ref(), request.content_type),
            (&b"a=1+1 x"[..], ContentType::Json)
        );
        assert_eq!(request.md5, Md5::compute(b"a=1+1 x"));
        assert_eq!(request.expected, Some(ExpectedMd5::NeverEqual));
        assert_eq!(request.rule, None);
        assert_eq!(
            (request.write_source.user.as_str(), request.write_source.ip.as_str()),
            ("me", "10.0.0.1")
        );
        assert_eq!(
            request.metadata,
            ConfigMetadata {
                app: Some(String::new()),
                tags: Some(String::new()),
                description: "why".to_owned(),
                used_for: "u".to_owned(),
                effect: "e".to_owned(),
                schema: "s".to_owned(),
                encrypted_data_key: "k".to_owned(),
                keeps_type: false,
            }
        );
    }

    #[test]
    fn omitted_fields_are_kept_or_cleared() {
        let Ok(PublishForm { request, .. }) =
            published("dataId=d&group=G&content=%E6%B5%8B&type=YAML", "", &[])
        else {
            panic!("valid")
        };
        assert_eq!((request.content_type, request.expected), (ContentType::Text, None));
        // An unknown config type is treated as missing, so the config keeps its current type.
        assert_eq!(
            request.metadata,
            ConfigMetadata { keeps_type: true, ..ConfigMetadata::default() }
        );
        assert_eq!(request.write_source.ip, "127.0.0.1");
    }

    #[test]
    fn tag_or_beta_ips_select_gray_release() {
        for (query, headers, release) in [
            ("", &[][..], None),
            ("&tag=", &[("betaips", " ")], None),
            ("&tag=v1", &[], Some(GrayRule::Tag("v1".into()))),
            ("", &[("betaips", "10.0.0.1")], Some(GrayRule::Beta("10.0.0.1".into()))),
        ] {
            let query = format!("dataId=d&group=G&content=c{query}");
            let Ok(read) = published(&query, "", headers) else { panic!("valid") };
            assert_eq!(read.request.rule, release, "{query}");
        }
    }

    #[test]
    fn publish_errors_follow_nacos_order() {
        for (form, status, body) in [
            ("dataId=d&group=G", 400, "Required parameter 'content' is not present."),
            ("content=c&group=G", 400, "Required parameter 'dataId' is not present."),
            ("dataId=d&group=G&content=", 400, "caused: content is blank : ;"),
            ("dataId=+&group=G&content=", 400, "caused: invalid dataId :  ;"),
            ("dataId=d&group=+&content=", 400, "caused: invalid group :  ;"),
            ("dataId=&group=&content=&namespaceId=n&tenant=a.%2F", 400, "caused: invalid tenant;"),
            (
                "dataId=d&group=G&content=c&tag=xxxxxxxxxxxxxxxxx",
                400,
                "caused: too long tag, over 16;",
            ),
            (
                "dataId=d&group=G&content=%ff",
                400,
                "caused: a parameter is not valid percent-encoded UTF-8;",
            ),
        ] {
            let (actual, text) = error_of(published("", form, &[]));
            assert_eq!(actual, status, "{form}: {text}");
            assert!(text.contains(body), "{form}: {text}");
        }
    }
}
