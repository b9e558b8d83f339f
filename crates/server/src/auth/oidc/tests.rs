//! Tests of the key cache and of role mapping. `tests/cluster/auth/oidc_tokens.rs` tests real tokens.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use super::claims::claim_matches;
use super::*;
use crate::codec::glob::matches;

const URL: &str = "https://issuer.example";

fn issuers() -> OidcKeyCache {
    OidcKeyCache::new(Arc::default(), Counter::default())
}

/// Builds and parses a JWK Set that has one EC key for each key ID in `names`, plus keys that must
/// be ignored. The EC key is the example in RFC 7517, appendix A.1.
fn keys(names: &[&str]) -> Keys {
    let x = "MKBCTNIcKUSDii11ySs3526iDZ8AiTo7Tu6KPAqv7D4";
    let y = "4Etl6SRW2YiLUrN5vfvVHuhp7x8PxltmWWlbbM4IFyM";
    let key = |name: &&str| json!({"kty": "EC", "crv": "P-256", "x": x, "y": y, "kid": name});
    let mut keys: Vec<_> = names.iter().map(key).collect();
    keys.push(json!({"kty": "oct", "k": "c2VjcmV0", "kid": "secret"}));
    keys.push(json!({"kty": "RSA", "n": "AQAB", "e": "AQAB", "kid": "other", "use": "enc"}));
    keys.push(json!({"kty": "RSA", "n": "AQAB", "e": "AQAB", "kid": "long", "alg": "RS512"}));
    keys.push(json!({"kty": "new", "kid": "new"}));
    discovery::read_keys(json!({"keys": keys}).to_string().as_bytes()).unwrap()
}

#[test]
fn keys_are_fetched_once_a_minute_and_cached_for_a_day() {
    let issuers = issuers();
    let started = Instant::now();
    let knows = |id: &str, after| {
        let header = Header { kid: Some(id.to_owned()), ..Header::new(Algorithm::ES256) };
        !issuers.candidate_keys(URL, &header, started + after).is_empty()
    };
    let expected =
        |after| issuers.cache.lock().entry(URL.into()).or_default().request_fetch(started + after);
    let take = |keys, after| {
        issuers.cache.lock().get_mut(URL).unwrap().finish_fetch(keys, started + after);
    };
    let second = Duration::from_secs(1);
    let minute = Duration::from_mins(1);
    assert!(!knows("a", second) && expected(second));
    take(Ok(keys(&["a"])), second);
    let known = ["a", "b", "secret", "other", "long", "new"].map(|id| knows(id, second));
    assert_eq!(known, [true, false, false, false, false, false]);
    // The provider rotates its key.
    assert!(!expected(minute), "the last fetch was less than a minute ago");
    assert!(expected(second + minute));
    take(Ok(keys(&["b"])), second + minute);
    assert_eq!([knows("a", minute * 2), knows("b", minute * 2)], [false, true]);
    // The provider is down. Using a key triggers a refresh, and the key stays valid for a day.
    let hour = minute * 61;
    assert!(knows("b", hour + second * 2));
    assert_eq!(issuers.start_fetches().collect::<Vec<_>>(), [URL.into()]);
    take(Err(()), hour + second * 3);
    assert!(knows("b", second + minute + KEY_TTL) && !knows("b", second * 2 + minute + KEY_TTL));
}

#[test]
fn https_issuer_requires_https_endpoints() {
    let safe = format!("{URL}/x");
    for name in ["jwks_uri", "authorization_endpoint", "token_endpoint", "userinfo_endpoint"] {
        let is_as_safe = |issuer: &str, address: &str| {
            let mut about = json!({"jwks_uri": safe, "token_endpoint": safe});
            about[name] = address.into();
            serde_json::from_value::<Discovery>(about).unwrap().uses_tls_if_required(issuer)
        };
        assert!(is_as_safe(URL, &safe), "{name}");
        assert!(!is_as_safe(URL, "http://127.0.0.1:8848/x"), "{name}");
        assert!(is_as_safe("http://127.0.0.1:1", "http://127.0.0.1:8848/x"), "{name}");
    }
}

#[test]
fn null_response_fields_count_as_missing() {
    let response = br#"{"id_token": "a", "access_token": null, "refresh_token": null}"#;
    let tokens: code_flow::IssuedTokens = http_client::parse_json(response).unwrap();
    assert_eq!([&*tokens.id_token, &tokens.access_token, &tokens.refresh_token], ["a", "", ""]);
    let about = br#"{"userinfo_endpoint": null, "scopes_supported": null}"#;
    assert_eq!(http_client::parse_json::<Discovery>(about).unwrap(), Discovery::default());
    assert!(http_client::parse_json::<Discovery>(br#"{"jwks_uri": 1}"#).is_err());
}

#[test]
fn claims_match_strings_lists_and_nested_fields() {
    let claims = json!({
        "sub": "repo:acme/orders:ref:refs/heads/main", "run": 7, "is": true, "none": null,
        "groups": ["ops", "dev"], "deep": [["ops"]],
        "realm_access": {"roles": ["publisher"]},
        "kubernetes.io": {"namespace": "prod", "serviceaccount": {"name": "orders"}},
    });
    for (name, pattern, expected) in [
        ("sub", "repo:acme/orders:*", true),
        ("sub", "repo:acme/order", false),
        ("run", "7", true),
        ("is", "true", true),
        ("none", "*", false),
        ("absent", "*", false),
        ("groups", "dev", true),
        ("groups", "d", false),
        ("deep", "ops", false),
        ("realm_access.roles", "publisher", true),
        ("realm_access", "*", false),
        ("kubernetes.io.namespace", "prod", true),
        ("kubernetes.io.serviceaccount.name", "orders", true),
        ("kubernetes.io.", "*", false),
    ] {
        assert_eq!(
            claim_matches(&claims, name, |it| matches(pattern, it)),
            expected,
            "{name}={pattern}"
        );
    }
}

#[test]
fn roles_combine_all_matching_mappings() {
    let entry = |url: &str, audience: &str, claim: (&str, &str), role: &str| Issuer {
        url: url.to_owned(),
        audience: audience.to_owned(),
        claims: [(claim.0.to_owned(), claim.1.to_owned())].into(),
        roles: [role.to_owned()].into(),
        is_for_login: false,
        scopes: BTreeSet::new(),
        auth_params: BTreeMap::new(),
    };
    let entries = [
        ("a", entry("https://other.example", "q", ("sub", "*"), "of-another")),
        ("b", entry(URL, "other", ("sub", "*"), "for-another")),
        ("c", entry(URL, "q", ("sub", "x"), "reader")),
        ("d", entry(URL, "q", ("team", "t"), "writer")),
    ];
    let grants = |mut claims: Value| {
        claims["iss"] = URL.into();
        let token_claims =
            IssuerClaims::from_credential(&IssuerClaims(claims).credential()).unwrap();
        token_claims.grants(entries.clone().into_iter())
    };
    let both = Some(("c x".to_owned(), ["reader".to_owned(), "writer".to_owned()].into()));
    assert_eq!(grants(json!({"aud": ["p", "q"], "sub": "x", "team": "t"})), both);
    assert_eq!(grants(json!({"aud": "q", "sub": "y", "team": "u"})), None);
    assert_eq!(grants(json!({"aud": "*", "sub": "x"})), None);
    assert!(
        ["", "0123456789ab", "7", "[]"]
            .iter()
            .all(|id| IssuerClaims::from_credential(id).is_none())
    );
    let until = |end: Value| IssuerClaims(json!({"exp": end})).expires_at();
    let ends = [json!(7), json!(7.5), json!(u64::MAX), json!(1e300), json!(-1), json!("7")];
    assert_eq!(ends.map(until), [7, 7, u64::MAX, 0, 0, 0]);
    assert_eq!(IssuerClaims(json!({})).expires_at(), u64::MAX);
}

#[test]
fn browser_login_keeps_only_mapped_claims() {
    let entry = |claims: &[(&str, &str)]| Issuer {
        url: URL.to_owned(),
        audience: "q".to_owned(),
        claims: claims
            .iter()
            .map(|(name, expected)| ((*name).into(), (*expected).into()))
            .collect(),
        roles: ["reader".to_owned()].into(),
        is_for_login: true,
        scopes: BTreeSet::new(),
        auth_params: BTreeMap::new(),
    };
    let entries = [entry(&[("groups", "ops-*")]), entry(&[("groups", "dev"), ("sub", "*")])];
    let mut token_claims =
        IssuerClaims(json!({"iss": URL, "aud": ["q", "x"], "sub": "7", "nonce": "n", "exp": 1}));
    assert!(!token_claims.has_mapped_claims(&entries));
    assert!(token_claims.merge_user_info(json!({"sub": "8", "groups": ["ops-a"]})).is_err());
    let more = json!({"sub": "7", "groups": ["all", "ops-a", "ops-b"], "email": "a@b", "iss": "x"});
    token_claims.merge_user_info(more).unwrap();
    assert!(token_claims.has_mapped_claims(&entries));
    let brief = token_claims.minimized(&entries, "q");
    let expected = json!({"iss": URL, "aud": "q", "sub": "7", "groups": ["ops-a"], "quorate:called": "a@b",
               "quorate:login": true});
    assert_eq!(brief.0, expected);
    let roles: BTreeSet<String> = ["reader".to_owned()].into();
    let granted =
        |entries: &[Issuer]| brief.grants(entries.iter().map(|entry| ("sso", entry.clone())));
    assert_eq!(granted(&entries), Some(("sso a@b (7)".to_owned(), roles)));
    let for_jobs = entries.clone().map(|entry| Issuer { is_for_login: false, ..entry });
    assert_eq!(granted(&for_jobs), None, "no role mapping allows browser login");
    let with_more = entry(&[("groups", "ops-*"), ("email", "*")]);
    assert_eq!(granted(&[with_more]), None, "a new claim requires a new login");

    // A long display name is truncated, but the subject is not.
    let subject = "7".repeat(70);
    let long = IssuerClaims(json!({"iss": URL, "sub": subject, "name": "\u{1f600}".repeat(64)}));
    let (name, _) =
        long.minimized(&entries[1..], "q").grants([("sso", entry(&[]))].into_iter()).unwrap();
    assert!(name.ends_with(&format!("\u{1f600} ({subject})")), "{name}");
    assert!((127..=128).contains(&name.encode_utf16().count()), "{name}");
    for (name, expected) in [
        ("ada", Some("ada")),
        ("a\u{202e}da", None),
        ("ada\u{200b}", None),
        ("\u{2066}ada", None),
        ("a\nda", None),
    ] {
        assert_eq!(IssuerClaims(json!({"name": name})).display_name(), expected, "{name:?}");
    }

    let belongs =
        |claims: Value| IssuerClaims(claims).validate_for_login("q", "n").err().unwrap_or_default();
    for (claims, expected) in [
        (json!({"sub": "7", "nonce": "n"}), ""),
        (json!({"sub": "7", "nonce": "n", "azp": "q"}), ""),
        (json!({"sub": "7", "nonce": "n", "azp": "x"}), "azp"),
        (json!({"sub": "7", "nonce": "m"}), "nonce"),
        (json!({"sub": "7"}), "nonce"),
        (json!({"nonce": "n"}), "sub"),
    ] {
        assert!(belongs(claims.clone()).contains(expected), "{claims}");
        assert_eq!(belongs(claims).is_empty(), expected.is_empty());
    }
}

#[test]
fn revalidation_compares_claims_matched_at_login() {
    let entry = Issuer {
        url: URL.to_owned(),
        audience: "q".to_owned(),
        claims: [("groups", "ops-*"), ("team", "t")].map(|(a, b)| (a.into(), b.into())).into(),
        roles: BTreeSet::new(),
        is_for_login: true,
        scopes: BTreeSet::new(),
        auth_params: BTreeMap::new(),
    };
    let reported = json!({"iss": URL, "sub": "7", "groups": ["all", "ops-a"], "name": "ada"});
    let token_claims = IssuerClaims(reported).minimized(&[entry], "q");
    for (now, is_answered, holds) in [
        (json!({"groups": ["ops-a", "new"], "name": "eve"}), true, true),
        (json!({"groups": ["ops-b"]}), true, false),
        (json!({"groups": []}), false, false),
        (json!({"team": "t"}), false, false),
    ] {
        let now = IssuerClaims(now);
        assert_eq!(
            (token_claims.has_claims_in(&now), token_claims.has_values_in(&now)),
            (is_answered, holds)
        );
    }
    let again = token_claims.with_login("id");
    assert!(
        token_claims.user_id() == again.user_id()
            && token_claims.credential() != again.credential()
    );
    let other = IssuerClaims(json!({"iss": URL, "aud": "q", "sub": "8"}));
    assert_ne!(token_claims.user_id(), other.user_id());
}

#[test]
fn issuer_record_keeps_stored_json() {
    let stored = r#"{"url":"https://a","audience":"q","claims":{"sub":"*"},"roles":["r"],"isForLogin":true,"scopes":["s"]}"#;
    let mut issuer: Issuer = serde_json::from_str(stored).unwrap();
    assert_eq!(serde_json::to_string(&issuer).unwrap(), stored);
    issuer.auth_params.insert("prompt".to_owned(), "consent".to_owned());
    let extended = stored.replace(r#"["s"]"#, r#"["s"],"authParams":{"prompt":"consent"}"#);
    assert_eq!(serde_json::to_string(&issuer).unwrap(), extended);
}

#[test]
fn token_without_key_id_is_not_tried_against_many_keys() {
    let issuers = issuers();
    let now = Instant::now();
    let entry = json!({"url": URL, "audience": "q", "claims": {}, "roles": []});
    let entries = [serde_json::from_value(entry).unwrap()];
    let parts =
        [json!({"alg": "ES256"}).to_string(), json!({"iss": URL}).to_string(), "x".repeat(64)];
    let token = parts.map(|part| crate::codec::base64::encode_url_safe(part.as_bytes())).join(".");
    for (count, expected) in
        [(MAX_CANDIDATE_KEYS, KEY_NOT_FOUND), (MAX_CANDIDATE_KEYS + 1, "too many keys")]
    {
        issuers
            .cache
            .lock()
            .entry(URL.into())
            .or_default()
            .finish_fetch(Ok(keys(&vec!["a"; count])), now);
        let error = issuers.verify(&token, &entries, now).unwrap_err();
        assert!(error.contains(expected), "{count}: {error}");
    }
}

#[test]
fn lifetime_check_allows_leeway_and_rejects_malformed_times() {
    for (claims, expected) in [
        (json!({"exp": 940}), Ok(())),
        (json!({"exp": 939}), Err("token expired!")),
        (json!({"exp": 2000, "nbf": 1060.5}), Ok(())),
        (json!({"exp": 2000, "nbf": 1061}), Err("token invalid!")),
        (json!({"exp": 2000, "nbf": "1"}), Err("token invalid!")),
    ] {
        assert_eq!(IssuerClaims(claims.clone()).check_lifetime(1000, 60), expected, "{claims}");
    }
}
