//! Expiry monitoring for the certificates that this node presents or trusts: a metric per file, and
//! a daily warning from two weeks before expiry.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use rustls::pki_types::CertificateDer;
use tokio::time::interval;
use x509_parser::parse_x509_certificate;

use crate::platform::clock;

const DAY_SECONDS: i64 = 24 * 60 * 60;
/// A warning is logged once a certificate expires in less than this many seconds.
const WARNING_SECONDS: i64 = 14 * DAY_SECONDS;
const CHECK_INTERVAL: Duration = Duration::from_mins(1);

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct FileLabels {
    setting: &'static str,
}

/// The certificate in a file that expires first. Times are in Unix seconds.
#[derive(Debug, Clone, PartialEq, Eq)]
struct EarliestExpiry {
    expires_at: i64,
    subject: String,
    /// Time of the last warning.
    warned_at: Option<i64>,
}

/// Tracks the earliest certificate expiry in each TLS file, by the setting that names the file.
#[derive(Debug, Default)]
pub(crate) struct ExpiryMonitor {
    gauges: Family<FileLabels, Gauge>,
    earliest: Mutex<BTreeMap<&'static str, EarliestExpiry>>,
}

impl ExpiryMonitor {
    pub(crate) fn register(registry: &mut Registry) -> Arc<Self> {
        let expiry = Self::default();
        registry.sub_registry_with_prefix("quorate").register(
            "certificate_expires_timestamp_seconds",
            "Earliest expiry (Unix time) among the certificates in the file that the setting \
             names",
            expiry.gauges.clone(),
        );
        Arc::new(expiry)
    }

    /// Records the earliest expiry among the certificates in the file that `setting` names. If
    /// several certificates have the same subject, only the one that expires last counts, because
    /// it is the renewal of the others.
    pub(crate) fn record(&self, setting: &'static str, certificates: &[CertificateDer<'_>]) {
        let mut by_subject = BTreeMap::new();
        for certificate in certificates {
            // Skip a malformed certificate. The code that loads it reports the error.
            let Ok((_, parsed)) = parse_x509_certificate(certificate) else { continue };
            let expires_at = by_subject.entry(parsed.subject().to_string()).or_insert(i64::MIN);
            *expires_at = parsed.validity().not_after.timestamp().max(*expires_at);
        }
        let first = by_subject.into_iter().min_by_key(|(_, expires_at)| *expires_at);
        let Some((subject, expires_at)) = first else { return };
        self.gauges.get_or_create(&FileLabels { setting }).set(expires_at);
        let first = EarliestExpiry { expires_at, subject, warned_at: None };
        let mut earliest = self.earliest.lock();
        if earliest
            .get(setting)
            .is_none_or(|it| (it.expires_at, &it.subject) != (first.expires_at, &first.subject))
        {
            earliest.insert(setting, first);
        }
    }

    /// Returns the warnings that are due at `now`.
    fn due_warnings(&self, now: i64) -> Vec<String> {
        let mut warnings = Vec::new();
        for (setting, EarliestExpiry { expires_at, subject, warned_at }) in
            &mut *self.earliest.lock()
        {
            let left = *expires_at - now;
            if left >= WARNING_SECONDS
                || warned_at.is_some_and(|warned_at| now - warned_at < DAY_SECONDS)
            {
                continue;
            }
            *warned_at = Some(now);
            warnings.push(match left {
                ..0 => format!("{setting}: certificate {subject:?} has expired; renew it"),
                _ => format!(
                    "{setting}: certificate {subject:?} expires in {} days; renew it",
                    left / DAY_SECONDS
                ),
            });
        }
        warnings
    }

    /// Logs a daily warning for each file with an expiring certificate.
    pub(crate) async fn log_warnings(self: Arc<Self>) {
        let mut ticks = interval(CHECK_INTERVAL);
        loop {
            ticks.tick().await;
            let now = i64::try_from(clock::unix_ms() / 1000).unwrap_or(i64::MAX);
            self.due_warnings(now).iter().for_each(|line| tracing::warn!("{line}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use rustls::pki_types::pem::PemObject;

    use super::*;

    fn fixture(name: &str) -> CertificateDer<'static> {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures/tls");
        CertificateDer::from_pem_file(folder.join(name)).unwrap()
    }

    #[test]
    fn expiry_warning_repeats_daily_from_two_weeks_before() {
        let expiry = ExpiryMonitor::default();
        expiry.record("tls_certificate_file", &[fixture("server.pem"), fixture("ca.pem")]);
        let expires_at = expiry.earliest.lock().values().next().unwrap().expires_at;
        let mut warnings = Vec::new();
        for hour in 0..24 * 17 {
            let hours_left = 24 * 16 - hour;
            let due = expiry.due_warnings(expires_at - hours_left * 3600);
            warnings.extend(due.into_iter().map(|line| (hours_left, line)));
        }
        let when: Vec<_> = warnings.iter().map(|(hours_left, _)| *hours_left).collect();
        let days: Vec<_> = (0..15).map(|day| 14 * 24 - 1 - day * 24).collect();
        assert_eq!(when, days);
        assert!(warnings[0].1.contains("expires in 13 days"), "{}", warnings[0].1);
        assert!(warnings[14].1.contains("has expired"), "{}", warnings[14].1);
        // Reloading the same file does not repeat the warning, but a different certificate does.
        expiry.record("tls_certificate_file", &[fixture("server.pem"), fixture("ca.pem")]);
        assert_eq!(expiry.due_warnings(expires_at), Vec::<String>::new());
        expiry.record("tls_certificate_file", &[fixture("other.pem")]);
        assert_eq!(expiry.due_warnings(expires_at).len(), 1);
    }

    #[test]
    fn renewed_ca_uses_latest_expiry() {
        let expiry = ExpiryMonitor::default();
        let expiry_of = |name| {
            expiry.record("issuer_ca_file", &[fixture(name)]);
            expiry.earliest.lock()["issuer_ca_file"].expires_at
        };
        let new = expiry_of("ca.pem");
        let old = expiry_of("ended-ca.pem");
        assert!(old < new);
        expiry.record("issuer_ca_file", &[fixture("ended-ca.pem"), fixture("ca.pem")]);
        assert_eq!(expiry.earliest.lock()["issuer_ca_file"].expires_at, new);
    }
}
