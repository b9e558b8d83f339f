//! The built-in recognition of secrets by name.
//!
//! A path is split into words, whatever its punctuation and letter case. A word such as `password`
//! makes the value secret, unless a later word and the value both show that it is a setting about
//! the secret, as in `token-timeout: 30s`.

use std::collections::HashMap;
use std::sync::LazyLock;

use regex::Regex;

/// Words that mean a secret even inside another word, as in `dbpassword`.
const STEMS: &str = "password|passwd|passphrase|passcode|pwd|secret|token|credential|apikey|密码|密钥|秘钥|口令|令牌";
/// Endings that turn a stem into an unrelated word.
const UNRELATED_ENDINGS: &str = "ary ariat ize izer izers ization less through";
/// Words that end in `key` or `pass` by chance.
const UNRELATED_WORDS: &str = "bypass compass donkey hockey monkey turkey";
/// Settings that can also name the owner of a password, as in `password.storage`.
const OWNERS: &str =
    "backend channel directory domain engine group manager provider source storage store";
/// Words before `key` that mean key material.
const SECRET_KEYS: &str = "access account aes api app auth client crypto decrypt des encrypt \
    encryption hmac jwt licence license master mch priv private rsa shared sign signing ssh";
/// Words before `key` that mean a lookup key.
const LOOKUP_KEYS: &str = "binding bucket business cache column config foreign header \
    hot id idempotency index label lock map message name object order partition prefix primary \
    queue redis route routing row shard sharding sort tag topology unique";
/// Values that select or turn off a mechanism.
const MODES: &str = "none off on no yes basic bearer digest jwt ldap oauth oauth2 oidc plain simple \
    enabled disabled optional required";

#[derive(Clone, Copy, PartialEq, Eq)]
enum WordMeaning {
    /// Means a secret anywhere in a path.
    Secret,
    /// Means a secret at the end of a path. Elsewhere, it is a hint.
    SecretIfLast,
    /// Means a secret if the value looks generated.
    Hint,
    /// Names a number or a duration.
    Quantity,
    /// Names a property of a secret, or a setting next to one.
    Setting,
    /// Leaves the meaning of the previous word unchanged.
    Filler,
    Other,
}

const VOCABULARY: [(WordMeaning, &str); 7] = [
    (WordMeaning::Secret, STEMS),
    (
        WordMeaning::Secret,
        "bindpw cred creds masterauth mnemonic pass passw psk psw pswd pw rootpw",
    ),
    (
        WordMeaning::SecretIfLast,
        "ak auth authorization bearer cookie cookies hmac jsessionid jwt key pat pepper pin \
         salt sessionid sig sk",
    ),
    (
        WordMeaning::Hint,
        "aes appcode authentication cipher crypto encrypt encryption iv keys keystore licence license \
         otp sas seed sign signature signing totp",
    ),
    (
        WordMeaning::Quantity,
        "age attempts bits budget bytes capacity cost count days delay duration expiration expire \
         expired expires expiry hours interval iterations len length lifetime limit max millis \
         milliseconds min minutes ms per period port rate retries rounds seconds size skew strength \
         threshold time timeout ttl validity version window",
    ),
    (
        WordMeaning::Setting,
        "addr address alg algorithm alias arn audience backend channel charset class claim column \
         description deserializer dir directory domain enable enabled encoder encoding endpoint engine \
         excludes field file filename format generator group head header host id issuer label level \
         location manager method mode model name names namespace param parameter path paths pattern policy prefix \
         profile protocol provider ref regex region resolver scheme scope scopes separator serializer \
         source storage store strategy style suffix table template title topic type types uri uris url \
         urls username",
    ),
    (
        WordMeaning::Filler,
        "b base content current default dev hex new old pem previous prod s staging str string test v \
         val value values",
    ),
];

fn is_listed(list: &str, word: &str) -> bool {
    list.split(' ').any(|it| it.eq_ignore_ascii_case(word))
}

struct PathWord<'a> {
    /// The word in lowercase.
    text: &'a str,
    meaning: WordMeaning,
    /// The offset at which the word's segment of the path ends.
    segment_end: usize,
}

/// Iterates over the segments of a path, each with the offset of its end. That of `[0]` is `0`.
pub(super) fn segments(path: &str) -> impl Iterator<Item = (&str, usize)> {
    path.split(['.', '[']).scan(0, |start, segment| {
        let end = *start + segment.len();
        *start = end + 1;
        Some((segment.trim_end_matches(']'), end))
    })
}

/// Splits a path at stems, at changes of case and at everything but letters.
fn split_words<'a>(path: &str, lowercase: &'a str) -> Vec<PathWord<'a>> {
    static STEM: LazyLock<Regex> = LazyLock::new(|| Regex::new(STEMS).expect("a valid pattern"));
    static MEANINGS: LazyLock<HashMap<&str, WordMeaning>> = LazyLock::new(|| {
        let lists = VOCABULARY.into_iter();
        lists
            .flat_map(|(meaning, list)| list.split([' ', '|']).map(move |it| (it, meaning)))
            .collect()
    });
    let byte = |at: usize| path.as_bytes().get(at).copied().unwrap_or_default();
    let is_letter = |at| byte(at).is_ascii_alphabetic() || !byte(at).is_ascii();
    let starts_word = |at: usize| {
        byte(at).is_ascii_uppercase()
            && (!byte(at - 1).is_ascii_uppercase() || byte(at + 1).is_ascii_lowercase())
    };
    let mut stems = STEM.find_iter(lowercase).peekable();
    let mut words = Vec::new();
    let mut start = 0;
    for (_, segment_end) in segments(path) {
        while let Some(first) = (start..segment_end).find(|at| is_letter(*at)) {
            let stem = stems.next_if(|stem| stem.start() == first);
            let limit = stems.peek().map_or(segment_end, |next| next.start().min(segment_end));
            let word_end = || (first + 1..limit).find(|at| !is_letter(*at) || starts_word(*at));
            start = stem.map(|stem| stem.end()).or_else(word_end).unwrap_or(limit);
            let word = lowercase.get(first..start).unwrap_or_default();
            let suffix = ["key", "pass"]
                .into_iter()
                .find(|it| word.ends_with(it) && !is_listed(UNRELATED_WORDS, word));
            let parts = word.split_at(word.len() - suffix.map_or(0, str::len));
            for text in [parts.0, parts.1].into_iter().filter(|it| !it.is_empty()) {
                let meaning = MEANINGS.get(text).copied().unwrap_or(WordMeaning::Other);
                words.push(PathWord { text, meaning, segment_end });
            }
        }
        start = segment_end;
    }
    words
}

/// Returns the meaning of a word between its neighbors.
fn meaning_in_context(
    previous: &str,
    word: &PathWord<'_>,
    next: Option<&PathWord<'_>>,
) -> WordMeaning {
    let ends_segment = next.is_none_or(|it| it.segment_end != word.segment_end);
    let next = next.map_or("", |it| it.text);
    match word.text {
        "key" | "keys" if matches!(previous, "public" | "pub") => WordMeaning::Setting,
        "key" | "keys" if is_listed(SECRET_KEYS, previous) => WordMeaning::Secret,
        "key" if is_listed(LOOKUP_KEYS, previous) => WordMeaning::Hint,
        "key" if ends_segment => WordMeaning::Secret,
        "pass" if previous == "proxy" => WordMeaning::SecretIfLast,
        // Nacos servers authenticate each other with `server.identity.value`.
        "identity" if next == "value" => WordMeaning::Secret,
        // Vault's `secret-id` is a password, and a session ID is a bearer token.
        "id" if matches!(previous, "secret" | "session") => WordMeaning::Secret,
        "services" if previous == "vcap" && next.is_empty() => WordMeaning::Secret,
        _ if word.meaning == WordMeaning::Secret && is_listed(UNRELATED_ENDINGS, next) => {
            WordMeaning::Other
        }
        _ => word.meaning,
    }
}

/// Returns whether text has a run of characters that looks random, rather than like a word or number.
pub(super) fn looks_generated(text: &str) -> bool {
    const MIN_MIXED: usize = 8;
    const MIN_UNMIXED: usize = 16;
    let mut runs =
        text.as_bytes().split(|it| !it.is_ascii_alphanumeric() && !b"!#%+@^".contains(it));
    runs.any(|run| {
        let digits = run.iter().filter(|it| it.is_ascii_digit()).count();
        let capitals = run.iter().filter(|it| it.is_ascii_uppercase()).count();
        run.len() >= MIN_MIXED && (1..run.len()).contains(&digits)
            || run.len() >= MIN_UNMIXED && (digits + capitals) * 3 > run.len()
    })
}

/// Returns whether a value is a number with an optional unit, or an ISO 8601 duration.
fn is_quantity(value: &str) -> bool {
    static QUANTITY: LazyLock<Regex> = LazyLock::new(|| {
        let pattern = r"^(?:-|v|PT?)?[0-9][0-9_.* ]{0,18}(?:[a-zA-Z]{0,3}|[hmHM][0-9]{1,2}[msMS]|days|hours|minutes|seconds)$";
        Regex::new(pattern).expect("a valid pattern")
    });
    QUANTITY.is_match(value)
}

pub(super) fn is_boolean(value: &str) -> bool {
    value.eq_ignore_ascii_case("true") || value.eq_ignore_ascii_case("false")
}

/// Returns the length of the prefix of `path` that makes `value` a secret, if there is one.
pub(super) fn secret_prefix(path: &str, value: &str) -> Option<usize> {
    use WordMeaning::{Filler, Hint, Other, Quantity, Secret, SecretIfLast, Setting};
    let lowercase = path.to_ascii_lowercase();
    let mut words = split_words(path, &lowercase);
    let mut previous = ("", 0);
    let mut rest = words.as_mut_slice();
    while let [word, after @ ..] = rest {
        // `redis-key` is a lookup key, but `redis.key` may be the key to Redis.
        let is_apart = previous.1 != word.segment_end && word.text == "key";
        word.meaning =
            meaning_in_context(if is_apart { "" } else { previous.0 }, word, after.first());
        previous = (word.text, word.segment_end);
        rest = after;
    }
    if let Some(end) = secret_collection(path, &words) {
        return Some(end);
    }
    words.retain(|word| word.meaning != Filler);
    let last = words.last()?;
    // A placeholder such as `${TOKEN_TTL:60}` is judged by its default.
    let placeholder = value.strip_prefix("${").and_then(|it| it.strip_suffix('}'));
    let value =
        placeholder.map_or(value, |it| it.split_once(':').map_or("0", |(_, default)| default));
    if is_boolean(value) {
        return None;
    }
    if last.text == "digest" && is_zookeeper_login(&words, value) {
        return Some(path.len());
    }
    let Some(at) = words.iter().rposition(|word| word.meaning == Secret) else {
        let is_hint = |word: &PathWord<'_>| matches!(word.meaning, SecretIfLast | Hint);
        let is_secret = match last.meaning {
            SecretIfLast => {
                !is_address(value) && (last.text == "authorization" || !is_listed(MODES, value))
            }
            Quantity | Setting if last.text != "header" => false,
            Quantity | Setting | Secret | Hint | Filler | Other => {
                words.iter().rev().take(3).any(is_hint)
                    && looks_generated(value)
                    && !is_address(value)
            }
        };
        return (is_secret && !is_log_level(&lowercase, value)).then_some(path.len());
    };
    let (before, [word, after @ ..]) = words.split_at(at) else { return None };
    let is_count = |it: &PathWord<'_>| it.meaning == Quantity;
    let counts_tokens = word.text == "token"
        && (lowercase.ends_with("tokens") && value.len() < 8
            || before
                .iter()
                .any(|it| matches!(it.text, "max" | "min") && it.segment_end == word.segment_end));
    let is_setting = match last.meaning {
        SecretIfLast | Hint => false,
        Setting if word.text != "token" && is_listed(OWNERS, last.text) => false,
        // The URL of a token endpoint often has a tenant ID.
        Setting if word.text == "token" && is_address(value) || !looks_generated(value) => true,
        Secret | Quantity | Setting | Filler | Other => {
            (counts_tokens || after.iter().any(is_count)) && is_quantity(value)
        }
    };
    (!is_setting && !is_log_level(&lowercase, value)).then_some(word.segment_end)
}

/// Returns whether a segment of a path ends in a word for a secret, as in `db.password.0`. In
/// `token-service`, that word only describes something else.
pub(super) fn has_secret_segment(path: &str) -> bool {
    let lowercase = path.to_ascii_lowercase();
    let mut words = split_words(path, &lowercase);
    words.retain(|word| word.meaning != WordMeaning::Filler);
    let segments = words.chunk_by(|a, b| a.segment_end == b.segment_end);
    segments
        .filter_map(|words| words.last())
        .any(|word| matches!(word.meaning, WordMeaning::Secret | WordMeaning::SecretIfLast))
}

/// Returns the end of the segment that names a collection of secrets, whose keys may be secret too.
fn secret_collection(path: &str, words: &[PathWord<'_>]) -> Option<usize> {
    let mut parents =
        words.iter().filter(|it| it.meaning == WordMeaning::Secret && it.segment_end < path.len());
    let first = parents.clone().next()?.segment_end;
    if path.get(first..).is_some_and(looks_generated) {
        return Some(first);
    }
    let is_plural = |word: &&PathWord<'_>| {
        let singular = word.text.trim_end_matches('s');
        let start = word.segment_end.saturating_sub(singular.len() + 1);
        let end = path.get(start..word.segment_end).and_then(|it| it.strip_suffix(['s', 'S']));
        end.is_some_and(|it| it.eq_ignore_ascii_case(singular))
    };
    parents.find(is_plural).map(|word| word.segment_end)
}

/// Returns whether a `digest` is ZooKeeper's `user:password`, rather than a hash or an algorithm.
fn is_zookeeper_login(words: &[PathWord<'_>], value: &str) -> bool {
    words.iter().any(|it| is_listed("zookeeper zk curator", it.text))
        || value
            .split_once(':')
            .is_some_and(|(it, _)| !is_listed("md5 sha1 sha256 sha384 sha512", it))
}

/// Returns whether a value is a URL. Credentials inside it are recognized separately.
fn is_address(value: &str) -> bool {
    ["http://", "https://", "lb://", "classpath:", "file:"].iter().any(|it| value.starts_with(it))
}

/// Returns whether a property sets the level of a logger, whose name can end in any word.
fn is_log_level(path: &str, value: &str) -> bool {
    path.starts_with("logging.")
        && is_listed("trace debug info information warn warning error off", value)
}
