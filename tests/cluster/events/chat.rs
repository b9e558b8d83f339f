//! Chat notifications. Each service is a stand-in on loopback that responds as its documentation says.

use std::time::{Duration, SystemTime};

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use percent_encoding::percent_decode_str;
use serde_json::json;

use super::operator::{Operator, assert_contains};
use crate::auth::fixture::config_path;
use crate::harness::{
    RECEIVER_BODY, ReceivedEvent, ReceiverMode, WebhookReceiver, assert_holds, wait_until_eq,
};

const TOKEN: &str = "private-bot-token";
const SECRET: &str = "SECprivate-bot-secret";

/// The documented properties of a chat service.
pub(super) struct ChatApi {
    format: &'static str,
    /// The part of the URL that precedes the token.
    path: &'static str,
    confirmation: &'static str,
    /// The JSON pointer to a message's text.
    text: &'static str,
    is_signed: bool,
}

pub(super) const SLACK: ChatApi = ChatApi {
    format: "slack",
    path: "/services/T01/B02/",
    confirmation: "ok",
    text: "/text",
    is_signed: false,
};
const DINGTALK: ChatApi = ChatApi {
    format: "dingtalk",
    path: "/robot/send?access_token=",
    confirmation: r#"{"errcode":0,"errmsg":"ok"}"#,
    text: "/text/content",
    is_signed: true,
};
const FEISHU: ChatApi = ChatApi {
    format: "feishu",
    path: "/open-apis/bot/v2/hook/",
    confirmation: r#"{"code":0,"data":{},"msg":"success"}"#,
    text: "/content/text",
    is_signed: true,
};
const WECOM: ChatApi =
    ChatApi { format: "wecom", path: "/cgi-bin/webhook/send?key=", is_signed: false, ..DINGTALK };

/// A stand-in with an endpoint and a webhook that are named after its format.
pub(super) struct Bot {
    api: ChatApi,
    receiver: WebhookReceiver,
}

impl Bot {
    pub(super) async fn add(operator: &Operator, api: ChatApi, flags: &str) -> Self {
        let bot = Self { api, receiver: WebhookReceiver::start().await };
        bot.respond(200, bot.api.confirmation);
        let (name, path, address) = (bot.api.format, bot.api.path, bot.receiver.address);
        let url = format!("http://{address}{path}{TOKEN}");
        operator.ok(&format!("endpoint set {name} {url} --namespaces *")).await;
        let secret = if bot.api.is_signed { " --secret-file -" } else { "" };
        let line = format!("webhook set {name} --endpoint {name} --format {name}{secret}{flags}");
        let output = operator.run(&line, SECRET).await.expect_success();
        assert_eq!(output, format!("saved webhook {name}\n"));
        bot
    }

    fn respond(&self, status: u16, body: &str) {
        let body = body.to_owned();
        self.receiver.set_mode(ReceiverMode::Reply { status, body, retry_after: None });
    }

    /// Responds with 200 and an error, whose description Quorate must not show.
    fn fail(&self, code: i32) {
        let body = if self.api.format == "feishu" {
            json!({"code": code, "msg": RECEIVER_BODY})
        } else {
            json!({"errcode": code, "errmsg": RECEIVER_BODY})
        };
        self.respond(200, &body.to_string());
    }

    fn text(&self, request: &ReceivedEvent) -> String {
        request.event().pointer(self.api.text).unwrap().as_str().unwrap().to_owned()
    }

    pub(super) fn count(&self, part: &str) -> usize {
        self.receiver.requests().iter().filter(|it| self.text(it).contains(part)).count()
    }

    pub(super) async fn wait_for(&self, part: &str) -> ReceivedEvent {
        self.receiver.wait_for(|it| self.text(it).contains(part)).await
    }

    /// Checks a request's URL, message type and signature.
    fn verify(&self, request: &ReceivedEvent) {
        let (body, now) = (request.event(), SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs());
        let rest = request.uri.strip_prefix(&format!("{}{TOKEN}", self.api.path)).unwrap();
        assert!(request.headers["content-type"].starts_with("application/json"));
        match self.api.format {
            "slack" => assert_eq!((rest, &body["mrkdwn"]), ("", &json!(false))),
            "wecom" => assert_eq!((rest, &body["msgtype"]), ("", &json!("text"))),
            "dingtalk" => {
                let query = rest.strip_prefix("&timestamp=").unwrap();
                let (timestamp, sign) = query.split_once("&sign=").unwrap();
                assert!(now.abs_diff(timestamp.parse::<u64>().unwrap() / 1000) < 3600);
                let expected = signature(SECRET, &format!("{timestamp}\n{SECRET}"));
                assert!(!sign.contains(['+', '=']), "{sign}");
                assert_eq!(percent_decode_str(sign).decode_utf8_lossy(), expected);
                assert_eq!(body["msgtype"], "text");
            }
            _ => {
                let timestamp = body["timestamp"].as_str().unwrap();
                assert!(now.abs_diff(timestamp.parse().unwrap()) < 3600);
                assert_eq!(body["sign"], signature(&format!("{timestamp}\n{SECRET}"), ""));
                assert_eq!((rest, &body["msg_type"]), ("", &json!("text")));
            }
        }
    }
}

fn signature(key: &str, message: &str) -> String {
    let key = hmac::Key::new(hmac::HMAC_SHA256, key.as_bytes());
    STANDARD.encode(hmac::sign(&key, message.as_bytes()))
}

async fn wait_for_state(operator: &Operator, path: &str, state: &str) {
    wait_until_eq(json!(state), async || operator.get(path).await["state"].clone()).await;
}

#[tokio::test]
async fn chat_services_get_approval_requests_pauses_and_rollbacks() {
    let (operator, mut bots) = (Operator::start().await, Vec::new());
    for api in [SLACK, DINGTALK, FEISHU, WECOM] {
        bots.push(Bot::add(&operator, api, "").await);
    }
    // A definition without a format keeps the format and the secret.
    operator.ok("webhook set feishu --endpoint feishu").await;
    let policy = r#"{"rules": [{"group": "g", "dataId": "a", "approvals": 1}]}"#;
    operator.run("config publish dev/QUORATE/policy.json", policy).await.expect_success();
    let as_dev = async |line: &str, input: &str| {
        operator.run_as("dev", line, input).await.expect_success();
    };

    // Neither a direct publish nor a rollout that needs no approval gets a message.
    as_dev("config publish dev/g/app.yaml", "a: 1").await;
    as_dev("config publish dev/g/app.yaml --rollout", "a: 2").await;
    wait_for_state(&operator, "rollouts/1", "running").await;
    as_dev("rollout pause 1 --note '<!channel>_@all_[a](https://b.example)", "").await;
    as_dev("rollout abort 1 --note typo", "").await;
    as_dev("config publish dev/g/a --rollout none --note INC-7", "y").await;

    for bot in &bots {
        bot.wait_for("rollout 2 needs approval").await;
        let requests = bot.receiver.requests();
        requests.iter().for_each(|it| bot.verify(it));
        let texts: Vec<_> = requests.iter().map(|it| bot.text(it)).collect();
        let [paused, aborted, request] = &texts[..] else { panic!("{texts:#?}") };
        assert_contains(paused, &["rollout 1 is paused", "channel", "quorate rollout resume 1"]);
        let is_active = ["<", "@", "](", "://", "b.example"].iter().any(|it| paused.contains(it));
        assert!(!is_active, "{paused}");
        assert_contains(aborted, &["rollout 1 was rolled back", "dev/g/app.yaml", "dev: typo"]);
        assert_contains(request, &["dev/g/a\n", "By: dev", "INC-7", "quorate rollout approve 2"]);
    }
    operator.assert_hidden(&[TOKEN, SECRET]).await;
}

#[tokio::test]
async fn chat_gets_emergencies_and_the_reviewer_that_a_proposal_needs() {
    let operator = Operator::start().await;
    let bot = Bot::add(&operator, SLACK, "").await;
    let publish = "config publish dev/QUORATE/policy.json";
    operator.run(publish, r#"{"rules": [{"approvals": 1}]}"#).await.expect_success();
    operator.as_dev(&format!("{publish} --request-approval"), r#"{"rules": []}"#).await;
    let request = bot.text(&bot.wait_for("rollout 1 needs approval").await);
    assert_contains(&request, &["a reviewer who has the administer permission"]);
    operator.run("config publish dev/g/a --emergency INC-7", "y").await.expect_success();
    let emergency = bot.text(&bot.wait_for("an emergency change bypassed the policy").await);
    assert_contains(&emergency, &["dev/g/a", "By: nacos", "INC-7"]);
}

#[tokio::test]
async fn webhook_test_reports_chat_errors_and_invalid_definitions_are_rejected() {
    let operator = Operator::start().await;
    for (api, code) in [(SLACK, 0), (DINGTALK, 310_000), (FEISHU, 19021), (WECOM, 93000)] {
        let bot = Bot::add(&operator, api, "").await;
        let line = format!("webhook test {}", bot.api.format);
        operator.ok(&line).await;
        bot.verify(&bot.wait_for("test message").await);
        let expected = if code == 0 {
            bot.respond(404, "no_service");
            "error no_service".to_owned()
        } else {
            bot.fail(code);
            format!("error {code}")
        };
        let output = operator.run(&line, "").await;
        assert_eq!(output.code, Some(1), "{output:?}");
        assert!(output.stdout.contains(&expected) && !output.stdout.contains(RECEIVER_BODY));
    }
    for (user, line, expected) in [
        ("nacos", "webhook set slack --endpoint slack --secret-file -", "no signing secret"),
        ("nacos", "webhook rotate dingtalk", "you must supply it"),
        ("dev", "webhook set other --endpoint slack --format slack", "permission denied"),
    ] {
        assert_contains(&operator.run_as(user, line, SECRET).await.expect_failure(), &[expected]);
    }
    let standard = operator.ok("webhook set feishu --endpoint feishu --format standard").await;
    assert_contains(&standard, &["whsec_"]);
}

#[tokio::test]
async fn chat_errors_disable_discard_or_retry_and_messages_are_paced() {
    let operator = Operator::start().await;
    let bot = Bot::add(&operator, DINGTALK, " --types config.changed").await;
    let publish = async |name: &str| {
        operator.run(&format!("config publish dev/g/{name}"), "x").await.expect_success();
    };
    let wait_for_error = async |text: &str| {
        let error = async || operator.get("webhooks/dingtalk").await["lastError"].to_string();
        wait_until_eq(true, async || error().await.contains(text)).await;
    };

    // A wrong signature keeps the event, and stops the requests.
    bot.fail(310_000);
    publish("kept").await;
    wait_for_state(&operator, "webhooks/dingtalk", "disabled").await;
    let list = operator.ok("webhook ls").await;
    assert_contains(&list, &["error 310000", "quorate webhook resume dingtalk"]);
    let is_silent = async || bot.count("kept") == 1;
    assert_holds("a permanent error is not retried", Duration::from_secs(5), is_silent).await;

    // A temporary error is retried, and a blocked message is discarded.
    bot.fail(-1);
    operator.ok("webhook resume dingtalk").await;
    wait_for_error("error -1").await;
    bot.fail(430_102);
    wait_for_error("discarded event").await;
    assert_contains(&operator.ok("webhook ls").await, &["active", "error 430102"]);
    let attempts = bot.count("kept");

    bot.respond(200, DINGTALK.confirmation);
    publish("first").await;
    publish("second").await;
    let (first, second) = (bot.wait_for("first").await, bot.wait_for("second").await);
    assert!(second.time - first.time > Duration::from_millis(2500), "20 messages per minute");
    assert_eq!(bot.count("kept"), attempts);
    wait_for_error("null").await;
    operator.assert_hidden(&[TOKEN, SECRET, RECEIVER_BODY]).await;
}

#[tokio::test]
async fn flood_behind_rate_limit_survives_restart_and_does_not_delay_another_team() {
    let mut operator = Operator::start().await;
    let bot = Bot::add(&operator, FEISHU, " --types config.changed").await;
    bot.fail(9499);
    for (user, namespace, count) in [("dev", "dev", 50), ("nacos", "prod", 1)] {
        for number in 0..count {
            let path = format!("{}&content=x", config_path(namespace, &format!("c{number}")));
            assert_eq!(operator.auth.request_as(user, "POST", &path).await.0, 200);
        }
    }
    wait_for_state(&operator, "webhooks/feishu", "failing").await;
    assert_contains(&operator.ok("webhook ls").await, &["rate limit"]);
    operator.auth.cluster.kill_all();
    let rejected = bot.receiver.requests().len();
    bot.respond(200, FEISHU.confirmation);
    operator.auth.cluster.start_all();
    operator.auth.cluster.wait_ready().await;

    bot.wait_for("summary of 41 events\nNamespace: dev\n").await;
    let texts: Vec<_> = bot.receiver.requests()[rejected..].iter().map(|it| bot.text(it)).collect();
    assert!(texts.len() == 11 && texts[1].contains("prod/orders/c0"), "{texts:#?}");
}

#[tokio::test]
async fn skip_and_narrowed_endpoint_drop_waiting_messages() {
    let operator = Operator::start().await;
    let bot = Bot::add(&operator, SLACK, " --types config.changed").await;
    let publish = async |name: &str| {
        operator.run(&format!("config publish {name}"), "x").await.expect_success();
    };
    bot.respond(400, "unknown");
    for name in ["dev/g/skipped", "prod/g/private", "dev/g/kept"] {
        publish(name).await;
    }
    bot.wait_for("private").await;
    operator.ok("webhook skip slack").await;
    let moved = Bot { api: SLACK, receiver: WebhookReceiver::start().await };
    moved.respond(200, SLACK.confirmation);
    operator.ok(&format!("endpoint set slack {} --namespaces dev", moved.receiver.url())).await;
    publish("dev/g/last").await;
    moved.wait_for("last").await;
    assert_eq!(["skipped", "private", "kept"].map(|it| moved.count(it)), [0, 0, 1]);
}
