//! The settings `issuer_ca_file` and `issuer_secret_file`.

use std::path::PathBuf;
use std::sync::Arc;

use rustls::pki_types::CertificateDer;

use super::reader::SettingsReader;
use crate::auth::{ClientSecrets, IssuerFiles};
use crate::platform::tls::files;

impl SettingsReader {
    /// Reads the CA file and the client secret file. Returns the CA certificates as they are at
    /// startup, and an [`IssuerFiles`] that can reload both files later.
    pub(super) fn issuers(&mut self) -> (Vec<CertificateDer<'static>>, Arc<IssuerFiles>) {
        let authorities = self.value("issuer_ca_file", |text| {
            let path = PathBuf::from(text);
            files::authorities(&path).map(|read| (path, read)).map_err(|cause| cause.reason)
        });
        let secrets = self.value("issuer_secret_file", |text| {
            let path = PathBuf::from(text);
            ClientSecrets::read(&path).map(|read| (path, read))
        });
        let initial = authorities.as_ref().map(|(_, read)| read.clone()).unwrap_or_default();
        (initial, Arc::new(IssuerFiles::new(authorities, secrets)))
    }
}
