//! Identifies the application behind an HTTP read, for the usage records.

use hyper::header::HeaderMap;

use super::client_address;
use super::sender::Client;
use crate::api::http::console::request::CONSOLE;
use crate::domain::clients::usage::{ReadProtocol, ReadSource};

/// Returns the sender of a read, or `None` for the console and Quorate's own commands. `address` is
/// the client address in the request's parameters.
pub(crate) fn identify<'a>(
    client: &'a Client,
    headers: &'a HeaderMap,
    address: Option<&'a str>,
) -> Option<ReadSource<'a>> {
    let sdk = client_address::sdk(headers);
    if sdk.starts_with("quorate/") || client_address::find_header(headers, &CONSOLE).is_some() {
        return None;
    }
    let address = address.or_else(|| client_address::reported_ip(headers));
    Some(ReadSource {
        application: client_address::app(headers).unwrap_or_default(),
        user: client.caller.user().unwrap_or_default(),
        sdk,
        ..ReadSource::new(ReadProtocol::Http, address, client.peer)
    })
}
