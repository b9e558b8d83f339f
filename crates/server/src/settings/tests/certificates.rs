//! Tests of loading certificates and keys, and of the error messages.

use super::*;

#[test]
fn certificates_are_accepted_in_common_file_formats() {
    let temp_dir = tempfile::tempdir().unwrap();
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures/tls");
    let fixture = |name: &str| std::fs::read_to_string(fixtures.join(name)).unwrap();
    let file = |name: &str, content: &[u8]| {
        let path = temp_dir.path().join(name);
        std::fs::write(&path, content).unwrap();
        path.to_str().unwrap().to_owned()
    };
    let certificate = fixture("server.pem");
    let key = fixture("server.key");
    let tls = |certificate: &str, key: &str| {
        let flags = [("tls-certificate-file", certificate), ("tls-key-file", key)];
        settings(&flags).map(|config| config.tls.is_some()).map_err(|SettingsErrors(lines)| lines)
    };
    let key_file = file("key", key.as_bytes());
    let utf16: Vec<u8> =
        format!("\u{feff}{certificate}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    for (name, saved) in [
        ("CRLF line endings", certificate.replace('\n', "\r\n").into_bytes()),
        (
            "a title above",
            format!("\u{feff}Bag Attributes: <No Attributes>\n{certificate}").into_bytes(),
        ),
        ("PowerShell", utf16),
        ("a title in GBK", [b"friendlyName: \xb2\xe2\n", certificate.as_bytes()].concat()),
        ("the issuer first", format!("{}{certificate}", fixture("ca.pem")).into_bytes()),
    ] {
        assert_eq!(tls(&file("certificate", &saved), &key_file), Ok(true), "{name}");
    }
    let mut damaged = certificate.clone().into_bytes();
    damaged.insert(certificate.len() / 2, 0xb2);
    let errors = tls(&file("certificate", &damaged), &key_file).unwrap_err();
    assert!(errors[0].contains("has a corrupt CERTIFICATE block"), "{errors:?}");
    let right = file("right", certificate.as_bytes());
    let pkcs12 = file("pkcs12", &[0x30, 0x82, 0x09, 0xff]);
    let protected =
        "-----BEGIN ENCRYPTED PRIVATE KEY-----\nAAAA\n-----END ENCRYPTED PRIVATE KEY-----\n";
    let protected = file("protected", protected.as_bytes());
    let other = file("other", fixture("other.key").as_bytes());
    for (flags, expected) in [
        (
            [("tls-certificate-file", &*pkcs12), ("tls", "optional")],
            "--tls-certificate-file: PKCS12 is not in PEM format",
        ),
        (
            [("tls-certificate-file", &right), ("tls-key-file", &protected)],
            "--tls-key-file: PROTECTED contains an encrypted private key",
        ),
        ([("tls-certificate-file", &right), ("tls-key-file", &other)], "does not match any"),
        (
            [("tls-certificate-file", &right), ("tls-client-ca-file", &right)],
            "requires tls = required",
        ),
        (
            [("tls", "required"), ("log", "info")],
            "--tls-certificate-file: required when --tls is set",
        ),
        ([("tls-certificate-file", &right), ("tls", "yes")], "expected off, optional or required"),
    ] {
        let SettingsErrors(lines) = settings(&flags).map(drop).unwrap_err();
        let expected = expected.replace("PKCS12", &pkcs12).replace("PROTECTED", &protected);
        assert!(lines.iter().any(|line| line.contains(&expected)), "{lines:?}");
    }
}
