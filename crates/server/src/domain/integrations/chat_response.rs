//! Interprets a chat service's response. DingTalk, Feishu and WeCom report errors with status 200.
//!
//! An error shows only a number or a known code from the body, because the endpoint may be another
//! system whose data must not be revealed.

use hyper::StatusCode;
use serde::Deserialize;

use self::ChatErrorKind::{Bot, Message, RateLimit, Temporary};
use super::chat::ChatService;

/// The kind of a chat service's error, which determines whether a retry can succeed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ChatErrorKind {
    Temporary,
    RateLimit,
    /// The service will never accept this message, but may accept others.
    Message,
    /// The service accepts no message until a person fixes the URL, the secret or the bot.
    Bot,
    Unknown,
}

/// A response in which a chat service did not confirm a message.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{service} responded with {code}: {meaning}")]
pub(super) struct ChatError {
    service: &'static str,
    code: String,
    meaning: &'static str,
    pub(super) kind: ChatErrorKind,
    /// The service's error code, or else the HTTP status.
    pub(super) response: String,
}

/// The codes of an error, separated by spaces, with its kind and its meaning.
struct KnownChatError(&'static str, ChatErrorKind, &'static str);

const BUSY: &str = "the service is temporarily unavailable";
const TOO_FAST: &str = "the bot's rate limit was exceeded";
const WRONG_URL: &str = "the token in the URL is wrong, or the bot was removed or disabled";
const UNEXPECTED: &str = "check the endpoint's URL and the webhook's format";

const fn known_errors(service: ChatService) -> &'static [KnownChatError] {
    match service {
        ChatService::Slack => &[
            KnownChatError("invalid_payload no_text", Message, "the message was not accepted"),
            KnownChatError(
                "invalid_token no_service no_service_id no_active_hooks",
                Bot,
                WRONG_URL,
            ),
            KnownChatError("no_team team_disabled", Bot, "the workspace is not active"),
            KnownChatError(
                "channel_not_found user_not_found channel_is_archived",
                Bot,
                "the channel was deleted or archived",
            ),
            KnownChatError(
                "action_prohibited posting_to_general_channel_denied",
                Bot,
                "an administrator has restricted posting to the channel",
            ),
        ],
        ChatService::DingTalk => &[
            KnownChatError("-1", Temporary, BUSY),
            KnownChatError("90030 130101 410100 660026", RateLimit, TOO_FAST),
            KnownChatError(
                "430101 430102 430103 430104",
                Message,
                "the content filter blocked the message",
            ),
            KnownChatError("300005 400101 400102 400106", Bot, WRONG_URL),
            KnownChatError("400013", Bot, "the group was deleted"),
            KnownChatError(
                "310000",
                Bot,
                "check the signing secret, the node's clock, and the bot's keywords and IP allowlist",
            ),
        ],
        ChatService::Feishu => &[
            KnownChatError("9499 11232", RateLimit, TOO_FAST),
            KnownChatError("19001", Bot, WRONG_URL),
            KnownChatError("19021", Bot, "the signing secret or the node's clock is wrong"),
            KnownChatError("19022", Bot, "the node's address is not in the bot's IP allowlist"),
            KnownChatError("19024", Bot, "the bot requires a keyword; add the keyword Quorate"),
        ],
        ChatService::WeCom => &[
            KnownChatError("-1", Temporary, BUSY),
            KnownChatError("45009", RateLimit, TOO_FAST),
            KnownChatError("93000", Bot, WRONG_URL),
        ],
    }
}

#[derive(Default, Deserialize)]
struct ChatResponseBody {
    /// The result of DingTalk and WeCom.
    errcode: Option<i64>,
    /// The result of Feishu.
    code: Option<i64>,
}

/// Checks that a response confirms the message.
pub(super) fn check_chat_response(
    service: ChatService,
    status: StatusCode,
    body: &[u8],
) -> Result<(), ChatError> {
    let parsed: ChatResponseBody = serde_json::from_slice(body).unwrap_or_default();
    let number = match service {
        ChatService::Slack => None,
        ChatService::DingTalk | ChatService::WeCom => parsed.errcode,
        ChatService::Feishu => parsed.code,
    };
    let text = String::from_utf8_lossy(body.trim_ascii());
    let is_confirmed = if service == ChatService::Slack { text == "ok" } else { number == Some(0) };
    if is_confirmed && status.is_success() {
        return Ok(());
    }
    let number = number.filter(|it| *it != 0).map(|it| it.to_string());
    let reported = number.as_deref().unwrap_or(&text);
    let known = known_errors(service).iter().find(|it| it.0.split(' ').any(|it| it == reported));
    let (kind, meaning) = match (known, status.as_u16()) {
        (_, 429) => (RateLimit, TOO_FAST),
        (Some(KnownChatError(_, kind, meaning)), _) => (*kind, *meaning),
        (None, 408 | 500..) => (Temporary, BUSY),
        (None, 410) => (Bot, WRONG_URL),
        (None, _) => (ChatErrorKind::Unknown, UNEXPECTED),
    };
    let has_code = known.is_some() || number.is_some();
    let response = if has_code { reported.to_owned() } else { status.as_u16().to_string() };
    let code = if has_code {
        format!("error {reported}")
    } else if status.is_success() {
        format!("status {} but no confirmation", status.as_u16())
    } else {
        format!("status {}", status.as_u16())
    };
    Err(ChatError { service: service.name(), code, meaning, kind, response })
}

#[cfg(test)]
mod tests {
    use super::ChatErrorKind::Unknown;
    use super::ChatService::{DingTalk, Feishu, Slack, WeCom};
    use super::*;

    fn check(service: ChatService, status: u16, body: &str) -> Result<(), ChatError> {
        check_chat_response(service, StatusCode::from_u16(status).unwrap(), body.as_bytes())
    }

    #[test]
    fn chat_errors_are_classified_by_code_and_status() {
        for (service, status, body, expected) in [
            (Slack, 200, "ok", None),
            (Slack, 400, "invalid_payload", Some(Message)),
            (Slack, 404, "no_service", Some(Bot)),
            (Slack, 429, "", Some(RateLimit)),
            (Slack, 500, "rollup_error", Some(Temporary)),
            (Slack, 200, r#"{"errcode":0}"#, Some(Unknown)),
            (DingTalk, 200, r#"{"errcode":0,"errmsg":"ok"}"#, None),
            (DingTalk, 200, r#"{"errcode":310000}"#, Some(Bot)),
            (DingTalk, 200, r#"{"errcode":410100}"#, Some(RateLimit)),
            (DingTalk, 200, r#"{"errcode":660026}"#, Some(RateLimit)),
            (DingTalk, 200, r#"{"errcode":90030}"#, Some(RateLimit)),
            (DingTalk, 200, r#"{"errcode":430102}"#, Some(Message)),
            (DingTalk, 200, r#"{"code":0}"#, Some(Unknown)),
            (DingTalk, 502, r#"{"errcode":0}"#, Some(Temporary)),
            (Feishu, 200, r#"{"StatusCode":0,"code":0,"data":{},"msg":"success"}"#, None),
            (Feishu, 200, r#"{"code":19021}"#, Some(Bot)),
            (Feishu, 400, r#"{"code":11232}"#, Some(RateLimit)),
            (Feishu, 400, r#"{"code":9499}"#, Some(RateLimit)),
            (Feishu, 429, r#"{"code":19001}"#, Some(RateLimit)),
            (WeCom, 200, r#"{"errcode":0,"errmsg":"ok"}"#, None),
            (WeCom, 200, r#"{"errcode":-1}"#, Some(Temporary)),
            (WeCom, 200, r#"{"errcode":93000}"#, Some(Bot)),
            (WeCom, 200, "", Some(Unknown)),
        ] {
            let kind = check(service, status, body).err().map(|error| error.kind);
            assert_eq!(kind, expected, "{service:?} {status} {body}");
        }
    }

    #[test]
    fn chat_error_shows_code_but_not_body() {
        for (service, status, body, expected) in [
            (WeCom, 200, r#"{"errcode":7,"errmsg":"private"}"#, "WeCom responded with error 7:"),
            (Slack, 403, "private", "Slack responded with status 403:"),
            (Slack, 200, "private", "Slack responded with status 200 but no confirmation:"),
            (Slack, 404, "no_service", "Slack responded with error no_service:"),
        ] {
            let error = check(service, status, body).unwrap_err().to_string();
            assert!(error.starts_with(expected) && !error.contains("private"), "{error}");
        }
    }
}
