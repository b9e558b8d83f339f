//! The places in which an HTTP publish can send `casMd5`.

use quorate_core::content::Md5;

use crate::harness::{Cluster, Key};

#[tokio::test]
async fn cas_md5_is_read_from_header_then_parameters() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(0);
    let key = Key::new("a");
    let right = &*Md5::compute(b"old").to_string();
    let stale = &*Md5::compute(b"older").to_string();
    for route in [
        "/nacos/v1/cs/configs",
        "/nacos/v2/cs/config",
        "/nacos/v3/admin/cs/config",
        "/v3/console/cs/config",
    ] {
        for (header, query, form, expected) in [
            ("", stale, "", "old"),
            ("", "", stale, "old"),
            ("", "", "malformed", "old"),
            (stale, right, right, "old"),
            (right, stale, stale, "new"),
            ("", right, "", "new"),
            ("", "", right, "new"),
            ("", "", "", "new"),
        ] {
            client.publish(&key, "old").await.acknowledged();
            let path = format!("{route}?dataId=a&group=G&groupName=G&casMd5={query}");
            let body = format!("content=new&casMd5={form}");
            let response = client.post_form(&path, &[("casMd5", header)], &body).await.unwrap();
            let case = format!("{path} {header} {form}: {response:?}");
            assert_eq!(response.status == 200, expected == "new", "{case}");
            assert_eq!(client.read(&key).await.unwrap(), expected, "{case}");
        }
    }
}
