//! Serving of the console's static files. Its features are tested in a browser by `tests/console`.

use crate::harness::{Client, Cluster, Options, READY_TIMEOUT, wait_until};

const BROWSER: (&str, &str) = ("Accept", "text/html,application/xhtml+xml,*/*;q=0.8");

/// Returns the relative URL in `page` of the asset whose name ends with `end`.
fn asset_url<'a>(page: &'a str, end: &str) -> &'a str {
    let mut urls = page.split('"').filter(|text| text.starts_with("./"));
    urls.find(|url| url.ends_with(end)).unwrap_or_else(|| panic!("no {end} in {page}"))
}

/// Resolves a relative URL against a path, as a browser does.
fn resolve(base: &str, relative: &str) -> String {
    let mut segments: Vec<_> = base.split('/').collect();
    segments.pop();
    for segment in relative.split('/').filter(|segment| *segment != ".") {
        if segment == ".." {
            segments.pop();
        } else {
            segments.push(segment);
        }
    }
    segments.join("/")
}

async fn page(client: &Client, path: &str) -> String {
    let page = client.get_with(path, &[BROWSER]).await.unwrap();
    assert_eq!((page.status, page.header("content-type")), (200, Some("text/html;charset=UTF-8")));
    assert_eq!(page.header("cache-control"), Some("no-cache"));
    let policy = page.header("content-security-policy").expect("a policy");
    assert!(policy.starts_with("default-src 'none'; script-src 'self'; "), "{policy}");
    assert!(!policy.contains("unsafe"), "{policy}");
    page.text().to_owned()
}

/// Static files need no login even when access control is enforced.
#[tokio::test]
async fn console_is_served_without_login() {
    let cluster = Cluster::start_standalone(&Options::default().with("--auth", "enforce")).await;
    let client = cluster.client(0);
    let first = page(client, "/console/").await;
    assert_eq!(page(client, "/console/config?id=a.yaml").await, first);
    for (end, kind) in
        [("/app.js", "text/javascript;charset=UTF-8"), ("/app.css", "text/css;charset=UTF-8")]
    {
        let file = client.get_path(&resolve("/console/", asset_url(&first, end))).await.unwrap();
        assert_eq!((file.status, file.header("content-type")), (200, Some(kind)));
        assert!(
            file.header("cache-control").unwrap().contains("immutable") && file.text().len() > 1000
        );
        assert_eq!(file.header("x-content-type-options"), Some("nosniff"));
    }
    assert_eq!(client.call("POST", "/console/").await.unwrap().status, 405);
    let data = client.get_path("/v3/console/cs/config/list?pageNo=1&pageSize=1").await.unwrap();
    assert_eq!(data.status, 403);
}

#[tokio::test]
async fn context_root_redirects_only_browsers() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(0);
    for (path, console) in [
        ("/nacos/", "/nacos/console/?entry"),
        ("/nacos", "/nacos/console/?entry"),
        ("/nacos/index.html", "/nacos/console/?entry"),
        ("/", "/console/?entry"),
    ] {
        let sent = client.get_with(path, &[BROWSER]).await.unwrap();
        assert_eq!(
            (sent.status, &*resolve(path, sent.header("location").unwrap())),
            (302, console)
        );
    }
    assert_eq!(client.get_path("/nacos/").await.unwrap().status, 200);
    assert_eq!(client.get_path("/").await.unwrap().status, 404);
}

#[tokio::test]
async fn console_and_its_api_are_served_below_any_prefix() {
    for context in ["/nacos", "/config/center", "/"] {
        let options = Options::default().with("--context-path", context);
        let mut cluster = Cluster::prepare_standalone(&options).await;
        cluster.start_all();
        let client = cluster.client(0);
        wait_until("readiness", READY_TIMEOUT, async || {
            client.get_path("/v3/console/health/readiness").await.ok().filter(|it| it.status == 200)
        })
        .await;
        for prefix in ["", context.trim_end_matches('/'), "/tools/quorate"] {
            for view in ["", "/", "/config", "/config/", "/a/b/c"] {
                let path = format!("{prefix}/console{view}");
                let script = resolve(&path, asset_url(&page(client, &path).await, "/app.js"));
                assert!(script.starts_with(&format!("{prefix}/console/-/")), "{path}: {script}");
                let file = client.get_path(&script).await.unwrap();
                assert_eq!(file.header("content-type"), Some("text/javascript;charset=UTF-8"));
            }
            for route in
                ["/quorate/v1/me", "/v3/console/server/state", "/v3/admin/core/namespace/list"]
            {
                let header = [("Quorate-Console", "prefix=")];
                let response = client.get_with(&format!("{prefix}{route}"), &header).await.unwrap();
                assert_eq!(response.status, 200, "{context}: {prefix}{route}");
            }
        }
        // Without the `Quorate-Console` header, the API is not served under the console's path
        // prefix.
        assert_eq!(client.get_path("/tools/quorate/v1/me").await.unwrap().status, 404);
    }
}

#[tokio::test]
async fn request_below_prefix_is_not_local() {
    let mut cluster = Cluster::prepare_standalone(&Options::default()).await;
    cluster.start_all();
    let client = cluster.client(0);
    wait_until("readiness", READY_TIMEOUT, async || {
        client.get_path("/v3/console/health/readiness").await.ok().filter(|it| it.status == 200)
    })
    .await;
    let header = [("Quorate-Console", "prefix=")];
    for (method, path, expected) in [
        ("GET", "/quorate/v1/access", None),
        ("GET", "/v3/auth/user/list?pageNo=1&pageSize=1", None),
        ("GET", "/nacos/v3/auth/user/list?pageNo=1&pageSize=1", None),
        ("GET", "/nacos/quorate/v1/access", Some("local_only")),
        ("POST", "/nacos/quorate/v1/backup", Some("local_only")),
        ("GET", "/console/v3/auth/user/list?pageNo=1&pageSize=1", Some("local_only")),
    ] {
        let response = client.call_with(method, path, &header).await.unwrap();
        assert_eq!(response.header("quorate-error"), expected, "{method} {path}");
    }
}
