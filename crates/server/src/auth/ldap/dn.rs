//! Comparison of LDAP distinguished names (RFC 4514), which can be written in many equivalent ways.

/// Returns whether a role mapping's pattern is a DN rather than a group name.
pub(in crate::auth) fn is_dn(pattern: &str) -> bool {
    pattern.contains('=') && pattern.contains(',')
}

/// Returns a DN in lowercase, without spaces around separators, and with uniform escapes. A comma in the result
/// always separates components.
pub(in crate::auth) fn normalize(dn: &str) -> String {
    let mut normalized = Vec::new();
    // Unescaped spaces are held back until it is known that they are inside a value.
    let mut spaces = 0;
    let mut at_start = true;
    let mut in_value = false;
    let mut rest = dn.as_bytes();
    while let Some((&first, after)) = rest.split_first() {
        rest = after;
        let byte = match first {
            b' ' => {
                spaces += usize::from(!at_start);
                continue;
            }
            b',' | b'+' | b'=' if first != b'=' || !in_value => {
                normalized.push(first);
                spaces = 0;
                at_start = true;
                in_value = first == b'=';
                continue;
            }
            b'\\' => unescape(&mut rest),
            other => other,
        };
        normalized.extend(std::iter::repeat_n(b' ', spaces));
        spaces = 0;
        at_start = false;
        if b",+=\\".contains(&byte) {
            normalized.extend(format!("\\{byte:02x}").bytes());
        } else {
            normalized.push(byte);
        }
    }
    String::from_utf8_lossy(&normalized).to_lowercase()
}

/// Consumes the two hexadecimal digits or the single character after a backslash.
fn unescape(rest: &mut &[u8]) -> u8 {
    let digit = |at: usize| char::from(*rest.get(at)?).to_digit(16);
    let hex = digit(0).zip(digit(1)).and_then(|(high, low)| u8::try_from(high * 16 + low).ok());
    let byte = hex.or_else(|| rest.first().copied()).unwrap_or(b'\\');
    *rest = rest.get(if hex.is_some() { 2 } else { 1 }..).unwrap_or_default();
    byte
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn normalize_unifies_equivalent_spellings() {
        for (dn, expected) in [
            ("CN=Domain Ops, OU = Groups ,DC=org", "cn=domain ops,ou=groups,dc=org"),
            (r"cn=Sales\, EMEA,dc=org", r"cn=sales\2c emea,dc=org"),
            (r"cn=Sales\2C EMEA,dc=org", r"cn=sales\2c emea,dc=org"),
            (r"cn=x\,ou=groups,dc=org", r"cn=x\2cou\3dgroups,dc=org"),
            (r"cn=x\\,ou=groups", r"cn=x\5c,ou=groups"),
            (r"cn=\C3\89quipe,dc=org", "cn=équipe,dc=org"),
            (r"cn=ops\ ,dc=org", "cn=ops ,dc=org"),
            ("cn=team-* + ou=a,dc=org", "cn=team-*+ou=a,dc=org"),
            (r"cn=\", r"cn=\5c"),
        ] {
            assert_eq!(normalize(dn), expected, "{dn}");
        }
    }
}
