//! Tests that queries between nodes and their responses keep the JSON format of the released
//! version, because old and new nodes exchange them during a rolling upgrade.

use serde_json::json;

use super::operation::peer_query::{Load, PeerQuery};
use crate::audit::AuditRecord;
use crate::auth::DenialSummary;
use crate::codec::golden::assert_round_trip;
use crate::domain::access::audit::NodeAuditCheck;
use crate::domain::config::listener_clients::ListenerList;
use crate::domain::config::listeners::ListenerCounts;
use crate::domain::discovery::subscribe::Subscriber;

#[test]
fn queries_keep_released_json() {
    let service = "dev\u{2}G\u{2}db";
    for query in [
        json!({"ListenersOfKey": "k"}),
        json!({"ListenersOfIp": "127.0.0.1"}),
        json!({"CountListeners": ["k"]}),
        json!({"CountListenersAt": {"keys": ["k"], "revision": 7}}),
        json!({"AffectedListeners": {"key": "k", "md5": "m", "rule": ["tag", "canary"]}}),
        json!({"ClientsOfKey": {"key": "k", "most": 7}}),
        json!({"ClientMetrics": {"ip": "127.0.0.1", "key": "k"}}),
        json!({"Subscribers": service}),
        json!({"RemoveService": service}),
        json!("Refusals"),
        json!("Uses"),
        json!({"Audit": {"since_ms": 7, "user": "alice", "is_refused": true}}),
        json!("CheckAudit"),
        json!("Connections"),
        json!("Load"),
        json!({"Reset": {"id": "c", "redirect": "127.0.0.1:1"}}),
        json!({"ReloadTo": {"node": 1, "count": 7, "redirect": "127.0.0.1:1"}}),
    ] {
        assert_round_trip::<PeerQuery>(&query);
    }
}

#[test]
fn responses_keep_released_json() {
    assert_round_trip::<Load>(
        &json!({"node": 1, "address": "a", "connections": 7, "load": "0.5", "cpu": 0.5}),
    );
    assert_round_trip::<ListenerCounts>(&json!({"a": {"current": 1, "all": 2, "has_read": true}}));
    assert_round_trip::<ListenerList>(&json!({"total": 2, "current": 1, "clients": [["c", {
        "address": "a", "app": "shop", "tag": "t", "polls": true, "md5": "m", "isCurrent": true,
    }]]}));
    assert_round_trip::<Subscriber>(&json!({
        "client": "c", "ip": "127.0.0.1", "port": 1, "agent": "a", "app": "shop", "clusters": "A",
    }));
    assert_round_trip::<DenialSummary>(&json!({
        "user": "alice", "address": "a", "client": "c", "resource": "dev:G", "action": "r",
        "reason": "denied", "count": 2, "lastMs": 7,
    }));
    assert_round_trip::<NodeAuditCheck>(&json!({"node": "1", "records": 7, "fault": "gap"}));
    for outcome in ["done", "refused", "observed", "failed", "unfinished"] {
        assert_round_trip::<AuditRecord>(&json!({
            "timeMs": 7, "node": "1", "user": "alice", "credential": "id", "address": "a",
            "client": "c", "action": "login", "resource": "alice", "outcome": outcome, "count": 2,
        }));
    }
}
