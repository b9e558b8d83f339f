//! The attributes by which LDAP servers mark an account as locked, disabled or expired.

use ldap3::SearchEntry;

use crate::codec::date::compact;

/// The attribute in which OpenLDAP's ppolicy overlay stores when an account was locked.
const LOCKED_TIME: &str = "pwdAccountLockedTime";
/// The value of [`LOCKED_TIME`] for a lock that only an administrator can remove (slapo-ppolicy(5)).
const PERMANENT_LOCK: &str = "000001010000Z";
/// `ADS_UF_ACCOUNTDISABLE` and `ADS_UF_LOCKOUT` in Active Directory (MS-ADTS section 2.2.16).
const DISABLED_FLAG: i64 = 0x2;
const LOCKOUT_FLAG: i64 = 0x10;
/// Milliseconds from 1601, where Windows timestamps start, to 1970.
const WINDOWS_EPOCH_MS: u64 = 11_644_473_600_000;

/// Returns whether an attribute's value denies access at a time given in Unix milliseconds.
type Denies = fn(&str, u64) -> bool;

const RULES: [(&str, Denies); 8] = [
    // OpenLDAP.
    (LOCKED_TIME, |value, _| value == PERMANENT_LOCK),
    ("pwdEndTime", |value, now| !is_future(value, now)),
    // Active Directory and AD LDS. Lockouts appear only in the computed attribute.
    ("userAccountControl", |value, _| has_flag(value, DISABLED_FLAG)),
    ("msDS-User-Account-Control-Computed", |value, _| has_flag(value, LOCKOUT_FLAG)),
    ("msDS-UserAccountDisabled", |value, _| value.eq_ignore_ascii_case("true")),
    // The expiry, in units of 100 ns since 1601. Zero means that the account never expires.
    ("accountExpires", |value, now| {
        value.parse().is_ok_and(|end: u64| end != 0 && end / 10_000 <= now + WINDOWS_EPOCH_MS)
    }),
    // 389 Directory Server and FreeIPA.
    ("nsAccountLock", |value, _| value.eq_ignore_ascii_case("true")),
    ("accountUnlockTime", is_future),
];

/// Whether an account may be used.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AccountStatus {
    Active,
    /// Locked by OpenLDAP after failed logins. The attribute outlasts the lockout until the next successful
    /// bind, so only a bind can tell whether the lockout has ended.
    LockedUntilBind,
    /// Locked, disabled or expired, according to the named attribute.
    Disabled(&'static str),
}

/// Returns the attributes that [`status`] reads. A search must request them by name, because most
/// are operational attributes, which LDAP does not return by default.
pub(super) fn attributes() -> impl Iterator<Item = &'static str> {
    RULES.into_iter().map(|(attribute, _)| attribute)
}

/// Returns the values of an attribute, whose name the server may spell in any letter case.
pub(super) fn values<'a>(entry: &'a SearchEntry, attribute: &str) -> &'a [String] {
    let found = entry.attrs.iter().find(|(name, _)| name.eq_ignore_ascii_case(attribute));
    found.map(|(_, values)| values.as_slice()).unwrap_or_default()
}

pub(super) fn status(entry: &SearchEntry, now_ms: u64) -> AccountStatus {
    for (attribute, denies) in RULES {
        if values(entry, attribute).iter().any(|value| denies(value, now_ms)) {
            return AccountStatus::Disabled(attribute);
        }
    }
    // ppolicy treats a lock time in the future as not yet in effect.
    if values(entry, LOCKED_TIME).iter().all(|time| is_future(time, now_ms)) {
        AccountStatus::Active
    } else {
        AccountStatus::LockedUntilBind
    }
}

fn has_flag(value: &str, flag: i64) -> bool {
    value.parse().is_ok_and(|flags: i64| flags & flag != 0)
}

/// Returns whether an LDAP `GeneralizedTime` in UTC, such as `20301231235959Z`, is after `now_ms`.
fn is_future(time: &str, now_ms: u64) -> bool {
    let digits: String = time.chars().take_while(char::is_ascii_digit).collect();
    digits > compact(now_ms)
}
