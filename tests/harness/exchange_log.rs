//! Records the requests to `/quorate/v1` with their responses, if `QUORATE_EXCHANGE_LOG` names a
//! file. `tests/openapi/run` validates them against `docs/openapi.json`.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write as _;
use std::sync::LazyLock;

use bytes::Bytes;
use hyper::{Method, Response};
use parking_lot::Mutex;
use serde_json::json;

/// A larger body is recorded as null. Only the tests of limits have such bodies.
const MAX_BODY_BYTES: usize = 1 << 20;

static LOG: LazyLock<Option<Mutex<File>>> = LazyLock::new(|| {
    let path = std::env::var_os("QUORATE_EXCHANGE_LOG")?;
    let file = File::options().create(true).append(true).open(path);
    Some(Mutex::new(file.expect("QUORATE_EXCHANGE_LOG must name a writable file")))
});

/// Appends one line of JSON to the log.
pub(super) fn record(method: &Method, target: &str, sent: &[u8], response: &Response<Bytes>) {
    let Some(log) = LOG.as_ref().filter(|_| target.starts_with("/quorate/v1/")) else { return };
    let text = |bytes| Some(String::from_utf8_lossy(bytes)).filter(|it| it.len() <= MAX_BODY_BYTES);
    let headers = response.headers().iter();
    let headers: BTreeMap<_, _> =
        headers.map(|(name, value)| (name.as_str(), text(value.as_bytes()))).collect();
    let exchange = json!({
        "test": std::thread::current().name(),
        "method": method.as_str(),
        "target": target,
        "request": text(sent),
        "status": response.status().as_u16(),
        "headers": headers,
        "response": text(response.body()),
    });
    log.lock().write_all(format!("{exchange}\n").as_bytes()).expect("a write to the exchange log");
}
