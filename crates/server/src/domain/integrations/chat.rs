//! The formats of webhook requests, and the body, signature and rate limit of each chat service.
//!
//! The sources are Slack's "Sending messages using incoming webhooks", and the custom bot guides of
//! DingTalk, Feishu and WeCom. Every message has the service's plain text type.

use std::time::Duration;

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::error::IntegrationError;

const MAX_SECRET_BYTES: usize = 256;

/// The format of a webhook's requests. `Standard` is the event's JSON, signed as in Standard
/// Webhooks. The others are chat messages.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum WebhookFormat {
    #[default]
    Standard,
    Slack,
    Dingtalk,
    Feishu,
    Wecom,
}

impl WebhookFormat {
    pub(super) const fn chat_service(self) -> Option<ChatService> {
        match self {
            Self::Standard => None,
            Self::Slack => Some(ChatService::Slack),
            Self::Dingtalk => Some(ChatService::DingTalk),
            Self::Feishu => Some(ChatService::Feishu),
            Self::Wecom => Some(ChatService::WeCom),
        }
    }

    pub(super) const fn is_standard(&self) -> bool {
        matches!(self, Self::Standard)
    }
}

/// A service whose bots receive chat messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ChatService {
    Slack,
    DingTalk,
    Feishu,
    WeCom,
}

/// The parts of a request that depend on the service.
#[derive(Debug)]
pub(super) struct ChatRequest {
    /// The parameters to append to the endpoint's URL.
    pub(super) query: Vec<(&'static str, String)>,
    pub(super) body: Bytes,
}

fn hmac_base64(key: &str, message: &str) -> String {
    let key = hmac::Key::new(hmac::HMAC_SHA256, key.as_bytes());
    STANDARD.encode(hmac::sign(&key, message.as_bytes()))
}

impl ChatService {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Slack => "Slack",
            Self::DingTalk => "DingTalk",
            Self::Feishu => "Feishu",
            Self::WeCom => "WeCom",
        }
    }

    /// Returns the minimum time between two messages to one bot.
    pub(super) const fn interval(self) -> Duration {
        match self {
            // Slack allows one message per second, and Feishu 100 per minute.
            Self::Slack | Self::Feishu => Duration::from_secs(1),
            // Both allow 20 per minute. The margin is for a test message and for varying latency.
            Self::DingTalk | Self::WeCom => Duration::from_millis(3500),
        }
    }

    /// Checks the signing secret that the service has issued for a bot.
    pub(super) fn check_secret(self, secret: &str) -> Result<(), IntegrationError> {
        let is_valid = (1..=MAX_SECRET_BYTES).contains(&secret.len())
            && secret.bytes().all(|it| it.is_ascii_graphic());
        let reason = match self {
            Self::Slack | Self::WeCom => "Slack and WeCom bots have no signing secret",
            Self::DingTalk | Self::Feishu if is_valid => return Ok(()),
            Self::DingTalk | Self::Feishu => {
                "expected the bot's signing secret, 1 to 256 visible ASCII characters"
            }
        };
        Err(IntegrationError::Invalid { field: "secret", reason })
    }

    /// Returns the request that posts `text`. It is signed if the bot has a secret.
    pub(super) fn request(self, text: &str, secret: Option<&str>, now_ms: u64) -> ChatRequest {
        let mut query = Vec::new();
        if let (Self::DingTalk, Some(secret)) = (self, secret) {
            let sign = hmac_base64(secret, &format!("{now_ms}\n{secret}"));
            query = vec![("timestamp", now_ms.to_string()), ("sign", sign)];
        }
        let body = match (self, secret) {
            (Self::Slack, _) => {
                json!({"text": text, "mrkdwn": false, "unfurl_links": false, "unfurl_media": false})
            }
            (Self::DingTalk | Self::WeCom, _) => {
                json!({"msgtype": "text", "text": {"content": text}})
            }
            (Self::Feishu, None) => json!({"msg_type": "text", "content": {"text": text}}),
            (Self::Feishu, Some(secret)) => {
                // Unlike DingTalk, Feishu counts seconds, and uses this string as the key.
                let timestamp = (now_ms / 1000).to_string();
                let sign = hmac_base64(&format!("{timestamp}\n{secret}"), "");
                json!({
                    "timestamp": timestamp, "sign": sign,
                    "msg_type": "text", "content": {"text": text},
                })
            }
        };
        ChatRequest { query, body: body.to_string().into() }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    /// The expected signatures were computed with Python's `hmac` module.
    #[test]
    fn chat_signatures_match_vectors() {
        let dingtalk = ChatService::DingTalk.request("a", Some("SECdemo"), 1_700_000_000_123);
        let sign = "NhbevkDbYRW2yKX6TyqwoJP0bHe5xpu5AApi0R446wU=".to_owned();
        assert_eq!(dingtalk.query, [("timestamp", "1700000000123".to_owned()), ("sign", sign)]);

        let feishu = ChatService::Feishu.request("a", Some("demo"), 100_999);
        let body: Value = serde_json::from_slice(&feishu.body).unwrap();
        assert_eq!(body["timestamp"], "100");
        assert_eq!(body["sign"], "jquNHnVOwmDRfw+vqTIrY5dooJAgi5EcRtLsQE4wfXg=");
        assert!(feishu.query.is_empty());
    }

    #[test]
    fn chat_request_is_unsigned_without_secret() {
        assert!(ChatService::DingTalk.request("a", None, 1).query.is_empty());
        let body = ChatService::Feishu.request("a", None, 1).body;
        assert_eq!(body, r#"{"msg_type":"text","content":{"text":"a"}}"#);
    }
}
