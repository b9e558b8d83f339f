//! Edits of one field of a service or an instance, through the native API and the CLI.

use serde_json::{Value, json};

use crate::auth::fixture::{AuthCluster, admin_command, admin_ok};

const NACOS: &str = "namespaceId=dev&groupName=g&serviceName=s";
const SELECTOR: &str = "CONSUMER.label.a = PROVIDER.label.a";

/// A service of the team `dev`, with one persistent instance that is unhealthy and never checked.
struct EditedService {
    auth: AuthCluster,
}

impl EditedService {
    async fn start() -> Self {
        let auth = AuthCluster::start(1).await;
        let switch = "/nacos/v1/ns/operator/switches?entry=healthCheckEnabled&value=false";
        assert_eq!(auth.request_as("nacos", "PUT", switch).await.0, 200);
        let service = Self { auth };
        service.register("").await;
        service
    }

    async fn nacos(&self, method: &str, route: &str, extra: &str) -> Value {
        let path = format!("/nacos/v1/ns/{route}?{NACOS}{extra}");
        let (status, text) = self.auth.request_as("dev", method, &path).await;
        assert_eq!(status, 200, "{path}: {text}");
        serde_json::from_str(&text).unwrap_or_default()
    }

    async fn register(&self, extra: &str) {
        let instance = "&ip=127.0.0.1&port=1&ephemeral=false&healthy=false&metadata=zone%3Da";
        self.nacos("POST", "instance", &format!("{instance}{extra}")).await;
    }

    /// Returns the instance as a client receives it.
    async fn served(&self) -> Value {
        self.nacos("GET", "instance/list", "").await["hosts"][0].clone()
    }

    async fn get(&self, route: &str) -> Value {
        let path = format!("/quorate/v1/services/{route}?namespace=dev&group=g&service=s");
        let (status, text) = self.auth.request_as("dev", "GET", &path).await;
        assert_eq!(status, 200, "{path}: {text}");
        serde_json::from_str(&text).unwrap()
    }

    async fn post(&self, user: &str, route: &str, fields: &Value) -> (u16, String) {
        let mut body = json!({"namespace": "dev", "group": "g", "service": "s"});
        body.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
        let path = format!("/quorate/v1/services/{route}");
        let headers =
            [("accessToken", self.auth.token(user)), ("Content-Type", "application/json")];
        let client = self.auth.cluster.client(0);
        let response = client.post_form(&path, &headers, &body.to_string()).await.unwrap();
        (response.status, response.text().to_owned())
    }

    async fn edit(&self, fields: &Value) {
        let (status, text) = self.post("nacos", "settings", fields).await;
        assert_eq!(status, 200, "{fields}: {text}");
    }

    async fn instance(&self) -> Value {
        self.get("instances").await["instances"][0].clone()
    }

    async fn edit_instance(&self, mut fields: Value) {
        fields["instances"] = json!([{"ip": "127.0.0.1", "port": 1}]);
        let (status, text) = self.post("dev", "instances", &fields).await;
        assert_eq!(status, 200, "{fields}: {text}");
    }

    async fn cli(&self, verb: &str, rest: &[&str]) {
        admin_ok(&self.auth.cluster, &[&["service", verb, "dev/g/s"], rest].concat()).await;
    }
}

#[tokio::test]
async fn each_setting_changes_alone() {
    let mut it = EditedService::start().await;
    let checker = json!({"type": "HTTP", "path": "/a", "headers": "a:s3cret", "expectedResponseCode": 204, "timeoutMs": 900});
    let cluster = json!({"healthChecker": checker, "checkPort": 81, "usesInstancePort": false, "metadata": {"rack": "7"}});
    let mut east = cluster.clone();
    east["name"] = json!("east");
    it.edit(&json!({"cluster": east})).await;
    let metadata = json!({"a": "1", "b": "2"});
    it.edit(&json!({"protectThreshold": 0.3, "selector": SELECTOR, "metadata": metadata, "cluster": cluster})).await;
    let mut expected = json!({"isEphemeral": false, "protectThreshold": 0.3, "selector": SELECTOR,
        "metadata": metadata, "clusters": {"DEFAULT": cluster, "east": cluster}});
    assert_eq!(it.get("settings").await, expected);

    for (field, value) in [
        ("protectThreshold", json!(0.7)),
        ("metadata/a", json!("3")),
        ("cluster/checkPort", json!(82)),
        ("cluster/metadata/rack", json!("8")),
        ("cluster/healthChecker/path", json!("/b")),
        ("cluster/healthChecker/headers", json!("c:d")),
        ("cluster/healthChecker/expectedResponseCode", json!(201)),
        ("cluster/healthChecker/timeoutMs", json!(60)),
        ("cluster/usesInstancePort", json!(true)),
        ("selector", json!("")),
    ] {
        it.edit(&field.rsplit('/').fold(value.clone(), |inner, name| json!({name: inner}))).await;
        let pointer = format!("/{}", field.replace("cluster/", "clusters/DEFAULT/"));
        *expected.pointer_mut(&pointer).unwrap() = value;
        assert_eq!(it.get("settings").await, expected, "{field}");
    }

    for (flag, argument, pointer, value) in [
        ("--protect-threshold", "0.2", "/protectThreshold", json!(0.2)),
        (
            "--health-checker",
            r#"{"timeoutMs":70}"#,
            "/clusters/DEFAULT/healthChecker/timeoutMs",
            json!(70),
        ),
        (
            "--health-checker",
            r#"{"type":"TCP"}"#,
            "/clusters/DEFAULT/healthChecker",
            json!({"type": "TCP"}),
        ),
    ] {
        it.cli("update", &[flag, argument]).await;
        *expected.pointer_mut(pointer).unwrap() = value;
        assert_eq!(it.get("settings").await, expected, "{flag} {argument}");
    }
    let audit = admin_ok(&it.auth.cluster, &["audit", "--json"]).await;
    assert!(audit.contains("protectThreshold") && !audit.contains("s3cret"), "{audit}");

    it.auth.cluster.kill_all();
    it.auth.cluster.start_all();
    it.auth.cluster.wait_ready().await;
    assert_eq!(it.get("settings").await, expected);
}

#[tokio::test]
async fn first_setting_leaves_protection_off() {
    let it = EditedService::start().await;
    let start_over = async || {
        it.cli("deregister", &["127.0.0.1:1"]).await;
        it.cli("delete", &[]).await;
    };
    let assert_unprotected = async |step: &str| {
        assert_eq!(it.served().await["healthy"], false, "{step}");
        assert_eq!(it.get("settings").await["protectThreshold"], -1.0, "{step}");
    };
    assert_unprotected("no record").await;
    for fields in [
        json!({}),
        json!({"metadata": {"a": "1"}}),
        json!({"selector": SELECTOR}),
        json!({"cluster": {"healthChecker": {"timeoutMs": 900}}}),
    ] {
        it.edit(&fields).await;
        assert_unprotected(&fields.to_string()).await;
        start_over().await;
        it.register("").await;
    }
    it.cli("update", &["--health-checker", r#"{"type":"TCP"}"#]).await;
    assert_unprotected("service update").await;

    start_over().await;
    it.cli("create", &[]).await;
    it.register("").await;
    assert_unprotected("service create").await;

    // A temporary record keeps a service listed after its last instance is deregistered.
    start_over().await;
    it.register("").await;
    it.cli("deregister", &["127.0.0.1:1"]).await;
    it.register("").await;
    it.edit(&json!({"metadata": {"a": "1"}})).await;
    assert_unprotected("after a deregistration").await;
}

#[tokio::test]
async fn threshold_that_a_nacos_route_stored_keeps_protecting() {
    let it = EditedService::start().await;
    assert_eq!(it.nacos("GET", "service", "").await["protectThreshold"], 0.0);
    let cluster = "&clusterName=DEFAULT&checkPort=80&useInstancePort4Check=true\
        &healthChecker=%7B%22type%22%3A%22TCP%22%7D";
    it.nacos("PUT", "cluster", cluster).await;
    assert_eq!(it.served().await["healthy"], true);
    it.edit(&json!({"metadata": {"a": "1"}})).await;
    assert_eq!(it.served().await["healthy"], true);
    assert_eq!(it.get("settings").await["protectThreshold"], 0.0);
}

#[tokio::test]
async fn rejected_edit_changes_nothing() {
    let it = EditedService::start().await;
    let before = it.get("settings").await;
    for (user, mut fields, status) in [
        ("one", json!({}), 403),
        ("dev", json!({"cluster": {"healthChecker": {"type": "HTTP"}}}), 403),
        ("dev", json!({"cluster": {"healthChecker": {"type": "MYSQL", "user": "u"}}}), 403),
        ("dev", json!({"service": "other"}), 404),
        ("dev", json!({"protectThreshold": 2}), 400),
        ("dev", json!({"protectThreshold": -1e99}), 400),
        ("dev", json!({"selector": "a"}), 400),
        ("dev", json!({"threshold": 1}), 400),
        ("dev", json!({"cluster": {"name": "a b", "checkPort": 1}}), 400),
        ("dev", json!({"cluster": {"healthChecker": {"path": "/"}}}), 400),
        ("dev", json!({"cluster": {"metadata": {"a": "x".repeat(1024)}}}), 400),
    ] {
        fields["metadata"] = json!({"a": "1"});
        let response = it.post(user, "settings", &fields).await;
        assert_eq!(response.0, status, "{fields}: {response:?}");
    }
    let args = [
        "service",
        "update",
        "dev/g/s",
        "--protect-threshold",
        "1",
        "--health-checker",
        r#"{"type":"TCP","path":"/"}"#,
    ];
    let error = admin_command(&it.auth.cluster, &args).await.expect_failure();
    assert!(error.contains("is not a field of TCP checkers"), "{error}");
    assert_eq!(it.get("settings").await, before);
    let timeout = json!({"cluster": {"healthChecker": {"timeoutMs": 900}}});
    assert_eq!(it.post("dev", "settings", &timeout).await.0, 200);
}

#[tokio::test]
async fn concurrent_edits_of_different_fields_are_all_kept() {
    let it = EditedService::start().await;
    let edits = ["a", "b", "c", "d"].map(|name| json!({"metadata": {name: "1"}}));
    futures_util::future::join_all(edits.iter().map(|fields| it.edit(fields))).await;
    assert_eq!(
        it.get("settings").await["metadata"],
        json!({"a": "1", "b": "1", "c": "1", "d": "1"})
    );
}

#[tokio::test]
async fn edit_that_restores_the_registration_pins_nothing() {
    let it = EditedService::start().await;
    let unchanged = json!({"weight": 3, "isEnabled": true, "metadata": {"zone": "a"}});
    for edits in [
        vec![json!({})],
        vec![unchanged],
        vec![json!({"isEnabled": false}), json!({"isEnabled": true})],
        vec![json!({"weight": 5}), json!({"weight": 3})],
        vec![json!({"metadata": {"a": "1"}}), json!({"metadata": {"a": null}})],
    ] {
        it.register("&weight=3").await;
        let before = it.instance().await;
        for fields in &edits {
            it.edit_instance(fields.clone()).await;
        }
        assert_eq!(it.instance().await, before, "{edits:?}");
        it.register("&weight=0").await;
        assert_eq!(it.served().await["weight"], 0.0, "{edits:?}");
    }
    it.cli("disable", &["127.0.0.1:1"]).await;
    it.cli("enable", &["127.0.0.1:1"]).await;
    it.register("&weight=2").await;
    assert_eq!(it.served().await["weight"], 2.0);
}

#[tokio::test]
async fn going_online_keeps_only_a_weight_that_an_operator_chose() {
    let it = EditedService::start().await;
    let [offline, online] = [false, true].map(|is_enabled| json!({"isEnabled": is_enabled}));
    for (chosen, expected) in [(json!({}), 8.0), (json!({"weight": 5}), 5.0)] {
        it.register("&weight=5").await;
        it.edit_instance(offline.clone()).await;
        it.edit_instance(chosen).await;
        it.register("&weight=7").await;
        it.edit_instance(online.clone()).await;
        it.register("&weight=8").await;
        assert_eq!(it.served().await["weight"], expected);
    }
}

#[tokio::test]
async fn each_field_of_an_instance_changes_alone() {
    let it = EditedService::start().await;
    let mut expected = it.instance().await;
    expected["registered"] = json!({"weight": 1.0, "isEnabled": true, "metadata": {"zone": "a"}});
    for (fields, pointer, value, overrides) in [
        (json!({"weight": 5, "metadata": {"zone": "a"}}), "/weight", json!(5.0), "weight"),
        (json!({"isEnabled": false}), "/isEnabled", json!(false), "enabled weight"),
        (json!({"isEnabled": true}), "/isEnabled", json!(true), "weight"),
        (json!({"metadata": {"zone": "b"}}), "/metadata/zone", json!("b"), "weight metadata.zone"),
        (json!({"weight": 1}), "/weight", json!(1.0), "weight metadata.zone"),
        (json!({"isEnabled": false}), "/isEnabled", json!(false), "enabled weight metadata.zone"),
        (json!({"isEnabled": true}), "/isEnabled", json!(true), "weight metadata.zone"),
    ] {
        it.edit_instance(fields.clone()).await;
        *expected.pointer_mut(pointer).unwrap() = value;
        expected["overrides"] = overrides.split(' ').collect();
        assert_eq!(it.instance().await, expected, "{fields}");
    }
}

#[tokio::test]
async fn weight_edit_leaves_the_enabled_state_to_the_application() {
    let it = EditedService::start().await;
    it.register("&enabled=false").await;
    it.cli("weight", &["5", "127.0.0.1:1"]).await;
    assert_eq!(it.served().await, Value::Null);
    it.register("&enabled=true").await;
    assert_eq!(it.served().await["weight"], 5.0);
}

#[tokio::test]
async fn override_of_a_nacos_route_stays_although_it_changes_nothing() {
    let it = EditedService::start().await;
    it.nacos("PATCH", "instance", "&ip=127.0.0.1&port=1&enabled=true").await;
    it.edit_instance(json!({})).await;
    it.register("&weight=0").await;
    assert_eq!(it.served().await["weight"], 1.0);
}

#[tokio::test]
async fn timeline_has_both_weights_of_a_change() {
    let it = EditedService::start().await;
    it.register("&weight=2").await;
    for fields in [json!({"weight": 5}), json!({"metadata": {"zone": "b"}})] {
        it.edit_instance(fields).await;
    }
    let list = it.get("events").await;
    let events = list["events"].as_array().unwrap().iter().rev();
    let updates = events.filter(|event| event["type"] == "updated");
    let weights: Value = updates.map(|it| json!([it["previousWeight"], it["weight"]])).collect();
    assert_eq!(weights, json!([[1.0, 2.0], [2.0, 5.0], [null, null]]));
}

#[tokio::test]
async fn clearing_overrides_restores_the_current_registration() {
    let it = EditedService::start().await;
    let mut expected = it.instance().await;
    it.edit_instance(json!({"weight": 5, "isEnabled": false, "metadata": {"zone": "b"}})).await;
    it.register("&weight=3").await;
    let instances = json!([{"ip": "127.0.0.1", "port": 1}]);
    let combined = json!({"instances": instances, "clearOverrides": true, "weight": 2});
    assert_eq!(it.post("dev", "instances", &combined).await.0, 400);
    assert_eq!(it.instance().await["registered"]["weight"], 3.0);
    it.edit_instance(json!({"clearOverrides": true})).await;
    expected["weight"] = json!(3.0);
    assert_eq!(it.instance().await, expected);
}

#[tokio::test]
async fn blank_metadata_key_is_rejected_unless_it_is_stored() {
    let it = EditedService::start().await;
    let metadata = json!({" ": "x"});
    let instances = json!([{"ip": "127.0.0.1", "port": 1}]);
    for (route, fields) in [
        ("settings", json!({"metadata": metadata})),
        ("settings", json!({"cluster": {"metadata": metadata}})),
        ("instances", json!({"instances": instances, "metadata": metadata})),
    ] {
        let (status, text) = it.post("dev", route, &fields).await;
        assert!(status == 400 && text.contains("cannot be blank"), "{fields}: {text}");
    }
    it.nacos("PUT", "service", "&protectThreshold=0&metadata=%7B%22%20%22%3A%22y%22%7D").await;
    it.edit(&json!({"metadata": metadata})).await;
}
