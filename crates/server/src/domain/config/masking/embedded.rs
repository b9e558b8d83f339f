//! Recognizes secrets inside a value, whatever its name: credentials in URLs, assignments, HTTP
//! authentication, private keys and the tokens of well-known services.

use std::sync::LazyLock;

use regex::Regex;

use super::names::looks_generated;
use super::rules::SecretRules;

/// Maximum number of characters by which an assigned value is judged. It keeps the scan linear.
const MAX_ASSIGNED_CHARS: usize = 64;

/// Notations that start at a word boundary.
const NOTATIONS: [&str; 18] = [
    r"PRIVATE KEY|AGE-SECRET-KEY-1|PuTTY-User-Key-File",
    // JSON Web Tokens, Jasypt ciphertext, and password hashes after their first `$`.
    r"eyJ[\w-]{8,}\.[\w-]{2,}\.",
    r"ENC\([\w+/=]+\)",
    r"2[aby]\$\d\d\$[\w./]{20}|argon2(?:id|i|d)\$v=|apr1\$",
    // AWS, Alibaba Cloud, Tencent Cloud and Google.
    r"(?:AKIA|ASIA)[A-Z0-9]{16}|LTAI\w{12}|AKID\w{28}|(?:AIza|GOCSPX-|ya29\.)[\w-]{20}",
    // GitHub, GitLab and package registries.
    r"(?:gh[oprsu]|github_pat|npm|hf|rubygems|dckr_pat)_[[:alnum:]]{16}",
    r"(?:gl(?:pat|dt|rt|ptt|oas)-|pypi-AgE|AKCp)[\w-]{16}",
    // OpenAI, Anthropic and compatible APIs; Stripe.
    r"sk-(?:(?:proj|ant|svcacct|admin|or)-[\w-]{16}|[[:alnum:]]{16})",
    r"(?:[rs]k_(?:live|test|prod)|whsec)_\w{10}",
    // Slack, Vault, SendGrid, Grafana, DigitalOcean and Shopify.
    r"(?:xox[abeoprs]|xapp)-\d[\w-]{8}|(?:hv[bs]|SG)\.[\w-]{20}",
    r"(?:glsa|glc|do[opr]_v1|shp(?:at|ca|pa|ss))_[[:alnum:]]{20}",
    // Webhooks with the credential in their path.
    r"hooks\.slack\.com/\w+/\w|discord(?:app)?\.com/api/webhooks/\d|webhook\.office\.com/\w",
    r"open-apis/bot/v2/hook/\w|(?:bot)?\d{6,}:AA[\w-]{30}",
    // The users of ShardingSphere.
    r"\w+@(?:[\d.]*%|localhost)?:[[:graph:]]",
    // Commands that take a password after a short option.
    r"curl\s(?u:.*\s)?(?:-u|--user)[\s=]*[[:graph:]]+:",
    r"(?:mysql\w*|mariadb|sshpass|mongo\w*|docker login)\s(?u:.*\s)?-p",
    r"redis-cli\s(?u:.*\s)?-a\s",
    r"(?i:identified\s+by)\s+'",
];

/// Returns whether text has a secret inside it.
pub(crate) fn has_secret(rules: &SecretRules, text: &str) -> bool {
    static NOTATION: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(&format!(r"(?-u)\b(?:{})", NOTATIONS.join("|"))).expect("a valid pattern")
    });
    NOTATION.is_match(text)
        || has_http_credential(text)
        || text.split_whitespace().any(has_user_info)
        || assigned_secret(rules, text).is_some()
}

/// Returns whether text has an HTTP authentication scheme and a credential, rather than prose such
/// as `Basic settings`.
fn has_http_credential(text: &str) -> bool {
    static SCHEME: LazyLock<Regex> = LazyLock::new(|| {
        let pattern =
            r"(?i-u)\b(bearer|basic|token|apikey|negotiate|ntlm)(?:[ \t]+|%20)([\w.~+/=$-]+)";
        Regex::new(pattern).expect("a valid pattern")
    });
    SCHEME.captures_iter(text).any(|found| {
        let (all, [scheme, credential]) = found.extract();
        let is_bearer = scheme.eq_ignore_ascii_case("bearer");
        let is_word = credential.trim_end_matches('.').chars().all(char::is_alphabetic);
        let decoded = data_encoding::BASE64.decode(credential.as_bytes());
        looks_generated(credential)
            || is_bearer && (all.len() == text.len() || !is_word)
            || decoded.is_ok_and(|it| it.is_ascii() && it.contains(&b':'))
    })
}

/// Returns whether a word has a credential before an `@`. Besides `scheme://user:password@host`,
/// that covers Oracle's `thin:user/password@host` and Go's `user:password@tcp(host)`.
fn has_user_info(word: &str) -> bool {
    let Some((before, host)) = word.rsplit_once('@') else { return false };
    if let Some((_, user)) = before.split_once("://") {
        let is_path = user.contains('/') && !user.contains([':', '@']) && !looks_generated(user);
        return !is_path && user != "git";
    }
    before.split_once(':').is_some_and(|(scheme, rest)| {
        !matches!(scheme, "mailto" | "npm")
            && rest != "oracle:thin:"
            && !host.starts_with("sha256:")
    })
}

/// Returns the offset of the first value that `text` assigns to a secret name, as in `name=x`,
/// `"name": x`, `<name>x` and `--name x`.
fn assigned_secret(rules: &SecretRules, text: &str) -> Option<usize> {
    let is_name = |it: char| it.is_alphanumeric() || matches!(it, '_' | '.' | '-');
    let is_padding = |it: char| it.is_whitespace() || matches!(it, '"' | '\'' | '\\' | ']');
    let mut end = 0;
    let mut label = None;
    loop {
        let (before, rest) = text.split_at(end + text.get(end..)?.find(is_name)?);
        let (name, after) = rest.split_at(rest.find(|it| !is_name(it))?);
        end = before.len() + name.len();
        let rest = after.trim_start_matches(is_padding);
        // Spring Cloud Gateway writes `AddRequestHeader=NAME, VALUE`.
        let is_filter = before.ends_with("Header=") || before.ends_with("Parameter=");
        let is_listed = name.starts_with('-') || is_filter && rest.starts_with(',');
        let assigned = rest.strip_prefix(['=', ':', '>', '：']);
        let Some(assigned) = assigned.or_else(|| is_listed.then(|| rest.trim_start_matches(',')))
        else {
            continue;
        };
        let value = first_word(assigned.trim_start_matches(is_padding));
        let is_host_or_image = after.starts_with(':')
            && before.ends_with(['/', '@'])
            && value.starts_with(|it: char| it.is_ascii_digit() || matches!(it, '/' | '$'));
        let is_secret = |name| rules.is_secret(name, value);
        let is_labeled = name == "value" && label.take().is_some_and(is_secret);
        if !assigned.is_empty() && !is_host_or_image && (is_labeled || is_secret(name)) {
            return Some(text.len() - assigned.len());
        }
        if name == "name" {
            label = Some(value);
        }
    }
}

fn first_word(text: &str) -> &str {
    let is_end = |it: char| it.is_whitespace() || "\"'\\&;,<}".contains(it);
    let word = text.chars().take(MAX_ASSIGNED_CHARS).take_while(|it| !is_end(*it));
    text.split_at(word.map(char::len_utf8).sum()).0
}

/// A URL that is split around its credentials, so that a view can show its address.
#[derive(Clone, Copy)]
pub(super) struct CredentialUrl<'a> {
    pub(super) scheme: &'a str,
    /// Everything up to the last `@`, because a password can contain any character.
    pub(super) user_info: &'a str,
    pub(super) address: &'a str,
    /// Everything from the value of the first secret parameter, for the same reason.
    pub(super) tail: &'a str,
}

impl<'a> CredentialUrl<'a> {
    /// Returns `None` unless `text` is one URL whose address is certain and free of secrets.
    pub(super) fn parse(rules: &SecretRules, text: &'a str) -> Option<Self> {
        static ADDRESS: LazyLock<Regex> = LazyLock::new(|| {
            let pattern = r"(?-u)^@?(?:(?:[\w.-]|\$\{[\w.:-]+\}|\[[\w:]+\])+(?::(?:\d+|\$\{[\w.:-]+\}))?(?:,|$|[/?;](?u:.*)))+$";
            Regex::new(pattern).expect("a valid pattern")
        });
        let (scheme, rest) = text.split_once("://")?;
        let is_scheme = |it: char| it.is_ascii_alphanumeric() || matches!(it, '+' | '-' | ':');
        if !scheme.chars().all(is_scheme)
            || rest.contains("://")
            || rest.contains(char::is_whitespace)
        {
            return None;
        }
        // Only the built-in rules split the URL, so that another rule cannot expose a part of it.
        let (head, tail) =
            text.split_at(assigned_secret(&SecretRules::default(), text).unwrap_or(text.len()));
        let head = head.get(scheme.len() + "://".len()..)?;
        let (user_info, address) = head.split_at(head.rfind('@').unwrap_or(0));
        let is_certain = ADDRESS.is_match(address)
            && !has_secret(rules, &format!("{scheme}://{}", address.trim_start_matches('@')))
            && if user_info.is_empty() { !tail.is_empty() } else { !tail.contains('@') };
        is_certain.then_some(Self { scheme, user_info, address, tail })
    }
}
