//! Hides the tokens in an endpoint's URL. For a chat bot, the URL is the credential.

use crate::platform::http_client::Url;

/// The replacement for a token.
pub(super) const MASK: &str = "***";

/// Returns a URL without its query values and the secret path segments of Slack and Feishu.
pub(super) fn mask_url(text: &str) -> String {
    let Ok(mut url) = Url::parse(text) else { return MASK.to_owned() };
    let is_slack = matches!(url.host_str(), Some("hooks.slack.com" | "hooks.slack-gov.com"));
    let mut segments = Vec::new();
    for segment in url.path().split('/') {
        // Slack's other kinds of URL also have their secret after the first two segments.
        let is_secret = precedes_secret(&segments) || is_slack && segments.len() > 2;
        segments.push(if is_secret && !segment.is_empty() { MASK } else { segment });
    }
    let path = segments.join("/");
    let query = url.query().map(|it| it.split('&').map(mask_pair).collect::<Vec<_>>().join("&"));
    url.set_path(&path);
    url.set_query(query.as_deref());
    url.into()
}

/// Returns whether a bot's secret follows these segments. The host is ignored, because it may be a
/// reverse proxy or a private deployment.
fn precedes_secret(segments: &[&str]) -> bool {
    match segments {
        [.., "services", team, bot] => team.starts_with('T') && bot.starts_with('B'),
        [.., "bot", "hook"] | [.., "bot", "v2", "hook"] => true,
        _ => false,
    }
}

fn mask_pair(pair: &str) -> String {
    match pair.split_once('=') {
        Some((name, value)) if !value.trim_matches('=').is_empty() => format!("{name}={MASK}"),
        // Without a value, the name may be the token, and `=` its Base64 padding.
        _ => MASK.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mask_hides_query_values_and_bot_secrets() {
        for (url, expected) in [
            ("https://a.example/send?access_token=s&b=c", "/send?access_token=***&b=***"),
            ("https://a.example/?secret&c2VjcmV0Cg==", "/?***&***"),
            ("https://a.example/slack/services/T1/B2/secret", "/slack/services/T1/B2/***"),
            ("https://hooks.slack.com/services/T1/B2/secret/", "/services/T1/***/***/"),
            ("https://hooks.slack.com/triggers/E1/2/secret", "/triggers/E1/***/***"),
            ("https://a.example/open-apis/bot/v2/hook/secret", "/open-apis/bot/v2/hook/***"),
            ("https://a.example/open-apis/bot/hook/secret", "/open-apis/bot/hook/***"),
            ("https://a.example/services/metrics/eu/api", "/services/metrics/eu/api"),
        ] {
            let origin = Url::parse(url).unwrap().origin().ascii_serialization();
            let masked = mask_url(url);
            assert_eq!(masked, format!("{origin}{expected}"));
            // A masked URL is recognized after it has been parsed as part of a request.
            assert_eq!(Url::parse(&masked).unwrap().as_str(), masked);
        }
    }
}
