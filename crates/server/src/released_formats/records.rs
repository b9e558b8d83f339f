//! Tests that stored KV records keep the JSON format of the released version, including fields that
//! no response shows.

use quorate_core::naming::Instance;
use serde_json::json;

use crate::audit::chain::ChainHead;
use crate::auth::records::{ApiToken, Issuer, Login, ModeRecord, RefreshToken, Role, Salts, User};
use crate::codec::golden::assert_round_trip;
use crate::domain::service_records::{InstanceOverride, ServiceSettings};

#[test]
fn access_records_keep_released_json() {
    for mode in ["off", "observe", "enforce"] {
        assert_round_trip::<ModeRecord>(&json!({"mode": mode}));
    }
    assert_round_trip::<Salts>(&json!({"current": "b", "older": [{"salt": "a", "untilMs": 7}]}));
    assert_round_trip::<User>(&json!({
        "credentials": [{"id": "i", "hash": "h", "untilMs": 7}],
        "roles": ["reader"], "isAdmin": true, "isDisabled": true,
    }));
    assert_round_trip::<Role>(&json!({"permissions": [{"resource": "dev:*:*", "action": "r"}]}));
    assert_round_trip::<ApiToken>(
        &json!({"user": "alice", "digest": "d", "roles": ["reader"], "isPassword": true}),
    );
    assert_round_trip::<Issuer>(&json!({
        "url": "u", "audience": "a", "claims": {"sub": "*"}, "roles": ["reader"],
        "isForLogin": true, "scopes": ["profile"],
    }));
    assert_round_trip::<Login>(&json!({"id": "i", "name": "alice", "said": "s"}));
    assert_round_trip::<RefreshToken>(&json!({"sealed": "s"}));
    assert_round_trip::<ChainHead>(&json!({"number": 7, "chain": "c"}));
}

#[test]
fn naming_records_keep_released_json() {
    let metadata = json!([["zone", "a"]]);
    for (selector, checker) in [
        (json!("None"), json!({"type": "NONE"})),
        (json!("None"), json!({"type": "TCP"})),
        (json!("None"), json!({"type": "MYSQL", "user": "u", "pwd": "p", "cmd": "c"})),
        (
            json!({"Label": "l"}),
            json!({"type": "HTTP", "path": "/", "headers": "A:b", "expectedResponseCode": 204}),
        ),
    ] {
        let cluster = json!({
            "check_port": 81, "uses_instance_port": true, "checker": checker, "metadata": metadata,
        });
        assert_round_trip::<ServiceSettings>(&json!({
            "is_ephemeral": true, "protect_threshold": 0.5, "selector": selector,
            "metadata": metadata, "clusters": {"A": cluster},
        }));
    }
    assert_round_trip::<InstanceOverride>(
        &json!({"enabled": false, "weight": 0.5, "metadata": metadata}),
    );
    for id in [json!("Absent"), json!("Simple"), json!("NoCluster"), json!({"Given": "i"})] {
        assert_round_trip::<Instance>(&json!({
            "ip": "127.0.0.1", "port": 81, "cluster": "A", "weight": 0.5, "enabled": true,
            "healthy": true, "metadata": metadata, "id": id,
        }));
    }
}
